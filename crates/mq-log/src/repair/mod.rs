//! Offline repair of a stopped broker's data directory, for logs that recovery calls lost and state logs that it
//! cannot trust.
//!
//! [`plan`] changes nothing and says what a repair would lose. [`apply`] carries out the plan that the operator has
//! approved. A repair never overwrites, truncates or deletes anything: files that a log no longer lists are moved to
//! `quarantine/`.
//!
//! * **A lost log without another copy** is cut after its last trustworthy frame ([`RepairAction::Cut`]). If the
//!   quorum has other members, nothing is cut, since they still serve the records that are lost here.
//! * **State logs that are damaged at the same place in both copies** are read past that place. A replica stays in
//!   use if its newest state can be proven, and becomes lost otherwise ([`StateVerdict`]).
//! * **A damaged frame below an intact end** makes only that frame unreadable, and nothing is cut for it.
//!
//! The caller must make sure that no broker uses the directory: it holds the directory's lock from before the plan
//! until the plan was carried out.

pub(crate) mod cut;
mod notes;
pub(crate) mod state;

pub use notes::{CUTS_DIRECTORY, forget_cuts, note_cuts, noted_cuts};

use crate::disk::Disk;
use crate::format::paths::{self, ReplicaFile};
use crate::format::state_record::ReplicaState;
use crate::journal::{Redo, ReplayedDisk};
use crate::recovery::replica_recovery::examine;
use crate::recovery::state_recovery::{self, FoundState, Purpose};
use crate::recovery::{OpenError, header_recovery, open_state, prepare, replica_directories};
use crate::{JournalDamage, Options};
use cut::CutPoint;
use mq_types::persist::{LostReason, RecoveredReplica, ReplicaHealth};
use mq_types::{Index, Offset, Position, QuorumId, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// What a repair would do. A plan stays valid until somebody writes to the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The repair of the state logs. `None`: they are good.
    pub state: Option<StatePlan>,
    /// The journals whose damage may have cost entries.
    pub journals: Vec<JournalDamage>,
    /// Every replica that is not sound once the state logs are repaired.
    pub replicas: Vec<ReplicaPlan>,
}

/// The repair of state logs that are damaged at the same place in both copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatePlan {
    /// Both copies of every such file. They are moved to the quarantine.
    pub files: Vec<[PathBuf; 2]>,
    /// The verdict on every replica that a damaged file lists, and on every replica directory that no record lists.
    pub verdicts: Vec<(QuorumId, ReplicaId, StateVerdict)>,
}

/// What damaged state logs mean for one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateVerdict {
    /// The replica has no other members, and its newest record comes after the damaged place: no state of it is
    /// missing.
    Current,
    /// The replica has no other members, and its files are exactly those that its last readable record lists. It
    /// stays in use, in a new term. Records deleted after that state record, in a segment that still exists, are
    /// readable again.
    Confirmed {
        /// The new term.
        term: Term,
    },
    /// The replica's newest term, vote or log cannot be proven: it becomes lost.
    Lost,
    /// No record lists the replica: its directory is moved to the quarantine as it is.
    Quarantined,
}

/// A replica that is not sound, and what a repair does about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaPlan {
    /// The quorum.
    pub quorum: QuorumId,
    /// The replica.
    pub replica: ReplicaId,
    /// Why the replica is not sound.
    pub health: ReplicaHealth,
    /// The segments and the snapshot that the replica's state lists, and that do not exist.
    pub missing_files: Vec<PathBuf>,
    /// What a repair does.
    pub action: RepairAction,
}

/// What a repair does about a replica that is not sound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairAction {
    /// Cuts the log. The replica is sound afterwards.
    Cut(Cut),
    /// Does nothing, for this reason.
    Refused(Refusal),
}

/// A cut of a lost log, and what it loses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The file that holds the first damage.
    pub file: PathBuf,
    /// The position in the file from which on nothing can be trusted.
    pub position: Position,
    /// The last index that the log keeps.
    pub last_index: Index,
    /// The offset of the next record after the cut.
    pub next_offset: Offset,
    /// What is known of the entries after the cut.
    pub loss: LossReport,
    /// Whether the snapshot is dropped, because it is damaged or its index is cut off.
    pub drops_snapshot: bool,
    /// The files that are moved to the quarantine. If the cut lies inside a file, the file stays, with the bytes
    /// after the cut.
    pub quarantined_files: Vec<PathBuf>,
}

/// What is known of the entries that a cut loses. There may have been later ones that left no trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LossReport {
    /// The last index known to have been written. Nothing is known to be lost unless it is above the last index that
    /// the log keeps.
    pub last_index: Index,
    /// The first offset above all records known to have been written.
    pub end_offset: Offset,
    /// The highest commit index stored anywhere.
    pub commit: Index,
    /// The last index known to have been durable. Only a log without other members is cut, and there an entry is
    /// committed as soon as it is durable: records up to this index may have been acknowledged.
    pub synced: Index,
    /// The highest term found.
    pub term: Term,
}

impl Cut {
    /// The number of entries known to be lost.
    pub fn lost_entries(&self) -> u64 {
        self.loss.last_index.0.saturating_sub(self.last_index.0)
    }

    /// The number of lost entries known to have been committed.
    pub fn lost_committed_entries(&self) -> u64 {
        self.loss.synced.min(self.loss.last_index).0.saturating_sub(self.last_index.0)
    }

    /// The number of records known to be lost.
    pub fn lost_records(&self) -> u64 {
        self.loss.end_offset.0.saturating_sub(self.next_offset.0)
    }
}

/// Why a repair does nothing about a replica that is not sound, and what the operator can do instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The damage lies below an intact end.
    #[error(
        "only a range before the end of the log is damaged: a running broker repairs it from any intact copy, and \
         truncation would lose everything after it; `mqctl log verify` shows the location"
    )]
    DamagedBelowEnd,
    /// The quorum has other members.
    #[error(
        "other replicas hold this log, and nothing is truncated here: start the broker. If most replicas are lost, `mqctl \
         cluster health` then shows how to continue from the longest copy"
    )]
    OtherMembers,
    /// The replica holds the cluster's metadata.
    #[error(
        "it holds the cluster's metadata: after truncation, ids could be reused, and new topics would find old records. \
         Keep the data directory, and restore its files from a copy. Without a copy, move the directory away and \
         start again; `mqctl log dump DIR --records` prints the records that no other broker has"
    )]
    Metadata,
    /// The replica is a coordinator, and a cut would leave it without the snapshot that its log builds on.
    #[error(
        "it holds consumer groups, and their snapshot is corrupt or lies beyond the damage. Restore its files from a copy, \
         or start the broker and run `mqctl partition recover TOPIC/N --give-up`, which recreates these groups without offsets"
    )]
    GroupsWithoutSnapshot,
    /// The replica's directory does not exist.
    #[error(
        "its directory is missing: put it back. If it is permanently lost, start the broker and run `mqctl partition recover \
         TOPIC/N --give-up`"
    )]
    DirectoryMissing,
    /// The replica may have forgotten a vote or an acknowledgement, which no cut can bring back.
    #[error(
        "this replica may have forgotten a vote or an acknowledgement, which truncation cannot restore. What is known to \
         be committed stays readable. To continue from this copy, start the broker and run `mqctl partition recover TOPIC/N`"
    )]
    UncertainPromises,
}

/// Why a repair could not be planned or carried out.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The directory cannot be read or written.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The directory has changed since the plan was made.
    #[error("the directory has changed since the repair was planned: nothing was done, plan it again")]
    Changed,
    /// No complete set of state logs has a readable first block, so the replicas' state is unknown.
    #[error(
        "the state of this broker's replicas is unknown: {} has no complete set of state logs whose first block, \
         which lists every replica, is good in either copy. Keep the data directory: move it away and start \
         again. `mqctl log dump DIR --records` prints the records that no other broker has",
        .state.display()
    )]
    StateUnrecoverable {
        /// The directory of the state logs.
        state: PathBuf,
    },
}

/// The health of a replica after a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaOutcome {
    /// The quorum.
    pub quorum: QuorumId,
    /// The replica.
    pub replica: ReplicaId,
    /// The replica's health.
    pub health: ReplicaHealth,
}

/// The state with which a repair begins, read past damaged places.
struct StateForRepair {
    state: FoundState,
    plan: Option<StatePlan>,
    /// Replica directories that no record lists.
    unlisted: BTreeSet<(QuorumId, ReplicaId)>,
}

/// A disk with what its journals hold, and what is wrong with those.
struct Replayed<D> {
    disk: ReplayedDisk<D>,
    damage: Vec<JournalDamage>,
}

/// Plans a repair of the data directory at the disk's root. Changes nothing.
pub fn plan<D: Disk>(disk: &D) -> Result<Plan, RepairError> {
    let present = match replica_directories(disk) {
        Err(OpenError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            return Ok(Plan::default());
        }
        other => other?,
    };
    let (found, replayed) = read_state(disk, &present, Purpose::Inspection)?;
    let options = Options::new(found.state.shards.max(1), [0; 32]);
    let mut replicas = Vec::new();
    for state in found.state.replicas.values() {
        if state.health != ReplicaHealth::Deleted {
            replicas.extend(plan_replica(&replayed.disk, state, found.state.recorded_of(state), &options)?);
        }
    }
    let journals = replayed.damage.into_iter().filter(|damage| !damage.quorums.is_empty()).collect();
    Ok(Plan { state: found.plan, journals, replicas })
}

/// Fails if [`crate::open`] would refuse the state logs, whereas [`preview`] reads past their damage. Changes nothing.
pub fn check_state<D: Disk>(disk: &D) -> Result<(), OpenError> {
    state::read_for_start(disk, &replica_directories(disk)?, Purpose::Inspection).map(drop)
}

/// The replicas of the wanted quorums as [`crate::open`] would find them, but without the batches that rebuild a partition's
/// producers. Changes nothing.
pub fn preview<D: Disk>(
    disk: &D,
    is_wanted: fn(QuorumId) -> bool,
) -> Result<Vec<RecoveredReplica>, RepairError> {
    let (StateForRepair { state, .. }, replayed) =
        read_state(disk, &replica_directories(disk)?, Purpose::Inspection)?;
    let options = Options::new(state.shards.max(1), [0; 32]);

    let mut replicas = Vec::new();
    for record in state.replicas.values() {
        if record.health != ReplicaHealth::Deleted && is_wanted(record.quorum) {
            let recorded = state.recorded_of(record);
            let found = examine(&replayed.disk, record.clone(), recorded, &options, Purpose::Inspection)?;
            let cut = CutPoint::of_survivor(&replayed.disk, &found);
            let mut described = found.describe();
            if let Some(cut) = cut {
                cut.shorten(&mut described);
            }
            replicas.push(described);
        }
    }
    Ok(replicas)
}

/// Carries out a plan, and returns the health of every replica. A replica that has changed since the plan was made is
/// left as it is.
///
/// A crash during a repair leaves the directory either as it was or repaired, and the repair can be started again.
///
/// The number of shards in `options` is ignored: it stays what it is on the disk.
pub fn apply<D: Disk>(
    disk: D,
    mut options: Options,
    plan: &Plan,
) -> Result<Vec<ReplicaOutcome>, RepairError> {
    let present = prepare(&disk)?;
    let (StateForRepair { state, unlisted, plan: state_plan }, _) =
        read_state(&disk, &present, Purpose::Recovery)?;
    if state_plan != plan.state {
        return Err(RepairError::Changed);
    }
    state::quarantine_directories(&disk, &unlisted)?;
    let approved_cuts: BTreeMap<_, _> = plan
        .replicas
        .iter()
        .filter_map(|replica| match &replica.action {
            RepairAction::Cut(cut) => Some(((replica.quorum, replica.replica), cut.last_index)),
            RepairAction::Refused(_) => None,
        })
        .collect();
    let present = present.difference(&unlisted).copied().collect();
    options.shards = state.shards.max(1);
    // Otherwise the uncertain tails of replicas with peers would be stored as lost, for good.
    options.fetches_lost_tails = true;
    let shards = open_state(disk, options, &present, state, &approved_cuts)?;
    let recovered = shards.iter().flat_map(|shard| &shard.recovered);
    let health = |found: &RecoveredReplica| match found.lost_tail_term {
        Some(_) => ReplicaHealth::Lost(LostReason::CorruptEnd), // as in the plan
        None => found.health,
    };
    Ok(recovered
        .map(|found| ReplicaOutcome { quorum: found.quorum, replica: found.replica, health: health(found) })
        .collect())
}

/// Reads the state logs and the journals. Where both copies of the state are damaged, reads past the damage and decides what
/// that means for every replica. Also returns the disk with what the journals hold.
fn read_state<D: Disk>(
    disk: &D,
    present: &BTreeSet<(QuorumId, ReplicaId)>,
    purpose: Purpose,
) -> Result<(StateForRepair, Replayed<D>), RepairError> {
    match state_recovery::read(disk, present.len(), purpose) {
        Ok(mut state) => {
            let replayed = replay(disk, &mut state, purpose)?;
            return Ok((StateForRepair { state, plan: None, unlisted: BTreeSet::new() }, replayed));
        }
        Err(OpenError::StateUnknown { .. } | OpenError::StateMissing { .. }) => {}
        Err(other) => return Err(other.into()),
    }

    let Some(mut salvaged) = state_recovery::salvage(disk, purpose)? else {
        return Err(RepairError::StateUnrecoverable { state: PathBuf::from(paths::STATE) });
    };
    if purpose != Purpose::Inspection {
        // The journals are about to go, and may hold the only copy of frames in segments that this state does not know.
        Redo::without_state(disk).apply(disk)?;
    }
    let replayed = replay(disk, &mut salvaged.found, purpose)?;
    let judged = match purpose {
        Purpose::Inspection => state::judge_replicas(&replayed.disk, salvaged, present, purpose)?,
        _ => state::judge_replicas(disk, salvaged, present, purpose)?,
    };
    Ok((judged, replayed))
}

/// Replays the journals; for an inspection only in memory.
fn replay<D: Disk>(disk: &D, state: &mut FoundState, purpose: Purpose) -> Result<Replayed<D>, OpenError> {
    let redo = Redo::read(disk, state, purpose)?;
    let damage = redo.damage.clone();
    if purpose == Purpose::Inspection {
        return Ok(Replayed { disk: redo.preview(disk), damage });
    }
    redo.apply(disk)?;
    Ok(Replayed { disk: Redo::default().preview(disk), damage })
}

/// Plans the repair of one replica. `None`: nothing is wrong with it.
fn plan_replica<D: Disk>(
    disk: &D,
    state: &ReplicaState,
    recorded: crate::recovery::state_recovery::Recorded,
    options: &Options,
) -> Result<Option<ReplicaPlan>, OpenError> {
    let examined = examine(disk, state.clone(), recorded, options, Purpose::Inspection)?;
    let dir = paths::replica_dir(state.quorum, state.replica);
    let health = examined.state.health;
    let refusal = match health {
        ReplicaHealth::Sound | ReplicaHealth::Deleted => return Ok(None),
        ReplicaHealth::Damaged => Some(Refusal::DamagedBelowEnd),
        ReplicaHealth::Lost(reason) => refusal(disk, &dir, state, reason)?,
    };
    let action = match refusal {
        Some(refusal) => RepairAction::Refused(refusal),
        None => {
            let point = CutPoint::find(disk, &dir, &examined)?;
            let cut = Cut {
                last_index: point.last_index(),
                next_offset: point.next_offset(),
                loss: point.assess_loss(disk, &dir, &examined.state, recorded.synced)?,
                drops_snapshot: state.snapshot_index.is_some()
                    && (examined.snapshot.is_none() || state.snapshot_index > Some(point.last_index())),
                quarantined_files: point.files_to_quarantine(disk, &dir, state)?,
                position: Position(point.position),
                file: point.file,
            };
            match cut.drops_snapshot && state.quorum.is_coordinator() {
                true => RepairAction::Refused(Refusal::GroupsWithoutSnapshot),
                false => RepairAction::Cut(cut),
            }
        }
    };
    let missing_files = missing_files(disk, &dir, state)?;
    Ok(Some(ReplicaPlan { quorum: state.quorum, replica: state.replica, health, missing_files, action }))
}

fn missing_files<D: Disk>(disk: &D, dir: &Path, state: &ReplicaState) -> Result<Vec<PathBuf>, OpenError> {
    let segments = state
        .segments
        .iter()
        .map(|it| ReplicaFile::Segment { first_index: it.first_index, number: it.number });
    let snapshot = state.snapshot_index.map(|index| ReplicaFile::Snapshot { index });

    let mut missing = Vec::new();
    for path in segments.chain(snapshot).map(|file| dir.join(file.name())) {
        if header_recovery::open(disk, &path)?.is_none() {
            missing.push(path);
        }
    }
    Ok(missing)
}

/// Why a lost replica cannot be cut. `None`: it can.
fn refusal<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    reason: LostReason,
) -> Result<Option<Refusal>, OpenError> {
    let is_there = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        other => other.map(|_| true).map_err(crate::recovery::io_failed("list", dir))?,
    };
    let is_of_bytes = match reason {
        LostReason::CorruptEnd | LostReason::MissingSegment | LostReason::BadSnapshot => true,
        LostReason::AcceptedElsewhere
        | LostReason::ShorterThanAcknowledged
        | LostReason::UnknownState
        | LostReason::Diverged => false,
    };
    Ok(if !state.is_sole_member() {
        Some(Refusal::OtherMembers)
    } else if state.quorum == QuorumId::CONTROLLER {
        Some(Refusal::Metadata)
    } else if !is_of_bytes {
        Some(Refusal::UncertainPromises)
    } else if !is_there {
        Some(Refusal::DirectoryMissing)
    } else {
        None
    })
}
