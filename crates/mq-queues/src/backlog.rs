//! The backlog of a queue in one partition: the records that are not settled, as runs of offsets with the same status.
//!
//! The last run has no end, since records that are yet to be appended are ready too. So a queue whose consumers keep up
//! is one run, and so is one that has no consumers. Appending a batch changes nothing here.

use crate::discards::DiscardLog;
use crate::key_rests::RestingKeys;
use crate::ttl::TtlHistory;
use mq_model::invariants::{Check, RECOUNTED_MAX_COUNT};
use mq_model::queues::{Change, KeptLock, Status};
use mq_types::Offset;
use rangemap::RangeMap;
use std::collections::BTreeMap;
use std::ops::Range;

/// Where the last run ends: beyond all offsets.
pub(crate) const END: Offset = Offset(i64::MAX as u64);
/// All offsets.
pub(crate) const ALL: Range<Offset> = Offset(0)..END;
/// The bytes that one run counts towards `limits.queue_state_bytes_max`. A higher value would lower the capacity of existing
/// configurations. Runs that are added in order leave the nodes of their B-tree half empty, and so take about twice this
/// much memory, which `mqd` allows for when it fits the key to the memory limit.
const RUN_BYTES: u64 = 64;
const _: () =
    assert!(size_of::<(Range<Offset>, Status)>() <= 72, "larger runs need a larger part of the memory limit");
/// What a parked record with a key counts for besides, in bytes: the leader keeps each one in the order of its key.
const KEY_BYTES: u64 = 32;
/// The bytes that a run of dead records counts besides its reason.
const DEATH_BYTES: u64 = 16;
/// The bytes that a kept lock counts.
const KEPT_LOCK_BYTES: u64 = 128;

/// Records whose status has changed.
pub struct Transition {
    pub(crate) offsets: Range<Offset>,
    pub(crate) from: Status,
    /// `None`: they are settled.
    pub(crate) to: Option<Status>,
}

/// The records that a queue has not settled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct QueueBacklog {
    runs: RangeMap<Offset, Status>,
    /// No record at or above this offset has been delivered.
    pub(crate) delivery_bound: Offset,
    /// Noted only for a queue that ends with its consumers.
    pub(crate) had_subscriber: bool,
    /// How many offsets were deleted from the log before they were settled.
    pub(crate) trimmed_count: u64,
    pub(crate) ttls: TtlHistory,
    pub(crate) discards: DiscardLog,
    /// The locks that a new leader restores. Their records are ready.
    pub(crate) kept_locks: BTreeMap<Offset, KeptLock>,
    pub(crate) resting_keys: RestingKeys,
    /// How many offsets the runs have, up to `END`.
    count: u64,
    parked_count: u64,
    dead_count: u64,
    committed_count: u64,
    /// The keys of parked records.
    key_bytes: u64,
    /// The deaths, of which each run of dead records has one.
    death_bytes: u64,
}

impl QueueBacklog {
    /// A backlog in which all records from this offset on are ready.
    pub(crate) fn starting_at(offset: Offset) -> QueueBacklog {
        let mut backlog = QueueBacklog::default();
        backlog.insert(offset..END, Status::default());
        backlog
    }

    /// `None`: the record is settled.
    pub(crate) fn status(&self, offset: Offset) -> Option<&Status> {
        self.runs.get(&offset)
    }

    /// The parts of the runs that lie within these offsets.
    pub(crate) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, &Status)> {
        let Range { start, end } = offsets;
        let runs = (start < end).then(|| self.runs.overlapping(start..end)).into_iter().flatten();
        runs.map(move |(run, status)| (run.start.max(start)..run.end.min(end), status))
    }

    /// The oldest offset that is not settled.
    pub(crate) fn first(&self) -> Offset {
        self.runs.first_range_value().map_or(END, |(run, _)| run.start)
    }

    /// How many offsets below `end` are not settled. No command may have named a later one.
    pub(crate) fn count_below(&self, end: Offset) -> u64 {
        let untouched_from = self.runs.last_range_value().map_or(END, |(run, _)| run.start);
        self.count.saturating_sub(END - end.max(untouched_from))
    }

    pub(crate) fn parked_count(&self) -> u64 {
        self.parked_count
    }

    pub(crate) fn dead_count(&self) -> u64 {
        self.dead_count
    }

    pub(crate) fn committed_count(&self) -> u64 {
        self.committed_count
    }

    pub(crate) fn runs_count(&self) -> usize {
        self.runs.len()
    }

    /// The backlog's accounted size; see [`RUN_BYTES`]. A snapshot of the backlog is smaller.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.runs_bytes()
            + self.key_bytes
            + self.death_bytes
            + self.discards.size_bytes()
            + self.resting_keys.size_bytes()
            + self.kept_locks.len() as u64 * KEPT_LOCK_BYTES
    }

    pub(crate) fn runs_bytes(&self) -> u64 {
        self.runs.len() as u64 * RUN_BYTES
    }

    /// Adds records that were settled until now.
    pub(crate) fn insert(&mut self, offsets: Range<Offset>, status: Status) {
        if !offsets.is_empty() {
            self.count_in(&offsets, &status, u64::wrapping_add);
            self.replace_runs(offsets, Some(status));
        }
    }

    /// Gives records a status, or none. Runs may split or merge, and with them their deaths.
    fn replace_runs(&mut self, offsets: Range<Offset>, status: Option<Status>) {
        let has_deaths = self.death_bytes > 0 || status.as_ref().is_some_and(|status| status.death.is_some());
        let affected = Offset(offsets.start.0.saturating_sub(1))..offsets.end + 1;
        if has_deaths {
            self.death_bytes -= self.death_bytes_within(affected.clone());
        }
        match status {
            Some(status) => self.runs.insert(offsets, status),
            None => self.runs.remove(offsets),
        }
        if has_deaths {
            self.death_bytes += self.death_bytes_within(affected);
        }
    }

    fn death_bytes_within(&self, offsets: Range<Offset>) -> u64 {
        let deaths = self.within(offsets).filter_map(|(_, status)| status.death.as_ref());
        deaths.map(|death| DEATH_BYTES + death.reason.len() as u64).sum()
    }

    /// This backlog with only the runs that `other` does not have in exactly the same form, and without locks.
    pub(crate) fn without(&self, other: Option<&QueueBacklog>) -> QueueBacklog {
        let QueueBacklog { delivery_bound, had_subscriber, trimmed_count, .. } = *self;
        let mut distinct = QueueBacklog {
            delivery_bound,
            had_subscriber,
            trimmed_count,
            ttls: self.ttls.clone(),
            discards: self.discards.clone(),
            resting_keys: self.resting_keys.clone(),
            ..QueueBacklog::default()
        };
        for (run, status) in self.runs.iter() {
            if other.and_then(|other| other.runs.get_key_value(&run.start)) != Some((run, status)) {
                distinct.insert(run.clone(), status.clone());
            }
        }
        distinct
    }

    /// Removes the runs of `removed`, adds those of `added`, and takes everything else from `added`.
    pub(crate) fn patch(&mut self, removed: Option<&QueueBacklog>, added: QueueBacklog) {
        // A replica that has missed entries may have other runs where the new ones go, and its counts must still fit.
        for (offsets, _) in removed.into_iter().chain([&added]).flat_map(|backlog| backlog.runs.iter()) {
            let found =
                Vec::from_iter(self.within(offsets.clone()).map(|(run, status)| (run, status.clone())));
            found.iter().for_each(|(run, status)| self.count_in(run, status, u64::wrapping_sub));
            self.replace_runs(offsets.clone(), None);
        }
        added.runs.into_iter().for_each(|(run, status)| self.insert(run, status));

        self.delivery_bound = added.delivery_bound;
        self.had_subscriber = added.had_subscriber;
        self.trimmed_count = added.trimmed_count;
        self.ttls = added.ttls;
        self.discards = added.discards;
        self.resting_keys = added.resting_keys;
        self.kept_locks = added.kept_locks;
    }

    /// Changes the records among `offsets` that the change touches, and adds what has happened to `transitions`.
    pub(crate) fn apply(
        &mut self,
        change: &Change,
        offsets: Range<Offset>,
        transitions: &mut Vec<Transition>,
    ) {
        match change {
            Change::Restore(()) => return self.restore(&offsets, transitions),
            // A record that was accepted, cancelled or recalled after its discard must not come back.
            Change::Settle(()) | Change::Purge(true) => self.discards.forget(&offsets),
            _ => {}
        }

        let first_new = transitions.len();
        let touched = self.within(offsets).filter(|(_, status)| status.is_touched_by(change));
        transitions.extend(touched.map(|(offsets, from)| Transition {
            offsets,
            from: from.clone(),
            to: from.after(change),
        }));
        for Transition { offsets, from, to } in &transitions[first_new..] {
            self.count_in(offsets, from, u64::wrapping_sub);
            self.end_locks(offsets.clone());
            match to {
                Some(to) => self.insert(offsets.clone(), to.clone()),
                None => self.replace_runs(offsets.clone(), None),
            }
            if let Change::Discard(discard) = change {
                self.discards.add(*discard, offsets.clone());
            }
        }
    }

    /// Keeps a lock, unless an earlier command has ended its delivery.
    pub(crate) fn keep_lock(&mut self, lock: KeptLock) {
        let offset = Offset(lock.token.offset);
        if self.status(offset).is_some_and(Status::is_ready) {
            self.kept_locks.insert(offset, lock);
        }
    }

    pub(crate) fn end_locks(&mut self, offsets: Range<Offset>) {
        self.kept_locks.extract_if(offsets, |_, _| true).for_each(drop);
    }

    /// Makes discarded records ready, as if they were dead letters that are redriven.
    fn restore(&mut self, offsets: &Range<Offset>, transitions: &mut Vec<Transition>) {
        let dead = Status { death: Some(Box::default()), was_delivered: true, ..Status::default() };
        for discarded in self.discards.restorable(offsets) {
            for run in Vec::from_iter(self.runs.gaps(&discarded)) {
                self.insert(run.clone(), dead.clone());
                self.apply(&Change::Redrive(()), run, transitions);
            }
        }
        self.discards.forget(offsets);
    }

    /// Asserts that the counts fit the runs.
    pub(crate) fn assert_counts(&self, check: Check) {
        assert!(self.parked_count + self.dead_count <= self.count, "parked and dead records are not settled");
        if check == Check::Recount && self.runs.len() <= RECOUNTED_MAX_COUNT {
            let mut recounted = QueueBacklog::default();
            self.runs.iter().for_each(|(run, status)| recounted.count_in(run, status, u64::wrapping_add));
            let counts = |it: &QueueBacklog| {
                [it.count, it.parked_count, it.dead_count, it.committed_count, it.key_bytes]
            };
            assert_eq!(counts(self), counts(&recounted), "the counts of a backlog are those of its runs");
            assert_eq!(self.death_bytes, self.death_bytes_within(ALL), "each dead run is counted once");

            for offset in self.kept_locks.keys().take(RECOUNTED_MAX_COUNT) {
                assert!(
                    self.status(*offset).is_some_and(Status::is_ready),
                    "only ready records have kept locks"
                );
            }
        }
    }

    fn count_in(&mut self, offsets: &Range<Offset>, status: &Status, add: fn(u64, u64) -> u64) {
        let count = offsets.end - offsets.start;
        self.count = add(self.count, count);
        self.committed_count = add(self.committed_count, if status.is_committed { count } else { 0 });
        if status.death.is_some() {
            self.dead_count = add(self.dead_count, count);
        } else if status.due_ms.is_some() {
            self.parked_count = add(self.parked_count, count);
            self.key_bytes =
                add(self.key_bytes, if status.key == 0 { 0 } else { count.wrapping_mul(KEY_BYTES) });
        }
    }
}
