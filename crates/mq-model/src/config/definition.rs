//! How a config of topics or queues is defined, checked and read.

use super::rate::Rate;
use mq_queue_filter::{Condition, InvalidCondition};
use mq_types::name::{NameError, check_topic_name};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// How long the value of a config may be, in bytes.
pub(super) const VALUE_BYTES_MAX: usize = 64;
/// The value that means "no limit", as in Kafka.
pub(super) const UNLIMITED: i64 = -1;

/// Declares a constant for each config, and `CONFIGS`, which lists them in the same order.
macro_rules! configs {
    ($($visibility:vis $constant:ident = $name:literal: $value_type:expr, $documentation:literal;)+) => {
        $($visibility const $constant: ConfigDef =
            ConfigDef { name: $name, value_type: $value_type, documentation: $documentation };)+
        const CONFIGS: &[&ConfigDef] = &[$(&$constant),+];
    };
}
pub(super) use configs;

/// The definition of a config.
pub struct ConfigDef {
    /// The config's name.
    pub name: &'static str,
    /// Which values it may have.
    pub value_type: ValueType,
    /// What the config does, with the unit of its value.
    pub documentation: &'static str,
}

/// Which values a config may have.
#[expect(missing_docs, reason = "the variants say what their fields are")]
pub enum ValueType {
    /// An integer. The name of the config says its unit, as far as Kafka's name does.
    Number { default: i64, smallest: i64, largest: i64 },
    /// A decimal number from 0 to 1.
    Ratio { default: f64 },
    /// One of these words. The first is the default.
    Choice { choices: &'static [&'static str] },
    /// The name of a topic. The default is none.
    Topic,
    /// `*` for all replicas of a topic, or a list like `0:1,0:2` of partitions and brokers. The default is none.
    Replicas,
    /// A condition on headers in SQL92. The default is none.
    Condition,
    /// A count for each period, such as `100/1m`. The default is none.
    Rate,
}

impl ValueType {
    pub(super) const FLAG: ValueType = ValueType::Choice { choices: &["false", "true"] };
}

/// Why a config cannot be set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// There is no config of this name.
    #[error("there is no topic config {key:?}; there are {}", super::topic::config_names())]
    UnknownKey {
        /// The name, shortened if it is long.
        key: String,
    },
    /// Queues have no config of this name.
    #[error("there is no queue config {key:?}; there are {}", super::queue::config_names())]
    UnknownQueueKey {
        /// The name, shortened if it is long.
        key: String,
    },
    /// Two configs of a queue exclude each other.
    #[error("{key} and {other} are mutually exclusive: {why}")]
    Conflict {
        /// The name of one config.
        key: &'static str,
        /// The name of the other.
        other: &'static str,
        /// Why they cannot work together.
        why: &'static str,
    },
    /// A burst is set, but no rate.
    #[error("rate.burst has no effect without rate.max; set both")]
    BurstWithoutRate,
    /// The value is no rate.
    #[error(
        "{key}={value:?} is not a rate; write a count of at least 1 and a period from 1s to 31d, such as 50/1s, 100/5m or \
         3/1h, or unset it for no limit"
    )]
    NotARate {
        /// The name of the config.
        key: &'static str,
        /// The refused value, shortened if it is long.
        value: String,
    },
    /// A limit of 0 would act as 1.
    #[error("{key}=0 is not possible; set 1 or more, or -1 for no limit")]
    ZeroLimit {
        /// The name of the config.
        key: &'static str,
    },
    /// The default of `backoff.max.ms` would shorten the first retry delay.
    #[error(
        "backoff.ms={first_ms} exceeds the default of backoff.max.ms, {max_ms}, which limits all retry delays; set both"
    )]
    BackoffAboveDefaultMax {
        /// The value of `backoff.ms`.
        first_ms: i64,
        /// The default of `backoff.max.ms`.
        max_ms: i64,
    },
    /// The value cannot be the name of a topic.
    #[error("{key}: {error}")]
    NotATopic {
        /// The name of the config.
        key: &'static str,
        /// What is wrong with the value.
        error: NameError,
    },
    /// The value is no condition.
    #[error("{key}: {error}")]
    NotACondition {
        /// The name of the config.
        key: &'static str,
        /// What is wrong with the value, and where.
        error: InvalidCondition,
    },
    /// The value is not a list of replicas.
    #[error("{key}={value:?} is neither * nor a list of partitions and brokers, like 0:1,0:2")]
    NotReplicas {
        /// The name of the config.
        key: &'static str,
        /// The refused value, shortened if it is long.
        value: String,
    },
    /// The flag exists in Kafka, but mq does not do what it asks for.
    #[error("{key} cannot be true: {why}")]
    Unsupported {
        /// The name of the config.
        key: &'static str,
        /// What mq does instead.
        why: &'static str,
    },
    /// The value is not an integer, or out of bounds.
    #[error("{key}={value:?} is not an integer from {smallest} to {largest}")]
    NotInBounds {
        /// The name of the config.
        key: &'static str,
        /// The refused value, shortened if it is long.
        value: String,
        /// The smallest valid value.
        smallest: i64,
        /// The largest valid value.
        largest: i64,
    },
    /// The value is not a number from 0 to 1.
    #[error("{key}={value:?} is not a number from 0 to 1")]
    NotARatio {
        /// The name of the config.
        key: &'static str,
        /// The refused value, shortened if it is long.
        value: String,
    },
    /// The value is none of the valid words.
    #[error("{key}={value:?} is not possible; choose {}", choices.join(", "))]
    NotAChoice {
        /// The name of the config.
        key: &'static str,
        /// The refused value, shortened if it is long.
        value: String,
        /// The valid words.
        choices: &'static [&'static str],
    },
}

/// A config of a topic or a queue as it is shown to users, like Kafka's `ConfigEntry`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The config's name.
    pub key: &'static str,
    /// The value in force.
    pub value: String,
    /// The value that is in force if the config is not set.
    pub default_value: String,
    /// Whether the value is set on the topic or the queue; otherwise it is the default.
    pub source_is_topic: bool,
    /// What the config does, with the unit of its value.
    pub documentation: &'static str,
}

impl ConfigDef {
    /// A config with integers.
    pub const fn integer(
        name: &'static str,
        default: i64,
        bounds: RangeInclusive<i64>,
        documentation: &'static str,
    ) -> ConfigDef {
        let value_type = ValueType::Number { default, smallest: *bounds.start(), largest: *bounds.end() };
        ConfigDef { name, value_type, documentation }
    }

    /// A config that is `false` unless it is set to `true`.
    pub const fn flag(name: &'static str, documentation: &'static str) -> ConfigDef {
        ConfigDef { name, value_type: ValueType::FLAG, documentation }
    }

    /// The config as it is shown to users. `default_value` replaces that of the definition.
    pub(super) fn describe(
        &self,
        configs: &BTreeMap<String, String>,
        default_value: Option<String>,
    ) -> ConfigEntry {
        let (own, default_value) =
            (self.own_value(configs), default_value.unwrap_or_else(|| self.default_value()));
        ConfigEntry {
            key: self.name,
            value: own.cloned().unwrap_or_else(|| default_value.clone()),
            default_value,
            source_is_topic: own.is_some(),
            documentation: self.documentation,
        }
    }

    /// Checks a value that a client wants to set.
    ///
    /// # Errors
    /// The config cannot have this value.
    pub fn check(&self, value: &str) -> Result<(), ConfigError> {
        let short = value.len() <= VALUE_BYTES_MAX;
        match self.value_type {
            ValueType::Number { smallest, largest, .. } => {
                let legal =
                    short && value.parse().is_ok_and(|number: i64| (smallest..=largest).contains(&number));
                let error = || ConfigError::NotInBounds {
                    key: self.name,
                    value: truncated(value),
                    smallest,
                    largest,
                };
                if legal { Ok(()) } else { Err(error()) }
            }
            ValueType::Ratio { .. } => match value.parse::<f64>() {
                Ok(0.0..=1.0) if short => Ok(()),
                _ => Err(ConfigError::NotARatio { key: self.name, value: truncated(value) }),
            },
            ValueType::Topic => {
                check_topic_name(value).map_err(|error| ConfigError::NotATopic { key: self.name, error })
            }
            ValueType::Condition => value
                .parse::<Condition>()
                .map(drop)
                .map_err(|error| ConfigError::NotACondition { key: self.name, error }),
            ValueType::Rate if short && Rate::parse(value).is_some() => Ok(()),
            ValueType::Rate => Err(ConfigError::NotARate { key: self.name, value: truncated(value) }),
            ValueType::Replicas if is_list_of_replicas(value) => Ok(()),
            ValueType::Replicas => Err(ConfigError::NotReplicas { key: self.name, value: truncated(value) }),
            ValueType::Choice { choices } => {
                let legal = choices.contains(&value);
                let error = || ConfigError::NotAChoice { key: self.name, value: truncated(value), choices };
                if legal { Ok(()) } else { Err(error()) }
            }
        }
    }

    /// The value that is in force if the config is not set.
    pub fn default_value(&self) -> String {
        match self.value_type {
            ValueType::Number { default, .. } => default.to_string(),
            ValueType::Ratio { default } => default.to_string(),
            ValueType::Choice { choices } => choices[0].to_owned(),
            ValueType::Topic | ValueType::Replicas | ValueType::Condition | ValueType::Rate => String::new(),
        }
    }

    /// The value that is set, if this version considers it valid.
    pub(super) fn own_value<'a>(&self, configs: &'a BTreeMap<String, String>) -> Option<&'a String> {
        configs.get(self.name).filter(|value| self.check(value).is_ok())
    }

    /// The value in force of a config with numbers.
    pub fn number(&self, configs: &BTreeMap<String, String>) -> i64 {
        let ValueType::Number { default, .. } = self.value_type else {
            panic!("{} is not a number", self.name)
        };
        self.own_value(configs).and_then(|value| value.parse().ok()).unwrap_or(default)
    }

    /// The value in force of a config with rates.
    pub(super) fn rate(&self, configs: &BTreeMap<String, String>) -> Option<Rate> {
        Rate::parse(self.own_value(configs)?)
    }

    /// The value in force of a config with ratios.
    pub(super) fn ratio(&self, configs: &BTreeMap<String, String>) -> f64 {
        let ValueType::Ratio { default } = self.value_type else { panic!("{} is not a ratio", self.name) };
        self.own_value(configs).and_then(|value| value.parse().ok()).unwrap_or(default)
    }

    /// The value in force of a config with a choice of words.
    pub(super) fn choice(&self, configs: &BTreeMap<String, String>) -> &'static str {
        let ValueType::Choice { choices } = self.value_type else { panic!("{} is not a choice", self.name) };
        let own = configs.get(self.name);
        choices.iter().find(|choice| own.is_some_and(|own| own == **choice)).unwrap_or(&choices[0])
    }
}

/// Kafka takes empty items too.
fn is_list_of_replicas(value: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_replica =
        |item: &str| item.split_once(':').is_some_and(|(left, right)| is_number(left) && is_number(right));
    value == "*" || value.split(',').all(|item| item.is_empty() || is_replica(item))
}

/// The beginning of a client's text, short enough to be repeated in an error.
pub(super) fn truncated(text: &str) -> String {
    text.chars().take(VALUE_BYTES_MAX).collect()
}
