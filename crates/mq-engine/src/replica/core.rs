//! What every part of a replica needs: its Raft member, its log, its writes and its state machine.

use super::DesiredMembers;
use super::EntryBuilder;
use super::status::ReplicaStatus;
use crate::LogEnd;
use crate::event::Event;
use crate::machine::Machine;
use crate::segments::Segments;
use crate::turn::Turn;
use crate::writes::Writes;
use mq_raft::{Member, MembershipChange, Peer, Priority};
use mq_types::persist::{LostReason, NewReplica, ReplicaHealth};
use mq_types::{BrokerId, Index, QuorumId, ReplicaId, Term};

/// The state of a replica's life; the doc of `replica.rs` has the transitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lifecycle {
    /// The first write is in flight.
    Creating(Box<NewReplica>),
    /// The replica is on disk and waits for the controller to accept it.
    Created,
    /// The controller's acceptance is being written.
    Accepting,
    /// The replica is a working member of its quorum.
    Accepted,
    /// The log or the vote is uncertain, so the replica neither votes nor acknowledges.
    Lost,
    /// The deletion is being written.
    Deleting,
    /// The deletion is durable. The files may still be on their way out.
    Deleted,
}

/// The readable log of a lost replica, from which its partition may be recovered.
pub(super) struct Remains {
    pub(super) end: LogEnd,
    /// Whether this process has issued the write that makes the replica the only member.
    pub(super) is_prepared: bool,
}

/// A replica without the parts that look after it.
pub(super) struct Core {
    pub(super) quorum: QuorumId,
    pub(super) replica: ReplicaId,
    pub(super) lifecycle: Lifecycle,
    /// The durable health. See [`super::ReplicaStatus::health`] for what others are told.
    pub(super) health: ReplicaHealth,
    pub(super) is_sole_voter: bool,
    /// The Raft member; `None` while the replica is being created, and once it is lost or is being deleted.
    pub(super) member: Option<Member>,
    pub(super) remains: Option<Box<Remains>>,
    pub(super) writes: Writes,
    pub(super) segments: Segments,
    pub(super) applied: Index,
    pub(super) applied_term: Term,
    /// The replicas that the controller has assigned to this quorum, and which of them should vote.
    pub(super) desired: DesiredMembers,
    /// A committed membership change whose record is being written. The change takes effect once that is durable.
    pub(super) membership_write: Option<Box<MembershipChange>>,
    pub(super) machine: Machine,
}

impl Core {
    /// The Raft member, if this replica leads.
    pub(super) fn leader(&self) -> Option<&Member> {
        self.member.as_ref().filter(|member| member.is_leader())
    }

    /// Proposes the entries that have waited for another write. Must come before a transfer of leadership or a stop.
    pub(super) fn propose_deferred(&mut self) {
        let Some(member) =
            self.member.as_mut().filter(|member| member.is_leader() && !member.is_transferring())
        else {
            return;
        };
        let mut builder = EntryBuilder::new(member, member.last_appended_at_ms());
        self.machine.build_deferred(&mut builder);
        if !builder.is_empty() {
            let proposed = member.propose(builder.into_entries());
            assert!(proposed.is_ok(), "Raft takes the entries of a leader that is not transferring");
        }
    }

    /// Whether the replica is an accepted and sound member of its quorum.
    pub(super) fn is_working(&self, status: &ReplicaStatus) -> bool {
        self.lifecycle == Lifecycle::Accepted && status.health == ReplicaHealth::Sound
    }

    /// Lets the deletion that is due keep the files, if they may hold committed records that the quorum lacks.
    pub(super) fn quarantine_if_unique(&mut self, turn: &mut Turn) {
        if self.health == ReplicaHealth::Lost(LostReason::Diverged)
            || self.desired.assignment.has_given_up(self.replica)
        {
            self.writes.next_write().quarantine = true;
            turn.event(Event::Quarantined { quorum: self.quorum, replica: self.replica });
        }
    }

    /// The replica has just been accepted or started. The preferred leader campaigns without waiting for a
    /// timeout. A replica that is added later has no vote yet, and so does not.
    pub(super) fn campaign_if_preferred(&mut self) {
        if let Some(member) = &mut self.member
            && self.desired.preferred_leader() == Some(self.replica)
        {
            member.campaign_early(0);
        }
    }

    /// Tells Raft that this broker is probably down. If it has led, the other voters campaign in the order of their ranks.
    pub(super) fn member_down(&mut self, broker: BrokerId) {
        let Some(member) = &mut self.member else { return };
        let (down, mut up): (Vec<_>, Vec<_>) =
            member.voters().into_iter().partition(|id| id.broker() == broker);
        up.sort_by_key(|id| self.desired.rank(self.quorum, *id));
        let rank = up.iter().take_while(|id| **id != self.replica).count();
        for peer in down {
            member.peer_down(peer, rank);
        }
    }

    /// Whether this replica has leadership that it could still give away, or is giving it away now.
    pub(super) fn has_leadership_to_hand_over(&self) -> bool {
        let Some(member) = &self.member else { return false };
        let could_lead =
            |peer: &Peer| is_available(peer) && member.membership().voters.contains(&peer.replica);
        let is_just_elected = member.is_leader() && !member.has_committed_in_term();
        member.is_transferring() || is_just_elected || member.peers().iter().any(could_lead)
    }

    /// Messages to this broker were lost. Raft sends its replicas one append at a time until they answer.
    pub(super) fn unreachable(&mut self, broker: BrokerId) {
        let Some(member) = &mut self.member else { return };
        for peer in member.peers().into_iter().filter(|peer| peer.replica.broker() == broker) {
            member.unreachable(peer.replica);
        }
    }
}

/// Whether a voter answers, and is not about to stop.
pub(super) fn is_available(voter: &Peer) -> bool {
    voter.is_active() && voter.priority > Priority::Stopping
}
