//! Which records their keys allow to be delivered. Only the oldest record of a key can be next, and only while the key is *open*:
//! below its limits of running jobs and of its rate. Key order is a limit of one job, where a parked record holds up its key too.
//! No consumer owns a key, so a slow one holds up nothing but the keys of the records that it has.

use super::fair_turns::FairTurns;
use super::key_rates::KeyRates;
use super::surplus::Surplus;
use mq_model::config::QueueConfig;
use mq_types::{Offset, planted};
use std::collections::{BTreeMap, BTreeSet};

/// With `key.fair`, the records without a key take turns under this one, which has no limits.
pub(super) const KEYLESS: u64 = u64::MAX;
/// The most records of one key that return from the surplus at a time.
const REFILL_RECORDS_MAX_COUNT: usize = 256;
/// A key is refilled when it has this many records left. They are counted after each of its jobs, so the number is small.
const REFILL_AT_COUNT: usize = 4;

/// The order among the records whose keys the leader knows. Key 0 stands for none, and has no order.
#[derive(Default)]
pub(super) struct KeyOrder {
    /// See `key.order`.
    is_ordered: bool,
    locks_max: u32,
    pub(super) rates: Option<KeyRates>,
    pub(super) fair: Option<FairTurns>,
    /// Key and offset of the records in the window. With key order, also of those that are taken, parked or woken.
    records: BTreeSet<(u64, Offset)>,
    /// How many records of each key are taken. A record that is redriven can come before one that is.
    taken: BTreeMap<u64, u32>,
    /// Offsets whose turn it may be. All those whose turn it is are among them, unless `fair` lists the keys instead.
    candidates: BTreeSet<Offset>,
    pub(super) surplus: Surplus,
    /// The keys that may have few records left before their surplus, each after the offset at which that began. Every other key
    /// with a surplus is closed or has a record that holds it up, and is added when that ends.
    advancing: BTreeSet<(Offset, u64)>,
}

impl KeyOrder {
    pub(super) fn new(config: &QueueConfig, rates: Option<KeyRates>) -> KeyOrder {
        let limits = config.key_limits;
        KeyOrder {
            is_ordered: config.has_key_order,
            locks_max: if config.has_key_order { 1 } else { limits.locks_max.unwrap_or(u32::MAX) },
            rates,
            fair: limits.is_fair.then(FairTurns::default),
            ..KeyOrder::default()
        }
    }

    /// Adds a record of the window.
    pub(super) fn add(&mut self, key: u64, offset: Offset) {
        if key != 0 {
            self.records.insert((key, offset));
        }
        if let Some(fair) = &mut self.fair {
            fair.add(key, offset);
            self.list(key);
        } else if self.before(key, offset).is_none() {
            self.candidates.insert(offset);
        }
    }

    /// Adds a record that cannot be delivered yet. Only key order makes the later ones wait for it.
    pub(super) fn add_waiting(&mut self, key: u64, offset: Offset) {
        if self.is_ordered && key != 0 {
            self.add(key, offset);
        }
    }

    pub(super) fn remove(&mut self, key: u64, offset: Offset) {
        if self.forget(key, offset) {
            self.wake(key);
        }
    }

    /// Returns whether the record was here.
    fn forget(&mut self, key: u64, offset: Offset) -> bool {
        self.candidates.remove(&offset);
        let was_here = self.records.remove(&(key, offset));
        if was_here && let Some(fair) = &mut self.fair {
            fair.remove(key);
        }
        was_here
    }

    /// Notes that a record of the window is about to be locked.
    pub(super) fn note_delivery(&mut self, key: u64) {
        if let Some(fair) = &mut self.fair {
            fair.note_delivery(key);
        }
        if let Some(rates) = &mut self.rates
            && !matches!(key, 0 | KEYLESS)
        {
            rates.note_delivery(key);
        }
    }

    /// Adds a record that is taken.
    pub(super) fn add_taken(&mut self, key: u64, offset: Offset) {
        if key == 0 {
            return;
        }
        if self.is_ordered {
            self.records.insert((key, offset));
        }
        *self.taken.entry(key).or_default() += 1;
        self.list(key);
    }

    /// Removes a record that was added as taken.
    pub(super) fn remove_taken(&mut self, key: u64, offset: Offset) {
        if let Some(count) = self.taken.remove(&key).filter(|count| *count > 1) {
            self.taken.insert(key, count - 1);
        }
        self.forget(key, offset);
        self.wake(key);
    }

    /// Opens the keys whose rests have ended by this time.
    pub(super) fn advance(&mut self, steady_ms: u64) {
        for key in self.rates.as_mut().map(|rates| rates.advance(steady_ms)).unwrap_or_default() {
            self.wake(key);
        }
    }

    fn wake(&mut self, key: u64) {
        if self.fair.is_some() {
            self.list(key);
        } else {
            let oldest = self.from(key, Offset(0)).next();
            self.candidates.extend(oldest);
        }
        self.advancing.extend(self.surplus.first_of(key).map(|first| (first, key)));
    }

    /// Lists a key of a fair queue while it is open. A closed key would count as available until it came first.
    fn list(&mut self, key: u64) {
        if self.fair.is_some() {
            let running_count = self.is_open(key).then(|| self.taken.get(&key).copied().unwrap_or(0));
            self.fair.iter_mut().for_each(|fair| fair.list(key, running_count));
        }
    }

    /// The record whose turn it is. `key_of` has the keys of the records in the window.
    pub(super) fn first(&mut self, key_of: impl Fn(Offset) -> Option<u64>) -> Option<Offset> {
        while let Some(key) = self.fair.as_ref().and_then(FairTurns::first) {
            let oldest = self.from(key, Offset(0)).next().expect("a listed key has records");
            if self.is_open(key) && !self.is_behind_surplus(key, oldest) {
                return Some(oldest);
            }
            self.fair.iter_mut().for_each(|fair| fair.list(key, None));
        }
        loop {
            let offset = *self.candidates.first()?;
            if key_of(offset).is_some_and(|key| self.is_turn_of(key, offset)) {
                return Some(offset);
            }
            self.candidates.pop_first();
        }
    }

    /// At most about so many records could be delivered now.
    pub(super) fn available_count(&self) -> u64 {
        let keys_count = self.fair.as_ref().map_or(self.candidates.len(), FairTurns::listed_count);
        let burst_count = self.rates.as_ref().map_or(u64::MAX, KeyRates::burst_count);
        (keys_count as u64).saturating_mul(burst_count.min(self.locks_max.into()))
    }

    pub(super) fn is_turn_of(&mut self, key: u64, offset: Offset) -> bool {
        self.before(key, offset).is_none() && self.is_open(key) && !self.is_behind_surplus(key, offset)
    }

    fn is_open(&self, key: u64) -> bool {
        let is_ignored = !self.is_ordered && planted!("flow_key_locks_ignored");
        let is_full = self.taken.get(&key).is_some_and(|count| *count >= self.locks_max) && !is_ignored;
        let is_resting = self.rates.as_ref().is_some_and(|rates| rates.is_resting(key));
        key == KEYLESS || !(is_full || is_resting)
    }

    fn is_behind_surplus(&mut self, key: u64, offset: Offset) -> bool {
        self.surplus.first_of(key).is_some_and(|first| first < offset)
    }

    /// Whether a record that a scan has found must wait in the surplus. `is_crowded`: the window is half full.
    pub(super) fn is_surplus(&mut self, key: u64, offset: Offset, is_crowded: bool) -> bool {
        self.is_behind_surplus(key, offset)
            || self.fair.as_ref().is_some_and(|fair| !fair.admits(key, offset, is_crowded))
    }

    /// Moves a record that waits for its turn to the surplus.
    pub(super) fn add_to_surplus(&mut self, key: u64, offset: Offset) {
        self.forget(key, offset);
        self.surplus.add(key, offset);
        if let Some(fair) = &mut self.fair {
            fair.note_seen(offset);
            if !fair.has_records(key) {
                self.wake(key);
            }
        }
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
            // The records of a closed key would only be shed again. With key order, a key is closed whenever it is at work.
            if !self.is_ordered && !self.is_open(key) {
                continue;
            }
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
