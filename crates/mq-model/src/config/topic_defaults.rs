//! The cluster's defaults for the configs of topics. They hold for each topic that does not set the config itself, also for
//! those that exist, and are stored among the configs of all brokers, under Kafka's names.

use super::TopicConfig;
use std::collections::BTreeMap;

/// The configs of brokers that are the defaults of topics' configs: the name on topics, and that on brokers.
pub const TOPIC_DEFAULTS: &[(&str, &str)] = &[
    ("cleanup.policy", "log.cleanup.policy"),
    ("compression.gzip.level", "compression.gzip.level"),
    ("compression.lz4.level", "compression.lz4.level"),
    ("compression.type", "compression.type"),
    ("compression.zstd.level", "compression.zstd.level"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("file.delete.delay.ms", "log.segment.delete.delay.ms"),
    ("flush.messages", "log.flush.interval.messages"),
    ("flush.ms", "log.flush.interval.ms"),
    ("index.interval.bytes", "log.index.interval.bytes"),
    ("local.retention.bytes", "log.local.retention.bytes"),
    ("local.retention.ms", "log.local.retention.ms"),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("max.message.bytes", "message.max.bytes"),
    ("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms"),
    ("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms"),
    ("message.timestamp.type", "log.message.timestamp.type"),
    ("min.cleanable.dirty.ratio", "log.cleaner.min.cleanable.ratio"),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
    ("min.insync.replicas", "min.insync.replicas"),
    ("preallocate", "log.preallocate"),
    ("retention.bytes", "log.retention.bytes"),
    ("retention.ms", "log.retention.ms"),
    ("segment.bytes", "log.segment.bytes"),
    ("segment.index.bytes", "log.index.size.max.bytes"),
    ("segment.jitter.ms", "log.roll.jitter.ms"),
    ("segment.ms", "log.roll.ms"),
    ("unclean.leader.election.enable", "unclean.leader.election.enable"),
];

/// The name under which the default of a topic's config is stored: Kafka's, or else that on topics.
pub fn name_of_default(on_topics: &str) -> &str {
    TOPIC_DEFAULTS.iter().find(|(name, _)| *name == on_topics).map_or(on_topics, |(_, on_brokers)| on_brokers)
}

/// Whether a default does more than the built-in one. Each broker has its own size of segments.
pub fn has_effect(on_topics: &str, value: &str) -> bool {
    !TopicConfig::is_harmless(on_topics, value) || on_topics == "segment.bytes"
}

/// The defaults among these configs of brokers that have an effect, by their names on topics.
pub fn defaults_in(configs: &BTreeMap<String, String>) -> impl Iterator<Item = (&'static str, &String)> {
    TopicConfig::DEFINITIONS
        .iter()
        .filter_map(|key| Some((key.name, configs.get(name_of_default(key.name))?)))
}
