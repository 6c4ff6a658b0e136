//! Who may see which record, derived only from the grants that the test has made.
//!
//! The oracle does not know which objects exist or where the broker stores them. Its one rule is that a record passes
//! from a writer to a reader only if there is a single object that the first may write and the second may read. A topic
//! and a queue are different objects, whatever their names are.

use std::fmt;

/// The name by which RabbitMQ's permissions know the default exchange.
pub(super) const DEFAULT_EXCHANGE: &str = "amq.default";

pub(super) type User = &'static str;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Right {
    Read,
    Write,
}

/// A topic, or a queue together with the exchange of the same name that is bound to it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Object {
    /// The virtual host of a queue; `None` for a topic.
    pub(super) host: Option<&'static str>,
    pub(super) name: String,
}

/// The target of a grant.
#[derive(Clone, Debug)]
pub(super) enum Scope {
    /// An ACL for a topic. One that spells out the checksum of a queue is deliberate, and applies to that queue.
    Topic(String),
    /// An ACL for the topics with a prefix.
    Prefix(&'static str),
    /// A RabbitMQ permission for one name, or for all, in a virtual host.
    Permission { host: &'static str, name: Option<String> },
    /// The ACL `topic:HOST/NAME`, which deliberately applies on all protocols.
    Explicit(Object),
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) objects: Vec<Object>,
    pub(super) grants: Vec<(User, Right, Scope)>,
    /// For each record, the objects that its writer has named and was allowed to write.
    homes: Vec<Vec<Object>>,
}

impl Object {
    pub(super) fn topic(name: &str) -> Object {
        Object { host: None, name: name.to_owned() }
    }

    pub(super) fn queue(host: &'static str, name: &str) -> Object {
        Object { host: Some(host), name: name.to_owned() }
    }

    /// The names that the manual gives for the topic of this queue, beginning with the one that has a checksum.
    pub(super) fn topic_names(&self) -> Vec<String> {
        let Object { host: Some(host), name } = self else { return Vec::new() };
        let checksum = crc32fast::hash(format!("{host}\0{name}").as_bytes());
        match *host {
            "/" => vec![format!("_.{name}-{checksum:08x}"), name.clone()],
            _ => vec![format!("{host}.{name}-{checksum:08x}")],
        }
    }

    fn shares_name_with(&self, other: &Object) -> bool {
        match (self.host, other.host) {
            (Some(_), None) => self.topic_names().contains(&other.name),
            (None, Some(_)) => other.shares_name_with(self),
            _ => self == other,
        }
    }
}

impl fmt::Debug for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host {
            Some(host) => write!(f, "queue {} in {host}", self.name),
            None => write!(f, "topic {}", self.name),
        }
    }
}

impl Oracle {
    /// Notes an attempt to write, and returns the number of its record.
    pub(super) fn write(&mut self, user: User, to: &Object, exchange: &str) -> usize {
        let named = self.objects.iter().filter(|object| object.shares_name_with(to));
        let homes =
            named.filter(|object| self.allows(user, Right::Write, object, exchange)).cloned().collect();
        self.homes.push(homes);
        self.homes.len() - 1
    }

    /// # Errors
    /// Why the user should not have received this record.
    pub(super) fn check_read(&self, user: User, record: usize) -> Result<(), String> {
        let homes = &self.homes[record];
        if homes.iter().any(|object| self.allows(user, Right::Read, object, &object.name)) {
            return Ok(());
        }
        Err(format!("{user} has received record {record}, whose writer could put it only into {homes:?}"))
    }

    /// `matched` is the name that RabbitMQ matches against its patterns: the exchange of a write, or the queue of a read.
    fn allows(&self, user: User, right: Right, object: &Object, matched: &str) -> bool {
        let mut own = self.grants.iter().filter(|(holder, held, _)| *holder == user && *held == right);
        own.any(|(.., scope)| match scope {
            Scope::Topic(name) => object.topic_names().first().unwrap_or(&object.name) == name,
            Scope::Prefix(prefix) => object.host.is_none() && object.name.starts_with(prefix),
            Scope::Permission { host, name } => {
                object.host == Some(*host) && name.as_ref().is_none_or(|name| name == matched)
            }
            Scope::Explicit(queue) => queue.shares_name_with(object),
        })
    }
}
