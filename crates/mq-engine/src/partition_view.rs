//! The published view of a partition. The shell serves reads by it, without asking the engine.
//!
//! Quorum 0 has a view too, for its leader and its health. The controller has no records, so both offsets are 0.

use mq_model::archive::ArchiveView;
use mq_types::outcomes::Outcomes;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Index, Offset, ReplicaId, Term};
use std::sync::Arc;

/// The state of a partition on this broker, as readers may see it. Its offsets never go back while the process runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    /// This broker's replica of the partition.
    pub replica: ReplicaId,
    /// The leader, if it is known here.
    pub leader: Option<ReplicaId>,
    /// The present term.
    pub term: Term,
    /// Whether this replica may serve reads: it leads, and has applied an entry of its own term. Also true for a lost
    /// replica that is the quorum's only voter, from which committed records can still be read.
    pub serving: bool,
    /// How far the local data may be trusted.
    pub health: ReplicaHealth,
    /// The log start: the first offset that can still be read.
    pub log_start: Offset,
    /// The high watermark: the offset after the last committed record. All records below it are durable here.
    pub high_watermark: Offset,
    /// The last stable offset: where the oldest open transaction begins, or else the high watermark.
    pub last_stable: Offset,
    /// How the transactions below `last_stable` have ended.
    pub outcomes: Outcomes,
    /// The size of the partition's log on this broker, in bytes.
    pub size_bytes: u64,
    /// Whether this replica has reached what its leader had committed, at some time since the broker started.
    pub caught_up: bool,
    /// When `leader` last changed, or the replica was opened, in ms since the Unix epoch.
    pub leader_changed_at_ms: i64,
    /// The members in order of their ids, at most a tick old. Empty if this replica does not know them: it is new, or
    /// lost.
    pub members: Arc<[MemberView]>,
    /// Where the log ends, for the choice of a survivor. `None`: the replica has no usable log, or it votes and knows a
    /// leader, so that appends need not change the view.
    pub log_end: Option<LogEnd>,
    /// Whether the replica knows all producers, outcomes of transactions and queues. Not sent to other brokers.
    pub completeness: Completeness,
    /// The partition's objects. Not sent to other brokers.
    pub archive: ArchiveView,
}

/// Whether corruption or a cut has hidden a part of a partition's state from a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Completeness {
    /// Nothing is missing.
    #[default]
    Complete,
    /// The replica does not serve, because it may still get a complete state.
    Withheld {
        /// A broker that may have one, and has not sent it; `None`: the replica has just begun to ask, or replays its log.
        awaited: Option<BrokerId>,
    },
    /// No member has a complete state, and the replica works with what it has.
    Incomplete,
}

/// The end of a log, committed or not. The log that would win an election is the greater one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The term of the last entry.
    pub last_term: Term,
    /// The index of the last entry.
    pub last_index: Index,
    /// The offset after the last record.
    pub next_offset: Offset,
}

impl PartitionView {
    /// Whether this replica would hold an election among exactly the voters of `leader_view`. A membership change takes effect on
    /// each replica when that replica applies it. Until then, the replica depends on the old voters.
    #[must_use]
    pub fn has_adopted_voters_of(&self, leader_view: &PartitionView) -> bool {
        self.voters().eq(leader_view.voters()) && !self.members.iter().any(|member| member.incoming)
    }

    /// The members that vote, in the order of their ids.
    pub fn voters(&self) -> impl Iterator<Item = ReplicaId> {
        self.members.iter().filter(|member| member.voter).map(|member| member.replica)
    }
}

/// A member of a quorum. Only the leader knows how far it has come: other views say `false`, 0 and `None` about that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// The member.
    pub replica: ReplicaId,
    /// Whether it votes. Otherwise it is a learner.
    pub voter: bool,
    /// Whether it votes only in the new half of a joint configuration, where an election also needs a majority of the old half.
    pub incoming: bool,
    /// Whether it has answered within two election timeouts, and has what was committed ten seconds ago.
    pub in_sync: bool,
    /// How many committed entries it has not acknowledged to this leader.
    pub lag_entries: u64,
    /// Since when this leader has seen it out of sync, in ms since the Unix epoch; `None`: it is in sync.
    pub behind_since_ms: Option<i64>,
}
