//! Transfers of leadership. The leader proposes nothing more, brings its successor's log up to date, and tells it to
//! campaign (TimeoutNow).

use super::{Member, Priority};
use bytes::Bytes;
use mq_types::message::MessageKind;
use mq_types::{Message, ReplicaId, Term};

/// The context of a TimeoutNow whose receiver is to be a pinned leader.
const PINNED: &[u8] = b"pinned";

/// What a member knows of the latest transfers from it and to it.
#[derive(Default)]
pub(super) struct Transfer {
    /// Ticks until the transfer from this member is given up.
    ticks_left: usize,
    /// Whether the transfer from this member pins its successor.
    pins: bool,
    /// The term for which a transfer to this member has pinned it.
    pinned_term: Option<Term>,
}

impl Member {
    /// Transfers leadership to a voter that keeps its vote. Nothing can be proposed until the transfer is over, or is
    /// given up after a few ticks. Nothing happens if this member does not lead, or is transferring leadership already.
    pub fn transfer_leader(&mut self, to: ReplicaId) {
        self.begin_transfer(to, false);
    }

    /// Like [`Member::transfer_leader`], and the successor learns that it [is pinned](Member::is_pinned).
    pub fn transfer_and_pin_leader(&mut self, to: ReplicaId) {
        self.begin_transfer(to, true);
    }

    fn begin_transfer(&mut self, to: ReplicaId, pins: bool) {
        if self.is_leader() && self.can_lead(to) && !self.is_transferring() {
            self.transfer.ticks_left = self.options.transfer_ticks_max();
            self.transfer.pins = pins;
            self.node.transfer_leader(to.0);
            self.pin_election_timeout();
        }
    }

    /// Whether this member is transferring leadership, or has just stepped down for it and knows no successor yet.
    pub fn is_transferring(&self) -> bool {
        self.transfer.ticks_left > 0 && (self.node.raft.lead_transferee.is_some() || self.leader().is_none())
    }

    /// Whether this member was made the leader of this term by [`Member::transfer_and_pin_leader`].
    pub fn is_pinned(&self) -> bool {
        self.transfer.pinned_term == Some(self.term())
    }

    /// Lets this member count as pinned for the rest of this term, or no longer.
    pub fn set_pinned(&mut self, is_pinned: bool) {
        self.transfer.pinned_term = is_pinned.then_some(self.term());
    }

    /// Tells a voter that keeps its vote to campaign at once (TimeoutNow), although its log may lack entries. A
    /// leader that cannot read what the voter lacks has no other way to hand over. The voter wins if a majority has
    /// no more up-to-date logs than its own. Nothing happens if this member does not lead.
    pub fn trigger_election(&mut self, voter: ReplicaId) {
        if self.is_leader() && self.can_lead(voter) {
            self.node.raft.send_timeout_now(voter.0);
            self.pin_election_timeout();
        }
    }

    /// Gives up a transfer that takes too long. The `raft` crate would refuse proposals for an election timeout.
    pub(super) fn tick_transfer(&mut self) {
        self.transfer.ticks_left = self.transfer.ticks_left.saturating_sub(1);
        if self.transfer.ticks_left == 0 {
            self.node.raft.abort_leader_transfer();
        }
    }

    pub(super) fn abort_transfer_to(&mut self, peer: ReplicaId) {
        if self.node.raft.lead_transferee == Some(peer.0) {
            self.node.raft.abort_leader_transfer();
        }
    }

    /// Takes from a peer's message what concerns transfers.
    pub(super) fn note_transfer(&mut self, message: &Message) {
        if Priority::of(message.priority) == Priority::Stopping {
            self.abort_transfer_to(message.from);
        }
        if message.kind == MessageKind::TimeoutNow && message.term == self.term() {
            self.transfer.pinned_term = (message.context == PINNED).then_some(Term(message.term.0 + 1));
        }
    }

    /// Adds to an outgoing message what concerns transfers.
    pub(super) fn mark_for_transfer(&self, message: &mut Message) {
        message.priority = self.node.raft.priority;
        if message.kind == MessageKind::TimeoutNow && self.transfer.pins && self.is_transferring() {
            message.context = Bytes::from_static(PINNED);
        }
    }
}
