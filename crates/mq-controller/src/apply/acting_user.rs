//! The user for whom the broker passes a queue's dead letters on: whoever has last chosen where they go.
//!
//! Each move needs that user's present rights. Otherwise a reader who is denied a topic would still get its records, as
//! dead letters.

use mq_model::access::Access;
use mq_model::config::QueueConfig;
use mq_model::controller::Configure;
use mq_model::image::{ActingUser, Image, QueueInfo};

/// What a queue stores of the client that has made a change. Its user may have been deleted in the meantime.
pub(super) fn user_to_store(client: &ActingUser, access: &Access) -> Option<ActingUser> {
    let is_deleted = !client.has_token && !access.users.contains_key(&client.name);
    (!client.name.is_empty()).then(|| ActingUser { is_deleted, ..client.clone() })
}

/// Makes the client the acting user if its change chooses where dead letters go. Must come before the change of the
/// configs.
///
/// Unsetting the topic is a choice too: an AMQP queue returns to its exchange, which must not get the rights of the
/// user who had set the topic.
pub(super) fn follow_acting_user(queue: &mut QueueInfo, change: &Configure, access: &Access) {
    let key = QueueConfig::DEAD_LETTER_TOPIC;
    let unsets = queue.configs.contains_key(key) && change.unset.iter().any(|unset| unset == key);
    if let Some(user) = &change.acting_user
        && (change.takes_over || change.set.contains_key(key) || unsets)
    {
        queue.acting_user = user_to_store(user, access);
    }
}

/// Marks a deleted user in all queues, also in those of the trash.
pub(crate) fn mark_acting_user_deleted(image: &mut Image, name: &str) {
    let acts = |queue: &QueueInfo| queue.acting_user.as_ref().is_some_and(|user| user.name == name);
    image.topics.change_each(
        |topic| topic.queues.values().any(acts),
        |topic| {
            let users = topic.queues.values_mut().filter_map(|it| it.acting_user.as_mut());
            users.filter(|user| user.name == name).for_each(|user| user.is_deleted = true);
        },
    );
}
