//! The configs of topics, under Kafka's names: their types, defaults, bounds and documentation.
//!
//! Only the values are checked here. The code that uses a config decides what the value means.

use super::MIN_INSYNC_REPLICAS;
use super::definition::ValueType::{Choice, Number, Ratio};
use super::definition::{ConfigDef, ConfigEntry, ConfigError, UNLIMITED, configs, truncated};
use super::kept::{KEPT, NEVER_TRUE};
use crate::api::{Error, invalid};
use crate::image::Topic;
use mq_types::compression::Compression;
use std::collections::BTreeMap;

/// The largest batch that any topic accepts.
const BATCH_BYTES_MAX: i64 = 1 << 30;

// The configs that have an effect, sorted by name.
configs! {
    AMQP_START = "amqp.start": Choice { choices: &["earliest", "latest"] },
        "The start position of an AMQP queue declared on the topic. If unset, deleting such a queue sets it to latest, \
         so that the next queue does not redeliver old messages.";
    CLEANUP_POLICY = "cleanup.policy":
        Choice { choices: &["delete", "compact", "compact,delete", "delete,compact", "acked", "acked,delete", "none"] },
        "How old records are removed. delete: according to retention.ms and retention.bytes. compact: the newest record \
         of each key is kept, and records must have keys. acked: once all queues of the topic have settled them and \
         all groups have read them. none: never. If two policies are listed, both apply.";
    COMPRESSION_TYPE = "compression.type":
        Choice { choices: &["producer", "none", "gzip", "snappy", "lz4", "zstd"] },
        "The compression codec for stored batches. producer: keep the codec that the producer used.";
    DELETE_RETENTION_MS = "delete.retention.ms":
        Number { default: 86_400_000, smallest: 0, largest: i64::MAX },
        "How long compaction keeps a tombstone after it has removed the older records of its key, in milliseconds. A \
         reader that takes longer to reach the tombstone may miss the deletion.";
    DURABILITY = "durability": Choice { choices: &["majority_fsync", "quorum_fsync"] },
        "When a record is committed. majority_fsync: when a majority of the replicas have synced it to disk. \
         quorum_fsync is the former name of majority_fsync.";
    IDEMPOTENCY_WINDOW_MS = "idempotency.window.ms":
        Number { default: 300_000, smallest: 120_000, largest: 86_400_000 },
        "How long a partition remembers the idempotency key of a call that is not atomic, in milliseconds. The default \
         is the broker's groups.idempotency_window.";
    LOCAL_RETENTION_BYTES = "local.retention.bytes": Number { default: -2, smallest: -2, largest: i64::MAX },
        "How much of a tiered partition is retained on local disk after upload to the object store, in bytes. -2: \
         1 GiB. -1: no limit.";
    LOCAL_RETENTION_MS = "local.retention.ms": Number { default: -2, smallest: -2, largest: i64::MAX },
        "How long a tiered topic's records are retained on local disk, in milliseconds. -2: one day. -1: no limit.";
    MAX_COMPACTION_LAG_MS = "max.compaction.lag.ms":
        Number { default: 604_800_000, smallest: 1, largest: i64::MAX },
        "The age at which records are compacted regardless of min.cleanable.dirty.ratio, in milliseconds.";
    MAX_MESSAGE_BYTES = "max.message.bytes": Number { default: 1_048_588, smallest: 0, largest: BATCH_BYTES_MAX },
        "The maximum batch size, in bytes. It is measured as sent or, for records sent individually, before \
         compression. The built-in default does not apply to RocketMQ clients or to dead letters.";
    TIMESTAMP_AFTER_MAX_MS = "message.timestamp.after.max.ms":
        Number { default: i64::MAX, smallest: 0, largest: i64::MAX },
        "How far a record's timestamp may be ahead of the broker's clock, in milliseconds. Only with CreateTime.";
    TIMESTAMP_BEFORE_MAX_MS = "message.timestamp.before.max.ms":
        Number { default: i64::MAX, smallest: 0, largest: i64::MAX },
        "How far a record's timestamp may be behind the broker's clock, in milliseconds. Only with CreateTime.";
    MESSAGE_TIMESTAMP_TYPE = "message.timestamp.type": Choice { choices: &["CreateTime", "LogAppendTime"] },
        "The timestamp of a record. CreateTime: the producer's. LogAppendTime: when the broker appended it.";
    MIN_CLEANABLE_DIRTY_RATIO = "min.cleanable.dirty.ratio": Ratio { default: 0.5 },
        "A partition is compacted when this fraction of its bytes is new since the last compaction. A lower value saves \
         disk space at the cost of more I/O.";
    MIN_COMPACTION_LAG_MS = "min.compaction.lag.ms": Number { default: 0, smallest: 0, largest: i64::MAX },
        "The minimum time that a record remains uncompacted after it is appended, in milliseconds.";
    REMOTE_COPY_DISABLE = "remote.log.copy.disable": super::ValueType::FLAG,
        "Whether a tiered topic keeps its new records on local disk. Records in the object store remain readable.";
    REMOTE_STORAGE_ENABLE = "remote.storage.enable": super::ValueType::FLAG,
        "Whether tiered storage is enabled: old records move to the object store and are read from there. It cannot be \
         disabled again or combined with compaction.";
    RETENTION_BYTES = "retention.bytes": Number { default: UNLIMITED, smallest: i64::MIN, largest: i64::MAX },
        "How large a partition may grow before its oldest records are deleted, in bytes. It may exceed this by an \
         eighth, or by 64 KiB, while a segment fills. Negative: no limit.";
    RETENTION_MS = "retention.ms":
        Number { default: TopicConfig::RETENTION_MS_DEFAULT, smallest: UNLIMITED, largest: i64::MAX },
        "How long records are kept after they are appended, in milliseconds. Deletion may lag by an eighth of this \
         time, or by 10 s. The built-in default spares records that a queue has not settled. With acked: how long \
         settled records are kept for groups. -1: no limit.";
    SEGMENT_BYTES = "segment.bytes":
        Number { default: 1 << 30, smallest: 64 << 10, largest: i32::MAX as i64 },
        "The size at which a new segment begins, in bytes, or an eighth of retention.bytes if that is less. The \
         default is the broker's log.segment_bytes.";
    SEGMENT_MS = "segment.ms": Number { default: 604_800_000, smallest: 1, largest: i64::MAX },
        "The age at which a new segment begins even if the last one is not full, in milliseconds, or an eighth of \
         retention.ms if that is less.";
}

/// The values in force for a topic, parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    /// The size of the largest batch that is accepted, in bytes.
    pub max_message_bytes: u64,
    /// Whether `max.message.bytes` is set, on the topic or as the cluster's default.
    pub is_size_limit_set: bool,
    /// The codec in which batches are stored; `None`: as the producer sent them.
    pub compression: Option<Compression>,
    /// Whether records get the time at which they were appended instead of the producer's timestamp.
    pub log_append_time: bool,
    /// How far a producer's timestamp may be ahead of the broker's clock, in ms; `None`: any distance.
    pub timestamp_ahead_ms_max: Option<i64>,
    /// How far it may be behind, in ms; `None`: any distance.
    pub timestamp_behind_ms_max: Option<i64>,
    /// How large a partition may grow before old records are deleted, in bytes; `None`: no limit.
    pub retention_bytes: Option<u64>,
    /// How long records are kept after they were appended, in ms; `None`: for ever.
    pub retention_ms: Option<i64>,
    /// Whether `retention.ms` is set, on the topic or as the cluster's default. Only then does it delete records that a
    /// queue has not settled.
    pub is_retention_set: bool,
    /// With [`TopicConfig::deletes_acked`], the age up to which records are kept for groups, in ms; `None`: any age.
    pub group_retention_ms: Option<i64>,
    /// The size at which a segment is full, in bytes; `None`: each broker's own default.
    pub segment_bytes: Option<u64>,
    /// The age at which a segment ends even if it is not full, in ms; at least 1.
    pub segment_ms: i64,
    /// `None`: the topic is not compacted.
    pub compaction: Option<CompactionConfig>,
    /// Whether records are deleted when all queues have settled them.
    pub deletes_acked: bool,
    /// `None`: the topic is not tiered.
    pub tiering: Option<Tiering>,
    /// For how long a partition remembers an idempotency key, in ms; `None`: each broker's own default.
    pub key_window_ms: Option<u64>,
}

/// The defaults that a broker takes from its own settings.
#[derive(Clone, Copy, Debug)]
pub struct BrokerDefaults {
    /// The default of `segment.bytes`.
    pub segment_bytes: u64,
    /// The default of `idempotency.window.ms`.
    pub key_window_ms: u64,
}

impl BrokerDefaults {
    fn of(self, key: &ConfigDef) -> Option<String> {
        let defaults = [(&SEGMENT_BYTES, self.segment_bytes), (&IDEMPOTENCY_WINDOW_MS, self.key_window_ms)];
        defaults.iter().find(|(known, _)| known.name == key.name).map(|(_, value)| value.to_string())
    }
}

/// The values in force for a tiered topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// Whether new records move to the store.
    pub evicts: bool,
    /// How much of a partition stays on each disk; `None`: no limit.
    pub local_bytes: Option<u64>,
    /// How long records stay on the disks; `None`: no limit.
    pub local_ms: Option<i64>,
}

impl Tiering {
    const LOCAL_BYTES_DEFAULT: i64 = 1 << 30;
    const LOCAL_MS_DEFAULT: i64 = 86_400_000;

    fn read(configs: Sources<'_>) -> Tiering {
        let evicts = configs.choice(&REMOTE_COPY_DISABLE) == "false";
        let limit = |key: &ConfigDef, default| match configs.number(key) {
            _ if !evicts => None,
            UNLIMITED => None,
            ..0 => Some(default),
            limit => Some(limit),
        };
        let local_bytes = limit(&LOCAL_RETENTION_BYTES, Tiering::LOCAL_BYTES_DEFAULT).map(i64::unsigned_abs);
        Tiering { evicts, local_bytes, local_ms: limit(&LOCAL_RETENTION_MS, Tiering::LOCAL_MS_DEFAULT) }
    }
}

/// The values in force for a compacted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionConfig {
    /// How long a tombstone outlives the records that it deletes.
    pub delete_retention_ms: i64,
    /// Younger records are not compacted.
    pub lag_ms_min: i64,
    /// Older records are compacted whatever the dirty ratio is.
    pub lag_ms_max: i64,
    /// The dirty share of a log at which it is compacted.
    pub dirty_millionths_min: u32,
}

impl Default for TopicConfig {
    fn default() -> TopicConfig {
        TopicConfig::read(Sources::only(&NONE))
    }
}

impl TopicConfig {
    /// All configs of topics that have an effect, sorted by name.
    pub const DEFINITIONS: &[&ConfigDef] = CONFIGS;
    /// The configs of Kafka that are stored and have no effect, sorted by name.
    pub const KEPT: &[ConfigDef] = KEPT;
    /// Those of them that cannot be `true`, each with the reason.
    pub const NEVER_TRUE: &[(&str, &str)] = &NEVER_TRUE;
    /// The name of the config for the largest batch. Its upper bound also depends on the options of the broker.
    pub const MAX_MESSAGE_BYTES: &'static str = MAX_MESSAGE_BYTES.name;
    /// The built-in `retention.ms`: seven days.
    pub const RETENTION_MS_DEFAULT: i64 = 604_800_000;

    /// Checks and parses configs that a client wants to set.
    ///
    /// # Errors
    /// The first config that cannot be set.
    pub fn parse(configs: &BTreeMap<String, String>) -> Result<TopicConfig, ConfigError> {
        for (name, value) in configs {
            TopicConfig::check(name, value)?;
        }
        Ok(TopicConfig::read(Sources::only(configs)))
    }

    /// The config of this name.
    ///
    /// # Errors
    /// There is none.
    pub fn definition(name: &str) -> Result<&'static ConfigDef, ConfigError> {
        let found = CONFIGS.iter().copied().chain(KEPT).find(|key| key.name == name);
        found.ok_or_else(|| ConfigError::UnknownKey { key: truncated(name) })
    }

    /// Checks that there is a config of this name.
    ///
    /// # Errors
    /// There is none.
    pub fn check_key(name: &str) -> Result<(), ConfigError> {
        TopicConfig::definition(name).map(drop)
    }

    /// Checks one config that a client wants to set.
    ///
    /// # Errors
    /// The config cannot be set.
    pub fn check(name: &str, value: &str) -> Result<(), ConfigError> {
        match NEVER_TRUE.iter().find(|(key, _)| *key == name && value == "true") {
            Some((key, why)) => Err(ConfigError::Unsupported { key, why }),
            None => TopicConfig::definition(name)?.check(value),
        }
    }

    /// Whether this is a valid value that asks for nothing but what every topic gets without it.
    pub fn is_harmless(name: &str, value: &str) -> bool {
        if name == MIN_INSYNC_REPLICAS.name {
            return matches!(value, "1" | "2"); // a majority of any number of replicas, or all of them
        }
        let is_default = TopicConfig::definition(name).is_ok_and(|key| key.default_value() == value);
        let needs_tiering = is_of_tiering(name) && name != REMOTE_STORAGE_ENABLE.name;
        is_default
            || (needs_tiering || KEPT.iter().any(|key| key.name == name))
                && TopicConfig::check(name, value).is_ok()
    }

    /// Parses a topic's configs. Another version may have checked and set them; a value that is not valid in this
    /// version counts as not set.
    pub fn of(topic: &Topic) -> TopicConfig {
        TopicConfig::read(Sources::of(topic))
    }

    /// The configs that are set on a topic, and those that it has from the cluster's defaults.
    pub fn set_or_inherited(topic: &Topic) -> BTreeMap<String, String> {
        let sources = Sources::of(topic);
        let inherited = CONFIGS.iter().filter_map(|key| sources.of_key(key).get_key_value(key.name));
        inherited.chain(&topic.configs).map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    /// The configs for a writer that may be exempt from the built-in `max.message.bytes`. That default is Kafka's, and
    /// other protocols have limits of their own. A limit that an operator has set applies to all writers.
    #[must_use]
    pub fn waiving_default_size_limit(mut self, is_waived: bool) -> TopicConfig {
        if is_waived && !self.is_size_limit_set {
            self.max_message_bytes = BATCH_BYTES_MAX.unsigned_abs();
        }
        self
    }

    /// The configs with another built-in `retention.ms`.
    #[must_use]
    pub fn with_default_retention(mut self, retention_ms: i64) -> TopicConfig {
        if !self.is_retention_set {
            self.retention_ms = self.retention_ms.and(Some(retention_ms));
            self.group_retention_ms = Some(retention_ms);
        }
        self
    }

    /// The age at which records are deleted even if a queue has not settled them, in ms; `None`: at no age.
    pub fn unsettled_retention_ms(&self) -> Option<i64> {
        if self.is_retention_set { self.retention_ms } else { None }
    }

    /// Checks that retention keeps a record for as long as it is delayed.
    ///
    /// # Errors
    /// The message has both durations, and says what to do.
    pub fn check_delay(&self, delay_ms: i64) -> Result<(), String> {
        match self.unsettled_retention_ms() {
            Some(retention_ms) if delay_ms > 0 && delay_ms >= retention_ms => Err(format!(
                "the record would be deleted before it is due: its delay is {delay_ms} ms, and the topic's \
                 retention.ms is {retention_ms}; raise or unset retention.ms"
            )),
            _ => Ok(()),
        }
    }

    /// Whether old records leave the brokers' disks for the store.
    pub fn evicts(&self) -> bool {
        self.tiering.is_some_and(|tiering| tiering.evicts)
    }

    /// Whether a topic with these configs is tiered.
    pub fn is_tiered(configs: &BTreeMap<String, String>) -> bool {
        REMOTE_STORAGE_ENABLE.choice(configs) == "true"
    }

    /// Checks that a change of all configs of a topic leaves its evicted records readable, and lets none return.
    pub fn check_tiering(
        field: &'static str,
        old: &BTreeMap<String, String>,
        new: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        match (TopicConfig::is_tiered(old), TopicConfig::is_tiered(new)) {
            (true, false) => Err(invalid(
                field,
                "remote.storage.enable cannot be switched off, since only the store has the old records; \
                 remote.log.copy.disable=true keeps new ones on the brokers",
            )),
            (_, true) if CLEANUP_POLICY.choice(new).contains("compact") => {
                Err(invalid(field, "a topic cannot be both compacted and tiered (remote.storage.enable)"))
            }
            _ => Ok(()),
        }
    }

    /// Whether an AMQP queue that is declared on the topic skips the records that it has.
    pub fn starts_amqp_at_latest(topic: &Topic) -> bool {
        Sources::of(topic).choice(&AMQP_START) == "latest"
    }

    /// Whether the topic is compacted, and retention deletes none of its records.
    pub fn is_only_compacted(topic: &Topic) -> bool {
        Sources::of(topic).choice(&CLEANUP_POLICY) == "compact"
    }

    /// The configs of a topic with the values in force: all that have an effect, and then the others that are set.
    pub fn describe(topic: &Topic, defaults: BrokerDefaults) -> Vec<ConfigEntry> {
        let kept = KEPT.iter().filter(|key| key.own_value(&topic.configs).is_some());
        CONFIGS
            .iter()
            .copied()
            .chain(kept)
            .map(|key| {
                let inherited = key.own_value(Sources::of(topic).defaults_of(key)).cloned();
                key.describe(&topic.configs, inherited.or(defaults.of(key)))
            })
            .collect()
    }

    /// The cluster's defaults in the same way. `source_is_topic` then says that an operator has set one.
    pub fn describe_defaults(set: &BTreeMap<String, String>, defaults: BrokerDefaults) -> Vec<ConfigEntry> {
        CONFIGS.iter().map(|key| key.describe(set, defaults.of(key))).collect()
    }

    fn read(configs: Sources<'_>) -> TopicConfig {
        let unsigned = |key: &ConfigDef| u64::try_from(configs.number(key)).ok();
        let if_set = |key: &ConfigDef| key.own_value(configs.of_key(key))?.parse().ok();
        let policy = configs.choice(&CLEANUP_POLICY);
        let deletes = policy.contains("delete");
        // "producer" is no codec, and parsing it would allocate an error for every batch.
        let compression = configs.choice(&COMPRESSION_TYPE);
        let log_append_time = configs.choice(&MESSAGE_TIMESTAMP_TYPE) == "LogAppendTime";
        let distance =
            |key: &ConfigDef| Some(configs.number(key)).filter(|ms| !log_append_time && *ms < i64::MAX);
        let age_limit_ms = Some(configs.number(&RETENTION_MS)).filter(|ms| *ms != UNLIMITED);
        TopicConfig {
            max_message_bytes: unsigned(&MAX_MESSAGE_BYTES).expect("its bounds are not negative"),
            is_size_limit_set: configs.of_key(&MAX_MESSAGE_BYTES).contains_key(MAX_MESSAGE_BYTES.name),
            compression: Compression::ALL.into_iter().find(|codec| codec.name() == compression),
            log_append_time,
            timestamp_ahead_ms_max: distance(&TIMESTAMP_AFTER_MAX_MS),
            timestamp_behind_ms_max: distance(&TIMESTAMP_BEFORE_MAX_MS),
            retention_bytes: unsigned(&RETENTION_BYTES).filter(|_| deletes),
            retention_ms: if deletes { age_limit_ms } else { None },
            is_retention_set: configs.of_key(&RETENTION_MS).contains_key(RETENTION_MS.name),
            group_retention_ms: age_limit_ms,
            segment_bytes: if_set(&SEGMENT_BYTES),
            key_window_ms: if_set(&IDEMPOTENCY_WINDOW_MS),
            segment_ms: configs.number(&SEGMENT_MS),
            deletes_acked: policy.contains("acked"),
            tiering: TopicConfig::is_tiered(configs.own).then(|| Tiering::read(configs)),
            compaction: policy.contains("compact").then(|| CompactionConfig {
                delete_retention_ms: configs.number(&DELETE_RETENTION_MS),
                lag_ms_min: configs.number(&MIN_COMPACTION_LAG_MS),
                lag_ms_max: configs.number(&MAX_COMPACTION_LAG_MS),
                dirty_millionths_min: (MIN_CLEANABLE_DIRTY_RATIO
                    .ratio(configs.of_key(&MIN_CLEANABLE_DIRTY_RATIO))
                    * 1e6) as u32,
            }),
        }
    }
}

/// Where the values of a topic's configs come from.
#[derive(Clone, Copy)]
struct Sources<'a> {
    own: &'a BTreeMap<String, String>,
    defaults: &'a BTreeMap<String, String>,
}

static NONE: BTreeMap<String, String> = BTreeMap::new();

impl<'a> Sources<'a> {
    fn only(own: &'a BTreeMap<String, String>) -> Sources<'a> {
        Sources { own, defaults: &NONE }
    }

    /// A companion must take all that its topic has taken, whatever the defaults are.
    fn of(topic: &'a Topic) -> Sources<'a> {
        Sources { own: &topic.configs, defaults: if topic.is_companion() { &NONE } else { &topic.defaults } }
    }

    /// The defaults that count for this config. A tiered topic cannot be compacted.
    fn defaults_of(self, key: &ConfigDef) -> &'a BTreeMap<String, String> {
        let is_compacting = key.name == CLEANUP_POLICY.name && key.choice(self.defaults).contains("compact");
        if is_compacting && TopicConfig::is_tiered(self.own) { &NONE } else { self.defaults }
    }

    fn of_key(self, key: &ConfigDef) -> &'a BTreeMap<String, String> {
        if self.defaults.is_empty() || self.own.contains_key(key.name) {
            self.own
        } else {
            self.defaults_of(key)
        }
    }

    fn number(self, key: &ConfigDef) -> i64 {
        key.number(self.of_key(key))
    }

    fn choice(self, key: &ConfigDef) -> &'static str {
        key.choice(self.of_key(key))
    }
}

pub(super) fn config_names() -> String {
    Vec::from_iter(CONFIGS.iter().map(|key| key.name)).join(", ")
}

fn is_of_tiering(name: &str) -> bool {
    name.starts_with("local.") || name.starts_with("remote.")
}
