//! The steps that create, change and describe topics and their configs.

use super::answer::{Answer, check, code_name, only};
use super::{Session, TIMEOUT_MS};
use crate::replay::recording::{items, optional_text, text};
use mq_kafka_wire::create_partitions::{self, CreatePartitionsTopic};
use mq_kafka_wire::create_topics::{self, CreatableTopic, CreatableTopicConfig};
use mq_kafka_wire::delete_topics::{self, DeleteTopicState};
use mq_kafka_wire::describe_configs::{self, DescribeConfigsResource, DescribeConfigsResult};
use mq_kafka_wire::{alter_configs, incremental_alter_configs};
use serde_json::{Value, json};

const TOPIC_RESOURCE: i8 = 2;
/// The source of a config that overrides the default.
const SET_ON_TOPIC: i8 = 1;

pub(super) fn new_topic(
    name: String,
    num_partitions: i32,
    replication_factor: i16,
    configs: &Value,
) -> CreatableTopic {
    let config = |pair: &Value| CreatableTopicConfig { name: text(&pair[0]), value: optional_text(&pair[1]) };
    let configs = items(configs).map(config).collect();
    CreatableTopic { name, num_partitions, replication_factor, assignments: Vec::new(), configs }
}

impl Session {
    pub(super) fn create(&mut self, version: i16, topic: CreatableTopic, validate_only: bool) -> Answer {
        let request = create_topics::Request { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only };
        let response = self.brokers.any().call(version, &request);
        let created = only(&response.topics);
        check(created.error_code)?;
        if version < 5 {
            return Ok(json!("ok"));
        }

        let mut overrides = json!({});
        for config in created.configs.as_deref().unwrap_or_default() {
            if config.config_source == SET_ON_TOPIC {
                overrides[&config.name] = json!(config.value);
            }
        }
        Ok(json!([created.num_partitions, overrides]))
    }

    pub(super) fn delete(&mut self, version: i16, name: String) -> Answer {
        let topics = vec![DeleteTopicState { name: Some(name.clone()), ..Default::default() }];
        let request = delete_topics::Request { topics, topic_names: vec![name], timeout_ms: TIMEOUT_MS };
        let response = self.brokers.any().call(version, &request);
        Ok(code_name(only(&response.responses).error_code))
    }

    pub(super) fn grow(&mut self, version: i16, name: String, count: i32, validate_only: bool) -> Answer {
        let topics = vec![CreatePartitionsTopic { name, count, assignments: None }];
        let request = create_partitions::Request { topics, timeout_ms: TIMEOUT_MS, validate_only };
        let response = self.brokers.any().call(version, &request);
        Ok(code_name(only(&response.results).error_code))
    }

    pub(super) fn describe(&mut self, version: i16, name: &str) -> Answer {
        let response = self.brokers.metadata(version, name)?;
        let topic = only(&response.topics);
        check(topic.error_code)?;
        Ok(json!([topic.partitions.len(), topic.is_internal]))
    }

    pub(super) fn overrides(&mut self, version: i16, name: String) -> Answer {
        let described = self.describe_configs(version, name, None);
        check(described.error_code)?;

        let mut overrides = json!({});
        for config in &described.configs {
            if config.config_source == SET_ON_TOPIC {
                overrides[&config.name] = json!(config.value);
            }
        }
        Ok(json!([overrides]))
    }

    pub(super) fn config(&mut self, version: i16, name: String, key: String) -> Answer {
        let described = self.describe_configs(version, name, Some(vec![key]));
        check(described.error_code)?;

        let mut configs = Vec::new();
        for config in &described.configs {
            let kind = (version >= 3).then_some(config.config_type);
            configs.push(json!([config.value, config.config_source == SET_ON_TOPIC, config.read_only, kind]));
        }
        Ok(json!([configs]))
    }

    fn describe_configs(
        &mut self,
        version: i16,
        name: String,
        keys: Option<Vec<String>>,
    ) -> DescribeConfigsResult {
        let resource = DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name,
            configuration_keys: keys,
        };
        let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
        let response = self.brokers.any().call(version, &request);
        only(&response.results).clone()
    }

    pub(super) fn alter(
        &mut self,
        version: i16,
        name: String,
        changes: &Value,
        validate_only: bool,
    ) -> Answer {
        use incremental_alter_configs::{AlterConfigsResource, AlterableConfig, Request};

        let config = |change: &Value| AlterableConfig {
            config_operation: operation(&text(&change[0])),
            name: text(&change[1]),
            value: optional_text(&change[2]),
        };
        let configs = items(changes).map(config).collect();
        let resource = AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: name, configs };
        let request = Request { resources: vec![resource], validate_only };
        let response = self.brokers.any().call(version, &request);
        Ok(code_name(only(&response.responses).error_code))
    }

    pub(super) fn replace(
        &mut self,
        version: i16,
        name: String,
        configs: &Value,
        validate_only: bool,
    ) -> Answer {
        use alter_configs::{AlterConfigsResource, AlterableConfig, Request};

        let config = |pair: &Value| AlterableConfig { name: text(&pair[0]), value: optional_text(&pair[1]) };
        let configs = items(configs).map(config).collect();
        let resource = AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: name, configs };
        let request = Request { resources: vec![resource], validate_only };
        let response = self.brokers.any().call(version, &request);
        Ok(code_name(only(&response.responses).error_code))
    }
}

fn operation(name: &str) -> i8 {
    match name {
        "set" => 0,
        "delete" => 1,
        "append" => 2,
        "subtract" => 3,
        _ => panic!("{name} is no operation on a config"),
    }
}
