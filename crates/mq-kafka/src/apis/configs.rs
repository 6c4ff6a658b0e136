//! The requests that show and change configs. Topics, brokers and groups each have a file of their own.

use super::config_values::{SET, synonym};
use super::metadata::listed_topics;
use super::{broker_configs, group_configs, topic_configs};
use crate::brokers::Brokers;
use crate::call::{Call, check_name};
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::access::Operation;
use mq_broker::image::Image;
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::alter_configs::{self, AlterConfigsResourceResponse as Altered};
use mq_kafka_wire::describe_configs::{
    self, DescribeConfigsResource, DescribeConfigsResourceResult as Config, DescribeConfigsResult,
};
use mq_kafka_wire::incremental_alter_configs::{self as incremental, AlterableConfig};
use mq_kafka_wire::list_config_resources::{self as list, ConfigResource};
use std::collections::BTreeSet;

// The types of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// What a request asks to change in the configs of one resource.
#[derive(Clone, Copy)]
pub(super) struct Alteration<'request> {
    pub(super) operations: &'request [AlterableConfig],
    /// Whether the configs that no operation sets return to their defaults.
    pub(super) replaces_all: bool,
    pub(super) validate_only: bool,
}

pub(super) async fn describe_configs(
    call: &Call,
    request: describe_configs::Request,
) -> describe_configs::Response {
    let (image, mut results, mut seen) = (call.broker.image(), Vec::new(), BTreeSet::new());
    for DescribeConfigsResource { resource_type, resource_name, configuration_keys } in request.resources {
        if !seen.insert((resource_type, resource_name.clone())) {
            continue;
        }
        let found = describe(call, &image, resource_type, &resource_name);
        let ((error_code, error_message), mut configs) = (status_of(&found), found.unwrap_or_default());
        if let Some(keys) = configuration_keys.filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        }
        for config in &mut configs {
            config.documentation.take_if(|_| !request.include_documentation);
            if !request.include_synonyms {
                config.synonyms = Vec::new();
            } else if config.synonyms.is_empty() {
                let own =
                    config.value.clone().map(|value| synonym(&config.name, value, config.config_source));
                config.synonyms.extend(own);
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

fn describe(call: &Call, image: &Image, resource_type: i8, name: &str) -> Result<Vec<Config>> {
    match resource_type {
        TOPIC => {
            check_name(name)?;
            let topic = call.broker.configs().of_topic(name)?;
            Ok(topic_configs::describe(call, image, &topic))
        }
        BROKER => broker_configs::describe(call, image, name),
        GROUP => group_configs::describe(call, name),
        CLIENT_METRICS => Ok(call.broker.configs().of_brokers().map(|_| Vec::new())?),
        _ => Err(does_not_apply(resource_type)),
    }
}

/// Replaces all configs of each resource.
pub(super) async fn alter_configs(call: &Call, request: alter_configs::Request) -> alter_configs::Response {
    let (image, mut responses) = (call.broker.image(), Vec::new());
    for resource in request.resources {
        let set = |alter_configs::AlterableConfig { name, value }| AlterableConfig {
            name,
            config_operation: SET,
            value,
        };
        let operations = &Vec::from_iter(resource.configs.into_iter().map(set));
        let alteration = Alteration { operations, replaces_all: true, validate_only: request.validate_only };
        let result = alter(call, &image, resource.resource_type, &resource.resource_name, alteration).await;
        responses.push(altered(resource.resource_type, resource.resource_name, &result));
    }
    alter_configs::Response { responses, ..Default::default() }
}

pub(super) async fn incremental_alter_configs(
    call: &Call,
    request: incremental::Request,
) -> incremental::Response {
    let (image, mut responses) = (call.broker.image(), Vec::new());
    for incremental::AlterConfigsResource { resource_type, resource_name, configs } in request.resources {
        let alteration =
            Alteration { operations: &configs, replaces_all: false, validate_only: request.validate_only };
        let result = alter(call, &image, resource_type, &resource_name, alteration).await;
        responses.push(altered(resource_type, resource_name, &result));
    }
    incremental::Response { responses, ..Default::default() }
}

fn altered(resource_type: i8, resource_name: String, result: &Result<()>) -> Altered {
    let (error_code, error_message) = status_of(result);
    Altered { error_code, error_message, resource_type, resource_name }
}

async fn alter(
    call: &Call,
    image: &Image,
    resource_type: i8,
    name: &str,
    alteration: Alteration<'_>,
) -> Result<()> {
    let mut seen = BTreeSet::new();
    if let Some(twice) = alteration.operations.iter().find(|operation| !seen.insert(&operation.name)) {
        return Err(Refusal::new(ErrorCode::INVALID_REQUEST, format!("{:.64} is named twice", twice.name)));
    }
    match resource_type {
        TOPIC => topic_configs::alter(call, image, name, alteration).await,
        BROKER => broker_configs::alter(call, image, name, alteration).await,
        GROUP if !alteration.replaces_all => group_configs::alter(call, name, alteration).await,
        _ => Err(does_not_apply(resource_type)),
    }
}

fn does_not_apply(resource_type: i8) -> Refusal {
    let message = match resource_type {
        BROKER_LOGGER => "mq has no Java loggers; a broker reads telemetry.level from its config file",
        CLIENT_METRICS => "mq does not collect client metrics",
        GROUP => "the configs of a group are changed by IncrementalAlterConfigs",
        _ => "only topics, brokers and groups have configs",
    };
    Refusal::new(ErrorCode::INVALID_REQUEST, message)
}

pub(super) async fn list_config_resources(call: &Call, request: list::Request) -> Result<list::Response> {
    let groups = call.broker.configs().list_groups()?.into_iter().map(|group| (GROUP, group));
    let image = call.broker.permissions().kafka().cluster_image(Operation::DescribeConfigs);
    let types = BTreeSet::from_iter(request.resource_types);
    let topics = listed_topics(&image).map(|name| (TOPIC, name));
    let brokers = Brokers::of(call, &image).nodes.into_iter().map(|node| (BROKER, node.node_id.to_string()));
    // Version 0 asks only for subscriptions to the metrics of clients.
    let is_asked = |kind: i8| call.header.version > 0 && (types.is_empty() || types.contains(&kind));
    let resources = topics.chain(brokers).chain(groups).filter(|(kind, _)| is_asked(*kind));
    let resources =
        resources.map(|(resource_type, resource_name)| ConfigResource { resource_name, resource_type });
    Ok(list::Response { config_resources: resources.collect(), ..Default::default() })
}
