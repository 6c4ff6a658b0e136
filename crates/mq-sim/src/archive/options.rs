//! The options of a run with an archive. Objects are tiny and intervals short, so that a run sees many of each.

use crate::random::Random;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ArchiveOptions {
    pub(crate) object_bytes: u64,
    local_bytes: u64,
    pub(super) collect_interval_ms: u64,
    /// One in so many operations of the store goes wrong.
    pub(crate) store_fails_one_in: u64,
    pub(super) store_us_max: u64,
    /// The longest delay of a call from the keeper to a leader.
    pub(crate) call_us_max: u64,
    pub(super) has_outages: bool,
    /// Whether a clone of the cluster puts its claim into the store.
    pub(crate) has_clone: bool,
    /// Whether the keeper loses contact with one quorum until the faults end. No other fault lasts long enough for a
    /// backup to leave a quorum out.
    pub(super) has_unreachable_quorum: bool,
}

impl ArchiveOptions {
    pub(crate) fn draw(random: &mut Random) -> ArchiveOptions {
        ArchiveOptions {
            object_bytes: random.scaled(2_000..=64_000),
            local_bytes: random.scaled(100..=50_000),
            collect_interval_ms: random.scaled(1_000..=6_000),
            store_fails_one_in: random.scaled(30..=2_000),
            store_us_max: random.scaled(2_000..=300_000),
            call_us_max: random.scaled(20_000..=800_000),
            has_outages: random.one_in(3),
            has_clone: random.one_in(6),
            has_unreachable_quorum: random.one_in(4),
        }
    }

    /// The configs that make a topic a tiered one.
    pub(crate) fn tiering_configs(&self) -> BTreeMap<String, String> {
        BTreeMap::from([
            ("remote.storage.enable".to_owned(), "true".to_owned()),
            ("local.retention.bytes".to_owned(), self.local_bytes.to_string()),
        ])
    }
}
