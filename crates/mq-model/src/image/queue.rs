//! What the image knows of a queue.

use super::{DeclaredQueue, QueueInfo};
use crate::amqp::{QueueType, stored};
use crate::config::QueueConfig;
use mq_types::partitioner::murmur2;

/// How many queues a topic may have. The leader of each partition looks at all of them in each turn.
pub const QUEUES_PER_TOPIC_MAX_COUNT: usize = 4_096;

impl QueueInfo {
    /// Tells the queue's filter from its others; 0: it has none.
    pub fn filter_hash(&self) -> u32 {
        self.configs
            .get(QueueConfig::FILTER)
            .map_or(0, |text| murmur2(text.as_bytes()).cast_unsigned().max(1))
    }
}

impl DeclaredQueue {
    /// Whether the queue is a stream. Its consumers read the log, so it never settles a record.
    pub fn is_stream(&self) -> bool {
        QueueType::of(&stored(&self.arguments)) == QueueType::Stream
    }

    /// Whether the topic was made for this queue, and no other protocol has written to it or read it in a group.
    pub(super) fn has_own_topic(&self) -> bool {
        !self.has_adopted_topic && !self.has_foreign_records
    }
}
