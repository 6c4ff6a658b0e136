//! Stores the messages that an `x-delayed-message` exchange holds back, until they are due and get routed.
//!
//! Delayed messages are scheduled records in one companion for the whole cluster, which accompanies no topic. The broker that
//! leads the companion hands each message to the exchanges when it is due (`queueing/due_messages`).

use super::delay::Delay;
use crate::api::Error;
use crate::queueing::{Oversize, Queues, Receipt, publish};
use mq_auth::Session;
use mq_model::controller::{AddCompanion, QueueAction};
use mq_model::image::{Companion, DELAYED_MESSAGES_TOPIC, Topic};
use mq_node::forward::Caller;
use mq_queues::client::copies::with_new_record;
use mq_types::batch::NewRecord;
use mq_types::{QuorumId, TopicId};
use std::sync::Arc;

/// The place in which delayed messages wait, or why there is none now.
pub struct DelayedMessages {
    queues: Arc<Queues>,
    topic: Result<Arc<Topic>, Error>,
}

impl DelayedMessages {
    /// Creates the companion with the cluster's first delayed message.
    pub(super) async fn open(queues: &Arc<Queues>) -> DelayedMessages {
        let find =
            || queues.node.images.current().topic(DELAYED_MESSAGES_TOPIC).cloned().ok_or(mq_node::NO_LEADER);
        let mut topic = find();
        if topic.is_err() {
            let add = QueueAction::AddCompanion(AddCompanion::for_exchanges(TopicId(rand::random())));
            let caller = Caller::new(Session::local("queues"));
            let added = queues.change_queues(&caller, "", Companion::Scheduled.group(), add).await;
            topic = added.and_then(|()| find());
        }
        DelayedMessages { queues: Arc::clone(queues), topic }
    }

    /// The partition that stores the messages.
    pub fn quorum(&self) -> Option<QuorumId> {
        Some(self.topic.as_ref().ok()?.partitions[0].quorum)
    }

    /// Queues a message behind all earlier ones. Call [`Publisher::wait_for_room`](super::Publisher::wait_for_room) before.
    pub fn hold(&self, delay: &Delay, record: &NewRecord<'_>, due_ms: i64) -> Receipt {
        match &self.topic {
            Ok(topic) => with_new_record(&delay.wrap(record, due_ms), &[], |stored| {
                publish(&self.queues, topic, 0, stored, Oversize::Refuse)
            }),
            Err(error) => Receipt::refused(QuorumId::CONTROLLER, error.clone()),
        }
    }
}
