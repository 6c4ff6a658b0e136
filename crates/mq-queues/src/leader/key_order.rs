//! Key order: of the records with one key, only the oldest may be delivered, and only while no other is taken. No
//! consumer owns a key, so a slow one holds up nothing but the keys of the records that it has.

use super::surplus::Surplus;
use mq_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// The most records of one key that return from the surplus at a time.
const REFILL_RECORDS_MAX_COUNT: usize = 256;
/// A key is refilled when it has this many records left. They are counted after each of its jobs, so the number is small.
const REFILL_AT_COUNT: usize = 4;

/// The order among the records whose keys the leader knows. Key 0 stands for none, and has no order.
#[derive(Default)]
pub(super) struct KeyOrder {
    /// Key and offset of the records that are in the window, taken, parked or woken.
    records: BTreeSet<(u64, Offset)>,
    /// How many records of each key are taken. A record that is redriven can come before one that is.
    taken: BTreeMap<u64, u32>,
    /// Offsets whose turn it may be. All those whose turn it is are among them.
    pub(super) candidates: BTreeSet<Offset>,
    pub(super) surplus: Surplus,
    /// The keys that may have few records left before their surplus, each after the offset at which that began. Every other key
    /// with a surplus has a record that holds it up, and whose removal adds the key.
    advancing: BTreeSet<(Offset, u64)>,
}

impl KeyOrder {
    pub(super) fn add(&mut self, key: u64, offset: Offset) {
        if key != 0 {
            self.records.insert((key, offset));
        }
        if self.before(key, offset).is_none() {
            self.candidates.insert(offset);
        }
    }

    pub(super) fn remove(&mut self, key: u64, offset: Offset) {
        self.candidates.remove(&offset);
        if self.records.remove(&(key, offset)) {
            self.wake(key);
        }
    }

    /// Adds a record that is taken.
    pub(super) fn add_taken(&mut self, key: u64, offset: Offset) {
        if key != 0 {
            self.records.insert((key, offset));
            *self.taken.entry(key).or_default() += 1;
        }
    }

    /// Removes a record that was added as taken.
    pub(super) fn remove_taken(&mut self, key: u64, offset: Offset) {
        if let Some(count) = self.taken.remove(&key).filter(|count| *count > 1) {
            self.taken.insert(key, count - 1);
        }
        self.records.remove(&(key, offset));
        self.candidates.remove(&offset);
        self.wake(key);
    }

    fn wake(&mut self, key: u64) {
        let oldest = self.from(key, Offset(0)).next();
        self.candidates.extend(oldest);
        self.advancing.extend(self.surplus.first_of(key).map(|first| (first, key)));
    }

    pub(super) fn is_turn_of(&mut self, key: u64, offset: Offset) -> bool {
        self.before(key, offset).is_none()
            && !self.taken.contains_key(&key)
            && !self.is_behind_surplus(key, offset)
    }

    pub(super) fn is_behind_surplus(&mut self, key: u64, offset: Offset) -> bool {
        self.surplus.first_of(key).is_some_and(|first| first < offset)
    }

    /// Moves a record that waits for an earlier one to the surplus.
    pub(super) fn add_to_surplus(&mut self, key: u64, offset: Offset) {
        self.records.remove(&(key, offset));
        self.candidates.remove(&offset);
        self.surplus.add(key, offset);
    }

    /// The next key that may need records of its surplus. A key waits while a record before its surplus is unread, because that
    /// may be one of its own.
    pub(super) fn next_to_refill(&self, first_unread: Offset) -> Option<u64> {
        let (began_at, key) = *self.advancing.first()?;
        (began_at < first_unread).then_some(key)
    }

    /// Removes about `count_max` records from the surplus whose turn is near.
    pub(super) fn refill(&mut self, first_unread: Offset, count_max: usize) -> Vec<Offset> {
        let share = (count_max / self.surplus.keys_count().max(1)).clamp(1, REFILL_RECORDS_MAX_COUNT);
        let mut offsets = Vec::new();
        let mut refilled_keys = Vec::new();
        while offsets.len() < count_max
            && let Some(key) = self.next_to_refill(first_unread)
        {
            self.advancing.pop_first();
            let Some(first) = self.surplus.first_of(key) else { continue };
            let spare = self.from(key, Offset(0)).nth(REFILL_AT_COUNT.min(share / 2));
            let is_short = spare.is_none_or(|offset| first < offset);
            if is_short {
                offsets.extend((0..share).map_while(|_| self.surplus.pop_first_of(key)));
                refilled_keys.push(key);
            }
        }

        // The scan may find that these records are gone, and then no removal would wake their keys.
        for key in refilled_keys {
            self.wake(key);
        }
        offsets
    }

    /// The record of this key that comes last before this offset.
    pub(super) fn before(&self, key: u64, offset: Offset) -> Option<Offset> {
        self.records.range((key, Offset(0))..(key, offset)).next_back().map(|(_, offset)| *offset)
    }

    /// The records of this key from this offset on.
    pub(super) fn from(&self, key: u64, offset: Offset) -> impl Iterator<Item = Offset> + use<'_> {
        self.records.range((key, offset)..(key, Offset::MAX)).map(|(_, offset)| *offset)
    }
}
