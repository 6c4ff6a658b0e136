//! What is special about the topic of a stream. Its consumers read the log of partition 0, so it gets no other.

use crate::api::Error;
use mq_model::controller::Request;
use mq_model::image::{DeclaredQueue, Image, Topic};
use mq_model::queues::Summary;

/// Refuses a request that would give a stream partitions which its consumers do not read.
pub(crate) fn check_added_partitions(image: &Image, request: &Request) -> Result<(), Error> {
    let (name, topic_id, partition_count) = match request {
        Request::Placed { request, .. } => return check_added_partitions(image, request),
        Request::AddPartitions { name, topic_id, partition_count, .. } => (name, topic_id, *partition_count),
        _ => return Ok(()),
    };
    let topic = topic_id.map_or_else(|| image.topic(name), |id| image.topics.get(&id));
    let growing = topic.filter(|topic| partition_count as usize > topic.partitions.len());
    if growing.and_then(|topic| image.declared_queue(topic)).is_some_and(DeclaredQueue::is_stream) {
        let problem =
            "the topic is an AMQP stream, whose consumers read only partition 0; use more streams".to_owned();
        return Err(Error::InvalidRequest { field: "partition_count", problem });
    }
    Ok(())
}

/// The consumers of a stream read its log and settle nothing. So its records wait for nobody, and are not lost when
/// retention deletes them.
pub(crate) fn correct_for_stream(summary: &mut Summary, image: &Image, topic: &Topic, group: &str) {
    if group == DeclaredQueue::GROUP && image.declared_queue(topic).is_some_and(DeclaredQueue::is_stream) {
        summary.ready_count = 0;
        summary.trimmed_count = 0;
        summary.oldest_appended_at_ms = None;
        summary.obstacle.clear();
    }
}
