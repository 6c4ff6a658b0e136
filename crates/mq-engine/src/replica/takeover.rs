//! What replicas do when an operator has given up a majority.
//!
//! The replicas that were given up may come back, and elect a leader among themselves in any term. That leader takes no
//! records, because a broker that starts gets no older metadata than the controller's leader has, and deletes the
//! replica by it. The replica that was left ignores such a leader, also before it has any metadata after a restart.

use super::core::{Core, Lifecycle, Remains};
use super::desired_members::all_members;
use crate::turn::Turn;
use crate::{Event, LogEnd};
use mq_raft::Member;
use mq_types::persist::{LostReason, Membership, RecoveredReplica, ReplicaHealth};
use mq_types::{QuorumId, ReplicaId};

impl Core {
    /// Whether messages of this replica are dropped without an answer, which would tell it the new term.
    pub(super) fn distrusts(&self, sender: ReplicaId) -> bool {
        let assignment = &self.desired.assignment;
        if self.quorum == QuorumId::CONTROLLER || !assignment.replicas.is_empty() {
            return assignment.has_given_up(sender);
        }
        // Only the metadata tells a member that was added from one that was given up.
        self.member.as_ref().is_some_and(|member| all_members(member.membership()).all(|id| id != sender))
    }

    /// Becomes the only voter if a recovery has left this replica, and its term shows that it has not done so yet. If it
    /// returns true, Raft's work must be taken next, so that the term and the members are stored in one record.
    pub(super) fn take_over_if_ordered(&mut self, turn: &mut Turn) -> bool {
        let Some(term) = self.desired.assignment.recovery_term(self.replica) else { return false };
        let Some(member) = self.member.as_mut().filter(|member| member.term() < term) else { return false };
        let Some(members) = member.take_over(term) else { return false };
        let next_offset = member.next_offset();
        self.writes.change_members(members);
        self.writes.next_write().forces_members = true;
        self.is_sole_voter = true;
        turn.event(Event::TookOver { quorum: self.quorum, replica: self.replica, next_offset });
        true
    }

    /// Makes a lost replica the only member, if a recovery has left nothing else. The replica stays lost, but `mqctl log
    /// repair` may now cut its log. After that repair, [`Core::take_over_if_ordered`] raises the term.
    pub(super) fn prepare_repair_if_ordered(&mut self) {
        let Some(remains) = self.remains.as_mut().filter(|remains| !remains.is_prepared) else { return };
        let assignment = &self.desired.assignment;
        // The image names a survivor for ever, also when its quorum has long had other members again.
        let is_alone = assignment.ids().eq([self.replica]) && assignment.removing.is_empty();
        if self.lifecycle != Lifecycle::Lost || !is_alone || assignment.recovery_term(self.replica).is_none()
        {
            return;
        }

        remains.is_prepared = true;
        let conf_index = remains.end.last_index;
        self.writes.change_members(Membership {
            conf_index,
            voters: vec![self.replica],
            ..Membership::default()
        });
        let write = self.writes.next_write();
        write.forces_members = true;
        // Forgotten votes no longer matter, so only the end of the log is in doubt.
        write.health = Some(ReplicaHealth::Lost(LostReason::CorruptEnd));
    }

    /// The mark "lost" is durable, and the Raft member is about to be dropped.
    pub(super) fn note_remains(&mut self, health_before: ReplicaHealth) {
        // A repair may cut a damaged log far below Raft's end. Only the next start finds out where.
        if let Some(member) = self.member.as_ref().filter(|_| health_before == ReplicaHealth::Sound) {
            self.remains = Remains::new(self.health, log_end(member));
        }
        self.is_sole_voter |= self.remains.as_ref().is_some_and(|remains| remains.is_prepared);
    }

    /// The `log_end` of the view. A learner never forgets its leader, so it always tells.
    pub(super) fn log_end_without_leader(&self) -> Option<LogEnd> {
        let Some(member) = &self.member else { return self.remains.as_ref().map(|remains| remains.end) };
        let votes = || member.is_leader() || member.membership().voters.contains(&self.replica);
        (member.leader().is_none() || !votes()).then(|| log_end(member))
    }
}

impl Remains {
    /// `None`: the replica is not lost, or no repair could make it work.
    pub(super) fn recovered(found: &RecoveredReplica) -> Option<Box<Remains>> {
        let RecoveredReplica { last_index, next_offset, .. } = *found;
        let has_snapshot = found.snapshot.as_ref().is_some_and(|snapshot| snapshot.index <= last_index);
        if !found.quorum.is_partition() && !has_snapshot {
            return None;
        }
        Remains::new(
            found.health,
            LogEnd { last_term: found.term_history.last_term(), last_index, next_offset },
        )
    }

    fn new(health: ReplicaHealth, end: LogEnd) -> Option<Box<Remains>> {
        let ReplicaHealth::Lost(reason) = health else { return None };
        let is_other_history = matches!(reason, LostReason::Diverged | LostReason::AcceptedElsewhere);
        (!is_other_history).then(|| Box::new(Remains { end, is_prepared: false }))
    }
}

fn log_end(member: &Member) -> LogEnd {
    LogEnd {
        last_term: member.last_term(),
        last_index: member.last_index(),
        next_offset: member.next_offset(),
    }
}
