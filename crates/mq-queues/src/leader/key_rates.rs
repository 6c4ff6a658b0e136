//! `key.rate.max` on the leader. Each delivery adds one interval to the *rest* of its key, and a key is served only when its rest is
//! about to end. The rests are logged before their records are handed out (`key_rests`).

use crate::key_rests::RestingKeys;
use mq_model::config::{NS_PER_MS, Rate};
use mq_model::queues::KeyRest;
use mq_types::planted;
use std::collections::{BTreeMap, BTreeSet};

/// A key is served this long before its rest ends, in ms, because the next tick may be that far away.
const EARLINESS_MS: u64 = 100;

/// All times are in ns of the steady clock.
pub(super) struct KeyRates {
    interval_ns: u64,
    now_ns: u64,
    rests_end_ns: BTreeMap<u64, u64>,
    /// When to look at each resting key next. A key is listed once.
    reviews: BTreeSet<(u64, u64)>,
    /// The keys that were served since the rests were last logged.
    unlogged: BTreeSet<u64>,
}

impl KeyRates {
    pub(super) fn new(rate: Rate, logged: &RestingKeys, wall_ms: i64, steady_ms: u64) -> KeyRates {
        let mut rates = KeyRates {
            interval_ns: rate.interval_ns(EARLINESS_MS),
            now_ns: steady_ms * NS_PER_MS,
            rests_end_ns: BTreeMap::new(),
            reviews: BTreeSet::new(),
            unlogged: BTreeSet::new(),
        };
        for KeyRest { key, until_ms } in logged.iter().filter(|_| !planted!("flow_key_rests_forgotten")) {
            // The rate may have been raised, or the clock of the last leader may have been ahead.
            let left_ns = until_ms.saturating_sub(wall_ms).max(0).cast_unsigned().saturating_mul(NS_PER_MS);
            rates.rest(key, rates.now_ns + left_ns.min(rates.interval_ns + EARLINESS_MS * NS_PER_MS));
        }
        rates
    }

    /// How many records of a rested key can be delivered at once.
    pub(super) fn burst_count(&self) -> u64 {
        1 + EARLINESS_MS * NS_PER_MS / self.interval_ns
    }

    pub(super) fn is_resting(&self, key: u64) -> bool {
        self.rests_end_ns.get(&key).is_some_and(|end_ns| *end_ns > self.now_ns + EARLINESS_MS * NS_PER_MS)
    }

    pub(super) fn note_delivery(&mut self, key: u64) {
        let from_ns = self.rests_end_ns.get(&key).map_or(self.now_ns, |end_ns| self.now_ns.max(*end_ns));
        self.rest(key, from_ns + self.interval_ns);
        self.unlogged.insert(key);
    }

    fn rest(&mut self, key: u64, end_ns: u64) {
        if let Some(before_ns) = self.rests_end_ns.insert(key, end_ns) {
            self.reviews.remove(&(before_ns, key));
            self.reviews.remove(&(served_from_ns(before_ns), key));
        }
        self.reviews.insert((served_from_ns(end_ns), key));
    }

    /// Goes on to this time, and returns the keys that may be served again.
    pub(super) fn advance(&mut self, steady_ms: u64) -> Vec<u64> {
        self.now_ns = steady_ms * NS_PER_MS;
        let due = self.reviews.extract_if(..=(self.now_ns, u64::MAX), |_| true);
        let keys = Vec::from_iter(due.map(|(_, key)| key));
        for &key in &keys {
            let end_ns = self.rests_end_ns[&key];
            if end_ns <= self.now_ns {
                self.rests_end_ns.remove(&key);
            } else {
                self.reviews.insert((end_ns, key));
            }
        }
        keys
    }

    /// The rests that this turn has changed.
    pub(super) fn take_unlogged(&mut self, wall_ms: i64) -> Vec<KeyRest> {
        let logged = |key: u64| {
            let left_ms = (self.rests_end_ns[&key] - self.now_ns).div_ceil(NS_PER_MS);
            KeyRest { key, until_ms: wall_ms.saturating_add(left_ms.cast_signed()) }
        };
        let rests = self.unlogged.iter().copied().map(logged).collect();
        self.unlogged.clear();
        rests
    }
}

fn served_from_ns(rest_end_ns: u64) -> u64 {
    rest_end_ns.saturating_sub(EARLINESS_MS * NS_PER_MS)
}
