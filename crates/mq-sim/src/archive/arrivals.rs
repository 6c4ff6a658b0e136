//! A standby may read a replica of the primary's bucket, which receives objects late and in any order.

use crate::random::Random;
use crate::sometimes;
use mq_archive::Archive;
use std::collections::BTreeMap;

/// How long after its manifest a late object may arrive.
const LATE_US_MAX: u64 = 4_000_000;

/// The fate of the objects that the standby has not asked for yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Replication {
    #[default]
    Prompt,
    /// One object in so many is late.
    Lagging { one_in: u64 },
    /// The primary's site is lost, and half of the objects never arrive.
    Ended,
}

/// An object that has arrived stays.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    pub(super) replication: Replication,
    at_us: BTreeMap<String, u64>,
}

impl Arrivals {
    /// Whether a read of this key finds nothing yet. Manifests are small, and always arrive first.
    pub(super) fn is_pending(&mut self, key: &str, now_us: u64, random: &mut Random) -> bool {
        if !Archive::is_object_key(key) {
            return false;
        }
        let draw = || match self.replication {
            Replication::Lagging { one_in } if random.one_in(one_in) => now_us + random.below(LATE_US_MAX),
            Replication::Ended if random.one_in(2) => u64::MAX,
            _ => 0,
        };
        let is_pending = now_us < *self.at_us.entry(key.to_owned()).or_insert_with(draw);
        if is_pending {
            sometimes!("standby: an object had not arrived");
        }
        is_pending
    }

    /// No further object is late. Those of a lost site stay lost.
    pub(super) fn heal(&mut self) {
        if self.replication != Replication::Ended {
            self.replication = Replication::Prompt;
        }
    }
}
