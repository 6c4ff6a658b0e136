//! A shard with many logs closes those that are not being written. A closed log has no files and little memory.
//!
//! Nothing changes on the disk. Readers open the files of the newest segment for each read, as those of a sealed one, and
//! the next write opens the log again.

use crate::damage::file_checks::{changed_by_others, is_gone};
use crate::format::paths;
use crate::format::state_record::ReplicaState;
use crate::journal::SegmentId;
use crate::log::Log;
use crate::log::active_segment::{ActiveSegment, ClosedSegment};
use crate::read::durable_log::DurableLog;
use crate::shard_store::{PersistError, Replica, ShardStore};
use crate::write::allocate::failed;
use crate::{Disk, DiskFile, Options};
use mq_types::{Index, QuorumId, SegmentNumber};
use std::collections::VecDeque;
use std::sync::{Arc, PoisonError, RwLock};

/// A log is closed when it has not been written for one to two times this long, in ms.
const UNUSED_MS: u64 = 2_500;
/// How many logs are looked at in one call, since the shard waits meanwhile.
const LOOKS_AT_ONCE_MAX: usize = 512;

/// The log of a replica in a store.
#[derive(Debug)]
pub(crate) enum LogSlot<D: Disk> {
    Open(Box<Log<D>>),
    Closed(Box<ClosedLog<D::File>>),
    /// Nothing is written to the log of a lost replica.
    Lost,
}

/// The fields of a [`Log`] that its readers' [`DurableLog`] lacks.
#[derive(Debug)]
pub(crate) struct ClosedLog<F> {
    active: ClosedSegment<F>,
    commit: Index,
    next_number: u64,
    segment_size_bytes_max: u64,
}

/// The open logs of a store, each with the time at which it is looked at next; the earliest first.
#[derive(Debug, Default)]
pub(crate) struct OpenLogs {
    due: VecDeque<(u64, QuorumId)>,
    /// The time of the last look.
    now_ms: u64,
}

impl OpenLogs {
    pub(crate) fn add(&mut self, quorum: QuorumId) {
        self.due.push_back((self.now_ms + UNUSED_MS, quorum));
    }

    fn pop_due(&mut self, kept_count: usize) -> Option<QuorumId> {
        let is_crowded = self.due.len() > kept_count;
        let (_, quorum) = self.due.pop_front_if(|(due_ms, _)| is_crowded && *due_ms <= self.now_ms)?;
        Some(quorum)
    }
}

impl<D: Disk> LogSlot<D> {
    pub(crate) fn open(&self) -> Option<&Log<D>> {
        if let LogSlot::Open(log) = self { Some(log) } else { None }
    }

    pub(crate) fn open_mut(&mut self) -> Option<&mut Log<D>> {
        if let LogSlot::Open(log) = self { Some(log) } else { None }
    }

    /// The newest segment, its last durable index, and the commit index up to there; `None`: the replica is lost.
    pub(crate) fn synced(&self) -> Option<(SegmentNumber, Index, Index)> {
        match self {
            LogSlot::Open(log) => Some((log.active.number, log.synced, log.commit.min(log.synced))),
            LogSlot::Closed(log) => Some((log.active.number, log.active.last.index, log.commit)),
            LogSlot::Lost => None,
        }
    }

    /// Closes an open log. Its files must have all its frames and index points.
    pub(crate) fn close(&mut self) {
        *self = match std::mem::replace(self, LogSlot::Lost) {
            LogSlot::Open(log) => LogSlot::Closed(Box::new(ClosedLog::of(*log))),
            other => other,
        };
    }
}

impl<F: DiskFile> ClosedLog<F> {
    fn of<D: Disk<File = F>>(log: Log<D>) -> ClosedLog<F> {
        let Log { active, mut term_history, commit, synced, next_number, segment_size_bytes_max, .. } = log;
        assert_eq!(synced, active.last.index, "the log of quorum {} is closed during a round", log.quorum);
        let (active, for_readers) = active.close();
        term_history.shrink_to_fit();

        let mut durable_log = log.durable_log.write().unwrap_or_else(PoisonError::into_inner);
        *durable_log.segments.last_mut().expect("a log has an active segment") = Arc::new(for_readers);
        durable_log.term_history = term_history;
        ClosedLog { active, commit, next_number, segment_size_bytes_max }
    }

    fn reopen<D: Disk<File = F>>(
        &self,
        disk: &D,
        state: &ReplicaState,
        shared: &Arc<RwLock<DurableLog<F>>>,
        options: &Options,
    ) -> Result<Log<D>, PersistError> {
        let dir = paths::replica_dir(state.quorum, state.replica);
        let durable_log = shared.read().unwrap_or_else(PoisonError::into_inner);
        let (newest, sealed) = durable_log.segments.split_last().expect("a log has an active segment");
        let open = |path: &std::path::Path| match disk.open(path) {
            Err(error) if is_gone(&error) => Err(changed_by_others(path, "deleted or moved")),
            other => other.map_err(failed("open", path)),
        };
        let path = newest.path(&dir);
        let file = open(&path)?;
        if file.len_bytes().map_err(failed("read", &path))? < newest.end.position {
            return Err(changed_by_others(&path, "replaced or shortened"));
        }
        let index_file = open(&newest.index_path(&dir))?;
        Ok(Log {
            disk: disk.clone(),
            dir,
            quorum: state.quorum,
            replica: state.replica,
            start: durable_log.start,
            sealed: sealed.to_vec(),
            active: ActiveSegment::reopen(&self.active, newest, file, index_file),
            term_history: durable_log.term_history.clone(),
            commit: self.commit,
            synced: newest.end.last_index,
            next_number: self.next_number,
            swaps_count: durable_log.swaps_count,
            segment_size_bytes_max: self.segment_size_bytes_max,
            index_interval_bytes: options.index_interval_bytes,
            unread_bytes: u64::MAX,
            was_written: false,
            durable_log: Arc::clone(shared),
        })
    }
}

impl<D: Disk> ShardStore<D> {
    /// Closes some logs that have not been written for a few seconds, unless few are open. To be called between rounds.
    ///
    /// # Errors
    /// A write has failed.
    pub fn close_unused_logs(&mut self, now_ms: u64) -> Result<(), PersistError> {
        self.open_logs.now_ms = now_ms;
        let mut closed = Vec::new();
        for _ in 0..LOOKS_AT_ONCE_MAX {
            let Some(quorum) = self.open_logs.pop_due(self.options.open_logs_kept_count) else { break };
            if self.guarded(|store| store.close_if_unused(quorum))? {
                closed.push(quorum);
            }
        }
        if !closed.is_empty() {
            // The shard may never be idle, and the next recovery is quicker with them.
            self.guarded(|store| store.record_synced_indexes(closed))?;
        }
        Ok(())
    }

    /// Whether this quorum's replica has a log that is closed.
    pub fn is_closed(&self, quorum: QuorumId) -> bool {
        self.replicas.get(&quorum).is_some_and(|replica| matches!(replica.log, LogSlot::Closed(_)))
    }

    /// Returns whether the log was closed.
    fn close_if_unused(&mut self, quorum: QuorumId) -> Result<bool, PersistError> {
        let Some(replica) = self.replicas.get_mut(&quorum) else { return Ok(false) };
        let Some(log) = replica.log.open_mut() else { return Ok(false) };
        let segment = SegmentId { quorum, replica: log.replica, number: log.active.number };
        let awaits_checkpoint = log.active.unwritten.is_some()
            && self.journal.open().is_some_and(|journal| journal.may_hold(segment))
            && !mq_types::planted!("log_closed_before_checkpoint");
        if std::mem::take(&mut log.was_written) || awaits_checkpoint {
            self.open_logs.add(quorum);
            return Ok(false);
        }
        log.active.write_points().map_err(failed("write to the index in", &log.dir))?;
        self.unindexed.remove(&quorum);
        replica.log.close();
        Ok(true)
    }

    /// Opens this quorum's log for a write, if it is closed.
    pub(crate) fn open_log(&mut self, quorum: QuorumId) -> Result<(), PersistError> {
        let Some(replica) = self.replicas.get_mut(&quorum) else { return Ok(()) };
        let Replica { state, log, durable_log, .. } = &mut **replica;
        if let LogSlot::Closed(closed) = log {
            *log = LogSlot::Open(Box::new(closed.reopen(&self.disk, state, durable_log, &self.options)?));
            self.open_logs.add(quorum);
        }
        if let Some(log) = log.open_mut() {
            log.was_written = true;
        }
        Ok(())
    }
}
