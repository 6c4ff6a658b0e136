//! Which topics the subscriptions of a group mean, in the cluster's present metadata.

use super::group::Group;
use crate::patterns::Patterns;
use mq_model::groups::Subscription;
use mq_model::image::{Image, Topic};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const UNIFORM: &str = "uniform";
pub(crate) const RANGE: &str = "range";

/// In [`Group::first_subscribed`], this precedes the topics of a share group. No topic's name has a colon.
const SHARED_PREFIX: &str = "share:";

/// A live topic that a group subscribes to.
pub(crate) struct SubscribedTopic<'image> {
    pub(crate) topic: &'image Topic,
    /// The subscriptions that include the topic, by their position in [`Group::subscriptions`].
    pub(crate) subscriptions: Vec<usize>,
    /// The partitions with at least this quorum id were created after the group subscribed.
    pub(crate) first_new_quorum: u64,
}

fn pattern_key(pattern: &str) -> String {
    format!("/{pattern}")
}

impl Group {
    pub(crate) fn patterns(&self) -> BTreeSet<&str> {
        let patterns = self.subscriptions.keys().map(|subscription| subscription.pattern.as_str());
        patterns.filter(|pattern| !pattern.is_empty()).collect()
    }

    /// The topics that the group has ever subscribed to as a share group.
    pub(crate) fn shared_topics(&self) -> impl Iterator<Item = &str> {
        let keys = self.first_subscribed.range(SHARED_PREFIX.to_owned()..);
        keys.map_while(|(key, _)| key.strip_prefix(SHARED_PREFIX))
    }

    /// The assignor that more members ask for.
    pub(crate) fn assignor(&self) -> &'static str {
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

    /// The topics whose partitions the members want to be assigned, by name. The group's patterns must have caught up.
    pub(crate) fn subscribed_topics<'image>(
        &self,
        image: &'image Image,
        patterns: &Patterns,
    ) -> BTreeMap<&'image str, SubscribedTopic<'image>> {
        let first_subscribed = |key: &str| self.first_subscribed.get(key).copied().unwrap_or(u64::MAX);
        let mut topics = BTreeMap::new();
        let mut add = |name: &str, subscriptions: &[usize], first_new_quorum: u64| {
            let Some(topic) = image.topic(name) else { return };
            if mq_types::planted!("pattern_not_rematched") && topic.partitions[0].quorum.0 >= first_new_quorum
            {
                return;
            }
            let subscribed = topics.entry(topic.name.as_str()).or_insert_with(|| SubscribedTopic {
                topic,
                subscriptions: Vec::new(),
                first_new_quorum: first_subscribed(name),
            });
            subscribed.first_new_quorum = subscribed.first_new_quorum.min(first_new_quorum);
            subscribed.subscriptions.extend(subscriptions);
        };
        let mut by_pattern = BTreeMap::<&str, Vec<(usize, &Subscription)>>::new();
        for (at, subscription) in self.subscriptions.keys().enumerate().filter(|(_, it)| !it.is_sharing()) {
            subscription.topics.iter().for_each(|name| add(name, &[at], u64::MAX));
            if !subscription.pattern.is_empty() {
                by_pattern.entry(&subscription.pattern).or_default().push((at, subscription));
            }
        }
        for (pattern, subscriptions) in by_pattern {
            let first_new_quorum = first_subscribed(&pattern_key(pattern));
            for name in patterns.topics_matching(pattern, image) {
                let permitted = subscriptions.iter().filter(|(_, subscription)| subscription.permits(name));
                let permitted = Vec::from_iter(permitted.map(|(at, _)| *at));
                if !permitted.is_empty() {
                    add(name, &permitted, first_new_quorum);
                }
            }
        }
        for subscribed in topics.values_mut() {
            subscribed.subscriptions.sort_unstable();
            subscribed.subscriptions.dedup();
        }
        topics
    }
}

/// The keys of this subscription in [`Group::first_subscribed`].
pub(crate) fn subscription_keys(subscription: &Subscription) -> impl Iterator<Item = String> {
    let prefix = if subscription.is_sharing() { SHARED_PREFIX } else { "" };
    let names = subscription.topics.iter().map(move |topic| format!("{prefix}{topic}"));
    names.chain((!subscription.pattern.is_empty()).then(|| pattern_key(&subscription.pattern)))
}
