//! The `raft` crate's `Storage`: the terms of all entries, and the recent entries with their payloads, in memory.
//!
//! Entries are stored here as soon as the owner is given them to persist. [`crate::Member`] keeps track of what is
//! durable.
//!
//! ```text
//!   start.prev_index      base            applied             last_index
//!        |  on disk only   |   tail: kept for peers   |  tail: must be kept  |
//!        +-----------------+--------------------------+----------------------+
//! ```

mod cache;

use crate::cached_entry::CachedEntry;
use crate::convert::{self, LogEnd};
use crate::log_read::{LogRead, LogReadFailed, LogReadId, LogReads};
use crate::options::Kind;
use bytes::Bytes;
use mq_types::persist::{InstallSnapshot, Membership, RecoveredReplica, Snapshot, TrimPoint, Vote};
use mq_types::{Entry, Index, Term, TermHistory};
use raft::eraftpb::{self, ConfState, HardState};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};
use std::cell::RefCell;
use std::collections::VecDeque;

/// A snapshot of the controller or a coordinator, for peers that need trimmed entries.
struct ImageSnapshot {
    /// Where the log of such a peer begins after the snapshot.
    start: TrimPoint,
    image: Bytes,
}

/// The log of one replica, as the `raft` crate reads it.
pub(crate) struct RaftStorage {
    initial: (HardState, ConfState),
    kind: Kind,
    start: TrimPoint,
    /// The members as of the last applied change.
    membership: Membership,
    /// The newest durable snapshot of the image. Entries after it stay in memory, because the next snapshot will end
    /// at one of them and needs its offset and time.
    image_snapshot: Option<ImageSnapshot>,
    term_history: TermHistory,
    last_index: Index,
    /// The end of the log before the first entry of `tail`.
    base: LogEnd,
    /// The newest entries, up to `last_index`, without a gap. All entries that are not applied are here.
    tail: VecDeque<CachedEntry>,
    tail_bytes: usize,
    cached_bytes_max: usize,
    applied: Index,
    /// Counts the cuts and the install snapshots. A log read of an earlier generation may return entries that were
    /// replaced since.
    generation: u64,
    log_reads: RefCell<LogReads>,
}

impl RaftStorage {
    /// Creates the storage of a recovered replica whose state machine has applied everything up to `applied`.
    pub(crate) fn recover(
        recovered: &RecoveredReplica,
        kind: Kind,
        vote: Vote,
        commit: Index,
        applied: Index,
    ) -> RaftStorage {
        let whole =
            LogEnd { next_offset: recovered.next_offset, last_appended_at_ms: recovered.last_appended_at_ms };
        let base = match recovered.tail.first() {
            None => whole,
            Some(first) if applied == recovered.start.prev_index => {
                LogEnd { next_offset: first.meta.base_offset, ..LogEnd::before(&recovered.start) }
            }
            Some(first) => {
                // The time of the entry before is not known. The time of this entry stands in for it if this entry is
                // committed. If this entry may still be cut, the time counts as unknown (0).
                let is_certain = first.meta.index <= commit;
                let last_appended_at_ms = if is_certain { first.meta.appended_at_ms } else { 0 };
                LogEnd { next_offset: first.meta.base_offset, last_appended_at_ms }
            }
        };
        let hard_state = HardState {
            term: vote.term.0,
            vote: vote.voted_for.map_or(raft::INVALID_ID, |voted_for| voted_for.0),
            commit: commit.0,
            ..Default::default()
        };
        let mut storage = RaftStorage {
            initial: (hard_state, convert::membership_to_raft(&recovered.membership)),
            kind,
            start: recovered.start,
            membership: recovered.membership.clone(),
            image_snapshot: None,
            term_history: recovered.term_history.clone(),
            last_index: recovered.last_index,
            base,
            tail: VecDeque::with_capacity(recovered.tail.len()),
            tail_bytes: 0,
            cached_bytes_max: 0,
            applied,
            generation: 0,
            log_reads: RefCell::default(),
        };
        let mut expected = applied.next();
        for found in &recovered.tail {
            assert_eq!(found.meta.index, expected, "the recovered tail has a gap");
            assert_eq!(
                Some(found.meta.term),
                storage.term(found.meta.index),
                "a recovered entry has another term than the term history"
            );
            expected = expected.next();
            storage.push(CachedEntry { meta: found.meta, body: found.body.clone() });
        }
        let last_index = recovered.last_index;
        assert_eq!(
            expected,
            last_index.next(),
            "the recovered tail ends before the log's last entry {last_index}"
        );
        assert_eq!(storage.log_end(), whole, "the recovered tail does not end where the log does");
        if let (Kind::Commands, Some(snapshot)) = (kind, &recovered.snapshot) {
            storage.image_snapshot_stored(snapshot.clone());
        }
        storage
    }

    /// The members as of the last applied change.
    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Sets the members after an applied change.
    pub(crate) fn set_membership(&mut self, membership: Membership) {
        let (before, after) = (self.membership.conf_index, membership.conf_index);
        assert!(after > before, "the members fall back from entry {before} to entry {after}");
        self.membership = membership;
    }

    /// Sets members that no entry has led to.
    pub(crate) fn force_membership(&mut self, membership: Membership) {
        self.membership = membership;
    }

    /// Where the log begins.
    pub(crate) fn start(&self) -> TrimPoint {
        self.start
    }

    /// The last entry, durable or not.
    pub(crate) fn last_index(&self) -> Index {
        self.last_index
    }

    /// The end of the log.
    pub(crate) fn log_end(&self) -> LogEnd {
        self.tail.back().map_or(self.base, |cached| LogEnd::after(&cached.meta))
    }

    /// The end of the log if it were cut after `index`, which must be in memory or directly before what is.
    pub(crate) fn log_end_at(&self, index: Index) -> LogEnd {
        match self.cached(index) {
            Some(cached) => LogEnd::after(&cached.meta),
            None => {
                let first = self.tail.front().map_or(self.last_index.next(), |cached| cached.meta.index);
                assert_eq!(index.next(), first, "entry {index} is not in memory");
                self.base
            }
        }
    }

    /// The term of every entry, from the one before the first to the last.
    pub(crate) fn term_history(&self) -> &TermHistory {
        &self.term_history
    }

    /// The term of the entry at this index; `None` outside the log.
    pub(crate) fn term(&self, index: Index) -> Option<Term> {
        let inside = index >= self.start.prev_index && index <= self.last_index;
        inside.then(|| self.term_history.term(index).expect("term runs cover the whole log"))
    }

    /// The entry with this index and term, if it is in memory with its payload.
    pub(crate) fn entry(&self, index: Index, term: Term) -> Option<Entry> {
        self.cached(index).filter(|cached| cached.meta.term == term)?.entry()
    }

    /// Appends an entry. If its index is in the log already, the log is cut before it first.
    pub(crate) fn append(&mut self, entry: &Entry) {
        if entry.index <= self.last_index {
            self.cut(entry.index);
        }
        let (index, log_end) = (entry.index, self.log_end());
        assert_eq!(index, self.last_index.next(), "entry {index} leaves a gap after {}", self.last_index);
        assert_eq!(entry.base_offset, log_end.next_offset, "entry {index} leaves a gap in offsets");
        self.term_history.append(index, entry.term, entry.base_offset);
        self.last_index = index;
        self.push(CachedEntry { meta: entry.meta(), body: Some(entry.body.clone()) });
    }

    /// Removes all entries from `index` on.
    fn cut(&mut self, index: Index) {
        assert!(
            index > self.applied,
            "a cut at entry {index} would remove entry {}, which is applied",
            self.applied
        );
        while let Some(cached) = self.tail.pop_back_if(|cached| cached.meta.index >= index) {
            self.tail_bytes -= cached.size_bytes();
        }
        self.term_history.cut(index);
        self.last_index = index.previous();
        self.generation += 1;
    }

    /// Records that every entry up to `index` is applied, and frees memory.
    pub(crate) fn applied(&mut self, index: Index) {
        assert!(index >= self.applied, "applied falls from {} to {index}", self.applied);
        assert!(index <= self.last_index, "applied {index} is beyond the last entry {}", self.last_index);
        self.applied = index;
        self.evict();
    }

    /// The last applied index.
    pub(crate) fn applied_index(&self) -> Index {
        self.applied
    }

    /// Sets how much memory may be used to keep applied entries for peers, in bytes.
    pub(crate) fn set_cached_bytes_max(&mut self, cached_bytes_max: usize) {
        self.cached_bytes_max = cached_bytes_max;
        self.evict();
    }

    /// Records that the log was trimmed and begins later now.
    pub(crate) fn trimmed(&mut self, start: TrimPoint) {
        let prev_index = start.prev_index;
        assert!(prev_index >= self.start.prev_index, "the log's start falls to {prev_index}");
        assert!(
            prev_index <= self.applied,
            "trimmed to {prev_index}, but applied only up to {}",
            self.applied
        );
        assert_eq!(self.term(prev_index), Some(start.prev_term), "trimmed to {prev_index} of another term");
        self.term_history.trim(prev_index);
        self.start = start;
        self.evict();
    }

    /// Replaces the log by an empty one that begins at the snapshot.
    pub(crate) fn install(&mut self, snapshot: &InstallSnapshot) {
        let start = snapshot.start;
        self.start = start;
        self.membership = snapshot.membership.clone();
        // A partition's producer table is no image. Taken for one, it would keep all later entries in memory.
        let image = snapshot.image.clone().filter(|_| self.kind == Kind::Commands);
        self.image_snapshot = image.map(|image| ImageSnapshot { start, image });
        self.term_history = TermHistory::starting_at(start.prev_index, start.prev_term, start.base_offset);
        self.last_index = start.prev_index;
        self.base = LogEnd::before(&start);
        self.tail.clear();
        self.tail_bytes = 0;
        self.applied = start.prev_index;
        self.generation += 1;
    }

    /// Records a durable snapshot of the image. Snapshots older than the newest are ignored.
    pub(crate) fn image_snapshot_stored(&mut self, snapshot: Snapshot) {
        let index = snapshot.index;
        assert_eq!(
            self.kind,
            Kind::Commands,
            "a partition has no image, but one of entry {index} was stored"
        );
        let newest =
            self.image_snapshot.as_ref().map_or(self.start.prev_index, |newest| newest.start.prev_index);
        if index < newest {
            return;
        }
        assert!(index <= self.applied, "a snapshot of {index}, but applied only up to {}", self.applied);
        let start = match self.image_snapshot.take() {
            Some(same) if same.start.prev_index == index => same.start,
            _ => self.start_after(index),
        };
        self.image_snapshot = Some(ImageSnapshot { start, image: snapshot.data });
        self.evict();
    }

    /// The start of a log that continues after the applied entry at `index`.
    fn start_after(&self, index: Index) -> TrimPoint {
        if index == self.start.prev_index {
            return TrimPoint { log_start: self.start.base_offset, ..self.start };
        }
        let log_end = self.log_end_at(index);
        TrimPoint {
            prev_index: index,
            prev_term: self.term(index).expect("the log has the snapshot's last entry, or begins after it"),
            prev_appended_at_ms: log_end.last_appended_at_ms,
            base_offset: log_end.next_offset,
            log_start: log_end.next_offset,
        }
    }

    /// The install snapshot for a peer that needs trimmed entries. `None`: there is no snapshot of the image from
    /// which the log continues.
    pub(crate) fn install_snapshot(&self) -> Option<InstallSnapshot> {
        let (start, image) = match self.kind {
            Kind::Records => (self.start, None), // the owner adds its producer table to the message
            Kind::Commands => {
                let snapshot = self.image_snapshot.as_ref()?;
                (snapshot.start, Some(snapshot.image.clone()))
            }
        };
        let has_later_entries = start.prev_index >= self.start.prev_index;
        has_later_entries.then(|| InstallSnapshot { start, membership: self.membership.clone(), image })
    }

    /// The size of the image that an install snapshot carries.
    pub(crate) fn image_bytes(&self) -> usize {
        self.image_snapshot.as_ref().map_or(0, |snapshot| snapshot.image.len())
    }

    /// Takes the log reads that the owner was not given yet.
    pub(crate) fn take_log_reads(&mut self) -> Vec<LogRead> {
        self.log_reads.get_mut().take_unsent()
    }

    /// Whether the owner was not given some log reads yet.
    pub(crate) fn has_log_reads(&self) -> bool {
        self.log_reads.borrow().has_unsent()
    }

    /// Whether any log read is not answered yet.
    pub(crate) fn awaits_log_read(&self) -> bool {
        self.log_reads.borrow().has_in_flight()
    }

    /// Takes the result of a log read. Returns the appends that wait for it; call [`RaftStorage::drop_read_entries`]
    /// after retrying them.
    pub(crate) fn complete_log_read(
        &mut self,
        id: LogReadId,
        result: Result<Vec<Entry>, LogReadFailed>,
    ) -> Vec<GetEntriesContext> {
        self.log_reads.get_mut().complete(id, result, self.generation)
    }

    /// Drops the entries of the last log read.
    pub(crate) fn drop_read_entries(&mut self) {
        self.log_reads.get_mut().drop_read_entries();
    }

    /// The entries from `low` on that are in memory with their payloads, below `high`.
    fn cached_entries(&self, low: u64, high: u64, bytes_max: u64) -> Vec<eraftpb::Entry> {
        let entries = (low..high).map_while(|index| self.cached(Index(index))?.entry());
        limited(entries.map(|entry| convert::entry_to_raft(&entry)), bytes_max)
    }

    /// The next index after `low` that is in memory with its payload; `high` if there is none before.
    fn end_of_gap(&self, low: u64, high: u64) -> u64 {
        let known = self.tail.iter().find(|cached| cached.meta.index.0 > low && cached.body.is_some());
        known.map_or(high, |cached| cached.meta.index.0.min(high))
    }
}

/// Takes entries up to a size limit, but always at least one.
fn limited(entries: impl Iterator<Item = eraftpb::Entry>, bytes_max: u64) -> Vec<eraftpb::Entry> {
    let mut taken = Vec::new();
    let mut bytes = 0u64;
    for entry in entries {
        bytes = bytes.saturating_add((entry.data.len() + entry.context.len()) as u64);
        if bytes > bytes_max && !taken.is_empty() {
            break;
        }
        taken.push(entry);
    }
    taken
}

impl Storage for RaftStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.initial.0.clone(), self.initial.1.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        assert!(
            low < high && high <= self.last_index.0 + 1,
            "entries {low}..{high} were requested, but the log ends at {}",
            self.last_index
        );
        if low <= self.start.prev_index.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        let bytes_max = max_size.into().unwrap_or(raft::NO_LIMIT);
        if !context.can_async() {
            let stripped = (low..high).map(|index| {
                let cached = self.cached(Index(index));
                cached
                    .unwrap_or_else(|| panic!("entry {index} is not applied, but not in memory"))
                    .stripped(self.membership.conf_index)
            });
            return Ok(stripped.collect());
        }
        let cached = self.cached_entries(low, high, bytes_max);
        if !cached.is_empty() {
            return Ok(cached);
        }
        let mut log_reads = self.log_reads.borrow_mut();
        let read_entries = limited(log_reads.read_entries(low, high).iter().cloned(), bytes_max);
        if !read_entries.is_empty() {
            return Ok(read_entries);
        }
        log_reads.request(Index(low), Index(self.end_of_gap(low, high)), bytes_max, self.generation, context);
        Err(Error::Store(StorageError::LogTemporarilyUnavailable))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let missing =
            if index < self.start.prev_index.0 { StorageError::Compacted } else { StorageError::Unavailable };
        self.term(Index(index)).map(|term| term.0).ok_or(Error::Store(missing))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.prev_index.next().0)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last_index.0)
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<eraftpb::Snapshot> {
        let offered = self.install_snapshot();
        let offered = offered.ok_or(Error::Store(StorageError::SnapshotTemporarilyUnavailable))?;
        Ok(convert::snapshot_to_raft(&offered))
    }
}
