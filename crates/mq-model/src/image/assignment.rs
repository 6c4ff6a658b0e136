//! The replicas that the controller has assigned to a quorum. The quorum's leader changes Raft's membership step by
//! step until it matches; the image does not show how far that has come.
//!
//! A replica that is no longer assigned is *being removed* until the leader reports that it is not a member any more.
//! Only then may its broker delete the data. A lost replica is deleted earlier: as soon as its broker is assigned a new
//! one.

use super::Recovery;
use mq_types::{BrokerId, DirectoryId, ReplicaId, Term};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The replicas that the controller has assigned to a quorum, and those that it is taking away.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    /// The assigned replicas, the preferred leader first.
    pub replicas: Vec<ReplicaInfo>,
    /// The replicas that are being removed and may still be members. Their `accepted_directory` is kept: the quorum may need
    /// the vote of such a replica to remove it, and the replica votes only once its broker knows that it was accepted.
    pub removing: Vec<ReplicaInfo>,
    /// The term of the last command `AnnounceLeader`; 0: there was none.
    pub announced_term: Term,
    /// How often a replica that was being removed has been assigned again. Such a replica may have become a voter
    /// again, so no earlier report of its removal may count.
    pub revivals: u64,
    /// `None`: no operator has ever given up a majority of the quorum while the cluster ran.
    pub recovery: Option<Arc<Recovery>>,
    /// The term in which a restore or `mqd recover` has started the quorum; 0: neither has. Terms are leader epochs and
    /// fencing tokens, so it lies above those of the old cluster. It never changes while replicas are being created from it.
    pub base_term: Term,
    /// The offset at which the restored records end. See [`super::Image::inherited_end`].
    pub inherited_end: mq_types::Offset,
}

/// What the image stores about a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaInfo {
    /// The replica's id, which contains the id of its broker.
    pub replica: ReplicaId,
    /// The data directory for which the controller has accepted the replica; `None`: not accepted yet.
    pub accepted_directory: Option<DirectoryId>,
    /// Whether the replica begins empty, without members, if its broker creates it from this image. True for every
    /// replica that was added to an existing quorum, and for initial replicas that were not accepted yet when the
    /// assignment first changed.
    pub begins_empty: bool,
    /// The replica's health, as its broker has reported it.
    pub health: ReportedHealth,
}

/// The health of a replica, as its broker has reported it to the controller. Healing or a repair makes it better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReportedHealth {
    /// No problem is known.
    #[default]
    Sound,
    /// An entry in the replica's log is corrupt, below the log's intact end. The replica votes, but should not lead.
    Damaged,
    /// The replica neither votes nor acknowledges any more, and must be replaced.
    Lost,
}

impl Assignment {
    /// The ids of all replicas, including those that are being removed.
    pub fn ids(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.replicas.iter().chain(&self.removing).map(|info| info.replica)
    }

    /// Whether the replica is assigned or being removed.
    pub fn lists(&self, replica: ReplicaId) -> bool {
        self.ids().any(|id| id == replica)
    }

    /// The replica with this id, unless it is being removed.
    pub fn get(&self, replica: ReplicaId) -> Option<&ReplicaInfo> {
        self.replicas.iter().find(|info| info.replica == replica)
    }

    /// Whether the replica is no longer assigned, but may still be a member.
    pub fn is_being_removed(&self, replica: ReplicaId) -> bool {
        self.removing.iter().any(|info| info.replica == replica)
    }

    /// Whether an operator has given this replica up, together with a majority.
    pub fn has_given_up(&self, replica: ReplicaId) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| recovery.given_up.contains(&replica.0))
    }

    /// The term in which a recovery has made this replica the only voter; `None`: it has not.
    pub fn recovery_term(&self, replica: ReplicaId) -> Option<Term> {
        self.recovery.as_ref().filter(|it| it.replica == replica.0).map(|it| Term(it.term))
    }

    /// The term in which the initial replicas begin. The first leader has the next one.
    pub fn initial_term(&self) -> Term {
        self.base_term.max(mq_types::persist::TrimPoint::INITIAL.prev_term)
    }

    /// The highest term that the image knows of. Only ordinary elections have raised the quorum's term since.
    pub fn known_term(&self) -> Term {
        let recovered = Term(self.recovery.as_ref().map_or(0, |recovery| recovery.term));
        self.base_term.max(self.announced_term).max(recovered)
    }

    /// The data directory for which this replica was accepted, even if it is being removed; `None`: the replica is not
    /// accepted yet, or not listed.
    pub fn accepted_directory(&self, replica: ReplicaId) -> Option<DirectoryId> {
        let mut named = self.replicas.iter().chain(&self.removing);
        named.find(|info| info.replica == replica).and_then(|info| info.accepted_directory)
    }

    /// The quorum's replica on this broker, unless it is being removed.
    pub fn on(&self, broker: BrokerId) -> Option<&ReplicaInfo> {
        self.replicas.iter().find(|info| info.replica.broker() == broker)
    }

    /// The brokers of the assigned replicas, the preferred leader first.
    pub fn brokers(&self) -> Vec<BrokerId> {
        self.replicas.iter().map(|info| info.replica.broker()).collect()
    }

    /// Whether this broker has a replica that is assigned or being removed.
    pub fn involves(&self, broker: BrokerId) -> bool {
        self.ids().any(|id| id.broker() == broker)
    }

    /// The replica that this broker keeps if the quorum is assigned to it. That may be one that is being removed: so a
    /// move that is stuck can be taken back.
    pub fn kept_on(&self, broker: BrokerId) -> Option<&ReplicaInfo> {
        let can_be_revived =
            |info: &&ReplicaInfo| info.replica.broker() == broker && info.health != ReportedHealth::Lost;
        self.on(broker).or_else(|| self.removing.iter().find(can_be_revived))
    }

    /// The brokers that cannot be assigned a replica yet, because a lost one is being removed from them. A successor
    /// would have the lost replica deleted, before a leader has shown that the quorum works without it.
    pub fn blocked_brokers(&self) -> Vec<BrokerId> {
        let brokers = self.removing.iter().map(|info| info.replica.broker());
        brokers.filter(|broker| self.kept_on(*broker).is_none()).collect()
    }

    /// Whether most of the brokers that may have a vote in this quorum can use it. During a move this is an estimate:
    /// only the quorum knows its voters.
    pub fn has_majority_without(&self, silent: &BTreeSet<BrokerId>) -> bool {
        let listed = self.replicas.iter().chain(&self.removing);
        let may_vote = listed.filter(|info| info.accepted_directory.is_some() || !info.begins_empty);
        let broker = |info: &ReplicaInfo| info.replica.broker();
        let all: BTreeSet<_> = may_vote.clone().map(broker).collect();
        let intact: BTreeSet<_> =
            may_vote.filter(|info| info.health != ReportedHealth::Lost).map(broker).collect();
        intact.difference(silent).count() * 2 > all.len()
    }

    /// Whether a majority of the assigned replicas is on such brokers.
    pub fn is_mostly_on(&self, counts: impl Fn(BrokerId) -> bool) -> bool {
        2 * self.replicas.iter().filter(|info| counts(info.replica.broker())).count() > self.replicas.len()
    }

    /// The health of the best replica that may hold records; `None`: no replica is accepted yet.
    fn best_health(&self) -> Option<ReportedHealth> {
        let listed = self.replicas.iter().chain(&self.removing);
        listed.filter(|info| info.accepted_directory.is_some()).map(|info| info.health).min()
    }

    /// Whether all accepted replicas are lost, so that none can lead and carry out a move.
    pub fn is_lost(&self) -> bool {
        self.best_health() == Some(ReportedHealth::Lost)
    }

    /// Whether a move to these brokers would delete the last sound replica without copying it.
    pub fn drops_last_sound(&self, brokers: &[BrokerId]) -> bool {
        let is_unsound = |broker: &BrokerId| {
            self.kept_on(*broker).is_some_and(|info| info.health != ReportedHealth::Sound)
        };
        self.best_health() == Some(ReportedHealth::Sound) && brokers.iter().all(is_unsound)
    }

    /// Whether a majority of the quorum's initial replicas is accepted, so that they can elect a leader. Without a
    /// leader the members cannot be changed.
    pub fn can_elect_leader(&self) -> bool {
        let initial = || self.replicas.iter().filter(|info| !info.begins_empty);
        let accepted = initial().filter(|info| info.accepted_directory.is_some()).count();
        // If no initial replica is left, a majority was accepted before: otherwise none could have been replaced.
        accepted * 2 > initial().count() || initial().next().is_none()
    }

    /// The replica with this id, unless it is being removed.
    pub fn get_mut(&mut self, replica: ReplicaId) -> Option<&mut ReplicaInfo> {
        self.replicas.iter_mut().find(|info| info.replica == replica)
    }

    /// Lets replicas that are not accepted yet begin empty, without members. If such a replica were created now as an
    /// initial one, it would take the changed list for the quorum's first members, and could elect a second leader
    /// with them. A replica that was created before the change has the right list.
    fn let_unaccepted_begin_empty(&mut self) {
        self.replicas
            .iter_mut()
            .filter(|info| info.accepted_directory.is_none())
            .for_each(|info| info.begins_empty = true);
    }

    /// Assigns these replicas to the quorum. All others are being removed from now on.
    pub fn reassign(&mut self, desired: Vec<ReplicaInfo>) {
        let old = std::mem::replace(&mut self.replicas, desired);
        let dropped: Vec<ReplicaInfo> =
            old.into_iter().filter(|info| self.get(info.replica).is_none()).collect();
        let revived = self.removing.extract_if(.., |info| self.replicas.contains(info));
        self.revivals += revived.count() as u64;
        self.removing.extend(dropped);
        self.let_unaccepted_begin_empty();
    }

    /// Replaces a replica by a new one. The old replica is being removed from now on.
    pub fn replace(&mut self, old: ReplicaId, new: ReplicaInfo) {
        let place = self.replicas.iter_mut().find(|info| info.replica == old);
        let replaced =
            std::mem::replace(place.expect("only a replica that is not being removed is replaced"), new);
        self.removing.push(replaced);
        self.let_unaccepted_begin_empty();
    }

    /// Whether the assigned replicas are on different brokers, and no replica is listed twice.
    pub(super) fn are_distinct(&self) -> bool {
        let brokers: BTreeSet<BrokerId> = self.replicas.iter().map(|info| info.replica.broker()).collect();
        let ids: BTreeSet<ReplicaId> = self.ids().collect();
        brokers.len() == self.replicas.len() && ids.len() == self.replicas.len() + self.removing.len()
    }
}
