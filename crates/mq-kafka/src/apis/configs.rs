//! The requests that show and change configs. Those of topics have Kafka's names already. Those of brokers are in their
//! files; only the few that tools look for are shown.

use super::group_configs;
use super::metadata::listed_topics;
use super::topics::change;
use crate::brokers::{Brokers, node_id};
use crate::call::Call;
use crate::refusal::{Refusal, status_of};
use mq_broker::access::Operation;
use mq_broker::auth::Permission;
use mq_broker::controller::{Request, Topic};
use mq_kafka_wire::describe_configs::{
    self, DescribeConfigsResource, DescribeConfigsResourceResult as Config, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use mq_kafka_wire::list_config_resources::{self, ConfigResource};
use mq_kafka_wire::{ErrorCode, alter_configs, incremental_alter_configs as incremental};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

// The types of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
// Where a value comes from.
const SET_ON_TOPIC: i8 = 1;
const SET_ON_BROKER: i8 = 4;
pub(super) const DEFAULT: i8 = 5;
pub(super) const SET_ON_GROUP: i8 = 8;
// The types of values.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const LONG: i8 = 5;
const DOUBLE: i8 = 6;
// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Changes of a topic's configs, translated for the controller.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) set: BTreeMap<String, String>,
    unset: Vec<String>,
}

impl Changes {
    /// `None` returns a config to its default.
    pub(super) fn put(&mut self, name: &str, value: Option<&str>) {
        let value = match (name, value) {
            // Many programs set these to get what mq always does, so they must not be refused.
            ("min.insync.replicas", None | Some("1" | "2"))
            | ("unclean.leader.election.enable", None | Some("false"))
            | ("flush.messages" | "flush.ms" | "file.delete.delay.ms", _) => {
                return;
            }
            ("compression.type", Some("uncompressed")) => "none",
            (_, Some(value)) => value,
            (_, None) => return self.unset.push(name.to_owned()),
        };
        self.set.insert(name.to_owned(), value.to_owned());
    }

    async fn apply(self, call: &Call, topic: &Topic, validate_only: bool) -> Result<(), Refusal> {
        let Changes { set, unset } = self;
        change(call, Request::AlterTopicConfigs { name: topic.name.clone(), set, unset, validate_only })
            .await
            .map(drop)
    }
}

pub(super) fn of_topic(call: &Call, topic: &Topic) -> Vec<Config> {
    Vec::from_iter(call.broker.describe_configs(topic).into_iter().map(|entry| Config {
        name: entry.key.to_owned(),
        config_type: type_of(&entry.default_value),
        value: Some(match (entry.key, entry.value.as_str()) {
            ("compression.type", "none") => "uncompressed".to_owned(),
            _ => entry.value,
        }),
        config_source: if entry.source_is_topic { SET_ON_TOPIC } else { DEFAULT },
        documentation: Some(entry.documentation.to_owned()),
        ..Default::default()
    }))
}

/// Kafka's type of a config that may have this value.
pub(super) fn type_of(value: &str) -> i8 {
    match value {
        "true" | "false" => BOOLEAN,
        _ if value.parse::<i64>().is_ok() => LONG,
        _ if value.parse::<f64>().is_ok() => DOUBLE,
        _ => STRING,
    }
}

/// An empty name asks for the defaults of all brokers, of which there are none.
fn of_broker(call: &Call, name: &str) -> Result<Vec<Config>, Refusal> {
    call.authorize(Permission::cluster(Operation::Describe))?;
    let listeners =
        (1..).zip(call.broker.kafka_endpoints()).map(|(number, at)| format!("LISTENER{number}://{at}"));
    let values = [
        ("advertised.listeners", Vec::from_iter(listeners).join(",")),
        ("auto.create.topics.enable", call.options().auto_create_topics.to_string()),
        ("delete.topic.enable", true.to_string()),
        ("node.id", node_id(call.broker.broker_id()).to_string()),
    ];
    Ok(Vec::from_iter(values.into_iter().filter(|_| !name.is_empty()).map(|(name, value)| Config {
        name: name.to_owned(),
        config_type: type_of(&value),
        value: Some(value),
        read_only: true,
        config_source: SET_ON_BROKER,
        ..Default::default()
    })))
}

pub(super) async fn describe_configs(
    call: &Call,
    request: describe_configs::Request,
) -> describe_configs::Response {
    let (mut results, mut seen) = (Vec::new(), BTreeSet::new());
    for DescribeConfigsResource { resource_type, resource_name, configuration_keys } in request.resources {
        if !seen.insert((resource_type, resource_name.clone())) {
            continue;
        }
        let found = match resource_type {
            TOPIC => call.topic(&resource_name).map(|topic| of_topic(call, &topic)),
            BROKER => of_broker(call, &resource_name),
            GROUP => group_configs::describe(call, &resource_name),
            _ => Ok(Vec::new()),
        };
        let ((error_code, error_message), mut configs) = (status_of(&found), found.unwrap_or_default());
        if let Some(keys) = configuration_keys.filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        }
        for config in &mut configs {
            config.documentation.take_if(|_| !request.include_documentation);
            if request.include_synonyms {
                let (name, value) = (config.name.clone(), config.value.clone());
                config.synonyms.push(DescribeConfigsSynonym { name, value, source: config.config_source });
            }
        }
        results.push(DescribeConfigsResult {
            error_code,
            error_message,
            resource_type,
            resource_name,
            configs,
        });
    }
    describe_configs::Response { results, ..Default::default() }
}

/// Replaces all configs of a topic.
pub(super) async fn alter_configs(call: &Call, request: alter_configs::Request) -> alter_configs::Response {
    let mut responses = Vec::new();
    for alter_configs::AlterConfigsResource { resource_type, resource_name, configs } in request.resources {
        let altered = async {
            let (topic, mut changes) =
                (topic_to_alter(call, resource_type, &resource_name)?, Changes::default());
            configs.iter().for_each(|config| changes.put(&config.name, config.value.as_deref()));
            changes.unset =
                topic.configs.keys().filter(|name| !changes.set.contains_key(*name)).cloned().collect();
            changes.apply(call, &topic, request.validate_only).await
        };
        let (error_code, error_message) = status_of(&altered.await);
        responses.push(alter_configs::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        });
    }
    alter_configs::Response { responses, ..Default::default() }
}

pub(super) async fn incremental_alter_configs(
    call: &Call,
    request: incremental::Request,
) -> incremental::Response {
    let mut responses = Vec::new();
    for incremental::AlterConfigsResource { resource_type, resource_name, configs } in request.resources {
        let altered = async {
            if resource_type == GROUP {
                return group_configs::alter(call, &resource_name, &configs, request.validate_only).await;
            }
            let (topic, mut changes) =
                (topic_to_alter(call, resource_type, &resource_name)?, Changes::default());
            let present = of_topic(call, &topic);
            for config in &configs {
                changes.put(&config.name, value_after(config, &present)?.as_deref());
            }
            changes.apply(call, &topic, request.validate_only).await
        };
        let (error_code, error_message) = status_of(&altered.await);
        responses.push(incremental::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        });
    }
    incremental::Response { responses, ..Default::default() }
}

fn topic_to_alter(call: &Call, resource_type: i8, name: &str) -> Result<Arc<Topic>, Refusal> {
    if resource_type != TOPIC {
        let message = "only topics and, by IncrementalAlterConfigs, groups have configs to alter; a broker reads its own from its file";
        return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
    }
    call.topic(name)
}

/// A config's value after an operation; `None`: its default.
pub(super) fn value_after(
    config: &incremental::AlterableConfig,
    present: &[Config],
) -> Result<Option<String>, Refusal> {
    let value = match (config.config_operation, &config.value) {
        (DELETE, _) => return Ok(None),
        (SET, Some(value)) => return Ok(Some(value.clone())),
        (APPEND | SUBTRACT, Some(value)) => value,
        _ => {
            let message = "expected the operation delete; or set, append or subtract with a value";
            return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
        }
    };
    let present = present.iter().find(|it| it.name == config.name).and_then(|it| it.value.as_deref());
    let mut list = BTreeSet::from_iter(present.unwrap_or_default().split_terminator(','));
    for item in value.split(',').map(str::trim) {
        if config.config_operation == APPEND {
            list.insert(item)
        } else {
            list.remove(item)
        };
    }
    Ok(Some(Vec::from_iter(list).join(",")))
}

pub(super) async fn list_config_resources(
    call: &Call,
    request: list_config_resources::Request,
) -> list_config_resources::Response {
    if let Err(refusal) = call.authorize(Permission::cluster(Operation::Describe)) {
        return list_config_resources::Response { error_code: refusal.code, ..Default::default() };
    }
    let (image, types) = (call.broker.image(), request.resource_types);
    let topics = listed_topics(&image).map(|name| (TOPIC, name));
    let brokers = Brokers::of(call, &image).nodes.into_iter().map(|node| (BROKER, node.node_id.to_string()));
    // Version 0 asks only for subscriptions to the metrics of clients.
    let is_asked = |kind: i8| call.header.version > 0 && (types.is_empty() || types.contains(&kind));
    let resources = topics.chain(brokers).filter(|(kind, _)| is_asked(*kind));
    let resources =
        resources.map(|(resource_type, resource_name)| ConfigResource { resource_name, resource_type });
    list_config_resources::Response { config_resources: resources.collect(), ..Default::default() }
}
