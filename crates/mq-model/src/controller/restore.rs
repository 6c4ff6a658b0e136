//! What a restore makes of the metadata in a backup: which topics and queues it creates, and under which names.

use super::{ClosedQueue, ClosedTopic, FinishRestore};
use crate::config::TopicConfig;
use crate::image::identifiers::{producer_id_after, term_after_restore};
use crate::image::{Image, QueueInfo, Restore, Topic};
use crate::wire::placement_from_wire;
use mq_types::{BrokerId, TopicId};
use std::sync::Arc;

/// The offsets that a closed topic keeps of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoredPartition {
    /// See [`crate::image::Restored::stored_below`].
    pub stored_below: u64,
    /// See [`crate::image::Restored::ends`].
    pub end_offset: u64,
}

impl Restore {
    /// Whether the whole cluster is restored.
    pub fn is_full(&self) -> bool {
        self.topic.is_empty()
    }

    fn is_renaming(&self) -> bool {
        self.topic != self.new_name
    }

    /// The id of the topic that was saved with this one. The id of a companion still follows from that of its topic.
    pub fn new_id(&self, saved: TopicId) -> TopicId {
        TopicId((u128::from_be_bytes(saved.0) ^ u128::from(self.token)).to_be_bytes())
    }

    /// Whether this topic of the saved image is restored.
    pub fn includes(&self, saved: &Image, topic: &Topic) -> bool {
        let owner = saved.accompanied_by(topic).filter(|_| !self.is_renaming()).map_or(topic, Arc::as_ref);
        saved.is_backed_up(topic) && (self.is_full() || owner.name == self.topic)
    }

    /// The name that a saved topic gets.
    pub fn name_of<'a>(&'a self, saved: &'a Topic) -> &'a str {
        if self.is_renaming() { &self.new_name } else { &saved.name }
    }

    /// The topic to create for a saved one.
    pub fn closed_topic(&self, saved: &Topic, partitions: &[RestoredPartition]) -> ClosedTopic {
        let known_term = saved.partitions.iter().map(|partition| partition.assignment.known_term()).max();
        ClosedTopic {
            token: self.token,
            topic_id: self.new_id(saved.id).0.to_vec(),
            name: self.name_of(saved).to_owned(),
            // With the defaults of its own cluster, or a shorter retention here could delete it.
            configs: TopicConfig::set_or_inherited(saved),
            replication_factor: saved.replication_factor,
            charged_to: saved.charged_to.clone(),
            stored_below: partitions.iter().map(|partition| partition.stored_below).collect(),
            placement: Vec::new(),
            ends: partitions.iter().map(|partition| partition.end_offset).collect(),
            isolated_for: saved
                .isolated_for
                .as_deref()
                .filter(|_| !self.is_renaming())
                .cloned()
                .map(Box::new),
            earlier_partition_counts: saved.earlier_partition_counts.clone(),
            base_term: term_after_restore(known_term.unwrap_or_default()).0,
        }
    }

    /// The queues to create for a saved topic. A copy under another name must not act for the original, so it is no
    /// AMQP queue, and passes on no dead letters.
    pub fn closed_queues(&self, saved: &Topic) -> Vec<ClosedQueue> {
        let queues = saved.queues.iter().filter(|(_, info)| !self.is_renaming() || info.amqp_host.is_none());
        let closed = queues.map(|(group, info)| {
            // A queue that was not open yet begins at the log start, and so skips nothing.
            let mut info =
                QueueInfo { later_quorums_from: 0, start_offsets: Default::default(), ..info.clone() };
            info.configs.retain(|key, _| !self.is_renaming() || key != "dead.letter.topic");
            ClosedQueue { topic_id: self.new_id(saved.id).0.to_vec(), group: group.clone(), info }
        });
        closed.collect()
    }

    /// The command that ends this restore.
    pub fn finish(&self, saved: &Image) -> FinishRestore {
        let mut kept = Image { topology: Arc::clone(&saved.topology), ..Image::default() };
        // A copy under another name must not act for the original.
        let is_restored = |topic: &str| self.is_full() || (topic == self.topic && !self.is_renaming());
        let schedules = saved.schedules.values().filter(|it| is_restored(&it.definition.topic));
        kept.schedules = schedules.map(|schedule| (**schedule).clone()).collect();
        if self.is_full() {
            kept.next_producer_id = producer_id_after(saved, self.token);
            kept.access = Arc::clone(&saved.access);
            kept.group_configs = saved.group_configs.clone();
            kept.broker_configs = Arc::new(
                saved
                    .broker_configs
                    .get_key_value(&None)
                    .map(|(all, set)| (*all, set.clone()))
                    .into_iter()
                    .collect(),
            );
        }
        FinishRestore { token: self.token, saved: kept.encode(), schedule: None }
    }
}

impl ClosedTopic {
    /// The brokers of each partition.
    pub fn placement(&self) -> Vec<Vec<BrokerId>> {
        placement_from_wire(self.placement.clone())
    }
}
