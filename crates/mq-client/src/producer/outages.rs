//! The partitions whose batches fail for the moment. Records without a key avoid them.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::steering::DIVERT_AFTER;

/// How long after its last failure a partition is tried again, if no other record finds out sooner.
const FORGET_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Outages(BTreeMap<i32, Outage>);

#[derive(Debug)]
struct Outage {
    since: Instant,
    last_failed_at: Instant,
}

impl Outages {
    pub(super) fn note_failure(&mut self, partition: i32, now: Instant) {
        self.0.entry(partition).or_insert(Outage { since: now, last_failed_at: now }).last_failed_at = now;
    }

    pub(super) fn note_success(&mut self, partition: i32) {
        self.0.remove(&partition);
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        self.0.retain(|_, outage| now < outage.last_failed_at + FORGET_AFTER);
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = i32> {
        self.0.keys().copied()
    }

    pub(super) fn is_lasting(&self, partition: i32, now: Instant) -> bool {
        self.0.get(&partition).is_some_and(|outage| now >= outage.since + DIVERT_AFTER)
    }
}
