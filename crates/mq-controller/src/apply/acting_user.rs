//! The user for whom the broker passes a queue's dead letters on: whoever has last chosen where they go.
//!
//! Each move needs that user's present rights. Otherwise a reader who is denied a topic would still get its records, as
//! dead letters.
//!
//! A user who declares an AMQP queue again has chosen the same destination, and becomes a *successor*. So an application's
//! account can be replaced, and no route continues that no remaining user has asked for.

use mq_model::access::Access;
use mq_model::config::QueueConfig;
use mq_model::controller::Configure;
use mq_model::image::{ActingUser, Image, QueueInfo};

/// How many successors a queue keeps. Accounts are usually deleted in the order of their creation, so it keeps the latest.
const SUCCESSORS_MAX_COUNT: usize = 8;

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
        queue.successors.clear();
    }
}

/// Adds the client to the successors, or makes it the acting user if that is deleted already.
pub(super) fn add_successor(queue: &mut QueueInfo, client: &ActingUser, access: &Access) {
    let Some(user) = user_to_store(client, access).filter(|user| !user.is_deleted) else { return };
    if queue.acting_user.is_some() && !queue.configs.contains_key(QueueConfig::DEAD_LETTER_TOPIC) {
        queue.successors.retain(|earlier| earlier.name != user.name);
        queue.successors.push(user);
        queue.successors.drain(..queue.successors.len().saturating_sub(SUCCESSORS_MAX_COUNT));
        replace_if_deleted(queue);
    }
}

fn replace_if_deleted(queue: &mut QueueInfo) {
    if queue.acting_user.as_ref().is_some_and(|user| user.is_deleted)
        && let Some(successor) = queue.successors.pop()
    {
        queue.acting_user = Some(successor);
    }
}

/// Marks a deleted user in all queues, also in those of the trash, and lets its successors take its place.
pub(crate) fn mark_acting_user_deleted(image: &mut Image, name: &str) {
    let names_user =
        |queue: &QueueInfo| queue.acting_user.iter().chain(&queue.successors).any(|user| user.name == name);
    image.topics.change_each(
        |topic| topic.queues.values().any(names_user),
        |topic| {
            for queue in topic.queues.values_mut() {
                queue.successors.retain(|user| user.name != name);
                queue
                    .acting_user
                    .iter_mut()
                    .filter(|user| user.name == name)
                    .for_each(|user| user.is_deleted = true);
                replace_if_deleted(queue);
            }
        },
    );
}
