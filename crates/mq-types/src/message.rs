//! A Raft message between two members of one quorum, independent of any wire format.
//!
//! `mq-raft` converts a message to the type of the `raft` crate. The meaning of the fields is that of the `raft`
//! crate's `Message`. `mq-peer` has the wire format.

use crate::compaction::CompactionBounds;
use crate::persist::InstallSnapshot;
use crate::{Entry, Index, QuorumId, ReplicaId, Term};

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// Entries to append. Without entries, this finds out where the logs match.
    Append,
    /// Acknowledges entries that are durable, or rejects an append and says where to try next.
    AppendResponse,
    /// Shows followers that the leader is alive, and tells them the commit index.
    Heartbeat,
    /// The response to a heartbeat.
    HeartbeatResponse,
    /// Asks whether the receiver would vote for the sender. No term is raised yet.
    PreVote,
    /// The response to a pre-vote.
    PreVoteResponse,
    /// Asks for a vote.
    Vote,
    /// The response to a vote request.
    VoteResponse,
    /// Tells the receiver to campaign at once, because leadership is transferred to it.
    TimeoutNow,
    /// Asks the leader for a read index.
    ReadIndex,
    /// The response with a read index.
    ReadIndexResponse,
    /// An install snapshot, for a receiver that needs trimmed entries. The receiver responds as to an append.
    Snapshot,
}

/// A message between two replicas of a quorum. Fields that its kind does not use are 0 or empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The quorum.
    pub quorum: QuorumId,
    /// The sender.
    pub from: ReplicaId,
    /// The receiver.
    pub to: ReplicaId,
    /// The kind of message.
    pub kind: MessageKind,
    /// The sender's term; 0 if this kind has none.
    pub term: Term,
    /// In an append, the index before the entries. In a response, the last index at which the logs match. In a
    /// heartbeat, see [`Message::leader_commit`].
    pub index: Index,
    /// The term of the entry at `index`.
    pub log_term: Term,
    /// The sender's commit index.
    pub commit: Index,
    /// The term of the entry at `commit`, for kinds that have it.
    pub commit_term: Term,
    /// The entries to append.
    pub entries: Vec<Entry>,
    /// Whether a response is a rejection.
    pub reject: bool,
    /// In a rejection, the index to try next.
    pub reject_hint: Index,
    /// The context of a read index, unique for each request.
    pub context: bytes::Bytes,
    /// The sender's Raft priority.
    pub priority: i64,
    /// In a heartbeat or its response, how far compaction may go. The engine sets and reads this; Raft does not.
    pub compaction: CompactionBounds,
    /// The install snapshot; `None` for every other kind.
    pub snapshot: Option<Box<InstallSnapshot>>,
}

impl Message {
    /// The leader's commit index, if this is a heartbeat of a leader that knows it. A heartbeat's `commit` is no higher
    /// than what the receiver has acknowledged, and so cannot tell the receiver that it lags.
    pub fn leader_commit(&self) -> Option<Index> {
        (self.kind == MessageKind::Heartbeat && self.index > Index(0)).then_some(self.index)
    }
}
