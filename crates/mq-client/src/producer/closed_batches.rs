//! The batches that take no more records and wait to be sent, in their order and indexed by partition.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use super::accumulator::PendingBatch;

/// The closed batches of all partitions.
#[derive(Debug, Default)]
pub(super) struct ClosedBatches {
    by_number: BTreeMap<i64, PendingBatch>,
    /// How many batches each partition has. No count is 0.
    counts: BTreeMap<i32, usize>,
    /// The batches that have a [`PendingBatch::not_before`], by that time and their number.
    retries: BTreeSet<(Instant, i64)>,
}

impl ClosedBatches {
    pub(super) fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    pub(super) fn has_partition(&self, partition: i32) -> bool {
        self.counts.contains_key(&partition)
    }

    /// In the order in which they were closed.
    pub(super) fn iter(&self) -> impl Iterator<Item = &PendingBatch> {
        self.by_number.values()
    }

    /// The first time after `now` at which a refused batch may be sent again.
    pub(super) fn next_retry_after(&self, now: Instant) -> Option<Instant> {
        self.retries.range((now, i64::MAX)..).next().map(|(at, _)| *at)
    }

    pub(super) fn insert(&mut self, batch: PendingBatch) {
        *self.counts.entry(batch.partition).or_default() += 1;
        self.retries.extend(batch.not_before.map(|at| (at, batch.number)));
        let before = self.by_number.insert(batch.number, batch);
        assert!(before.is_none(), "a batch is in one place only");
    }

    pub(super) fn remove(&mut self, number: i64) -> PendingBatch {
        let batch = self.by_number.remove(&number).expect("the batch is closed");
        if let Some(at) = batch.not_before {
            self.retries.remove(&(at, number));
        }

        let count = self.counts.get_mut(&batch.partition).expect("each batch is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&batch.partition);
        }
        batch
    }
}
