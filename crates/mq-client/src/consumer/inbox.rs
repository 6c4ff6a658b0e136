//! The responses that a consumer's application has not taken yet, joined and split into batches of the size it asks for.
//!
//! The consumer's credit limits their size. The responses of one partition always leave in the order of their arrival.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use mq_proto::v1::{FetchedPartition, OffsetReset, Record};
use tokio::time::Instant;

use super::partitions::{Key, key};

#[derive(Clone, Copy, Debug)]
pub(super) struct Batching {
    pub(super) records_max: usize,
    pub(super) wait_max: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// `None`: responses are handed on as they have arrived.
    pub(super) batching: Option<Batching>,
    entries: VecDeque<Entry>,
    /// The credit that the entries have used.
    size_bytes: i64,
    /// From this size on the broker may have no credit left, so waiting would not fill a batch.
    full_bytes: i64,
}

#[derive(Debug)]
struct Entry {
    key: Key,
    /// The latest response, without its records.
    fetched: FetchedPartition,
    records: VecDeque<Record>,
    /// A reset waits as a response without records, so that the position moves exactly when the application is told.
    reset: Option<OffsetReset>,
    arrived_at: Instant,
    /// Whether later records may be added. Only the last entry of a partition is open, and never an error or a reset.
    is_open: bool,
}

impl Inbox {
    pub(super) fn new(full_bytes: i64) -> Inbox {
        Inbox { full_bytes, ..Inbox::default() }
    }

    pub(super) fn push(&mut self, mut fetched: FetchedPartition, reset: Option<OffsetReset>, now: Instant) {
        self.size_bytes += i64::from(fetched.credit_bytes);
        let key = key(fetched.topic_partition.as_ref());
        let records = std::mem::take(&mut fetched.records);
        let is_open = self.batching.is_some() && fetched.error.is_none() && reset.is_none();

        if self.batching.is_some()
            && let Some(last) = self.entries.iter_mut().rfind(|entry| entry.is_open && entry.key == key)
        {
            if is_open && let Some(credit_bytes) = last.fetched.credit_bytes.checked_add(fetched.credit_bytes)
            {
                last.fetched = FetchedPartition { credit_bytes, ..fetched };
                last.records.extend(records);
                return;
            }
            last.is_open = false;
        }
        self.entries.push_back(Entry {
            key,
            fetched,
            records: records.into(),
            reset,
            arrived_at: now,
            is_open,
        });
    }

    /// How long until [`Inbox::pop`] returns something, unless more arrives; `None`: the inbox is empty.
    pub(super) fn ready_in(&self, now: Instant) -> Option<Duration> {
        let mut waits = self.entries.iter().map(|entry| self.remaining_wait(entry, now));
        if self.batching.is_some() { waits.min() } else { waits.next() }
    }

    fn remaining_wait(&self, entry: &Entry, now: Instant) -> Duration {
        let can_grow = entry.is_open && self.size_bytes < self.full_bytes;
        match self.batching {
            Some(Batching { records_max, wait_max }) if can_grow && entry.records.len() < records_max => {
                wait_max.saturating_sub(now.duration_since(entry.arrived_at))
            }
            _ => Duration::ZERO,
        }
    }

    /// Takes the first batch that is full or has waited long enough.
    pub(super) fn pop(&mut self, now: Instant) -> Option<(FetchedPartition, Option<OffsetReset>)> {
        let index = self.entries.iter().position(|entry| self.remaining_wait(entry, now).is_zero())?;
        let records_max = self.batching.map_or(usize::MAX, |batching| batching.records_max);
        let entry = &mut self.entries[index];

        let (fetched, reset) = if entry.records.len() > records_max {
            let batch = entry.split_off_first(records_max);
            // The partition goes to the back, or its backlog would starve the others. The sort is stable.
            let served = entry.key.clone();
            self.entries.make_contiguous().sort_by_key(|entry| entry.key == served);
            (batch, None)
        } else {
            let Entry { fetched, records, reset, .. } = self.entries.remove(index)?;
            (FetchedPartition { records: records.into(), ..fetched }, reset)
        };
        self.size_bytes -= i64::from(fetched.credit_bytes);
        Some((fetched, reset))
    }

    /// Drops the responses of these partitions, and returns their credit.
    pub(super) fn remove(&mut self, keys: &BTreeSet<Key>) -> i64 {
        let before_bytes = self.size_bytes;
        self.entries.retain(|entry| !keys.contains(&entry.key));
        self.size_bytes = self.entries.iter().map(|entry| i64::from(entry.fetched.credit_bytes)).sum();
        before_bytes - self.size_bytes
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.size_bytes = 0;
    }
}

impl Entry {
    /// Takes the first records, with their share of the credit.
    fn split_off_first(&mut self, count: usize) -> FetchedPartition {
        assert!(count < self.records.len());
        let share = count as f64 / self.records.len() as f64;
        let credit_bytes = (f64::from(self.fetched.credit_bytes) * share) as i32;
        self.fetched.credit_bytes -= credit_bytes;

        let next_offset = self.records[count].offset;
        let records = self.records.drain(..count).collect();
        // A response has only the epoch of its last record.
        FetchedPartition { records, next_offset, leader_epoch: 0, credit_bytes, ..self.fetched.clone() }
    }
}
