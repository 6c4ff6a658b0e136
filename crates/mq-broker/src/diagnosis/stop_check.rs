//! Decides from a [`Survey`] whether a broker can stop: whether each of its quorums keeps a majority in sync without it.
//!
//! What is not known counts against the stop. A quorum that is meant to have one or two voters stops with any of them,
//! and no wait would change that. So such a quorum is named, and does not hold the stop up.

use crate::diagnosis::survey::{QuorumState, ReplicaState, Survey, wanted_voters};
use mq_model::image::Topic;
use mq_node::health::CONTROLLER;
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, ReplicaId};

/// The fewest voters of which one can be spared.
const REDUNDANT_VOTERS_MIN: usize = 3;
/// How many quorums each list of a [`StopCheck`] names.
const QUORUMS_NAMED_MAX: usize = 100;

/// What the stop of a broker would do to the quorums.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StopCheck {
    /// The quorums that would have no majority in sync, or of which that is not known. The broker can stop if there are
    /// none.
    pub blocking: AffectedQuorums,
    /// How many of those have no known leader, and so do not work with the broker either.
    pub leaderless_count: usize,
    /// The quorums that stop with the broker because they are meant to have only one or two voters.
    pub without_redundancy: AffectedQuorums,
}

/// Some quorums, of which only the first are named.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AffectedQuorums {
    /// How many there are.
    pub count: usize,
    /// The controller comes first, then coordinators, then partitions by name.
    pub named: Vec<AffectedQuorum>,
}

/// A quorum that would not go on without a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AffectedQuorum {
    /// "controller", or a partition such as "orders/3".
    pub subject: String,
    /// Why, for people.
    pub reason: String,
}

impl AffectedQuorums {
    fn add(&mut self, subject: impl FnOnce() -> String, reason: String) {
        self.count += 1;
        if self.named.len() < QUORUMS_NAMED_MAX {
            self.named.push(AffectedQuorum { subject: subject(), reason });
        }
    }
}

impl Survey {
    /// The survey must have all quorums. `is_image_confirmed`: whether a majority of the controller has confirmed its
    /// image. `shown_name`: what the caller may know a topic as.
    pub(crate) fn check_stop(
        &self,
        broker: BrokerId,
        is_image_confirmed: bool,
        shown_name: impl Fn(&Topic) -> &str,
    ) -> StopCheck {
        let (mut check, image) = (StopCheck::default(), &self.image);
        if is_image_confirmed {
            // Not `controller_voters`, which shrinks while a replica is lost.
            let wanted = image.brokers.len();
            self.check_quorum(&mut check, broker, &self.controller(), wanted, || CONTROLLER.to_owned());
        } else {
            let reason =
                "no majority of it answers the broker that was asked, so the metadata may be out of date";
            check.blocking.add(|| CONTROLLER.to_owned(), reason.to_owned());
            check.leaderless_count += 1;
        }
        // Nobody reads or writes a topic in the trash.
        let live = image.names.values().map(|id| &image.topics[id]);
        for topic in image.coordinators_topic.iter().chain(live) {
            for partition in topic.partitions.iter().filter(|it| it.assignment.involves(broker)) {
                let subject = || format!("{}/{}", shown_name(topic), partition.id);
                let wanted = wanted_voters(image, partition);
                self.check_quorum(&mut check, broker, &self.partition(partition), wanted, subject);
            }
        }
        check
    }

    fn check_quorum(
        &self,
        check: &mut StopCheck,
        broker: BrokerId,
        state: &QuorumState<'_>,
        wanted_voters: usize,
        subject: impl FnOnce() -> String,
    ) {
        let Some(reason) = self.why_no_majority_without(broker, state) else { return };
        let is_moving = state.replicas.iter().any(|replica| replica.is_removing);
        let votes = state.replicas.iter().any(|replica| replica.id.broker() == broker && replica.is_voter);
        if wanted_voters >= REDUNDANT_VOTERS_MIN || is_moving {
            check.blocking.add(subject, reason);
            check.leaderless_count += usize::from(state.leader_view.is_none());
        } else if votes {
            let reason = match state.replicas.iter().filter(|replica| replica.is_voter).count() {
                1 => format!("broker {broker} is its only voter"),
                _ => "it needs both of its voters".to_owned(),
            };
            check.without_redundancy.add(subject, reason);
        }
    }

    /// `None`: the other voters are known to be a majority that is in sync.
    fn why_no_majority_without(&self, broker: BrokerId, state: &QuorumState<'_>) -> Option<String> {
        let Some(leader_view) = state.leader_view else {
            return Some("no leader reports which replicas are in sync".to_owned());
        };
        let voters = Vec::from_iter(leader_view.members.iter().filter(|member| member.voter));
        let (mut good_count, mut problems) = (0, Vec::new());
        for voter in voters.iter().filter(|voter| voter.replica.broker() != broker) {
            let replica = state.replicas.iter().find(|replica| replica.id == voter.replica);
            match replica.map_or(Some("is not known to have a replica"), |it| self.problem_of(it, state)) {
                Some(problem) => problems.push(format!("broker {} {problem}", voter.replica.broker())),
                None => good_count += 1,
            }
        }
        // While voters are exchanged, the old and the new ones each need a majority, and a view does not say which ones leave.
        let is_exchanging = state.replicas.iter().any(|replica| replica.is_removing && replica.is_voter);
        let needed = (voters.len() / 2 + 1).max(if is_exchanging { good_count + problems.len() } else { 0 });
        if good_count >= needed {
            return None;
        }
        if problems.is_empty() {
            problems.push("replicas are still being added or moved".to_owned());
        }
        let (all, problems) = (voters.len(), problems.join(" and "));
        Some(format!("needs {needed} of {all} voters in sync, and would have {good_count}: {problems}"))
    }

    /// Why a voter cannot be counted on. For some seconds a leader calls a follower in sync that has died or restarted,
    /// so the follower must confirm that.
    fn problem_of(&self, replica: &ReplicaState<'_>, state: &QuorumState<'_>) -> Option<&'static str> {
        let broker = replica.id.broker();
        if !self.reports.contains_key(&broker) {
            return Some("does not answer");
        }
        let Some(view) = replica.view else { return Some("has not opened its replica") };
        let follows = view.caught_up && view.leader.map(ReplicaId::broker) == state.leader;
        if view.health != ReplicaHealth::Sound {
            Some("has a damaged or lost replica")
        } else if self.image.brokers.get(&broker).is_some_and(|info| info.disk_full) {
            Some("has a full disk")
        } else if !(replica.is_in_sync && (follows || state.leader == Some(broker))) {
            Some("has yet to catch up")
        } else if state.leader_view.is_some_and(|leader_view| !view.has_adopted_voters_of(leader_view)) {
            Some("has yet to complete a change of the voters")
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests;
