//! Makes pulls smaller when the consumers of a broker with little memory hold many locks.
//!
//! A port charges a delivery when it sends it, but up to two pulls of each consumer are locked before that. With small records,
//! those are thousands of locks for each consumer. No pull waits here, so consumers that keep their locks cannot stall others.

use mq_node::memory::{MemoryLimit, shares};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A pull may always ask for so many records.
const PULL_RECORDS_MIN: u64 = 16;

/// The locks that all consumers of a broker hold or have asked for.
pub(crate) struct HeldLocks {
    count_max: u64,
    count: AtomicU64,
    consumers_count: AtomicU64,
}

/// One consumer's part of the [`HeldLocks`].
pub(super) struct ConsumerLocks {
    all: Arc<HeldLocks>,
    count: u64,
}

impl HeldLocks {
    /// `None` if memory is ample.
    pub(crate) fn new(memory: MemoryLimit) -> Option<Arc<HeldLocks>> {
        let count_max = memory.fit(usize::MAX, shares::BYTES_PER_LOCK) as u64;
        memory
            .is_tight()
            .then(|| Arc::new(HeldLocks { count_max, count: 0.into(), consumers_count: 0.into() }))
    }

    pub(super) fn join(self: &Arc<Self>) -> ConsumerLocks {
        self.consumers_count.fetch_add(1, Ordering::Relaxed);
        ConsumerLocks { all: Arc::clone(self), count: 0 }
    }
}

impl ConsumerLocks {
    pub(super) fn set(&mut self, count: u64) {
        // Atomic additions wrap, so this also subtracts.
        self.all.count.fetch_add(count.wrapping_sub(self.count), Ordering::Relaxed);
        self.count = count;
    }

    /// The size of a pull with which every consumer could pull twice more.
    pub(super) fn pull_records_max(&self) -> u64 {
        let free_count = self.all.count_max.saturating_sub(self.all.count.load(Ordering::Relaxed));
        (free_count / (2 * self.all.consumers_count.load(Ordering::Relaxed))).max(PULL_RECORDS_MIN)
    }
}

impl Drop for ConsumerLocks {
    fn drop(&mut self) {
        self.set(0);
        self.all.consumers_count.fetch_sub(1, Ordering::Relaxed);
    }
}
