//! The quorums of the groups' coordinators.

use crate::images::brokers;
use crate::operator::{Operator, info, join};
use mq_controller::{ClusterCommand, Command};
use mq_model::controller::{Reply, Request};
use mq_model::image::Topic;
use mq_types::{BrokerId, QuorumId};

fn with_coordinators(broker_count: u8) -> Operator {
    let mut operator = Operator::of(broker_count, &[]);
    assert_eq!(operator.image().coordinator_of("readers"), None);
    assert_eq!(operator.ask(Request::CreateCoordinators), Ok(Reply::Done));
    operator.finish_moves();
    operator
}

#[test]
fn the_coordinators_are_created_once_and_a_group_stays_with_its_own() {
    let mut operator = with_coordinators(3);
    assert_eq!(operator.ask(Request::CreateCoordinators), Ok(Reply::Done));
    operator.apply(&Command::Cluster(ClusterCommand::CreateCoordinators { placement: vec![brokers(&[1])] }));
    let image = operator.image();
    assert_eq!(Vec::from_iter(image.coordinators()), [1, 2, 3, 4, 5, 6, 7, 8].map(QuorumId));
    assert_eq!(["abc", "foobar"].map(|group| image.coordinator_of(group).unwrap().0), [4, 7]);
}

#[test]
fn the_coordinators_grow_to_three_replicas_and_are_rebalanced() {
    let mut operator = with_coordinators(1);
    for broker in 2..=4 {
        operator.apply(&join(broker, info(broker as u8)));
        operator.upkeep();
    }
    assert_eq!(operator.loads(), [(8, 3), (8, 3), (8, 2), (0, 0)]);
    operator.ask(Request::Rebalance { sizes_bytes: [].into(), validate_only: false }).unwrap();
    assert_eq!(operator.loads(), [(6, 2); 4]);
}

#[test]
fn a_broker_is_removed_only_after_its_coordinators_have_moved() {
    let mut operator = with_coordinators(4);
    operator.drain(4, false).unwrap();
    operator.remove(4).unwrap();
    operator.report_removed(QuorumId::CONTROLLER);
    assert!(operator.image().brokers.contains_key(&BrokerId(4)));
    operator.finish_moves();
    operator.report_removed(QuorumId::CONTROLLER);
    assert_eq!(Vec::from_iter(operator.loads().iter().map(|load| load.0)), [8, 8, 8]);
}

#[test]
fn a_coordinator_can_be_moved_but_its_topic_cannot_be_changed() {
    let mut operator = with_coordinators(4);
    let (name, topic_id, validate_only) = (|| "@groups".to_owned(), Topic::COORDINATORS_ID, false);
    for request in [
        Request::DeleteTopic { name: name(), topic_id: None, purge: true, validate_only },
        Request::DeleteTopic { name: String::new(), topic_id: Some(topic_id), purge: true, validate_only },
        Request::AddPartitions { name: name(), topic_id: None, partition_count: 9, validate_only },
        Request::RestoreTopic { topic_id },
    ] {
        operator.ask(request).unwrap_err();
    }
    let brokers = brokers(&[4, 3, 2]);
    operator.ask(Request::ReassignPartition { topic: name(), partition: 7, brokers, validate_only }).unwrap();
    assert_eq!(operator.placement()[7], [4, 3, 2]);
    assert_eq!((operator.image().topics.len(), operator.image().partition_count()), (0, 0));
}
