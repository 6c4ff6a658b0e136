//! The keys whose recent deliveries still count against `key.rate.max`, as every replica keeps them.
//!
//! A new leader would otherwise have to treat each key as just served, which stops the queue for a whole interval.

use mq_model::queues::{KeyRest, KeyRests};
use std::collections::{BTreeMap, BTreeSet};

/// The bytes that a rest counts for, including the leader's own record of it.
const REST_BYTES: u64 = 96;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RestingKeys {
    by_key: BTreeMap<u64, i64>,
    by_end: BTreeSet<(i64, u64)>,
}

impl RestingKeys {
    pub(crate) fn apply(&mut self, KeyRests { rests, now_ms }: &KeyRests) {
        self.extend(rests);
        for (_, key) in self.by_end.extract_if(..=(*now_ms, u64::MAX), |_| true) {
            self.by_key.remove(&key);
        }
    }

    pub(crate) fn extend(&mut self, rests: &[KeyRest]) {
        for &KeyRest { key, until_ms } in rests {
            if let Some(before_ms) = self.by_key.insert(key, until_ms) {
                self.by_end.remove(&(before_ms, key));
            }
            self.by_end.insert((until_ms, key));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = KeyRest> {
        self.by_key.iter().map(|(&key, &until_ms)| KeyRest { key, until_ms })
    }

    pub(crate) fn first_end_ms(&self) -> Option<i64> {
        self.by_end.first().map(|(until_ms, _)| *until_ms)
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        self.by_key.len() as u64 * REST_BYTES
    }
}
