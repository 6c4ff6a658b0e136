//! From the name of a queue in its virtual host to the name of its topic, and back.

use mq_auth::{AmqpName, Authority, Need, Permission, after_host};
use mq_model::access::{DEFAULT_HOST, Operation};
use mq_model::amqp::in_topic_name;
use mq_model::image::{DeclaredQueue, Image};
use mq_types::name::check_topic_name;
use std::borrow::Cow;

/// What the name of an exclusive queue begins with if the broker has chosen it. No client can choose such a name, so the
/// name alone says that no rule is needed, also on a broker that has not heard of the queue yet, and after its end.
pub const EXCLUSIVE_PREFIX: &str = "amq.gen-x";

/// Whether this is the name of a queue that is server-named and exclusive.
pub fn needs_no_rule(name: &str) -> bool {
    name.starts_with(EXCLUSIVE_PREFIX)
}

/// The permission for a queue by its AMQP name. Whether the caller owns the queue is checked when it is looked up.
pub fn queue_permission<'a>(right: Operation, queue: &'a AmqpName<'a>) -> Permission<'a> {
    Permission::queue(right, queue).needing(need_of(queue))
}

/// The same as [`queue_permission`] for a queue as the destination of a binding.
pub fn bound_queue_permission<'a>(right: Operation, queue: &'a AmqpName<'a>) -> Permission<'a> {
    Permission::amqp(right, queue).needing(need_of(queue))
}

fn need_of(queue: &AmqpName<'_>) -> Need {
    if needs_no_rule(queue.name()) { Need::NoDenial } else { Need::Rule }
}

/// The name of a queue's topic. It is the name itself if a topic can have that and the virtual host is `/`. Otherwise
/// it is `HOST.NAME-CHECKSUM`.
pub fn topic_name<'a>(host: &str, name: &'a str) -> Cow<'a, str> {
    if host == DEFAULT_HOST && check_topic_name(name).is_ok() {
        return name.into();
    }
    let legal = |text: &str| String::from_iter(in_topic_name(text));
    let prefix = if host == DEFAULT_HOST { String::new() } else { legal(host) + "." };
    let checksum = crc32fast::hash(format!("{host}\0{name}").as_bytes());
    format!("{prefix}{}-{checksum:08x}", legal(name)).into()
}

/// Translates names by the virtual hosts and the queues of one moment.
#[derive(Clone, Copy)]
pub struct Names<'a> {
    configured_hosts: &'a [String],
    image: &'a Image,
}

impl<'a> Names<'a> {
    /// The names in this image.
    pub fn new(authority: &'a Authority, image: &'a Image) -> Names<'a> {
        Names { configured_hosts: authority.virtual_hosts(), image }
    }

    /// The virtual hosts of the configuration, and those in the image. Some come twice.
    pub fn virtual_hosts(self) -> impl Iterator<Item = &'a str> {
        self.configured_hosts.iter().chain(self.image.topology.hosts.keys()).map(String::as_str)
    }

    /// Whether clients can open the virtual host with this name.
    pub fn has_host(self, name: &str) -> bool {
        self.is_configured(name)
            || self.image.topology.hosts.get(name).is_some_and(|host| host.settings.is_some())
    }

    /// Whether this broker's configuration lists the virtual host.
    pub fn is_configured(self, name: &str) -> bool {
        self.configured_hosts.iter().any(|host| host == name)
    }

    /// The virtual hosts that this topic could be named for, and some others.
    fn hosts_for(self, topic: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.configured_hosts.iter().map(String::as_str).chain(self.image.topology.hosts_in_name_of(topic))
    }

    /// A queue or an exchange as rules know it.
    pub fn for_rules<'n>(self, host: &'n str, name: &'n str) -> AmqpName<'n> {
        let topic = topic_name(host, name);
        let hosts = self.hosts_for(&topic);
        AmqpName::new(host, name, topic, hosts)
    }

    /// The queue whose rules are those of this topic, and its declaration if it has one. `None`: it is a plain topic, as
    /// is one that a queue of the same name has adopted, since that has clients on other ports.
    pub(crate) fn queue_of_topic(self, topic: &'a str) -> Option<(AmqpName<'a>, Option<&'a DeclaredQueue>)> {
        let found = if self.image.topology.hosts.is_empty() { None } else { self.image.topic(topic) };
        let Some(info) = found.and_then(|topic| topic.queues.get(DeclaredQueue::GROUP)) else {
            let (host, name) = self.named_by_checksum(topic)?;
            return Some((self.for_rules(host, name), None));
        };
        let (host, name) = (info.amqp_host.as_deref()?, info.amqp_name.as_str());
        let declared = self.image.topology.queue(host, name)?;
        let is_plain = declared.has_adopted_topic && name == topic;
        (!is_plain).then(|| (self.for_rules(host, name), Some(declared)))
    }

    /// The host and the queue that a topic is named for. Such a topic may be created before its queue, and outlive it.
    pub fn named_by_checksum(self, topic: &'a str) -> Option<(&'a str, &'a str)> {
        self.hosts_for(topic).find_map(|host| {
            let (name, checksum) = after_host(topic, host)?.rsplit_once('-')?;
            (checksum.len() == 8 && topic_name(host, name) == topic).then_some((host, name))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_topics_keep_their_names() {
        assert_eq!(topic_name("/", "jobs"), "jobs");
        assert_eq!(topic_name("/", "two words"), "two_words-b8341006");
        assert_eq!(topic_name("team/a", "jobs"), "team_a.jobs-61ce5877");
    }
}
