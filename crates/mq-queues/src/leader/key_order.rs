//! Key order: of the records with one key, only the oldest may be delivered, and only while no other is taken. No
//! consumer owns a key, so a slow one holds up nothing but the keys of the records that it has.

use mq_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// The order among the records whose keys the leader knows. Key 0 stands for none, and has no order.
#[derive(Default)]
pub(super) struct KeyOrder {
    /// Key and offset of the records that are in the window, taken or parked.
    records: BTreeSet<(u64, Offset)>,
    /// How many records of each key are taken. A record that is redriven can come before one that is.
    taken: BTreeMap<u64, u32>,
    /// Offsets whose turn it may be. All those whose turn it is are among them.
    pub(super) candidates: BTreeSet<Offset>,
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
    }

    pub(super) fn is_turn_of(&self, key: u64, offset: Offset) -> bool {
        self.before(key, offset).is_none() && !self.taken.contains_key(&key)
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
