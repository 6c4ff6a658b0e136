//! Why a quorum has no leader, or too few replicas in sync.
//!
//! Messages here name brokers in ascending order, and nothing that differs between partitions with the same problem.
//! Otherwise they could not be merged. A command in an advice has [`ANY_PARTITION`] for that reason.

use super::ANY_PARTITION;
use crate::diagnosis::survey::{QuorumState, ReplicaState, Survey};
use mq_model::image::{Assignment, PartitionInfo, ReportedHealth, Topic};
use mq_node::health::{
    CONTROLLER, Finding, RECOVER, Severity, WITHOUT_CONTROLLER, WITHOUT_COORDINATOR, partition_subject,
};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{BrokerId, FindingCode};
use std::collections::BTreeSet;

/// What keeps a replica from voting or from storing records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Lost,
    /// The broker runs on another data directory, and the controller has not given up the old one.
    OtherDirectory,
    Silent,
    NotCreated,
    DiskFull,
    /// The replica votes and stores records, but is no full copy.
    Damaged,
}

impl Survey {
    pub(super) fn controller_finding(&self) -> Option<Finding> {
        let (assignment, mut state) = (&self.image.controller_assignment, self.controller());
        if state.leader.is_none() {
            let message =
                format!("{WITHOUT_CONTROLLER}: {}", self.why_leaderless(assignment, &state, RECOVER));
            let finding =
                Finding::new(Severity::Error, FindingCode::LeaderlessController, CONTROLLER, message);
            return Some(finding.since(leaderless_since_ms(&state)));
        }
        // The other replicas of quorum 0 are learners on purpose.
        let wanted = self.image.controller_voters();
        state.replicas.retain(|replica| replica.is_voter || wanted.contains(&replica.id));
        self.under_replicated_finding(CONTROLLER, WITHOUT_CONTROLLER, assignment, &state)
    }

    pub(super) fn partition_findings(&self, topic: &Topic, partition: &PartitionInfo) -> Vec<Finding> {
        let (assignment, state) = (&partition.assignment, self.partition(partition));
        let subject = partition_subject(topic, partition);
        let effect =
            if partition.quorum.is_coordinator() { WITHOUT_COORDINATOR } else { "nothing can be written" };
        // A lost replica that is the only one still serves reads, and so counts as the leader in its view.
        let repair = why_repair_is_enough(&state);
        if state.leader.is_none() || repair.is_some() {
            let (severity, message) = self.exclusive_queue_end(topic).unwrap_or_else(|| {
                let why = repair.unwrap_or_else(|| {
                    self.why_leaderless(assignment, &state, &self.recovery_advice(partition))
                });
                (Severity::Error, format!("{effect}: {why}"))
            });
            let finding = Finding::new(severity, FindingCode::LeaderlessPartition, subject, message);
            return vec![finding.since(leaderless_since_ms(&state))];
        }
        let mut findings = Vec::from_iter(unreadable_finding(&subject, &state));
        if let Some(mut finding) = self.under_replicated_finding(&subject, effect, assignment, &state) {
            if mq_model::config::TopicConfig::of(topic).compaction.is_some() {
                finding.message +=
                    "; compaction waits for all replicas, so old values stay and the log grows";
            }
            findings.push(finding);
        }
        let (placed, wanted) = (assignment.replicas.len(), partition.replication_factor as usize);
        // Who runs a single broker knows that there is one copy.
        if placed < wanted && self.image.brokers.len() > 1 && !state.is_under_replicated {
            let risk = if placed == 2 { ", and 2 replicas tolerate no broker failure" } else { "" };
            let message =
                format!("there are brokers for only {placed} of {wanted} replicas{risk}; add a broker");
            findings.push(Finding::new(Severity::Info, FindingCode::TooFewBrokers, &subject, message));
        }
        // In Kafka two replicas survive the loss of one, so operators do not expect this.
        if placed == 2 && wanted == 2 {
            let message = format!(
                "2 replicas tolerate no broker failure or restart, because a majority needs both; name three brokers in \
                 `mqctl partition move {ANY_PARTITION} --to BROKERS`"
            );
            findings.push(Finding::new(Severity::Info, FindingCode::TwoVoters, &subject, message));
        }
        if state.moving().is_some() {
            let new = state.replicas.iter().filter(|replica| !replica.is_voter && !replica.is_removing);
            let stuck = new.filter(|replica| {
                matches!(self.obstacle(assignment, replica), Some(Obstacle::Silent | Obstacle::DiskFull))
            });
            findings.push(match self.describe(assignment, stuck) {
                Some(stuck) => {
                    let message =
                        format!("{stuck}; fix that, or choose other brokers with `mqctl partition move`");
                    Finding::new(Severity::Warning, FindingCode::MoveStuck, subject, message)
                }
                None => {
                    let message =
                        "replicas are being moved; `mqctl partition list --moving` shows the progress";
                    Finding::new(Severity::Info, FindingCode::Moving, subject, message)
                }
            });
        }
        findings
    }

    /// How far each replica that is not in sync lies behind the leader.
    pub(super) fn lag_findings(&self, topic: &Topic, partition: &PartitionInfo) -> Vec<Finding> {
        let state = self.partition(partition);
        let finding = |replica: &ReplicaState<'_>| {
            let (broker, leader) = (replica.id.broker(), state.leader?);
            let lag = replica.lag_entries.filter(|lag| *lag > 0 && !replica.keeps_up)?;
            let message =
                format!("broker {broker} has not confirmed {lag} of the log entries of broker {leader}");
            let finding = Finding::new(
                Severity::Info,
                FindingCode::ReplicaBehind,
                partition_subject(topic, partition),
                message,
            );
            Some(finding.since(replica.behind_since_ms))
        };
        state.replicas.iter().filter_map(finding).collect()
    }

    /// An exclusive queue has one replica, on the broker of its connection, and ends with that connection.
    fn exclusive_queue_end(&self, topic: &Topic) -> Option<(Severity, String)> {
        let broker = BrokerId(self.image.declared_queue(topic)?.owner?.broker);
        let what = format!("the queue is exclusive to a connection of broker {broker}");
        Some(match self.reports.contains_key(&broker) {
            true => (
                Severity::Error,
                format!("{what}, and takes no messages; it is deleted when that connection ends"),
            ),
            false => (Severity::Info, format!("{what}, which does not answer; it is deleted automatically")),
        })
    }

    /// The lightest way out if the majority of this partition is gone for good.
    fn recovery_advice(&self, partition: &PartitionInfo) -> String {
        let controller = self.controller();
        let controller_works = controller.leader.is_some()
            && self.has_working_majority(&self.image.controller_assignment, &controller);
        if !controller_works {
            return RECOVER.to_owned();
        }

        let (flag, then) = match self.survivors(partition) {
            // A replica that was damaged before it became lost offers its log only after a restart.
            Ok(left) if left.request.survivor.is_none() && left.abandons_records() => (
                " --give-up",
                "; a lost replica still has records, so restart its broker and check the health again first",
            ),
            Ok(left) if left.request.survivor.is_none() => (" --give-up", ""),
            Ok(left) if left.needs_repair => {
                ("", "; the longest copy then needs a repair, for which its broker must stop")
            }
            Ok(_) | Err(_) => ("", ""),
        };
        format!(
            "run `mqctl partition recover {ANY_PARTITION}{flag}`, which reports what may be lost before it changes \
             anything{then}"
        )
    }

    /// `recover` is the advice for a majority that is gone for good.
    fn why_leaderless(&self, assignment: &Assignment, state: &QuorumState<'_>, recover: &str) -> String {
        let voters = || state.replicas.iter().filter(|replica| replica.is_voter);
        let needed = voters().count() / 2 + 1;
        let all_answer = state.replicas.iter().all(|replica| self.reports.contains_key(&replica.id.broker()));
        let first = if all_answer {
            ""
        } else {
            ". First start the brokers that are down, which may have the longest copy"
        };
        // The worst obstacle that must be overcome for a majority decides what to do.
        for (worst, advice) in [
            (Obstacle::Lost, format!("the majority is lost permanently: {recover}{first}")),
            (
                Obstacle::OtherDirectory,
                format!(
                    "the majority is lost, unless the earlier data directories are restored (is the disk mounted?); if \
                     they are permanently lost, {recover}"
                ),
            ),
            (
                Obstacle::Silent,
                format!("start the brokers that are down; if its data is permanently lost, {recover}"),
            ),
            (Obstacle::NotCreated, "new replicas require the controller and free disk space".to_owned()),
        ] {
            let (out, left): (Vec<_>, Vec<_>) = voters()
                .partition(|voter| self.obstacle(assignment, voter).is_some_and(|found| found <= worst));
            if let Some(out) = self.describe(assignment, out.into_iter()).filter(|_| left.len() < needed) {
                return format!("a leader needs {needed} of {} votes, but {out}; {advice}", voters().count());
            }
        }
        "an election is in progress; if this persists, look for slow disks and for brokers that cannot reach each other"
            .to_owned()
    }

    /// `effect` says what clients cannot do while the leader commits nothing.
    fn under_replicated_finding(
        &self,
        subject: &str,
        effect: &str,
        assignment: &Assignment,
        state: &QuorumState<'_>,
    ) -> Option<Finding> {
        let leader = state.leader.filter(|_| state.is_under_replicated)?;
        let (good, behind): (Vec<&ReplicaState<'_>>, _) =
            state.replicas.iter().partition(|replica| replica.is_voter && replica.is_in_sync);
        let since_ms = behind.iter().filter_map(|replica| replica.behind_since_ms).min();
        let count = match good.len() {
            0 => "no replica is".to_owned(),
            1 => "only 1 replica is".to_owned(),
            count => format!("only {count} replicas are"),
        };
        let heals = behind.iter().any(|replica| replica.is_damaged);
        let healing =
            if heals { "; a damaged replica is repaired automatically from any good copy" } else { "" };
        let message = match (state.leader_view, self.describe(assignment, behind.into_iter())) {
            (None, _) => format!("the leader, broker {leader}, has not reported which replicas are in sync"),
            (Some(_), Some(behind)) => format!("{count} in sync: {behind}{healing}"),
            (Some(_), None) => {
                format!("{count} placed; the rest are added when another broker is up and has free space")
            }
        };
        let (severity, message) = match self.has_working_majority(assignment, state) {
            true => (Severity::Warning, message),
            false => (Severity::Error, format!("{effect}: {message}")),
        };
        Some(Finding::new(severity, FindingCode::UnderReplicated, subject, message).since(since_ms))
    }

    /// Whether a majority of the voters can store what the leader sends. A leader takes seconds to notice that it has none.
    fn has_working_majority(&self, assignment: &Assignment, state: &QuorumState<'_>) -> bool {
        let voters = || state.replicas.iter().filter(|replica| replica.is_voter);
        let works = |voter: &&ReplicaState<'_>| match self.obstacle(assignment, voter) {
            None | Some(Obstacle::Damaged) => true,
            Some(Obstacle::Lost | Obstacle::OtherDirectory) => false,
            Some(Obstacle::Silent | Obstacle::NotCreated | Obstacle::DiskFull) => voter.keeps_up,
        };
        // The leader's broker may reach voters that this one does not, and only its view would show that.
        let is_unknown = state.leader.is_some_and(|leader| !self.reports.contains_key(&leader));
        is_unknown || voters().filter(works).count() * 2 > voters().count()
    }

    /// Says of each of these replicas why it does not count; `None`: there are none.
    fn describe<'state>(
        &self,
        assignment: &Assignment,
        replicas: impl Iterator<Item = &'state ReplicaState<'state>>,
    ) -> Option<String> {
        let sorted: BTreeSet<(BrokerId, _)> =
            replicas.map(|replica| (replica.id.broker(), self.obstacle(assignment, replica))).collect();
        let texts = sorted.into_iter().map(|(broker, obstacle)| match obstacle {
            Some(Obstacle::Lost) => format!("broker {broker} has lost its replica"),
            Some(Obstacle::OtherDirectory) => format!("broker {broker} runs on another data directory"),
            Some(Obstacle::Silent) => format!("broker {broker} does not answer"),
            Some(Obstacle::NotCreated) => format!("broker {broker} is still creating its replica"),
            Some(Obstacle::DiskFull) => format!("broker {broker} has a full disk"),
            Some(Obstacle::Damaged) => format!("broker {broker} has a damaged replica"),
            None => format!("broker {broker} has yet to catch up"),
        });
        texts.reduce(|all, next| format!("{all} and {next}"))
    }

    fn obstacle(&self, assignment: &Assignment, replica: &ReplicaState<'_>) -> Option<Obstacle> {
        let info =
            assignment.replicas.iter().chain(&assignment.removing).find(|info| info.replica == replica.id)?;
        let broker = self.image.brokers.get(&replica.id.broker())?;
        let is_lost = info.health == ReportedHealth::Lost
            || info.accepted_directory.is_some_and(|directory| directory != broker.directory)
            || replica.view.is_some_and(|view| matches!(view.health, ReplicaHealth::Lost(_)));
        let directories = info.accepted_directory.zip(self.directories.get(&replica.id.broker()));
        if is_lost {
            Some(Obstacle::Lost)
        } else if directories.is_some_and(|(accepted, present)| accepted != *present) {
            Some(Obstacle::OtherDirectory)
        } else if !self.reports.contains_key(&replica.id.broker()) {
            Some(Obstacle::Silent)
        } else if replica.view.is_none() || info.accepted_directory.is_none() {
            Some(Obstacle::NotCreated)
        } else if broker.disk_full {
            Some(Obstacle::DiskFull)
        } else {
            replica.is_damaged.then_some(Obstacle::Damaged)
        }
    }
}

/// The cause and its cure, if a partition's only replica has lost the end of its log. Its broker alone has to stop.
fn why_repair_is_enough(state: &QuorumState<'_>) -> Option<String> {
    let [only] = state.replicas.as_slice() else { return None };
    // A survivor serves reads once it has stored that it is the only member. Before that, a repair would be refused.
    let view = only.view.filter(|view| view.serving)?;
    let is_cut =
        matches!(view.health, ReplicaHealth::Lost(LostReason::CorruptEnd | LostReason::MissingSegment));
    is_cut.then(|| {
        format!(
            "the only replica, on broker {}, has lost a part of its log; stop that broker, run `mqctl log repair DATA_DIR`, \
             which reports what is lost before it changes anything, and start it",
            only.id.broker()
        )
    })
}

/// A finding if only damaged replicas answer, and others do not. If all are damaged, their brokers say so themselves.
fn unreadable_finding(subject: &str, state: &QuorumState<'_>) -> Option<Finding> {
    let mut views = state.replicas.iter().filter_map(|replica| replica.view);
    let is_unreadable = state.leader_view?.health == ReplicaHealth::Damaged
        && views.all(|view| view.health != ReplicaHealth::Sound)
        && state.replicas.iter().any(|replica| replica.view.is_none());
    let message = "reads of corrupt records can fail, since no healthy replica answers; start the brokers that are down";
    is_unreadable.then(|| Finding::new(Severity::Error, FindingCode::DamagedReplica, subject, message))
}

/// Since when the first of the working replicas has been without a leader.
fn leaderless_since_ms(state: &QuorumState<'_>) -> Option<i64> {
    let views = state.replicas.iter().filter_map(|replica| replica.view);
    let waiting = views.filter(|view| view.leader.is_none() && !view.members.is_empty());
    waiting.map(|view| view.leader_changed_at_ms).min()
}
