//! Reusable buffers for requests, whose batches reach the disk and the consumers without being copied.
//!
//! A new buffer costs a page fault for every 4 KiB. And a slice keeps its whole buffer alive, so a cache that counts only
//! its slices must copy them. A buffer of this module holds its own permit until it is freed, so slices can be kept for
//! any length of time. Nobody waits for these buffers: when all are in use, callers allocate and copy as usual.

use super::budget::{Budget, Permit};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Smaller requests cost less to copy, and the allocator reuses their memory well.
const BUFFER_BYTES_MIN: usize = 16 << 10;
/// One buffer may take this part of the budget, so that a single request does not evict all spare buffers.
const BUDGET_DIVISOR: usize = 2;

/// The buffers of one port. Clones share them.
#[derive(Clone)]
pub struct Buffers(Arc<Shared>);

struct Shared {
    /// The budget never borrows from the pool. So a cache can drop a buffer while the pool is evicting from that cache.
    budget: Budget,
    buffer_bytes_max: usize,
    /// The unused buffers by capacity, the most recently used last. No list is empty.
    spare: Mutex<BTreeMap<usize, Vec<Allocation>>>,
}

struct Allocation {
    bytes: Vec<u8>,
    permit: Permit,
}

/// A buffer that becomes a spare one when it is dropped.
pub struct Buffer {
    /// `None` only during the drop.
    allocation: Option<Allocation>,
    home: Buffers,
}

impl Buffers {
    pub(super) fn new(budget: Budget) -> Buffers {
        let buffer_bytes_max = budget.capacity_bytes() / BUDGET_DIVISOR;
        Buffers(Arc::new(Shared { budget, buffer_bytes_max, spare: Mutex::default() }))
    }

    /// An empty buffer with room for this many bytes. `None`: the size is too small or too large, or all are in use.
    pub fn take(&self, size_bytes: usize) -> Option<Buffer> {
        if !(BUFFER_BYTES_MIN..=self.0.buffer_bytes_max).contains(&size_bytes) {
            return None;
        }
        // With four capacities between two powers of two, requests of similar sizes share their buffers.
        let capacity_bytes = size_bytes.next_multiple_of(size_bytes.next_power_of_two() / 8);
        let spare = self.take_spare(capacity_bytes, capacity_bytes / 2 * 3);
        let allocation = spare.or_else(|| self.allocate(capacity_bytes))?;
        Some(Buffer { allocation: Some(allocation), home: self.clone() })
    }

    /// Frees the unused buffers. To be called every few seconds, so that an idle broker keeps none.
    pub fn free_spare(&self) {
        let spare = std::mem::take(&mut *self.0.spare.lock());
        drop(spare); // after the lock
    }

    /// The smallest spare buffer with a capacity within these bounds.
    fn take_spare(&self, bytes_min: usize, bytes_max: usize) -> Option<Allocation> {
        let mut spare = self.0.spare.lock();
        let (&capacity_bytes, list) = spare.range_mut(bytes_min..=bytes_max).next()?;
        let allocation = list.pop().expect("no list is empty");
        if list.is_empty() {
            spare.remove(&capacity_bytes);
        }
        Some(allocation)
    }

    /// Makes room by freeing spare buffers of other sizes.
    fn allocate(&self, capacity_bytes: usize) -> Option<Allocation> {
        let mut permit = self.0.budget.empty_permit();
        while !permit.try_grow(capacity_bytes) {
            drop(self.take_spare(0, usize::MAX)?);
        }
        Some(Allocation { bytes: Vec::with_capacity(capacity_bytes), permit })
    }
}

impl Buffer {
    /// The contents, which must not outgrow the size that was asked for.
    pub fn bytes_mut(&mut self) -> &mut Vec<u8> {
        &mut self.allocation.as_mut().expect("the buffer is not dropped").bytes
    }

    /// Shares the contents. The buffer is reused after the last slice is dropped.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.allocation.as_ref().expect("the buffer is not dropped").bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let Some(mut allocation) = self.allocation.take() else { return };
        let capacity_bytes = allocation.permit.size_bytes();
        assert_eq!(allocation.bytes.capacity(), capacity_bytes, "a buffer has outgrown its permit");

        allocation.bytes.clear();
        self.home.0.spare.lock().entry(capacity_bytes).or_default().push(allocation);
    }
}
