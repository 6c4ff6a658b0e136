//! The call that says how full each broker's disk is, and what fills it.

use super::DiagnosisCalls;
use crate::api::Error;
use crate::each_broker::Answers;
use mq_auth::Permission;
use mq_model::access::Operation::Describe;
use mq_model::image::{Image, Topic};
use mq_node::forward::calls;
use mq_peer::wire::response;
use mq_types::BrokerId;
use std::cmp::Reverse;

/// The file system of a broker's data directory.
#[derive(Clone, Debug)]
pub struct DiskUse {
    /// The broker.
    pub broker: BrokerId,
    /// The size of the file system.
    pub total_bytes: u64,
    /// The free space that the broker may use.
    pub free_bytes: u64,
    /// The free space below which records are refused.
    pub reserve_bytes: u64,
    /// The space that is released when the disk is full.
    pub ballast_bytes: u64,
    /// The entries of all replicas on the broker.
    pub log_bytes: u64,
    /// Whether the broker refuses records for lack of space.
    pub is_full: bool,
    /// The largest topics, the largest first.
    pub topics: Vec<TopicDiskUse>,
    /// The largest replicas, the largest first.
    pub partitions: Vec<PartitionDiskUse>,
}

/// The replicas of a topic on one broker.
#[derive(Clone, Debug)]
pub struct TopicDiskUse {
    /// The topic, as the client may know it.
    pub topic: String,
    /// Whether the topic is in the trash.
    pub is_in_trash: bool,
    /// How many of its partitions have a replica on the broker.
    pub replica_count: usize,
    /// The entries of these replicas.
    pub size_bytes: u64,
}

/// The replica of a partition on one broker.
#[derive(Clone, Debug)]
pub struct PartitionDiskUse {
    /// The topic, as the client may know it.
    pub topic: String,
    /// The partition's number.
    pub partition: u32,
    /// Whether the topic is in the trash.
    pub is_in_trash: bool,
    /// The entries of the replica.
    pub size_bytes: u64,
}

impl DiagnosisCalls<'_> {
    /// The disk of one broker or of all, each with its `largest_count` largest topics and replicas.
    ///
    /// # Errors
    /// There is no such broker, or the client may not describe the cluster. If it may, it sees the names of all topics
    /// but exclusive queues.
    pub async fn disk_use(
        self,
        broker: Option<BrokerId>,
        largest_count: usize,
    ) -> Result<Answers<DiskUse>, Error> {
        self.client.require(Permission::cluster(Describe))?;
        let brokers = self.client.count_if_error(self.client.parts.surveyor.brokers_to_ask(broker))?;
        let requests = brokers.into_iter().map(|broker| (broker, calls::MeasureDisk)).collect();
        let own_reply = self.client.node().local.disk_use();
        let Answers { items, unanswered } =
            self.client.parts.surveyor.ask_each(self.client.session(), requests, own_reply).await;
        let image = self.client.node().images.current();
        let disks = items
            .into_iter()
            .map(|(broker, measured)| self.name_largest(&image, broker, &measured, largest_count));
        Ok(Answers { items: disks.collect(), unanswered })
    }

    fn name_largest(
        self,
        image: &Image,
        broker: BrokerId,
        measured: &response::DiskUse,
        count: usize,
    ) -> DiskUse {
        let (mut topics, mut partitions) = (Vec::new(), Vec::new());
        for topic in image.replicated_topics() {
            let before = partitions.len();
            partitions.extend(topic.partitions.iter().filter_map(|partition| {
                Some((*measured.log_bytes.get(&partition.quorum.0)?, topic, partition.id.0))
            }));
            let replicas = &partitions[before..];
            if !replicas.is_empty() {
                topics.push((replicas.iter().map(|(bytes, ..)| bytes).sum::<u64>(), topic, replicas.len()));
            }
        }
        topics.sort_by_key(|&(bytes, topic, _)| (Reverse(bytes), &topic.name));
        partitions.sort_by_key(|&(bytes, topic, partition)| (Reverse(bytes), &topic.name, partition));
        let name = |topic: &Topic| self.client.permissions().shown_name(image, topic).to_owned();
        let topics = topics.into_iter().take(count).map(|(size_bytes, topic, replica_count)| TopicDiskUse {
            topic: name(topic),
            is_in_trash: topic.deleted_at_ms.is_some(),
            replica_count,
            size_bytes,
        });
        let partitions =
            partitions.into_iter().take(count).map(|(size_bytes, topic, partition)| PartitionDiskUse {
                topic: name(topic),
                partition,
                is_in_trash: topic.deleted_at_ms.is_some(),
                size_bytes,
            });
        DiskUse {
            broker,
            total_bytes: measured.total_bytes,
            free_bytes: measured.free_bytes,
            reserve_bytes: measured.reserve_bytes,
            ballast_bytes: measured.ballast_bytes,
            log_bytes: measured.log_bytes.values().sum(),
            is_full: measured.is_full,
            topics: topics.collect(),
            partitions: partitions.collect(),
        }
    }
}
