//! Counts the ready records that the windows have no room for, in a queue with a limit on its length.
//!
//! An unread offset may have no record, or a delayed one. If it counted all the same, a queue that is not full would drop
//! records. So scans go on beyond the windows, and an offset counts once they have seen its record.

use mq_types::Offset;
use rangemap::RangeSet;
use std::ops::Range;

/// How many records there are, and the size of their values.
#[derive(Clone, Copy, Default)]
pub(super) struct Length {
    pub(super) count: u64,
    pub(super) value_bytes: u64,
}

impl Length {
    pub(super) fn less(self, other: Length) -> Length {
        Length {
            count: self.count.saturating_sub(other.count),
            value_bytes: self.value_bytes.saturating_sub(other.value_bytes),
        }
    }
}

/// Each unread offset is either counted or uncounted. The surplus of keys is counted.
#[derive(Default)]
pub(super) struct Tally {
    uncounted: RangeSet<Offset>,
    counted: RangeSet<Offset>,
    /// The counted records.
    pub(super) length: Length,
    /// Whether counted records have become uncounted. Those in the surplus must then become unread, to be counted again.
    pub(super) has_forgotten: bool,
}

impl Tally {
    /// Adds offsets that have become unread.
    pub(super) fn add(&mut self, offsets: Range<Offset>) {
        self.counted.gaps(&offsets).for_each(|run| self.uncounted.insert(run));
    }

    /// Removes offsets that are not unread any more.
    pub(super) fn remove(&mut self, offsets: Range<Offset>) {
        self.forget_if_counted(&offsets);
        self.uncounted.remove(offsets);
    }

    /// An unread record is taken, and so does not count.
    pub(super) fn take(&mut self, offset: Offset) {
        self.forget_if_counted(&offset.alone());
    }

    /// Only the sum of the sizes is kept, so if a record leaves unseen, all others are counted again.
    fn forget_if_counted(&mut self, offsets: &Range<Offset>) {
        if self.counted.overlaps(offsets) {
            std::mem::take(&mut self.counted).into_iter().for_each(|run| self.uncounted.insert(run));
            self.length = Length::default();
            self.has_forgotten = true;
        }
    }

    /// Counts an unread record.
    pub(super) fn count(&mut self, offset: Offset, value_bytes: u32) {
        if !self.counted.contains(&offset) {
            self.uncounted.remove(offset.alone());
            self.counted.insert(offset.alone());
            self.length.count += 1;
            self.length.value_bytes += u64::from(value_bytes);
        }
    }

    /// Takes a record out of the sums that a scan has read again.
    pub(super) fn uncount(&mut self, offset: Offset, value_bytes: u32) {
        if self.counted.contains(&offset) {
            self.counted.remove(offset.alone());
            self.length.count -= 1;
            self.length.value_bytes -= u64::from(value_bytes);
        }
    }

    pub(super) fn first_uncounted(&self) -> Offset {
        self.uncounted.first().map_or(Offset::MAX, |run| run.start)
    }

    /// The counted records from this offset on. The size may be too large.
    pub(super) fn length_from(&self, offset: Offset) -> Length {
        let count =
            self.counted.overlapping(offset..Offset::MAX).map(|run| run.end - run.start.max(offset)).sum();
        if count == 0 { Length::default() } else { Length { count, ..self.length } }
    }
}
