//! How a replica stands: what its state machine, the view and the controller are told.

use super::Replica;
use mq_model::image::ReportedHealth;
use mq_raft::{Leadership, Member, Role};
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
    /// Whether the replica is rebuilding its state from its own log, and so needs all entries of that.
    pub(crate) is_rebuilding: bool,
    /// Whether no other replica has a vote.
    pub(crate) is_sole_voter: bool,
    /// Whether an install snapshot is replacing the log. Nothing of the old log may be stored or trimmed any more.
    pub(crate) is_installing: bool,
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

impl Replica {
    /// Role, term and progress at this moment.
    pub(crate) fn status(&self) -> ReplicaStatus {
        let leadership = self.member.as_ref().map_or_else(Leadership::default, |member| Leadership {
            role: if member.is_leader() { Role::Leader } else { Role::Follower },
            leader: member.leader(),
            term: member.term(),
        });
        let (start_term, start_last_index) = self.recovered_end;
        let has_reapplied = leadership.term > start_term || self.applied >= start_last_index;
        let knows_committed = (self.applied_term == leadership.term && has_reapplied)
            || mq_types::planted!("serves_before_its_term_commits");
        let has_applied_current_term = self.member.is_some() && knows_committed;
        let withholds_state = self.withholds_state();
        ReplicaStatus {
            quorum: self.quorum,
            replica: self.replica,
            leadership,
            has_applied_current_term,
            has_reached_leader: leadership.role == Role::Leader
                || self.lag.has_reached_leader(leadership.term, self.applied),
            serving: has_applied_current_term && leadership.role == Role::Leader && !withholds_state,
            applied: self.applied,
            health: self.shown_health(),
            withholds_state,
            is_rebuilding: self.is_rebuilding(),
            is_sole_voter: self.is_sole_voter,
            is_installing: self.member.as_ref().is_some_and(Member::is_installing),
        }
    }

    /// The durable health, except that a replica counts as damaged while it lacks its state.
    pub(super) fn shown_health(&self) -> ReplicaHealth {
        match self.health {
            ReplicaHealth::Sound if self.lacks_state() => ReplicaHealth::Damaged,
            health => health,
        }
    }

    /// The replica's health as reported to the controller.
    pub(crate) fn reported_health(&self) -> ReportedHealth {
        match self.shown_health() {
            ReplicaHealth::Sound | ReplicaHealth::Deleted => ReportedHealth::Sound,
            ReplicaHealth::Damaged => ReportedHealth::Damaged,
            ReplicaHealth::Lost(_) => ReportedHealth::Lost,
        }
    }
}
