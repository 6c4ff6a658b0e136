//! A hash table whose entries expire in the order in which they were added, with at most 8 bytes of index for each.
//!
//! Each entry is linked to the previous one of its bucket. A chain ends at the first expired entry, so an expiry need not
//! update the index.

use std::collections::VecDeque;

/// Entries are allocated and freed in pages, so the table is never copied when it grows.
const PAGE_ENTRIES_COUNT: u64 = 1_024;

/// What a [`Ring`] holds.
pub trait RingEntry: Copy {
    /// Entries that were added within the same interval of this length expire together, in ms.
    const RUN_MS: u64;

    /// The hash by which the entry is found.
    fn hash(&self) -> u64;
}

#[derive(Clone, Copy)]
struct Slot<Entry> {
    entry: Entry,
    /// How many positions earlier the previous entry of the bucket is; 0: there is none.
    link: u32,
}

/// Consecutive entries that expire together.
#[derive(Clone, Copy)]
struct Run {
    added_at_ms: u64,
    end: u64,
}

/// A *position* counts the entries that were added since the ring was last empty.
#[derive(Clone)]
pub struct Ring<Entry> {
    /// The first page is the one that contains the position `start`.
    pages: VecDeque<Vec<Slot<Entry>>>,
    start: u64,
    end: u64,
    runs: VecDeque<Run>,
    /// The low bits of the position of each bucket's newest entry.
    buckets: Vec<u32>,
    /// Chooses the buckets. It changes with each rebuild, so a client cannot prepare keys that share a bucket.
    multiplier: u64,
}

impl<Entry> Default for Ring<Entry> {
    fn default() -> Ring<Entry> {
        let (pages, runs) = (VecDeque::new(), VecDeque::new());
        Ring { pages, start: 0, end: 0, runs, buckets: Vec::new(), multiplier: 0 }
    }
}

impl<Entry: RingEntry> Ring<Entry> {
    /// The memory of one entry with its link and one bucket.
    pub const ENTRY_BYTES: usize = size_of::<Slot<Entry>>() + size_of::<u32>();

    /// The number of entries.
    pub fn len(&self) -> usize {
        (self.end - self.start) as usize
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// When the oldest entry was added.
    pub fn oldest_ms(&self) -> Option<u64> {
        self.runs.front().map(|run| run.added_at_ms)
    }

    /// The entry with this number, counted from the oldest.
    pub fn get(&self, number: usize) -> Option<Entry> {
        (number < self.len()).then(|| self.slot(self.start + number as u64).entry)
    }

    /// The newest entry with this hash that is wanted, and when it was added.
    pub fn find(&self, hash: u64, is_wanted: impl Fn(&Entry) -> bool) -> Option<(Entry, u64)> {
        let mut position = self.newest_in_bucket(hash)?;
        while !is_wanted(&self.slot(position).entry) {
            let link = u64::from(self.slot(position).link);
            position = position.checked_sub(link).filter(|earlier| link > 0 && *earlier >= self.start)?;
        }

        let run = self.runs[self.runs.partition_point(|run| run.end <= position)];
        Some((self.slot(position).entry, run.added_at_ms))
    }

    /// The groups of entries that expire together, from the oldest, each with its time.
    pub fn runs(&self) -> impl Iterator<Item = (u64, impl Iterator<Item = Entry>)> {
        self.runs.iter().scan(self.start, move |start, run| {
            let positions = std::mem::replace(start, run.end)..run.end;
            Some((run.added_at_ms, positions.map(move |position| self.slot(position).entry)))
        })
    }

    /// Adds an entry.
    pub fn push(&mut self, entry: Entry, now_ms: u64) {
        if self.end.is_multiple_of(PAGE_ENTRIES_COUNT) {
            self.pages.push_back(Vec::new());
        }
        let page = self.pages.back_mut().expect("the page of the next position exists");
        page.push(Slot { entry, link: 0 });
        self.end += 1;

        match self.runs.back_mut().filter(|run| now_ms / Entry::RUN_MS <= run.added_at_ms / Entry::RUN_MS) {
            Some(run) => *run = Run { added_at_ms: run.added_at_ms.max(now_ms), end: self.end },
            None => self.runs.push_back(Run { added_at_ms: now_ms, end: self.end }),
        }
        if self.len() > 3 * self.buckets.len() { self.rebuild_index() } else { self.link(self.end - 1) }
    }

    /// Removes the entries that were added before this time, and reports each.
    pub fn expire(&mut self, before_ms: u64, mut report: impl FnMut(Entry)) {
        while let Some(run) = self.runs.pop_front_if(|run| run.added_at_ms < before_ms) {
            while self.start < run.end {
                report(self.slot(self.start).entry);
                self.start += 1;
                if self.start.is_multiple_of(PAGE_ENTRIES_COUNT) {
                    self.pages.pop_front();
                }
            }
        }

        if self.is_empty() {
            *self = Ring::default();
        } else if self.buckets.len() > self.len() {
            self.rebuild_index();
        }
    }

    fn slot(&self, position: u64) -> &Slot<Entry> {
        let (page, at) = self.place(position);
        &self.pages[page][at]
    }

    fn place(&self, position: u64) -> (usize, usize) {
        let page = position / PAGE_ENTRIES_COUNT - self.start / PAGE_ENTRIES_COUNT;
        (page as usize, (position % PAGE_ENTRIES_COUNT) as usize)
    }

    fn bucket(&self, hash: u64) -> usize {
        ((u128::from(hash.wrapping_mul(self.multiplier)) * self.buckets.len() as u128) >> u64::BITS) as usize
    }

    fn newest_in_bucket(&self, hash: u64) -> Option<u64> {
        let low_bits = *self.buckets.get(self.bucket(hash))?;
        let position = self.start + u64::from(low_bits.wrapping_sub(self.start as u32));
        (position < self.end).then_some(position)
    }

    fn link(&mut self, position: u64) {
        let hash = self.slot(position).entry.hash();
        let previous = self.newest_in_bucket(hash).filter(|previous| *previous < position);
        let (bucket, (page, at)) = (self.bucket(hash), self.place(position));
        self.pages[page][at].link = previous.map_or(0, |previous| (position - previous) as u32);
        self.buckets[bucket] = position as u32;
    }

    /// Makes three buckets for every four entries.
    fn rebuild_index(&mut self) {
        const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
        let times = self.runs.iter().map(|run| run.added_at_ms);
        self.multiplier =
            times.fold(self.end, |seed, ms| (seed ^ ms).wrapping_mul(GOLDEN_RATIO).rotate_left(32)) | 1;

        let expired = (self.start as u32).wrapping_sub(1);
        self.buckets = vec![expired; (3 * self.len()).div_ceil(4)];
        (self.start..self.end).for_each(|position| self.link(position));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl RingEntry for [u32; 7] {
        const RUN_MS: u64 = 100;

        fn hash(&self) -> u64 {
            self[0].into()
        }
    }

    #[test]
    fn a_large_ring_takes_no_more_memory_than_its_entries_are_charged() {
        let mut ring = Ring::default();
        (0..100_000).for_each(|number| ring.push([number; 7], number.into()));

        let slots_count: usize = ring.pages.iter().map(Vec::capacity).sum();
        let index_bytes =
            ring.buckets.capacity() * size_of::<u32>() + ring.runs.capacity() * size_of::<Run>();
        let size_bytes = slots_count * size_of::<Slot<[u32; 7]>>() + index_bytes;
        assert!(size_bytes <= ring.len() * Ring::<[u32; 7]>::ENTRY_BYTES, "{size_bytes}");
    }

    #[test]
    fn entries_are_found_until_their_run_expires() {
        // The second ring's positions pass 2^32, where those in its buckets wrap around.
        for first in [0, (1 << 32) - 4 * PAGE_ENTRIES_COUNT] {
            let mut ring = Ring { start: first, end: first, ..Ring::default() };
            for number in 0..5_000 {
                ring.push([number; 7], number.into());
                ring.expire(u64::from(number).saturating_sub(1_999), drop);
            }

            let is_found = |number: &u32| ring.find((*number).into(), |entry| entry[0] == *number).is_some();
            assert_eq!(Vec::from_iter((0..6_000).filter(is_found)), Vec::from_iter(3_000..5_000));
        }
    }
}
