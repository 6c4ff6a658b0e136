//! The configs of queues: their types, defaults, bounds and documentation.

use super::definition::ValueType::{self, Choice, Number};
use super::definition::{ConfigDef, ConfigEntry, ConfigError, UNLIMITED, configs, truncated};
use super::rate::Rate;
use crate::Feature;
use mq_types::{Backoff, Level};
use std::collections::BTreeMap;

const LIMIT: ValueType = Number { default: UNLIMITED, smallest: UNLIMITED, largest: i64::MAX };

// Sorted by name.
configs! {
    ATTEMPTS_MAX = "attempts.max": Number { default: 5, smallest: UNLIMITED, largest: i32::MAX as i64 },
        "The delivery limit: a record becomes a dead letter after this many failed deliveries, at least 1. -1: no limit.";
    AUTO_DELETE = "auto.delete": ValueType::FLAG,
        "Whether the queue is deleted when its last consumer has gone.";
    BACKOFF_MAX_MS = "backoff.max.ms": Number { default: 300_000, smallest: 0, largest: i32::MAX as i64 },
        "The maximum delay between delivery attempts, in milliseconds.";
    BACKOFF_MS = "backoff.ms": Number { default: 1_000, smallest: 0, largest: i32::MAX as i64 },
        "The retry delay after the first failed attempt, in milliseconds. It doubles with each further failure.";
    pub(super) DEAD_LETTER_TOPIC = "dead.letter.topic": ValueType::Topic,
        "The topic to which dead letters are moved. If unset, they stay in the queue until redriven or purged.";
    DEAD_LETTERS = "dead.letters": Choice { choices: &["keep", "discard"] },
        "What happens to records that are rejected, expire, overflow or use up their attempts.";
    DEAD_MAX = "dead.max": LIMIT,
        "Delivery pauses while a partition has this many dead letters, at least 1. -1: no limit.";
    FILTER = "filter": ValueType::Condition,
        "A condition on headers, such as TAGS = 'air' AND weight > 5. Records that do not match are settled without a delivery.";
    IDLE_MAX_MS = "idle.max.ms": LIMIT,
        "The queue is deleted when no consumer has used it for this long, in milliseconds. -1: never.";
    KEEP_UNSETTLED = "keep.unsettled": Choice { choices: &["true", "false"] },
        "Whether the topic's built-in retention of seven days spares the records that the queue has not settled.";
    KEY_FAIR = "key.fair": ValueType::FLAG,
        "Whether the key with the fewest running jobs is served first, instead of the oldest record.";
    KEY_LOCKS_MAX = "key.locks.max": Number { default: UNLIMITED, smallest: UNLIMITED, largest: i32::MAX as i64 },
        "The maximum number of running jobs with the same key, at least 1. -1: no limit.";
    KEY_ORDER = "key.order": Choice { choices: &["false", "true", QueueConfig::EXCEPT_AMQP] },
        "Whether a record is delivered only after all earlier records with its key are settled or dead. except-amqp: \
         like true, but the routing key of an AMQP message does not count as a key.";
    KEY_RATE_MAX = "key.rate.max": ValueType::Rate,
        "The maximum rate of deliveries with the same key, including retries.";
    LENGTH_MAX = "length.max": LIMIT,
        "The maximum number of ready records per partition; see overflow. -1: no limit.";
    LENGTH_MAX_BYTES = "length.max.bytes": LIMIT,
        "The maximum total size of the values of a partition's ready records, in bytes; see overflow. Above 32,768 \
         records, the size is estimated. -1: no limit.";
    LOCK_MS = "lock.ms": Number { default: 30_000, smallest: 1, largest: i32::MAX as i64 },
        "How long a consumer may hold a record without renewing its lock (the visibility timeout), in milliseconds. \
         Worker sessions use it only if it is set.";
    LOCKS_MAX = "locks.max": LIMIT,
        "Delivery pauses while consumers hold this many unacknowledged records of a partition, at least 1. -1: no limit.";
    OUTCOME_TTL_MS = "outcome.ttl.ms": Number { default: 86_400_000, smallest: 1_000, largest: 366 * 86_400_000 },
        "How long the outcome of a job with an ID is kept, in milliseconds. When outcomes fill their share of the memory, the \
         oldest are forgotten earlier.";
    OVERFLOW = "overflow": Choice { choices: &["drop-head", "refuse"] },
        "What happens when the queue is full. drop-head: the oldest records become dead letters. refuse: producers \
         receive QUEUE_FULL.";
    PAUSED = "paused": ValueType::FLAG,
        "Whether nothing is delivered. Running jobs can still be acknowledged.";
    PAUSED_UNTIL_MS = "paused.until.ms": Number { default: 0, smallest: 0, largest: i64::MAX },
        "Nothing is delivered before this time, in milliseconds since 1970.";
    PRIORITY_MAX = "priority.max": Number { default: 0, smallest: 0, largest: 255 },
        "The maximum effective priority in the mq-priority header. 0: priorities are disabled.";
    RATE_BURST = "rate.burst": Number { default: 1, smallest: 1, largest: 1_000_000 },
        "How many deliveries a queue with rate.max can save up while it is idle, and then make at once.";
    RATE_MAX = "rate.max": ValueType::Rate,
        "The maximum rate of deliveries of the whole queue, across all workers and partitions, including retries.";
    SINGLE_CONSUMER = "single.consumer": ValueType::FLAG,
        "Whether a single active consumer receives all records of a partition, while the others stand by.";
    START = "start": Choice { choices: &["earliest", "latest"] },
        "The position in the topic at which a new queue starts.";
    TTL_MS = "ttl.ms": LIMIT,
        "The time to live: a record expires if it is still ready this long after it was appended or became due, in \
         milliseconds. A change applies only to records that are appended afterwards. -1: never.";
}

/// The values in force for a queue, parsed. [`QueueConfig::describe`] says what each means; `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the definitions above document each field")]
pub struct QueueConfig {
    pub attempts_max: Option<u32>,
    pub ends_with_consumers: bool,
    pub backoff_ms_first: i64,
    pub backoff_ms_max: i64,
    pub keeps_dead_letters: bool,
    pub dead_records_max: Option<u64>,
    pub idle_ms_max: Option<u64>,
    pub keeps_unsettled: bool,
    pub has_key_order: bool,
    pub orders_routing_keys: bool,
    pub ready_records_max: Option<u64>,
    pub bytes_max: Option<u64>,
    pub lock_ms: u32,
    pub locks_max: Option<u64>,
    pub outcome_ttl_ms: i64,
    pub refuses_overflow: bool,
    pub highest_priority: u8,
    pub has_single_consumer: bool,
    pub starts_at_latest: bool,
    pub ttl_ms: Option<i64>,
    pub throttle: Throttle,
    pub key_limits: KeyLimits,
}

/// The configs that limit the deliveries of a whole queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttle {
    /// In ms since the Unix epoch; `i64::MAX`: until the queue is resumed.
    pub paused_until_ms: i64,
    /// See `rate.max`.
    pub rate: Option<Rate>,
    /// See `rate.burst`.
    pub burst_count: u64,
}

/// The configs that limit the deliveries of each key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyLimits {
    /// See `key.fair`.
    pub is_fair: bool,
    /// See `key.locks.max`.
    pub locks_max: Option<u32>,
    /// See `key.rate.max`.
    pub rate: Option<Rate>,
}

/// The configs that need [`QueueConfig::FLOW_CONTROL`].
const OF_FLOW_CONTROL: [&ConfigDef; 7] =
    [&KEY_FAIR, &KEY_LOCKS_MAX, &KEY_RATE_MAX, &PAUSED, &PAUSED_UNTIL_MS, &RATE_BURST, &RATE_MAX];

impl QueueConfig {
    /// All configs of queues, sorted by name.
    pub const DEFINITIONS: &[&ConfigDef] = CONFIGS;

    /// The name of the config with a queue's filter.
    pub const FILTER: &str = FILTER.name;
    /// The name of the config with the duration of its locks.
    pub const LOCK_MS: &str = LOCK_MS.name;
    /// The name of the config with the topic for its dead letters.
    pub const DEAD_LETTER_TOPIC: &str = DEAD_LETTER_TOPIC.name;

    /// The value of `key.order` with which the messages of AMQP have no order.
    pub const EXCEPT_AMQP: &str = "except-amqp";

    /// The name of the config that decides whether the built-in retention spares a queue's records.
    pub const KEEP_UNSETTLED: &str = KEEP_UNSETTLED.name;
    /// [`QueueConfig::KEEP_UNSETTLED`], which an older controller would refuse.
    pub const RETENTION_CHOICE: Feature =
        Feature { name: "the config keep.unsettled", level: Level::SIXTEENTH };

    /// The name of the config that pauses a queue until it is resumed.
    pub const PAUSED: &str = PAUSED.name;
    /// The name of the config that pauses a queue until a time.
    pub const PAUSED_UNTIL_MS: &str = PAUSED_UNTIL_MS.name;
    /// The name of the config that limits the rate of deliveries.
    pub const RATE_MAX: &str = RATE_MAX.name;
    /// Pauses, rate limits and limits for keys, which an older leader would ignore.
    pub const FLOW_CONTROL: Feature = Feature { name: "flow control of queues", level: Level::SIXTEENTH };

    /// What a cluster must have before a queue gets these configs, which are valid.
    pub fn features(configs: &BTreeMap<String, String>) -> impl Iterator<Item = Feature> {
        let has_flow_control = OF_FLOW_CONTROL.iter().any(|key| configs.contains_key(key.name));
        let retention_choice = configs.contains_key(KEEP_UNSETTLED.name).then_some(Self::RETENTION_CHOICE);
        let jobs = configs.contains_key(OUTCOME_TTL_MS.name).then_some(crate::queues::JOBS);
        retention_choice.into_iter().chain(has_flow_control.then_some(Self::FLOW_CONTROL)).chain(jobs)
    }

    /// Checks configs that a client wants a queue to have.
    ///
    /// # Errors
    /// The first config that cannot be set.
    pub fn check(configs: &BTreeMap<String, String>) -> Result<(), ConfigError> {
        configs.iter().try_for_each(|(name, value)| find(name)?.check(value))?;
        let has_key_order = KEY_ORDER.choice(configs) != "false";
        let has_priorities = PRIORITY_MAX.number(configs) > 0;
        if has_key_order && has_priorities {
            let why = "a record of higher priority would overtake its key";
            return Err(ConfigError::Conflict { key: KEY_ORDER.name, other: PRIORITY_MAX.name, why });
        }

        let KeyLimits { is_fair, locks_max, rate } = QueueConfig::of(configs).key_limits;
        let unordered = is_fair.then_some(KEY_FAIR.name).or(locks_max.map(|_| KEY_LOCKS_MAX.name));
        if let Some(key) = unordered.filter(|_| has_key_order) {
            let why = "with key.order, each key has one running job at most";
            return Err(ConfigError::Conflict { key, other: KEY_ORDER.name, why });
        }
        if let Some(key) = unordered.or(rate.map(|_| KEY_RATE_MAX.name)).filter(|_| has_priorities) {
            let why = "the next record is chosen either by its key or by its priority";
            return Err(ConfigError::Conflict { key, other: PRIORITY_MAX.name, why });
        }
        Ok(())
    }

    /// Refuses values in `set` that a queue would replace with others. `all` has the queue's configs after the change.
    ///
    /// Earlier versions have stored such values. They stay valid for [`QueueConfig::check`], so that they block no other change.
    pub fn check_honoured(
        set: &BTreeMap<String, String>,
        all: &BTreeMap<String, String>,
    ) -> Result<(), ConfigError> {
        if let Some(key) = [&ATTEMPTS_MAX, &DEAD_MAX, &KEY_LOCKS_MAX, &LOCKS_MAX]
            .into_iter()
            .find(|key| key.number(set) == 0)
        {
            return Err(ConfigError::ZeroLimit { key: key.name });
        }

        if RATE_BURST.number(set) > 1 && RATE_MAX.rate(all).is_none() {
            return Err(ConfigError::BurstWithoutRate);
        }

        let first_ms = BACKOFF_MS.number(set);
        let max_ms = BACKOFF_MAX_MS.number(all);
        if first_ms > max_ms && !all.contains_key(BACKOFF_MAX_MS.name) {
            return Err(ConfigError::BackoffAboveDefaultMax { first_ms, max_ms });
        }
        Ok(())
    }

    /// Checks that there is a config of this name.
    pub fn check_key(name: &str) -> Result<(), ConfigError> {
        find(name).map(drop)
    }

    /// Parses a queue's configs. A value that is not valid in this version counts as not set.
    pub fn of(configs: &BTreeMap<String, String>) -> QueueConfig {
        let limit = |key: &ConfigDef| u64::try_from(key.number(configs)).ok();
        let is_set = |key: &ConfigDef| key.choice(configs) == "true";
        let has_key_order = KEY_ORDER.choice(configs) != "false";
        QueueConfig {
            attempts_max: ATTEMPTS_MAX.number(configs).try_into().ok(),
            ends_with_consumers: is_set(&AUTO_DELETE),
            backoff_ms_first: BACKOFF_MS.number(configs),
            backoff_ms_max: BACKOFF_MAX_MS.number(configs),
            keeps_dead_letters: DEAD_LETTERS.choice(configs) == "keep"
                || QueueConfig::dead_letter_topic(configs).is_some(),
            dead_records_max: limit(&DEAD_MAX).map(|max| max.max(1)),
            idle_ms_max: limit(&IDLE_MAX_MS),
            keeps_unsettled: is_set(&KEEP_UNSETTLED),
            has_key_order,
            orders_routing_keys: is_set(&KEY_ORDER),
            ready_records_max: limit(&LENGTH_MAX),
            bytes_max: limit(&LENGTH_MAX_BYTES),
            lock_ms: LOCK_MS.number(configs) as u32,
            outcome_ttl_ms: OUTCOME_TTL_MS.number(configs),
            locks_max: limit(&LOCKS_MAX).map(|max| max.max(1)),
            refuses_overflow: OVERFLOW.choice(configs) == "refuse",
            highest_priority: if has_key_order { 0 } else { PRIORITY_MAX.number(configs) as u8 },
            has_single_consumer: is_set(&SINGLE_CONSUMER),
            starts_at_latest: START.choice(configs) == "latest",
            ttl_ms: limit(&TTL_MS).map(u64::cast_signed),
            throttle: Throttle {
                paused_until_ms: if is_set(&PAUSED) { i64::MAX } else { PAUSED_UNTIL_MS.number(configs) },
                rate: RATE_MAX.rate(configs),
                burst_count: RATE_BURST.number(configs).cast_unsigned(),
            },
            key_limits: KeyLimits {
                is_fair: is_set(&KEY_FAIR),
                locks_max: KEY_LOCKS_MAX.number(configs).try_into().ok(),
                rate: KEY_RATE_MAX.rate(configs),
            },
        }
    }

    /// Whether the keys of records decide what is delivered next.
    pub fn has_key_rules(&self) -> bool {
        self.has_key_order || self.key_limits != KeyLimits::default()
    }

    /// Whether a prefetched record would defeat a limit, by starting later than it was delivered.
    pub fn is_metered(&self) -> bool {
        self.throttle.rate.is_some() || self.key_limits != KeyLimits::default()
    }

    /// The topic to which a queue with these configs moves its dead letters.
    pub fn dead_letter_topic(configs: &BTreeMap<String, String>) -> Option<&str> {
        DEAD_LETTER_TOPIC.own_value(configs).map(String::as_str)
    }

    /// All configs of a queue with the values in force, sorted by name.
    pub fn describe(configs: &BTreeMap<String, String>) -> Vec<ConfigEntry> {
        CONFIGS.iter().map(|key| key.describe(configs, None)).collect()
    }

    /// How long a record waits after so many failed attempts, in ms.
    pub fn backoff_ms(&self, attempts: u32) -> i64 {
        let backoff = Backoff {
            first_ms: self.backoff_ms_first.cast_unsigned(),
            max_ms: self.backoff_ms_max.cast_unsigned(),
        };
        backoff.nth_ms(attempts.saturating_sub(1)).cast_signed()
    }
}

fn find(name: &str) -> Result<&'static ConfigDef, ConfigError> {
    let found = CONFIGS.iter().find(|key| key.name == name).copied();
    found.ok_or_else(|| ConfigError::UnknownQueueKey { key: truncated(name) })
}

pub(super) fn config_names() -> String {
    Vec::from_iter(CONFIGS.iter().map(|key| key.name)).join(", ")
}
