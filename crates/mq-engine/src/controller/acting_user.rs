//! The user for whom the broker passes a queue's dead letters on: whoever has last chosen where they go.
//!
//! Each move needs that user's present rights. Otherwise a reader who is denied a topic would still get its records, as
//! dead letters.

pub use crate::store::controller::ActingUser;

use super::queue_config::DEAD_LETTER_TOPIC;
use super::{Configure, Feature, Image, QueueAction, QueueInfo};
use crate::access::Access;
use crate::api::Error;
use mq_types::Level;

/// [`QueueInfo::acting_user`]. An older broker would neither store nor check the user.
const ACTING_USERS: Feature = Feature { name: "a user for a queue's dead letters", level: Level::THIRD };

impl ActingUser {
    /// What a queue stores of the client that has made a change. Its user may have been deleted in the meantime.
    pub(super) fn to_store(&self, access: &Access) -> Option<ActingUser> {
        let is_deleted = !self.has_token && !access.users.contains_key(&self.name);
        (!self.name.is_empty()).then(|| ActingUser { is_deleted, ..self.clone() })
    }
}

impl QueueAction {
    /// Leaves out the user while an older broker may have to apply the change.
    pub(super) fn plan_acting_user(&mut self, image: &Image) -> Result<(), Error> {
        match self {
            _ if image.has(ACTING_USERS) => {}
            QueueAction::Configure(Configure { takes_over: true, .. }) => image.require(ACTING_USERS)?,
            QueueAction::Configure(configure) => configure.acting_user = None,
            QueueAction::Declare(declare) => declare.acting_user = None,
            _ => {}
        }
        Ok(())
    }
}

impl QueueInfo {
    /// Makes the client the acting user if its change chooses where dead letters go. Must come before the change of the
    /// configs.
    ///
    /// Unsetting the topic is a choice too: an AMQP queue returns to its exchange, which must not get the rights of the
    /// user who had set the topic.
    pub(super) fn follow_acting_user(&mut self, change: &Configure, access: &Access) {
        let key = DEAD_LETTER_TOPIC.name;
        let unsets = self.configs.contains_key(key) && change.unset.iter().any(|unset| unset == key);
        if let Some(user) = &change.acting_user
            && (change.takes_over || change.set.contains_key(key) || unsets)
        {
            self.acting_user = user.to_store(access);
        }
    }
}

impl Image {
    /// Marks a deleted user in all queues, also in those of the trash.
    pub(super) fn mark_acting_user_deleted(&mut self, name: &str) {
        let acts = |queue: &QueueInfo| queue.acting_user.as_ref().is_some_and(|user| user.name == name);
        self.topics.change_each(
            |topic| topic.queues.values().any(acts),
            |topic| {
                let users = topic.queues.values_mut().filter_map(|it| it.acting_user.as_mut());
                users.filter(|user| user.name == name).for_each(|user| user.is_deleted = true);
            },
        );
    }
}
