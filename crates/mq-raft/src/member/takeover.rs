//! Makes a member the only voter without the consent of its quorum. That breaks Raft's promises, and is for an operator
//! who has given up a majority.

use super::Member;
use crate::convert;
use crate::membership::{self, MembershipTarget};
use mq_types::Term;
use mq_types::persist::Membership;
use raft::eraftpb::ConfChangeV2;
use std::collections::BTreeSet;

impl Member {
    /// The term of the last entry.
    pub fn last_term(&self) -> Term {
        Term(self.node.raft.raft_log.last_term())
    }

    /// Makes this member the only one, in a later `term`. Returns the new members, which the owner must record in the
    /// write of the next work; it must take that work before any other input. The member campaigns once the write is
    /// durable, and then commits its whole log.
    ///
    /// `None`: the member is busy or has no log, and nothing has changed. Try again later.
    pub fn take_over(&mut self, term: Term) -> Option<Membership> {
        assert!(term > self.term(), "term {term} does not follow term {}", self.term());
        let is_busy = self.has_work() || !self.writes_in_flight.is_empty() || self.pending_change.is_some();
        if self.ignores_input() || is_busy || self.membership().voters.is_empty() {
            return None;
        }
        self.lost_tail_term = None;
        self.node.raft.become_follower(term.0, raft::INVALID_ID);
        if !self.membership().voters_outgoing.is_empty() {
            self.force_change(&ConfChangeV2::default());
        }
        let alone =
            MembershipTarget { voters: BTreeSet::from([self.options.replica]), learners: BTreeSet::new() };
        if let Ok(change) = membership::change_to(self.membership(), &alone) {
            self.force_change(&change);
        }
        if !self.membership().voters_outgoing.is_empty() {
            self.force_change(&ConfChangeV2::default());
        }
        // With the last index, the membership entries in the log are skipped when they are committed.
        let members = Membership { conf_index: self.last_index(), ..self.membership().clone() };
        self.node.mut_store().force_membership(members);
        self.peer_activity.forget();
        self.update_peer_limits();
        self.pin_election_timeout();
        Some(self.membership().clone())
    }

    fn force_change(&mut self, change: &ConfChangeV2) {
        let conf_state = self.node.apply_conf_change(change).expect("the change follows from the members");
        let members = convert::membership_from_raft(&conf_state, self.last_index());
        self.node.mut_store().force_membership(members);
    }
}
