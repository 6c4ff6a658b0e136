//! A member whose disk may have lost the end of its log, with entries that it has acknowledged.
//!
//! Raft needs a voter's log only to refuse candidates that lack its entries. The lost entries are of some term T or earlier,
//! so this member votes as if its log had every entry of T: only for a candidate whose last entry is of a later term, and
//! never for itself. The leader of a later term has all that was committed up to T, before its own first entry. So the
//! uncertainty ends when this log has an entry of such a term.
//!
//! The member starts in term T + 1, which deposes a leader that still counts on its old acknowledgements.

use super::Member;
use mq_types::message::MessageKind;
use mq_types::{Message, planted};
use raft::eraftpb;

/// The context of this member's answers to appends, which the `raft` crate leaves unused.
const UNCERTAIN_TAIL: &[u8] = b"UncertainTail";

impl Member {
    /// Whether the log may still lack entries that this replica has acknowledged.
    pub fn has_uncertain_tail(&self) -> bool {
        self.lost_tail_term.is_some_and(|lost| self.last_term() <= lost) && !planted!("damaged_tail_votes")
    }

    /// Whether a message must be ignored, because it could elect a leader without the lost entries.
    pub(super) fn abstains_from(&self, message: &Message) -> bool {
        let could_elect = match message.kind {
            MessageKind::PreVote | MessageKind::Vote => Some(message.log_term) <= self.lost_tail_term,
            // The member does ask for pre-votes when it misses a leader, since that wakes a sleeping one.
            MessageKind::PreVoteResponse => !message.reject,
            MessageKind::TimeoutNow => true,
            _ => false,
        };
        could_elect && self.has_uncertain_tail()
    }

    pub(super) fn mark_uncertain_tail(&self, message: &mut Message) {
        if message.kind == MessageKind::AppendResponse && self.has_uncertain_tail() {
            message.context = UNCERTAIN_TAIL.into();
        }
    }

    /// Whether a message deposes this leader only because its sender has an uncertain tail.
    pub(super) fn is_asked_for_new_term(&self, message: &Message) -> bool {
        self.is_leader() && message.term.0 == self.term().0 + 1 && message.context == UNCERTAIN_TAIL
    }

    /// Campaigns as the successor of a transfer does. The other voters would ignore pre-votes for an election timeout.
    pub(super) fn campaign_for_new_term(&mut self) {
        if self.must_not_campaign() {
            return;
        }
        let order = eraftpb::Message { msg_type: eraftpb::MessageType::MsgTimeoutNow, ..Default::default() };
        self.node.raft.step(order).expect("the `raft` crate refuses only proposals");
    }
}
