//! Checks the configs that a client wants a topic or a broker to have.
//!
//! Of a broker's configs only the defaults for topics have an effect: a broker takes its own settings from its file.

use crate::Options;
use mq_model::api::{Error, invalid};
use mq_model::config::topic_defaults::{defaults_in, has_effect};
use mq_model::config::{MIN_INSYNC_REPLICAS, TopicConfig};
use mq_model::image::{BrokerConfigs, Image};
use mq_types::BrokerId;
use std::collections::BTreeMap;

/// A value may have this many bytes for each partition of its topic. Only lists of replicas come near it.
const VALUE_BYTES_PER_PARTITION_MAX: usize = 256;

/// Checks the configs that are to be set on a topic with so many partitions. `field` is the request's field that holds
/// them, for errors.
pub(super) fn check_configs(
    image: &Image,
    options: &Options,
    field: &'static str,
    configs: &BTreeMap<String, String>,
    partition_count: usize,
) -> Result<(), Error> {
    let config = TopicConfig::parse(configs).map_err(|error| invalid(field, error))?;
    TopicConfig::check_tiering(field, &BTreeMap::new(), configs)?;
    if config.key_window_ms.is_some() {
        image.require(mq_model::keys::PARTITION_KEYS)?;
    }
    for (key, value) in configs {
        let bytes_max = VALUE_BYTES_PER_PARTITION_MAX * partition_count;
        if value.len() > bytes_max {
            let problem =
                format_args!("{key} has {} bytes; on this topic it may have {bytes_max}", value.len());
            return Err(invalid(field, problem));
        }
    }
    // Check only a value that is set. The default may exceed a broker's limit, and topics without the config must still
    // be possible there.
    let (key, asked, max) =
        (TopicConfig::MAX_MESSAGE_BYTES, config.max_message_bytes, options.request_bytes_max);
    if configs.contains_key(key) && asked > max {
        let problem =
            format_args!("{key}={asked} is more than a request may have; limits.request_bytes_max is {max}");
        return Err(invalid(field, problem));
    }
    Ok(())
}

/// Checks that a majority of so many replicas is as many copies as `min.insync.replicas` promises. As in Kafka, it
/// promises no more copies than there are replicas.
pub(super) fn check_min_insync_replicas(
    field: &'static str,
    configs: &BTreeMap<String, String>,
    replica_count: u32,
) -> Result<(), Error> {
    let (asked, majority) = (MIN_INSYNC_REPLICAS.number(configs), replica_count / 2 + 1);
    if asked.min(replica_count.into()) <= majority.into() {
        return Ok(());
    }
    let problem = format_args!(
        "min.insync.replicas={asked} cannot be satisfied with {replica_count} replicas: a record is acknowledged as soon \
         as {majority} have it; lower the config, or use {} replicas",
        2 * (asked - 1)
    );
    Err(invalid(field, problem))
}

/// The size of all names and values that are set on one broker.
const CONFIGS_BYTES_MAX: usize = 8 << 10;

pub(super) fn check_broker_configs(
    change: &BrokerConfigs,
    image: &Image,
    options: &Options,
) -> Result<(), Error> {
    check_defaults(change, image, options)?;
    let mut after = image.broker_configs.get(&change.broker.map(BrokerId)).cloned().unwrap_or_default();
    change.apply_to(&mut after);
    let texts = after.keys().chain(after.values()).chain(&change.unset);
    if texts.map(|text| text.len() + 1).sum::<usize>() > CONFIGS_BYTES_MAX {
        return Err(invalid("set", format_args!("a broker's configs may have {CONFIGS_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// Checks the defaults that a change sets.
fn check_defaults(change: &BrokerConfigs, image: &Image, options: &Options) -> Result<(), Error> {
    for (name, value) in defaults_in(&change.set).filter(|(name, value)| has_effect(name, value)) {
        if change.broker.is_some() {
            return Err(invalid("broker", format_args!("the default of {name} is the same on all brokers")));
        }
        if name == "remote.storage.enable" {
            return Err(invalid(
                "set",
                "remote.storage.enable has no default: it cannot be switched off again",
            ));
        }
        let as_on_a_topic = [(name.to_owned(), value.clone())].into();
        check_configs(image, options, "set", &as_on_a_topic, 1)?;
    }
    Ok(())
}
