//! The topics to which queues move their dead letters.
//!
//! A dead letter is safe from the built-in retention while it is in its queue. Its copy in a dead-letter topic usually
//! has no queue until someone looks into the failure, and would be deleted after a week. So the built-in retention spares
//! such a topic as long as it has no queue, which could tell what is settled.

use mq_model::config::{QueueConfig, TopicConfig};
use mq_model::image::Image;
use mq_types::QuorumId;
use std::collections::BTreeSet;

/// The names that queues have as their `dead.letter.topic`.
#[derive(Default)]
pub(crate) struct DeadLetterTopics(BTreeSet<String>);

impl DeadLetterTopics {
    /// Visits every queue, so a pass of retention does this only once. Queues in the trash count, since they may return.
    pub(crate) fn of(image: &Image) -> DeadLetterTopics {
        let queues = image.topics.values().flat_map(|topic| topic.queues.values());
        let names = queues.filter_map(|queue| QueueConfig::dead_letter_topic(&queue.configs));
        DeadLetterTopics(names.map(str::to_owned).collect())
    }

    /// True if no record of this partition may be deleted for its age.
    pub(crate) fn spares(&self, quorum: QuorumId, image: &Image) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let Some((topic, _)) = image.partition(quorum) else { return false };

        self.0.contains(&topic.name) && topic.queues.is_empty() && !TopicConfig::of(topic).is_retention_set
    }
}
