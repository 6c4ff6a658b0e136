//! The configs that a queue's arguments stand for.

use super::arguments::{
    CONSUMER_TIMEOUT, DEAD_LETTER_EXCHANGE, DELIVERY_LIMIT, MAX_PRIORITY, OVERFLOW, QueueType, age_ms,
};
use mq_amqp_wire::{Table, Value};
use std::collections::BTreeMap;

/// RabbitMQ's default for how long a consumer may hold a message, in ms.
pub const CONSUMER_TIMEOUT_MS: i64 = 30 * 60 * 1_000;
/// RabbitMQ's default for how often a quorum queue delivers a message again.
const QUORUM_REDELIVERIES_MAX_COUNT: i64 = 20;
/// The bounds of the topic config `segment.bytes`.
const SEGMENT_BYTES_MIN: i64 = 64 << 10;
const SEGMENT_BYTES_MAX: i64 = i32::MAX as i64;

type Configs = BTreeMap<String, String>;

/// The configs that follow from the arguments of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DerivedConfigs {
    /// The configs of the queue.
    pub of_queue: Configs,
    /// The configs of its topic.
    pub of_topic: Configs,
}

impl DerivedConfigs {
    /// The configs for valid arguments.
    pub fn of(arguments: &Table, is_auto_delete: bool) -> DerivedConfigs {
        match QueueType::of(arguments) {
            QueueType::Stream => {
                DerivedConfigs { of_queue: Configs::new(), of_topic: stream_configs(arguments) }
            }
            kind => DerivedConfigs {
                of_queue: queue_configs(arguments, is_auto_delete, kind),
                of_topic: [("cleanup.policy".to_owned(), "acked".to_owned())].into(),
            },
        }
    }

    /// Changes those of `configs` in which two derivations differ. The others keep what an operator has set.
    pub fn replace_differing(configs: &mut Configs, old: &Configs, new: &Configs) {
        configs.retain(|key, _| new.contains_key(key) || !old.contains_key(key));
        let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
        configs.extend(changed.map(|(key, value)| (key.clone(), value.clone())));
    }
}

fn stream_configs(arguments: &Table) -> Configs {
    let number = |name| arguments.get(name).and_then(Value::as_i64);
    let age_ms = arguments.get("x-max-age").and_then(Value::as_str).and_then(age_ms);
    let segment_bytes = number("x-stream-max-segment-size-bytes");
    let mut configs = numbers([
        ("retention.ms", age_ms.or(Some(-1))),
        ("retention.bytes", number("x-max-length-bytes").or(Some(-1))),
        ("segment.bytes", segment_bytes.map(|bytes| bytes.clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX))),
    ]);
    // Or a cluster whose topics are compacted by default would keep one message for each routing key.
    configs.insert("cleanup.policy".to_owned(), "delete".to_owned());
    configs
}

fn queue_configs(arguments: &Table, is_auto_delete: bool, kind: QueueType) -> Configs {
    let number = |name| arguments.get(name).and_then(Value::as_i64);
    let limit =
        number(DELIVERY_LIMIT).or((kind == QueueType::Quorum).then_some(QUORUM_REDELIVERIES_MAX_COUNT));
    let limit = limit.filter(|limit| (0..i32::MAX.into()).contains(limit));
    let mut configs = numbers([
        ("attempts.max", Some(limit.map_or(-1, |limit| limit + 1))),
        ("backoff.ms", Some(0)),
        ("idle.max.ms", number("x-expires")),
        ("length.max", number("x-max-length")),
        ("length.max.bytes", number("x-max-length-bytes")),
        ("lock.ms", Some(number(CONSUMER_TIMEOUT).unwrap_or(CONSUMER_TIMEOUT_MS).min(i32::MAX.into()))),
        ("priority.max", number(MAX_PRIORITY)),
        ("ttl.ms", number("x-message-ttl")),
    ]);
    let overflow = arguments.get(OVERFLOW).and_then(Value::as_str);
    let words = [
        ("auto.delete", "true", is_auto_delete),
        ("dead.letters", "discard", arguments.get(DEAD_LETTER_EXCHANGE).is_none()),
        ("overflow", "refuse", overflow.is_some_and(|overflow| overflow != "drop-head")),
        ("single.consumer", "true", arguments.get("x-single-active-consumer") == Some(&Value::Bool(true))),
    ];
    let chosen = words.into_iter().filter(|(_, _, applies)| *applies);
    configs.extend(chosen.map(|(key, word, _)| (key.to_owned(), word.to_owned())));
    configs
}

fn numbers(all: impl IntoIterator<Item = (&'static str, Option<i64>)>) -> Configs {
    all.into_iter().filter_map(|(key, number)| Some((key.to_owned(), number?.to_string()))).collect()
}
