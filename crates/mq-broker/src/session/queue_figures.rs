//! The counts and rates of queues, for tools that act on them.
//!
//! An autoscaler stops all workers if it reads a length of 0. So a count is either right, or the call fails.

use super::StatsCalls;
use super::stats::is_whole;
use crate::api::Error;
use crate::queueing::ResolvedQueue;
use futures::{StreamExt, TryStreamExt, stream};
use mq_node::{NO_LEADER, Services};
use mq_peer::wire::call;
use mq_peer::wire::response::{Flow, QueueTotals};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::timeout;

/// How long the leader of one queue may take to be found, and to answer.
const LEADER_WAIT: Duration = Duration::from_millis(1_500);
/// How many leaders are asked at the same time.
const QUESTIONS_CONCURRENT_MAX_COUNT: usize = 64;

/// How a queue stands in all its partitions. The rates are those of the last sample, which is at most 5 s old.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct QueueFigures {
    /// Records that wait for a consumer.
    pub ready_count: u64,
    /// Records that consumers hold.
    pub locked_count: u64,
    /// The consumers that are sent records.
    pub subscribers_count: u32,
    /// The records that were appended to its topic.
    pub appended: Flow,
    /// Deliveries, since its leaders began.
    pub delivered: Flow,
    /// Records that were accepted, since its leaders began.
    pub accepted: Flow,
    /// Deliveries of records that may have been delivered before. `None`: no leader has answered.
    pub redelivered_count: Option<u64>,
    /// The size of the values of the ready records, which is an estimate for a long queue. `None`: unknown.
    pub ready_bytes: Option<u64>,
    /// The size of the values of the locked records, which is an estimate if there are many. `None`: unknown.
    pub locked_bytes: Option<u64>,
}

impl StatsCalls<'_> {
    /// The figures of queues that the client has found or listed, in their order. `None`: the queue is gone. The counts of a
    /// single queue are exact; those of several may be half a second old.
    ///
    /// # Errors
    /// A partition has no leader that answers.
    pub async fn queue_figures(self, queues: &[ResolvedQueue]) -> Result<Vec<Option<QueueFigures>>, Error> {
        let only_topic = if let [only] = queues { only.topic.id.0.to_vec() } else { Vec::new() };
        let call =
            call::Totals { of_queues: true, with_exclusive: true, topic_id: only_topic, of_resources: false };
        let answers = self.ask_all(call.clone(), || self.client.parts.totals(call)).await?;
        // A broker that is cut off has old summaries of the queues that it takes itself to lead.
        if self.client.node().condition().withdrawal().is_some() {
            return Err(NO_LEADER);
        }

        let mut parts = HashMap::<_, Vec<_>>::new();
        for part in answers.items.iter().flat_map(|(_, totals)| &totals.queues) {
            parts.entry((&part.topic_id[..], part.group.as_str())).or_default().push(part);
        }
        let mut all = Vec::with_capacity(queues.len());
        let mut to_ask = Vec::new();
        for (position, queue) in queues.iter().enumerate() {
            let parts = parts.remove(&(&queue.topic.id.0[..], queue.group.as_str())).unwrap_or_default();
            let figures = QueueFigures::of(&parts);
            if queues.len() == 1 || !is_whole(&queue.topic, parts.iter().map(|part| part.led_count)) {
                to_ask.push(async move { self.ask_leaders(queue, figures).await.map(|it| (position, it)) });
            }
            all.push(Some(figures));
        }

        let mut asking = stream::iter(to_ask).buffer_unordered(QUESTIONS_CONCURRENT_MAX_COUNT);
        while let Some((position, figures)) = asking.try_next().await? {
            all[position] = figures;
        }
        Ok(all)
    }

    /// Replaces the counts in `figures` with those that the queue's leaders give now.
    async fn ask_leaders(
        self,
        queue: &ResolvedQueue,
        figures: QueueFigures,
    ) -> Result<Option<QueueFigures>, Error> {
        let mut figures = QueueFigures {
            ready_count: 0,
            locked_count: 0,
            ready_bytes: Some(0),
            locked_bytes: Some(0),
            subscribers_count: 0,
            ..figures
        };
        for of in queue.partitions() {
            let described = timeout(LEADER_WAIT, self.client.queues().describe(&of)).await;
            let summary = match described.map_err(|_| NO_LEADER)? {
                Err(error) if error.reason().is_gone() => return Ok(None),
                summary => summary?,
            };
            figures.ready_count += summary.ready_count;
            figures.locked_count += summary.locked_count;
            figures.ready_bytes = sum_if_known(figures.ready_bytes, summary.ready_bytes);
            figures.locked_bytes = sum_if_known(figures.locked_bytes, summary.locked_bytes);
            figures.subscribers_count = figures.subscribers_count.max(summary.subscribers_count);
        }
        Ok(Some(figures))
    }
}

impl QueueFigures {
    /// The sum of the brokers' parts.
    pub fn of(parts: &[&QueueTotals]) -> QueueFigures {
        let flow = |of: fn(&QueueTotals) -> Option<Flow>| {
            let flows = || parts.iter().filter_map(|part| of(part));
            Flow {
                count: flows().map(|flow| flow.count).sum(),
                per_second: flows().fold(0.0, |sum, flow| sum + flow.per_second),
            }
        };
        QueueFigures {
            ready_count: parts.iter().map(|part| part.ready_count).sum(),
            locked_count: parts.iter().map(|part| part.locked_count).sum(),
            subscribers_count: parts.iter().map(|part| part.subscribers_count).max().unwrap_or(0),
            appended: flow(|part| part.appended),
            delivered: flow(|part| part.delivered),
            accepted: flow(|part| part.accepted),
            redelivered_count: parts.iter().map(|part| part.redelivered_count).reduce(sum_if_known).flatten(),
            ready_bytes: parts.iter().map(|part| part.ready_bytes).sum(),
            locked_bytes: parts.iter().map(|part| part.locked_bytes).sum(),
        }
    }

    /// The size of the values of the ready and the locked records.
    pub fn size_bytes(&self) -> Option<u64> {
        sum_if_known(self.ready_bytes, self.locked_bytes)
    }

    /// The figures of two queues together.
    #[must_use]
    pub fn plus(self, other: QueueFigures) -> QueueFigures {
        let both = |one: Flow, other: Flow| Flow {
            count: one.count + other.count,
            per_second: one.per_second + other.per_second,
        };
        QueueFigures {
            ready_count: self.ready_count + other.ready_count,
            locked_count: self.locked_count + other.locked_count,
            subscribers_count: self.subscribers_count.saturating_add(other.subscribers_count),
            appended: both(self.appended, other.appended),
            delivered: both(self.delivered, other.delivered),
            accepted: both(self.accepted, other.accepted),
            redelivered_count: sum_if_known(self.redelivered_count, other.redelivered_count),
            ready_bytes: sum_if_known(self.ready_bytes, other.ready_bytes),
            locked_bytes: sum_if_known(self.locked_bytes, other.locked_bytes),
        }
    }
}

fn sum_if_known(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    Some(one? + other?)
}
