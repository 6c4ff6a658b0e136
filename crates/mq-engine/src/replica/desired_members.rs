//! The members that the controller wants a quorum to have.

use mq_model::image::{Assignment, ReplicaInfo, ReportedHealth};
use mq_types::persist::Membership;
use mq_types::{QuorumId, ReplicaId, Term};
use std::collections::BTreeSet;

/// The fractional part of the golden ratio, in units of 2^-64. Its multiples are evenly spread even if only every nth is
/// taken, as a broker leads every nth quorum. A remainder of the quorum's ID would be the same for all of these.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The assignment of a quorum, and which of its replicas should vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DesiredMembers {
    /// The assigned replicas, and those that are being removed.
    pub(crate) assignment: Assignment,
    /// The members that should vote; all others are learners.
    pub(crate) voters: BTreeSet<ReplicaId>,
}

impl DesiredMembers {
    /// The desired members of a partition, where all replicas vote.
    pub(crate) fn all_voting(assignment: &Assignment) -> DesiredMembers {
        let voters = assignment.replicas.iter().map(|info| info.replica).collect();
        DesiredMembers { assignment: assignment.clone(), voters }
    }

    /// Whether this replica cannot become a member for now, because it is lost, or because its broker has to delete an
    /// older replica of the quorum first. The change does not wait for such a replica.
    pub(super) fn is_blocked(&self, replica: ReplicaId) -> bool {
        let Some(info) = self.assignment.get(replica) else { return true };
        let is_before = |old: &ReplicaInfo| old.replica.broker() == replica.broker();
        let has_predecessor = self.assignment.removing.iter().any(is_before);
        info.health == ReportedHealth::Lost || (info.accepted_directory.is_none() && has_predecessor)
    }

    /// Whether a leader of these members has nothing to change and nothing to report, as is true of nearly all leaders.
    pub(super) fn is_reached(&self, current: &Membership) -> bool {
        let Membership { voters, learners, voters_outgoing, .. } = current;
        learners.is_empty()
            && voters_outgoing.is_empty()
            && voters.len() == self.assignment.replicas.len()
            && voters.iter().all(|id| self.voters.contains(id))
            && !self.may_lead_to_deletion()
    }

    pub(super) fn can_join(info: &ReplicaInfo) -> bool {
        info.accepted_directory.is_some() && info.health != ReportedHealth::Lost
    }

    /// The replica that should lead; `None`: no metadata has arrived.
    pub(super) fn preferred_leader(&self) -> Option<ReplicaId> {
        self.assignment.replicas.first().map(|info| info.replica)
    }

    /// How many replicas the assignment lists before this one.
    fn position(&self, replica: ReplicaId) -> usize {
        self.assignment.replicas.iter().take_while(|info| info.replica != replica).count()
    }

    /// How many replicas should take over leadership before this one. The preferred leader is the first.
    ///
    /// The partitions of one leader often list their other replicas in the same order, so the second would inherit them
    /// all. That order is therefore rotated by an amount that varies with the quorum, and that all members agree on.
    pub(super) fn rank(&self, quorum: QuorumId, replica: ReplicaId) -> usize {
        let (replicas, position) = (&self.assignment.replicas, self.position(replica));
        if position == 0 || position == replicas.len() {
            return position;
        }

        let others_count = replicas.len() - 1;
        let fraction = quorum.0.wrapping_mul(GOLDEN_RATIO);
        let rotation = ((u128::from(fraction) * others_count as u128) >> u64::BITS) as usize;
        1 + (position - 1 + rotation) % others_count
    }

    /// Whether the leader has to report replicas as removed or replaceable, sooner or later.
    pub(super) fn may_lead_to_deletion(&self) -> bool {
        !self.assignment.removing.is_empty() || self.lost().next().is_some()
    }

    /// Whether this metadata is newer than the election of the leader that serves in `term`. The leader of quorum 0 makes
    /// the metadata itself.
    pub(super) fn is_newer_than_election(&self, quorum: QuorumId, term: Term) -> bool {
        quorum == QuorumId::CONTROLLER || self.assignment.announced_term == term
    }

    pub(super) fn lost(&self) -> impl Iterator<Item = ReplicaId> {
        let replicas = self.assignment.replicas.iter();
        replicas.filter(|info| info.health == ReportedHealth::Lost).map(|info| info.replica)
    }
}

pub(super) fn all_members(membership: &Membership) -> impl Iterator<Item = ReplicaId> {
    let Membership { voters, learners, voters_outgoing, learners_next, .. } = membership;
    [voters, learners, voters_outgoing, learners_next].into_iter().flatten().copied()
}

/// Whether this replica is the only voter.
pub(crate) fn is_sole_voter(membership: &Membership, replica: ReplicaId) -> bool {
    membership.voters == [replica] && membership.voters_outgoing.is_empty()
}
