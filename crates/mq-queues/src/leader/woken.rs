//! The parked records of one band that have become due, until they join the band's unread records.
//!
//! A band is delivered by ascending offset, and nothing passes an unread record. Due records are old, so a steady flow of them
//! would starve all newer ones. They therefore join in groups, and each record that joins puts the band in debt for two
//! deliveries: its own and another. The groups sweep the offsets in a circle, so no due record starves either, and neighbours
//! are read together.

use mq_types::Offset;
use rangemap::RangeMap;
use std::ops::Range;

/// The size of a group that need not leave room for other records. It only bounds the turn.
const UNPACED_RECORDS_COUNT: u64 = 16_384;

/// Consecutive records, and the hash of their key or 0.
pub(super) type KeyedRun = (Range<Offset>, u64);

#[derive(Default)]
pub(super) struct Woken {
    records: RangeMap<Offset, u64>,
    /// Where the next group begins.
    sweep: Offset,
    debt_count: u64,
}

impl Woken {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(super) fn add(&mut self, offsets: Range<Offset>, key: u64) {
        self.records.insert(offsets, key);
    }

    /// Removes these records, and returns those that were here.
    pub(super) fn remove(&mut self, offsets: &Range<Offset>) -> Vec<KeyedRun> {
        if self.is_empty() || offsets.is_empty() {
            return Vec::new();
        }
        let clip = |run: &Range<Offset>| run.start.max(offsets.start)..run.end.min(offsets.end);
        let found = Vec::from_iter(self.records.overlapping(offsets).map(|(run, key)| (clip(run), *key)));
        if !found.is_empty() {
            self.records.remove(offsets.clone());
        }
        found
    }

    /// A record of the band was delivered, or has left it for another reason.
    pub(super) fn note_departure(&mut self) {
        self.debt_count = self.debt_count.saturating_sub(1);
    }

    /// Removes the next group, if it may join. `paced_count` is its size while the band has other records that consumers are
    /// waiting for. A debt of less than half a group holds up nothing, so a few due records keep the order of their offsets.
    pub(super) fn next_group(&mut self, paced_count: Option<u64>) -> Vec<KeyedRun> {
        match paced_count {
            Some(count) if 2 * self.debt_count >= count => return Vec::new(),
            None if self.debt_count > 0 && mq_types::planted!("due_records_wait_for_new_ones") => {
                return Vec::new();
            }
            None => self.debt_count = 0,
            Some(_) => {}
        }

        let count_max = paced_count.unwrap_or(UNPACED_RECORDS_COUNT);
        let mut group = Vec::new();
        let mut count = 0;
        while count < count_max {
            let ahead = self.records.overlapping(self.sweep..Offset::MAX).next();
            let Some((run, key)) = ahead.or_else(|| self.records.first_range_value()) else { break };
            let offsets = run.start..run.end.min(run.start + (count_max - count));
            count += offsets.end - offsets.start;
            self.sweep = offsets.end;
            group.push((offsets.clone(), *key));
            self.records.remove(offsets);
        }

        if self.is_empty() {
            self.sweep = Offset(0);
        }
        self.debt_count += 2 * count;
        group
    }
}
