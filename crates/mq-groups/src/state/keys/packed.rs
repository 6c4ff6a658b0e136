//! The answers of complete calls with one batch, in 40 bytes each.
//!
//! Keys are stored in the order in which their calls were completed, and expire in that order. Each is linked to the
//! previous key of its hash bucket. A chain ends at the first expired key, so an expiry need not update the index.

use super::shapes::{SHAPE_BITS, Shapes};
use bytes::{Buf, BufMut};
use mq_model::groups::facts::{KeyRun, PackedKeys};
use mq_model::groups::keys::{KeyId, KeyedCall};
use std::collections::VecDeque;

/// The memory of one key: its entry, its link, and at most one bucket.
const PACKED_KEY_BYTES: usize = ENTRY_BYTES + 2 * size_of::<u32>();

/// A key, a digest, and an offset with the number of a shape.
const ENTRY_BYTES: usize = 32;
/// Keys are allocated and freed in pages, so the table is never copied when it grows.
const PAGE_KEYS_COUNT: u64 = 1_024;
/// Keys that were completed within the same interval of this length expire together, in ms.
const RUN_MS: u64 = 100;

#[derive(Clone, Copy)]
#[repr(Rust, packed(4))]
struct Entry {
    key_high: u64,
    key_low: u64,
    digest: u64,
    offset_and_shape: u64,
    /// How many positions earlier the previous key of the bucket is; 0: there is none.
    link: u32,
}

const _: () = assert!(size_of::<Entry>() == ENTRY_BYTES + size_of::<u32>());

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

/// Consecutive keys that expire together.
#[derive(Clone, Copy)]
struct Run {
    completed_at_ms: u64,
    end: u64,
}

/// A *position* counts the keys that were ever added.
#[derive(Clone, Default)]
pub(super) struct PackedTable {
    /// The first page is the one that contains the position `start`.
    pages: VecDeque<Vec<Entry>>,
    start: u64,
    end: u64,
    runs: VecDeque<Run>,
    /// The low bits of the position of each bucket's newest key.
    buckets: Vec<u32>,
    /// Chooses the buckets. It changes with each rebuild, so a client cannot prepare keys that share a bucket.
    multiplier: u64,
    shapes: Shapes,
}

impl PackedTable {
    pub(super) fn len(&self) -> usize {
        (self.end - self.start) as usize
    }

    /// When the oldest call was completed.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.runs.front().map(|run| run.completed_at_ms)
    }

    /// The memory that a call would add if it were packed; `None`: it cannot be.
    pub(super) fn growth_bytes(&self, call: &KeyedCall) -> Option<usize> {
        self.shapes.growth_bytes(call).map(|bytes| bytes + PACKED_KEY_BYTES)
    }

    /// The complete call. Its `claimed_at_ms` is the time of its completion.
    pub(super) fn get(&self, key: KeyId) -> Option<KeyedCall> {
        let mut position = self.newest_in_bucket(key)?;
        while self.entry(position).key() != key {
            let link = u64::from(self.entry(position).link);
            position = position.checked_sub(link).filter(|earlier| link > 0 && *earlier >= self.start)?;
        }

        let entry = self.entry(position);
        let run = self.runs[self.runs.partition_point(|run| run.end <= position)];
        let mut call = self.shapes.get(entry.shape()).call();
        call.plan.batches[0].base_offset = Some(entry.base_offset());
        Some(KeyedCall { key, digest: entry.digest, claimed_at_ms: run.completed_at_ms, ..call })
    }

    /// Adds the answer of a call, and returns the memory that it takes. `None`: the call cannot be packed.
    pub(super) fn add(&mut self, call: &KeyedCall, base_offset: u64, now_ms: u64) -> Option<usize> {
        if base_offset.leading_zeros() < SHAPE_BITS {
            return None;
        }
        let (shape, shape_bytes) = self.shapes.acquire(call)?;
        self.push(call.key, call.digest, base_offset << SHAPE_BITS | u64::from(shape), now_ms);
        self.index_newest();
        Some(shape_bytes + PACKED_KEY_BYTES)
    }

    fn push(&mut self, key: KeyId, digest: u64, offset_and_shape: u64, now_ms: u64) {
        if self.end.is_multiple_of(PAGE_KEYS_COUNT) {
            self.pages.push_back(Vec::new());
        }
        let page = self.pages.back_mut().expect("the page of the next position exists");
        page.push(Entry { key_high: key.high, key_low: key.low, digest, offset_and_shape, link: 0 });
        self.end += 1;

        match self.runs.back_mut().filter(|run| now_ms / RUN_MS <= run.completed_at_ms / RUN_MS) {
            Some(run) => *run = Run { completed_at_ms: run.completed_at_ms.max(now_ms), end: self.end },
            None => self.runs.push_back(Run { completed_at_ms: now_ms, end: self.end }),
        }
    }

    /// Forgets the calls that were completed before this time, and reports the memory of each with its user.
    pub(super) fn expire(&mut self, before_ms: u64, mut free: impl FnMut(&str, usize)) {
        while let Some(run) = self.runs.pop_front_if(|run| run.completed_at_ms < before_ms) {
            while self.start < run.end {
                let shape = self.entry(self.start).shape();
                self.shapes.release(shape, |user, bytes| free(user, bytes + PACKED_KEY_BYTES));
                self.start += 1;
                if self.start.is_multiple_of(PAGE_KEYS_COUNT) {
                    self.pages.pop_front();
                }
            }
        }

        if self.len() == 0 {
            *self = PackedTable::default();
        } else if self.buckets.len() > self.len() {
            self.rebuild_index();
        }
    }

    fn entry(&self, position: u64) -> Entry {
        let (page, at) = self.place(position);
        self.pages[page][at]
    }

    fn place(&self, position: u64) -> (usize, usize) {
        let page = position / PAGE_KEYS_COUNT - self.start / PAGE_KEYS_COUNT;
        (page as usize, (position % PAGE_KEYS_COUNT) as usize)
    }

    fn bucket(&self, key: KeyId) -> usize {
        let hash = (key.high ^ key.low).wrapping_mul(self.multiplier);
        ((u128::from(hash) * self.buckets.len() as u128) >> u64::BITS) as usize
    }

    fn newest_in_bucket(&self, key: KeyId) -> Option<u64> {
        let low_bits = *self.buckets.get(self.bucket(key))?;
        let position = self.start + u64::from(low_bits.wrapping_sub(self.start as u32));
        (position < self.end).then_some(position)
    }

    fn index_newest(&mut self) {
        if self.len() > 4 * self.buckets.len() { self.rebuild_index() } else { self.link(self.end - 1) }
    }

    fn link(&mut self, position: u64) {
        let key = self.entry(position).key();
        let previous = self.newest_in_bucket(key).filter(|previous| *previous < position);
        let (bucket, (page, at)) = (self.bucket(key), self.place(position));
        self.pages[page][at].link = previous.map_or(0, |previous| (position - previous) as u32);
        self.buckets[bucket] = position as u32;
    }

    /// Makes one bucket for every two keys.
    fn rebuild_index(&mut self) {
        const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
        let times = self.runs.iter().map(|run| run.completed_at_ms);
        self.multiplier =
            times.fold(self.end, |seed, ms| (seed ^ ms).wrapping_mul(GOLDEN_RATIO).rotate_left(32)) | 1;

        let expired = (self.start as u32).wrapping_sub(1);
        self.buckets = vec![expired; self.len().div_ceil(2)];
        (self.start..self.end).for_each(|position| self.link(position));
    }

    /// The table for a snapshot. Shapes are numbered by their first use, so equal tables give equal bytes.
    pub(super) fn save(&self) -> Option<PackedKeys> {
        let mut saved = PackedKeys::default();
        let mut numbers = vec![None; self.shapes.numbers_end()];
        let mut entries = Vec::with_capacity(self.len() * ENTRY_BYTES);
        for entry in (self.start..self.end).map(|position| self.entry(position)) {
            let number = *numbers[entry.shape() as usize].get_or_insert_with(|| {
                saved.shapes.push(self.shapes.get(entry.shape()).call());
                saved.shapes.len() as u64 - 1
            });
            for word in
                [entry.key_high, entry.key_low, entry.digest, entry.base_offset() << SHAPE_BITS | number]
            {
                entries.put_u64_le(word);
            }
        }
        saved.entries = entries;

        let mut start = self.start;
        for run in &self.runs {
            let count = run.end - std::mem::replace(&mut start, run.end);
            saved.runs.push(KeyRun { completed_at_ms: run.completed_at_ms, count });
        }
        (self.len() > 0).then_some(saved)
    }

    /// Adds the keys of a snapshot, and reports the memory of each with its user. Entries without a shape are left out.
    pub(super) fn load(&mut self, saved: &PackedKeys, mut charge: impl FnMut(&str, usize)) {
        let mut numbers = vec![None; saved.shapes.len()];
        let mut entries = saved.entries.chunks_exact(ENTRY_BYTES);
        for run in &saved.runs {
            for mut bytes in entries.by_ref().take(usize::try_from(run.count).unwrap_or(usize::MAX)) {
                let [key_high, key_low, digest, offset_and_shape] = [(); 4].map(|()| bytes.get_u64_le());
                let entry = Entry { key_high, key_low, digest, offset_and_shape, link: 0 };
                let Some(call) = saved.shapes.get(entry.shape() as usize) else { continue };

                let number = &mut numbers[entry.shape() as usize];
                let acquired = match *number {
                    Some(known) => Some((self.shapes.acquire_again(known), 0)),
                    None => self.shapes.acquire(call),
                };
                let Some((shape, shape_bytes)) = acquired else { continue };
                *number = Some(shape);

                let offset_and_shape = entry.base_offset() << SHAPE_BITS | u64::from(shape);
                self.push(entry.key(), digest, offset_and_shape, run.completed_at_ms);
                charge(&call.user, shape_bytes + PACKED_KEY_BYTES);
            }
        }
        self.rebuild_index();
    }
}

#[cfg(test)]
mod tests;
