//! What replicas do when an operator has given up a majority.
//!
//! The replicas that were given up may come back, and elect a leader among themselves in any term. That leader takes no
//! records, because a broker that starts gets no older metadata than the controller's leader has, and deletes the
//! replica by it. The replica that was left ignores such a leader, also before it has any metadata after a restart.

use super::core::Core;
use super::desired_members::all_members;
use crate::turn::Turn;
use crate::{Event, LogEnd};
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

    /// The `log_end` of the view. A learner never forgets its leader, so it always tells.
    pub(super) fn log_end_without_leader(&self) -> Option<LogEnd> {
        let member = self.member.as_ref()?;
        let votes = || member.is_leader() || member.membership().voters.contains(&self.replica);
        (member.leader().is_none() || !votes()).then(|| LogEnd {
            last_term: member.last_term(),
            last_index: member.last_index(),
            next_offset: member.next_offset(),
        })
    }
}
