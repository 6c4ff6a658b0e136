//! Idempotency keys in partitions: what their leaders and the brokers of callers have in common.
//!
//! `mq-engine/partition/keys` has the partition's side, and [`placing`] the caller's.

mod pace;
pub mod placing;
mod ring;

pub use pace::Pace;
pub use ring::{Ring, RingEntry};

use crate::Feature;
use mq_types::batch::CallKey;
use mq_types::{Level, Offset, QuorumId};

/// Below this level, coordinators keep the keys of all calls.
pub const PARTITION_KEYS: Feature = Feature { name: "deduplication in partitions", level: Level::SIXTEENTH };

/// Asks a partition where it has stored records. May be repeated.
#[derive(Clone, Debug)]
pub struct FindKeys {
    /// The partition's quorum.
    pub quorum: QuorumId,
    /// The keys to look for, by their hashes.
    pub keys: Vec<CallKey>,
    /// Before it answers, the partition stops accepting keyed batches that were routed by fewer partitions than this.
    pub fence: u32,
}

/// The reply to [`FindKeys`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundKeys {
    /// One for each key of the request; `None`: no committed batch has it.
    pub keys: Vec<Option<FoundKey>>,
    /// The partition has no key that was routed by fewer partitions than this, and will never get one.
    pub lowest_partition_count: u32,
}

/// The records that a partition has stored under a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundKey {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The number of records.
    pub record_count: u32,
    /// See [`CallKey::digest`].
    pub digest: u32,
}

/// The refusal of a key that stands for another call.
pub fn reused_key() -> crate::api::Error {
    let problem = "it was used for other records or offsets; give each call a key of its own";
    crate::api::invalid("idempotency_key", problem)
}
