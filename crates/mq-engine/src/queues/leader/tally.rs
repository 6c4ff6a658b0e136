//! Counts the ready records that the windows have no room for, in a queue with a limit on its length.
//!
//! An unread offset may have no record, or a delayed one. If it counted all the same, a queue that is not full would drop
//! records. So scans go on beyond the windows, and an offset counts once they have seen its record.

use rangemap::RangeSet;
use std::ops::Range;

/// Each unread offset is either counted or uncounted.
#[derive(Default)]
pub(super) struct Tally {
    uncounted: RangeSet<u64>,
    counted: RangeSet<u64>,
    pub(super) count: u64,
    pub(super) value_bytes: u64,
}

impl Tally {
    /// These offsets have become unread.
    pub(super) fn add(&mut self, offsets: Range<u64>) {
        self.counted.gaps(&offsets).for_each(|run| self.uncounted.insert(run));
    }

    /// These offsets are not unread any more.
    pub(super) fn remove(&mut self, offsets: Range<u64>) {
        self.forget_if_counted(&offsets);
        self.uncounted.remove(offsets);
    }

    /// An unread record is taken, and so does not count.
    pub(super) fn take(&mut self, offset: u64) {
        self.forget_if_counted(&(offset..offset + 1));
    }

    /// Only the sum of the sizes is kept, so if a record leaves unseen, all others are counted again.
    fn forget_if_counted(&mut self, offsets: &Range<u64>) {
        if self.counted.overlaps(offsets) {
            std::mem::take(&mut self.counted).into_iter().for_each(|run| self.uncounted.insert(run));
            self.count = 0;
            self.value_bytes = 0;
        }
    }

    /// Counts an unread record.
    pub(super) fn count(&mut self, offset: u64, value_bytes: u32) {
        if !self.counted.contains(&offset) {
            self.uncounted.remove(offset..offset + 1);
            self.counted.insert(offset..offset + 1);
            self.count += 1;
            self.value_bytes += u64::from(value_bytes);
        }
    }

    /// Takes a record out of the sums that a scan has read again.
    pub(super) fn uncount(&mut self, offset: u64, value_bytes: u32) {
        if self.counted.contains(&offset) {
            self.counted.remove(offset..offset + 1);
            self.count -= 1;
            self.value_bytes -= u64::from(value_bytes);
        }
    }

    pub(super) fn first_uncounted(&self) -> u64 {
        self.uncounted.first().map_or(u64::MAX, |run| run.start)
    }

    /// How many of the counted records are at this offset or later.
    pub(super) fn count_from(&self, offset: u64) -> u64 {
        self.counted.overlapping(offset..u64::MAX).map(|run| run.end - run.start.max(offset)).sum()
    }
}
