//! The entries that a replica has applied while it looks for a complete state. Under load, a peer's state is out of date
//! when it arrives, and these entries bring it up to date.

use crate::state_machine::AppliedEntry;
use mq_types::{Body, EntryMeta, Index};
use std::collections::VecDeque;

/// How much memory the entries may take, in bytes. Beyond that, the oldest are dropped.
const RECENT_BYTES_MAX: usize = 4 << 20;

/// The last applied entries, without a gap and without their records.
#[derive(Default)]
pub(super) struct RecentEntries {
    index_before: Index,
    entries: VecDeque<AppliedEntry>,
    size_bytes: usize,
}

impl RecentEntries {
    /// Begins with the entry after this one.
    pub(super) fn after(index_before: Index) -> RecentEntries {
        RecentEntries { index_before, entries: VecDeque::new(), size_bytes: 0 }
    }

    /// The entry before the first one. A state must cover at least this one to be of use.
    pub(super) fn index_before(&self) -> Index {
        self.index_before
    }

    pub(super) fn push(&mut self, meta: &EntryMeta, body: Option<&Body>) {
        if meta.index <= self.index_before {
            return;
        }
        let entry = (*meta, body.cloned());
        self.size_bytes += size_bytes(&entry);
        self.entries.push_back(entry);
        while self.size_bytes > RECENT_BYTES_MAX
            && let Some(oldest) = self.entries.pop_front()
        {
            self.size_bytes -= size_bytes(&oldest);
            self.index_before = oldest.0.index;
        }
    }

    /// Adds the entries that end where these begin. The limit holds again with the next entry.
    pub(super) fn prepend(&mut self, earlier: Vec<AppliedEntry>) {
        for entry in earlier.into_iter().rev() {
            assert_eq!(entry.0.index, self.index_before, "the recent entries have no gap");
            self.index_before = entry.0.index.previous();
            self.size_bytes += size_bytes(&entry);
            self.entries.push_front(entry);
        }
    }

    /// The entries after `index`; `None`: some of them were dropped.
    pub(super) fn since(&mut self, index: Index) -> Option<&[AppliedEntry]> {
        let skipped = usize::try_from(index.0.checked_sub(self.index_before.0)?).ok()?;
        self.entries.make_contiguous().get(skipped..)
    }
}

fn size_bytes((_, body): &AppliedEntry) -> usize {
    size_of::<AppliedEntry>() + body.as_ref().map_or(0, Body::len_bytes)
}
