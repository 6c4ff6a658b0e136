//! The look-ahead: the ready records of a queue in the order of their delivery.
//!
//! Each level of priority has a *band*. A ready record that is not taken is either *unread*, or in its band's *window*
//! with what a scan has told about it. Nothing is delivered past an unread record: it may have the same key. Records that
//! should hold up no others are kept apart until their turn: those that are `woken`, and the `surplus` of keys.

use super::key_order::KeyOrder;
use super::tally::{Length, Tally};
use super::woken::Woken;
use crate::backlog::{ALL, QueueBacklog};
use mq_types::{Offset, planted};
use rangemap::RangeSet;
use std::collections::BTreeMap;
use std::ops::Range;

/// The most offsets of one scan.
pub(super) const SCAN_OFFSETS_MAX: u64 = 4_096;
/// The most runs of unread records that are scanned at a time; fewer while the size of records is unknown.
const SCANS_MAX_COUNT: u64 = 1_024;
const FIRST_SCANS_COUNT: u64 = 16;
/// How many bytes of records these scans should find at most.
const SCANS_BYTES_MAX: u64 = 8 << 20;
/// Every band may have so many records in its window, however many bands there are.
pub(super) const WINDOW_RECORDS_MIN: usize = 64;

/// What the leader knows of a record that a scan has read.
#[derive(Clone, Copy)]
pub(super) struct Known {
    pub(super) size_bytes: u32,
    pub(super) value_bytes: u32,
    /// The hash of the key; 0 if there is none, or the queue has no rules for keys.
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
    woken: Woken,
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
    /// `None`: the queue has no rules for keys.
    pub(super) keys: Option<KeyOrder>,
    /// `None`: the queue has no limit on its length.
    pub(super) tally: Option<Tally>,
    pub(super) depth: Depth,
    /// How many records all windows have, and the size of their values.
    pub(super) known_count: u64,
    value_bytes: u64,
    /// A moving average of the sizes of scanned records.
    mean_bytes: Option<u64>,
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
    pub(super) fn new(keys: Option<KeyOrder>, has_length_limit: bool) -> Lookahead {
        Lookahead { keys, tally: has_length_limit.then(Tally::default), ..Lookahead::default() }
    }

    fn is_fair(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.fair.is_some())
    }

    /// Whether the queue is fair, and can scan on to find the keys that have no record in its window.
    pub(super) fn seeks_keys(&self) -> bool {
        self.is_fair() && (self.known_count as usize) < self.depth_of_band().records
    }

    /// A queue with rules for keys has one band, also for records that got a priority while the queue had priorities.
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

    /// Adds parked records that have become due. They keep their place in the order of their key.
    pub(super) fn add_woken(&mut self, priority_level: u32, offsets: Range<Offset>, key: u64) {
        let priority_level = self.band_of(priority_level);
        self.bands.entry(priority_level).or_default().woken.add(offsets, key);
    }

    /// Makes the next group of each band's woken records unread. With `paced_count`, the size of a group, the band's other
    /// records below `end` get their share of the deliveries first.
    pub(super) fn admit_woken(&mut self, paced_count: Option<u64>, end: Offset) {
        let is_held_up = self.waits_for_keys();
        let mut admitted = Vec::new();
        for (priority_level, band) in &mut self.bands {
            let has_others = band.first_unread() < end || !(band.window.is_empty() || is_held_up);
            let group = band.woken.next_group(if has_others { paced_count } else { None });
            admitted.extend(group.into_iter().map(|run| (*priority_level, run)));
        }

        for (priority_level, (offsets, key)) in admitted {
            self.forget_key(key, offsets.clone());
            self.add_unread(priority_level, offsets);
        }
    }

    pub(super) fn has_woken(&self) -> bool {
        self.bands.values().any(|band| !band.woken.is_empty())
    }

    pub(super) fn waits_for_woken(&self) -> bool {
        self.bands.values().any(|band| self.is_waking(band))
    }

    /// Whether a band has nothing to deliver until its woken records have joined it. It holds up the lower bands too.
    fn is_waking(&self, band: &Band) -> bool {
        !band.woken.is_empty() && (band.window.is_empty() || self.available_count() == 0)
    }

    fn forget_key(&mut self, key: u64, offsets: Range<Offset>) {
        if key != 0
            && let Some(keys) = &mut self.keys
        {
            Offset::each(offsets).for_each(|offset| keys.remove(key, offset));
        }
    }

    /// Makes those of these records unread that are woken or in the surplus.
    pub(super) fn recall(&mut self, priority_level: u32, offsets: &Range<Offset>) {
        let priority_level = self.band_of(priority_level);
        let woken = self.bands.get_mut(&priority_level).map(|band| band.woken.remove(offsets));
        for (run, key) in woken.unwrap_or_default() {
            self.forget_key(key, run.clone());
            self.add_unread(priority_level, run);
        }
        for run in self.keys.as_mut().map(|keys| keys.surplus.remove(offsets)).unwrap_or_default() {
            self.add_unread(0, run);
        }
    }

    /// Removes records that are no longer ready at this level.
    pub(super) fn remove(&mut self, priority_level: u32, offsets: Range<Offset>) {
        let priority_level = self.band_of(priority_level);
        self.recall(priority_level, &offsets);
        self.remove_unread(priority_level, offsets.clone());
        let known =
            self.bands.get(&priority_level).into_iter().flat_map(|band| band.window.range(offsets.clone()));
        for offset in Vec::from_iter(known.map(|(offset, _)| *offset)) {
            self.take(priority_level, offset);
        }
    }

    /// Notes that a ready record is being taken, and takes it out of its window if it is there. Otherwise it stays unread.
    pub(super) fn withdraw(&mut self, priority_level: u32, offset: Offset) -> Option<Known> {
        let priority_level = self.band_of(priority_level);
        self.bands.get_mut(&priority_level)?.woken.note_departure();
        let known = self.take(priority_level, offset);
        if known.is_none() {
            self.recall(priority_level, &offset.alone());
            self.tally.iter_mut().for_each(|tally| tally.take(offset));
        }
        known
    }

    /// Takes a record out of its window and out of the order of its key, if it is in the window.
    fn take(&mut self, priority_level: u32, offset: Offset) -> Option<Known> {
        let known = self.leave_window(priority_level, offset)?;
        if let Some(keys) = &mut self.keys {
            keys.remove(known.key, offset);
        }
        Some(known)
    }

    fn leave_window(&mut self, priority_level: u32, offset: Offset) -> Option<Known> {
        let band = self.bands.get_mut(&priority_level)?;
        let known = match band.window.first_entry().filter(|first| *first.key() == offset) {
            Some(first) => first.remove(),
            None => band.window.remove(&offset)?,
        };
        band.size_bytes -= u64::from(known.size_bytes);
        self.known_count -= 1;
        self.value_bytes -= u64::from(known.value_bytes);
        Some(known)
    }

    /// Puts a record into its window, whose newest record may have to make room. Returns false, and does nothing, if
    /// the window is full of older ones.
    pub(super) fn put(&mut self, priority_level: u32, offset: Offset, known: Known) -> bool {
        let priority_level = self.band_of(priority_level);
        let size_bytes = u64::from(known.size_bytes);
        self.mean_bytes = Some(self.mean_bytes.map_or(size_bytes, |mean| (7 * mean + size_bytes) / 8));

        let Depth { records, bytes } = self.depth_of_band();
        let band = self.bands.entry(priority_level).or_default();
        let is_full = band.window.len() >= records || band.size_bytes >= bytes;
        let newest = is_full.then(|| band.last_known());
        if newest.is_some_and(|newest| newest < offset) {
            return false;
        }
        assert!(band.window.insert(offset, known).is_none(), "record {offset} is in its window once");
        band.size_bytes += size_bytes;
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

    pub(super) fn surplus_bytes(&self) -> usize {
        self.keys.as_ref().map_or(0, |keys| keys.surplus.size_bytes())
    }

    /// Whether [`Lookahead::refill_from_surplus`] may bring a record whose turn it is.
    pub(super) fn has_surplus_due(&self) -> bool {
        let first_unread = self.first_unread(None);
        self.keys.as_ref().is_some_and(|keys| keys.next_to_refill(first_unread).is_some())
    }

    /// Whether the oldest record of the window waits for a parked one with its key.
    pub(super) fn waits_for_parked(&self, backlog: &QueueBacklog) -> bool {
        let before = |head: Head| self.keys.as_ref()?.before(head.known.key, head.offset);
        let status = self.oldest().find_map(before).and_then(|offset| backlog.status(offset));
        status.is_some_and(|status| status.due_ms.is_some())
    }

    pub(super) fn first_surplus(&self) -> Offset {
        self.keys.as_ref().map_or(Offset::MAX, |keys| keys.surplus.first())
    }

    /// Whether a record that a scan has found must wait in the surplus of its key.
    pub(super) fn is_surplus(&mut self, key: u64, offset: Offset) -> bool {
        let is_crowded = self.known_count as usize >= self.depth_of_band().records / 2;
        self.keys.as_mut().is_some_and(|keys| keys.is_surplus(key, offset, is_crowded))
    }

    /// Moves an unread record to the surplus of its key.
    pub(super) fn add_to_surplus(&mut self, offset: Offset, known: &Known) {
        self.keys.as_mut().expect("only keys have a surplus").add_to_surplus(known.key, offset);
        self.tally.iter_mut().for_each(|tally| tally.count(offset, known.value_bytes));
        self.bands.entry(0).or_default().unread.remove(offset.alone());
    }

    /// Makes room in a window whose records all wait for their keys, by moving the newer ones to the surplus. The oldest stay,
    /// because they are the first to expire or overflow.
    pub(super) fn shed_surplus(&mut self) {
        assert!(self.is_held_up_by_keys(), "no record that could be delivered leaves the window");
        let records = self.depth_of_band().records;
        if self.bands[&0].window.len() <= records / 2 {
            return;
        }
        while self.bands[&0].window.len() > records / 4 {
            let newest = self.bands[&0].last_known();
            let known = self.leave_window(0, newest).expect("the window has this record");
            self.add_to_surplus(newest, &known);
        }
    }

    /// Makes the records of the surplus unread that are needed soon: by their keys, as the oldest of the queue, or for a count.
    pub(super) fn refill_from_surplus(&mut self) {
        let is_count_lost = self.tally.as_mut().is_some_and(|tally| std::mem::take(&mut tally.has_forgotten));
        let first_unread = self.first_unread(None);
        let count_max = self.refill_count();
        let Some(keys) = &mut self.keys else { return };
        for offset in keys.refill(first_unread, count_max) {
            self.add_unread(0, offset.alone());
        }

        let first = self.first_surplus();
        if is_count_lost {
            self.recall(0, &ALL);
        } else if first < self.first_of(0) {
            self.recall(0, &(first..first + WINDOW_RECORDS_MIN as u64));
        }
    }

    /// The most records that one refill may bring. A fair queue keeps room for new keys, and waits until a refill is worth its scans.
    fn refill_count(&self) -> usize {
        let records = self.depth_of_band().records;
        if !self.is_fair() {
            return records / 4;
        }
        let room = (records - records / 8).saturating_sub(self.known_count as usize);
        if room < records / 16 { 0 } else { room.min(records / 4) }
    }

    fn depth_of_band(&self) -> Depth {
        let count = self.bands.len().max(1);
        let Depth { records, bytes } = self.depth;
        Depth { records: (records / count).max(WINDOW_RECORDS_MIN), bytes: (bytes / count as u64).max(1) }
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
        // A fair queue is always scanning, and its order is not that of the offsets.
        let passes_unread = self.is_fair();
        for (priority_level, band) in self.bands.iter().rev() {
            let first = match &mut self.keys {
                Some(keys) => first_in_key_order(keys, &band.window, &is_allowed),
                None => band.window.first_key_value().map(|(offset, known)| (*offset, *known)),
            };
            match first {
                Some((offset, known))
                    if (passes_unread || offset < band.first_unread()) && is_allowed(&known) =>
                {
                    return Some(Head { priority_level: *priority_level, offset, known });
                }
                _ if band.first_unread() < first.map_or(end, |(offset, _)| offset) => return None,
                _ if self.is_waking(band) && end > Offset(0) => return None,
                _ => {}
            }
        }
        None
    }

    /// About how many records could be delivered now.
    pub(super) fn available_count(&self) -> u64 {
        self.keys.as_ref().map_or(self.known_count, |keys| self.known_count.min(keys.available_count()))
    }

    /// How many of the oldest records of each window are allowed, up to `count_max` in all.
    pub(super) fn leading_count(&self, count_max: u64, is_allowed: impl Fn(&Known) -> bool) -> u64 {
        let leading =
            self.bands.values().flat_map(|band| band.window.values().take_while(|known| is_allowed(known)));
        leading.take(count_max as usize).count() as u64
    }

    /// Whether there are records in the window, and each waits for an earlier one with its key.
    pub(super) fn waits_for_keys(&mut self) -> bool {
        if let Some((keys, band)) = self.keys.as_mut().zip(self.bands.get(&0)) {
            first_in_key_order(keys, &band.window, |_| true);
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
        let is_unread =
            |band: &Band| band.first_unread().min(self.first_surplus()) < band.first_known().min(end);
        self.bands.values().any(is_unread)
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

    /// The runs to scan next, ascending and below `end`. With `reads_all`, the band of level 0 is read to its end.
    pub(super) fn wanted(&mut self, end: Offset, reads_all: bool) -> Vec<Range<Offset>> {
        self.bands
            .retain(|_, band| !(band.window.is_empty() && band.unread.is_empty() && band.woken.is_empty()));
        let Depth { records, bytes } = self.depth_of_band();
        let with_unread = self.bands.iter().filter(|(_, band)| band.first_unread() < end);
        let needs = with_unread.filter_map(|(priority_level, band)| {
            let is_short = band.window.len() <= records / 2 && band.size_bytes <= bytes / 2;
            let urgency = match band.first_unread() {
                _ if reads_all && *priority_level == 0 => 1,
                first if first < band.first_known() => 2,
                first if first < band.last_known() || is_short => 0,
                _ => return None,
            };
            Some((urgency, *priority_level, band))
        });
        let most_urgent = needs.max_by_key(|&(urgency, priority_level, _)| (urgency, priority_level));
        let Some((urgency, _, band)) = most_urgent else { return Vec::new() };

        let room = if urgency == 1 { usize::MAX } else { records.saturating_sub(band.window.len()) };
        let mut left = SCAN_OFFSETS_MAX.min(room.max(WINDOW_RECORDS_MIN) as u64);
        // The shell limits the bytes of each scan, but not those of all together.
        let bytes_max = bytes.min(SCANS_BYTES_MAX);
        let mut fitting_count = self.mean_bytes.map_or(FIRST_SCANS_COUNT, |mean| bytes_max / mean.max(1));

        let mut wanted = Vec::new();
        for run in band.unread.iter().take_while(|run| run.start < end).take(SCANS_MAX_COUNT as usize) {
            let count = left.min(run.end.min(end) - run.start);
            wanted.push(run.start..run.start + count);
            left -= count;
            fitting_count = fitting_count.saturating_sub(count);
            if left == 0 || fitting_count == 0 {
                break;
            }
        }
        wanted
    }
}

/// The record whose turn it is. If that is not allowed, the oldest one may be, as in a queue that is not fair.
fn first_in_key_order(
    keys: &mut KeyOrder,
    window: &BTreeMap<Offset, Known>,
    is_allowed: impl Fn(&Known) -> bool,
) -> Option<(Offset, Known)> {
    let offset = keys.first(|offset| window.get(&offset).map(|known| known.key))?;
    if planted!("stuck_key_blocks_others") && window.range(..offset).next().is_some() {
        return None;
    }

    let known = window[&offset];
    if !is_allowed(&known)
        && let Some((&oldest, &of_oldest)) = window.first_key_value()
        && keys.is_turn_of(of_oldest.key, oldest)
    {
        return Some((oldest, of_oldest));
    }
    Some((offset, known))
}
