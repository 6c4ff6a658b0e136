//! Gives the segments the frames that a crash has left in the journals. The rest of recovery knows nothing of journals.
//!
//! * Only the active segment that a state record names gets frames. All others were synced before that record.
//! * A corrupt append is replayed as it is, so that the rules for segments find it, and only its replica suffers. If the
//!   segment has the good bytes, those stay.
//! * If a block that may have been acknowledged has lost both its tables, or the journal is missing, nobody knows whose
//!   entries are gone. All replicas that can have used the journal are lost, and the file goes to the quarantine.

use super::block::{Append, Ring, SegmentId};
use super::replayed_disk::{Patch, ReplayedDisk};
use super::scan::{Scanned, scan};
use crate::format::paths::{self, JournalName};
use crate::log::segment;
use crate::recovery::header_recovery;
use crate::recovery::state_recovery::{FoundState, Purpose};
use crate::recovery::{OpenError, io_failed};
use crate::write::sync_plan::SyncPlan;
use crate::{Disk, DiskFile};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{QuorumId, ShardId, planted};
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

/// The frames that the journals of a data directory hold.
#[derive(Debug, Default)]
pub(crate) struct Redo {
    /// By the paths of their segments, in the order of their positions.
    patches: BTreeMap<PathBuf, Vec<Patch>>,
    /// The files and positions at which blocks are missing.
    pub(crate) unknown: Vec<(PathBuf, u64)>,
}

impl Redo {
    /// Reads the journals. Notes in `state` which entries were synced, and which replicas are lost.
    pub(crate) fn read<D: Disk>(
        disk: &D,
        state: &mut FoundState,
        purpose: Purpose,
    ) -> Result<Redo, OpenError> {
        let mut redo = Redo::default();
        let mut expected = state.open_journals.clone();
        for (shard, name) in state.journals.clone() {
            if name.set != state.set {
                continue;
            }
            let path = paths::state_dir(shard).join(name.name());
            let scanned = read_journal(disk, &path, name, purpose).map_err(io_failed("read", &path))?;
            if scanned.has_blocks && expected.get(&shard) == Some(&name.salt) {
                expected.remove(&shard);
            }
            if shard.0 > 0 && planted!("only_first_journal_replayed") {
                continue;
            }
            for (append, frames) in scanned.appends {
                redo.add(disk, state, &append, frames)?;
            }
            let is_unrecognised = expected.get(&shard) == Some(&name.salt);
            if is_unrecognised || scanned.unknown_at.is_some() {
                state.bad_files.push(path.clone());
            }
            if let Some(position) = scanned.unknown_at {
                redo.give_up(state, shard, path, position);
            }
        }
        for shard in expected.into_keys() {
            redo.give_up(state, shard, paths::state_dir(shard), 0);
        }
        Ok(redo)
    }

    fn add<D: Disk>(
        &mut self,
        disk: &D,
        state: &mut FoundState,
        append: &Append,
        mut frames: Vec<u8>,
    ) -> Result<(), OpenError> {
        let Some(path) = active_path(state, append.segment) else { return Ok(()) };
        if !append.matches(&frames) && !planted!("corrupt_append_replayed_over_good") {
            let stored = read_stored(disk, &path, append)?;
            if append.matches(&stored) {
                frames = stored;
            }
        }

        // Otherwise an append with a sector of zeros could pass for a torn write.
        let SegmentId { quorum, replica, number } = append.segment;
        let recorded = state.synced_indexes.entry((quorum, replica, number)).or_default();
        recorded.synced = recorded.synced.max(Some(append.last_index));

        let patches = self.patches.entry(path).or_default();
        match patches.last_mut().filter(|last| last.end() == append.position) {
            Some(last) => last.bytes.append(&mut frames),
            None => patches.push(Patch { position: append.position, bytes: frames }),
        }
        Ok(())
    }

    fn give_up(&mut self, state: &mut FoundState, shard: ShardId, path: PathBuf, position: u64) {
        self.unknown.push((path, position));
        for record in state.replicas.values_mut() {
            let is_in_use = matches!(record.health, ReplicaHealth::Sound | ReplicaHealth::Damaged);
            if is_in_use
                && record.quorum != QuorumId::CONTROLLER
                && record.quorum.shard(state.shards) == shard
            {
                record.health = ReplicaHealth::Lost(LostReason::CorruptEnd);
                record.version += 1;
            }
        }
    }

    /// Writes the frames to their segments, and syncs them.
    pub(crate) fn apply<D: Disk>(self, disk: &D) -> Result<(), OpenError> {
        let mut to_sync = SyncPlan::new();
        for (path, patches) in self.patches {
            let Some(file) = header_recovery::open(disk, &path)? else { continue };
            for Patch { position, bytes } in patches {
                // Also bytes that the file seems to have: after a failed sync, only the page cache does.
                if planted!("replay_trusts_page_cache")
                    && file.read_at(position, bytes.len()).is_ok_and(|stored| stored == bytes)
                {
                    continue;
                }
                file.write_at(position, &mut [IoSlice::new(&bytes)]).map_err(io_failed("write to", &path))?;
            }
            to_sync.add_file(path, file);
        }
        to_sync.run(disk)?;
        Ok(())
    }

    /// The disk as it would be after [`Redo::apply`], for those who must not change it.
    pub(crate) fn preview<D: Disk>(self, disk: &D) -> ReplayedDisk<D> {
        ReplayedDisk::new(disk.clone(), self.patches)
    }
}

fn read_journal<D: Disk>(disk: &D, path: &Path, name: JournalName, purpose: Purpose) -> io::Result<Scanned> {
    let file = disk.open(path)?;
    if purpose == Purpose::Recovery {
        // A recovery that is interrupted and the next one must find the same blocks.
        file.sync_data()?;
        file.drop_cached(0..u64::MAX)?;
    }
    let ring = Ring { salt: name.salt, pages_count: name.pages_count };
    Ok(scan(ring, file.read_at(0, ring.size_bytes() as usize)?))
}

/// The file of a segment, if that is the active one of a replica which is not deleted.
fn active_path(state: &FoundState, id: SegmentId) -> Option<PathBuf> {
    let record = state.replicas.get(&(id.quorum, id.replica))?;
    let active = record.segments.last()?;
    let is_active = active.number == id.number || planted!("replay_into_newer_segment");
    let dir = paths::replica_dir(id.quorum, id.replica);
    (is_active && record.health != ReplicaHealth::Deleted)
        .then(|| segment::segment_path(&dir, active.first_index, active.number))
}

/// The bytes that a segment has in the place of an append. Recovery will find it if the segment is missing.
fn read_stored<D: Disk>(disk: &D, path: &Path, append: &Append) -> Result<Vec<u8>, OpenError> {
    let Some(file) = header_recovery::open(disk, path)? else { return Ok(Vec::new()) };
    file.read_at(append.position, append.len as usize).map_err(io_failed("read", path))
}
