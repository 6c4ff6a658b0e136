//! The first step of a round: plans all writes and allocates disk space for them, so that a full disk is noticed before
//! anything is written.
//!
//! Readers and recovery see nothing of this step. If the disk is full, the new files are removed again.

use crate::format::paths::{self, ReplicaFile};
use crate::format::{snapshot, sparse_index};
use crate::log::segment;
use crate::shard_store::{PersistError, ShardStore};
use crate::write::write_plan::SegmentWrite;
use crate::{Disk, DiskFile, Options};
use mq_types::persist::{ReplicaWrite, TrimPoint};
use mq_types::{Index, QuorumId, SegmentNumber};
use std::cell::LazyCell;
use std::io;
use std::path::{Path, PathBuf};

/// The least number of bytes that are allocated ahead for a segment.
const STEP_BYTES_MIN: u64 = 64 << 10;
/// All that a segment gets while it is no larger than this. Many partitions never hold more than a few entries.
const FIRST_BLOCK_BYTES: u64 = 4 << 10;

/// Estimates for the state log, in bytes: a state record without its lists, a segment and a member in these lists, and
/// a synced index.
const STATE_RECORD_BYTES: usize = 1024;
const LISTED_SEGMENT_BYTES: usize = 128;
const LISTED_MEMBER_BYTES: usize = 16;
const SYNCED_INDEX_BYTES: usize = 64;

/// The empty files of a new segment, and the number of bytes allocated for it.
pub(crate) struct SegmentFiles<F> {
    pub(crate) file: F,
    pub(crate) index_file: F,
    pub(crate) allocated: u64,
}

/// A write, with the files that were created for it.
pub(crate) struct AllocatedWrite<F> {
    pub(crate) write: ReplicaWrite,
    /// The files of a new replica's first segment.
    pub(crate) first_segment: Option<SegmentFiles<F>>,
    pub(crate) segment_writes: Vec<(SegmentWrite, Option<SegmentFiles<F>>)>,
    pub(crate) snapshot: Option<F>,
    /// Whether the entries go to the journal. Their space in the segment is allocated all the same, for the checkpoint.
    pub(crate) is_journaled: bool,
}

/// The files and directories created for a round. They are removed again if the disk is full.
#[derive(Default)]
struct CreatedPaths {
    files: Vec<PathBuf>,
    directories: Vec<PathBuf>,
}

impl CreatedPaths {
    fn remove_all<D: Disk>(self, disk: &D) -> Result<(), PersistError> {
        for path in self.files.iter().rev() {
            disk.unlink(path).map_err(failed("remove", path))?;
        }
        for path in self.directories.iter().rev() {
            disk.remove_dir(path).map_err(failed("remove", path))?;
        }
        Ok(())
    }
}

/// How many bytes to allocate for a segment that will end at `needed`. With `allocates_ahead`, more than needed: that
/// saves calls later, but must not be done while the disk is nearly full.
fn bytes_to_allocate(needed: u64, options: &Options, allocates_ahead: bool) -> u64 {
    let step_max = options.preallocate_step_bytes;
    let ahead = needed + needed.clamp(STEP_BYTES_MIN.min(step_max), step_max);
    match allocates_ahead {
        true if needed <= FIRST_BLOCK_BYTES => ahead.min(FIRST_BLOCK_BYTES),
        true => ahead,
        false => needed,
    }
}

pub(crate) fn failed<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> PersistError + 'a {
    move |source| PersistError::Io { action, path: path.to_owned(), source }
}

/// Turns the error of an allocation into `DiskFull` if the disk is full. The store stays usable after that error, and
/// after no other.
pub(crate) fn full_or_failed(bytes: u64, path: &Path) -> impl FnOnce(io::Error) -> PersistError + '_ {
    move |source| match is_full(&source) {
        true => PersistError::DiskFull { bytes, path: path.to_owned() },
        false => PersistError::Io { action: "allocate space in", path: path.to_owned(), source },
    }
}

impl<D: Disk> ShardStore<D> {
    /// Plans a round and allocates its space. After `DiskFull` no log has changed.
    pub(crate) fn allocate(
        &mut self,
        writes: Vec<ReplicaWrite>,
    ) -> Result<Vec<AllocatedWrite<D::File>>, PersistError> {
        // The state log comes first: segments that allocate ahead might leave it no space.
        self.allocate_state_log(&writes, writes.len())?;
        let is_full = |result: &Result<_, _>| matches!(result, Err(PersistError::DiskFull { .. }));
        let allocates_ahead = self.allocates_ahead;
        let mut allocated = self.try_allocate(&writes, true);
        if is_full(&allocated) && allocates_ahead {
            // Space allocated ahead for one replica may be what another one lacks.
            self.allocates_ahead = false;
            allocated = self.try_allocate(&writes, true);
        }
        if is_full(&allocated) {
            // Rolling needs new files. The current segments may still have enough allocated space.
            allocated = self.try_allocate(&writes, false);
        }
        self.allocates_ahead = allocates_ahead;
        let with_write = |(allocated, write)| AllocatedWrite { write, ..allocated };
        Ok(allocated?.into_iter().zip(writes).map(with_write).collect())
    }

    fn try_allocate(
        &mut self,
        writes: &[ReplicaWrite],
        roll_full_segments: bool,
    ) -> Result<Vec<AllocatedWrite<D::File>>, PersistError> {
        let mut created = CreatedPaths::default();
        let mut allocated = Vec::with_capacity(writes.len());
        let outcome = writes.iter().try_for_each(|write| {
            allocated.push(self.allocate_write(write, roll_full_segments, &mut created)?);
            Ok(())
        });
        let allocated = outcome.and_then(|()| {
            let segments_written = allocated.iter().map(|write| write.segment_writes.len()).sum();
            self.allocate_state_log(writes, segments_written).map(|()| allocated)
        });
        if matches!(allocated, Err(PersistError::DiskFull { .. })) {
            created.remove_all(&self.disk)?;
        }
        allocated
    }

    fn allocate_write(
        &mut self,
        write: &ReplicaWrite,
        roll_full_segments: bool,
        created: &mut CreatedPaths,
    ) -> Result<AllocatedWrite<D::File>, PersistError> {
        // Most writes need no path.
        let dir = LazyCell::new(|| paths::replica_dir(write.quorum, write.replica));
        let mut allocated = AllocatedWrite {
            write: ReplicaWrite::new(write.quorum, write.replica),
            first_segment: None,
            segment_writes: Vec::new(),
            snapshot: None,
            is_journaled: false,
        };
        let snapshot;
        if let Some(create) = &write.create {
            assert!(!self.replicas.contains_key(&write.quorum), "quorum {} has a replica here", write.quorum);
            created.directories.push(dir.clone());
            self.disk.create_dir(&dir).map_err(|error| {
                created.directories.pop();
                full_or_failed(0, &dir)(error)
            })?;
            let bytes = create_bytes(&create.start, write);
            let first_index = create.start.prev_index.next();
            allocated.first_segment =
                Some(self.create_segment_files(&dir, first_index, SegmentNumber(1), bytes, created)?);
            allocated
                .segment_writes
                .push((SegmentWrite { new_segment: None, entries: 0..write.entries.len(), bytes }, None));
            snapshot = write.snapshot.as_ref().or(create.snapshot.as_ref());
        } else {
            snapshot = write.snapshot.as_ref();
            self.allocate_segment_writes(write, roll_full_segments, created, &mut allocated)?;
        }
        if let Some(snapshot) = snapshot
            && self.make_way_for_snapshot(write, &dir, snapshot.index)?
        {
            let path = dir.join(ReplicaFile::Snapshot { index: snapshot.index }.name());
            let file = self.disk.create(&path).map_err(full_or_failed(0, &path))?;
            created.files.push(path.clone());
            let bytes = snapshot::file_bytes(snapshot);
            file.allocate(bytes).map_err(full_or_failed(bytes, &path))?;
            allocated.snapshot = Some(file);
        }
        Ok(allocated)
    }

    /// Returns whether a snapshot with this index has to be written. The stored one with the same index stays, unless it
    /// is corrupt: then it is of no use, and is removed before its replacement is durable.
    fn make_way_for_snapshot(
        &self,
        write: &ReplicaWrite,
        dir: &Path,
        index: Index,
    ) -> Result<bool, PersistError> {
        if self.replicas.get(&write.quorum).and_then(|replica| replica.state.snapshot_index) != Some(index) {
            return Ok(true);
        }
        let path = dir.join(ReplicaFile::Snapshot { index }.name());
        if snapshot::verify(&self.disk, &path, write.quorum, write.replica, index)
            .map_err(failed("read", &path))?
        {
            return Ok(false);
        }
        match self.disk.unlink(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove", &path)(error)),
            _ => Ok(true),
        }
    }

    fn allocate_segment_writes(
        &mut self,
        write: &ReplicaWrite,
        roll_full_segments: bool,
        created: &mut CreatedPaths,
        allocated: &mut AllocatedWrite<D::File>,
    ) -> Result<(), PersistError> {
        let Some(log) = self.replica(write).log.open() else {
            assert!(is_allowed_when_lost(write), "replica {} is lost and writes no log", write.replica);
            return Ok(());
        };
        for segment_write in log.plan(write, roll_full_segments).map_err(failed("read", &log.dir))? {
            let files = match &segment_write.new_segment {
                None => {
                    self.allocate_active(write.quorum, segment_write.bytes)?;
                    None
                }
                Some(new_segment) => {
                    let first_index = new_segment.previous.index.next();
                    Some(self.create_segment_files(
                        &paths::replica_dir(write.quorum, write.replica),
                        first_index,
                        new_segment.number,
                        segment_write.bytes,
                        created,
                    )?)
                }
            };
            allocated.segment_writes.push((segment_write, files));
        }
        Ok(())
    }

    /// Allocates space for `bytes` more bytes in a quorum's active segment.
    pub(crate) fn allocate_active(&mut self, quorum: QuorumId, bytes: u64) -> Result<(), PersistError> {
        let log = self.replicas.get_mut(&quorum).and_then(|replica| replica.log.open_mut());
        let Some(log) = log else { return Ok(()) };
        let needed = log.active.position + bytes;
        if bytes > 0 && needed > log.active.allocated {
            let path = log.active_path();
            let active = &mut log.active;
            active.allocated =
                allocate_files(&active.file, &active.index_file, needed, &self.options, self.allocates_ahead)
                    .map_err(full_or_failed(bytes, &path))?;
        }
        Ok(())
    }

    fn create_segment_files(
        &self,
        dir: &Path,
        first_index: Index,
        number: SegmentNumber,
        bytes: u64,
        created: &mut CreatedPaths,
    ) -> Result<SegmentFiles<D::File>, PersistError> {
        let path = segment::segment_path(dir, first_index, number);
        let file = self.disk.create(&path).map_err(full_or_failed(bytes, &path))?;
        created.files.push(path.clone());
        let index_path = segment::index_path(dir, first_index, number);
        let index_file = self.disk.create(&index_path).map_err(full_or_failed(bytes, &index_path))?;
        created.files.push(index_path);
        let allocated = allocate_files(&file, &index_file, bytes, &self.options, self.allocates_ahead)
            .map_err(full_or_failed(bytes, &path))?;
        Ok(SegmentFiles { file, index_file, allocated })
    }

    /// Allocates space for `bytes` more bytes in the state log.
    pub(crate) fn allocate_state_bytes(&mut self, bytes: u64) -> Result<(), PersistError> {
        self.state_log.ensure_room(bytes).map_err(|error| full_or_failed(bytes, &error.path)(error.source))
    }

    /// Allocates space for the round's state records, by an estimate of their size. The records list up to
    /// `new_segments` more segments than the replicas have now.
    fn allocate_state_log(
        &mut self,
        writes: &[ReplicaWrite],
        new_segments: usize,
    ) -> Result<(), PersistError> {
        let new_members = |write: &ReplicaWrite| {
            let membership =
                write.membership.as_ref().or(write.install.as_ref().map(|(_, membership)| membership));
            let initial = write.create.as_ref().map(|create| &create.membership);
            membership.or(initial).map_or(0, |m| {
                m.voters.len() + m.learners.len() + m.voters_outgoing.len() + m.learners_next.len()
            })
        };
        let bytes: usize = writes
            .iter()
            .map(|write| {
                let replica = self.replicas.get(&write.quorum);
                let segments = replica.map_or(0, |replica| replica.state.segments.len());
                let members = replica.map_or(0, |replica| replica.members()) + new_members(write);
                STATE_RECORD_BYTES + LISTED_SEGMENT_BYTES * segments + LISTED_MEMBER_BYTES * members
            })
            .sum();
        let synced_indexes = SYNCED_INDEX_BYTES * self.unrecorded_synced.len();
        self.allocate_state_bytes((bytes + LISTED_SEGMENT_BYTES * new_segments + synced_indexes) as u64)
    }
}

fn create_bytes(start: &TrimPoint, write: &ReplicaWrite) -> u64 {
    let first = write.entries.first().map(|entry| entry.index);
    assert!(
        write.install.is_none() && write.trim.is_none(),
        "a new replica has no log to replace or to trim"
    );
    assert!(first.is_none_or(|index| index == start.prev_index.next()), "the entries follow the start");
    crate::format::segment_header::size_bytes(1)
        + write.entries.iter().map(crate::write::write_plan::frame_bytes).sum::<u64>()
}

pub(crate) fn is_allowed_when_lost(write: &ReplicaWrite) -> bool {
    write.entries.is_empty() && write.vote.is_none() && write.install.is_none() && write.snapshot.is_none()
}

/// Allocates at least `needed` bytes of a segment, and more ahead if there is space, together with the space for its
/// sparse index. Returns how many bytes of the segment are allocated.
fn allocate_files<F: DiskFile>(
    file: &F,
    index_file: &F,
    needed: u64,
    options: &Options,
    allocates_ahead: bool,
) -> io::Result<u64> {
    let both = |end: u64| {
        file.allocate_for_appends(end)?;
        // The index has at most one point per interval, and one for the frame that crosses the end of the last
        // interval.
        index_file
            .allocate_for_appends(sparse_index::point_position(end / options.index_interval_bytes + 2))?;
        Ok(end)
    };
    match both(bytes_to_allocate(needed, options, allocates_ahead)) {
        Err(error) if is_full(&error) => both(needed),
        other => other,
    }
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
