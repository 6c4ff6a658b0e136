//! The configs of groups. Some are passed on to the group's queues, and the others apply to its Kafka members.
//!
//! Setting them needs no permission on the topics, so none of them affects a topic's producers or its other groups.

use super::definition::ValueType::{self, Choice, Number};
use super::definition::{ConfigDef, VALUE_BYTES_MAX, configs, truncated};
use super::{QueueConfig, iso_duration};
use crate::api::{Error, invalid};
use std::collections::BTreeMap;

const START: &str = "start";
/// The prefix of a value of `start` that only groups have. An ISO 8601 duration follows.
const BY_DURATION: &str = "by_duration:";
/// The configs that are passed on to queues.
const QUEUE_KEYS: [&str; 4] = ["attempts.max", "lock.ms", "locks.max", START];

const SESSION: ValueType =
    Number { default: GroupConfig::SESSION_TIMEOUT_MS as i64, smallest: 1_000, largest: 3_600_000 };
const INTERVAL: ValueType = Number { default: 1_000, smallest: 100, largest: 3_600_000 };

configs! {
    CONSUMER_INTERVAL = "consumer.heartbeat.interval.ms": INTERVAL,
        "The heartbeat interval of members that use the consumer protocol (KIP-848), in milliseconds.";
    CONSUMER_SESSION = "consumer.session.timeout.ms": SESSION,
        "The session timeout of members that use the consumer protocol (KIP-848), in milliseconds.";
    SHARE_INTERVAL = "share.heartbeat.interval.ms": INTERVAL,
        "The heartbeat interval of share consumers, in milliseconds.";
    SHARE_ISOLATION = "share.isolation.level": Choice { choices: &["read_committed"] },
        "Share consumers receive a transaction's records only after it has committed.";
    SHARE_RENEW = "share.renew.acknowledge.enable": Choice { choices: &["true", "false"] },
        "Whether share consumers may renew their record locks.";
    SHARE_SESSION = "share.session.timeout.ms": SESSION,
        "The session timeout of share consumers, in milliseconds.";
}

/// The times that a group sets for one kind of member. `None`: the default applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberTiming {
    /// The session timeout, in ms.
    pub session_timeout_ms: Option<u32>,
    /// The heartbeat interval, in ms.
    pub interval_ms: Option<u32>,
}

/// The parsed configs of a group, without those that its queues hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// For members that use Kafka's consumer protocol.
    pub consumer: MemberTiming,
    /// For share consumers.
    pub share: MemberTiming,
    /// Whether share consumers may renew their locks.
    pub allows_renewal: bool,
    /// A new queue starts at the first record whose timestamp is at most this old, in ms.
    pub start_age_ms: Option<i64>,
}

impl GroupConfig {
    /// The configs for members, sorted by name.
    pub const DEFINITIONS: &[&ConfigDef] = CONFIGS;
    /// Kafka's default, which clients count on: they wait 30 s for a broker that hangs, and keep reading meanwhile.
    pub const SESSION_TIMEOUT_MS: u32 = 45_000;

    /// Parses a group's configs.
    pub fn of(configs: &BTreeMap<String, String>) -> GroupConfig {
        let timing = |session: &ConfigDef, interval: &ConfigDef| MemberTiming {
            session_timeout_ms: session.own_value(configs).and_then(|value| value.parse().ok()),
            interval_ms: interval.own_value(configs).and_then(|value| value.parse().ok()),
        };
        GroupConfig {
            consumer: timing(&CONSUMER_SESSION, &CONSUMER_INTERVAL),
            share: timing(&SHARE_SESSION, &SHARE_INTERVAL),
            allows_renewal: SHARE_RENEW.choice(configs) == "true",
            start_age_ms: duration_in(configs).and_then(iso_duration::parse_ms),
        }
    }

    /// The names of all configs of groups.
    pub fn keys() -> impl Iterator<Item = &'static str> {
        QUEUE_KEYS.into_iter().chain(CONFIGS.iter().map(|definition| definition.name))
    }

    /// Checks the values of all configs that a group is to have.
    pub(crate) fn check(configs: &BTreeMap<String, String>) -> Result<(), Error> {
        QueueConfig::check(&GroupConfig::for_queues(configs)).map_err(|error| invalid("set", error))?;
        for definition in CONFIGS {
            if let Some(value) = configs.get(definition.name) {
                definition.check(value).map_err(|error| invalid("set", error))?;
            }
        }

        if let Some(text) = duration_in(configs)
            && (text.len() > VALUE_BYTES_MAX || iso_duration::parse_ms(text).is_none())
        {
            let problem =
                format!("{:?} is not an ISO 8601 duration such as PT1H or P2DT30M", truncated(text));
            return Err(invalid("set", problem));
        }

        for (session, interval) in [(CONSUMER_SESSION, CONSUMER_INTERVAL), (SHARE_SESSION, SHARE_INTERVAL)] {
            let timeout_ms = session.number(configs);
            if configs.contains_key(interval.name) && interval.number(configs) >= timeout_ms {
                let problem =
                    format!("{} must be below {}, which is {timeout_ms}", interval.name, session.name);
                return Err(invalid("set", problem));
            }
        }
        Ok(())
    }

    /// The part of a group's configs that its queues get. A start by duration becomes `earliest`, so that a partition
    /// without a [start offset](crate::image::QueueInfo::start_offsets) skips nothing.
    pub fn for_queues(configs: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut passed = configs.clone();
        passed.retain(|key, _| QUEUE_KEYS.contains(&key.as_str()));
        if duration_in(configs).is_some() {
            passed.insert(START.to_owned(), "earliest".to_owned());
        }
        passed
    }
}

fn duration_in(configs: &BTreeMap<String, String>) -> Option<&str> {
    configs.get(START)?.strip_prefix(BY_DURATION)
}
