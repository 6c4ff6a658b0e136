//! Gives the segments the frames that a crash has left in the journals. The rest of recovery knows nothing of journals.
//!
//! * Only the active segment that a state record names gets frames. All others were synced before that record.
//! * A corrupt append is replayed as it is, so that the rules for segments find it, and only its replica suffers. If the
//!   segment has the good bytes, those stay.
//! * If blocks that may have been acknowledged have left no table, any user of the journal may have had entries there. The
//!   end of its log is uncertain, unless a later append shows it.
//! * A journal that has lost anything goes to the quarantine, and so does one with frames for a missing segment.
//! * A journal from before an earlier start gives its frames only to lost logs, because all others may have been written
//!   since. It goes to the quarantine too, unless that start has replayed it and was then interrupted.

use super::JournalDamage;
use super::block::{Append, Ring, SegmentId};
use super::replayed_disk::{Patch, ReplayedDisk};
use super::scan::{Expected, Part, scan};
use crate::damage::bad_blocks;
use crate::format::paths::{self, JournalName, ReplicaFile};
use crate::log::segment;
use crate::recovery::header_recovery;
use crate::recovery::state_recovery::{FoundState, JournalLoss, Purpose};
use crate::recovery::{OpenError, io_failed};
use crate::write::sync_plan::SyncPlan;
use crate::{Disk, DiskFile};
use mq_types::persist::ReplicaHealth;
use mq_types::{QuorumId, ShardId, planted};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

type Losses = BTreeMap<QuorumId, JournalLoss>;

/// The frames that the journals of a data directory hold.
#[derive(Debug, Default)]
pub(crate) struct Redo {
    /// By the paths of their segments, in the order of their positions.
    patches: BTreeMap<PathBuf, Vec<Patch>>,
    pub(crate) damage: Vec<JournalDamage>,
    /// The lost logs that get frames from a journal that was put back.
    pub(crate) restored: BTreeSet<QuorumId>,
}

impl Redo {
    /// Reads the journals. Notes in `state` which entries were synced, and which logs may lack some.
    pub(crate) fn read<D: Disk>(
        disk: &D,
        state: &mut FoundState,
        purpose: Purpose,
    ) -> Result<Redo, OpenError> {
        let mut redo = Redo::default();
        let mut missing = state.open_journals.clone();
        for (shard, name) in state.journals.clone() {
            let path = paths::state_dir(shard).join(name.name());
            let open = state
                .open_journals
                .get(&shard)
                .filter(|open| open.salt == name.salt && name.set == state.set);
            let receipt = state.receipts.get(&shard).map(|receipts| receipts.shard);
            let expected = Expected {
                end_page: receipt
                    .filter(|it| it.journal_salt == name.salt)
                    .map_or(0, |it| it.journal_end_page),
                has_full_length: open.is_some_and(|open| open.users.is_some()),
            };
            let mut parts =
                read_journal(disk, &path, name, expected, purpose).map_err(io_failed("read", &path))?;

            if name.set < state.set {
                if redo.add_outdated(disk, state, name, parts)? {
                    state.bad_files.push(path);
                }
                continue;
            }
            if open.is_some() {
                missing.remove(&shard);
            } else {
                // A crash has interrupted its creation, its removal or its move to the quarantine, unless the state logs are
                // outdated.
                if name.set > state.set || has_appends_and_damage(&parts) {
                    state.bad_files.push(path.clone());
                }
                parts.retain(|(_, part)| matches!(part, Part::Append(..)));
            }
            if shard.0 == 0 || !planted!("only_first_journal_replayed") {
                redo.add_journal(disk, state, (shard, path), parts)?;
            }
        }

        for shard in missing.into_keys() {
            let dir = paths::state_dir(shard);
            // Another journal in its place may be the missing one.
            let others = state.journals.iter().filter(|(other, _)| *other == shard);
            state.bad_files.extend(others.map(|(_, name)| dir.join(name.name())));
            let losses = uncertain_users(state, shard);
            redo.note_damage(state, dir, None, losses);
        }
        Ok(redo)
    }

    /// The intact appends of all journals that can be read, for a rescue that cannot rely on the state logs. Frames are never
    /// overwritten, so an append that its segment has already changes nothing.
    pub(crate) fn without_state<D: Disk>(disk: &D) -> Redo {
        let names = |dir: &Path| disk.list(dir).unwrap_or_default().into_iter().map(|entry| entry.name);
        let mut appends = BTreeMap::<_, Vec<Patch>>::new();
        for dir in names(Path::new(paths::STATE)).map(|shard| Path::new(paths::STATE).join(shard)) {
            for name in names(&dir).filter_map(|name| JournalName::parse(&name)) {
                let parts = read_journal(
                    disk,
                    &dir.join(name.name()),
                    name,
                    Expected::default(),
                    Purpose::Inspection,
                );
                for (_, part) in parts.unwrap_or_default() {
                    if let Part::Append(append, bytes) = part
                        && append.matches(&bytes)
                    {
                        let SegmentId { quorum, replica, number } = append.segment;
                        let patch = Patch { position: append.position, bytes };
                        appends.entry((quorum, replica, number)).or_default().push(patch);
                    }
                }
            }
        }

        let mut redo = Redo::default();
        for ((quorum, replica, wanted), mut patches) in appends {
            patches.sort_by_key(|patch| patch.position);
            let is_wanted = |name: &String| matches!(ReplicaFile::parse(name), Some(ReplicaFile::Segment { number, .. }) if number == wanted);
            // A repair moves a segment to the quarantine if all its frames were in a missing journal.
            let dirs = [paths::replica_dir(quorum, replica), paths::quarantine_dir(quorum, replica)];
            let segment = dirs.iter().find_map(|dir| Some(dir.join(names(dir).find(is_wanted)?)));
            redo.patches.extend(segment.map(|path| (path, patches)));
        }
        redo
    }

    fn add_journal<D: Disk>(
        &mut self,
        disk: &D,
        state: &mut FoundState,
        (shard, path): (ShardId, PathBuf),
        parts: Vec<(u64, Part)>,
    ) -> Result<(), OpenError> {
        let mut losses = Losses::new();
        let mut damaged_at = None;
        let mut segments = BTreeSet::new();
        for (position, part) in parts {
            let Part::Append(append, frames) = part else {
                losses.extend(uncertain_users(state, shard));
                damaged_at.get_or_insert(position);
                continue;
            };
            segments.insert(append.segment);
            let is_whole = self.add(disk, state, &append, frames)?;
            if !is_whole || losses.contains_key(&append.segment.quorum) {
                losses.insert(append.segment.quorum, JournalLoss::BeforeEnd);
                damaged_at.get_or_insert(position);
            }
        }

        // A missing segment may be put back, and then needs its frames.
        for segment in Vec::from_iter(segments.into_iter().filter_map(|id| active_path(state, id))) {
            if header_recovery::open(disk, &segment)?.is_none() {
                state.bad_files.push(path.clone());
                break;
            }
        }
        if damaged_at.is_some() {
            state.bad_files.push(path.clone());
            self.note_damage(state, path, damaged_at, losses);
        }
        Ok(())
    }

    /// Takes a journal of an older set of state logs. Returns whether it may hold the only copy of any frames.
    fn add_outdated<D: Disk>(
        &mut self,
        disk: &D,
        state: &mut FoundState,
        name: JournalName,
        parts: Vec<(u64, Part)>,
    ) -> Result<bool, OpenError> {
        // Recovery removes a journal before the state logs of its set.
        let mut is_kept = !state.set_numbers.contains(&name.set) || has_appends_and_damage(&parts);
        for (_, part) in parts {
            let Part::Append(append, frames) = part else { continue };
            let Some(path) = listed_path(state, append.segment) else {
                // The segment was trimmed, truncated or deleted, unless a repair has dropped it for lack of these frames.
                let SegmentId { quorum, replica, .. } = append.segment;
                is_kept = is_kept || disk.list(&paths::quarantine_dir(quorum, replica)).is_ok();
                continue;
            };
            let Some(file) = header_recovery::open(disk, &path)? else {
                is_kept = true;
                continue;
            };
            let stored = bad_blocks::read_past(&file, append.position, frames.len());
            let stored = stored.map_err(io_failed("read", &path))?;
            let is_missing = stored != frames;
            is_kept |= is_missing;

            let overwrites_nothing = stored.iter().zip(&frames).all(|(old, new)| *old == 0 || old == new);
            if ends_lost_log(state, append.segment) && append.matches(&frames) && overwrites_nothing {
                self.restored.extend(is_missing.then_some(append.segment.quorum));
                self.add(disk, state, &append, frames)?;
            }
        }
        Ok(is_kept)
    }

    /// Returns false if the frames are needed, and corrupt.
    fn add<D: Disk>(
        &mut self,
        disk: &D,
        state: &mut FoundState,
        append: &Append,
        mut frames: Vec<u8>,
    ) -> Result<bool, OpenError> {
        let Some(path) = active_path(state, append.segment) else { return Ok(true) };
        let mut is_whole = append.matches(&frames);
        if !is_whole && !planted!("corrupt_append_replayed_over_good") {
            let stored = read_stored(disk, &path, append)?;
            if append.matches(&stored) {
                frames = stored;
                is_whole = true;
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
        Ok(is_whole)
    }

    fn note_damage(&mut self, state: &mut FoundState, file: PathBuf, position: Option<u64>, losses: Losses) {
        self.damage.push(JournalDamage { file, position, quorums: losses.keys().copied().collect() });
        for (quorum, loss) in losses {
            let known = state.journal_losses.entry(quorum).or_default();
            *known = loss.max(*known);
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

/// All logs that can have had entries in unknown blocks of this shard's journal.
fn uncertain_users(state: &FoundState, shard: ShardId) -> Losses {
    let listed = state.open_journals.get(&shard).and_then(|open| open.users.as_ref());
    let users = state.replicas.values().filter(|record| {
        matches!(record.health, ReplicaHealth::Sound | ReplicaHealth::Damaged)
            && record.quorum != QuorumId::CONTROLLER
            && state.replica_shards[&(record.quorum, record.replica)] == shard
            && listed.is_none_or(|listed| listed.contains(&record.quorum))
    });
    users.map(|record| (record.quorum, JournalLoss::UncertainEnd)).collect()
}

fn has_appends_and_damage(parts: &[(u64, Part)]) -> bool {
    let is_whole = |part: &Part| matches!(part, Part::Append(append, frames) if append.matches(frames));
    parts.iter().any(|(_, part)| matches!(part, Part::Append(..)))
        && !parts.iter().all(|(_, part)| is_whole(part))
}

fn read_journal<D: Disk>(
    disk: &D,
    path: &Path,
    name: JournalName,
    expected: Expected,
    purpose: Purpose,
) -> io::Result<Vec<(u64, Part)>> {
    let file = disk.open(path)?;
    if purpose == Purpose::Recovery {
        // A recovery that is interrupted and the next one must find the same blocks.
        file.sync_data()?;
        file.drop_cached(0..u64::MAX)?;
    }
    let ring = Ring { salt: name.salt, pages_count: name.pages_count };
    Ok(scan(ring, bad_blocks::read_past(&file, 0, ring.size_bytes() as usize)?, expected))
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

/// The file of a segment, if the record of a replica that is not deleted lists it.
fn listed_path(state: &FoundState, id: SegmentId) -> Option<PathBuf> {
    let record = state.replicas.get(&(id.quorum, id.replica))?;
    let listed = record.segments.iter().rfind(|listed| listed.number == id.number)?;
    let dir = paths::replica_dir(id.quorum, id.replica);
    (record.health != ReplicaHealth::Deleted)
        .then(|| segment::segment_path(&dir, listed.first_index, listed.number))
}

/// Whether this is the active segment of a lost replica, to which nothing is written any more.
fn ends_lost_log(state: &FoundState, id: SegmentId) -> bool {
    state.replicas.get(&(id.quorum, id.replica)).is_some_and(|record| {
        matches!(record.health, ReplicaHealth::Lost(_))
            && record.segments.last().is_some_and(|active| active.number == id.number)
    })
}

/// The bytes that a segment has in the place of an append. Recovery will find it if the segment is missing.
fn read_stored<D: Disk>(disk: &D, path: &Path, append: &Append) -> Result<Vec<u8>, OpenError> {
    let Some(file) = header_recovery::open(disk, path)? else { return Ok(Vec::new()) };
    file.read_at(append.position, append.len as usize).map_err(io_failed("read", path))
}
