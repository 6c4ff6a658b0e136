//! The properties of a replaced service, collected from its environment variables and its configuration files.

use crate::config::message::shown;
use std::collections::BTreeMap;
use std::ffi::OsString;

/// A property that is set and not empty. The value may be a secret, so the type has no `Debug`.
#[derive(Clone)]
pub(super) struct Property {
    /// Where the property is set, ready for a message: a variable's name, or a key with its file.
    pub(super) origin: String,
    pub(super) value: String,
}

impl Property {
    /// The value without surrounding spaces and quotes. Compose keeps the quotes of `- NAME="a,b"`.
    pub(super) fn text(&self) -> &str {
        self.value.trim().trim_matches(['"', '\''])
    }

    /// The items of a list with commas.
    pub(super) fn items(&self) -> impl Iterator<Item = &str> {
        self.text().split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    pub(super) fn is_on(&self) -> bool {
        ["true", "yes", "1"].contains(&self.text().to_lowercase().as_str())
    }

    /// A property with another value and the same origin.
    pub(super) fn with(&self, value: impl Into<String>) -> Property {
        Property { origin: self.origin.clone(), value: value.into() }
    }
}

/// The spelling in which names are compared, so that `DEFAULT_USER` in a variable equals `default_user` in a file, and
/// `LOG_DIRS` equals `log.dirs`.
pub(super) fn normalized(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], ".")
}

/// The properties that have not been translated yet, by their normalized names.
#[derive(Default)]
pub(super) struct Properties(BTreeMap<String, Property>);

impl Properties {
    /// Replaces an earlier property of the same name. An empty value counts as not set.
    pub(super) fn insert(&mut self, name: &str, origin: &str, value: &str) {
        if !value.is_empty() {
            self.0.insert(normalized(name), Property { origin: shown(origin), value: value.to_owned() });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn extend(&mut self, overriding: Properties) {
        self.0.extend(overriding.0);
    }

    pub(super) fn take(&mut self, name: &str) -> Option<Property> {
        self.0.remove(&normalized(name))
    }

    /// Removes all of these synonyms, and returns the first one that is set.
    pub(super) fn take_first(&mut self, names: &[&str]) -> Option<Property> {
        names.iter().fold(None, |first, name| first.or(self.take(name)))
    }

    /// Removes and returns the properties whose normalized names match.
    pub(super) fn take_all(&mut self, matches: impl Fn(&str) -> bool) -> BTreeMap<String, Property> {
        self.0.extract_if(.., |name, _| matches(name)).collect()
    }
}

/// The variables of the container, without those that Kubernetes injects.
pub(super) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub(super) fn new(variables: &[(OsString, OsString)]) -> Environment {
        let text = |text: &OsString| text.to_string_lossy().into_owned();
        let variables = variables.iter().map(|(name, value)| (text(name), text(value)));
        Environment(variables.filter(|(name, value)| !is_service_link(name, value)).collect())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The container's name, which Kafka advertises for a listener without a host.
    pub(super) fn host_name(&self) -> &str {
        self.get("HOSTNAME").unwrap_or("localhost")
    }

    /// The `others` that are set, and the variables that begin with one of the prefixes, named by the rest. Later ones
    /// override earlier ones. A variable belongs to the first prefix that it has.
    pub(super) fn properties(&self, prefixes: &[&str], others: &[&str]) -> Properties {
        let mut properties = Properties::default();
        for name in others {
            properties.insert(name, name, self.get(name).unwrap_or_default());
        }
        for prefix in prefixes {
            let first_prefix = |name: &str| prefixes.iter().find(|prefix| name.starts_with(**prefix));
            for (name, value) in self.0.iter().filter(|(name, _)| first_prefix(name) == Some(prefix)) {
                properties.insert(&name[prefix.len()..], name, value);
            }
        }
        properties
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
