//! Recovery: opening a data directory, after a clean stop or a crash.
//!
//!  1. `prepare` creates missing directories, makes their names durable, and lists the replicas' directories.
//!  2. `state_recovery::read` syncs and reads the state logs. The newest complete set gives each replica's state
//!     record and synced index. A replica for which these are not certain is lost. If it may be the only copy of
//!     its log, the directory is not opened. Then `journal::Redo` gives the segments what a crash has left in journals.
//!
//! For each replica that is not deleted, `replica_recovery::recover` runs steps 3 to 7, for groups of them side by side:
//!
//!  3. `log_recovery::find` opens the segments that the record lists. The record also says where each sealed segment
//!     ends, so only the newest one is read further. It is synced first. `header_recovery` replaces a corrupt header.
//!  4. `log_recovery::find_end` walks to the last valid frame of the newest segment. The walk begins at the last frame
//!     that the sparse index points to and that is known to be durable.
//!  5. `torn_end` judges the bytes after that frame. A torn write was never acknowledged, so the log ends before it. If
//!     synced entries are missing, or a frame was written whole, it is corrupt. The walk goes on if `corrupt_frame` is
//!     certain of the indexes and terms there, and the replica is damaged. Otherwise the replica is lost.
//!  6. `replica_recovery::examine` reads the snapshot and the entries after it (in a partition: after the commit
//!     index), and decides on the replica's health. `producer_replay` reads a partition's entries in between.
//!     A partition's replica that lacks only the end of its log keeps the rest (`lost_tail`).
//!  7. `replica_recovery::reopen_log` opens the log for appending, with a new segment after a torn write or damage.
//!     The log of a lost replica is not opened. If there are very many logs, each is closed again (`closed_log`).
//!
//! Then, for the whole directory:
//!
//!  8. `write_state` writes all state records into a new set of state logs, and syncs it. From now on this set counts.
//!  9. `clean_up` removes the journals, the old state logs, and what no record lists.
//!     Whatever is damaged, or no crash explains (`leftovers`), goes to the quarantine instead.
//! 10. `assemble` builds one store for each shard.
//!
//! A crash during recovery does no harm: no record lists a new segment before step 8 is done, and the old state logs
//! stay until then.

mod clean_up;
pub(crate) mod header_recovery;
mod leftovers;
pub(crate) mod log_recovery;
mod lost_tail;
pub(crate) mod replica_recovery;
pub(crate) mod replica_tail;
pub(crate) mod state_recovery;
pub(crate) mod torn_end;
pub(crate) mod torn_write;
pub(crate) mod walk_start;

use crate::Options;
use crate::disk::Disk;
use crate::format::paths;
use crate::format::salts::Salts;
use crate::format::state_record::{StateBlock, StateLogSet};
use crate::journal::{JournalDamage, JournalUse, Redo};
use crate::log::closed_log::OpenLogs;
use crate::quarantine::KeptFile;
use crate::read::memory_tail::TailBudget;
use crate::recovery::replica_recovery::{ReopenedReplica, recover};
use crate::recovery::state_recovery::{FoundState, Purpose};
use crate::repair::state::read_for_start;
use crate::shard_store::{Replica, ShardStore};
use crate::state_log::{StateIoError, StateLog};
use crate::write::cached_tail::CachedTail;
use crate::write::sync_plan::syncs_at_once;
use mq_types::persist::{RecoveredReplica, ReplicaHealth};
use mq_types::{Index, QuorumId, ReplicaId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Replicas are recovered in up to so many groups side by side, each with at least so many of them.
const GROUPS_MAX_COUNT: usize = 16;
const GROUP_REPLICAS_MIN_COUNT: usize = 32;

type Reopened<D> = BTreeMap<(QuorumId, ReplicaId), Box<ReopenedReplica<D>>>;

/// An opened shard.
#[derive(Debug)]
pub struct OpenedShard<D: Disk> {
    /// The shard's store.
    pub store: ShardStore<D>,
    /// The shard's replicas, ordered by quorum. Deleted ones are left out.
    pub recovered: Vec<RecoveredReplica>,
    /// The damaged journals of the whole directory. Only the first shard has them, since the shards may have changed.
    pub damaged_journals: Vec<JournalDamage>,
    /// The lost logs to which a journal that was put back has restored entries. Only the first shard has them.
    pub restored_logs: BTreeSet<QuorumId>,
    /// The files that this recovery has moved to the quarantine. Only the first shard has them.
    pub kept_files: Vec<KeptFile>,
}

/// Why a data directory could not be opened. Nothing was served from it.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A block is corrupt in both copies of a state log, and the broker may hold the only copy of a log.
    #[error(
        "this broker's Raft state is lost: {} and {} are both corrupt at byte {position}. The broker must not start from \
         them. Run `mqctl log repair`. Only if other brokers serve all its partitions, you can instead move the data \
         directory away, keep it, and start again",
        .files[0].display(), .files[1].display()
    )]
    StateUnknown {
        /// The two copies.
        files: [PathBuf; 2],
        /// The position at which both are corrupt.
        position: u64,
    },
    /// There are replicas, but no complete set of state logs.
    #[error(
        "{} holds {replicas} replicas but {} has no complete set of state logs. The broker must not start without \
         them. Put the directory back. Only if other brokers serve all its partitions, you can instead move the data \
         directory away, keep it, and start again. As a last resort, `mqctl log dump DIR --records` prints its \
         records for a new cluster",
        .quorums.display(), .state.display()
    )]
    StateMissing {
        /// The directory of the replicas.
        quorums: PathBuf,
        /// The directory that should hold the state logs.
        state: PathBuf,
        /// How many replicas there are.
        replicas: usize,
    },
    /// The state logs list two replicas of one quorum, which no broker ever writes.
    #[error(
        "the state logs say that replicas {} and {} of quorum {quorum} both live here, and a broker never has two of \
         one quorum. The broker must not start from them. Keep the data directory. If other brokers serve all its \
         partitions, move it away and start again",
        .replicas[0], .replicas[1]
    )]
    TwoReplicas {
        /// The quorum.
        quorum: QuorumId,
        /// The two replicas.
        replicas: [ReplicaId; 2],
    },
    /// A newer version of mq wrote a file.
    #[error("{} has format version {version}, and this mq reads up to {known}: start a newer mq", .file.display())]
    NewerFormat {
        /// The file.
        file: PathBuf,
        /// The file's format version.
        version: u16,
        /// The newest version that this code reads.
        known: u16,
    },
    /// A segment has an older format, which [`crate::format_1::open`] converts.
    #[error(
        "{} has format version {version}. No log was changed. Start mqd on this data directory once, which converts it",
        .file.display()
    )]
    OlderFormat {
        /// The file.
        file: PathBuf,
        /// The file's format version.
        version: u16,
    },
    /// The disk reported an error.
    #[error("could not {action} {}: {source}", .path.display())]
    Io {
        /// The failed operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The disk's error.
        source: io::Error,
    },
}

/// Turns an I/O error into an [`OpenError::Io`].
pub(crate) fn io_failed<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> OpenError + 'a {
    move |source| OpenError::Io { action, path: path.to_owned(), source }
}

impl From<StateIoError> for OpenError {
    fn from(error: StateIoError) -> OpenError {
        OpenError::Io { action: error.action, path: error.path, source: error.source }
    }
}

/// Opens the data directory at the disk's root, and returns one store for each shard, in order. Everything that is
/// returned is durable.
pub fn open<D: Disk>(disk: D, options: Options) -> Result<Vec<OpenedShard<D>>, OpenError> {
    let present = prepare(&disk)?;
    let mut state = read_for_start(&disk, &present, Purpose::Recovery)?;
    let redo = Redo::read(&disk, &mut state, Purpose::Recovery)?;
    let damaged_journals = redo.damage.clone();
    let restored_logs = redo.restored.clone();
    redo.apply(&disk)?;

    let mut shards = open_state(disk, options, &present, state, &BTreeMap::new())?;
    shards[0].damaged_journals = damaged_journals;
    shards[0].restored_logs = restored_logs;
    Ok(shards)
}

/// Recovery step 1: creates missing directories and makes their entries durable. Returns the replicas' directories.
pub(crate) fn prepare<D: Disk>(disk: &D) -> Result<BTreeSet<(QuorumId, ReplicaId)>, OpenError> {
    for directory in [paths::STATE, paths::QUORUMS, paths::DELETING] {
        make_directory(disk, Path::new(directory))?;
    }
    sync(disk, Path::new(""))?;
    sync(disk, Path::new(paths::QUORUMS))?;
    replica_directories(disk)
}

/// Recovery steps 3 to 10, after the state logs were read. `approved_cuts` has the lost replicas that the operator
/// agreed to cut, each with the last index that stays.
pub(crate) fn open_state<D: Disk>(
    disk: D,
    mut options: Options,
    present: &BTreeSet<(QuorumId, ReplicaId)>,
    mut state: FoundState,
    approved_cuts: &BTreeMap<(QuorumId, ReplicaId), Index>,
) -> Result<Vec<OpenedShard<D>>, OpenError> {
    let has_receipts = !state.receipts.is_empty();
    options.fetches_lost_tails &= has_receipts;
    let options = Arc::new(options);
    // The record of a deleted replica can be forgotten once its directory is gone.
    state.replicas.retain(|ids, record| record.health != ReplicaHealth::Deleted || present.contains(ids));

    let replicas = recover_all(&disk, &options, &mut state, approved_cuts)?;

    let set = state.highest_set_number + 1;
    let generation = state.highest_generation + 1;
    let state_logs = write_state(&disk, &replicas, &options, set, generation)?;
    let kept_files = clean_up::run(&disk, &state, present, &replicas)?;

    let mut shards = assemble(disk, &options, state_logs, replicas, set);
    shards[0].kept_files = kept_files;
    if has_receipts {
        shards.iter_mut().for_each(|shard| shard.store.allow_receipts());
    }
    Ok(shards)
}

/// Recovery steps 3 to 7 for the replicas of `state`, which it takes from there.
fn recover_all<D: Disk>(
    disk: &D,
    options: &Options,
    state: &mut FoundState,
    approved_cuts: &BTreeMap<(QuorumId, ReplicaId), Index>,
) -> Result<Reopened<D>, OpenError> {
    let mut purpose = Purpose::Recovery;
    if syncs_at_once(disk, state.replicas.len()) {
        disk.sync_all().map_err(io_failed("sync", Path::new(".")))?;
        purpose = Purpose::RecoveryOfSynced;
    }
    let records = Vec::from_iter(std::mem::take(&mut state.replicas));
    let is_crowded = records.len() > options.open_logs_kept_count * usize::from(options.shards);
    let groups = records.chunks(records.len().div_ceil(GROUPS_MAX_COUNT).max(GROUP_REPLICAS_MIN_COUNT));
    // The first streams of salts are those of the shards.
    let recovered =
        disk.side_by_side(groups.zip(u64::from(options.shards)..).collect(), |(group, stream)| {
            let (mut salts, mut replicas) = (Salts::new(options.salt_seed, stream), Vec::new());
            for (ids, record) in group.iter().cloned() {
                let recorded = state.recorded_of(&record);
                let cut = approved_cuts.get(&ids).copied();
                let mut reopened = match record.health {
                    ReplicaHealth::Deleted => ReopenedReplica::deleted(record),
                    _ => recover(disk, record, recorded, &mut salts, options, cut, purpose)?,
                };
                if is_crowded {
                    reopened.log.close();
                }
                replicas.push((ids, Box::new(reopened)));
            }
            Ok(replicas)
        });
    Ok(recovered.into_iter().collect::<Result<Vec<_>, OpenError>>()?.into_iter().flatten().collect())
}

pub(crate) fn make_directory<D: Disk>(disk: &D, path: &Path) -> Result<(), OpenError> {
    match disk.create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other.map_err(io_failed("create", path)),
    }
}

pub(crate) fn sync<D: Disk>(disk: &D, directory: &Path) -> Result<(), OpenError> {
    disk.sync_dir(directory).map_err(io_failed("sync", directory))
}

pub(crate) fn replica_directories<D: Disk>(disk: &D) -> Result<BTreeSet<(QuorumId, ReplicaId)>, OpenError> {
    let path = Path::new(paths::QUORUMS);
    let entries = disk.list(path).map_err(io_failed("list", path))?;
    Ok(entries
        .iter()
        .filter(|entry| entry.is_dir)
        .filter_map(|entry| paths::parse_replica_name(&entry.name))
        .collect())
}

/// Recovery step 8: writes every record into a new set of state logs, one for each shard, and makes the set durable.
fn write_state<D: Disk>(
    disk: &D,
    replicas: &Reopened<D>,
    options: &Options,
    set: u64,
    generation: u64,
) -> Result<Vec<StateLog<D::File>>, OpenError> {
    let file_set = Some(StateLogSet { shards: options.shards, number: set });
    let mut blocks: Vec<StateBlock> =
        (0..options.shards).map(|_| StateBlock { file_set, ..StateBlock::default() }).collect();
    for reopened in replicas.values() {
        let block = &mut blocks[usize::from(options.shard_of(reopened.state.quorum).0)];
        block.records.push(reopened.state.clone());
        block.synced_indexes.extend(reopened.synced_index());
    }
    let mut logs = Vec::new();
    for (shard, block) in blocks.iter().enumerate() {
        let shard = ShardId(shard as u16);
        let dir = paths::state_dir(shard);
        make_directory(disk, &dir)?;
        let mut log = StateLog::create(disk, shard, generation)?;
        log.begin(block)?;
        logs.push(log);
        sync(disk, &dir)?;
    }
    sync(disk, Path::new(paths::STATE))?;
    Ok(logs)
}

/// Recovery step 10: builds one store for each shard.
fn assemble<D: Disk>(
    disk: D,
    options: &Arc<Options>,
    state_logs: Vec<StateLog<D::File>>,
    replicas: Reopened<D>,
    set: u64,
) -> Vec<OpenedShard<D>> {
    let disks = std::iter::repeat_n(disk, state_logs.len()).map(|disk| disk.for_writer());
    let mut shards: Vec<OpenedShard<D>> = state_logs
        .into_iter()
        .zip((0..).map(|shard| Salts::new(options.salt_seed, shard)))
        .zip(disks)
        .map(|((state_log, salts), disk)| OpenedShard {
            store: ShardStore {
                disk,
                options: options.clone(),
                salts,
                state_log,
                state_set: set,
                replicas: BTreeMap::new(),
                open_logs: OpenLogs::default(),
                unrecorded_synced: BTreeSet::new(),
                unindexed: BTreeSet::new(),
                cached_tail: CachedTail::new(options.cached_tail_bytes_max),
                journal: JournalUse::NotAllowed,
                receipts: None,
                tails: TailBudget::default(),
                directories_to_move: BTreeMap::new(),
                allocates_ahead: true,
                failed: false,
            },
            recovered: Vec::new(),
            damaged_journals: Vec::new(),
            restored_logs: BTreeSet::new(),
            kept_files: Vec::new(),
        })
        .collect();
    for reopened in replicas.into_values() {
        let recorded_synced = reopened.synced_index();
        let Some(recovered) = reopened.for_engine else { continue };
        let shard = &mut shards[usize::from(options.shard_of(reopened.state.quorum).0)];
        if reopened.log.open().is_some() {
            shard.store.open_logs.add(recovered.quorum);
        }
        let replica = Replica {
            state: reopened.state,
            log: reopened.log,
            durable_log: reopened.durable_log,
            recorded_synced,
        };
        let before = shard.store.replicas.insert(recovered.quorum, Box::new(replica));
        assert!(before.is_none(), "quorum {} has two replicas on one broker", recovered.quorum);
        shard.recovered.push(recovered);
    }
    shards
}
