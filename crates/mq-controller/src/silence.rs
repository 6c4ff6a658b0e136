//! For how long each broker has not answered the controller's leader.

use mq_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// For how long a silence proves nothing, in ms: a new leader has not heard from all brokers yet, nor has any leader
/// from a broker that has just joined.
const UNCERTAIN_MS: u64 = 1_000;
/// After how long a silent broker counts as absent, in ms. A restart takes less.
const ABSENT_MS: u64 = 30_000;

/// Since when this leader has counted each silent broker as silent, on the monotonic clock.
#[derive(Debug, Default)]
pub struct Silence(BTreeMap<BrokerId, u64>);

impl Silence {
    /// Takes the brokers that are silent now.
    pub fn update(&mut self, silent: &BTreeSet<BrokerId>, now_ms: u64) {
        self.0 =
            silent.iter().map(|broker| (*broker, self.0.get(broker).copied().unwrap_or(now_ms))).collect();
    }

    /// A silent broker that may just not have had the time to answer.
    pub fn uncertain(&self, now_ms: u64) -> Option<BrokerId> {
        self.0.iter().find(|(_, since_ms)| now_ms < **since_ms + UNCERTAIN_MS).map(|(broker, _)| *broker)
    }

    /// The brokers that have been silent for long.
    pub fn absent(&self, now_ms: u64) -> BTreeSet<BrokerId> {
        self.0
            .iter()
            .filter(|(_, since_ms)| now_ms >= **since_ms + ABSENT_MS)
            .map(|(broker, _)| *broker)
            .collect()
    }
}
