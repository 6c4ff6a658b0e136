//! The surplus of a queue with key order: ready records that wait for earlier ones with their keys, and have left the window.
//!
//! A key that is stuck would fill the window, and keep all other keys from being scanned. Of its surplus only the offsets are
//! kept, in a *line* for each key. The records are scanned again shortly before their turn.

use mq_types::Offset;
use rangemap::RangeSet;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The memory of an offset in a line that is two thirds full, of a line, and of a run of offsets, in bytes.
const ENTRY_BYTES: usize = 12;
const LINE_BYTES: usize = 96;
const RUN_BYTES: usize = 32;

#[derive(Default)]
pub(super) struct Surplus {
    offsets: RangeSet<Offset>,
    /// Each line ascends. Records are removed without knowing their keys, so an entry counts only if `offsets` has it.
    lines: BTreeMap<u64, VecDeque<Offset>>,
    entries_count: usize,
}

impl Surplus {
    pub(super) fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(super) fn keys_count(&self) -> usize {
        self.lines.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.entries_count * ENTRY_BYTES + self.lines.len() * LINE_BYTES + self.offsets.len() * RUN_BYTES
    }

    /// The oldest offset of all keys.
    pub(super) fn first(&self) -> Offset {
        self.offsets.first().map_or(Offset::MAX, |run| run.start)
    }

    pub(super) fn add(&mut self, key: u64, offset: Offset) {
        assert_ne!(key, 0, "a record without a key waits for no other");
        self.offsets.insert(offset.alone());

        let line = self.lines.entry(key).or_default();
        let is_newest = line.back().is_none_or(|newest| *newest < offset);
        let place = if is_newest { Err(line.len()) } else { line.binary_search(&offset) };
        if let Err(index) = place {
            line.insert(index, offset);
            self.entries_count += 1;
        }
    }

    /// The oldest offset of a key.
    pub(super) fn first_of(&mut self, key: u64) -> Option<Offset> {
        let line = self.lines.get_mut(&key)?;
        while line.pop_front_if(|offset| !self.offsets.contains(offset)).is_some() {
            self.entries_count -= 1;
        }
        if line.capacity() > 4 * line.len().max(4) {
            line.shrink_to(2 * line.len());
        }

        let first = line.front().copied();
        if first.is_none() {
            self.lines.remove(&key);
        }
        first
    }

    /// Removes the oldest offset of a key.
    pub(super) fn pop_first_of(&mut self, key: u64) -> Option<Offset> {
        let first = self.first_of(key)?;
        self.remove(&first.alone());
        Some(first)
    }

    /// Removes these records, and returns those that were here.
    pub(super) fn remove(&mut self, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        if offsets.is_empty() || offsets.end <= self.first() {
            return Vec::new();
        }
        let clip = |run: &Range<Offset>| run.start.max(offsets.start)..run.end.min(offsets.end);
        let found = Vec::from_iter(self.offsets.overlapping(offsets).map(clip));
        if !found.is_empty() {
            self.offsets.remove(offsets.clone());
        }

        if self.is_empty() {
            *self = Surplus::default();
        }
        found
    }
}
