//! The topics that are more than a client's records.
//!
//! - The quorums of the coordinators are the partitions of one internal topic, so they are placed, moved and replaced like
//!   all others. That topic is not among [`Image::topics`], so nothing that reads, lists or changes topics can find it.
//! - A [`Companion`] keeps records that are not yet appended to their topic.
//! - An AMQP queue has a topic, which other protocols may use too.

use super::{Companion, DeclaredQueue, Image, Topic};
use crate::Feature;
use crate::config::QueueConfig;
use mq_types::partitioner::partition_for_key;
use mq_types::{Level, QuorumId, TopicId};
use std::sync::Arc;

/// The names that the broker makes up. Such a queue is its client's mailbox, and its topic would never be used again.
const SERVER_NAMED_PREFIX: &str = "amq.";

/// A topic with further queues outlives its AMQP queue. An older broker would purge it when it applies the deletion.
const QUEUES_KEEP_TOPIC: Feature =
    Feature { name: "a topic that is kept for its other queues", level: Level::SIXTEENTH };

impl Image {
    /// The quorum that keeps this group, for ever; `None`: the coordinators have not been created yet.
    pub fn coordinator_of(&self, group: &str) -> Option<QuorumId> {
        let partitions = &self.coordinators_topic.as_ref()?.partitions;
        Some(partitions[partition_for_key(group.as_bytes(), partitions.len() as u32).0 as usize].quorum)
    }

    /// The quorums of all coordinators.
    pub fn coordinators(&self) -> impl Iterator<Item = QuorumId> {
        self.coordinators_topic.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.quorum)
    }

    /// The live topic of this name, a standby's, or that of the coordinators. For what operators do with replicas, not for
    /// records.
    pub fn topic_or_coordinators(&self, name: &str) -> Option<&Arc<Topic>> {
        if name == Topic::COORDINATORS_NAME {
            return self.coordinators_topic.as_ref();
        }
        self.topic(name)
            .or_else(|| self.topics.in_trash().find(|it| it.name == name && self.is_maintained(it)))
    }

    /// The companion of this topic, if it has had such records.
    pub fn companion(&self, topic: TopicId, kind: Companion) -> Option<&Arc<Topic>> {
        self.topics.get(&kind.counterpart(topic)).filter(|found| Companion::named(&found.name) == Some(kind))
    }

    /// The ids of this topic's companions.
    pub fn companion_ids(&self, topic: TopicId) -> Vec<TopicId> {
        Companion::ALL.into_iter().filter_map(|kind| Some(self.companion(topic, kind)?.id)).collect()
    }

    /// The topic whose companion this is.
    pub fn accompanied_by(&self, companion: &Topic) -> Option<&Arc<Topic>> {
        self.topics.get(&Companion::named(&companion.name)?.counterpart(companion.id))
    }

    /// Whether this is the topic of an exclusive AMQP queue, which lists leave out.
    pub fn is_exclusive(&self, topic: &Topic) -> bool {
        self.declared_queue(topic).is_some_and(|queue| queue.owner.is_some())
    }

    /// Whether lists of topics and the patterns of subscriptions leave this topic out.
    pub fn is_unlisted(&self, topic: &Topic) -> bool {
        self.is_exclusive(topic) || topic.is_companion()
    }

    /// The AMQP queue on this topic.
    pub fn declared_queue(&self, topic: &Topic) -> Option<&DeclaredQueue> {
        let info = topic.queues.get(DeclaredQueue::GROUP)?;
        self.topology.queue(info.amqp_host.as_ref()?, &info.amqp_name)
    }

    /// Whether deleting the AMQP queue on this topic purges the topic.
    pub fn ends_with_amqp_queue(&self, topic: &Topic) -> bool {
        let Some(queue) = self.declared_queue(topic) else { return false };
        let has_other_queues = topic.queues.len() > 1 && queue.owner.is_none() && self.has(QUEUES_KEEP_TOPIC);
        queue.has_own_topic() && !has_other_queues
    }

    /// The configs in force for the queue of this group, which the topic must have.
    pub fn queue_config(&self, topic: &Topic, group: &str) -> QueueConfig {
        let mut config = QueueConfig::of(&topic.queues[group].configs);
        if group == DeclaredQueue::GROUP && self.declared_queue(topic).is_some_and(DeclaredQueue::is_stream) {
            config.keeps_unsettled = false;
        }
        config
    }

    /// Whether [`crate::controller::QueueAction::KeepTopic`] must come before another protocol writes here, and before the
    /// AMQP queue is deleted if a group reads here.
    pub fn would_purge_foreign_records(&self, topic: &Topic) -> bool {
        let Some(info) = topic.queues.get(DeclaredQueue::GROUP) else { return false };
        let is_lasting =
            |queue: &DeclaredQueue| queue.owner.is_none() && !info.amqp_name.starts_with(SERVER_NAMED_PREFIX);
        self.declared_queue(topic).is_some_and(|queue| queue.has_own_topic() && is_lasting(queue))
    }

    /// Whether this topic goes to the trash if the broker deletes its AMQP queue with a backlog. Temporary queues do not,
    /// since they come and go with their clients, and the trash counts towards the limit on partitions.
    pub fn keeps_abandoned_backlog(&self, topic: &Topic) -> bool {
        let Some(info) = topic.queues.get(DeclaredQueue::GROUP) else { return false };
        let Some(queue) = self.declared_queue(topic) else { return false };
        let is_temporary =
            !queue.is_durable || queue.owner.is_some() || info.amqp_name.starts_with(SERVER_NAMED_PREFIX);
        self.ends_with_amqp_queue(topic) && !is_temporary
    }

    /// Whether the broker may move this topic to the trash unasked, in a cluster that allows so many partitions. Without
    /// a bound, queues that come and go would fill their user's share, and the user could create nothing for a day.
    pub fn has_room_in_trash(&self, topic: &Topic, partitions_max: usize) -> bool {
        /// How many partitions a user must still be able to create for each one that it has in the trash.
        const ROOM_PER_DELETED_COUNT: usize = 10;

        let own = || self.topics.values().filter(|other| other.charged_to == topic.charged_to);
        let held_count = own().map(|it| it.partitions.len()).sum();
        let deleted = own().filter(|it| it.deleted_at_ms.is_some() || it.id == topic.id);
        let deleted_count: usize = deleted.map(|it| it.partitions.len()).sum();

        let free_count = partitions_max.saturating_sub(self.partition_count());
        deleted_count * ROOM_PER_DELETED_COUNT <= crate::shares::room(held_count, free_count)
    }

    /// The topics that a restore or a standby is loading.
    pub fn closed_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.catalog.restore.iter().flat_map(|_| self.topics.in_trash()).filter(|topic| topic.is_closed())
    }

    /// Whether this topic's logs are compacted, tiered and watched: it is live, or this cluster follows it as a standby.
    pub fn is_maintained(&self, topic: &Topic) -> bool {
        topic.deleted_at_ms.is_none() || (topic.is_closed() && self.catalog.standby().is_some())
    }

    /// Whether backups have this topic's records.
    pub fn is_backed_up(&self, topic: &Topic) -> bool {
        topic.deleted_at_ms.is_none() && !self.is_exclusive(topic)
    }
}
