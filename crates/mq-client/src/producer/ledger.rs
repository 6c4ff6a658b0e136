//! A list of sends whose failures somebody must learn of: those of a handler, of a consumer's task, or of a producer.
//!
//! An application may send records without awaiting them. If their input were acknowledged first, a crash would lose both,
//! and a failure would go unnoticed.

use std::{
    collections::{HashSet, VecDeque},
    sync::Weak,
};

use bytes::Bytes;

use super::{Shared, delivery::WatchedBatch, owners::Caller};
use crate::error::ClientError;

/// The most failures that a producer keeps for tasks that have not flushed yet. Of older ones it keeps one, for `close`.
const FAILURES_MAX_COUNT: usize = 10_000;
/// The most senders that a producer remembers. Most tasks end without flushing.
const SENDERS_MAX_COUNT: usize = 10_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// The oldest first.
    entries: VecDeque<Entry>,
    /// A failure whose entry was dropped to bound the memory.
    forgotten: Option<ClientError>,
    /// The callers that have sent since their last flush. A caller that is missing may be told of the failures of others.
    senders: HashSet<Caller>,
}

/// The record of a consumer whose handler has made a send.
#[derive(Clone, Debug)]
pub(crate) struct Input {
    /// The topic's id and the partition's number.
    pub(crate) partition: (Bytes, i32),
    pub(crate) offset: i64,
}

/// One sender's records in one batch.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) batch: WatchedBatch,
    pub(super) producer: Weak<Shared>,
    pub(super) input: Option<Input>,
    /// Whether the flush of another caller has reported the failure.
    pub(super) is_reported: bool,
}

impl Entry {
    fn unreported_failure(&self) -> Option<ClientError> {
        if self.is_reported { None } else { self.batch.unobserved_failure() }
    }

    fn is_harmless(&self) -> bool {
        self.batch.has_outcome() && self.batch.unobserved_failure().is_none()
    }
}

impl Ledger {
    pub(super) fn add(&mut self, entry: Entry) {
        if self.entries.back().is_some_and(|last| last.batch.is_same(&entry.batch)) {
            return;
        }

        // Pruning only when the deque would grow takes constant time for each entry.
        if self.entries.len() == self.entries.capacity() {
            self.prune();
            self.entries.reserve(self.entries.len());
        }
        self.entries.push_back(entry);
    }

    pub(super) fn note_sender(&mut self, caller: Caller) {
        if self.senders.len() >= SENDERS_MAX_COUNT {
            self.senders.clear();
        }
        self.senders.insert(caller);
    }

    /// Returns whether the caller has sent since its last flush.
    pub(super) fn take_sender(&mut self, caller: Caller) -> bool {
        self.senders.remove(&caller)
    }

    /// Takes over the sends of a handler that has processed `input`.
    pub(crate) fn add_results(&mut self, results: Ledger, input: &Input) {
        for entry in results.entries {
            self.add(Entry { input: Some(input.clone()), ..entry });
        }
    }

    pub(crate) fn append(&mut self, mut later: Ledger) {
        self.entries.append(&mut later.entries);
    }

    /// Drops the successes, and the failures that an earlier one of the same caller and input partition stands for.
    fn prune(&mut self) {
        let mut failed = HashSet::new();
        self.entries.retain(|entry| {
            if !entry.batch.is_abandoned_failure() {
                return !entry.is_harmless();
            }
            let partition = entry.input.as_ref().map(|input| input.partition.clone());
            failed.insert((entry.batch.caller(), partition, entry.is_reported))
        });

        // Only a producer's ledger has the failures of many callers, most of which have ended.
        let caller_count = failed.iter().filter(|(caller, ..)| caller.is_some()).count();
        let mut surplus_count = caller_count.saturating_sub(FAILURES_MAX_COUNT);
        self.entries.retain(|entry| {
            let is_dropped = surplus_count > 0 && entry.batch.is_abandoned_failure();
            if is_dropped {
                surplus_count -= 1;
                self.forgotten = self.forgotten.take().or_else(|| entry.unreported_failure());
            }
            !is_dropped
        });
    }

    /// A copy of the entries of this caller.
    pub(super) fn of(&self, caller: Option<Caller>) -> Ledger {
        let entries = self.entries.iter().filter(|entry| entry.batch.caller() == caller).cloned().collect();
        Ledger { entries, ..Ledger::default() }
    }

    /// Removes the entries of this caller that have their outcomes, and returns the first unobserved failure among them.
    pub(super) fn take_failure_of(&mut self, caller: Option<Caller>) -> Option<ClientError> {
        let mut failure = None;
        self.entries.retain(|entry| {
            let is_settled = entry.batch.caller() == caller && entry.batch.has_outcome();
            if is_settled && failure.is_none() {
                failure = entry.batch.unobserved_failure();
            }
            !is_settled
        });
        failure
    }

    /// Returns the first failure that nobody has been told of, and marks all as reported. Their entries stay for their senders.
    pub(super) fn report_all(&mut self) -> Option<ClientError> {
        let mut first = self.forgotten.take();
        for entry in &mut self.entries {
            if let Some(failure) = entry.unreported_failure() {
                entry.is_reported = true;
                first.get_or_insert(failure);
            }
        }
        first
    }

    pub(crate) fn forget_settled(&mut self) {
        self.entries.retain(|entry| !entry.batch.has_outcome());
    }

    /// Has the batches sent without lingering.
    pub(crate) fn end_linger(&self) {
        let unsettled = self.entries.iter().filter(|entry| !entry.batch.has_outcome());
        for producer in unsettled.filter_map(|entry| entry.producer.upgrade()) {
            producer.accumulator().close_open_batches();
            producer.wake.notify_one();
        }
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.entries.iter().all(|entry| entry.batch.has_outcome())
    }

    /// Waits until all batches have their outcomes. The future can be dropped at any time.
    pub(crate) async fn settled(&mut self) {
        // A consumer polls this for each response, so it must not look at the same successful batches again and again.
        while self.entries.front().is_some_and(Entry::is_harmless) {
            self.entries.pop_front();
        }
        for entry in self.entries.iter_mut().filter(|entry| !entry.batch.has_outcome()) {
            // The failures stay in the entries.
            let _ = entry.batch.wait_for_outcome().await;
        }
    }

    /// The first failure that its sender has not seen.
    pub(crate) fn failure(&self) -> Option<ClientError> {
        self.entries.iter().find_map(|entry| entry.batch.unobserved_failure()).or(self.forgotten.clone())
    }

    /// The inputs of the unobserved failures; `None`: one of them was not sent by a consumer's handler.
    pub(crate) fn failed_inputs(&self) -> Option<Vec<Input>> {
        let failed = self.entries.iter().filter(|entry| entry.batch.unobserved_failure().is_some());
        failed.map(|entry| entry.input.clone()).collect()
    }
}

#[cfg(test)]
mod tests;
