//! Shows and changes the configs of brokers, as `broker_config_table` says. The empty name stands for all brokers.

use super::broker_config_table::{KEPT, REFUSED, SHOWN, Subject, TOPIC_DEFAULTS};
use super::config_values::{
    DEFAULT, IN_BROKERS_FILE, SET_ON_ALL_BROKERS, SET_ON_BROKER, described, kafka_type, shown, stored,
    synonym, value_after,
};
use super::configs::Alteration;
use super::topic_configs;
use super::topics::change;
use crate::call::Call;
use crate::refusal::{Refusal, Result};
use mq_broker::Settings;
use mq_broker::config::topic_defaults::has_effect;
use mq_broker::config::{ConfigDef, TopicConfig};
use mq_broker::controller::Request;
use mq_broker::image::{BrokerConfigs, Image};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::describe_configs::{
    DescribeConfigsResourceResult as Config, DescribeConfigsSynonym as Synonym,
};
use mq_types::BrokerId;
use std::collections::BTreeMap;

/// The name on brokers of the default for this config of topics.
pub(super) fn name_of_default(on_topics: &str) -> Option<&'static str> {
    TOPIC_DEFAULTS.iter().find(|(name, _)| *name == on_topics).map(|(_, on_brokers)| *on_brokers)
}

/// The defaults of topics' configs, each with its name on brokers.
fn topic_defaults() -> impl Iterator<Item = (&'static str, &'static ConfigDef)> {
    topic_configs::definitions()
        .filter_map(|definition| Some((name_of_default(definition.name)?, definition)))
}

/// The values that tools have set for a broker, its own before that of all brokers. A default that has an effect is the same
/// on all, so one of them hides a broker's own.
pub(super) fn values_set(
    image: &Image,
    broker: Option<BrokerId>,
    name: &str,
    of: &ConfigDef,
) -> Vec<Synonym> {
    let of_all = image.broker_config(None, name);
    let is_hidden = of_all.is_some_and(|value| is_effective_default(name, value));
    let own = broker.and_then(|_| image.broker_config(broker, name)).filter(|_| !is_hidden);
    let set = [(own, SET_ON_BROKER), (of_all, SET_ON_ALL_BROKERS)].into_iter();
    set.filter_map(|(value, source)| Some(synonym(name, shown(of, value?), source))).collect()
}

/// The config of topics whose default has this name, if that has an effect.
fn defaulted(name: &str) -> Option<&'static str> {
    let mut names = TopicConfig::DEFINITIONS.iter().map(|definition| definition.name);
    names.find(|on_topics| name_of_default(on_topics) == Some(name))
}

fn is_effective_default(name: &str, value: &str) -> bool {
    defaulted(name).is_some_and(|on_topics| has_effect(on_topics, value))
}

/// `None`: all brokers.
fn find_broker(image: &Image, name: &str) -> Result<Option<BrokerId>> {
    match name.parse().map(BrokerId) {
        _ if name.is_empty() => Ok(None),
        // One spelling only. With "01", "001" and so on, a request could have a broker described thousands of times.
        Ok(broker) if image.brokers.contains_key(&broker) && broker.0.to_string() == name => Ok(Some(broker)),
        _ => Err(refused(format_args!("there is no broker {name:.64}"))),
    }
}

pub(super) fn describe(call: &Call, image: &Image, name: &str) -> Result<Vec<Config>> {
    let settings = call.broker.configs().of_brokers()?;
    Ok(describe_found(call, settings, image, find_broker(image, name)?))
}

/// As in Kafka, all brokers together have only the configs that are set on them.
fn describe_found(call: &Call, settings: &Settings, image: &Image, broker: Option<BrokerId>) -> Vec<Config> {
    let subject = Subject { call, settings, image, broker: broker.unwrap_or(call.broker.broker_id()) };
    let describe = |(name, definition): (&str, &ConfigDef)| {
        let mut synonyms = values_set(image, broker, name, definition);
        let default = topic_configs::default_value(call, definition, subject.default_replica_count());
        synonyms.push(synonym(name, default, DEFAULT));
        described(name, kafka_type(definition), definition.documentation, synonyms)
    };
    let kept = KEPT.iter().map(|definition| (definition.name, definition));
    let mut configs = Vec::from_iter(topic_defaults().chain(kept).map(describe));
    if broker.is_none() {
        configs.retain(|config| config.config_source != DEFAULT);
        return configs;
    }
    configs.extend(SHOWN.iter().map(|setting| {
        let synonyms = vec![synonym(setting.name, (setting.value)(&subject), IN_BROKERS_FILE)];
        Config { read_only: true, ..described(setting.name, setting.config_type, setting.source, synonyms) }
    }));
    configs
}

pub(super) async fn alter(
    call: &Call,
    image: &Image,
    name: &str,
    Alteration { operations, replaces_all, validate_only }: Alteration<'_>,
) -> Result<()> {
    let settings = call.broker.configs_to_alter().of_brokers()?;
    let broker = find_broker(image, name)?;
    let present = describe_found(call, settings, image, Some(broker.unwrap_or(call.broker.broker_id())));
    let mut changes = BrokerConfigs { broker: broker.map(|broker| broker.0), ..Default::default() };
    for operation in operations {
        let key = &operation.name;
        match value_after(operation, &present)? {
            Some(value) => drop(changes.set.insert(key.clone(), to_store(key, &value)?)),
            None if present.iter().any(|it| it.name == *key && !it.read_only) => {
                changes.unset.push(key.clone());
            }
            None => {} // Kafka deletes any name
        }
    }
    if replaces_all {
        let were_set = image.broker_configs.get(&broker).into_iter().flat_map(|set| set.keys());
        changes.unset = were_set.filter(|key| !changes.set.contains_key(*key)).cloned().collect();
    }
    let of_all = take_defaults(image, &mut changes)?;
    for changes in of_all.into_iter().chain([changes]) {
        change(call, Request::ConfigureBroker { change: changes, validate_only }).await?;
    }
    Ok(())
}

/// Topics have one default on all brokers. So it can be changed on a single one only if that is the whole cluster, and then
/// becomes a change of all.
fn take_defaults(image: &Image, changes: &mut BrokerConfigs) -> Result<Option<BrokerConfigs>> {
    let is_set =
        |name: &str| image.broker_config(None, name).is_some_and(|value| is_effective_default(name, value));
    let matters = |name: &str, value: &str| is_effective_default(name, value) || is_set(name);
    if changes.broker.is_none() {
        return Ok(None);
    }

    let set = BTreeMap::from_iter(changes.set.extract_if(.., |name, value| matters(name, value)));
    if image.brokers.len() == 1 {
        let unset = Vec::from_iter(changes.unset.iter().filter(|name| is_set(name)).cloned());
        let is_empty = set.is_empty() && unset.is_empty();
        return Ok((!is_empty).then_some(BrokerConfigs { broker: None, set, unset }));
    }
    match set.iter().find(|(name, value)| image.broker_config(None, name) != Some(value)) {
        Some((name, _)) => Err(refused(format_args!(
            "{name} is the same on all brokers; set it as their default (kafka-configs --entity-default)"
        ))),
        None => Ok(None),
    }
}

/// What is stored for a value, if it is valid, and is either honoured or cannot matter.
fn to_store(name: &str, value: &str) -> Result<String> {
    if let Some(definition) = KEPT.iter().find(|definition| definition.name == name) {
        let value = stored(definition, value);
        return definition.check(&value).map(|()| value).map_err(refused);
    }
    if let Some((_, definition)) = topic_defaults().find(|(on_brokers, _)| *on_brokers == name) {
        let (on_topics, value) = (definition.name, stored(definition, value));
        TopicConfig::check(on_topics, &value).map_err(refused)?;
        return match defaulted(name).is_some() || TopicConfig::is_harmless(on_topics, &value) {
            true => Ok(value),
            false => Err(refused(format_args!(
                "{name} cannot be changed on brokers; set {on_topics} on each topic"
            ))),
        };
    }
    let why = REFUSED.iter().find(|(beginning, _)| name.starts_with(beginning)).map(|(_, why)| *why);
    let why = why.unwrap_or("a broker reads its settings from its config file; see `mqd --print-config`");
    Err(refused(format_args!("{name:.64} cannot be changed: {why}")))
}

/// Kafka has this code for all that is wrong with the configs of a broker.
fn refused(problem: impl std::fmt::Display) -> Refusal {
    Refusal::new(ErrorCode::INVALID_REQUEST, problem)
}
