//! Which replicas should rather not lead.
//!
//! A member puts its priority into every message. So a voter can refuse a candidate whose priority is lower than its
//! own, and a leader knows to whom it may transfer leadership. A more up-to-date log always counts for more than the
//! priority: its replica may be the only one that can be elected.

use super::Member;
use mq_types::Message;
use mq_types::message::MessageKind;
use std::cmp::Reverse;

/// How fit a replica is to lead, the least fit first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// The replica's broker is about to stop. The replica refuses leadership that is transferred to it.
    Stopping = -4,
    /// The replica's disk has no room for records. Its leader withholds them.
    DiskFull = -3,
    /// The replica has a corrupt entry below the intact end of its log.
    Damaged = -2,
    /// The replica can lead, but its broker wants another one to.
    Low = -1,
    /// Nothing speaks against the replica.
    #[default]
    Normal = 0,
}

impl Priority {
    pub(super) fn of(number: i64) -> Priority {
        match number {
            ..=-4 => Priority::Stopping,
            -3 => Priority::DiskFull,
            -2 => Priority::Damaged,
            -1 => Priority::Low,
            0.. => Priority::Normal,
        }
    }
}

impl Member {
    /// This member's priority.
    pub fn priority(&self) -> Priority {
        Priority::of(self.node.raft.priority)
    }

    /// Sets this member's priority. A leader stays in office until its owner transfers leadership.
    pub fn set_priority(&mut self, priority: Priority) {
        self.node.set_priority(priority as i64);
    }

    /// Marks the replica as damaged: a bad entry was found below the intact end of its log. From now on it is elected
    /// only if no sound replica can be. A leader transfers leadership to the most up-to-date of the fitter voters that
    /// have answered lately.
    pub fn set_damaged(&mut self) {
        self.set_priority(self.priority().min(Priority::Damaged));
        let mut peers = self.peers();
        peers.retain(|peer| {
            peer.is_active() && peer.priority > self.priority() && self.can_lead(peer.replica)
        });
        if let Some(successor) = peers.iter().max_by_key(|peer| (peer.matched, Reverse(peer.replica))) {
            self.transfer_leader(successor.replica);
        }
    }

    /// Raises the priority of a vote request that must not be refused for its priority.
    ///
    /// The `raft` crate lets a voter refuse a candidate of lower priority, even one with a later last term, unless
    /// the candidate's log is longer. Then a damaged replica that alone has all committed entries would never be
    /// elected: this replica refuses it, and cannot win itself against its later last term. And a candidate that the
    /// leader has chosen deposes the leader by asking: to refuse it would leave the quorum without one.
    pub(super) fn overrule_priority(&self, message: &mut Message) {
        let asks = matches!(message.kind, MessageKind::PreVote | MessageKind::Vote);
        let is_chosen = message.context == raft::CAMPAIGN_TRANSFER;
        if asks && (is_chosen || message.log_term.0 > self.node.raft.raft_log.last_term()) {
            message.priority = Priority::Normal as i64;
        }
    }
}
