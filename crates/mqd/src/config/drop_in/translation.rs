//! The result of translating a replaced service: defaults for mq's keys, state for its cluster, and problems.

use super::properties::Property;
use crate::config::key::RawValue;
use crate::config::message::shown;
use crate::config::table::Config;
use mq_broker::auth::Password;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::path::PathBuf;

/// What a replaced service asks of the cluster, as opposed to this broker. It is applied before clients are served.
#[derive(Clone, Debug, Default)]
pub(crate) struct Declared {
    /// The origin of a demand that clients log in.
    pub(crate) logins_origin: Option<String>,
    /// True if `cluster.state_file` has the service's definitions, without which the broker must not start.
    pub(crate) has_definitions: bool,
    /// The defaults for the configs of topics, by their names on topics.
    pub(crate) topic_defaults: BTreeMap<String, String>,
    pub(crate) topics: Vec<DeclaredTopic>,
    /// The administrators come first.
    pub(crate) users: Vec<DeclaredUser>,
}

/// A topic that is created if it does not exist.
#[derive(Clone, Debug)]
pub(crate) struct DeclaredTopic {
    pub(crate) name: String,
    pub(crate) partition_count: Option<u32>,
    pub(crate) replication_factor: Option<u32>,
    pub(crate) configs: BTreeMap<String, String>,
}

/// A user of a Kafka service.
#[derive(Clone)]
pub(crate) struct DeclaredUser {
    pub(crate) name: String,
    pub(crate) password: String,
    pub(crate) is_administrator: bool,
}

impl std::fmt::Debug for DeclaredUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DeclaredUser").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A feature that only mq's own configuration can provide.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    Tls,
    Oidc,
    Peers,
}

/// A translation in progress.
pub(super) struct Translation<'a> {
    /// The configuration without the translation.
    pub(super) own: &'a Config,
    /// True if the operator has set `kafka.listen`, which then replaces Kafka's listeners.
    pub(super) has_own_kafka_listeners: bool,
    /// The value of each key, with its origin.
    pub(super) defaults: BTreeMap<&'static str, (RawValue, String)>,
    pub(super) declared: Declared,
    pub(super) problems: Vec<String>,
}

impl<'a> Translation<'a> {
    pub(super) fn new(own: &'a Config, has_own_kafka_listeners: bool) -> Translation<'a> {
        Translation {
            own,
            has_own_kafka_listeners,
            defaults: BTreeMap::new(),
            declared: Declared::default(),
            problems: Vec::new(),
        }
    }

    /// Sets a key to a text that is parsed like one of mq's variables.
    pub(super) fn set(&mut self, key: &'static str, value: impl Display, origin: &str) {
        self.defaults.insert(key, (RawValue::Untyped(value.to_string()), origin.to_owned()));
    }

    pub(super) fn set_list(&mut self, key: &'static str, items: impl Iterator<Item = String>, origin: &str) {
        self.defaults.insert(key, (RawValue::List(items.map(RawValue::Text).collect()), origin.to_owned()));
    }

    /// True if mq's own configuration or an earlier translation names the first administrator.
    pub(super) fn has_initial_password(&self) -> bool {
        self.own.has_initial_password() || self.defaults.contains_key("security.initial_user")
    }

    /// Raises the limits that a message of this size would exceed.
    pub(super) fn fit_limits_to_message(&mut self, size_bytes: u64, origin: &str) {
        let limits = &self.own.limits;
        for (key, limit_bytes) in [
            ("limits.request_bytes_max", limits.request_bytes_max),
            ("limits.partition_inflight_bytes_max", limits.partition_inflight_bytes_max),
            ("limits.decompressed_bytes_max", limits.decompressed_bytes_max),
        ] {
            if size_bytes > limit_bytes {
                self.set(key, size_bytes, origin);
            }
        }
    }

    /// Stops the start. `why` continues a sentence whose subject is the origin, and ends with the fix.
    pub(super) fn refuse(&mut self, origin: &str, why: impl Display) {
        let problem = format!("{origin} {why}");
        if self.problems.last() != Some(&problem) {
            self.problems.push(problem);
        }
    }

    /// Stops the start unless mq's own configuration has the feature.
    pub(super) fn require(&mut self, origin: &str, need: Need) {
        let (is_missing, feature, variables) = match need {
            Need::Tls => (self.own.tls.dir.is_empty(), "TLS", "MQ__TLS__DIR"),
            Need::Oidc => {
                (self.own.oidc.issuer.is_empty(), "OAuth 2.0", "MQ__OIDC__ISSUER and MQ__OIDC__AUDIENCE")
            }
            Need::Peers => (
                self.own.peer.seeds.is_empty(),
                "a cluster",
                "MQ__BROKER__ID, MQ__PEER__LISTEN, MQ__PEER__ADVERTISE and MQ__PEER__SEEDS",
            ),
        };
        if is_missing {
            let why = format_args!(
                "asks for {feature}, which mq does not take from it; set {variables}, or remove it"
            );
            self.refuse(origin, why);
        }
    }

    /// The value as a whole number, or else `None` and a problem.
    pub(super) fn number(&mut self, property: &Property) -> Option<i64> {
        let number = property.text().parse().ok();
        if number.is_none() {
            self.refuse(
                &property.origin,
                format_args!("is {}; expected a whole number", shown(property.text())),
            );
        }
        number
    }

    /// The location of one of the service's absolute paths.
    pub(super) fn locate(&self, path: &str) -> PathBuf {
        self.own.broker.drop_in_root.join(path.trim_start_matches('/'))
    }

    /// The text of one of the service's files, or else `None` and a problem.
    pub(super) fn read(&mut self, path: &str) -> Option<String> {
        let bytes = File::open(self.locate(path)).and_then(mq_notation::state_file::read);
        let text = bytes.and_then(|bytes| Ok(mq_types::text::decode(&bytes)?));
        text.map_err(|error| self.refuse(&shown(path), format_args!("could not be read: {error}"))).ok()
    }

    /// The line in the file that a property names, or else `None` and a problem.
    pub(super) fn read_secret(&mut self, file: &Property) -> Option<Property> {
        let line = Password::read_text(&self.locate(file.text()));
        let refuse =
            |error| self.refuse(&file.origin, format_args!("names a file that could not be read: {error}"));
        line.map(|line| file.with(line)).map_err(refuse).ok()
    }
}
