//! The topic of an AMQP queue is not deleted with the queue if other protocols write to it, or if a group reads it.

use crate::api::Error;
use crate::coordination::coordinators::Coordinators;
use crate::coordination::group_positions::lowest_positions;
use crate::metadata::change_metadata;
use mq_auth::Session;
use mq_model::controller::{QueueAction, QueueChange, Request};
use mq_model::groups::{GROUP_POSITIONS, TopicPartition};
use mq_model::image::{DeclaredQueue, Topic};
use mq_node::Node;
use mq_node::forward::Caller;
use mq_types::TopicId;
use std::collections::BTreeSet;

/// Called before such a write. The controller orders this against a deletion, so no record is acknowledged and then purged.
pub(crate) async fn keep_topic(node: &Node, topic: &Topic) -> Result<(), Error> {
    let has_queue = topic.queues.contains_key(DeclaredQueue::GROUP);
    if !(has_queue && node.images.current().would_purge_foreign_records(topic)) {
        return Ok(());
    }
    let action = Some(QueueAction::KeepTopic(topic.id.0.to_vec().into()));
    let request =
        Request::ChangeQueues(QueueChange { name: topic.name.clone(), action, ..QueueChange::default() });
    let caller = Caller::new(Session::local("queues"));
    Box::pin(change_metadata(node, &caller, request)).await.map(drop)
}

/// Called before the AMQP queues of these topics are deleted. While a coordinator does not answer, all of the topics stay,
/// because a purge cannot be undone.
pub(crate) async fn keep_topics_of_groups(
    node: &Node,
    coordinators: &Coordinators,
    topic_ids: &[TopicId],
) -> Result<(), Error> {
    let image = node.images.current();
    let topics = topic_ids.iter().filter_map(|id| image.topics.get(id));
    let topics = Vec::from_iter(topics.filter(|topic| image.would_purge_foreign_records(topic)).cloned());
    if topics.is_empty() || !image.has(GROUP_POSITIONS) || image.coordinators_topic.is_none() {
        return Ok(());
    }
    drop(image);

    let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id));
    let read = match lowest_positions(coordinators, &ids).await {
        Ok(lowest) => lowest.into_keys().map(TopicPartition::topic).collect(),
        Err(_) => ids,
    };
    for topic in topics.iter().filter(|topic| read.contains(&topic.id)) {
        keep_topic(node, topic).await?;
    }
    Ok(())
}
