//! Checks the configs that a client wants a topic to have.

use super::kept_config::MIN_INSYNC_REPLICAS;
use super::{Image, Options, TopicConfig};
use crate::api::{Error, invalid};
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
    for (key, value) in configs {
        if let Some(feature) = TopicConfig::feature_of(key, Some(value)) {
            image.require(feature)?;
        }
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
        "min.insync.replicas={asked} cannot be kept with {replica_count} replicas: a record is acknowledged as soon as \
         {majority} have it; lower the config, or use {} replicas",
        2 * (asked - 1)
    );
    Err(invalid(field, problem))
}
