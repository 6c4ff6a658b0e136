//! The answers of complete calls with one batch, in 40 bytes each.
//!
//! From level 16, partitions keep the keys of such calls, and this table only drains.

use super::shapes::{SHAPE_BITS, Shapes};
use bytes::{Buf, BufMut};
use mq_model::groups::facts::{KeyRun, PackedKeys};
use mq_model::groups::keys::{KeyId, KeyedCall};
use mq_model::keys::{Ring, RingEntry};

/// The memory of one key.
const PACKED_KEY_BYTES: usize = Ring::<Entry>::ENTRY_BYTES;

/// A key, a digest, and an offset with the number of a shape.
const ENTRY_BYTES: usize = 32;

#[derive(Clone, Copy)]
#[repr(Rust, packed(4))]
struct Entry {
    key_high: u64,
    key_low: u64,
    digest: u64,
    offset_and_shape: u64,
}

impl Entry {
    fn key(self) -> KeyId {
        KeyId { high: self.key_high, low: self.key_low }
    }

    fn shape(self) -> u32 {
        (self.offset_and_shape & ((1 << SHAPE_BITS) - 1)) as u32
    }

    fn base_offset(self) -> u64 {
        self.offset_and_shape >> SHAPE_BITS
    }
}

impl RingEntry for Entry {
    const RUN_MS: u64 = 100;

    fn hash(&self) -> u64 {
        self.key_high ^ self.key_low
    }
}

/// Keys are stored in the order in which their calls were completed, and expire in that order.
#[derive(Clone, Default)]
pub(super) struct PackedTable {
    entries: Ring<Entry>,
    shapes: Shapes,
}

impl PackedTable {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// When the oldest call was completed.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.entries.oldest_ms()
    }

    /// The memory that a call would add if it were packed; `None`: it cannot be.
    pub(super) fn growth_bytes(&self, call: &KeyedCall) -> Option<usize> {
        self.shapes.growth_bytes(call).map(|bytes| bytes + PACKED_KEY_BYTES)
    }

    /// The complete call. Its `claimed_at_ms` is the time of its completion.
    pub(super) fn get(&self, key: KeyId) -> Option<KeyedCall> {
        let (entry, completed_at_ms) = self.entries.find(key.high ^ key.low, |entry| entry.key() == key)?;
        let mut call = self.shapes.get(entry.shape()).call();
        call.plan.batches[0].base_offset = Some(entry.base_offset());
        Some(KeyedCall { key, digest: entry.digest, claimed_at_ms: completed_at_ms, ..call })
    }

    /// Adds the answer of a call, and returns the memory that it takes. `None`: the call cannot be packed.
    pub(super) fn add(&mut self, call: &KeyedCall, base_offset: u64, now_ms: u64) -> Option<usize> {
        if base_offset.leading_zeros() < SHAPE_BITS {
            return None;
        }
        let (shape, shape_bytes) = self.shapes.acquire(call)?;
        let KeyId { high: key_high, low: key_low } = call.key;
        let offset_and_shape = base_offset << SHAPE_BITS | u64::from(shape);
        self.entries.push(Entry { key_high, key_low, digest: call.digest, offset_and_shape }, now_ms);
        Some(shape_bytes + PACKED_KEY_BYTES)
    }

    /// Forgets the calls that were completed before this time, and reports the memory of each with its user.
    pub(super) fn expire(&mut self, before_ms: u64, mut free: impl FnMut(&str, usize)) {
        self.entries.expire(before_ms, |entry| {
            self.shapes.release(entry.shape(), |user, bytes| free(user, bytes + PACKED_KEY_BYTES));
        });
        if self.entries.is_empty() {
            self.shapes = Shapes::default();
        }
    }

    /// The table for a snapshot. Shapes are numbered by their first use, so equal tables give equal bytes.
    pub(super) fn save(&self) -> Option<PackedKeys> {
        let mut saved =
            PackedKeys { entries: Vec::with_capacity(self.len() * ENTRY_BYTES), ..PackedKeys::default() };
        let mut numbers = vec![None; self.shapes.numbers_end()];
        for (completed_at_ms, entries) in self.entries.runs() {
            let mut count = 0;
            for entry in entries {
                let number = *numbers[entry.shape() as usize].get_or_insert_with(|| {
                    saved.shapes.push(self.shapes.get(entry.shape()).call());
                    saved.shapes.len() as u64 - 1
                });
                for word in
                    [entry.key_high, entry.key_low, entry.digest, entry.base_offset() << SHAPE_BITS | number]
                {
                    saved.entries.put_u64_le(word);
                }
                count += 1;
            }
            saved.runs.push(KeyRun { completed_at_ms, count });
        }
        (self.len() > 0).then_some(saved)
    }

    /// Adds the keys of a snapshot, and reports the memory of each with its user. Entries without a shape are left out.
    pub(super) fn load(&mut self, saved: &PackedKeys, mut charge: impl FnMut(&str, usize)) {
        let mut numbers = vec![None; saved.shapes.len()];
        let mut entries = saved.entries.as_chunks::<ENTRY_BYTES>().0.iter().map(<[u8; _]>::as_slice);
        for run in &saved.runs {
            for mut bytes in entries.by_ref().take(usize::try_from(run.count).unwrap_or(usize::MAX)) {
                let [key_high, key_low, digest, offset_and_shape] = [(); 4].map(|()| bytes.get_u64_le());
                let entry = Entry { key_high, key_low, digest, offset_and_shape };
                let Some(call) = saved.shapes.get(entry.shape() as usize) else { continue };

                let number = &mut numbers[entry.shape() as usize];
                let acquired = match *number {
                    Some(known) => Some((self.shapes.acquire_again(known), 0)),
                    None => self.shapes.acquire(call),
                };
                let Some((shape, shape_bytes)) = acquired else { continue };
                *number = Some(shape);

                let offset_and_shape = entry.base_offset() << SHAPE_BITS | u64::from(shape);
                self.entries.push(Entry { offset_and_shape, ..entry }, run.completed_at_ms);
                charge(&call.user, shape_bytes + PACKED_KEY_BYTES);
            }
        }
    }
}

#[cfg(test)]
mod tests;
