//! The call of ClusterService that describes the brokers' disks.

use super::cluster::broker_id;
use super::describe::{self, signed};
use crate::status::{invalid, status};
use crate::transport::calls::Call;
use mq_broker::{DiskUse, PartitionDiskUse, TopicDiskUse};
use mq_proto::v1;
use tonic::{Request, Status};

/// How many topics and partitions of each broker are named.
const LARGEST_DEFAULT_COUNT: usize = 10;
const LARGEST_MAX_COUNT: usize = 100;

pub(super) async fn describe(
    request: Request<v1::DescribeDisksRequest>,
) -> Result<v1::DescribeDisksResponse, Status> {
    let broker = Call::of(request.extensions()).broker;
    let v1::DescribeDisksRequest { broker_id: id, largest_count } = request.into_inner();
    let named = (id != 0).then(|| broker_id(&broker, id)).transpose()?;
    let count = match usize::try_from(largest_count) {
        Ok(0) => LARGEST_DEFAULT_COUNT,
        Ok(count @ 1..=LARGEST_MAX_COUNT) => count,
        _ => {
            let problem = format!("{largest_count} is out of range; expected 1 to {LARGEST_MAX_COUNT}, or 0");
            return Err(invalid(&broker, "largest_count", problem));
        }
    };
    let answers = broker.diagnosis().disk_use(named, count).await.map_err(|error| status(&error))?;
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
