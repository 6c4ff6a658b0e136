//! Which former places of idempotency keys this broker need not ask any more.
//!
//! A retry must find a key where an earlier attempt has left it: at a coordinator from before level 16, or in the partition that
//! the call went to before the topic grew. Each such place says when it has no more of these keys, which then stays true.

use mq_model::image::Image;
use mq_types::QuorumId;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};

/// So many partitions are remembered, deleted ones included. Then all are asked again.
const PARTITIONS_MAX_COUNT: usize = 100_000;

#[derive(Default)]
pub(crate) struct Drained {
    coordinators: RwLock<BTreeSet<QuorumId>>,
    /// See [`mq_model::keys::FoundKeys::lowest_partition_count`].
    lowest_counts: RwLock<BTreeMap<QuorumId, u32>>,
}

impl Drained {
    /// Whether no coordinator can have the key of a call that is not atomic.
    pub(crate) fn has_all_coordinators(&self, image: &Image) -> bool {
        let drained = self.coordinators.read();
        image.coordinators_topic.is_some() && image.coordinators().all(|quorum| drained.contains(&quorum))
    }

    pub(crate) fn has_coordinator(&self, quorum: QuorumId) -> bool {
        self.coordinators.read().contains(&quorum)
    }

    pub(crate) fn add_coordinator(&self, quorum: QuorumId) {
        self.coordinators.write().insert(quorum);
    }

    pub(crate) fn lowest_partition_count(&self, quorum: QuorumId) -> u32 {
        self.lowest_counts.read().get(&quorum).copied().unwrap_or(0)
    }

    pub(crate) fn note_partition(&self, quorum: QuorumId, lowest_count: u32) {
        if lowest_count > self.lowest_partition_count(quorum) {
            let mut counts = self.lowest_counts.write();
            if counts.len() >= PARTITIONS_MAX_COUNT {
                counts.clear();
            }
            counts.insert(quorum, lowest_count);
        }
    }
}
