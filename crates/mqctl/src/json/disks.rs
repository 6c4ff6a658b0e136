//! The JSON of `cluster disks`.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

use mq_client::v1;
use serde::Serialize;

use super::Unanswered;

/// `cluster disks`.
#[derive(Debug, Serialize)]
pub struct Disks {
    pub disks: Vec<Disk>,
    pub unanswered: Vec<Unanswered>,
}

/// The file system of a broker's data directory. The lists begin with the largest.
#[derive(Debug, Serialize)]
pub struct Disk {
    pub broker_id: i32,
    pub total_bytes: i64,
    pub free_bytes: i64,
    pub reserve_bytes: i64,
    pub ballast_bytes: i64,
    pub log_bytes: i64,
    /// Whether the broker refuses records for lack of space.
    pub full: bool,
    pub topics: Vec<TopicUse>,
    pub partitions: Vec<PartitionUse>,
}

/// The replicas of a topic on one broker.
#[derive(Debug, Serialize)]
pub struct TopicUse {
    pub topic: String,
    pub in_trash: bool,
    pub replica_count: i32,
    pub size_bytes: i64,
}

/// The replica of a partition on one broker.
#[derive(Debug, Serialize)]
pub struct PartitionUse {
    pub topic: String,
    pub partition: i32,
    pub in_trash: bool,
    pub size_bytes: i64,
}

impl From<v1::DescribeDisksResponse> for Disks {
    fn from(response: v1::DescribeDisksResponse) -> Disks {
        Disks {
            disks: response.disks.into_iter().map(Disk::from).collect(),
            unanswered: response.unanswered.into_iter().map(Unanswered::from).collect(),
        }
    }
}

impl From<v1::BrokerDisk> for Disk {
    fn from(disk: v1::BrokerDisk) -> Disk {
        let topic = |v1::TopicDiskUse { topic, in_trash, replica_count, size_bytes }| TopicUse {
            topic,
            in_trash,
            replica_count,
            size_bytes,
        };
        let partition = |v1::PartitionDiskUse { topic, partition, in_trash, size_bytes }| PartitionUse {
            topic,
            partition,
            in_trash,
            size_bytes,
        };
        Disk {
            broker_id: disk.broker_id,
            total_bytes: disk.total_bytes,
            free_bytes: disk.free_bytes,
            reserve_bytes: disk.reserve_bytes,
            ballast_bytes: disk.ballast_bytes,
            log_bytes: disk.log_bytes,
            full: disk.full,
            topics: disk.topics.into_iter().map(topic).collect(),
            partitions: disk.partitions.into_iter().map(partition).collect(),
        }
    }
}
