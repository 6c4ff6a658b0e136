//! The configs and requests of Kafka's tools that level 2 has added.

use crate::images::{brokers, configs, topic_id};
use crate::operator::{Operator, info, join};
use mq_controller::{ClusterCommand, Command};
use mq_model::config::TopicConfig;
use mq_model::controller::Request;
use mq_model::image::{BrokerConfigs, BrokerInfo, Image};
use mq_types::{BrokerId, Level, Levels, QuorumId};

/// Five brokers, and the topic "a" on four of them.
fn at_first_level() -> Operator {
    let mut operator = Operator::of(5, &[&[1, 2, 3, 4]]);
    for broker in 1..=5 {
        operator.apply(&join(broker.into(), BrokerInfo { levels: Levels::SUPPORTED, ..info(broker) }));
    }
    operator
}

fn raise(operator: &mut Operator) {
    operator.ask(Request::RaiseLevel { level: Some(Level::SECOND), validate_only: false }).unwrap();
}

fn set(key: &str, value: &str) -> Request {
    let (name, set) = ("a".to_owned(), configs(&[(key, value)]));
    Request::AlterTopicConfigs { name, topic_id: None, set, unset: Vec::new(), validate_only: false }
}

fn of_broker(broker: Option<u32>, value: &str) -> BrokerConfigs {
    BrokerConfigs { broker, set: configs(&[("k", value)]), unset: Vec::new() }
}

#[test]
fn configs_of_kafka_and_chosen_brokers_are_accepted() {
    let added = Request::AddPartitions {
        name: "a".to_owned(),
        topic_id: Some(topic_id(1)),
        partition_count: 2,
        validate_only: false,
    };
    let requests = [
        set("cleanup.policy", "none"),
        set("max.message.bytes", "1023"),
        set("retention.bytes", "-2"),
        set("message.timestamp.after.max.ms", "1"),
        set("flush.ms", "1"),
        Request::ConfigureBroker { change: of_broker(Some(1), "v"), validate_only: false },
        Request::Placed { request: Box::new(added), placement: vec![brokers(&[5, 4, 3, 2])] },
    ];
    let mut operator = at_first_level();
    raise(&mut operator);
    for request in requests {
        operator.ask(request).unwrap();
    }
    assert_eq!(operator.image().broker_config(Some(BrokerId(1)), "k").unwrap(), "v");
    assert_eq!(
        operator.image().topic("a").unwrap().partitions[1].assignment.brokers(),
        brokers(&[5, 4, 3, 2])
    );
}

#[test]
fn only_a_value_that_asks_for_nothing_may_be_left_out_below_the_level() {
    for (name, value, is_harmless) in [
        ("segment.jitter.ms", "5", true),
        ("segment.jitter.ms", "-5", false),
        ("min.insync.replicas", "2", true),
        ("min.insync.replicas", "3", false),
        ("message.timestamp.after.max.ms", "9223372036854775807", true),
        ("message.timestamp.after.max.ms", "5", false),
        ("unclean.leader.election.enable", "true", false),
        ("cleanup.policy", "none", false),
    ] {
        assert_eq!(TopicConfig::is_harmless(name, value), is_harmless, "{name}={value}");
    }
}

#[test]
fn min_insync_replicas_never_promises_more_copies_than_a_majority() {
    let mut operator = at_first_level();
    raise(&mut operator);
    assert!(
        operator
            .ask(set("min.insync.replicas", "4"))
            .unwrap_err()
            .contains("cannot be satisfied with 4 replicas")
    );
    operator.ask(set("min.insync.replicas", "3")).unwrap();
    assert!(operator.reassign(&[1, 2, 3]).unwrap_err().contains("cannot be satisfied with 3 replicas"));
    operator.reassign(&[1, 2, 3, 4, 5]).unwrap();
}

#[test]
fn the_configs_of_brokers_are_bounded_and_go_with_their_broker() {
    let mut operator = at_first_level();
    raise(&mut operator);
    let mut configure = |change| operator.ask(Request::ConfigureBroker { change, validate_only: false });
    assert!(configure(of_broker(None, &"v".repeat(10_000))).is_err());
    assert!(configure(of_broker(Some(6), "v")).is_err());
    configure(of_broker(Some(5), "v")).unwrap();
    operator.silence(&[5]);
    operator.remove(5).unwrap();
    operator.report_removed(QuorumId::CONTROLLER);
    assert!(operator.image().broker_configs.is_empty());
}

#[test]
fn the_configs_of_brokers_keep_their_bytes() {
    let command = Command::Cluster(ClusterCommand::ConfigureBroker(of_broker(None, "v")));
    assert_eq!(command.encode(), &b"\x08\x01\x9a\x01\x0a\x62\x08\x12\x06\x0a\x01k\x12\x01v"[..]);
    let image = Image {
        broker_configs: std::sync::Arc::new([(None, configs(&[("k", "v")]))].into()),
        ..Image::default()
    };
    assert_eq!(
        image.encode(),
        [&Image::default().encode()[..], b"\x9a\x01\x08\x12\x06\x0a\x01k\x12\x01v"].concat()
    );
}

#[test]
fn configs_are_altered_only_in_the_topic_with_the_given_id() {
    let mut operator = crate::shares::at_level(mq_types::Level::SIXTEENTH);
    let mut alter = |topic_id| {
        let set = [("retention.ms".to_owned(), "60000".to_owned())].into();
        operator.ask(Request::AlterTopicConfigs {
            name: "a".to_owned(),
            topic_id,
            set,
            unset: Vec::new(),
            validate_only: false,
        })
    };
    let other = mq_types::TopicId([0xee; 16]);
    assert!(alter(Some(other)).unwrap_err().contains(&other.to_string()));
    alter(None).unwrap();
}
