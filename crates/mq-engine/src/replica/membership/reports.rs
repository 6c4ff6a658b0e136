//! What a leader tells the controller about its members. Replicas are deleted on its word, so two rules guard it:
//!
//! 1. A leader reports a replica as removed or replaceable only if a majority has confirmed its leadership after it
//!    learned of the assignment. So every later leader is elected after the controller has made that assignment.
//! 2. A leader gives a vote only by metadata that is newer than its election. So no later leader gives a vote to a replica
//!    that was reported as removed, however late its broker gets the metadata.

use super::{DesiredMembers, all_members};
use crate::replica::Replica;
use crate::turn::Turn;
use mq_controller::Command;
use mq_model::image::ReportedHealth;
use mq_types::{QuorumId, ReplicaId, Term};

impl DesiredMembers {
    /// Whether the leader has to report replicas as removed or replaceable, sooner or later.
    pub(super) fn may_lead_to_deletion(&self) -> bool {
        !self.assignment.removing.is_empty() || self.lost().next().is_some()
    }

    /// Whether this metadata is newer than the election of the leader that serves in `term`. The leader of quorum 0 makes
    /// the metadata itself.
    pub(super) fn is_newer_than_election(&self, quorum: QuorumId, term: Term) -> bool {
        quorum == QuorumId::CONTROLLER || self.assignment.announced_term == term
    }

    fn lost(&self) -> impl Iterator<Item = ReplicaId> {
        let replicas = self.assignment.replicas.iter();
        replicas.filter(|info| info.health == ReportedHealth::Lost).map(|info| info.replica)
    }
}

impl Replica {
    /// Whether this replica leads, and no replica outside the members can become one with a log that it has now. A
    /// move that is taken back adds a removed replica again, until the metadata shows its removal.
    pub(in crate::replica) fn knows_all_logs(&self) -> bool {
        self.member.as_ref().is_some_and(|member| {
            self.status().serving
                && self.desired.is_newer_than_election(self.quorum, member.term())
                && self.desired.is_reached(member.membership())
        })
    }

    /// Whether this replica leads, and waits for metadata that is newer than its election.
    pub(in crate::replica) fn must_announce(&self) -> bool {
        self.member.as_ref().filter(|member| member.is_leader()).is_some_and(|member| {
            let lacks_voter = self.desired.voters.iter().any(|id| !member.membership().voters.contains(id));
            (lacks_voter || self.compaction.is_enabled)
                && !self.desired.is_newer_than_election(self.quorum, member.term())
        })
    }

    /// Sends the commands of a leader whose effect the metadata does not show yet.
    pub(crate) fn report_members(&self, turn: &mut Turn) {
        let Some(member) = self.member.as_ref().filter(|_| self.status().serving) else { return };
        let (quorum, term, membership) = (self.quorum, member.term(), member.membership());
        if self.must_announce() {
            turn.command(Command::AnnounceLeader { quorum, term });
        }
        // A lost replica leads again only after a repair. It may be the only copy, so it must not be replaced.
        if self.desired.lost().any(|id| id == self.replica) {
            let health = ReportedHealth::Sound;
            turn.command(Command::ReplicaHealthChanged { quorum, replica: self.replica, health });
        }
        if !self.leadership_check.is_confirmed() {
            return;
        }
        // A broker whose replica of quorum 0 is lost gets a new one by joining again.
        for replica in self.desired.lost().filter(|id| *id != self.replica && quorum != QuorumId::CONTROLLER)
        {
            turn.command(Command::ReplaceReplica { quorum, replica });
        }
        if member.is_membership_pending() || self.membership_write.is_some() {
            return;
        }
        let is_removed = |id: &ReplicaId| {
            all_members(membership).all(|member| member != *id)
                || mq_types::planted!("voter_reported_as_removed")
        };
        let removing = self.desired.assignment.removing.iter().map(|info| info.replica);
        let replicas: Vec<ReplicaId> = removing.filter(is_removed).collect();
        if !replicas.is_empty() {
            let revivals = self.desired.assignment.revivals;
            turn.command(Command::MembersRemoved { quorum, replicas, revivals });
        }
    }
}
