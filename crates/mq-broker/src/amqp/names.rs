//! From the name of a queue in its virtual host to the name of its topic, and back.

use mq_auth::{AmqpAction, AmqpName, Authority, Need, Permission, Sharing, after_host};
use mq_model::access::DEFAULT_HOST;
use mq_model::amqp::in_topic_name;
use mq_model::image::{DeclaredQueue, Image, Topic};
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
pub fn queue_permission<'a>(action: AmqpAction, queue: &'a AmqpName<'a>) -> Permission<'a> {
    let need = if needs_no_rule(queue.name()) { Need::NoDenial } else { Need::Rule };
    Permission::amqp(action, queue).needing(need)
}

/// The name of a queue's topic. It is the name itself if a topic can have that and the virtual host is `/`. Otherwise
/// it is `HOST.NAME-CHECKSUM`.
pub fn topic_name<'a>(host: &str, name: &'a str) -> Cow<'a, str> {
    if host == DEFAULT_HOST && check_topic_name(name).is_ok() {
        return name.into();
    }
    let prefix =
        if host == DEFAULT_HOST { String::new() } else { String::from_iter(in_topic_name(host)) + "." };
    with_checksum(&prefix, host, name).into()
}

/// The same for an isolated queue, which leaves its own name free for a topic: in `/` it gets `_.NAME-CHECKSUM`.
pub fn isolated_topic_name<'a>(host: &str, name: &'a str) -> Cow<'a, str> {
    match topic_name(host, name) {
        topic if topic == name => with_checksum("_.", host, name).into(),
        topic => topic,
    }
}

fn with_checksum(prefix: &str, host: &str, name: &str) -> String {
    let checksum = crc32fast::hash(format!("{host}\0{name}").as_bytes());
    format!("{prefix}{}-{checksum:08x}", String::from_iter(in_topic_name(name)))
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

    /// A queue as rules know it. The queue need not exist.
    pub fn queue<'n>(self, host: &'n str, name: &'n str) -> AmqpName<'n> {
        self.for_rules(host, name, self.sharing_of_queue(host, name))
    }

    /// An exchange as rules know it. The exchange need not exist.
    pub fn exchange<'n>(self, host: &'n str, name: &'n str) -> AmqpName<'n> {
        let declared = self.image.topology.hosts.get(host).and_then(|it| it.exchanges.get(name));
        let is_isolated = declared.is_some_and(|it| it.is_isolated);
        self.for_rules(host, name, if is_isolated { Sharing::Isolated } else { Sharing::Shared })
    }

    /// Whether this queue has adopted the topic of its name, which has clients on other ports.
    pub fn is_on_topic(self, host: &str, queue: &str) -> bool {
        self.sharing_of_queue(host, queue) == Sharing::OnTopic
    }

    fn sharing_of_queue(self, host: &str, name: &str) -> Sharing {
        match self.image.topology.queue(host, name) {
            Some(queue) if queue.is_isolated => Sharing::Isolated,
            Some(queue) if queue.has_adopted_topic && topic_name(host, name) == name => Sharing::OnTopic,
            _ => Sharing::Shared,
        }
    }

    fn for_rules<'n>(self, host: &'n str, name: &'n str, sharing: Sharing) -> AmqpName<'n> {
        let topic = if sharing == Sharing::Isolated {
            isolated_topic_name(host, name)
        } else {
            topic_name(host, name)
        };
        let hosts = self.hosts_for(&topic);
        AmqpName::new(host, name, topic, sharing, hosts)
    }

    /// The queue whose rules are those of this topic, and its declaration if it has one. `None`: it is a plain topic, as
    /// is one that a queue of the same name has adopted, since that has clients on other ports.
    pub(crate) fn queue_of_topic(self, topic: &'a str) -> Option<(AmqpName<'a>, Option<&'a DeclaredQueue>)> {
        let found = self.image.topic(topic);
        let Some(info) = found.and_then(|topic| topic.queues.get(DeclaredQueue::GROUP)) else {
            if let Some(queue) = found.and_then(|topic| self.isolated_queue(topic)) {
                return Some((queue, None));
            }
            let (host, name) = self.named_by_checksum(topic)?;
            return Some((self.for_rules(host, name, Sharing::Shared), None));
        };
        let (host, name) = (info.amqp_host.as_deref()?, info.amqp_name.as_str());
        let declared = self.image.topology.queue(host, name)?;
        let is_plain = declared.has_adopted_topic && name == topic;
        (!is_plain).then(|| (self.queue(host, name), Some(declared)))
    }

    /// The isolated queue for which this topic was made. The topic keeps that queue's rules even after it is deleted.
    pub(crate) fn isolated_queue(self, topic: &'a Topic) -> Option<AmqpName<'a>> {
        let queue = topic.isolated_for.as_deref()?;
        Some(self.for_rules(&queue.host, &queue.name, Sharing::Isolated))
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
