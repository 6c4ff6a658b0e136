//! What a leader tells the controller about its members. Replicas are deleted on its word, so two rules guard it:
//!
//! 1. A leader reports a replica as removed or replaceable only if a majority has confirmed its leadership after it
//!    learned of the assignment. So every later leader is elected after the controller has made that assignment.
//! 2. A leader gives a vote only by metadata that is newer than its election. So no later leader gives a vote to a replica
//!    that was reported as removed, however late its broker gets the metadata.

use super::LeadershipCheck;
use crate::replica::ReplicaStatus;
use crate::replica::core::Core;
use crate::replica::desired_members::all_members;
use crate::turn::Turn;
use mq_controller::Command;
use mq_model::image::ReportedHealth;
use mq_types::{QuorumId, ReplicaId};

/// Whether this replica leads, and no replica outside the members can become one with a log that it has now. A
/// move that is taken back adds a removed replica again, until the metadata shows its removal.
pub(in crate::replica) fn knows_all_logs(core: &Core, status: &ReplicaStatus) -> bool {
    core.member.as_ref().is_some_and(|member| {
        status.serving
            && core.desired.is_newer_than_election(core.quorum, member.term())
            && core.desired.is_reached(member.membership())
    })
}

/// Whether this replica leads, and waits for metadata that is newer than its election.
pub(in crate::replica) fn must_announce(core: &Core, is_compacted: bool) -> bool {
    core.member.as_ref().filter(|member| member.is_leader()).is_some_and(|member| {
        let lacks_voter = core.desired.voters.iter().any(|id| !member.membership().voters.contains(id));
        (lacks_voter || is_compacted) && !core.desired.is_newer_than_election(core.quorum, member.term())
    })
}

/// Sends the commands of a leader whose effect the metadata does not show yet.
pub(in crate::replica) fn report_members(
    core: &Core,
    status: &ReplicaStatus,
    check: &LeadershipCheck,
    is_compacted: bool,
    turn: &mut Turn,
) {
    let Some(member) = core.member.as_ref().filter(|_| status.serving) else { return };
    let (quorum, term, membership) = (core.quorum, member.term(), member.membership());
    if must_announce(core, is_compacted) {
        turn.command(Command::AnnounceLeader { quorum, term });
    }
    // A lost replica leads again only after a repair. It may be the only copy, so it must not be replaced.
    if core.desired.lost().any(|id| id == core.replica) {
        let health = ReportedHealth::Sound;
        turn.command(Command::ReplicaHealthChanged { quorum, replica: core.replica, health });
    }
    if !check.is_confirmed() {
        return;
    }
    // A broker whose replica of quorum 0 is lost gets a new one by joining again.
    for replica in core.desired.lost().filter(|id| *id != core.replica && quorum != QuorumId::CONTROLLER) {
        turn.command(Command::ReplaceReplica { quorum, replica });
    }
    if member.is_membership_pending() || core.membership_write.is_some() {
        return;
    }
    let is_removed = |id: &ReplicaId| {
        all_members(membership).all(|member| member != *id) || mq_types::planted!("voter_reported_as_removed")
    };
    let removing = core.desired.assignment.removing.iter().map(|info| info.replica);
    let replicas: Vec<ReplicaId> = removing.filter(is_removed).collect();
    if !replicas.is_empty() {
        let revivals = core.desired.assignment.revivals;
        turn.command(Command::MembersRemoved { quorum, replicas, revivals });
    }
}
