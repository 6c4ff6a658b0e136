//! The topic of an AMQP queue is not deleted with the queue if other protocols write to it, or if a group reads it.

use crate::api::Error;
use crate::coordination::coordinators::Coordinators;
use crate::coordination::group_positions::lowest_positions;
use crate::metadata::change_metadata;
use mq_auth::Session;
use mq_model::controller::{QueueAction, QueueChange, Request};
use mq_model::groups::{GROUP_POSITIONS, TopicPartition};
use mq_model::image::{DeclaredQueue, Image, Topic};
use mq_node::Node;
use mq_node::forward::Caller;
use std::collections::BTreeSet;
use std::sync::Arc;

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

/// The topics whose AMQP queues this change deletes.
pub(crate) fn ending_topics(image: &Image, host: &str, name: &str, action: &QueueAction) -> Vec<Arc<Topic>> {
    match action {
        QueueAction::Delete(id) if name == DeclaredQueue::GROUP => {
            let has_queue = |topic: &&Arc<Topic>| topic.queues.get(name).is_some_and(|queue| queue.id == *id);
            Vec::from_iter(image.topics.values().find(has_queue).cloned())
        }
        QueueAction::DeleteHost(()) => {
            let queues = image.topology.hosts.get(host).into_iter().flat_map(|host| host.queues.values());
            queues.filter_map(|queue| image.topics.get(&queue.topic()).cloned()).collect()
        }
        _ => Vec::new(),
    }
}

/// Called before the AMQP queues of these topics are deleted. While a coordinator does not answer, all of the topics stay,
/// because a purge cannot be undone.
pub(crate) async fn keep_topics_of_groups(
    node: &Node,
    coordinators: &Coordinators,
    mut topics: Vec<Arc<Topic>>,
) -> Result<(), Error> {
    let image = node.images.current();
    topics.retain(|topic| image.would_purge_foreign_records(topic));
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
