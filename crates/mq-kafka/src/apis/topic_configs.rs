//! The configs of topics. They have Kafka's names already, so only their values are translated.

use super::broker_configs;
use super::config_values::{
    DEFAULT, SET_ON_TOPIC, described, kafka_type, shown, stored, synonym, value_after,
};
use super::configs::Alteration;
use super::topics::change;
use crate::call::{Call, check_name};
use crate::refusal::{Refusal, Result};
use mq_broker::config::{ConfigDef, TopicConfig};
use mq_broker::controller::Request;
use mq_broker::image::{Image, Topic};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::describe_configs::DescribeConfigsResourceResult as Config;
use std::collections::BTreeMap;

/// Kafka shows this config only if it is set.
const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";

/// All configs that a topic can have.
pub(super) fn definitions() -> impl Iterator<Item = &'static ConfigDef> {
    TopicConfig::DEFINITIONS.iter().copied().chain(TopicConfig::KEPT)
}

/// The value that is in force on a topic with so many replicas, unless another is set.
pub(super) fn default_value(call: &Call, definition: &ConfigDef, replica_count: usize) -> String {
    match definition.name {
        "min.insync.replicas" => (replica_count / 2 + 1).to_string(),
        "segment.bytes" => call.broker.settings().topic_defaults.segment_bytes.to_string(),
        "idempotency.window.ms" => call.broker.settings().topic_defaults.key_window_ms.to_string(),
        _ => shown(definition, &definition.default_value()),
    }
}

pub(super) fn describe(call: &Call, image: &Image, topic: &Topic) -> Vec<Config> {
    let replica_counts = topic.partitions.iter().map(|partition| partition.assignment.replicas.len());
    describe_with(call, image, &topic.configs, replica_counts.min().unwrap_or(1))
}

fn describe_with(
    call: &Call,
    image: &Image,
    set: &BTreeMap<String, String>,
    replica_count: usize,
) -> Vec<Config> {
    let describe = |definition: &ConfigDef| {
        let own = set.get(definition.name).filter(|value| definition.check(value).is_ok());
        if own.is_none() && definition.name == INTERNAL_SEGMENT_BYTES {
            return None;
        }
        let own = own.map(|value| synonym(definition.name, shown(definition, value), SET_ON_TOPIC));
        let on_brokers = broker_configs::name_of_default(definition.name).unwrap_or(definition.name);
        let mut synonyms = Vec::from_iter(own);
        synonyms.extend(broker_configs::values_set(
            image,
            Some(call.broker.broker_id()),
            on_brokers,
            definition,
        ));
        synonyms.push(synonym(on_brokers, default_value(call, definition, replica_count), DEFAULT));
        Some(described(definition.name, kafka_type(definition), definition.documentation, synonyms))
    };
    definitions().filter_map(describe).collect()
}

/// The configs to store for those that a client asks for.
pub(super) fn to_store<'name>(
    asked: impl IntoIterator<Item = (&'name str, &'name str)>,
) -> Result<BTreeMap<String, String>> {
    let mut set = BTreeMap::new();
    for (name, value) in asked {
        let value = stored(TopicConfig::definition(name).map_err(invalid)?, value);
        TopicConfig::check(name, &value).map_err(invalid)?;
        set.insert(name.to_owned(), value);
    }
    check_compaction_lags(&set, &BTreeMap::new())?;
    Ok(set)
}

/// As in Kafka, the two lags may not contradict each other. `kept` are the other configs of the topic.
fn check_compaction_lags(set: &BTreeMap<String, String>, kept: &BTreeMap<String, String>) -> Result<()> {
    const NAMES: [&str; 2] = ["min.compaction.lag.ms", "max.compaction.lag.ms"];
    let is_changed = NAMES.iter().any(|name| set.contains_key(*name));
    match NAMES.map(|name| set.get(name).or(kept.get(name))?.parse::<i64>().ok()) {
        [Some(min), Some(max)] if is_changed && min > max => {
            Err(invalid(format_args!("min.compaction.lag.ms={min} is more than max.compaction.lag.ms={max}")))
        }
        _ => Ok(()),
    }
}

pub(super) async fn alter(
    call: &Call,
    image: &Image,
    name: &str,
    Alteration { operations, replaces_all, validate_only }: Alteration<'_>,
) -> Result<()> {
    check_name(name)?;
    // As in Kafka, invalid configs are reported before an unknown topic.
    let topic = match call.broker.configs_to_alter().of_topic(name).map_err(Refusal::from) {
        Err(refusal) if refusal.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => return Err(refusal),
        topic => topic,
    };
    let mut kept = topic.as_ref().map(|topic| topic.configs.clone()).unwrap_or_default();
    let present = describe_with(call, image, &kept, 1);
    let (mut values, mut unset) = (Vec::new(), Vec::new());
    for operation in operations {
        let key = operation.name.as_str();
        match value_after(operation, &present)? {
            Some(value) => values.push((key, value)),
            None if kept.remove(key).is_some() || TopicConfig::check_key(key).is_ok() => {
                unset.push(key.to_owned());
            }
            None => {} // Kafka deletes any name
        }
    }
    let set = to_store(values.iter().map(|(key, value)| (*key, value.as_str())))?;
    if replaces_all {
        unset.extend(std::mem::take(&mut kept).into_keys().filter(|key| !set.contains_key(key)));
    }
    check_compaction_lags(&set, &kept)?;
    let (name, topic_id) = topic.map(|topic| (topic.name.clone(), Some(topic.id)))?;
    change(call, Request::AlterTopicConfigs { name, topic_id, set, unset, validate_only }).await.map(drop)
}

fn invalid(problem: impl std::fmt::Display) -> Refusal {
    Refusal::new(ErrorCode::INVALID_CONFIG, problem)
}
