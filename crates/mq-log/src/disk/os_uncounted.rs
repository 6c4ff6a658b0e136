//! Bounds the error in the free space that btrfs reports.
//!
//! btrfs may subtract an allocation from the free space only when it commits a transaction, by default every 30 s. A busy
//! broker writes far more than its reserve in that time. It therefore forces a commit whenever it has allocated a
//! considerable part of the reported space, which happens rarely unless the disk is nearly full.

use std::sync::atomic::{AtomicU64, Ordering};

/// At most one part in this many of the reported free space may be allocated already.
const UNCOUNTED_DIVISOR: u64 = 4;

/// The bytes that this process has allocated since it last forced a commit.
#[derive(Debug, Default)]
pub(super) struct UncountedSpace(AtomicU64);

impl UncountedSpace {
    pub(super) fn add(&self, allocated_bytes: u64) {
        self.0.fetch_add(allocated_bytes, Ordering::Relaxed);
    }

    /// Whether the caller must force a commit and measure again. If so, the count restarts.
    pub(super) fn take_if_excessive(&self, reported_bytes: u64) -> bool {
        let restart = |bytes: u64| (bytes > reported_bytes / UNCOUNTED_DIVISOR).then_some(0);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, restart).is_ok()
    }
}
