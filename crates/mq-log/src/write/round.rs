//! A round: writes of one or more turns of the engine, made durable together. The steps, in this order:
//!
//! 1. Allocate space for everything (`allocate`). If the disk is full, the round ends here, and no log has changed.
//! 2. Write the data of all replicas: frames, headers of new segments, snapshots. Small appends go to the `journal`.
//! 3. Sync that data. Most rounds change no state record. They skip steps 4 and 6, and take one sync for the journal
//!    and one for each segment written to.
//! 4. Write the state records of the replicas that changed to both copies of the state log, and sync them. **A state
//!    record is written only after everything it names is durable.**
//! 5. Let readers of the log read what is durable now. Consumers see records only once they are committed.
//! 6. Move the files that no state record names any more to `deleting/`. **No file is moved or deleted before the state
//!    record that no longer names it is durable.**
//!
//! An error after step 1 is final, since what the disk holds is uncertain then.

use crate::deletion::DeletingItem;
use crate::format::paths::{self, ReplicaFile};
use crate::format::segment_header::SegmentHeader;
use crate::format::snapshot;
use crate::format::state_record::{ReplicaState, StateBlock};
use crate::log::Log;
use crate::log::closed_log::LogSlot;
use crate::log::segment::{self, Segment};
use crate::shard_store::{PersistError, Replica, RoundReport, ShardStore, severity};
use crate::write::allocate::{AllocatedWrite, SegmentFiles, failed, is_full};
use crate::write::cached_tail;
use crate::write::state_change::{change_membership, check_vote, has_only_entries};
use crate::write::sync_plan::SyncPlan;
use crate::write::write_plan::NewSegment;
use crate::{Disk, DiskFile};
use mq_types::QuorumId;
use mq_types::persist::{ReplicaHealth, ReplicaWrite, Snapshot, Vote};
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The work that remains in a round after the data was written.
struct PendingRound<F> {
    to_sync: SyncPlan<F>,
    /// How many segments get entries.
    logs_count: usize,
    /// Quorums whose replica has other segments or another log start now.
    changed: BTreeSet<QuorumId>,
    /// Files that the next state records no longer list.
    unlisted: Vec<(PathBuf, DeletingItem)>,
    /// Quorums whose replica is deleted.
    deleted: Vec<QuorumId>,
    /// Ranges of newly sealed segments that are in the page cache.
    cached: Vec<(PathBuf, F, Range<u64>)>,
}

impl<F: DiskFile> PendingRound<F> {
    /// Deletes the files of these segments at the end of the round.
    fn drop_segments(&mut self, write: &ReplicaWrite, segments: &[Arc<Segment<F>>]) {
        for segment in segments {
            let (first_index, number) = (segment.first_index(), segment.number);
            self.drop_file(write, ReplicaFile::Segment { first_index, number });
            self.drop_file(write, ReplicaFile::Index { first_index, number });
        }
    }

    fn drop_file(&mut self, write: &ReplicaWrite, file: ReplicaFile) {
        let (quorum, replica) = (write.quorum, write.replica);
        let path = paths::replica_dir(quorum, replica).join(file.name());
        self.unlisted.push((path, DeletingItem { quorum, replica, file: Some(file) }));
    }
}

impl<D: Disk> ShardStore<D> {
    /// Carries out steps 2 to 6 of a round for which all space is allocated.
    pub(crate) fn execute_round(
        &mut self,
        round: Vec<AllocatedWrite<D::File>>,
        report: &mut RoundReport,
    ) -> Result<(), PersistError> {
        let mut pending = PendingRound {
            to_sync: SyncPlan::new(),
            logs_count: round.iter().filter(|it| !it.write.entries.is_empty() && !it.is_journaled).count(),
            changed: BTreeSet::new(),
            unlisted: Vec::new(),
            deleted: Vec::new(),
            cached: Vec::new(),
        };
        let mut writes = Vec::with_capacity(round.len());
        for allocated in round {
            writes.push(self.write_data(allocated, &mut pending, report)?);
        }
        if let Some(journal) = self.journal.open_mut().filter(|_| report.journaled_count > 0) {
            report.written_bytes += journal.write_block().map_err(failed("write to", &journal.path))?;
            pending.to_sync.add_file(journal.path.clone(), journal.file.clone());
        }
        let to_sync = std::mem::replace(&mut pending.to_sync, SyncPlan::new());
        report.file_system_syncs += u32::from(to_sync.syncs_file_system(&self.disk));
        report.syncs += to_sync.run(&self.disk)?;

        let mut records = Vec::new();
        for write in &writes {
            records.extend(self.next_state_record(write, &mut pending));
        }
        if !records.is_empty() {
            let synced_indexes = self.take_synced_indexes();
            let block = StateBlock { records, synced_indexes, ..StateBlock::default() };
            report.written_bytes += self.state_log.append(&block)?;
            self.state_log.sync()?;
            report.syncs += 2;
            for record in block.records {
                let replica = self.replicas.get_mut(&record.quorum).expect("its record was just made");
                replica.state = record;
            }
        }
        for write in &writes {
            self.extend_tail(write.quorum, &write.entries, pending.changed.contains(&write.quorum));
            self.update_readers(write.quorum, &pending, report);
        }
        for (path, file, range) in std::mem::take(&mut pending.cached) {
            self.cached_tail.push(path, file, range);
        }
        report.has_files_to_delete = self.remove_unlisted(pending)?;
        self.shrink_state_log()
    }

    /// Step 2 for one replica. Returns the write for the later steps, without its `create`.
    fn write_data(
        &mut self,
        allocated: AllocatedWrite<D::File>,
        pending: &mut PendingRound<D::File>,
        report: &mut RoundReport,
    ) -> Result<ReplicaWrite, PersistError> {
        if allocated.is_journaled {
            self.write_to_journal(&allocated.write, report)?;
            return Ok(allocated.write);
        }
        let AllocatedWrite { mut write, first_segment, segment_writes, snapshot: snapshot_file, .. } =
            allocated;
        let dir = paths::replica_dir(write.quorum, write.replica);
        if let Some(files) = first_segment {
            self.create_replica(&mut write, files, pending)?;
            report.written_bytes += crate::format::segment_header::size_bytes(1);
        }
        self.set_segment_size(&write);
        if write.install.is_none() {
            self.raise_commit(&write);
        }
        for (segment_write, files) in segment_writes {
            if let (Some(new_segment), Some(files)) = (&segment_write.new_segment, files) {
                report.written_bytes += self.roll(&write, new_segment, files, pending)?;
                self.raise_commit(&write);
            }
            let entries = &write.entries[segment_write.entries];
            if entries.is_empty() {
                continue;
            }
            self.unrecorded_synced.insert(write.quorum);
            let log = log_of(&mut self.replicas, write.quorum);
            let path = log.active_path();
            let hints = log.write_hints(&self.options, pending.logs_count, self.allocates_ahead);
            self.unindexed.extend(hints.syncs_file_system.then_some(write.quorum));
            report.written_bytes += log.append(entries, hints).map_err(failed("write to", &path))?;
            pending.to_sync.add_file(path, log.active.file.clone());
        }
        // A log can do without a tail that the journal loses, but not if its state record depends on that tail.
        let records_effects = write.snapshot.is_some() || write.membership.is_some() || write.trim.is_some();
        if write.delete || write.health.is_some() || (records_effects && self.receipts.is_some()) {
            self.leave_journal(&write, pending)?;
        }
        if let (Some(swap), Some(log)) = (&write.swap, self.replica_mut(&write).log.open_mut()) {
            pending.drop_segments(&write, &log.swap(swap));
            pending.changed.insert(write.quorum);
            pending.to_sync.add_directory(dir.clone()); // the compactor has synced the files, but not their names
        }
        if let (Some(file), Some(snapshot)) = (snapshot_file, &write.snapshot) {
            let path = dir.join(ReplicaFile::Snapshot { index: snapshot.index }.name());
            snapshot::write(&file, write.quorum, write.replica, snapshot)
                .map_err(failed("write to", &path))?;
            report.written_bytes += snapshot::file_bytes(snapshot);
            if !mq_types::planted!("snapshot_not_synced") {
                pending.to_sync.add_file(path, file);
            }
            pending.to_sync.add_directory(dir);
        }
        Ok(write)
    }

    /// Step 2 for a small append.
    fn write_to_journal(
        &mut self,
        write: &ReplicaWrite,
        report: &mut RoundReport,
    ) -> Result<(), PersistError> {
        self.set_segment_size(write);
        self.raise_commit(write);
        self.unrecorded_synced.insert(write.quorum);
        self.unindexed.insert(write.quorum);

        let journal = self.journal.open_mut().expect("the write was chosen for it");
        let log = log_of(&mut self.replicas, write.quorum);
        let appended = log.append_to_journal(&write.entries, journal);
        report.written_bytes += appended.map_err(failed("write to the index in", &log.dir))?;
        report.journaled_count += 1;
        Ok(())
    }

    /// Leaves no work for checkpoints with this log, which may be lost or deleted after the round.
    fn leave_journal(
        &mut self,
        write: &ReplicaWrite,
        pending: &mut PendingRound<D::File>,
    ) -> Result<(), PersistError> {
        let Some(log) = self.replica_mut(write).log.open_mut() else { return Ok(()) };
        let Some(unwritten) = &log.active.unwritten else { return Ok(()) };
        if write.delete && !write.quarantine {
            unwritten.close();
            return Ok(());
        }
        let path = log.active_path();
        log.active.catch_up().map_err(failed("write to", &path))?;
        pending.to_sync.add_file(path, log.active.file.clone());
        Ok(())
    }

    fn set_segment_size(&mut self, write: &ReplicaWrite) {
        if let Some(size) = write.segment_size_bytes_max
            && let Some(log) = self.replica_mut(write).log.open_mut()
        {
            log.segment_size_bytes_max = size;
        }
    }

    /// Creates a replica. It counts once a state record lists it.
    fn create_replica(
        &mut self,
        write: &mut ReplicaWrite,
        files: SegmentFiles<D::File>,
        pending: &mut PendingRound<D::File>,
    ) -> Result<(), PersistError> {
        let create = write.create.take().expect("files were allocated for it");
        let dir = paths::replica_dir(write.quorum, write.replica);
        let header =
            SegmentHeader::of_new_replica(write.quorum, write.replica, &create.start, self.salts.draw());
        let path = segment::segment_path(&dir, create.start.prev_index.next(), header.number);
        let file = files.file.clone();
        let mut log = Log::create(
            self.disk.clone(),
            &header,
            (files.file, files.index_file),
            files.allocated,
            &self.options,
        )
        .map_err(failed("write to", &path))?;
        log.start = create.start;
        pending.to_sync.add_file(path, file);
        pending.to_sync.add_directory(dir);
        pending.to_sync.add_directory(PathBuf::from(paths::QUORUMS));
        pending.changed.insert(write.quorum);
        write.snapshot = write.snapshot.take().or(create.snapshot);
        let state = ReplicaState {
            quorum: write.quorum,
            replica: write.replica,
            version: 0,
            vote: Vote { term: create.start.prev_term, voted_for: None },
            accepted: create.accepted,
            health: ReplicaHealth::Sound,
            start: create.start,
            membership: create.membership,
            members_are_ahead: false,
            is_quarantined: false,
            lost_tail_term: None,
            segments: Vec::new(),
            snapshot_index: None,
            compaction: Default::default(),
        };
        let durable_log = log.durable_log.clone();
        let mut replica =
            Replica { state, log: LogSlot::Open(Box::new(log)), durable_log, recorded_synced: None };
        replica.recorded_synced = replica.synced_index();
        self.replicas.insert(write.quorum, Box::new(replica));
        self.open_logs.add(write.quorum);
        Ok(())
    }

    fn raise_commit(&mut self, write: &ReplicaWrite) {
        if let Some(log) = self.replica_mut(write).log.open_mut().filter(|log| log.commit < write.commit) {
            log.commit = write.commit;
            self.unrecorded_synced.insert(write.quorum);
        }
    }

    fn roll(
        &mut self,
        write: &ReplicaWrite,
        new_segment: &NewSegment,
        files: SegmentFiles<D::File>,
        pending: &mut PendingRound<D::File>,
    ) -> Result<u64, PersistError> {
        let salt = self.salts.draw();
        let log = log_of(&mut self.replicas, write.quorum);
        let dir = log.dir.clone();
        let path = segment::segment_path(&dir, new_segment.previous.index.next(), new_segment.number);
        let new_file = files.file.clone();
        let sealed = log
            .roll(new_segment, (files.file, files.index_file), files.allocated, salt)
            .map_err(failed("write to", &path))?;
        pending.cached.extend(sealed.cached.map(|(file, range)| (sealed.path.clone(), file, range)));
        pending.to_sync.add_file(sealed.path, sealed.file);
        pending.to_sync.add_file(sealed.index_path, sealed.index_file);
        pending.to_sync.add_file(path, new_file);
        pending.to_sync.add_directory(dir.clone());
        pending.changed.insert(write.quorum);
        pending.drop_segments(write, &sealed.dropped);
        Ok(log.active.frames_at)
    }

    /// The replica's next state record; `None` if nothing in it changed. Everything that the record names is durable
    /// now.
    fn next_state_record(
        &mut self,
        write: &ReplicaWrite,
        pending: &mut PendingRound<D::File>,
    ) -> Option<ReplicaState> {
        let replica = self.replica_mut(write);
        if let Some(log) = replica.log.open_mut() {
            log.synced = log.last_index();
            assert!(log.commit <= log.synced, "commit {} beyond the last index {}", log.commit, log.synced);
        }
        if !pending.changed.contains(&write.quorum) && has_only_entries(write) {
            return None;
        }
        let mut next = replica.state.clone();
        if let Some(log) = replica.log.open_mut() {
            if let Some(trim) = write.trim {
                pending.drop_segments(write, &log.trim(trim, write.plausible_time_ms_max));
            }
            if let Some(below) = write.evict {
                pending.drop_segments(write, &log.evict(below, write.plausible_time_ms_max));
            }
            if log.start != next.start {
                pending.changed.insert(write.quorum);
            }
            next.start = log.start;
            if pending.changed.contains(&write.quorum) {
                next.segments = log.segment_states();
            }
        }
        if let Some(vote) = write.vote {
            check_vote(&next.vote, &vote);
            next.vote = vote;
        }
        change_membership(&mut next, write);
        change_snapshot(&mut next, write, pending);
        next.compaction = write.compaction.unwrap_or(next.compaction);
        next.accepted |= write.accept;
        if write.delete {
            pending.deleted.push(write.quorum);
            next.is_quarantined = write.quarantine;
        }
        let health = if write.delete { Some(ReplicaHealth::Deleted) } else { write.health };
        if let Some(health) = health {
            let is_healed = (next.health, health) == (ReplicaHealth::Damaged, ReplicaHealth::Sound);
            assert!(
                is_healed || severity(health) >= severity(next.health),
                "{health:?} after {:?}",
                next.health
            );
            next.health = health;
        }
        if next == replica.state {
            return None;
        }
        next.version += u64::from(!mq_types::planted!("record_version_not_raised"));
        Some(next)
    }

    /// Step 5 for one replica.
    fn update_readers(
        &mut self,
        quorum: QuorumId,
        pending: &PendingRound<D::File>,
        report: &mut RoundReport,
    ) {
        let Some(replica) = self.replicas.get_mut(&quorum) else { return };
        let is_lost = matches!(replica.state.health, ReplicaHealth::Lost(_));
        if let Some(log) = replica.log.open_mut() {
            let is_changed = pending.changed.contains(&quorum);
            let is_deleted = replica.state.health == ReplicaHealth::Deleted;
            log.update_readers(is_changed, is_deleted, replica.state.snapshot_index);
            if let Some((file, range)) = log.active.take_cached_range(cached_tail::RANGE_BYTES_MIN) {
                self.cached_tail.push(log.active_path(), file, range);
            }
            if is_changed {
                report.changed.push((quorum, log.status()));
            }
        } else if replica.state.health == ReplicaHealth::Deleted {
            let mut durable_log =
                replica.durable_log.write().unwrap_or_else(std::sync::PoisonError::into_inner);
            durable_log.is_deleted = true;
        }
        if is_lost {
            // Nothing is written to a lost log any more. Readers can still read it.
            replica.log = LogSlot::Lost;
        }
    }

    /// Step 6. Returns whether `deleting/` has new files.
    fn remove_unlisted(&mut self, pending: PendingRound<D::File>) -> Result<bool, PersistError> {
        let mut has_files_to_delete = !pending.deleted.is_empty();
        if !pending.unlisted.is_empty() {
            // A deleted file's space is freed when its last handle is closed, which can take long. Close these
            // handles now, so that it does not happen on this thread.
            let unlisted: BTreeSet<&Path> = pending.unlisted.iter().map(|(path, _)| path.as_path()).collect();
            self.cached_tail.forget(|path| unlisted.contains(path));
        }
        for (path, item) in pending.unlisted {
            has_files_to_delete |= self.remove_file(&path, item).map_err(failed("remove", &path))?;
        }
        let has_deleted = !pending.deleted.is_empty();
        for quorum in pending.deleted {
            let replica = self.replicas.remove(&quorum).expect("its record was just written");
            self.unrecorded_synced.remove(&quorum);
            if let Some(receipts) = &mut self.receipts {
                receipts.forget(quorum);
            }
            let dir = paths::replica_dir(replica.state.quorum, replica.state.replica);
            self.cached_tail.forget(|path| path.starts_with(&dir));
            self.directories_to_move.insert((quorum, replica.state.replica), replica.state.is_quarantined);
        }
        if has_deleted {
            self.forget_deleted_tails();
        }
        self.move_deleted_replicas()?;
        Ok(has_files_to_delete)
    }

    /// Moves a file to `deleting/`, or deletes it at once if the disk is nearly full. Returns whether it was moved. A
    /// missing file is no error, since an index may be missing.
    fn remove_file(&self, path: &Path, item: DeletingItem) -> std::io::Result<bool> {
        let delete = || self.disk.unlink(path).map(|()| false);
        let removed = match self.allocates_ahead {
            true => match self.disk.rename(path, &paths::deleting_path(item)) {
                Err(error) if is_full(&error) => delete(),
                other => other.map(|()| true),
            },
            // All writers wait for space on a disk that is nearly full, so delete the file at once.
            false => delete(),
        };
        match removed {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
            other => other,
        }
    }
}

fn log_of<D: Disk>(
    replicas: &mut std::collections::BTreeMap<QuorumId, Box<Replica<D>>>,
    quorum: QuorumId,
) -> &mut Log<D> {
    replicas
        .get_mut(&quorum)
        .and_then(|replica| replica.log.open_mut())
        .expect("the round's plan has entries for this log")
}

fn change_snapshot<F: DiskFile>(
    next: &mut ReplicaState,
    write: &ReplicaWrite,
    pending: &mut PendingRound<F>,
) {
    let index = match (&write.snapshot, &write.install) {
        (Some(Snapshot { index, .. }), _) => Some(*index),
        // The snapshot belongs to the log that the install snapshot has replaced.
        (None, Some(_)) => None,
        (None, None) => next.snapshot_index,
    };
    if index != next.snapshot_index {
        if let Some(index) = next.snapshot_index {
            pending.drop_file(write, ReplicaFile::Snapshot { index });
        }
        next.snapshot_index = index;
    }
}
