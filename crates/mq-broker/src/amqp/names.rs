//! From the name of a queue in its virtual host to the name of its topic, and back.

use crate::broker::Inner;
use mq_auth::{AmqpName, after_host, in_topic_name};
use mq_engine::access::DEFAULT_HOST;
use mq_engine::controller::{DeclaredQueue, Image};
use mq_types::name::check_topic_name;
use std::borrow::Cow;

/// The name of a queue's topic. It is the name itself if a topic can have that and the virtual host is `/`. Otherwise
/// it is `HOST.NAME-CHECKSUM`.
pub(super) fn topic_name<'a>(host: &str, name: &'a str) -> Cow<'a, str> {
    if host == DEFAULT_HOST && check_topic_name(name).is_ok() {
        return name.into();
    }
    let legal = |text: &str| String::from_iter(in_topic_name(text));
    let prefix = if host == DEFAULT_HOST { String::new() } else { legal(host) + "." };
    let checksum = crc32fast::hash(format!("{host}\0{name}").as_bytes());
    format!("{prefix}{}-{checksum:08x}", legal(name)).into()
}

impl Inner {
    /// The virtual hosts of the configuration, and those in which something is declared. Some come twice.
    pub(crate) fn virtual_hosts<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = &'a str> {
        let listed = self.security.authority.virtual_hosts().iter();
        listed.chain(image.topology.hosts.keys()).map(String::as_str)
    }

    /// A queue or an exchange as rules know it.
    pub(crate) fn amqp_name<'a>(&self, image: &Image, host: &'a str, name: &'a str) -> AmqpName<'a> {
        AmqpName::new(host, name, topic_name(host, name), self.virtual_hosts(image))
    }

    /// The queue whose rules are those of this topic, and its declaration if it has one. `None`: it is a plain topic, as
    /// is one that a queue of the same name has adopted, since that has clients on other ports.
    pub(crate) fn queue_of_topic<'a>(
        &'a self,
        image: &'a Image,
        topic: &'a str,
    ) -> Option<(AmqpName<'a>, Option<&'a DeclaredQueue>)> {
        let found = if image.topology.hosts.is_empty() { None } else { image.topic(topic) };
        let Some(info) = found.and_then(|topic| topic.queues.get(DeclaredQueue::GROUP)) else {
            let (host, name) = self.named_by_checksum(image, topic)?;
            return Some((self.amqp_name(image, host, name), None));
        };
        let (host, name) = (info.amqp_host.as_deref()?, info.amqp_name.as_str());
        let declared = image.topology.queue(host, name)?;
        let is_plain = declared.has_adopted_topic && name == topic;
        (!is_plain).then(|| (self.amqp_name(image, host, name), Some(declared)))
    }

    /// The host and the queue that a topic is named for. Such a topic may be created before its queue, and outlive it.
    pub(super) fn named_by_checksum<'a>(
        &'a self,
        image: &'a Image,
        topic: &'a str,
    ) -> Option<(&'a str, &'a str)> {
        self.virtual_hosts(image).find_map(|host| {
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
