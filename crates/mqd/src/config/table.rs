//! The table of all configuration keys, which are declared in a file for each section.
//!
//! The file, the environment, suggestions, `--print-config`, the example file and the reference page are all based on
//! this table.

use super::declare::Key;
use super::key::Field;
use mq_broker::auth::Password;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::LazyLock;

mod admin;
mod amqp;
mod audit;
mod broker;
mod cluster;
mod compaction;
mod groups;
mod grpc;
mod http;
mod kafka;
mod limits;
mod log;
mod oidc;
mod peer;
mod retention;
mod rocketmq;
mod rocketmq_remoting;
mod scrub;
mod security;
mod store;
mod telemetry;
mod tls;
mod topic_defaults;
mod zeromq;

/// Declares the sections, in the order in which they are printed.
macro_rules! sections {
    ($($section:ident)+) => {
        /// The whole configuration. The key `grpc.listen` is the field `grpc.listen`.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub(crate) struct Config {
            $(pub(crate) $section: $section::Section,)+
        }

        /// All keys, section by section.
        pub(crate) static KEYS: LazyLock<Vec<&Key>> =
            LazyLock::new(|| [$($section::KEYS),+].into_iter().flatten().collect());
    };
}

sections! {
    broker grpc kafka amqp rocketmq rocketmq_remoting zeromq peer admin http limits topic_defaults cluster groups
    retention log compaction scrub store telemetry security tls oidc audit
}

impl Config {
    /// The addresses of all keys `listen`, so that no new port escapes the checks. Those of every broker come first.
    pub(crate) fn listeners(&self) -> Vec<(&'static str, SocketAddr)> {
        let (mut config, mut always, mut optional) = (self.clone(), Vec::new(), Vec::new());
        for key in KEYS.iter().filter(|key| key.split().1 == "listen") {
            match key.field {
                Field::Address(field) => always.push((key.name, *field(&mut config))),
                Field::Addresses(field) => {
                    optional.extend(field(&mut config).iter().map(|at| (key.name, *at)));
                }
                Field::TopicPorts(field) => {
                    optional.extend(field(&mut config).iter().map(|port| (key.name, port.address)));
                }
                _ => unreachable!("{} is declared as an address, or as a list of them", key.name),
            }
        }
        [always, optional].concat()
    }
}

/// Whether a section of this name exists.
pub(super) fn is_section(name: &str) -> bool {
    KEYS.iter().any(|key| key.split().0 == name)
}

/// Where the first administrator's password is.
pub(crate) enum InitialPassword<'a> {
    Text(&'a str),
    File(&'a str),
}

impl InitialPassword<'_> {
    pub(crate) fn read(&self) -> io::Result<String> {
        match *self {
            InitialPassword::Text(text) => Ok(text.to_owned()),
            InitialPassword::File(file) => Password::read_text(Path::new(file)),
        }
    }
}

impl Config {
    /// Whether the configuration gives a first administrator, and so turns enforcement on.
    pub(crate) fn has_initial_password(&self) -> bool {
        self.first_administrator().is_some()
    }

    /// The name of the first administrator, and where its password is.
    pub(crate) fn first_administrator(&self) -> Option<(&str, InitialPassword<'_>)> {
        let security = &self.security;
        if !security.initial_password.is_empty() {
            Some((&security.initial_user, InitialPassword::Text(&security.initial_password)))
        } else if !security.initial_password_file.is_empty() {
            Some((&security.initial_user, InitialPassword::File(&security.initial_password_file)))
        } else if !security.admin_password_file.is_empty() {
            Some(("admin", InitialPassword::File(&security.admin_password_file)))
        } else {
            None
        }
    }

    /// Whether the broker enforces ACLs in every mode, because other machines can reach it.
    pub(crate) fn always_enforces(&self) -> bool {
        let is_exposed =
            self.listeners().iter().any(|(key, at)| *key != "peer.listen" && !at.ip().is_loopback());
        is_exposed && !self.security.allow_insecure_listeners
    }
}
