//! The calls about where a queue's dead letters go, and for whom.

use super::BrokerSession;
use crate::api::Error;
use crate::queueing::{DeadLetterRoute, ResolvedQueue};
use mq_engine::controller::{ActingUser, Configure, QueueConfig};
use std::collections::BTreeMap;

impl BrokerSession {
    /// Where the broker moves a queue's dead letters; `None`: they stay in the queue, or are discarded.
    pub fn dead_letter_route(&self, queue: &ResolvedQueue) -> Option<DeadLetterRoute> {
        self.inner.dead_letter_route(&self.inner.images.current(), queue)
    }

    /// The same as [`BrokerSession::configure_queue`] for a queue that exists. Its dead letters then move with this
    /// client's rights and quota.
    ///
    /// # Errors
    /// The client could not move them itself, or the cluster's level is too low.
    pub async fn take_over_queue(
        &self,
        queue: &ResolvedQueue,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<ResolvedQueue, Error> {
        // A new topic is checked as in any change of it.
        if QueueConfig::dead_letter_topic(&set).is_none() {
            let image = self.inner.images.current();
            let allowed =
                queue.check_dead_letter_rights(&self.inner, &image, self.session(), |it| self.authorize(it));
            self.count_if_error(allowed)?;
        }
        let configure = Configure { set, unset, takes_over: true, ..Configure::default() };
        self.alter_queue(&queue.topic.name, &queue.group, configure).await
    }

    /// What a queue stores of this client.
    pub(crate) fn acting_user(&self) -> ActingUser {
        self.authority().acting_user(self.session())
    }
}
