//! The call of ClusterService that describes the brokers' disks.

use super::admin::count_up_to;
use super::cluster::optional_broker_id;
use super::describe::{self, signed};
use crate::call::Call;
use crate::status::{Answer, counted};
use mq_broker::{DiskUse, PartitionDiskUse, TopicDiskUse};
use mq_proto::v1;

/// How many topics and partitions of each broker are named.
const LARGEST_DEFAULT_COUNT: usize = 10;
const LARGEST_MAX_COUNT: usize = 100;

pub(super) async fn describe_disks(
    call: &Call,
    request: v1::DescribeDisksRequest,
) -> Answer<v1::DescribeDisksResponse> {
    let named = optional_broker_id(request.broker_id)?;
    let count = count_up_to("largest_count", request.largest_count, LARGEST_MAX_COUNT)?;
    let count = count.unwrap_or(LARGEST_DEFAULT_COUNT);
    let answers = call.broker.diagnosis().disk_use(named, count).await.map_err(counted)?;
    Ok(v1::DescribeDisksResponse {
        disks: answers.items.into_iter().map(disk).collect(),
        unanswered: describe::unanswered(answers.unanswered),
    })
}

fn disk(disk: DiskUse) -> v1::BrokerDisk {
    let topic = |used: TopicDiskUse| v1::TopicDiskUse {
        topic: used.topic,
        in_trash: used.is_in_trash,
        replica_count: used.replica_count as i32,
        size_bytes: signed(used.size_bytes),
    };
    let partition = |used: PartitionDiskUse| v1::PartitionDiskUse {
        topic: used.topic,
        partition: used.partition as i32,
        in_trash: used.is_in_trash,
        size_bytes: signed(used.size_bytes),
    };
    v1::BrokerDisk {
        broker_id: describe::broker_id(disk.broker),
        total_bytes: signed(disk.total_bytes),
        free_bytes: signed(disk.free_bytes),
        reserve_bytes: signed(disk.reserve_bytes),
        ballast_bytes: signed(disk.ballast_bytes),
        log_bytes: signed(disk.log_bytes),
        full: disk.is_full,
        topics: disk.topics.into_iter().map(topic).collect(),
        partitions: disk.partitions.into_iter().map(partition).collect(),
    }
}
