//! The locks by which orderly consumers keep a partition to themselves. The coordinator has the rules.

use super::call::{Call, Pending};
use super::consumer::{Consumer, key_of};
use super::frame::Frame;
use super::reply::{Answer, Outgoing};
use mq_broker::groups::{MemberAction, PartitionLocks};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    client_id: String,
    consumer_group: String,
    mq_set: Option<Vec<MessageQueue>>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct MessageQueue {
    broker_name: String,
    queue_id: i64,
    topic: String,
}

struct Asked {
    consumer: Arc<Consumer>,
    locks: PartitionLocks,
    /// The client's name for each partition of `locks`.
    queues: Vec<MessageQueue>,
}

/// A queue that is gone is left out, so that the locks of the others are renewed.
fn read(call: &Call, request: &Frame) -> Answer<Asked> {
    let body: Body = request.json()?;
    let consumer = call.consumer(&body.consumer_group)?;
    consumer.identify(&body.client_id)?;

    let with_key =
        |queue: MessageQueue| Some((key_of(&call.partition(&queue.topic, queue.queue_id).ok()?), queue));
    let (partitions, queues) = body.mq_set.into_iter().flatten().filter_map(with_key).unzip();
    Ok(Asked { locks: consumer.number_locks(partitions), consumer, queues })
}

pub(super) fn lock(call: &Call, request: &Frame) -> Answer<Pending> {
    let Asked { consumer, locks, queues } = read(call, request)?;
    consumer.check_unique()?;
    Ok(Box::pin(async move {
        let granted = consumer.ask(MemberAction::Lock(locks.clone())).await?.granted;
        let locked = locks
            .partitions
            .iter()
            .zip(queues)
            .filter(|(partition, _)| granted.binary_search(partition).is_ok());
        Ok(Outgoing::json(&json!({ "lockOKMQSet": Vec::from_iter(locked.map(|(_, queue)| queue)) })))
    }))
}

pub(super) fn unlock(call: &Call, request: &Frame) -> Answer<Pending> {
    let Asked { consumer, locks, .. } = read(call, request)?;
    Ok(Box::pin(async move {
        // Clients do not wait for their last commit, and the next holder must find it.
        consumer.commit().await;
        consumer.ask(MemberAction::Unlock(locks)).await?;
        Ok(Outgoing::success())
    }))
}
