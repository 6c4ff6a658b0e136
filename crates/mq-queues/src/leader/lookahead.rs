//! The look-ahead: the ready records of a queue in the order of their delivery.
//!
//! Each level of priority has a *band*. A ready record that is not taken is either *unread*, or in its band's *window*
//! with what a scan has told about it. Nothing is delivered past an unread record: it may have the same key.

use super::key_order::KeyOrder;
use super::tally::{Length, Tally};
use mq_types::Offset;
use rangemap::RangeSet;
use std::collections::BTreeMap;
use std::ops::Range;

/// The most offsets of one scan.
pub(super) const SCAN_OFFSETS_MAX: u64 = 4_096;
/// Every band may have so many records in its window, however many bands there are.
pub(super) const WINDOW_RECORDS_MIN: usize = 64;

/// What the leader knows of a record that a scan has read.
#[derive(Clone, Copy)]
pub(super) struct Known {
    pub(super) size_bytes: u32,
    pub(super) value_bytes: u32,
    /// The hash of the key; 0 if there is none, or the queue has no key order.
    pub(super) key: u64,
    pub(super) appended_at_ms: i64,
    /// `i64::MAX`: never.
    pub(super) expires_at_ms: i64,
    pub(super) attempts: u32,
    pub(super) was_delivered: bool,
    pub(super) was_delayed: bool,
}

/// How much all windows of a queue may hold.
#[derive(Clone, Copy, Default)]
pub(super) struct Depth {
    pub(super) records: usize,
    pub(super) bytes: u64,
}

#[derive(Default)]
struct Band {
    unread: RangeSet<Offset>,
    window: BTreeMap<Offset, Known>,
    size_bytes: u64,
}

/// The next record of a band.
#[derive(Clone, Copy)]
pub(super) struct Head {
    pub(super) priority_level: u32,
    pub(super) offset: Offset,
    pub(super) known: Known,
}

#[derive(Default)]
pub(super) struct Lookahead {
    bands: BTreeMap<u32, Band>,
    /// `None`: the queue has no key order.
    pub(super) keys: Option<KeyOrder>,
    /// `None`: the queue has no limit on its length.
    pub(super) tally: Option<Tally>,
    pub(super) depth: Depth,
    /// How many records all windows have, and the size of their values.
    pub(super) known_count: u64,
    value_bytes: u64,
}

impl Band {
    fn first_unread(&self) -> Offset {
        self.unread.first().map_or(Offset::MAX, |run| run.start)
    }

    fn first_known(&self) -> Offset {
        self.window.first_key_value().map_or(Offset::MAX, |(offset, _)| *offset)
    }

    fn last_known(&self) -> Offset {
        self.window.last_key_value().map_or(Offset(0), |(offset, _)| *offset)
    }
}

impl Lookahead {
    pub(super) fn new(has_key_order: bool, has_length_limit: bool) -> Lookahead {
        let (keys, tally) = (has_key_order.then(KeyOrder::default), has_length_limit.then(Tally::default));
        Lookahead { keys, tally, ..Lookahead::default() }
    }

    /// Key order has one band, also for records that got a priority while the queue had priorities.
    fn band_of(&self, priority_level: u32) -> u32 {
        if self.keys.is_some() { 0 } else { priority_level }
    }

    pub(super) fn add_unread(&mut self, priority_level: u32, offsets: Range<Offset>) {
        let priority_level = self.band_of(priority_level);
        self.tally.iter_mut().for_each(|tally| tally.add(offsets.clone()));
        self.bands.entry(priority_level).or_default().unread.insert(offsets);
    }

    pub(super) fn remove_unread(&mut self, priority_level: u32, offsets: Range<Offset>) {
        let priority_level = self.band_of(priority_level);
        let band = self.bands.get_mut(&priority_level).filter(|band| band.first_unread() < offsets.end);
        if let Some(band) = band.filter(|_| !offsets.is_empty()) {
            self.tally.iter_mut().for_each(|tally| tally.remove(offsets.clone()));
            band.unread.remove(offsets);
        }
    }

    /// Removes records that are no longer ready at this level.
    pub(super) fn remove(&mut self, priority_level: u32, offsets: Range<Offset>) {
        let priority_level = self.band_of(priority_level);
        self.remove_unread(priority_level, offsets.clone());
        let known =
            self.bands.get(&priority_level).into_iter().flat_map(|band| band.window.range(offsets.clone()));
        for offset in Vec::from_iter(known.map(|(offset, _)| *offset)) {
            self.take(priority_level, offset);
        }
    }

    /// Takes a record out of its window, if it is there.
    pub(super) fn take(&mut self, priority_level: u32, offset: Offset) -> Option<Known> {
        let priority_level = self.band_of(priority_level);
        let band = self.bands.get_mut(&priority_level)?;
        let known = match band.window.first_entry().filter(|first| *first.key() == offset) {
            Some(first) => first.remove(),
            None => band.window.remove(&offset)?,
        };
        band.size_bytes -= u64::from(known.size_bytes);
        self.known_count -= 1;
        self.value_bytes -= u64::from(known.value_bytes);
        if let Some(keys) = &mut self.keys {
            keys.remove(known.key, offset);
        }
        Some(known)
    }

    /// Puts a record into its window, whose newest record may have to make room. Returns false, and does nothing, if
    /// the window is full of older ones.
    pub(super) fn put(&mut self, priority_level: u32, offset: Offset, known: Known) -> bool {
        let priority_level = self.band_of(priority_level);
        let Depth { records, bytes } = self.depth_of_band();
        let band = self.bands.entry(priority_level).or_default();
        let is_full = band.window.len() >= records || band.size_bytes >= bytes;
        let newest = is_full.then(|| band.last_known());
        if newest.is_some_and(|newest| newest < offset) {
            return false;
        }
        assert!(band.window.insert(offset, known).is_none(), "record {offset} is in its window once");
        band.size_bytes += u64::from(known.size_bytes);
        self.known_count += 1;
        self.value_bytes += u64::from(known.value_bytes);
        if let Some(keys) = &mut self.keys {
            keys.add(known.key, offset);
        }
        if let Some(newest) = newest {
            self.take(priority_level, newest);
            self.add_unread(priority_level, newest.alone());
        }
        true
    }

    fn depth_of_band(&self) -> Depth {
        let count = self.bands.len().max(1);
        let Depth { records, bytes } = self.depth;
        Depth { records: (records / count).max(WINDOW_RECORDS_MIN), bytes: (bytes / count as u64).max(1) }
    }

    pub(super) fn contains(&self, priority_level: u32, offset: Offset) -> bool {
        self.bands.get(&priority_level).is_some_and(|band| band.window.contains_key(&offset))
    }

    /// The oldest record of each window.
    pub(super) fn oldest(&self) -> impl Iterator<Item = Head> + use<'_> {
        self.bands.iter().rev().filter_map(|(priority_level, band)| {
            let (offset, known) = band.window.first_key_value()?;
            Some(Head { priority_level: *priority_level, offset: *offset, known: *known })
        })
    }

    /// The record to deliver next: the first one of the highest band whose first one `is_allowed`. `None` also while an
    /// unread record below `end` comes before it.
    pub(super) fn head(&mut self, end: Offset, is_allowed: impl Fn(&Known) -> bool) -> Option<Head> {
        for (priority_level, band) in self.bands.iter().rev() {
            let first = match &mut self.keys {
                Some(keys) => first_in_key_order(keys, &band.window),
                None => band.window.first_key_value().map(|(offset, known)| (*offset, *known)),
            };
            match first {
                Some((offset, known)) if offset < band.first_unread() && is_allowed(&known) => {
                    return Some(Head { priority_level: *priority_level, offset, known });
                }
                _ if band.first_unread() < first.map_or(end, |(offset, _)| offset) => return None,
                _ => {}
            }
        }
        None
    }

    /// About how many records could be delivered now.
    pub(super) fn available_count(&self) -> u64 {
        self.keys.as_ref().map_or(self.known_count, |keys| self.known_count.min(keys.candidates.len() as u64))
    }

    /// Whether there are records in the window, and each waits for an earlier one with its key.
    pub(super) fn waits_for_keys(&mut self) -> bool {
        if let Some((keys, band)) = self.keys.as_mut().zip(self.bands.get(&0)) {
            first_in_key_order(keys, &band.window);
        }
        self.is_held_up_by_keys()
    }

    /// What [`Lookahead::waits_for_keys`] has returned, unless a record was added or taken since.
    pub(super) fn is_held_up_by_keys(&self) -> bool {
        self.known_count > 0 && self.available_count() == 0
    }

    /// The ready records that scans have seen.
    pub(super) fn length(&self) -> Length {
        let Length { count, value_bytes } = self.tally.as_ref().map(|tally| tally.length).unwrap_or_default();
        Length { count: self.known_count + count, value_bytes: self.value_bytes + value_bytes }
    }

    /// The ready records from this offset on that scans have seen. The size may be too large.
    pub(super) fn length_from(&self, offset: Offset) -> Length {
        let mut length = self.tally.as_ref().map(|tally| tally.length_from(offset)).unwrap_or_default();
        for (_, known) in self.bands.values().flat_map(|band| band.window.range(offset..)) {
            length.count += 1;
            length.value_bytes += u64::from(known.value_bytes);
        }
        length
    }

    /// The size of the values of the next so many records, as far as they are in the windows.
    pub(super) fn first_bytes(&self, count: u64) -> u64 {
        let known = self.bands.values().rev().flat_map(|band| band.window.values());
        known.take(count as usize).map(|known| u64::from(known.value_bytes)).sum()
    }

    /// The oldest offset that a limit on the length has yet to count.
    pub(super) fn first_uncounted(&self) -> Offset {
        self.tally.as_ref().map_or(Offset::MAX, Tally::first_uncounted)
    }

    /// The offsets to count next, all below `end`.
    pub(super) fn uncounted(&self, end: Offset) -> Option<Range<Offset>> {
        let from = self.first_uncounted();
        (from < end).then(|| from..end.min(from + SCAN_OFFSETS_MAX))
    }

    /// The oldest unread offset of a band, or of all bands.
    pub(super) fn first_unread(&self, priority_level: Option<u32>) -> Offset {
        let bands = self.bands.range(priority_level.map_or(0..=u32::MAX, |level| level..=level));
        bands.map(|(_, band)| band.first_unread()).min().unwrap_or(Offset::MAX)
    }

    /// Whether a band begins with an unread record below `end`.
    pub(super) fn has_unread_head(&self, end: Offset) -> bool {
        self.bands.values().any(|band| band.first_unread() < band.first_known().min(end))
    }

    /// The oldest offset of a band.
    pub(super) fn first_of(&self, priority_level: u32) -> Offset {
        self.bands
            .get(&priority_level)
            .map_or(Offset::MAX, |band| band.first_known().min(band.first_unread()))
    }

    /// The unread runs among these offsets, with their priorities.
    pub(super) fn unread_within(&self, offsets: &Range<Offset>) -> Vec<(u32, Range<Offset>)> {
        let clip = |run: &Range<Offset>| run.start.max(offsets.start)..run.end.min(offsets.end);
        let runs = self.bands.iter().flat_map(|(priority_level, band)| {
            band.unread.overlapping(offsets).map(move |run| (*priority_level, clip(run)))
        });
        runs.collect()
    }

    /// The offsets to scan next, all below `end`. With `sorts`, the band of level 0 is read to its end.
    pub(super) fn wanted(&mut self, end: Offset, sorts: bool) -> Option<Range<Offset>> {
        self.bands.retain(|_, band| !band.window.is_empty() || !band.unread.is_empty());
        let Depth { records, bytes } = self.depth_of_band();
        let with_unread = self.bands.iter().filter(|(_, band)| band.first_unread() < end);
        let needs = with_unread.filter_map(|(priority_level, band)| {
            let is_short = band.window.len() <= records / 2 && band.size_bytes <= bytes / 2;
            let urgency = match band.first_unread() {
                _ if sorts && *priority_level == 0 => 1,
                first if first < band.first_known() => 2,
                first if first < band.last_known() || is_short => 0,
                _ => return None,
            };
            Some((urgency, *priority_level, band))
        });
        let (urgency, _, band) =
            needs.max_by_key(|&(urgency, priority_level, _)| (urgency, priority_level))?;
        let room = if urgency == 1 { usize::MAX } else { records.saturating_sub(band.window.len()) };
        let (from, mut left) = (band.first_unread(), room.max(WINDOW_RECORDS_MIN) as u64);
        let (reach, mut until) = (from..end.min(from + SCAN_OFFSETS_MAX), from);
        for run in band.unread.overlapping(&reach) {
            let count = left.min(run.end - run.start);
            until = run.start + count;
            left -= count;
            if left == 0 {
                break;
            }
        }
        Some(from..until.min(reach.end))
    }
}

fn first_in_key_order(keys: &mut KeyOrder, window: &BTreeMap<Offset, Known>) -> Option<(Offset, Known)> {
    loop {
        let offset = *keys.candidates.first()?;
        match window.get(&offset).filter(|known| keys.is_turn_of(known.key, offset)) {
            Some(known) => return Some((offset, *known)),
            None => keys.candidates.pop_first(),
        };
    }
}
