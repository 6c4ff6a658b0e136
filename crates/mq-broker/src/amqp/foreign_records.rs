//! What other protocols write to the topic of an AMQP queue is not deleted with the queue.

use crate::api::Error;
use crate::metadata::change_metadata;
use mq_auth::Session;
use mq_model::controller::{QueueAction, QueueChange, Request};
use mq_model::image::{DeclaredQueue, Topic};
use mq_node::Node;
use mq_node::forward::Caller;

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
