//! Translates what a Kafka service says about topics: their default configs, and those that exist from the start.

use super::cluster::{ClusterSize, refuse_hidden_cluster};
use crate::config::drop_in::properties::{Properties, Property};
use crate::config::drop_in::translation::{DeclaredTopic, Translation};
use crate::config::message::shown;
use mq_broker::config::TopicConfig;
use mq_broker::config::topic_defaults::TOPIC_DEFAULTS;
use std::collections::BTreeMap;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
/// The properties that give a duration in a coarser unit, in Kafka's order of precedence, with the property in milliseconds.
const COARSE_DURATIONS: [(&str, i64, &str); 3] = [
    ("log.retention.minutes", MINUTE_MS, "log.retention.ms"),
    ("log.retention.hours", HOUR_MS, "log.retention.ms"),
    ("log.roll.hours", HOUR_MS, "log.roll.ms"),
];
/// The largest `limits.request_bytes_max`.
const MESSAGE_BYTES_MAX: i64 = 1 << 30;
/// The smallest `segment.bytes`. Services choose less only so that retention acts promptly, which it does in mq anyway.
const SEGMENT_BYTES_MIN: u32 = 64 << 10;
/// Kafka's default for `socket.request.max.bytes`.
const REQUEST_BYTES_DEFAULT: i64 = 100 << 20;

pub(super) fn translate(
    translation: &mut Translation<'_>,
    properties: &mut Properties,
    cluster: ClusterSize,
) {
    for (key, name) in [
        ("topic_defaults.partitions", "num.partitions"),
        ("kafka.auto_create_topics", "auto.create.topics.enable"),
    ] {
        if let Some(property) = properties.take(name) {
            translation.set(key, property.text().to_lowercase(), &property.origin);
        }
    }

    let given = TOPIC_DEFAULTS.iter().filter_map(|(_, name)| Some((*name, properties.take(name)?)));
    let mut by_name = BTreeMap::from_iter(given);
    for (name, unit_ms, name_in_ms) in COARSE_DURATIONS {
        if let Some(property) = properties.take(name)
            && let Some(count) = translation.number(&property)
        {
            let duration_ms = if count < 0 { -1 } else { count.saturating_mul(unit_ms) };
            by_name.entry(name_in_ms).or_insert(property.with(duration_ms.to_string()));
        }
    }
    let request_size = properties.take("socket.request.max.bytes");
    if let Some(size) = by_name.get_mut("message.max.bytes") {
        fit_message_size(translation, size, request_size.as_ref());
    }
    if let Some(replicas) = by_name.get("min.insync.replicas") {
        check_min_insync_replicas(translation, replicas, cluster.replicas_count);
    }

    if let Some(size) = by_name.get_mut("log.segment.bytes")
        && size.text().parse().is_ok_and(|size_bytes: u32| size_bytes < SEGMENT_BYTES_MIN)
    {
        size.value = SEGMENT_BYTES_MIN.to_string();
    }

    // The other defaults tune Kafka's files, or allow a loss that mq never risks.
    let has_effect = |name: &str| TopicConfig::DEFINITIONS.iter().any(|key| key.name == name);
    for (on_topics, on_brokers) in TOPIC_DEFAULTS.iter().filter(|(name, _)| has_effect(name)) {
        let Some(property) = by_name.get(on_brokers) else { continue };
        if let Some(value) = config_value(translation, on_topics, property) {
            translation.declared.topic_defaults.insert((*on_topics).to_owned(), value);
        }
    }
    declare_topics(translation, properties, cluster.brokers_count);
}

/// The value of a topic's config as mq stores it, or else `None` and a problem.
fn config_value(translation: &mut Translation<'_>, name: &str, property: &Property) -> Option<String> {
    let value = mq_kafka::stored_topic_config(name, property.text());
    let checked = TopicConfig::check(name, &value).map(|()| value);
    let refuse = |error: mq_broker::config::ConfigError| {
        translation.refuse(&property.origin, format_args!("cannot be used: {}", shown(&error.to_string())));
    };
    checked.map_err(refuse).ok()
}

/// Services write the largest integer for "no limit". Kafka's limit of requests then decides what is accepted.
fn fit_message_size(translation: &mut Translation<'_>, size: &mut Property, request_size: Option<&Property>) {
    let Some(mut size_bytes) = size.text().parse::<i64>().ok().filter(|bytes| *bytes > 0) else { return };
    if size_bytes > MESSAGE_BYTES_MAX {
        let request_bytes = request_size.and_then(|it| translation.number(it));
        size_bytes = size_bytes.min(request_bytes.unwrap_or(REQUEST_BYTES_DEFAULT));
        size.value = size_bytes.to_string();
    }
    if size_bytes <= MESSAGE_BYTES_MAX {
        translation.fit_limits_to_message(size_bytes.unsigned_abs(), &size.origin);
    }
}

/// mq acknowledges a record when a majority of its replicas have it, and cannot wait for more.
fn check_min_insync_replicas(translation: &mut Translation<'_>, replicas: &Property, replicas_count: usize) {
    let majority = replicas_count / 2 + 1;
    if replicas.text().parse().is_ok_and(|asked: usize| asked.min(replicas_count) > majority) {
        let why = format_args!(
            "exceeds the majority of {majority} replicas that acknowledges a record in mq; lower it"
        );
        translation.refuse(&replicas.origin, why);
    }
}

/// Reads wurstmeister's `KAFKA_CREATE_TOPICS`, a list of `NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]`.
fn declare_topics(translation: &mut Translation<'_>, properties: &mut Properties, brokers_count: usize) {
    let separator = properties.take("create.topics.separator");
    let Some(list) = properties.take("create.topics") else { return };

    // The image's manual writes a line break as the shell does.
    let separator = separator.map_or(",".to_owned(), |it| it.value.replace(r"$'\n'", "\n"));
    let items = list.text().split(separator.as_str()).map(str::trim);
    for item in items.filter(|item| !item.is_empty()) {
        let mut fields = item.splitn(4, ':');
        let name = fields.next().unwrap_or_default().to_owned();
        let counts = [fields.next(), fields.next()].map(|count| count.map(str::parse::<u32>).transpose());
        let [Ok(partition_count), Ok(replication_factor)] = counts else {
            let expected = "expected NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]";
            translation.refuse(&list.origin, format_args!("has {}; {expected}", shown(item)));
            continue;
        };
        if brokers_count == 1 && replication_factor > Some(1) {
            let origin = format!("the replication factor of {} in {}", shown(&name), list.origin);
            refuse_hidden_cluster(translation, &origin);
        }

        let policy =
            fields.next().and_then(|policy| config_value(translation, "cleanup.policy", &list.with(policy)));
        let configs = BTreeMap::from_iter(policy.map(|policy| ("cleanup.policy".to_owned(), policy)));
        translation.declared.topics.push(DeclaredTopic {
            name,
            partition_count,
            replication_factor,
            configs,
        });
    }
}
