//! The cluster's defaults for the configs of topics.

use crate::images::{configs, topic_id};
use crate::operator::{Operator, info, join};
use mq_model::config::TopicConfig;
use mq_model::controller::Request;
use mq_model::image::{BrokerConfigs, BrokerInfo, Image};
use mq_types::{Level, Levels};

/// One broker, and the topic "a".
fn at_level(level: Level) -> Operator {
    let mut operator = Operator::of(1, &[&[1]]);
    operator.apply(&join(1, BrokerInfo { levels: Levels::SUPPORTED, ..info(1) }));
    operator.ask(Request::RaiseLevel { level: Some(level), validate_only: false }).unwrap();
    operator
}

fn set_on(broker: Option<u32>, set: &[(&str, &str)]) -> Request {
    let change = BrokerConfigs { broker, set: configs(set), unset: Vec::new() };
    Request::ConfigureBroker { change, validate_only: false }
}

fn config_of_a(operator: &Operator) -> TopicConfig {
    TopicConfig::of(operator.image().topic("a").unwrap())
}

#[test]
fn a_default_holds_for_each_topic_that_does_not_set_the_config() {
    let mut operator = at_level(Level::EIGHTH);
    let set = configs(&[("max.message.bytes", "5000")]);
    let name = "a".to_owned();
    operator
        .ask(Request::AlterTopicConfigs {
            name,
            topic_id: None,
            set,
            unset: Vec::new(),
            validate_only: false,
        })
        .unwrap();
    operator.ask(set_on(None, &[("log.retention.ms", "-1"), ("message.max.bytes", "9000")])).unwrap();
    let (name, configs_of_b) = ("b".to_owned(), configs(&[]));
    let create = Request::CreateTopic {
        name,
        topic_id: topic_id(2),
        partition_count: None,
        replication_factor: None,
        configs: configs_of_b,
        validate_only: false,
    };
    operator.ask(create).unwrap();

    let image = operator.image();
    let mut in_force = Vec::from_iter(image.topics.values().map(|topic| TopicConfig::of(topic)));
    in_force.sort_by_key(|config| config.max_message_bytes);
    let in_force = Vec::from_iter(in_force.iter().map(|it| (it.max_message_bytes, it.retention_ms)));
    assert_eq!(in_force, [(5_000, None), (9_000, None)]);
    assert_eq!(Image::decode(&image.encode()).unwrap(), *image);
    let for_a_restore = TopicConfig::set_or_inherited(image.topic("a").unwrap());
    assert_eq!(for_a_restore, configs(&[("max.message.bytes", "5000"), ("retention.ms", "-1")]));

    let change = BrokerConfigs { unset: vec!["log.retention.ms".to_owned()], ..BrokerConfigs::default() };
    operator.ask(Request::ConfigureBroker { change, validate_only: false }).unwrap();
    assert_eq!(config_of_a(&operator).retention_ms, TopicConfig::default().retention_ms);
}

#[test]
fn a_default_that_could_not_be_honoured_is_refused() {
    for (broker, name, value, why) in [
        (Some(1), "log.retention.ms", "-1", "the same on all brokers"),
        (None, "log.retention.ms", "soon", "not an integer"),
        (None, "message.max.bytes", "1000000000", "limits.request_bytes_max"),
        (None, "remote.storage.enable", "true", "has no default"),
    ] {
        let mut operator = at_level(Level::EIGHTH);
        let refusal = operator.ask(set_on(broker, &[(name, value)])).unwrap_err();
        assert!(refusal.contains(why), "{name}: {refusal}");
        assert_eq!(config_of_a(&operator), TopicConfig::default());
    }
}
