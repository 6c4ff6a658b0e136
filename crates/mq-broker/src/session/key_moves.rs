//! Refuses added partitions where keys must keep their place.
//!
//! Most keys map to another partition afterwards, but `key.order` and compaction work within a partition. A key's new records
//! would overtake its unsettled ones, and would never replace its compacted ones.
//!
//! An empty queue is not sufficient. Producers learn the new partition count at different times, so a running one can put a
//! key into its old partition after another has used the new one. Only the operator knows that they are stopped.

use super::{BrokerSession, OperationCalls};
use crate::api::{Error, invalid};
use crate::census::{Census, pending_count};
use crate::metadata::KeyMoves;
use crate::queueing::ResolvedQueue;
use futures::future::BoxFuture;
use mq_model::access::{Operation, ResourceType};
use mq_model::config::TopicConfig;
use mq_model::controller::Request;
use mq_model::image::{Image, Topic};
use std::sync::Arc;

impl<'a> OperationCalls<'a> {
    /// Checks a request that the client is permitted to make. Only those that add partitions can fail.
    pub(super) fn check_key_moves(self, request: &'a Request) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(check(self.client, request))
    }
}

async fn check(client: &BrokerSession, request: &Request) -> Result<(), Error> {
    let Some((topic, partition_count)) = growing_topic(&client.node().images.current(), request) else {
        return Ok(());
    };
    let queues = topic.queues.keys().filter_map(|group| ResolvedQueue::of(&topic, group).ok());
    let ordered = Vec::from_iter(queues.filter(|queue| queue.config().has_key_order));
    let guards_compaction =
        client.key_moves == KeyMoves::Unconfirmed && TopicConfig::of(&topic).compaction.is_some();
    if ordered.is_empty() && !guards_compaction {
        return Ok(());
    }

    let census = Census::begin(client);
    let bounds = census.bounds(&topic).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let command = format!("`mqctl topic alter {} --partitions {partition_count} --move-keys`", topic.name);
    let refuse = |problem: String| Err(invalid("partition_count", problem));

    // Queues do not count the records of open transactions.
    let undecided_count: u64 =
        bounds.iter().map(|it| it.high_watermark.0.saturating_sub(it.last_stable.0)).sum();
    for queue in &ordered {
        let summaries = census.summaries(queue).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let count = undecided_count + summaries.iter().map(pending_count).sum::<u64>();
        if count > 0 {
            return refuse(format!(
                "{} has key.order and {count} unsettled records, which later records of their keys would overtake; stop \
                 the producers, let the queue drain, and run {command}",
                shown_name(client, queue)
            ));
        }
    }

    if let Some(queue) = ordered.first()
        && client.key_moves != KeyMoves::Confirmed
        && bounds.iter().any(|it| it.high_watermark.0 > 0)
    {
        return refuse(format!(
            "{} has key.order, which running producers would break by sending a key to two partitions; stop them, and \
             run {command}",
            shown_name(client, queue)
        ));
    }

    let stored_count: u64 = bounds.iter().map(|it| it.high_watermark.0.saturating_sub(it.log_start.0)).sum();
    if guards_compaction && stored_count > 0 {
        return refuse(format!(
            "the topic is compacted and has up to {stored_count} records, which would never be replaced or deleted once \
             their keys have moved; copy it to a topic with more partitions, or accept that with {command}"
        ));
    }
    Ok(())
}

/// The topic to which a request adds partitions, and their new total.
fn growing_topic(image: &Image, request: &Request) -> Option<(Arc<Topic>, u32)> {
    match request {
        Request::Placed { request, .. } => growing_topic(image, request),
        Request::AddPartitions { name, topic_id, partition_count, .. } => {
            let topic = image.topic(name).filter(|topic| topic_id.is_none_or(|id| id == topic.id))?;
            (*partition_count as usize > topic.partitions.len())
                .then(|| (Arc::clone(topic), *partition_count))
        }
        _ => None,
    }
}

fn shown_name(client: &BrokerSession, queue: &ResolvedQueue) -> String {
    if client.may(Operation::Describe, ResourceType::Group, &queue.group) {
        format!("the queue of {:?}", queue.group)
    } else {
        "a queue of the topic".to_owned()
    }
}
