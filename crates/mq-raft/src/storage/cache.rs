//! Decides which applied entries stay in memory for peers that lag a little.

use super::RaftStorage;
use crate::cached_entry::CachedEntry;
use crate::convert::LogEnd;
use mq_types::{Body, Entry, Index};

/// For how many entries an empty tail keeps room. Otherwise each partition would keep what its largest burst needed.
const IDLE_CAPACITY_ENTRIES_MAX: usize = 64;

impl RaftStorage {
    pub(super) fn push(&mut self, cached: CachedEntry) {
        self.tail_bytes += cached.size_bytes();
        self.tail.push_back(cached);
        self.evict();
    }

    pub(super) fn evict(&mut self) {
        self.shrink(self.start.prev_index, self.cached_bytes_max);
    }

    pub(crate) fn release_memory(&mut self) {
        self.tail.shrink_to_fit();
    }

    /// Drops entries that are kept only for peers: those up to `unwanted`, and more until at most `bytes_max` are in use.
    pub(crate) fn shrink(&mut self, unwanted: Index, bytes_max: usize) {
        while let Some(first) = self.first_kept_for_peers()
            && (first.meta.index <= unwanted || self.tail_bytes > bytes_max || first.body.is_none())
        {
            (self.base, self.tail_bytes) = (LogEnd::after(&first.meta), self.tail_bytes - first.size_bytes());
            self.tail.pop_front();
        }
        if self.tail.is_empty() {
            self.tail.shrink_to(IDLE_CAPACITY_ENTRIES_MAX);
        }
    }

    /// The size of all entries in memory, if any of them is kept only for peers; otherwise 0.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.first_kept_for_peers().map_or(0, |_| self.tail_bytes)
    }

    fn first_kept_for_peers(&self) -> Option<&CachedEntry> {
        let needed_after = match &self.image_snapshot {
            Some(snapshot) => snapshot.start.prev_index.min(self.applied),
            None => self.applied,
        };
        self.tail.front().filter(|first| first.meta.index <= needed_after)
    }

    /// The entry at this index if it is in memory, perhaps without its payload.
    pub(crate) fn cached(&self, index: Index) -> Option<&CachedEntry> {
        let first = self.tail.front()?.meta.index;
        self.tail.get(usize::try_from(index.0.checked_sub(first.0)?).ok()?)
    }

    /// How many entries are in memory.
    pub(crate) fn cached_count(&self) -> usize {
        self.tail.len()
    }

    /// Takes the last entry into memory again. It must be a no-op, which repeats the offset and time of the entry before.
    pub(crate) fn cache_last_no_op(&mut self) {
        assert!(self.tail.is_empty(), "entry {} is in memory already", self.last_index);
        let no_op = Entry {
            index: self.last_index,
            term: self.term_history.last_term(),
            base_offset: self.base.next_offset,
            appended_at_ms: self.base.last_appended_at_ms,
            body: Body::NoOp,
        };
        self.push(CachedEntry { meta: no_op.meta(), body: Some(no_op.body) });
    }
}
