//! The values of configs as Kafka types, spells and shows them.

use crate::refusal::{Refusal, Result};
use mq_broker::config::{ConfigDef, ValueType};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::describe_configs::{
    DescribeConfigsResourceResult as Config, DescribeConfigsSynonym as Synonym,
};
use mq_kafka_wire::incremental_alter_configs::AlterableConfig;
use std::collections::BTreeSet;

// Where a value comes from.
pub(super) const SET_ON_TOPIC: i8 = 1;
pub(super) const SET_ON_BROKER: i8 = 2;
pub(super) const SET_ON_ALL_BROKERS: i8 = 3;
pub(super) const IN_BROKERS_FILE: i8 = 4;
pub(super) const DEFAULT: i8 = 5;
pub(super) const SET_ON_GROUP: i8 = 8;
// The types of values.
pub(super) const BOOLEAN: i8 = 1;
pub(super) const STRING: i8 = 2;
pub(super) const INT: i8 = 3;
pub(super) const SHORT: i8 = 4;
pub(super) const LONG: i8 = 5;
const DOUBLE: i8 = 6;
pub(super) const LIST: i8 = 7;
// The operations of IncrementalAlterConfigs.
pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Values that mq has another word for: the config, Kafka's word, and mq's.
const OWN_WORDS: [(&str, &str, &str); 3] = [
    ("cleanup.policy", "", "none"),
    ("cleanup.policy", "delete,acked", "acked,delete"),
    ("compression.type", "uncompressed", "none"),
];

/// Kafka's type of a config.
pub(super) fn kafka_type(definition: &ConfigDef) -> i8 {
    match definition.value_type {
        ValueType::Number { largest, .. } if largest <= i32::MAX.into() => INT,
        ValueType::Number { .. } => LONG,
        ValueType::Ratio { .. } => DOUBLE,
        ValueType::Choice { choices } if choices.contains(&"true") => BOOLEAN,
        ValueType::Choice { choices } if choices.iter().any(|choice| choice.contains(',')) => LIST,
        ValueType::Choice { .. } | ValueType::Topic | ValueType::Condition | ValueType::Rate => STRING,
        ValueType::Replicas => LIST,
    }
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

/// What mq stores for a value in any spelling that Kafka takes. A value that Kafka refuses stays invalid.
pub(super) fn stored(definition: &ConfigDef, value: &str) -> String {
    let value = canonical(definition, value);
    let own = OWN_WORDS.iter().find(|(name, kafkas, _)| *name == definition.name && *kafkas == value);
    own.map_or(value, |(.., own)| (*own).to_owned())
}

/// What mq stores for a topic config in any spelling that Kafka takes. An unknown config keeps its value.
pub fn stored_topic_config(name: &str, value: &str) -> String {
    mq_broker::config::TopicConfig::definition(name).map_or(value.to_owned(), |it| stored(it, value))
}

/// What Kafka shows for a stored value.
pub(super) fn shown(definition: &ConfigDef, value: &str) -> String {
    let kafkas = OWN_WORDS.iter().find(|(name, _, own)| *name == definition.name && *own == value);
    canonical(definition, kafkas.map_or(value, |(_, kafkas, _)| kafkas))
}

/// A value as Kafka prints it after parsing it.
fn canonical(definition: &ConfigDef, value: &str) -> String {
    let value = trimmed(value);
    let parsed = match kafka_type(definition) {
        BOOLEAN => Some(value.to_ascii_lowercase()),
        INT | LONG => value.parse::<i64>().ok().map(|number| number.to_string()),
        DOUBLE => value.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(value).parse().ok().map(java_double),
        LIST => Some(canonical_list(definition, value)),
        _ => None,
    };
    parsed.unwrap_or_else(|| value.to_owned())
}

fn canonical_list(definition: &ConfigDef, value: &str) -> String {
    let mut items = Vec::from_iter(value.split(',').map(trimmed));
    // Only words lose their duplicates, and "," must not become the empty list.
    if matches!(definition.value_type, ValueType::Choice { .. }) {
        let mut seen = BTreeSet::new();
        items.retain(|item| item.is_empty() || seen.insert(*item));
    }
    items.join(",")
}

/// As Java's `String.trim`.
fn trimmed(text: &str) -> &str {
    text.trim_matches(|character| character <= ' ')
}

/// As Java prints a ratio: `1.0`, `0.25`, `1.0E-4`.
fn java_double(number: f64) -> String {
    if number == 0.0 || number.abs() >= 1e-3 {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

/// A config's value after an operation; `None`: its default. `present` has the values in force.
pub(super) fn value_after(config: &AlterableConfig, present: &[Config]) -> Result<Option<String>> {
    let value = match (config.config_operation, &config.value) {
        (DELETE, _) => return Ok(None),
        (SET, Some(value)) => return Ok(Some(value.clone())),
        (APPEND | SUBTRACT, Some(value)) => value,
        _ => {
            let message = "expected the operation delete; or set, append or subtract with a value";
            return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
        }
    };
    let Some(list) = present.iter().find(|it| it.name == config.name && it.config_type == LIST) else {
        let message = format!("{:.64} is not a list; set or delete it", config.name);
        return Err(Refusal::new(ErrorCode::INVALID_CONFIG, message));
    };
    let mut items = Vec::from_iter(list.value.as_deref().unwrap_or_default().split_terminator(','));
    if config.config_operation == APPEND {
        let mut seen = BTreeSet::from_iter(items.iter().copied());
        items.extend(value.split(',').map(trimmed).filter(|item| seen.insert(*item)));
    } else {
        let removed = BTreeSet::from_iter(value.split(',').map(trimmed));
        items.retain(|item| !removed.contains(item));
    }
    Ok(Some(items.join(",")))
}

/// One of the values that a config has.
pub(super) fn synonym(name: &str, value: String, source: i8) -> Synonym {
    Synonym { name: name.to_owned(), value: Some(value), source }
}

/// A config as DescribeConfigs shows it. The first of its `synonyms` is in force.
pub(super) fn described(name: &str, config_type: i8, documentation: &str, synonyms: Vec<Synonym>) -> Config {
    let in_force = synonyms.first().expect("every config has a default");
    Config {
        name: name.to_owned(),
        value: in_force.value.clone(),
        config_source: in_force.source,
        config_type,
        documentation: Some(documentation.to_owned()),
        synonyms,
        ..Default::default()
    }
}
