//! The log reads that replicas want for their peers. `catch_up` decides when each is ordered.

use crate::effect::LogReadId;
use mq_raft::LogRead;
use mq_types::{QuorumId, ReplicaId};

/// The least that an append counts for, in bytes. Limits the number of appends that each turn looks at.
pub(crate) const APPEND_BYTES_MIN: usize = 64 << 10;

/// Raft counts its log reads from 1. Those of healing are counted from here.
pub(crate) const FIRST_HEALING_READ_ID: u64 = 1 << 63;

/// A log read for a follower that lags, or for a damaged replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedRead {
    pub(crate) quorum: QuorumId,
    pub(crate) replica: ReplicaId,
    pub(crate) read: LogRead,
    /// Whether the read goes ahead of others, because clients wait for it.
    pub(crate) is_urgent: bool,
}

/// Whether a log read is one for a damaged replica, and not one of Raft.
pub(crate) fn is_read_for_healing(read: LogReadId) -> bool {
    read.0 >= FIRST_HEALING_READ_ID
}
