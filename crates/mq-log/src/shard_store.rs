//! The store of one shard: the logs and state records of all its replicas.
//!
//! `round` says what a round does and in which order, `recovery` how a store is opened.

use crate::format::paths;
use crate::format::salts::Salts;
use crate::format::state_record::{ReplicaState, StateBlock, StateLogSet, SyncedIndex};
use crate::journal::{Journal, JournalUse};
use crate::log::closed_log::{LogSlot, OpenLogs};
use crate::read::durable_log::DurableLog;
use crate::read::memory_tail::TailBudget;
use crate::read::reader::Reader;
use crate::receipts::{Receipts, ShardReceipt};
use crate::state_log::{StateIoError, StateLog};
use crate::write::allocate::{failed, is_allowed_when_lost, is_full};
use crate::write::cached_tail::CachedTail;
use crate::write::merge;
use crate::{Disk, Options};
use mq_types::persist::ReplicaWrite;
use mq_types::persist::{LogStatus, Membership, ReplicaHealth, Vote};
use mq_types::{QuorumId, ReplicaId, ShardId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, RwLock};

/// The store of one shard. Only the shard's thread writes to it.
#[derive(Debug)]
pub struct ShardStore<D: Disk> {
    pub(crate) disk: D,
    pub(crate) options: Arc<Options>,
    pub(crate) salts: Salts,
    pub(crate) state_log: StateLog<D::File>,
    /// The number of the set of state logs that was written when the data directory was opened.
    pub(crate) state_set: u64,
    /// Boxed, because the nodes of a tree that grows at its end stay half empty.
    pub(crate) replicas: BTreeMap<QuorumId, Box<Replica<D>>>,
    pub(crate) open_logs: OpenLogs,
    /// Replicas whose synced index or commit index has grown since the state log last got it (see [`SyncedIndex`]).
    pub(crate) unrecorded_synced: BTreeSet<QuorumId>,
    /// Replicas whose newest index points may be in memory only.
    pub(crate) unindexed: BTreeSet<QuorumId>,
    /// Deleted replicas whose directories still have to be moved, each with whether it goes to the quarantine.
    pub(crate) directories_to_move: BTreeMap<(QuorumId, ReplicaId), bool>,
    /// The newest bytes of all logs, which stay in the page cache.
    pub(crate) cached_tail: CachedTail<D::File>,
    pub(crate) journal: JournalUse<D::File>,
    /// `None`: see [`ShardStore::allow_receipts`].
    pub(crate) receipts: Option<Receipts<D::File>>,
    /// The newest batches of all logs, which stay in memory.
    pub(crate) tails: TailBudget,
    /// Whether segments get more space than they need now.
    pub(crate) allocates_ahead: bool,
    /// Whether a write or a sync has failed. What the disk holds is uncertain then.
    pub(crate) failed: bool,
}

/// A replica in a store.
#[derive(Debug)]
pub(crate) struct Replica<D: Disk> {
    /// The newest durable state record.
    pub(crate) state: ReplicaState,
    pub(crate) log: LogSlot<D>,
    /// The log as readers see it.
    pub(crate) durable_log: Arc<RwLock<DurableLog<D::File>>>,
    /// The synced index that the state log last got.
    pub(crate) recorded_synced: Option<SyncedIndex>,
}

impl<D: Disk> Replica<D> {
    /// The synced index, if it has changed since the state log last got it. The caller must write it there.
    fn take_synced_index(&mut self) -> Option<SyncedIndex> {
        let synced_index = self.synced_index()?;
        (self.recorded_synced.replace(synced_index) != Some(synced_index)).then_some(synced_index)
    }

    /// The last index of the newest segment that is known to be durable. For a lost replica it no longer changes.
    pub(crate) fn synced_index(&self) -> Option<SyncedIndex> {
        let Some((segment, index, commit)) = self.log.synced() else { return self.recorded_synced };
        let ReplicaState { quorum, replica, .. } = self.state;
        Some(SyncedIndex { quorum, replica, segment, index, commit })
    }

    /// The number of members in the state record.
    pub(crate) fn members(&self) -> usize {
        let membership = &self.state.membership;
        membership.voters.len()
            + membership.learners.len()
            + membership.voters_outgoing.len()
            + membership.learners_next.len()
    }
}

/// The result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundReport {
    /// The replicas whose segments or log start changed, with their new status.
    pub changed: Vec<(QuorumId, LogStatus)>,
    /// Bytes written to all files.
    pub written_bytes: u64,
    /// The number of syncs.
    pub syncs: u32,
    /// How many of the syncs were of the whole file system.
    pub file_system_syncs: u32,
    /// How many logs got their entries through the journal.
    pub journaled_count: u32,
    /// Whether the round has left files for [`deletion`](crate::deletion).
    pub has_files_to_delete: bool,
}

/// Why a round failed.
#[derive(Debug, thiserror::Error)]
pub enum PersistError {
    /// No space could be allocated. Nothing of the round was written, and the store keeps working.
    #[error("the disk is full: could not allocate {bytes} bytes in {}; the round was not begun", .path.display())]
    DiskFull {
        /// The number of bytes to allocate.
        bytes: u64,
        /// The file that needed the space.
        path: PathBuf,
    },
    /// A write, a sync or a change of a directory failed. What the disk holds is uncertain: the store refuses
    /// everything from now on, and the process should end.
    #[error("could not {action} {}: {source}; what the disk holds is uncertain, restart the broker", .path.display())]
    Io {
        /// The failed operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The disk's error.
        source: io::Error,
    },
    /// An earlier round failed.
    #[error("an earlier write failed; what the disk holds is uncertain, restart the broker")]
    Failed,
}

impl From<StateIoError> for PersistError {
    fn from(error: StateIoError) -> PersistError {
        PersistError::Io { action: error.action, path: error.path, source: error.source }
    }
}

impl<D: Disk> ShardStore<D> {
    /// The shard whose replicas this store holds.
    pub fn shard(&self) -> ShardId {
        self.state_log.shard()
    }

    /// Whether a round can make many files durable with a single sync.
    pub fn can_sync_all(&self) -> bool {
        self.disk.can_sync_all()
    }

    /// Makes all writes of a round durable, and returns when they are. Several writes of one replica are merged into
    /// one.
    ///
    /// # Panics
    ///
    /// If a write breaks the engine's promises: the replica is unknown or deleted, entries do not follow each other
    /// or replace committed ones, or the term decreases.
    pub fn persist_round(&mut self, writes: Vec<ReplicaWrite>) -> Result<RoundReport, PersistError> {
        let mut report = RoundReport::default();
        self.guarded(|store| {
            let writes = merge::by_replica(writes);
            // Deleting a replica needs none of its files.
            for write in writes.iter().filter(|write| !(write.delete && is_allowed_when_lost(write))) {
                store.open_log(write.quorum)?;
            }
            store.prepare_journal(&writes)?;
            let mut allocated = store.allocate(writes)?;
            store.choose_journaled(&mut allocated);

            let in_segments = allocated.iter().filter(|it| !it.is_journaled && !it.write.entries.is_empty());
            let in_segments = Vec::from_iter(in_segments.map(|it| it.write.quorum));
            store.execute_round(allocated, &mut report)?;
            store.write_receipts(&in_segments)
        })?;
        Ok(report)
    }

    /// From now on, and after later starts, the store keeps what recovery needs to notice and confine the loss of a file's
    /// end: receipts, and the list of the journal's users. Versions without receipts must not use the directory afterwards.
    pub fn allow_receipts(&mut self) {
        if self.receipts.is_none() {
            self.receipts = Some(Receipts::new(self.shard()));
        }
    }

    /// To be called after the syncs of a round, with the logs whose entries it has written to their segments.
    fn write_receipts(&mut self, in_segments: &[QuorumId]) -> Result<(), PersistError> {
        let Some(receipts) = &mut self.receipts else { return Ok(()) };
        let shard = ShardReceipt {
            set: self.state_set,
            generation: self.state_log.generation(),
            state_bytes: self.state_log.durable_bytes(),
            journal_salt: self.journal.open().map_or(0, Journal::salt),
            journal_end_page: self.journal.open().map_or(0, Journal::end_page),
        };
        let logs = in_segments.iter().filter_map(|quorum| self.replicas.get(quorum)?.synced_index());
        receipts.write(&self.disk, shard, &Vec::from_iter(logs)).map_err(failed("write to", &receipts.path))
    }

    /// Gives those of these quorums that are here other members and a new term, without an entry in their logs. This
    /// breaks Raft's promises; it is for an operator who has given up a majority.
    pub fn force_members(
        &mut self,
        members: &BTreeMap<QuorumId, (Term, Membership)>,
    ) -> Result<(), PersistError> {
        self.guarded(|store| {
            let forced = members.iter().filter_map(|(quorum, (term, membership))| {
                let state = store.replicas.get(quorum)?.state.clone();
                assert!(*term >= state.vote.term, "the term fell from {} to {term}", state.vote.term);
                Some(ReplicaState {
                    version: state.version + 1,
                    vote: Vote { term: *term, voted_for: None },
                    membership: membership.clone(),
                    members_are_ahead: true, // their index says nothing about what is committed here
                    ..state
                })
            });
            let block = StateBlock { records: forced.collect(), ..StateBlock::default() };
            store.allocate_state_bytes(block.encoded_bytes())?;
            store.state_log.append(&block)?;
            store.state_log.sync()?;
            for record in block.records {
                let replica = store.replicas.get_mut(&record.quorum).expect("its record was just made");
                replica.state = record;
            }
            store.write_receipts(&[])
        })
    }

    /// A reader for the log of this quorum's replica, to be used beside the writer; `None`: the store has no such
    /// replica.
    pub fn reader(&self, quorum: QuorumId) -> Option<Reader<D>> {
        let replica = self.replicas.get(&quorum)?;
        let replay_lag_bytes_min = match self.options.cached_tail_bytes_max {
            0 => u64::MAX, // the kernel decides alone
            cached_bytes => cached_bytes.max(self.options.replay_lag_bytes_min),
        };
        Some(Reader::new(
            self.disk.clone(),
            replica.state.quorum,
            replica.state.replica,
            replica.durable_log.clone(),
            replay_lag_bytes_min,
        ))
    }

    /// The number of bytes that can be appended to this quorum's log in the space that is allocated already; 0 if there
    /// is no open log to append to.
    pub fn room_bytes(&self, quorum: QuorumId) -> u64 {
        let log = self.replicas.get(&quorum).and_then(|replica| replica.log.open());
        log.map_or(0, |log| log.active.allocated.saturating_sub(log.active.position))
    }

    /// Allocates space for at least `bytes` more in this quorum's log, frame headers (64 bytes an entry) included.
    /// After `DiskFull` everything is as it was.
    pub fn ensure_room(&mut self, quorum: QuorumId, bytes: u64) -> Result<(), PersistError> {
        self.guarded(|store| store.open_log(quorum).and_then(|()| store.allocate_active(quorum, bytes)))
    }

    /// Sets whether segments get more space than they need now, which is the default. Switch it off while the disk is
    /// nearly full, so that one replica does not take the space that others need.
    pub fn set_allocates_ahead(&mut self, allocates_ahead: bool) {
        self.allocates_ahead = allocates_ahead;
    }

    /// Does what rounds have put off: writes index points and synced indexes, without a sync, and moves directories of
    /// deleted replicas that a full disk has kept in place. Frees the tails in memory, and has a checkpoint follow. Call it after
    /// about a second without a round.
    ///
    /// Returns false if the disk is still too full for some of it. Call again later then.
    pub fn idle(&mut self) -> Result<bool, PersistError> {
        self.guarded(|store| {
            store.move_deleted_replicas()?;
            store.write_waiting_points()?;
            store.shrink_tails(0);
            store.relieve_journal();
            let is_recorded = store.record_synced_indexes(Vec::from_iter(store.unrecorded_synced.clone()))?;
            Ok(is_recorded && store.directories_to_move.is_empty())
        })
    }

    /// Writes the synced indexes of these quorums to the state log, without a sync. False: the disk is full.
    pub(crate) fn record_synced_indexes(&mut self, mut quorums: Vec<QuorumId>) -> Result<bool, PersistError> {
        quorums.retain(|quorum| self.unrecorded_synced.contains(quorum));
        if quorums.is_empty() {
            return Ok(true);
        }
        match self.allocate_state_bytes(64 * (1 + quorums.len() as u64)) {
            Err(PersistError::DiskFull { .. }) => return Ok(false),
            other => other?,
        }
        let mut block = StateBlock::default();
        for quorum in quorums {
            self.unrecorded_synced.remove(&quorum);
            let replica = self.replicas.get_mut(&quorum);
            block.synced_indexes.extend(replica.and_then(|replica| replica.take_synced_index()));
        }
        if !block.synced_indexes.is_empty() {
            self.state_log.append(&block)?;
        }
        Ok(true)
    }

    /// Their space was allocated with that of their frames.
    fn write_waiting_points(&mut self) -> Result<(), PersistError> {
        for quorum in std::mem::take(&mut self.unindexed) {
            if let Some(log) = self.replicas.get_mut(&quorum).and_then(|replica| replica.log.open_mut()) {
                log.active
                    .write_points()
                    .map_err(crate::write::allocate::failed("write to the index in", &log.dir))?;
            }
        }
        Ok(())
    }

    /// Closes the store after emptying the journal, and writing and syncing the synced indexes.
    pub fn close(mut self) -> Result<(), PersistError> {
        self.guarded(ShardStore::close_journal)?;
        self.idle()?;
        self.guarded(|store| Ok(store.state_log.sync()?))
    }

    /// Runs an operation, unless an earlier one has failed. A full disk does not count as a failure.
    pub(crate) fn guarded<T>(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<T, PersistError>,
    ) -> Result<T, PersistError> {
        if self.failed {
            return Err(PersistError::Failed);
        }
        // Set first, so that the store also counts as failed after a panic in `act`.
        self.failed = true;
        let result = act(self);
        self.failed = matches!(result, Err(PersistError::Io { .. } | PersistError::Failed));
        result
    }

    /// The replica that a write is for. Panics if the store does not have it.
    pub(crate) fn replica(&self, write: &ReplicaWrite) -> &Replica<D> {
        let replica = self.replicas.get(&write.quorum);
        let found = replica.filter(|replica| replica.state.replica == write.replica);
        found.unwrap_or_else(|| panic!("replica {} of quorum {} is not here", write.replica, write.quorum))
    }

    /// The replica that a write is for, to be changed. Panics if the store does not have it.
    pub(crate) fn replica_mut(&mut self, write: &ReplicaWrite) -> &mut Replica<D> {
        let replica = self.replicas.get_mut(&write.quorum);
        let found = replica.filter(|replica| replica.state.replica == write.replica);
        found.unwrap_or_else(|| panic!("replica {} of quorum {} is not here", write.replica, write.quorum))
    }

    /// The synced indexes that the state log does not have yet. The caller must write them there.
    pub(crate) fn take_synced_indexes(&mut self) -> Vec<SyncedIndex> {
        let mut due = Vec::new();
        for quorum in std::mem::take(&mut self.unrecorded_synced) {
            due.extend(self.replicas.get_mut(&quorum).and_then(|replica| replica.take_synced_index()));
        }
        due
    }

    /// Replaces a state log that has grown too large by a new one that holds only the newest records. The old file
    /// is deleted once the new one is durable. If a full disk has no room for a new file, the old one keeps growing.
    pub(crate) fn shrink_state_log(&mut self) -> Result<(), PersistError> {
        if !self.state_log.is_overgrown(self.options.state_log_size_bytes_max) {
            return Ok(());
        }
        let file_set = StateLogSet { shards: self.options.shards, number: self.state_set };
        let journal = self.journal.open().map(Journal::mark);
        let mut block = StateBlock { file_set: Some(file_set), journal, ..StateBlock::default() };
        for replica in self.replicas.values() {
            block.records.push(replica.state.clone());
            block.synced_indexes.extend(replica.synced_index());
        }
        let dir = paths::state_dir(self.shard());
        let new = StateLog::create(&self.disk, self.shard(), self.state_log.generation() + 1);
        let mut new = match new {
            Err(error) if is_full(&error.source) => return Ok(()),
            other => other?,
        };
        match new.ensure_room(block.encoded_bytes()) {
            Err(error) if is_full(&error.source) => {
                return self.remove_state_log(&new);
            }
            other => other?,
        }
        new.begin(&block)?;
        self.disk.sync_dir(&dir).map_err(failed("sync", &dir))?;
        let old = std::mem::replace(&mut self.state_log, new);
        self.take_synced_indexes(); // the new file has all of them
        self.remove_state_log(&old)?;
        self.disk.sync_dir(&dir).map_err(failed("sync", &dir))
    }

    fn remove_state_log(&self, log: &StateLog<D::File>) -> Result<(), PersistError> {
        log.paths().iter().try_for_each(|path| self.disk.unlink(path).map_err(failed("remove", path)))
    }
}

/// How bad a replica's health is. A damaged replica can heal, but only a repair improves a lost one.
pub(crate) fn severity(health: ReplicaHealth) -> u8 {
    match health {
        ReplicaHealth::Sound => 0,
        ReplicaHealth::Damaged => 1,
        ReplicaHealth::Lost(_) => 2,
        ReplicaHealth::Deleted => 3,
    }
}
