//! What damaged state logs mean for every replica.
//!
//! The rule is to trust nothing uncertain. A replica with other members becomes lost, since the others can serve its
//! records. A replica without other members stays in use if its newest state can be proven: by a record after the
//! damaged place, or by files that are exactly those that its last readable record lists.
//!
//! In the second case a newer record may have existed, but it cannot have listed other files. It can only have held a
//! newer term or vote, which matter between members only, or a higher log start inside a segment that still exists.
//! Records below that log start become readable again.

use super::{StateForRepair, StatePlan, StateVerdict};
use crate::Options;
use crate::disk::Disk;
use crate::format::paths::{self, ReplicaFile};
use crate::format::state_record::ReplicaState;
use crate::log::segment::Target;
use crate::read::walk::Step;
use crate::recovery::replica_recovery::{FoundReplica, examine};
use crate::recovery::state_recovery::{self, FoundState, Purpose, Salvaged};
use crate::recovery::{OpenError, io_failed, make_directory, sync};
use mq_types::persist::{LostReason, ReplicaHealth, Vote};
use mq_types::{EntryKind, Index, QuorumId, ReplicaId, Term};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The state with which a broker starts without a repair: the replicas that a damaged file lists are lost. Fails if one
/// of them may be the only copy of its log, so that an operator must decide.
pub(crate) fn read_for_start<D: Disk>(
    disk: &D,
    present: &BTreeSet<(QuorumId, ReplicaId)>,
    purpose: Purpose,
) -> Result<FoundState, OpenError> {
    let unknown = match state_recovery::read(disk, present.len(), purpose) {
        Err(error @ OpenError::StateUnknown { .. }) => error,
        other => return other,
    };
    let Some(salvaged) = state_recovery::salvage(disk, purpose)? else { return Err(unknown) };
    let may_be_only_copy = |ids: &(QuorumId, ReplicaId)| match salvaged.found.replicas.get(ids) {
        // A replica without members is waiting for its first install snapshot.
        Some(record) => {
            salvaged.touched.contains(ids)
                && record.health != ReplicaHealth::Deleted
                && !record.membership.voters.is_empty()
                && !record.has_other_voters()
        }
        None => true,
    };
    if present.iter().any(may_be_only_copy) {
        return Err(unknown);
    }
    Ok(judge_replicas(disk, salvaged, present, purpose)?.state)
}

/// Decides on every replica that a damaged file lists, and on every replica directory that no record lists.
pub(super) fn judge_replicas<D: Disk>(
    disk: &D,
    salvaged: Salvaged,
    present: &BTreeSet<(QuorumId, ReplicaId)>,
    purpose: Purpose,
) -> Result<StateForRepair, OpenError> {
    let Salvaged { found: mut state, bad_files, uncertain, touched } = salvaged;
    let options = Options::new(state.shards, [0; 32]);
    // An uncertain record without a directory belongs to a replica that was deleted later, or that was never created.
    state.replicas.retain(|ids, _| present.contains(ids) || !uncertain.contains(ids));
    let mut verdicts = Vec::new();
    for ids in touched {
        let Some(record) = state.replicas.get(&ids) else { continue };
        if matches!(record.health, ReplicaHealth::Lost(_) | ReplicaHealth::Deleted) {
            continue; // it cannot get worse
        }
        let recorded = state.recorded_of(record);
        let verdict = match (record.is_sole_member(), uncertain.contains(&ids)) {
            (false, _) => StateVerdict::Lost,
            (true, false) => StateVerdict::Current,
            (true, true) => {
                let examined = examine(disk, record.clone(), recorded, &options, purpose)?;
                match files_match_record(disk, record, &examined)? {
                    true => StateVerdict::Confirmed { term: Term(examined.state.vote.term.0 + 1) },
                    false => StateVerdict::Lost,
                }
            }
        };
        let record = state.replicas.get_mut(&ids).expect("it was found above");
        match verdict {
            StateVerdict::Confirmed { term } => record.vote = Vote { term, voted_for: None },
            StateVerdict::Lost => record.health = ReplicaHealth::Lost(LostReason::UnknownState),
            StateVerdict::Current | StateVerdict::Quarantined => {}
        }
        if verdict != StateVerdict::Current {
            record.version += 1;
        }
        verdicts.push((ids.0, ids.1, verdict));
    }
    let unlisted: BTreeSet<_> =
        present.iter().filter(|ids| !state.replicas.contains_key(ids)).copied().collect();
    verdicts.extend(unlisted.iter().map(|ids| (ids.0, ids.1, StateVerdict::Quarantined)));
    Ok(StateForRepair { state, plan: Some(StatePlan { files: bad_files, verdicts }), unlisted })
}

/// Whether the replica's files are exactly those that this record lists, so that no newer record can have listed
/// others.
fn files_match_record<D: Disk>(
    disk: &D,
    record: &ReplicaState,
    examined: &FoundReplica<D::File>,
) -> Result<bool, OpenError> {
    if record.health != ReplicaHealth::Sound
        || !record.accepted
        || examined.state.health != ReplicaHealth::Sound
    {
        return Ok(false);
    }
    let dir = paths::replica_dir(record.quorum, record.replica);
    let entries = disk.list(&dir).map_err(io_failed("list", &dir))?;
    let there: BTreeSet<String> = entries
        .into_iter()
        .map(|entry| entry.name)
        .filter(|name| !matches!(ReplicaFile::parse(name), Some(ReplicaFile::Index { .. })))
        .collect();
    let segments = record
        .segments
        .iter()
        .map(|listed| ReplicaFile::Segment { first_index: listed.first_index, number: listed.number });
    let snapshot = record.snapshot_index.map(|index| ReplicaFile::Snapshot { index });
    let named: BTreeSet<String> = segments.chain(snapshot).map(ReplicaFile::name).collect();
    Ok(there == named && !has_membership_entry_after(disk, &dir, examined, record.membership.conf_index)?)
}

/// Whether the log may have a membership entry after this index.
fn has_membership_entry_after<D: Disk>(
    disk: &D,
    dir: &Path,
    examined: &FoundReplica<D::File>,
    after: Index,
) -> Result<bool, OpenError> {
    for segment in examined.segments.iter().filter(|segment| segment.end.last_index > after) {
        let path = segment.path(dir);
        let first = Target::Index(after.next().max(segment.first_index()));
        let mut walker = segment.walk_towards(disk, dir, first).map_err(io_failed("read", &path))?;
        loop {
            match walker.step().map_err(io_failed("read", &path))? {
                Step::Frame(frame) => {
                    let meta = frame.meta();
                    if meta.kind == EntryKind::Membership && meta.index > after {
                        return Ok(true);
                    }
                }
                Step::End => break,
                Step::Bad => return Ok(true),
            }
        }
    }
    Ok(false)
}

/// Moves replica directories that no record lists to the quarantine. The next start would otherwise take them for
/// remains of an interrupted round and delete them.
pub(super) fn quarantine_directories<D: Disk>(
    disk: &D,
    directories: &BTreeSet<(QuorumId, ReplicaId)>,
) -> Result<(), OpenError> {
    if directories.is_empty() {
        return Ok(());
    }
    make_directory(disk, Path::new(paths::QUARANTINE))?;
    sync(disk, Path::new(""))?;
    let quarantine = Path::new(paths::QUARANTINE);
    let taken = disk.list(quarantine).map_err(io_failed("list", quarantine))?;
    for &(quorum, replica) in directories {
        let from = paths::replica_dir(quorum, replica);
        let to = free_name(&paths::replica_name(quorum, replica), |name| {
            taken.iter().any(|entry| entry.name == name)
        });
        disk.rename(&from, &to).map_err(io_failed("move to the quarantine", &from))?;
    }
    sync(disk, Path::new(paths::QUARANTINE))?;
    sync(disk, Path::new(paths::QUORUMS))
}

/// A free name in the quarantine, where an earlier directory of the same replica may lie already.
fn free_name(name: &str, is_taken: impl Fn(&str) -> bool) -> PathBuf {
    let mut free = name.to_owned();
    let mut number = 1;
    while is_taken(&free) {
        number += 1;
        free = format!("{name}.{number}");
    }
    Path::new(paths::QUARANTINE).join(free)
}
