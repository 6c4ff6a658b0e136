//! Asks the coordinators how far groups have read, before records that they may need are deleted: by `cleanup.policy=acked`,
//! or together with an AMQP queue.

use super::coordinators::Coordinators;
use crate::api::{Error, Request};
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use mq_auth::Session;
use mq_model::groups::{self, LowestPositions, Positions, TopicPartition};
use mq_node::Node;
use mq_node::forward::Caller;
use mq_types::{Offset, QuorumId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many topics one request to a coordinator names.
const TOPICS_PER_REQUEST_MAX_COUNT: usize = 16_384;
/// How many partitions are told the answer at the same time.
const CLEANUPS_AT_ONCE_MAX_COUNT: usize = 32;

/// The lowest position of any group in each partition of these topics that a group reads.
pub(crate) async fn lowest_positions(
    coordinators: &Coordinators,
    topics: &BTreeSet<TopicId>,
) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
    let caller = &Caller::new(Session::local("queues"));
    let quorums = coordinators.quorums(caller).await?;
    let topic_ids = Vec::from_iter(topics.iter().map(|id| id.0.to_vec()));

    let mut lowest = BTreeMap::new();
    for topic_ids in topic_ids.chunks(TOPICS_PER_REQUEST_MAX_COUNT) {
        let mut calls = Vec::new();
        for quorum in &quorums {
            let request = groups::Request::LowestPositions(LowestPositions { topic_ids: topic_ids.to_vec() });
            calls.push(coordinators.call_coordinator(caller, *quorum, request));
        }
        for reply in try_join_all(calls).await? {
            for position in Positions::try_from(reply)?.offsets {
                let known = lowest.entry(position.partition).or_insert(Offset(position.offset));
                *known = Offset(position.offset).min(*known);
            }
        }
    }
    Ok(lowest)
}

/// Answers the partitions whose cleanup waits for the offsets of groups. After a failure, their next pass of retention asks
/// again.
pub(crate) async fn answer_cleanups(node: Arc<Node>, coordinators: Arc<Coordinators>) {
    loop {
        let waiting = node.views.cleanups.take().await;
        if let Err(error) = answer(&node, &coordinators, waiting).await {
            tracing::debug!(%error, "cleanup waits for the coordinators of groups");
        }
    }
}

async fn answer(
    node: &Node,
    coordinators: &Coordinators,
    waiting: BTreeMap<QuorumId, Offset>,
) -> Result<(), Error> {
    let image = node.images.current();
    let partitions = Vec::from_iter(waiting.into_iter().filter_map(|(quorum, settled_until)| {
        let (topic, info) = image.partition(quorum)?;
        Some((quorum, settled_until, TopicPartition::new(topic.id, info.id)))
    }));
    drop(image);

    let topics = BTreeSet::from_iter(partitions.iter().map(|(.., partition)| partition.topic()));
    let lowest = lowest_positions(coordinators, &topics).await?;

    let requests = Vec::from_iter(partitions.into_iter().map(|(quorum, settled_until, partition)| {
        Request::CleanUp { quorum, settled_until, unread_from: lowest.get(&partition).copied() }
    }));
    // A partition that refuses has another leader by now, which cleans up itself.
    let submit =
        |request: Request| async move { drop(node.submit_and_wait(request.quorum(), request).await) };
    stream::iter(requests).for_each_concurrent(CLEANUPS_AT_ONCE_MAX_COUNT, submit).await;
    Ok(())
}
