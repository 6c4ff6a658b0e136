//! Commands applied to the image: their results, and when they are refused.

use crate::images::{
    AT_MS, add, apply, brokers, change_topic, configs, create, delete, directory, refused, replica, restore,
    three_brokers, topic_id,
};
use mq_controller::{Command, Rejection};
use mq_model::controller::Reply;
use mq_model::image::{BrokerInfo, Image};
use mq_types::{BrokerId, Index, Level, PartitionId, QuorumId, ReplicaId};
use std::collections::BTreeMap;

fn purge(id: u8) -> Command {
    Command::PurgeTopic { topic_id: topic_id(id), in_trash_since_ms: None }
}

#[test]
fn a_cluster_is_created_once() {
    let mut image = Image::default();
    let found = |cluster_id: &str| Command::CreateCluster {
        cluster_id: cluster_id.to_owned(),
        first_replica: None,
        level: Level::FIRST,
    };
    refused(&mut image, &found(""), &Rejection::NoClusterId);
    assert_eq!(apply(&mut image, &found("one")), Ok(Reply::Done));
    refused(&mut image, &found("two"), &Rejection::ClusterExists { cluster_id: "one".to_owned() });
    assert_eq!(image.cluster_id, "one");
}

#[test]
fn a_broker_that_registers_again_replaces_its_earlier_registration() {
    let mut image = three_brokers();
    let info = BrokerInfo { rack: "b".to_owned(), directory: directory(9), ..BrokerInfo::default() };
    let register = Command::RegisterBroker { broker: BrokerId(2), info: info.clone() };
    assert_eq!(apply(&mut image, &register), Ok(Reply::Done));
    assert_eq!((image.brokers.len(), &image.brokers[&BrokerId(2)]), (3, &info));
    let nobody = Command::RegisterBroker { broker: BrokerId(0), info };
    refused(&mut image, &nobody, &Rejection::BrokerIdZero);
}

#[test]
fn quorum_ids_begin_at_1024_and_allocations_at_2() {
    let mut image = three_brokers();
    let topic = change_topic(&mut image, &create(1, "a", &[&[1, 2], &[2, 3]]));
    let ids: Vec<_> = topic.partitions.iter().map(|p| (p.id, p.quorum, p.replica_ids())).collect();
    assert_eq!(
        ids,
        [
            (PartitionId(0), QuorumId(1024), vec![replica(1, 2), replica(2, 2)]),
            (PartitionId(1), QuorumId(1025), vec![replica(2, 3), replica(3, 2)]),
        ]
    );
    assert_eq!(topic.replication_factor, 2);
    assert_eq!(image.topic("a"), Some(&topic));
    assert_eq!(image.partition(QuorumId(1025)), Some((&topic, &topic.partitions[1])));
    assert_eq!(image.partition(QuorumId(1026)), None);
}

#[test]
fn names_and_ids_of_topics_are_unique() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    let name = "a".to_owned();
    refused(&mut image, &create(2, "a", &[&[1]]), &Rejection::NameTaken { name, topic_id: topic_id(1) });
    refused(&mut image, &create(1, "b", &[&[1]]), &Rejection::TopicIdTaken { topic_id: topic_id(1) });
}

#[test]
fn an_invalid_placement_is_refused() {
    let mut image = three_brokers();
    refused(&mut image, &create(1, "a", &[]), &Rejection::NoPartitions);
    refused(&mut image, &create(1, "a", &[&[]]), &Rejection::NoReplicas);
    refused(&mut image, &create(1, "a", &[&[1, 4]]), &Rejection::UnknownBroker { broker: BrokerId(4) });
    refused(&mut image, &create(1, "a", &[&[2, 2]]), &Rejection::DuplicateBroker { broker: BrokerId(2) });
    change_topic(&mut image, &create(1, "a", &[&[1, 2]]));
    refused(&mut image, &add(1, 1, &[]), &Rejection::NoPartitions);
    refused(&mut image, &add(1, 1, &[&[]]), &Rejection::NoReplicas);
}

#[test]
fn new_partitions_are_added_after_the_existing_ones() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    change_topic(&mut image, &create(2, "b", &[&[1]]));
    let topic = change_topic(&mut image, &add(1, 1, &[&[2], &[3]]));
    let ids: Vec<_> = topic.partitions.iter().map(|p| (p.id.0, p.quorum.0)).collect();
    assert_eq!(ids, [(0, 1024), (1, 1026), (2, 1027)]);
}

#[test]
fn adding_partitions_is_refused_if_their_number_has_changed_since_the_plan() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1], &[1], &[1]]));
    let changed = |planned_on, wanted| {
        let name = "a".to_owned();
        Rejection::PartitionCountChanged { name, planned_on, found: 3, wanted }
    };
    refused(&mut image, &add(1, 2, &[&[1], &[1]]), &changed(2, 4));
    refused(&mut image, &add(1, 4, &[&[1]]), &changed(4, 5));
    refused(&mut image, &add(1, u32::MAX, &[&[1]]), &changed(u32::MAX, u32::MAX));
}

#[test]
fn adding_partitions_that_another_command_has_just_added_changes_nothing() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1], &[1], &[1]]));
    let next_quorum = image.next_quorum;
    assert_eq!(change_topic(&mut image, &add(1, 1, &[&[1], &[1]])).partitions.len(), 3);
    assert_eq!(image.next_quorum, next_quorum);
}

#[test]
fn altering_configs_changes_only_the_given_ones() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    let mut alter = |set: &[(&str, &str)], unset: &[&str]| {
        let unset = unset.iter().map(|key| (*key).to_owned()).collect();
        let command = Command::AlterTopicConfigs { topic_id: topic_id(1), set: configs(set), unset };
        change_topic(&mut image, &command).configs.clone()
    };
    assert_eq!(alter(&[("x", "1"), ("y", "2")], &[]), configs(&[("x", "1"), ("y", "2")]));
    assert_eq!(alter(&[("z", "3"), ("y", "4")], &["x", "w"]), configs(&[("y", "4"), ("z", "3")]));
}

#[test]
fn a_deleted_topic_is_in_the_trash_and_its_name_is_free() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    assert_eq!(apply(&mut image, &delete(1)), Ok(Reply::Deleted));
    assert_eq!(image.topic("a"), None);
    assert_eq!(image.topics[&topic_id(1)].deleted_at_ms, Some(AT_MS));
    assert!(image.replicas_to_delete.is_empty(), "its replicas are kept");
    change_topic(&mut image, &create(2, "a", &[&[1]]));
}

#[test]
fn a_topic_in_the_trash_cannot_be_changed() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    apply(&mut image, &delete(1)).unwrap();
    let in_trash = Rejection::InTrash { name: "a".to_owned(), topic_id: topic_id(1) };
    let alter = Command::AlterTopicConfigs { topic_id: topic_id(1), set: BTreeMap::new(), unset: Vec::new() };
    for command in [delete(1), alter, add(1, 1, &[&[1]])] {
        refused(&mut image, &command, &in_trash);
    }
}

#[test]
fn a_restored_topic_equals_the_deleted_one() {
    let mut image = three_brokers();
    let before = change_topic(&mut image, &create(1, "a", &[&[1], &[2]]));
    apply(&mut image, &delete(1)).unwrap();
    assert_eq!(change_topic(&mut image, &restore(1)), before);
    assert_eq!(change_topic(&mut image, &restore(1)), before, "a second time changes nothing");
    assert_eq!(image.topic("a"), Some(&before));
}

#[test]
fn a_topic_is_not_restored_if_its_name_is_taken() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    apply(&mut image, &delete(1)).unwrap();
    change_topic(&mut image, &create(2, "a", &[&[1]]));
    let taken = Rejection::NameTaken { name: "a".to_owned(), topic_id: topic_id(2) };
    refused(&mut image, &restore(1), &taken);
}

#[test]
fn the_orders_to_delete_the_replicas_of_a_purged_topic_stay_until_they_are_deleted() {
    let mut image = three_brokers();
    let topic = change_topic(&mut image, &create(1, "a", &[&[1, 2], &[3, 1]]));
    assert_eq!(apply(&mut image, &purge(1)), Ok(Reply::Deleted));
    assert_eq!((image.topics.len(), image.names.len()), (0, 0));
    for partition in &topic.partitions {
        assert_eq!(image.replicas_to_delete[&partition.quorum], partition.replica_ids());
    }
    for partition in &topic.partitions {
        for replica in partition.replica_ids() {
            let deleted = Command::ReplicaDeleted { quorum: partition.quorum, replica };
            assert_eq!(apply(&mut image, &deleted), Ok(Reply::Done));
            refused(&mut image, &deleted, &Rejection::UnknownReplica { quorum: partition.quorum, replica });
        }
    }
    assert!(image.replicas_to_delete.is_empty());
}

#[test]
fn purging_a_topic_in_the_trash_does_not_affect_a_live_one_of_the_same_name() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    apply(&mut image, &delete(1)).unwrap();
    let same_name = change_topic(&mut image, &create(2, "a", &[&[1]]));
    apply(&mut image, &purge(1)).unwrap();
    assert_eq!(image.topic("a"), Some(&same_name));
    for command in [purge(1), restore(1), delete(1)] {
        refused(&mut image, &command, &Rejection::UnknownTopic { topic_id: topic_id(1) });
    }
}

#[test]
fn a_topic_that_was_restored_meanwhile_is_not_purged() {
    let mut image = three_brokers();
    let before = change_topic(&mut image, &create(1, "a", &[&[1]]));
    let purge = |since_ms| Command::PurgeTopic { topic_id: topic_id(1), in_trash_since_ms: Some(since_ms) };
    let restored = Rejection::Restored { name: "a".to_owned(), topic_id: topic_id(1) };
    apply(&mut image, &delete(1)).unwrap();
    apply(&mut image, &restore(1)).unwrap();
    refused(&mut image, &purge(AT_MS), &restored);
    assert_eq!(image.topic("a"), Some(&before));
    apply(&mut image, &delete(1)).unwrap();
    refused(&mut image, &purge(AT_MS - 1), &restored);
    assert_eq!(apply(&mut image, &purge(AT_MS)), Ok(Reply::Deleted));
}

#[test]
fn ids_are_never_reused() {
    let mut image = three_brokers();
    let first = change_topic(&mut image, &create(1, "a", &[&[1, 2]]));
    apply(&mut image, &purge(1)).unwrap();
    let second = change_topic(&mut image, &create(2, "a", &[&[1, 2]]));
    assert!(second.partitions[0].quorum > first.partitions[0].quorum);
    for replica in second.partitions[0].replica_ids() {
        assert!(!first.partitions[0].replica_ids().contains(&replica));
    }
}

#[test]
fn a_replica_is_accepted_in_one_directory_for_ever() {
    let mut image = three_brokers();
    let (quorum, replica) = {
        let topic = change_topic(&mut image, &create(1, "a", &[&[1, 2]]));
        (topic.partitions[0].quorum, topic.partitions[0].replica_ids()[1])
    };
    let accept = |directory| Command::AcceptReplica { quorum, replica, directory };
    assert_eq!(apply(&mut image, &accept(directory(2))), Ok(Reply::Done));
    let (_, partition) = image.partition(quorum).unwrap();
    let accepted_directory: Vec<_> =
        partition.assignment.replicas.iter().map(|replica| replica.accepted_directory).collect();
    assert_eq!(accepted_directory, [None, Some(directory(2))]);

    assert_eq!(apply(&mut image, &accept(directory(2))), Ok(Reply::Done), "the broker may ask again");
    let elsewhere =
        Rejection::AcceptedElsewhere { replica, accepted_directory: directory(2), asked: directory(7) };
    refused(&mut image, &accept(directory(7)), &elsewhere);
}

#[test]
fn only_replicas_that_exist_are_accepted() {
    let mut image = three_brokers();
    change_topic(&mut image, &create(1, "a", &[&[1]]));
    let accept = |quorum, replica| Command::AcceptReplica { quorum, replica, directory: directory(1) };
    let (own, other) = (ReplicaId::new(BrokerId(1), 2), ReplicaId::new(BrokerId(1), 1));
    refused(&mut image, &accept(QuorumId(1025), own), &Rejection::UnknownQuorum { quorum: QuorumId(1025) });
    for (quorum, replica) in [(QuorumId(1024), other), (QuorumId(0), other)] {
        refused(&mut image, &accept(quorum, replica), &Rejection::UnknownReplica { quorum, replica });
    }
    apply(&mut image, &delete(1)).unwrap();
    assert_eq!(
        apply(&mut image, &accept(QuorumId(1024), own)),
        Ok(Reply::Done),
        "the topic may be in the trash"
    );
    apply(&mut image, &purge(1)).unwrap();
    let unknown = Rejection::UnknownQuorum { quorum: QuorumId(1024) };
    refused(&mut image, &accept(QuorumId(1024), own), &unknown);
}

#[test]
#[should_panic(expected = "commands are applied in order: 1 after 1")]
fn no_command_is_applied_twice() {
    let mut image = Image::default();
    let found =
        Command::CreateCluster { cluster_id: "one".to_owned(), first_replica: None, level: Level::FIRST };
    let _ = mq_controller::apply(&mut image, &found, Index(1), AT_MS);
    let _ = mq_controller::apply(&mut image, &found, Index(1), AT_MS);
}

/// A reassignment removes initial replicas, which are then never accepted. If too few of the others were accepted, no
/// leader could be elected, and nobody could add the new replicas.
#[test]
fn a_partition_is_not_reassigned_before_a_majority_of_its_initial_replicas_is_accepted() {
    let mut image = three_brokers();
    let (quorum, replicas) = {
        let topic = change_topic(&mut image, &create(1, "a", &[&[1, 2, 3]]));
        (topic.partitions[0].quorum, topic.partitions[0].replica_ids())
    };
    let shrink = Command::ReassignPartition { quorum, brokers: brokers(&[1]) };
    let accept = |at: usize| {
        let directory = directory(at as u8 + 1);
        Command::AcceptReplica { quorum, replica: replicas[at], directory }
    };
    refused(&mut image, &shrink, &Rejection::CannotElectLeader { quorum });
    apply(&mut image, &accept(1)).unwrap();
    refused(&mut image, &shrink, &Rejection::CannotElectLeader { quorum });
    apply(&mut image, &accept(2)).unwrap();
    apply(&mut image, &shrink).unwrap();
    let assignment = image.assignment(quorum).unwrap();
    let removing: Vec<_> = assignment.removing.iter().map(|info| info.replica).collect();
    assert_eq!(removing, replicas[1..]);
    assert!(assignment.replicas[0].begins_empty, "a replica that is created from now on begins empty");
    apply(&mut image, &shrink).unwrap(); // who is added later does not count
}
