//! What brokers send to each other, and to whom.
//!
//! The network may lose, duplicate, reorder or delay any message: what matters is repeated by the engine that sent it.

use crate::controller::Command;
use mq_types::{BrokerId, Message, QuorumId, ReplicaId};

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
}

impl PeerMessage {
    /// The quorum that the message concerns. The engine of that quorum's shard gets the message.
    pub fn quorum(&self) -> QuorumId {
        match self {
            PeerMessage::Raft(message) => message.quorum,
            #[cfg(mq_next_level)]
            PeerMessage::Greeting(_) => QuorumId::CONTROLLER,
            PeerMessage::Command(_) | PeerMessage::Joined { .. } | PeerMessage::IdTaken { .. } => {
                QuorumId::CONTROLLER
            }
        }
    }
}
