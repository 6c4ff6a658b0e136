//! Whether a broker can stop, in states that are hard to hold still in a running cluster.

use super::*;
use mq_engine::{MemberView, PartitionView};
use mq_model::image::{Assignment, BrokerInfo, Image, PartitionInfo, ReplicaInfo, ReportedHealth};
use mq_node::BrokerReport;
use mq_testkit::unit::{replica_on, view};
use mq_types::{DirectoryId, PartitionId, QuorumId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

const TOPIC: TopicId = TopicId([1; 16]);
const PARTITION: QuorumId = QuorumId(1_024);

fn assignment(count: u32) -> Assignment {
    let info = |broker| ReplicaInfo {
        replica: replica_on(broker),
        accepted_directory: Some(DirectoryId::default()),
        begins_empty: false,
        health: ReportedHealth::Sound,
    };
    Assignment { replicas: (1..=count).map(info).collect(), ..Assignment::default() }
}

/// A healthy cluster with the partition "t/0" on its first brokers. Broker 1 leads everything.
fn cluster(brokers: u32, replication_factor: u32) -> Survey {
    let replicas = replication_factor.min(brokers);
    let partition = PartitionInfo {
        id: PartitionId(0),
        quorum: PARTITION,
        assignment: assignment(replicas),
        replication_factor,
    };
    let topic = Topic {
        restored: None,
        isolated_for: None,
        earlier_partition_counts: Vec::new(),
        defaults: Default::default(),
        id: TOPIC,
        name: "t".to_owned(),
        configs: BTreeMap::new(),
        replication_factor,
        partitions: vec![partition],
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
    let report = |broker: u32| {
        let mut report = BrokerReport::default();
        for (quorum, count) in [(QuorumId::CONTROLLER, brokers), (PARTITION, replicas)] {
            let members = assignment(count).ids().map(member).collect();
            let view = PartitionView { replica: replica_on(broker), members, ..view(Some(1), broker == 1) };
            report.views.extend((broker <= count).then_some((quorum, view)));
        }
        (BrokerId(broker), report)
    };
    let image = Image {
        brokers: (1..=brokers).map(|id| (BrokerId(id), BrokerInfo::default())).collect(),
        controller_assignment: assignment(brokers),
        names: [("t".to_owned(), TOPIC)].into_iter().collect(),
        topics: [Arc::new(topic)].into_iter().collect(),
        ..Image::default()
    };
    let reports = (1..=brokers).map(report).collect();
    Survey { image: Arc::new(image), reports, directories: BTreeMap::new() }
}

fn view_on(survey: &mut Survey, broker: u32) -> &mut PartitionView {
    survey.reports.get_mut(&BrokerId(broker)).unwrap().views.get_mut(&PARTITION).unwrap()
}

fn member_on(survey: &mut Survey, broker: usize) -> &mut MemberView {
    &mut Arc::make_mut(&mut view_on(survey, 1).members)[broker - 1]
}

/// Takes a broker's vote away in every replica's view.
fn make_learner(survey: &mut Survey, broker: usize) {
    for view in survey.reports.values_mut().filter_map(|report| report.views.get_mut(&PARTITION)) {
        Arc::make_mut(&mut view.members)[broker - 1].voter = false;
    }
}

fn partition_of(survey: &mut Survey) -> &mut PartitionInfo {
    &mut Arc::make_mut(Arc::make_mut(&mut survey.image).topics.get_mut(&TOPIC).unwrap()).partitions[0]
}

fn check(survey: &Survey, broker: u32) -> StopCheck {
    survey.check_stop(BrokerId(broker), true, |topic| &topic.name)
}

fn lines(quorums: &AffectedQuorums) -> Vec<String> {
    quorums.named.iter().map(|it| format!("{}: {}", it.subject, it.reason)).collect()
}

#[test]
fn any_broker_of_a_healthy_cluster_can_stop() {
    for broker in 1..=3 {
        assert_eq!(check(&cluster(3, 3), broker), StopCheck::default());
    }
}

#[test]
fn a_broker_that_does_not_answer_is_not_in_sync_whatever_the_leader_says() {
    let mut survey = cluster(3, 3);
    survey.reports.remove(&BrokerId(3));
    let reason = "needs 2 of 3 voters in sync, and would have 1: broker 3 does not answer";
    let expected = [format!("controller: {reason}"), format!("t/0: {reason}")];
    assert_eq!(lines(&check(&survey, 2).blocking), expected);
    assert_eq!(check(&survey, 3), StopCheck::default(), "it is not missed");

    let mut survey = cluster(5, 5);
    survey.reports.remove(&BrokerId(5));
    assert_eq!(check(&survey, 2), StopCheck::default(), "three of five are left");
}

#[test]
fn only_a_sound_voter_that_has_caught_up_counts() {
    let blocks = |change: fn(&mut Survey), problem: &str| {
        let mut survey = cluster(3, 3);
        change(&mut survey);
        let found = lines(&check(&survey, 2).blocking);
        let is_said = |line: &String| line.starts_with("t/0") && line.ends_with(problem);
        assert!(found.iter().any(is_said), "{found:?}");
    };
    blocks(|it| member_on(it, 3).in_sync = false, "broker 3 has yet to catch up");
    blocks(|it| view_on(it, 3).caught_up = false, "broker 3 has yet to catch up");
    blocks(|it| view_on(it, 3).leader = None, "broker 3 has yet to catch up");
    blocks(|it| view_on(it, 3).health = ReplicaHealth::Damaged, "broker 3 has a damaged or lost replica");
    blocks(|it| make_learner(it, 3), "replicas are still being added or moved");
    let unapplied = "broker 3 has yet to complete a change of the voters";
    blocks(|it| Arc::make_mut(&mut view_on(it, 3).members)[2].voter = false, unapplied);
    blocks(|it| Arc::make_mut(&mut view_on(it, 3).members)[2].incoming = true, unapplied);
    blocks(|it| view_on(it, 1).serving = false, "no leader reports which replicas are in sync");
    blocks(
        |it| Arc::make_mut(&mut it.image).brokers.get_mut(&BrokerId(3)).unwrap().disk_full = true,
        "broker 3 has a full disk",
    );
}

#[test]
fn metadata_that_is_not_confirmed_holds_the_stop_up() {
    let found = cluster(3, 3).check_stop(BrokerId(2), false, |topic| &topic.name);
    assert_eq!((found.blocking.count, found.blocking.named[0].subject.as_str()), (1, "controller"));
    assert_eq!(found.leaderless_count, 1);
}

#[test]
fn blocking_quorums_without_a_leader_are_counted() {
    let counts = |survey: &Survey| {
        let found = check(survey, 2);
        (found.blocking.count, found.leaderless_count)
    };
    let mut survey = cluster(3, 3);
    survey.reports.remove(&BrokerId(3));
    assert_eq!(counts(&survey), (2, 0));
    view_on(&mut survey, 1).serving = false;
    assert_eq!(counts(&survey), (2, 1));
}

#[test]
fn a_quorum_without_redundancy_is_named_and_holds_nothing_up() {
    let only = "broker 1 is its only voter";
    for (survey, expected) in [
        (cluster(1, 3), vec![format!("controller: {only}"), format!("t/0: {only}")]),
        (cluster(3, 1), vec![format!("t/0: {only}")]),
        (cluster(3, 2), vec!["t/0: it needs both of its voters".to_owned()]),
    ] {
        let found = check(&survey, 1);
        assert_eq!((found.blocking.count, lines(&found.without_redundancy)), (0, expected));
    }
}

#[test]
fn a_broken_quorum_does_not_concern_a_broker_without_a_replica() {
    let mut survey = cluster(5, 3);
    view_on(&mut survey, 1).serving = false;
    assert_eq!((check(&survey, 3).blocking.count, check(&survey, 4).blocking.count), (1, 0));
}

#[test]
fn the_move_of_a_single_replica_is_waited_for() {
    let mut survey = cluster(3, 2);
    member_on(&mut survey, 2).voter = false;
    let partition = partition_of(&mut survey);
    partition.replication_factor = 1;
    partition.assignment.removing = vec![partition.assignment.replicas.remove(0)];
    assert_eq!((check(&survey, 1).blocking.count, check(&survey, 2).blocking.count), (1, 0));
}

#[test]
fn while_voters_are_exchanged_a_majority_of_all_is_not_enough() {
    let mut survey = cluster(5, 5);
    let partition = partition_of(&mut survey);
    partition.replication_factor = 3;
    partition.assignment.removing = partition.assignment.replicas.split_off(3);
    assert_eq!(check(&survey, 2).blocking.count, 0);
    member_on(&mut survey, 3).in_sync = false;
    assert_eq!(check(&survey, 2).blocking.count, 1, "of the new voters, only broker 1 would be left");
}

#[test]
fn a_long_list_is_counted() {
    let mut quorums = AffectedQuorums::default();
    (0..=QUORUMS_NAMED_MAX).for_each(|_| quorums.add(String::new, String::new()));
    assert_eq!((quorums.count, quorums.named.len()), (QUORUMS_NAMED_MAX + 1, QUORUMS_NAMED_MAX));
}
