//! How a replica stands: what its state machine, the view and the controller are told.

use mq_raft::Leadership;
use mq_types::persist::ReplicaHealth;
use mq_types::{Index, QuorumId, ReplicaId};

/// A replica's role, term and progress at this moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicaStatus {
    /// The quorum.
    pub(crate) quorum: QuorumId,
    /// The replica.
    pub(crate) replica: ReplicaId,
    /// Leader or follower, the leader if it is known, and the term.
    pub(crate) leadership: Leadership,
    /// Whether an entry of the current term has been applied, and with it everything that earlier terms committed.
    /// False after a restart until everything is applied again that may have been applied before.
    pub(crate) has_applied_current_term: bool,
    /// Whether the replica leads, or has applied all that its leader had committed when it first heard from it.
    pub(crate) has_reached_leader: bool,
    /// Whether the replica may serve reads: it leads, has applied an entry of its own term, and does not withhold its state.
    pub(crate) serving: bool,
    /// The last applied index.
    pub(crate) applied: Index,
    /// How far the local data may be trusted.
    pub(crate) health: ReplicaHealth,
    /// Whether the state is incomplete, and must not be served, passed on or stored while the replica looks for a better one.
    pub(crate) withholds_state: bool,
    /// Whether the replica looks for a complete state, or has no state at all.
    pub(crate) lacks_state: bool,
    /// Whether the replica is rebuilding its state from its own log, and so needs all entries of that.
    pub(crate) is_rebuilding: bool,
    /// Whether no other replica has a vote.
    pub(crate) is_sole_voter: bool,
    /// Whether an install snapshot is replacing the log. Nothing of the old log may be stored or trimmed any more.
    pub(crate) is_installing: bool,
    /// The number of segments in the log.
    pub(crate) segments_count: usize,
}

impl ReplicaStatus {
    /// Whether the replica is lost and its quorum's only voter. No other replica can know more, so clients may read
    /// what is left.
    pub(crate) fn is_read_only(&self) -> bool {
        self.is_sole_voter && matches!(self.health, ReplicaHealth::Lost(_))
    }

    /// Whether clients may read from this replica.
    pub(super) fn serves_reads(&self) -> bool {
        self.serving || self.is_read_only()
    }

    /// The leader as clients are told it.
    pub(super) fn shown_leader(&self) -> Option<ReplicaId> {
        if self.is_read_only() { Some(self.replica) } else { self.leadership.leader }
    }
}
