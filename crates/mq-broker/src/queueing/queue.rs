//! Queues and their locked records, as front ends name them.

use crate::api::Error;
use mq_model::config::QueueConfig;
use mq_model::image::Topic;
use mq_model::queues::{Delivery, Pulled};
use mq_node::ResolvedPartition;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A queue that exists.
#[derive(Clone, Debug)]
pub struct ResolvedQueue {
    /// The queue's topic.
    pub topic: Arc<Topic>,
    /// The queue's group.
    pub group: String,
    /// The queue's id. A queue that is deleted and created again gets another one.
    pub id: u64,
}

/// One partition of a queue.
#[derive(Clone, Debug)]
pub struct QueuePartition {
    /// The queue.
    pub queue: ResolvedQueue,
    /// The partition's number. The queue's topic has it.
    pub partition: u32,
}

/// Records of one partition that were locked, and are not read yet.
#[derive(Debug)]
pub struct Locked {
    /// Where they are.
    pub from: QueuePartition,
    /// The records, in the order in which to hand them out.
    pub deliveries: Vec<Delivery>,
    /// How long their locks last.
    pub lock_ms: u32,
    /// How many records of the partition were still ready.
    pub ready_count: u64,
}

/// The configs with which a queue is created by its first consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueDefaults {
    /// None is set.
    Native,
    /// As Kafka's share groups behave.
    ShareGroup,
    /// As RocketMQ's consumer groups behave.
    RocketMq,
    /// For ZeroMQ's workers, which cannot say that a record has failed.
    ZeroMq,
}

impl ResolvedQueue {
    /// The queue of this group on this topic.
    ///
    /// # Errors
    /// There is none.
    pub fn of(topic: &Arc<Topic>, group: &str) -> Result<ResolvedQueue, Error> {
        match topic.queues.get(group) {
            Some(info) => {
                Ok(ResolvedQueue { topic: Arc::clone(topic), group: group.to_owned(), id: info.id })
            }
            None => Err(Error::UnknownQueue { group: group.to_owned(), topic: topic.name.clone() }),
        }
    }

    /// Whether `rate.max` was set when the queue was resolved.
    pub(crate) fn has_rate(&self) -> bool {
        self.configs().contains_key(QueueConfig::RATE_MAX)
    }

    /// The configs that were set when the queue was resolved.
    pub fn configs(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.topic.queues.get(&self.group).map_or(&NONE, |info| &info.configs)
    }

    /// The values that were in force then.
    pub fn config(&self) -> QueueConfig {
        QueueConfig::of(self.configs())
    }

    /// The partitions that the topic had then.
    pub fn partitions(&self) -> impl Iterator<Item = QueuePartition> + use<'_> {
        self.topic.partitions.iter().map(|info| QueuePartition { queue: self.clone(), partition: info.id.0 })
    }

    /// The partition with this number.
    ///
    /// # Errors
    /// The topic has none.
    pub fn partition(&self, number: i64) -> Result<QueuePartition, Error> {
        let partition = ResolvedPartition::of(&self.topic, number)?.partition;
        Ok(QueuePartition { queue: self.clone(), partition })
    }
}

impl QueuePartition {
    /// The partition of the topic.
    pub fn resolved(&self) -> ResolvedPartition {
        let (topic, partition) = (Arc::clone(&self.queue.topic), self.partition);
        ResolvedPartition { quorum: topic.partitions[partition as usize].quorum, topic, partition }
    }
}

impl Locked {
    pub(crate) fn new(from: &QueuePartition, pulled: Pulled) -> Option<Locked> {
        let Pulled { deliveries, lock_ms, ready_count, .. } = pulled;
        (!deliveries.is_empty()).then(|| Locked { from: from.clone(), deliveries, lock_ms, ready_count })
    }

    /// The size of the records' keys, values and headers.
    pub fn size_bytes(&self) -> usize {
        self.deliveries.iter().map(|delivery| delivery.size_bytes as usize).sum()
    }
}
