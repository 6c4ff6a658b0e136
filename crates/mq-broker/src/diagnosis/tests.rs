//! What is concluded from the reports of three brokers, in states that are hard to hold still in a running cluster.

use super::*;
use crate::diagnosis::survey::MoveProgress;
use mq_engine::{LogEnd, MemberView, PartitionView};
use mq_model::image::{Assignment, BrokerInfo, Image, ReplicaInfo, ReportedHealth};
use mq_node::BrokerReport;
use mq_testkit::unit::{replica_on, view};
use mq_types::persist::ReplicaHealth;
use mq_types::{DirectoryId, Index, Level, Offset, PartitionId, QuorumId, Term, TopicId};
use std::sync::Arc;

const TOPIC: TopicId = TopicId([1; 16]);

/// A healthy cluster with the topic "t", which wants three replicas. Broker 1 leads everything.
fn cluster(brokers: u32, partitions: u32) -> Survey {
    let info = |broker| ReplicaInfo {
        replica: replica_on(broker),
        accepted_directory: Some(DirectoryId::default()),
        begins_empty: false,
        health: ReportedHealth::Sound,
    };
    let assignment = Assignment { replicas: (1..=brokers).map(info).collect(), ..Assignment::default() };
    let partition = |id| PartitionInfo {
        id: PartitionId(id),
        quorum: QuorumId(1_024 + u64::from(id)),
        assignment: assignment.clone(),
        replication_factor: 3,
    };
    let topic = Topic {
        restored: None,
        isolated_for: None,
        earlier_partition_counts: Vec::new(),
        defaults: Default::default(),
        id: TOPIC,
        name: "t".to_owned(),
        configs: BTreeMap::new(),
        replication_factor: 3,
        partitions: (0..partitions).map(partition).collect(),
        deleted_at_ms: None,
        charged_to: String::new(),
        queues: Default::default(),
    };
    let member = |replica| MemberView {
        replica,
        voter: true,
        incoming: false,
        in_sync: true,
        lag_entries: 0,
        behind_since_ms: None,
    };
    let report = |broker| {
        let members = assignment.ids().map(member).collect();
        let view = PartitionView {
            replica: replica_on(broker),
            members,
            size_bytes: 100,
            ..view(Some(1), broker == 1)
        };
        let quorums = topic.partitions.iter().map(|partition| partition.quorum).chain([QuorumId::CONTROLLER]);
        let views = quorums.map(|quorum| (quorum, view.clone())).collect();
        (BrokerId(broker), BrokerReport { views, findings: Vec::new() })
    };
    let reports = (1..=brokers).map(report).collect();
    let image = Image {
        brokers: (1..=brokers).map(|id| (BrokerId(id), BrokerInfo::default())).collect(),
        controller_assignment: assignment,
        names: [("t".to_owned(), TOPIC)].into_iter().collect(),
        topics: [Arc::new(topic)].into_iter().collect(),
        ..Image::default()
    };
    Survey { image: Arc::new(image), reports, directories: BTreeMap::new() }
}

impl Survey {
    fn report_of(&mut self, broker: u32) -> &mut BrokerReport {
        self.reports.get_mut(&BrokerId(broker)).expect("it has answered")
    }

    fn info_of(&mut self, broker: u32) -> &mut BrokerInfo {
        Arc::make_mut(&mut self.image).brokers.get_mut(&BrokerId(broker)).expect("it is registered")
    }

    fn change_views(&mut self, broker: u32, change: impl Fn(&mut PartitionView)) {
        self.report_of(broker).views.values_mut().for_each(change);
    }

    fn lags(&mut self, broker: u32, voter: bool) {
        let replica = replica_on(broker);
        let behind = MemberView {
            replica,
            voter,
            incoming: false,
            in_sync: false,
            lag_entries: 7,
            behind_since_ms: Some(50),
        };
        self.change_views(1, |view| Arc::make_mut(&mut view.members)[broker as usize - 1] = behind);
    }

    fn cut(&mut self, from: u32, to: u32) {
        let finding =
            Finding::new(Severity::Warning, FindingCode::PeerUnreachable, format!("broker {to}"), "refused");
        self.report_of(from).findings.push(finding.since(Some(40)));
    }

    fn kill(&mut self, broker: u32) {
        self.reports.remove(&BrokerId(broker));
        self.reports.clone().into_keys().for_each(|other| self.cut(other.0, broker));
        self.lags(broker, true);
    }

    fn step_down(&mut self) {
        self.change_views(1, |view| {
            (view.leader, view.serving, view.leader_changed_at_ms) = (None, false, 60);
        });
    }

    fn first(&self) -> &PartitionInfo {
        &self.image.topics[&TOPIC].partitions[0]
    }

    fn explain_first(&self) -> Vec<Finding> {
        self.explain(&self.image.topics[&TOPIC], self.first())
    }
}

fn lines(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(|found| format!("{:?} {} {}", found.severity, found.code, found.subject)).collect()
}

#[test]
fn a_cluster_that_is_too_small_for_the_replication_factor_is_healthy() {
    assert_eq!(cluster(1, 2).health(), []);
    assert_eq!(lines(&cluster(2, 2).health()), ["Info TOO_FEW_BROKERS 2 partitions"]);
    assert_eq!(cluster(3, 2).health(), []);
}

#[test]
fn a_dead_broker_with_a_thousand_partitions_makes_three_findings() {
    let mut survey = cluster(3, 1_000);
    survey.kill(3);
    let health = survey.health();
    assert_eq!(
        lines(&health),
        [
            "Error BROKER_DOWN broker 3",
            "Warning UNDER_REPLICATED controller",
            "Warning UNDER_REPLICATED 1000 partitions"
        ]
    );
    assert_eq!(health[2].message, "t/0, t/1, t/2, …: only 2 replicas are in sync: broker 3 does not answer");
    assert_eq!((health[0].since_ms, health[2].since_ms), (Some(40), Some(50)));
    assert_eq!(
        lines(&survey.explain_first()),
        ["Warning UNDER_REPLICATED t/0", "Error BROKER_DOWN broker 3", "Info REPLICA_BEHIND t/0"]
    );
}

#[test]
fn a_broker_that_somebody_reaches_is_not_called_down() {
    let mut survey = cluster(3, 1);
    survey.reports.remove(&BrokerId(3));
    assert_eq!(lines(&survey.health()), ["Warning BROKER_SILENT broker 3"]);
    survey.cut(2, 3);
    assert_eq!(lines(&survey.health()), ["Warning PEER_UNREACHABLE broker 3"]);
}

#[test]
fn the_leader_is_that_of_the_highest_term_unless_it_has_stepped_down() {
    let mut survey = cluster(3, 1);
    survey.change_views(2, |view| (view.term, view.leader) = (Term(2), Some(replica_on(3))));
    survey.reports.remove(&BrokerId(3));
    let state = survey.partition(survey.first());
    assert_eq!((state.leader, state.term, state.leader_view), (Some(BrokerId(3)), Term(2), None));
    assert!(state.is_under_replicated, "the deposed leader's word does not count");

    let mut survey = cluster(3, 1);
    survey.step_down();
    assert_eq!(survey.partition(survey.first()).leader, None);
}

#[test]
fn recovery_is_advised_only_if_no_majority_is_left() {
    let mut survey = cluster(3, 1);
    survey.kill(3);
    survey.step_down();
    let says = |survey: &Survey, words: &str| {
        let first = survey.explain_first().remove(0);
        assert_eq!((first.code.as_str(), first.since_ms), ("LEADERLESS_PARTITION", Some(60)));
        assert!(first.message.contains(words), "{}", first.message);
    };
    says(&survey, "an election is in progress");
    assert_eq!(
        survey.health()[0].message,
        "refused; start it or check the network",
        "a removal needs a controller"
    );
    survey.info_of(2).directory = DirectoryId([2; 16]);
    says(
        &survey,
        "2 of 3 votes, but broker 2 has lost its replica and broker 3 does not answer; start the brokers that are down",
    );
    survey.info_of(3).directory = DirectoryId([3; 16]);
    says(&survey, "the majority is lost permanently: stop all brokers and run `mqd recover`");
}

#[test]
fn partitions_without_a_majority_are_recovered_one_by_one_while_the_controller_has_a_leader() {
    let mut survey = cluster(3, 2);
    let controller = survey.report_of(1).views[&QuorumId::CONTROLLER].clone();
    survey.reports.retain(|broker, _| broker.0 == 1);
    survey.step_down();
    let end = LogEnd { last_term: Term(2), last_index: Index(2), next_offset: Offset(0) };
    survey.change_views(1, |view| view.log_end = Some(end));
    let advises = |findings: Vec<Finding>, command: &str| {
        let finding = findings.iter().find(|finding| finding.code == "LEADERLESS_PARTITION");
        assert!(finding.is_some_and(|finding| finding.message.contains(command)), "{findings:?}");
    };
    advises(survey.health(), "`mqd recover`");
    survey.report_of(1).views.insert(QuorumId::CONTROLLER, controller);
    advises(survey.health(), "`mqctl partition recover TOPIC/N`");
    advises(survey.explain_first(), "`mqctl partition recover t/0`");
}

#[test]
fn a_leader_whose_followers_are_paused_is_an_error() {
    let mut survey = cluster(3, 1);
    for (broker, severity) in [(3, Severity::Warning), (2, Severity::Error)] {
        survey.reports.remove(&BrokerId(broker));
        survey.lags(broker, true);
        assert_eq!(survey.health()[0].severity, severity);
    }
    let message = survey.explain_first().remove(0).message;
    assert!(message.starts_with("nothing can be written: only 1 replica is in sync"), "{message}");
}

#[test]
fn corrupt_records_are_an_error_when_the_last_sound_replica_does_not_answer() {
    let mut survey = cluster(3, 1);
    for broker in [1, 2] {
        survey.change_views(broker, |view| view.health = ReplicaHealth::Damaged);
    }
    let finding = survey.explain_first().remove(0);
    assert_eq!(finding.severity, Severity::Warning);
    assert!(finding.message.contains("broker 2 has a damaged replica"), "{}", finding.message);
    assert!(survey.explain_first()[0].message.ends_with("is repaired automatically from any good copy"));
    survey.reports.remove(&BrokerId(3));
    assert_eq!(lines(&survey.health())[0], "Error DAMAGED_REPLICA t/0");
}

#[test]
fn a_move_shows_its_progress_and_what_holds_it_up() {
    let mut survey = cluster(4, 1);
    let topic = Arc::make_mut(&mut survey.image).topics.get_mut(&TOPIC).expect("it exists");
    let assignment = &mut Arc::make_mut(topic).partitions[0].assignment;
    assignment.removing.push(assignment.replicas.remove(2));
    survey.lags(4, false);
    survey.change_views(4, |view| view.size_bytes = 30);
    let (from, to) = ([1, 2, 3].map(BrokerId).into(), [1, 2, 4].map(BrokerId).into());
    let progress = MoveProgress { from, to, total_bytes: 100, done_bytes: 30 };
    assert_eq!(survey.partition(survey.first()).moving(), Some(progress));
    assert_eq!(lines(&survey.health()), ["Info MOVING t/0"]);
    survey.info_of(4).disk_full = true;
    assert_eq!(lines(&survey.health()), ["Warning MOVE_STUCK t/0"]);
    assert!(survey.health()[0].message.starts_with("broker 4 has a full disk; "));
}

#[test]
fn many_findings_of_one_kind_are_counted_and_hide_no_other() {
    let mut survey = cluster(3, 1);
    let damaged = |n| Finding::new(Severity::Warning, FindingCode::DamagedReplica, format!("t/{n}"), "");
    survey.report_of(2).findings.extend((0..25).rev().map(damaged));
    survey.report_of(3).findings.push(Finding::new(Severity::Error, FindingCode::DiskFull, "broker 3", ""));
    let health = survey.health();
    assert_eq!((health.len(), health[0].code.as_str()), (12, "DISK_FULL"));
    assert!(health[11].message.starts_with("and 15 more of this kind"));
    assert_eq!(lines(&survey.explain_first()), ["Error DISK_FULL broker 3", "Warning DAMAGED_REPLICA t/0"]);
}

#[test]
fn the_level_can_be_raised_once_the_last_broker_is_upgraded() {
    let mut survey = cluster(3, 1);
    for broker in 1..=3 {
        assert_eq!(survey.health(), []);
        survey.info_of(broker).levels.newest = Level(2);
    }
    assert_eq!(lines(&survey.health()), ["Info LEVEL_CAN_BE_RAISED cluster"]);
}
