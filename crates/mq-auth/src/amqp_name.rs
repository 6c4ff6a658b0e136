//! The names by which rules know a queue or an exchange of AMQP.
//!
//! `topic:HOST/NAME` says which virtual host it means. A rule without a slash is compared with the name of the topic,
//! which outside the default host is `HOST.NAME-CHECKSUM`. That alone would let `prod.*` match the host `prod.eu`. So
//! such a rule is for the host with the longest `HOST.` that it begins with, and for all hosts if it begins with none.

use mq_model::access::{DEFAULT_HOST, Origin, Resource, Rule};
use mq_model::amqp::{NAME_PART_BYTES_MAX, in_topic_name};
use std::borrow::Cow;
use std::fmt;

/// Whether a queue or an exchange belongs to RabbitMQ's users, to the clients of other protocols, or to both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Sharing {
    /// Rules and RabbitMQ's permissions both apply.
    Shared,
    /// A rule allows access only if it cannot be meant for a topic of the same name.
    Isolated,
    /// The queue has adopted the topic of its name, so RabbitMQ's permissions do not apply.
    OnTopic,
}

/// A queue or an exchange in its virtual host.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct AmqpName<'name> {
    pub(crate) host: &'name str,
    pub(crate) name: &'name str,
    pub(crate) topic: Cow<'name, str>,
    pub(crate) sharing: Sharing,
    /// `HOST.NAME`, or an isolated name in the default host. That is also the name of a topic, so only a rule that denies
    /// may match it.
    pub(crate) dotted: Option<String>,
    /// The length of the host's own `HOST.`.
    prefix_bytes: usize,
    /// The lengths of the `HOST.` of other hosts that `topic` begins with.
    other_prefixes_bytes: Vec<usize>,
    /// Whether a rule for one of those hosts may just as well be meant for this name, so that its denial must count.
    is_ambiguous: bool,
}

/// What follows `HOST.` in the name of a topic. `None`: the name begins otherwise, or the host is the default one.
pub fn after_host<'topic>(topic: &'topic str, host: &str) -> Option<&'topic str> {
    let (head, rest) = topic.split_at_checked(host.len().min(NAME_PART_BYTES_MAX))?;
    rest.strip_prefix('.').filter(|_| host != DEFAULT_HOST && in_topic_name(host).eq(head.chars()))
}

/// Whether a rule without a slash can match the topics of a virtual host.
pub(crate) fn may_match_host(resource: &Resource, host: &str) -> bool {
    let is_shorter_prefix =
        resource.is_prefix && in_topic_name(host).take(resource.name.len()).eq(resource.name.chars());
    host == DEFAULT_HOST || is_shorter_prefix || after_host(&resource.name, host).is_some()
}

impl<'name> AmqpName<'name> {
    /// `topic`: the name that a queue's topic gets. `hosts`: at least those whose `HOST.` it begins with.
    pub fn new<'host>(
        host: &'name str,
        name: &'name str,
        topic: Cow<'name, str>,
        sharing: Sharing,
        hosts: impl Iterator<Item = &'host str>,
    ) -> AmqpName<'name> {
        let prefix_bytes_of = |host: &str| after_host(&topic, host).map(|rest| topic.len() - rest.len());
        let prefix_bytes = prefix_bytes_of(host).unwrap_or(0);
        let is_unchanged = |host: &str| in_topic_name(host).eq(host.chars());
        let (mut other_prefixes_bytes, mut has_twin, mut has_unchanged_twin) = (Vec::new(), false, false);
        for other in hosts.filter(|other| *other != host) {
            match prefix_bytes_of(other) {
                // Of `team_a` and `team/a`, the prefix `team_a.` means the first.
                Some(bytes) if bytes == prefix_bytes && is_unchanged(host) => {}
                Some(bytes) => {
                    has_twin |= bytes == prefix_bytes;
                    has_unchanged_twin |= bytes == prefix_bytes && is_unchanged(other);
                    other_prefixes_bytes.push(bytes);
                }
                None => {}
            }
        }
        let dotted = (prefix_bytes > 0 || sharing == Sharing::Isolated)
            .then(|| format!("{}{name}", &topic[..prefix_bytes]));
        let is_ambiguous = host == DEFAULT_HOST || (has_twin && !has_unchanged_twin);
        AmqpName { host, name, topic, sharing, dotted, prefix_bytes, other_prefixes_bytes, is_ambiguous }
    }

    /// The name in its virtual host.
    pub fn name(&self) -> &str {
        self.name
    }

    /// Whether a rule that matches this name allows only a topic that is named alike. A Kafka ACL is written for topics, so
    /// in a host with RabbitMQ's permissions it treats shared names as isolated ones.
    pub(crate) fn is_namesake_in(&self, rule: &Rule, host_has_permissions: bool) -> bool {
        let is_isolated = match self.sharing {
            Sharing::Shared => host_has_permissions && rule.origin() == Origin::Kafka,
            Sharing::Isolated => true,
            Sharing::OnTopic => false,
        };
        let name = &rule.resource.name;
        let has_checksum = self.topic == *name && self.topic != self.name;
        is_isolated && !(rule.deny || name.is_empty() || name.contains('/') || has_checksum)
    }

    /// Whether a rule without a slash, which matches `topic` or `dotted`, is meant for another host.
    pub(crate) fn is_for_other_host(&self, rule: &Rule) -> bool {
        let Resource { name, is_prefix, .. } = &rule.resource;
        if (!is_prefix && self.topic == *name) || (rule.deny && self.is_ambiguous) {
            return false;
        }
        let own_bytes = if name.len() < self.prefix_bytes { 0 } else { self.prefix_bytes };
        self.other_prefixes_bytes.iter().any(|bytes| (own_bytes..=name.len()).contains(bytes))
    }
}

/// As a rule would best name it: `topic:jobs` or `topic:prod/jobs`.
impl fmt::Display for AmqpName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.topic == self.name && self.other_prefixes_bytes.is_empty() {
            true => write!(f, "topic:{}", self.name),
            false => write!(f, "{}", Resource::in_host(self.host, self.name)),
        }
    }
}
