//! The backlog of a queue in one partition: the records that are not settled, as runs of offsets with the same status.
//!
//! The last run has no end, since records that are yet to be appended are ready too. So a queue whose consumers keep up
//! is one run, and so is one that has no consumers. Appending a batch changes nothing here.

pub(super) use crate::store::queues::Status;
pub use crate::store::queues::{Cause, Death};

use super::command::Change;
use crate::invariants::{Check, RECOUNTED_MAX_COUNT};
use mq_types::Offset;
use rangemap::RangeMap;
use std::ops::Range;

/// Where the last run ends: beyond all offsets.
pub(super) const END: Offset = Offset(i64::MAX as u64);
/// All offsets.
pub(super) const ALL: Range<Offset> = Offset(0)..END;
/// What one run counts for, in bytes.
const RUN_BYTES: u64 = 64;
/// What a parked record with a key counts for besides, in bytes: the leader keeps each one in the order of its key.
const KEY_BYTES: u64 = 32;

impl Cause {
    /// Whether the record has died of a delivery that has failed.
    pub fn is_failure(self) -> bool {
        matches!(self, Cause::Rejected | Cause::Exhausted)
    }

    /// The cause as RabbitMQ calls it in `x-death`.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Rejected => "rejected",
            Cause::Exhausted => "delivery_limit",
            Cause::Expired => "expired",
            Cause::Overflow => "maxlen",
        }
    }
}

impl Status {
    pub(super) fn is_ready(&self) -> bool {
        self.due_ms.is_none() && self.death.is_none()
    }

    /// Whether a change concerns records with this status.
    pub(super) fn is_touched_by(&self, change: &Change) -> bool {
        match change {
            _ if self.is_committed && !mq_types::planted!("purge_takes_committed_half") => {
                *change == Change::Settle(())
            }
            Change::Defer(_) => self.is_ready(),
            Change::Wake(now_ms) => self.due_ms.is_some_and(|due_ms| due_ms <= *now_ms),
            Change::DeadLetter(_) | Change::Purge(false) => self.death.is_none(),
            Change::Redrive(()) | Change::Purge(true) => self.death.is_some(),
            Change::SetPriority(_) | Change::Settle(()) | Change::Commit(()) => true,
            Change::Open(_)
            | Change::Restart(_)
            | Change::RaiseDeliveryBound(_)
            | Change::Close(())
            | Change::Subscribe(())
            | Change::Recall(())
            | Change::Copy(()) => false,
        }
    }

    /// The status after a change that touches it; `None`: settled.
    fn after(&self, change: &Change) -> Option<Status> {
        let ready = Status { due_ms: None, key: 0, death: None, ..*self };
        let delivered = |was_delivered: bool, has_failed: bool| Status {
            attempts: self.attempts.saturating_add(has_failed.into()),
            was_delivered: self.was_delivered || was_delivered,
            ..ready.clone()
        };
        Some(match change {
            Change::SetPriority(priority_level) => Status { priority_level: *priority_level, ..self.clone() },
            Change::Defer(it) => Status {
                due_ms: it.due_ms,
                key: it.key,
                returns_count: self.returns_count.saturating_add(it.counts_return.into()),
                ..delivered(it.was_delivered, it.has_failed)
            },
            Change::Wake(_) if mq_types::planted!("attempts_reset") => Status { attempts: 0, ..ready },
            Change::Wake(_) => ready,
            Change::DeadLetter(death) => {
                let has_failed = death.cause().is_failure();
                Status { death: Some(Box::new(death.clone())), ..delivered(has_failed, has_failed) }
            }
            Change::Redrive(()) => Status { attempts: 0, was_redriven: true, ..ready },
            Change::Commit(()) => Status { is_committed: true, due_ms: Some(i64::MAX), ..Status::default() },
            _ => return None,
        })
    }
}

/// Records whose status has changed.
pub(super) struct Transition {
    pub(super) offsets: Range<Offset>,
    pub(super) from: Status,
    /// `None`: they are settled.
    pub(super) to: Option<Status>,
}

/// The records that a queue has not settled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct QueueBacklog {
    runs: RangeMap<Offset, Status>,
    /// No record at or above this offset has been delivered.
    pub(super) delivery_bound: Offset,
    /// Noted only for a queue that ends with its consumers.
    pub(super) had_subscriber: bool,
    /// How many offsets were deleted from the log before they were settled.
    pub(super) trimmed_count: u64,
    /// How many offsets the runs have, up to `END`.
    count: u64,
    parked_count: u64,
    dead_count: u64,
    committed_count: u64,
    /// The reasons of dead records, and the keys of parked ones.
    extra_bytes: u64,
}

impl QueueBacklog {
    /// A backlog in which all records from this offset on are ready.
    pub(super) fn starting_at(offset: Offset) -> QueueBacklog {
        let mut backlog = QueueBacklog::default();
        backlog.insert(offset..END, Status::default());
        backlog
    }

    /// `None`: the record is settled.
    pub(super) fn status(&self, offset: Offset) -> Option<&Status> {
        self.runs.get(&offset)
    }

    /// The parts of the runs that lie within these offsets.
    pub(super) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, &Status)> {
        let Range { start, end } = offsets;
        let runs = (start < end).then(|| self.runs.overlapping(start..end)).into_iter().flatten();
        runs.map(move |(run, status)| (run.start.max(start)..run.end.min(end), status))
    }

    /// The oldest offset that is not settled.
    pub(super) fn first(&self) -> Offset {
        self.runs.first_range_value().map_or(END, |(run, _)| run.start)
    }

    /// How many offsets below `end` are not settled. No command may have named a later one.
    pub(super) fn count_below(&self, end: Offset) -> u64 {
        let untouched_from = self.runs.last_range_value().map_or(END, |(run, _)| run.start);
        self.count.saturating_sub(END - end.max(untouched_from))
    }

    pub(super) fn parked_count(&self) -> u64 {
        self.parked_count
    }

    pub(super) fn dead_count(&self) -> u64 {
        self.dead_count
    }

    pub(super) fn committed_count(&self) -> u64 {
        self.committed_count
    }

    pub(super) fn runs_count(&self) -> usize {
        self.runs.len()
    }

    /// About how much memory the backlog takes. A snapshot of it is smaller.
    pub(super) fn size_bytes(&self) -> u64 {
        self.runs.len() as u64 * RUN_BYTES + self.extra_bytes
    }

    /// Adds records that were settled until now.
    pub(super) fn insert(&mut self, offsets: Range<Offset>, status: Status) {
        if !offsets.is_empty() {
            self.count_in(&offsets, &status, u64::wrapping_add);
            self.runs.insert(offsets, status);
        }
    }

    /// Changes the records among `offsets` that the change touches, and adds what has happened to `transitions`.
    pub(super) fn apply(
        &mut self,
        change: &Change,
        offsets: Range<Offset>,
        transitions: &mut Vec<Transition>,
    ) {
        let first_new = transitions.len();
        let touched = self.within(offsets).filter(|(_, status)| status.is_touched_by(change));
        transitions.extend(touched.map(|(offsets, from)| Transition {
            offsets,
            from: from.clone(),
            to: from.after(change),
        }));
        for Transition { offsets, from, to } in &transitions[first_new..] {
            self.count_in(offsets, from, u64::wrapping_sub);
            match to {
                Some(to) => self.insert(offsets.clone(), to.clone()),
                None => self.runs.remove(offsets.clone()),
            }
        }
    }

    /// Asserts that the counts fit the runs.
    pub(super) fn assert_counts(&self, check: Check) {
        assert!(self.parked_count + self.dead_count <= self.count, "parked and dead records are not settled");
        if check == Check::Recount && self.runs.len() <= RECOUNTED_MAX_COUNT {
            let mut recounted = QueueBacklog::default();
            self.runs.iter().for_each(|(run, status)| recounted.count_in(run, status, u64::wrapping_add));
            let counts = |it: &QueueBacklog| {
                [it.count, it.parked_count, it.dead_count, it.committed_count, it.extra_bytes]
            };
            assert_eq!(counts(self), counts(&recounted), "the counts of a backlog are those of its runs");
        }
    }

    fn count_in(&mut self, offsets: &Range<Offset>, status: &Status, add: fn(u64, u64) -> u64) {
        let count = offsets.end - offsets.start;
        self.count = add(self.count, count);
        self.committed_count = add(self.committed_count, if status.is_committed { count } else { 0 });
        if let Some(death) = &status.death {
            self.dead_count = add(self.dead_count, count);
            self.extra_bytes = add(self.extra_bytes, count.wrapping_mul(death.reason.len() as u64));
        } else if status.due_ms.is_some() {
            self.parked_count = add(self.parked_count, count);
            self.extra_bytes =
                add(self.extra_bytes, if status.key == 0 { 0 } else { count.wrapping_mul(KEY_BYTES) });
        }
    }
}
