//! The transactions of a partition, as a part of its producer table: which are open, and how the others have ended.
//!
//! A producer has one transaction at a time, and its coordinator numbers them. A batch comes with the number that the
//! coordinator has confirmed for it, and a marker with the number that it ends. So one number for each producer is enough
//! to refuse a late batch, which would hang for ever, and to ignore a late marker, which would end the next transaction.

use mq_types::batch::{ProducerIdentity, TransactionPart};
use mq_types::outcomes::{AbortedRange, Outcomes};
use mq_types::{EntryMeta, Index, Offset};
use std::collections::BTreeMap;

/// Of how many producers the last marker is remembered. Beyond that, the older half is forgotten.
const ENDED_COUNT_MAX: usize = 16_384;
/// The memory of an open transaction or a last marker, in a tree whose nodes are about half full.
const TRANSACTION_BYTES: usize = 48;

/// Where an open transaction begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Begin {
    pub(crate) offset: Offset,
    pub(crate) index: Index,
}

/// A producer's last marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ended {
    pub(super) number: i32,
    pub(super) offset: Offset,
}

/// The maps are by producer id.
#[derive(Clone, Debug, Default, Eq)]
pub(crate) struct Transactions {
    open: BTreeMap<i64, Begin>,
    oldest: Option<Begin>,
    pub(super) ended: BTreeMap<i64, Ended>,
    /// Markers below this offset were forgotten to save memory.
    pub(super) forgotten_below: Offset,
    pub(crate) outcomes: Outcomes,
}

/// Outcomes do not count: each replica forgets them when it has removed their records.
impl PartialEq for Transactions {
    fn eq(&self, other: &Transactions) -> bool {
        (&self.open, &self.ended, self.forgotten_below) == (&other.open, &other.ended, other.forgotten_below)
    }
}

impl Transactions {
    /// Where the oldest open transaction begins.
    pub(crate) fn oldest_open(&self) -> Option<Begin> {
        self.oldest
    }

    /// How many open and ended transactions are remembered.
    pub(super) fn remembered_count(&self) -> usize {
        self.open.len() + self.ended.len() + self.outcomes.aborted.len()
    }

    pub(crate) fn open(&self) -> &BTreeMap<i64, Begin> {
        &self.open
    }

    pub(crate) fn has_ended(&self, producer_id: i64, number: i32) -> bool {
        self.ended.get(&producer_id).is_some_and(|ended| ended.number >= number)
    }

    /// Whether the producer may have had a marker at or after this offset that is forgotten.
    pub(crate) fn may_have_forgotten(&self, producer_id: i64, from: Offset) -> bool {
        let may_be_evicted = || {
            self.ended.len() >= ENDED_COUNT_MAX / 2 && self.ended.values().all(|ended| ended.offset > from)
        };
        !self.ended.contains_key(&producer_id) && (from < self.forgotten_below || may_be_evicted())
    }

    /// The memory of the open transactions and the last markers.
    pub(super) fn size_bytes(&self) -> usize {
        (self.open.len() + self.ended.len()) * TRANSACTION_BYTES
    }

    pub(super) fn forget_markers_below(&mut self, end: Offset) {
        if self.ended.extract_if(.., |_, ended| ended.offset < end).count() > 0 {
            self.forgotten_below = self.forgotten_below.max(end);
        }
    }

    pub(super) fn apply(&mut self, meta: &EntryMeta, part: TransactionPart, of: ProducerIdentity) {
        let (producer_id, offset) = (of.id, meta.base_offset);
        if part == TransactionPart::Records {
            return self.begin(producer_id, Begin { offset, index: meta.index });
        }
        if let Some(begin) = self.open.remove(&producer_id) {
            self.oldest = self.open.values().min().copied();
            if part == TransactionPart::Abort {
                self.outcomes.add(AbortedRange {
                    producer_id,
                    first_offset: begin.offset.min(offset),
                    end_offset: offset,
                });
            }
        }
        // The marker of an operator has the number 0.
        let number = self.ended.get(&producer_id).map_or(0, |ended| ended.number).max(of.base_sequence);
        self.ended.insert(producer_id, Ended { number, offset });
        if self.ended.len() > ENDED_COUNT_MAX {
            let mut offsets = Vec::from_iter(self.ended.values().map(|ended| ended.offset));
            let median = *offsets.select_nth_unstable(ENDED_COUNT_MAX / 2).1;
            self.ended.retain(|_, ended| ended.offset >= median);
        }
    }

    /// Opens a transaction, unless the producer has one.
    pub(super) fn begin(&mut self, producer_id: i64, begin: Begin) {
        let begin = *self.open.entry(producer_id).or_insert(begin);
        self.oldest = Some(self.oldest.map_or(begin, |oldest| oldest.min(begin)));
    }

    /// The table has ended at `end`, and the log goes on at `next`: entries were missed, or an operator has cut them off.
    pub(crate) fn jump(&mut self, end: Offset, next: Offset) {
        let unknown = &mut self.outcomes.unknown;
        if next > end {
            let start = self.oldest.map_or(end, |oldest| oldest.offset);
            *unknown = if unknown.is_empty() { start } else { start.min(unknown.start) }..next;
            self.open.clear();
        } else {
            unknown.end = unknown.end.min(next);
            self.forgotten_below = self.forgotten_below.min(next);
            self.open.retain(|_, begin| begin.offset < next);
            let ranges = std::mem::take(&mut self.outcomes.aborted);
            for range in ranges.iter().filter(|range| range.first_offset < next) {
                self.outcomes.add(AbortedRange { end_offset: range.end_offset.min(next), ..*range });
            }
        }
        self.oldest = self.open.values().min().copied();
    }
}
