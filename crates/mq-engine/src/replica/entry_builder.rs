//! Builds the log entries of a turn: each gets its index, term, offset and append time.

use mq_raft::Member;
use mq_types::append_times::CLOCK_SKEW_MS_MAX;
use mq_types::{Body, Entry, Index, Offset, Term};

/// Builds the entries that a leader is about to propose.
pub(crate) struct EntryBuilder {
    term: Term,
    last_index: Index,
    next_offset: Offset,
    appended_at_ms: i64,
    last_appended_at_ms: i64,
    has_majority_with_room: bool,
    entries: Vec<Entry>,
}

impl EntryBuilder {
    /// Begins after the last entry of the leader's log. Entries get the wall clock's time. If that is up to a minute
    /// before the last entry's time, because the clock was corrected or the previous leader's clock differs, they get
    /// the last entry's time instead: the log would have to begin a new segment, since times never fall within one.
    pub(crate) fn new(leader: &Member, wall_ms: i64) -> EntryBuilder {
        assert!(leader.is_leader(), "only a leader appends entries");
        let last_ms = leader.last_appended_at_ms();
        let is_a_little_before = (wall_ms..=wall_ms.saturating_add(CLOCK_SKEW_MS_MAX)).contains(&last_ms);
        EntryBuilder {
            term: leader.term(),
            last_index: leader.last_index(),
            next_offset: leader.next_offset(),
            appended_at_ms: if is_a_little_before { last_ms } else { wall_ms },
            has_majority_with_room: !leader.lacks_majority_with_room(),
            last_appended_at_ms: last_ms,
            entries: Vec::new(),
        }
    }

    /// Whether records can be committed without a follower whose disk is full.
    pub(crate) fn has_majority_with_room(&self) -> bool {
        self.has_majority_with_room
    }

    pub(crate) fn term(&self) -> Term {
        self.term
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The index that the next entry will have.
    pub(crate) fn next_index(&self) -> Index {
        self.last_index.next()
    }

    /// The offset that the next record will have.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The append time of these entries, in ms since the Unix epoch.
    pub(crate) fn appended_at_ms(&self) -> i64 {
        self.appended_at_ms
    }

    /// The append time of the last entry, in ms since the Unix epoch.
    pub(crate) fn last_appended_at_ms(&self) -> i64 {
        self.last_appended_at_ms
    }

    /// Adds an entry with this body. Returns the entry's index.
    pub(crate) fn push(&mut self, body: Body) -> Index {
        self.push_at(self.appended_at_ms, body)
    }

    /// Adds an entry with this body and append time. Returns the entry's index.
    pub(crate) fn push_at(&mut self, appended_at_ms: i64, mut body: Body) -> Index {
        if let Body::Data(batch) = &mut body {
            batch.stamp(self.next_offset, self.term);
        }
        self.last_index = self.last_index.next();
        let entry = Entry {
            index: self.last_index,
            term: self.term,
            base_offset: self.next_offset,
            appended_at_ms,
            body,
        };
        self.next_offset = entry.meta().end_offset();
        self.entries.push(entry);
        self.last_appended_at_ms = appended_at_ms;
        self.last_index
    }

    /// The entries, in order.
    pub(crate) fn into_entries(self) -> Vec<Entry> {
        self.entries
    }
}
