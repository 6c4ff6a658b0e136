//! When the partitions of a group are assigned anew.

use mq_model::image::Image;
use mq_types::{Index, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// A rebalance waits until the group has not changed for so many ms, so that a wave of joins causes few.
pub(crate) const QUIET_MS: u64 = 200;

/// How long a rebalance waits at most, in ms. A dead member's partitions are not read meanwhile.
pub(crate) const DELAY_MS_MAX: u64 = 600;

/// Which groups must be looked at, and when.
#[derive(Default)]
pub(crate) struct Schedule {
    /// For each such group, when it first and last changed, on the leader's clock.
    changed_ms: BTreeMap<String, (u64, u64)>,
    /// The revision of the image that `topics` is from.
    revision: Option<Index>,
    /// Each topic, whether it is live, and its partition count. Most new images change none of these.
    topics: Option<Vec<(TopicId, bool, usize)>>,
}

impl Schedule {
    pub(crate) fn add(&mut self, group: &str, now_ms: u64) {
        self.changed_ms.entry(group.to_owned()).or_insert((now_ms, now_ms)).1 = now_ms;
    }

    pub(crate) fn remove(&mut self, group: &str) {
        self.changed_ms.remove(group);
    }

    /// The groups that are due, those that have waited longest first.
    pub(crate) fn due(&self, now_ms: u64) -> BTreeSet<(u64, String)> {
        let is_due =
            |(first_ms, last_ms): (u64, u64)| now_ms >= (last_ms + QUIET_MS).min(first_ms + DELAY_MS_MAX);
        self.changed_ms
            .iter()
            .filter(|(_, ms)| is_due(**ms))
            .map(|(group, ms)| (ms.0, group.clone()))
            .collect()
    }

    /// Whether the topics differ from those of the last call. True for the first call.
    pub(crate) fn have_topics_changed(&mut self, image: &Image) -> bool {
        if self.revision.replace(image.revision) == Some(image.revision) {
            return false;
        }
        let topics = image
            .topics
            .values()
            .map(|topic| (topic.id, topic.deleted_at_ms.is_none(), topic.partitions.len()));
        self.topics.replace(topics.collect()) != self.topics
    }
}
