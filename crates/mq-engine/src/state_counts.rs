//! Sums the memory of the state of a shard's replicas, whether they lead or follow.
//!
//! Only a replica that runs can change, and each such replica gets the next tick. So replicas are counted at ticks, and no
//! request pays for the counting.

use crate::replica::Replica;
use mq_model::pressure::{StateBytes, StateKind};
use mq_types::QuorumId;
use std::collections::BTreeMap;

/// The state of each replica when it was last counted.
#[derive(Default)]
pub(crate) struct StateCounts {
    by_quorum: BTreeMap<QuorumId, StateBytes>,
    /// The sum of `by_quorum`.
    total: StateBytes,
}

impl StateCounts {
    /// Counts a replica that may have changed.
    pub(crate) fn count(&mut self, replica: &Replica) {
        let bytes = replica.state_bytes();
        self.total += bytes;
        self.total -= self.by_quorum.insert(replica.quorum(), bytes).unwrap_or_default();
    }

    pub(crate) fn total(&self) -> StateBytes {
        self.total
    }

    /// Forgets a replica that was deleted.
    pub(crate) fn forget(&mut self, quorum: QuorumId) {
        self.total -= self.by_quorum.remove(&quorum).unwrap_or_default();
    }

    /// The quorums that have at least this much of a kind of state.
    pub(crate) fn quorums_with(&self, kind: StateKind, bytes_min: usize) -> Vec<QuorumId> {
        self.by_quorum
            .iter()
            .filter(|(_, bytes)| bytes[kind] >= bytes_min)
            .map(|(quorum, _)| *quorum)
            .collect()
    }
}
