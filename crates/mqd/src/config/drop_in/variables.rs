//! The environment variables that are meant for Kafka's and RabbitMQ's images.

use crate::config::message::shown;
use std::collections::BTreeMap;
use std::ffi::OsString;

/// A variable that is set and not empty. Its value may be a secret, so it has no `Debug`.
#[derive(Clone)]
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: String,
}

/// A kind of security that a variable can ask for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protection {
    Tls,
    Login,
}

/// The variables that have not been translated yet.
pub(super) struct Variables {
    by_name: BTreeMap<String, String>,
    /// The container's name, which Kafka advertises for a listener without a host.
    pub(super) host_name: String,
}

impl Variables {
    pub(super) fn new(environment: &[(OsString, OsString)]) -> Variables {
        let text = |text: &OsString| text.to_string_lossy().into_owned();
        let mut by_name =
            BTreeMap::from_iter(environment.iter().map(|(name, value)| (text(name), text(value))));
        let host_name = by_name.remove("HOSTNAME").unwrap_or_else(|| "localhost".to_owned());
        by_name.retain(|name, value| {
            (name.starts_with("KAFKA_") || name.starts_with("RABBITMQ_")) && !is_service_link(name, value)
        });
        Variables { by_name, host_name }
    }

    /// Removes and returns the first of these variables that has a value.
    pub(super) fn take(&mut self, names: &[&str]) -> Option<Variable> {
        let name =
            names.iter().find(|name| self.by_name.get(**name).is_some_and(|value| !value.is_empty()))?;
        self.by_name.remove_entry(*name).map(|(name, value)| Variable { name, value })
    }

    /// Removes and returns the variable of a Kafka property. Bitnami's image has its own prefix.
    pub(super) fn take_kafka(&mut self, suffix: &str) -> Option<Variable> {
        self.take(&[&format!("KAFKA_{suffix}"), &format!("KAFKA_CFG_{suffix}")])
    }

    /// Removes and returns the name and the password of Bitnami's client user, if there is exactly one.
    pub(super) fn take_single_kafka_user(&mut self) -> Option<(Variable, Variable)> {
        let names = ["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"];
        let is_single = |name: &&str| {
            self.by_name.get(*name).is_some_and(|it| !it.is_empty() && !it.contains([',', ';']))
        };
        names.iter().all(is_single).then(|| self.take(&names[..1]).zip(self.take(&names[1..])))?
    }

    /// The remaining variables that ask for security.
    pub(super) fn wanted_protections(&self) -> Vec<(String, Protection)> {
        let wanted = |(name, value): (&String, &String)| Some((shown(name), protection(name, value)?));
        self.by_name.iter().filter_map(wanted).collect()
    }

    /// The names of the remaining variables, if there are any.
    pub(super) fn ignored(&self) -> Option<String> {
        let names = Vec::from_iter(self.by_name.keys().map(|name| shown(name)));
        (!names.is_empty()).then(|| names.join(", "))
    }
}

/// Whether Kubernetes has set a variable for a service, such as `KAFKA_TLS_SERVICE_HOST` or `RABBITMQ_PORT_5671_TCP_ADDR`.
fn is_service_link(name: &str, value: &str) -> bool {
    let words = Vec::from_iter(name.split('_'));
    let has_port = |three: &[&str]| matches!(three, ["PORT", number, "TCP" | "UDP" | "SCTP"] if number.parse::<u16>().is_ok());
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    words.windows(2).any(|pair| matches!(pair, ["SERVICE", "HOST" | "PORT"]))
        || words.windows(3).any(has_port)
        || (name.ends_with("_PORT") && is_url)
}

/// Judges a variable by the words in its name. Those about ZooKeeper, JMX and Erlang's own connections do not concern clients.
fn protection(name: &str, value: &str) -> Option<Protection> {
    let has_word = |wanted: &[&str]| name.split('_').any(|word| wanted.contains(&word));
    let is_off = ["", "false", "no", "none"].contains(&value.trim().to_lowercase().as_str());
    let has_option =
        |wanted: &[&str]| has_word(&["OPTS", "ARGS"]) && wanted.iter().any(|it| value.contains(it));
    if is_off || has_word(&["ZOOKEEPER", "JMX", "CTL", "DIST"]) {
        None
    } else if has_word(&["SSL", "TLS"]) || has_option(&["ssl_listeners", "ssl_options"]) {
        Some(Protection::Tls)
    } else if has_word(&["SASL", "JAAS", "AUTHORIZER", "LDAP", "USERS", "PASSWORDS", "DEFINITIONS"])
        || has_option(&["auth.login.config", "load_definitions", "auth_backends", "default_pass"])
    {
        Some(Protection::Login)
    } else {
        None
    }
}
