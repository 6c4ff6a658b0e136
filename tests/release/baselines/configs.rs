//! The config keys of brokers, topics and queues. A fact is a key with a value that is accepted, so a bound holds
//! as long as it is only widened.

use std::collections::BTreeMap;
use std::process::{Command, Output, Stdio};

use mq_model::config::{ConfigDef, QueueConfig, TopicConfig, ValueType};
use mq_tests::process::{program, scratch};
use mq_tests::secured::stdout;
use toml::{Table, Value};

use super::baseline::{Baseline, Facts};

fn mqd(change: impl FnOnce(&mut Command) -> &mut Command) -> Output {
    change(Command::new(program("mqd")).env_clear().stdin(Stdio::null())).output().expect("mqd starts")
}

#[test]
fn the_keys_of_brokers_keep_their_baseline() {
    let baseline = Baseline::named("broker-configs");
    let printed: Table = stdout(&mqd(|mqd| mqd.arg("--print-config"))).parse().expect("mqd prints TOML");
    let mut facts = Facts::new();
    for (section, keys) in &printed {
        for (key, value) in keys.as_table().expect("every key is in a section") {
            let beginning = format!("{section}.{key} = ");
            let fact = format!("{beginning}{value}");
            // The value is only an example: a default may change, or depend on the machine.
            if baseline.facts.contains(&fact) || !baseline.facts.iter().any(|old| old.starts_with(&beginning))
            {
                facts.insert(fact);
            }
        }
    }
    baseline.check_or(&facts, broker_accepts);
}

/// Whether mqd takes a line of TOML, both in a file and in the environment.
fn broker_accepts(line: &str) -> bool {
    let dir = scratch();
    let file = dir.path().join("mqd.toml");
    let (name, value) = line.split_once(" = ").expect("a key and its value");
    let (section, key) = name.split_once('.').expect("every key is in a section");
    std::fs::write(&file, format!("[{section}]\n{key} = {value}\n"))
        .expect("the scratch directory is writable");
    let variable = format!("MQ__{section}__{key}").to_uppercase();
    let value = untyped(&value.parse().expect("a value of TOML"));
    mqd(|mqd| mqd.arg("--check-config").arg("--config").arg(&file)).status.success()
        && mqd(|mqd| mqd.arg("--check-config").env(variable, value)).status.success()
}

/// A value as it is written in the environment.
fn untyped(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(untyped)).join(","),
        other => other.to_string(),
    }
}

#[test]
fn the_configs_of_topics_keep_their_baseline() {
    let definitions = Vec::from_iter(TopicConfig::DEFINITIONS.iter().copied().chain(TopicConfig::KEPT));
    check("topic-configs", &definitions, |configs| TopicConfig::parse(configs).is_ok());
}

#[test]
fn the_configs_of_queues_keep_their_baseline() {
    check("queue-configs", QueueConfig::DEFINITIONS, |configs| QueueConfig::check(configs).is_ok());
}

/// Defaults are facts too: another default would change the topics and queues that exist.
fn check(name: &str, definitions: &[&ConfigDef], accepts: fn(&BTreeMap<String, String>) -> bool) {
    let mut facts = Facts::new();
    for definition in definitions {
        let values = match definition.value_type {
            ValueType::Number { smallest, largest, .. } => vec![smallest.to_string(), largest.to_string()],
            ValueType::Ratio { .. } => vec!["0".to_owned(), "1".to_owned()],
            ValueType::Choice { choices } => choices.iter().map(|&choice| choice.to_owned()).collect(),
            ValueType::Condition => vec!["TAGS = 'air'".to_owned()],
            ValueType::Rate => vec!["50/s".to_owned(), "1/31d".to_owned()],
            ValueType::Replicas => vec!["*".to_owned(), "0:1,0:2".to_owned()],
            ValueType::Topic => vec!["a-topic".to_owned()],
        };
        let is_accepted = |value: &&String| accepts(&[(definition.name.to_owned(), (*value).clone())].into());
        facts.extend(
            values.iter().filter(is_accepted).map(|value| format!("{} may be {value}", definition.name)),
        );
        facts.insert(format!("{} defaults to {:?}", definition.name, definition.default_value()));
    }
    Baseline::named(name).check_or(&facts, |fact| {
        fact.split_once(" may be ")
            .is_some_and(|(key, value)| accepts(&[(key.to_owned(), value.to_owned())].into()))
    });
}
