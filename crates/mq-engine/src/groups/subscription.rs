//! Which topics the subscriptions of a group mean, in the cluster's present metadata.

use super::Subscription;
use super::group::Group;
use crate::controller::{Image, Topic};
use regex::bytes::{Regex, RegexBuilder};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const UNIFORM: &str = "uniform";
pub(super) const RANGE: &str = "range";

/// In [`Group::first_subscribed`], this precedes the topics of a share group. No topic's name has a colon.
const SHARED_PREFIX: &str = "share:";

/// How large a compiled pattern may be. This also limits the time to match a name, during which the shard waits.
const COMPILED_BYTES_MAX: usize = 32 << 10;

/// A live topic that a group subscribes to.
pub(super) struct SubscribedTopic<'image> {
    pub(super) topic: &'image Topic,
    /// The subscriptions that include the topic, by their position in [`Group::subscriptions`].
    pub(super) subscriptions: Vec<usize>,
    /// The partitions with at least this quorum id were created after the group subscribed.
    pub(super) first_new_quorum: u64,
}

/// Compiles a pattern for whole names. Names of topics are ASCII.
pub(super) fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    let compile =
        |pattern: &str| RegexBuilder::new(pattern).unicode(false).size_limit(COMPILED_BYTES_MAX).build();
    // The pattern must compile alone first. Otherwise a closing bracket too many in it would close the group around it.
    compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")))
}

impl Subscription {
    /// The assignor of share groups. Their members consume the group's queues, so the coordinator assigns them nothing.
    pub const SHARING: &str = "share";

    /// Whether this is the subscription of a share group's member.
    pub fn is_sharing(&self) -> bool {
        self.assignor == Subscription::SHARING
    }

    /// The keys of this subscription in [`Group::first_subscribed`].
    pub(super) fn keys(&self) -> impl Iterator<Item = String> {
        let prefix = if self.is_sharing() { SHARED_PREFIX } else { "" };
        let names = self.topics.iter().map(move |topic| format!("{prefix}{topic}"));
        names.chain((!self.pattern.is_empty()).then(|| self.pattern_key()))
    }

    fn pattern_key(&self) -> String {
        format!("/{}", self.pattern)
    }
}

impl Group {
    pub(super) fn patterns(&self) -> BTreeSet<&str> {
        let patterns = self.subscriptions.keys().map(|subscription| subscription.pattern.as_str());
        patterns.filter(|pattern| !pattern.is_empty()).collect()
    }

    /// The topics that the group has ever subscribed to as a share group.
    pub(super) fn shared_topics(&self) -> impl Iterator<Item = &str> {
        let keys = self.first_subscribed.range(SHARED_PREFIX.to_owned()..);
        keys.map_while(|(key, _)| key.strip_prefix(SHARED_PREFIX))
    }

    /// The assignor that more members ask for.
    pub(super) fn assignor(&self) -> &'static str {
        let votes = |name: &str| -> usize {
            self.subscriptions
                .iter()
                .filter(|(asked, _)| asked.assignor == name)
                .map(|(_, count)| count)
                .sum()
        };
        if votes(Subscription::SHARING) > 0 {
            return Subscription::SHARING;
        }
        if votes(RANGE) > votes(UNIFORM) { RANGE } else { UNIFORM }
    }

    /// The topics whose partitions the members want to be assigned, by name.
    pub(super) fn subscribed_topics<'image>(
        &self,
        image: &'image Image,
    ) -> BTreeMap<&'image str, SubscribedTopic<'image>> {
        let matching = |pattern| {
            let regex = compile(pattern).ok()?;
            // No member could read an exclusive queue, which belongs to an AMQP connection.
            let matched = image.names.iter().filter(|(name, _)| regex.is_match(name.as_bytes()));
            let shared = matched.filter(|(_, id)| !image.is_exclusive(&image.topics[*id]));
            Some((pattern, shared.map(|(name, _)| name).collect()))
        };
        let matches: BTreeMap<&str, Vec<&String>> =
            self.patterns().into_iter().filter_map(matching).collect();
        let first_subscribed = |key: &str| self.first_subscribed.get(key).copied().unwrap_or(u64::MAX);
        let mut topics = BTreeMap::new();
        for (at, subscription) in self.subscriptions.keys().enumerate().filter(|(_, it)| !it.is_sharing()) {
            let of_pattern = first_subscribed(&subscription.pattern_key());
            let matched = matches.get(subscription.pattern.as_str()).into_iter().flatten();
            let named = subscription.topics.iter().map(|name| (name, u64::MAX));
            for (name, first_new_quorum) in named.chain(matched.map(|name| (*name, of_pattern))) {
                let Some(topic) = image.topic(name) else { continue };
                if mq_types::planted!("pattern_not_rematched")
                    && topic.partitions[0].quorum.0 >= first_new_quorum
                {
                    continue;
                }
                let subscribed = topics.entry(topic.name.as_str()).or_insert_with(|| SubscribedTopic {
                    topic,
                    subscriptions: Vec::new(),
                    first_new_quorum: first_subscribed(name),
                });
                subscribed.first_new_quorum = subscribed.first_new_quorum.min(first_new_quorum);
                if subscribed.subscriptions.last() != Some(&at) {
                    subscribed.subscriptions.push(at);
                }
            }
        }
        topics
    }
}
