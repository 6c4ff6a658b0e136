//! The batches that were sent and have no response yet, and their routes.
//!
//! All batches of a partition that are in flight take the same route, or they would arrive out of order and be refused.
//! After a failure the partition waits for its other responses, so that it begins again with its oldest batch. That one
//! goes alone: during an election, each attempt would otherwise send a whole window in vain.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::accumulator::PendingBatch;
use crate::connection::Connection;

/// The way of a batch.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Route {
    /// The leader, or a broker that forwards to it.
    pub(super) broker: Connection,
    /// The only broker that may append the batch; 0: any, because no leader is known.
    pub(super) leader_id: i32,
}

/// The batches in flight.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// By their number, with the time at which they were sent.
    batches: BTreeMap<i64, (Instant, PendingBatch)>,
    size_bytes: usize,
    /// The partitions that have batches in flight, or a confirmed route.
    partitions: BTreeMap<i32, Pipeline>,
}

#[derive(Debug)]
struct Pipeline {
    route: Route,
    batch_count: usize,
    /// The last batch was appended, and no better route is known.
    is_confirmed: bool,
}

impl InFlight {
    pub(super) fn len(&self) -> usize {
        self.batches.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// The size of all batches together, in bytes.
    pub(super) fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// The route that the next batch of a partition must take; `None`: any.
    pub(super) fn route(&self, partition: i32) -> Option<&Route> {
        self.partitions.get(&partition).map(|pipeline| &pipeline.route)
    }

    /// Whether a batch of this partition may be sent now.
    pub(super) fn allows_one(&self, partition: i32) -> bool {
        self.partitions.get(&partition).is_none_or(|pipeline| pipeline.is_confirmed)
    }

    /// Whether several batches of this partition may be sent now.
    pub(super) fn allows_many(&self, partition: i32) -> bool {
        self.partitions.get(&partition).is_some_and(|pipeline| pipeline.is_confirmed)
    }

    pub(super) fn insert(&mut self, now: Instant, batch: PendingBatch, route: Route) {
        self.size_bytes += batch.size_bytes();
        let new = Pipeline { route, batch_count: 0, is_confirmed: false };
        self.partitions.entry(batch.partition).or_insert(new).batch_count += 1;
        let before = self.batches.insert(batch.number, (now, batch));
        assert!(before.is_none(), "a batch is in flight once");
    }

    pub(super) fn get(&self, number: i64) -> Option<(&PendingBatch, &Route)> {
        self.batches.get(&number).map(|(_, batch)| (batch, &self.partitions[&batch.partition].route))
    }

    /// Takes a batch that has its response. Unless that confirms the route, the partition waits for its other responses,
    /// and is then free to take another route.
    pub(super) fn take(&mut self, number: i64, confirms_route: bool) -> PendingBatch {
        let (_, batch) = self.batches.remove(&number).expect("the batch is in flight");
        self.size_bytes -= batch.size_bytes();
        let pipeline = self.partitions.get_mut(&batch.partition).expect("it is counted while it is here");
        pipeline.batch_count -= 1;
        pipeline.is_confirmed = confirms_route && (pipeline.is_confirmed || pipeline.batch_count == 0);
        if pipeline.batch_count == 0 && !confirms_route {
            self.partitions.remove(&batch.partition);
        }
        batch
    }

    /// Takes the batches that were sent to a broker, in their order, and forgets the routes through it.
    pub(super) fn take_all(&mut self, broker: &Connection) -> Vec<PendingBatch> {
        let numbers: Vec<_> = self.sent_to(broker).map(|(_, batch)| batch.number).collect();
        let batches = numbers.into_iter().map(|number| self.take(number, false)).collect();
        self.partitions.retain(|_, pipeline| pipeline.route.broker != *broker);
        batches
    }

    /// The batch that has waited longest for a broker: when it was sent, its partition, and the leader that it names.
    pub(super) fn oldest(&self, broker: &Connection) -> Option<(Instant, i32, i32)> {
        let (sent_at, batch) = self.sent_to(broker).min_by_key(|(sent_at, _)| sent_at)?;
        Some((*sent_at, batch.partition, self.partitions[&batch.partition].route.leader_id))
    }

    fn sent_to(&self, broker: &Connection) -> impl Iterator<Item = &(Instant, PendingBatch)> {
        self.batches.values().filter(|(_, batch)| self.partitions[&batch.partition].route.broker == *broker)
    }
}
