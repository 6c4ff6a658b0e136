//! Rebuilds the state machine of a replica from what recovery has found on disk.

use crate::Options;
use crate::controller_driver::ControllerDriver;
use crate::coordinator_driver::CoordinatorDriver;
use crate::machine::Machine;
use crate::partition::Partition;
use crate::replica::is_sole_voter;
use mq_controller::{Command, Controller, RecoverError};
use mq_model::image::Image;
use mq_model::wire::DecodeError;
use mq_types::persist::{LostReason, RecoveredReplica, ReplicaHealth};
use mq_types::{Body, EntryMeta, Index, Level, Levels, Offset, QuorumId};

/// The engine cannot know whether the data directory has the last copy of a partition.
const MOVE_AWAY: &str = "Only if other brokers serve all its partitions, you can instead move the data directory \
                         away, keep it, and start again. As a last resort, `mqctl log dump DIR --records` prints its \
                         records for a new cluster";

/// Why an engine cannot continue from what recovery found. The broker must not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// The controller's only voter has no snapshot. Its log alone does not hold the whole metadata.
    #[error("quorum 0 has no snapshot (`mqctl log verify` names it): put it back. {MOVE_AWAY}")]
    NoImage,
    /// The controller's only voter is lost, and has not even the cluster's id. A start would wait for that for ever.
    #[error(
        "the log of quorum 0 has lost the cluster's metadata (see `mqctl log verify`): put it back. {MOVE_AWAY}"
    )]
    MetadataLost,
    /// The snapshot cannot be read.
    #[error("{0}; start a newer mq if a newer one wrote it. {MOVE_AWAY}")]
    Image(#[from] RecoverError),
    /// The snapshot of a coordinator cannot be read.
    #[error("the groups of quorum {quorum} cannot be read: {error}; start a newer mq. {MOVE_AWAY}")]
    Groups {
        /// The coordinator's quorum.
        quorum: QuorumId,
        /// What is wrong with the snapshot.
        error: DecodeError,
    },
    /// The cluster has a level that this version does not support.
    #[error(
        "the cluster has level {level}, and this version supports {levels}; run a version that supports level {level}"
    )]
    Level {
        /// The cluster's level.
        level: Level,
        /// The levels that this version supports.
        levels: Levels,
    },
}

/// The state machine of a recovered replica of a partition.
pub(crate) fn recover_partition(found: &RecoveredReplica) -> Machine {
    let (_, high_watermark) = committed_end(found);
    Machine::Partition(Box::new(Partition::recover(found, high_watermark)))
}

/// The state machine of a recovered replica of the controller or a coordinator, as of its newest snapshot.
pub(crate) fn recover_machine(options: &Options, found: &RecoveredReplica) -> Result<Machine, OpenError> {
    if found.quorum.is_coordinator() {
        return recover_coordinator(found);
    }
    assert_eq!(found.quorum, QuorumId::CONTROLLER, "a partition has no image");
    let (commit, _) = committed_end(found);
    if lacks_machine(found) && !is_sole_voter(&found.membership, found.replica) {
        // The replica gets the metadata from the others, or is lost and replaced.
        return Ok(Machine::Controller(Box::new(ControllerDriver::empty(options.controller))));
    }
    let snapshot = found.snapshot.as_ref().ok_or(OpenError::NoImage)?;
    let controller = Controller::recover(snapshot, options.controller)?;
    check_level(controller.image(), found, options.info.levels)?;
    let driver = if matches!(found.health, ReplicaHealth::Lost(_)) {
        let known = found.tail.iter().filter(|entry| entry.meta.index <= commit);
        let known: Vec<(EntryMeta, Body)> =
            known.filter_map(|entry| Some((entry.meta, entry.body.clone()?))).collect();
        let is_founded = Controller::newest_image(found).is_some_and(|image| !image.cluster_id.is_empty());
        if !is_founded && is_sole_voter(&found.membership, found.replica) {
            return Err(OpenError::MetadataLost);
        }
        ControllerDriver::new_read_only(controller, &known)
    } else {
        ControllerDriver::new(controller)
    };
    Ok(Machine::Controller(Box::new(driver)))
}

/// Whether recovery has left a replica of the controller or a coordinator without its state: the snapshot is corrupt, or a
/// committed entry after it.
pub(crate) fn lacks_machine(found: &RecoveredReplica) -> bool {
    !found.quorum.is_partition() && (found.snapshot.is_none() || found.producer_replay.has_corrupt_frame)
}

fn recover_coordinator(found: &RecoveredReplica) -> Result<Machine, OpenError> {
    if matches!(found.health, ReplicaHealth::Lost(_)) {
        return Ok(Machine::new_coordinator()); // it never serves, and its snapshot may be what is lost
    }
    if lacks_machine(found) && found.health == ReplicaHealth::Damaged {
        return Ok(Machine::new_coordinator()); // it gets the groups from the others
    }
    let snapshot = found.snapshot.as_ref().ok_or(DecodeError::Missing { field: "the snapshot" });
    match snapshot.and_then(|snapshot| CoordinatorDriver::recover(&snapshot.data)) {
        Ok(coordinator) => Ok(Machine::Coordinator(Box::new(coordinator))),
        Err(error) => Err(OpenError::Groups { quorum: found.quorum, error }),
    }
}

/// Checks that this version supports the level at the end of the controller's log. The stored commit index lags behind,
/// so all entries count.
fn check_level(snapshot: &Image, found: &RecoveredReplica, levels: Levels) -> Result<(), OpenError> {
    let mut image = snapshot.clone();
    for entry in &found.tail {
        // A command of a newer level cannot be decoded, and follows the one that has raised the level.
        if let Some(Body::Command(bytes)) = &entry.body
            && let Ok(command) = Command::decode(bytes)
        {
            _ = mq_controller::apply(&mut image, &command, entry.meta.index, entry.meta.appended_at_ms);
        }
    }
    match image.is_known() && !levels.contains(image.level) {
        true => Err(OpenError::Level { level: image.level, levels }),
        false => Ok(()),
    }
}

/// The last index and the end offset known to be committed.
///
/// The stored commit index lags behind the true one by a round or more. A sound replica soon learns the true one from
/// its quorum; a lost replica never does. But if a lost replica is the only voter, every entry was committed as soon as
/// it was on this disk, so all entries that recovery could read count. Otherwise one bad frame at the end would hide
/// sound records before it.
fn committed_end(found: &RecoveredReplica) -> (Index, Offset) {
    // With any other [`LostReason`], the stored members may be out of date: there may be other voters.
    let are_members_known = matches!(
        found.health,
        ReplicaHealth::Lost(LostReason::CorruptEnd | LostReason::MissingSegment | LostReason::BadSnapshot)
    );
    match are_members_known && is_sole_voter(&found.membership, found.replica) {
        true => (found.last_index, found.next_offset),
        false => (found.commit, found.high_watermark),
    }
}
