//! What brokers send to each other, and to whom.
//!
//! The network may lose, duplicate, reorder or delay any message: what matters is repeated by the engine that sent it.

use bytes::Bytes;
use mq_controller::Command;
use mq_types::{BrokerId, Entry, Index, Message, Offset, QuorumId, ReplicaId, ShardId, ShardRule, Term};
use std::ops::Range;

/// The broker that gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// The broker with this id. It may be the sender: a quorum can have an old and a new replica on one broker.
    Broker(BrokerId),
    /// The broker that leads the controller, which may be the sender itself. A shell that does not know the leader
    /// sends the message to all brokers: the others ignore it.
    ControllerLeader,
}

/// A message from one broker to another.
#[derive(Clone, Debug)]
pub enum PeerMessage {
    /// A Raft message from one replica of a quorum to another.
    Raft(Message),
    /// A command for the controller to propose. Repeated until the image shows its effect.
    Command(Command),
    /// See `next_level`.
    #[cfg(mq_next_level)]
    Greeting(BrokerId),
    /// The reply to a [`Command::JoinBroker`]: the receiver may join the cluster.
    Joined {
        /// The receiver's new replica of quorum 0.
        replica: ReplicaId,
        /// The seed that the command carried.
        seed: u64,
    },
    /// The reply to a [`Command::JoinBroker`] if another data directory has the receiver's id. The receiver takes that
    /// one's place by asking again.
    IdTaken {
        /// The other directory's replica of quorum 0.
        replica: ReplicaId,
    },
    /// A damaged replica asks another member for entries that it cannot read.
    EntryRequest(EntryRequest),
    /// The reply to an [`EntryRequest`].
    EntryReply(EntryReply),
    /// A replica whose state is incomplete asks another member for its state, or gets the answer.
    State(StateMessage),
    /// A shard's sign of life, for all shards of the receiver.
    Pulse(Pulse),
}

/// A shard's sign of life. It stands for the heartbeats of all sleeping replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pulse {
    /// The sender's broker.
    pub broker: BrokerId,
    /// The sender.
    pub shard: ShardId,
    /// How many shards that broker runs.
    pub shards: u16,
    /// The sender's [`crate::Options::seed`], which a restart changes.
    pub seed: u64,
    /// Whether the sender is fit to lead.
    pub is_fit: bool,
    /// The memory pressure of the sender's broker.
    pub pressure: mq_model::pressure::Pressure,
}

/// A damaged replica's request for committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRequest {
    /// The quorum.
    pub quorum: QuorumId,
    /// The damaged replica.
    pub from: ReplicaId,
    /// The member that is asked.
    pub to: ReplicaId,
    /// The index of the first entry.
    pub first_index: Index,
    /// The index after the last entry.
    pub end_index: Index,
    /// The entries are of use only from a log that is compacted at least up to this offset.
    pub clean_end: Offset,
}

/// A member's reply to an [`EntryRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryReply {
    /// The quorum.
    pub quorum: QuorumId,
    /// The member that was asked.
    pub from: ReplicaId,
    /// The damaged replica.
    pub to: ReplicaId,
    /// The request's first index.
    pub first_index: Index,
    /// The sender's log was compacted up to this offset when the entries were read.
    pub clean_end: Offset,
    /// The entries from the first index on; at least one, possibly fewer than asked for.
    pub entries: Result<Vec<Entry>, EntryRefusal>,
}

/// Why a member sends no entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryRefusal {
    /// The member has yet to commit the first entry, or to compact its log far enough. Ask again later.
    NotYet,
    /// The member's log begins after the first entry.
    Trimmed {
        /// The index at which that log begins.
        first_index: Index,
        /// The offset at which that log begins.
        base_offset: Offset,
    },
    /// The member has no good copy of the first entry either, and has the effects of all that were asked for.
    Unreadable,
}

/// A request for the state of a member's state machine, or the answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateMessage {
    /// The quorum.
    pub quorum: QuorumId,
    /// The sender.
    pub from: ReplicaId,
    /// The receiver.
    pub to: ReplicaId,
    /// What the sender says.
    pub content: StateContent,
}

/// What a [`StateMessage`] says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateContent {
    /// The sender needs a complete state. A member that may have one later does not answer.
    Request {
        /// The state must cover at least this entry.
        index_min: Index,
        /// The index of the entry before the sender's log.
        prev_index: Index,
        /// The term of that entry.
        prev_term: Term,
    },
    /// The sender's state, which is complete.
    Offer(StateOffer),
    /// The sender has no complete state that could be of use, and expects none.
    Refusal,
}

/// A complete state of a state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateOffer {
    /// The last entry that the state covers.
    pub index: Index,
    /// The term of that entry.
    pub term: Term,
    /// The sender's log start.
    pub log_start: Offset,
    /// The state, as a snapshot has it.
    pub data: Bytes,
}

impl PeerMessage {
    /// The numbers of the shards whose engines get the message, on a broker with so many shards.
    pub fn shards(&self, rule: ShardRule, count: u16) -> Range<usize> {
        let of_quorum = usize::from(rule.shard(self.quorum(), count).0);
        if matches!(self, PeerMessage::Pulse(_)) { 0..count.into() } else { of_quorum..of_quorum + 1 }
    }

    /// The quorum that the message concerns; quorum 0 if it concerns a whole broker.
    pub fn quorum(&self) -> QuorumId {
        match self {
            PeerMessage::Raft(message) => message.quorum,
            PeerMessage::EntryRequest(request) => request.quorum,
            PeerMessage::EntryReply(reply) => reply.quorum,
            PeerMessage::State(message) => message.quorum,
            #[cfg(mq_next_level)]
            PeerMessage::Greeting(_) => QuorumId::CONTROLLER,
            PeerMessage::Pulse(_)
            | PeerMessage::Command(_)
            | PeerMessage::Joined { .. }
            | PeerMessage::IdTaken { .. } => QuorumId::CONTROLLER,
        }
    }
}
