//! The requests that concern replicas: their sizes, their leaders and their moves.

use super::share_group::numbers;
use super::topics::{broker_ids, change};
use crate::brokers::node_id;
use crate::call::{Call, FoundPartition, partition_of};
use crate::refusal::{Refusal, Result, code_of, status_of};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::controller::Request;
use mq_broker::image::{Image, PartitionInfo, Topic};
use mq_broker::{MoveProgress, QuorumState, ResolvedPartition};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::alter_partition_reassignments::{
    self as alter, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use mq_kafka_wire::alter_replica_log_dirs::{
    self as log_dirs, AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use mq_kafka_wire::describe_log_dirs::{
    self as describe, DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use mq_kafka_wire::elect_leaders::{self as elect, PartitionResult, ReplicaElectionResult, TopicPartitions};
use mq_kafka_wire::list_partition_reassignments::{
    self as list, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use mq_types::BrokerId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A broker's only directory of logs, within its data directory.
const LOG_DIR: &str = "quorums";
/// The other type of election would choose a replica that lacks acknowledged records.
const PREFERRED_ELECTION: i8 = 0;

/// Describes the partitions that a request names, by topic; without `asked`, all. Topics without a result are left out.
fn describe_each<T>(
    image: &Image,
    asked: Option<impl Iterator<Item = (String, Vec<i32>)>>,
    describe: impl Fn(&PartitionInfo) -> Option<T>,
) -> impl Iterator<Item = (String, Vec<T>)> {
    let with_id = |(name, numbers): (String, Vec<i32>)| {
        let id = *image.names.get(&name)?;
        Some(numbers.into_iter().map(move |number| (id, number)))
    };
    let asked = asked.map(|asked| BTreeSet::from_iter(asked.filter_map(with_id).flatten()));
    live_topics(image).filter_map(move |topic| {
        let is_asked =
            |it: &&PartitionInfo| asked.as_ref().is_none_or(|all| all.contains(&(topic.id, it.id.0 as i32)));
        let described = Vec::from_iter(topic.partitions.iter().filter(is_asked).filter_map(&describe));
        (!described.is_empty()).then(|| (topic.name.clone(), described))
    })
}

fn live_topics(image: &Image) -> impl Iterator<Item = &Arc<Topic>> {
    image.names.values().map(|id| &image.topics[id])
}

pub(super) async fn describe_log_dirs(call: &Call, request: describe::Request) -> Result<describe::Response> {
    let sizes = call.broker.diagnosis().replica_sizes()?;
    let disks = call.broker.diagnosis().disk_use(Some(call.broker.broker_id()), 0).await?;
    let image = call.broker.permissions().kafka().cluster_image(Operation::Describe);
    let asked = request.topics.map(|all| all.into_iter().map(|it| (it.topic, it.partitions)));
    let describe = |partition: &PartitionInfo| {
        let (partition_index, partition_size) =
            (partition.id.0 as i32, *sizes.get(&partition.quorum)? as i64);
        Some(DescribeLogDirsPartition { partition_index, partition_size, ..Default::default() })
    };
    let topics = describe_each(&image, asked, describe);
    let topics = topics.map(|(name, partitions)| DescribeLogDirsTopic { name, partitions }).collect();
    let mut directory = DescribeLogDirsResult { log_dir: LOG_DIR.to_owned(), topics, ..Default::default() };
    // A disk that cannot be measured keeps the default of -1, which means unknown.
    if let Some(disk) = disks.items.first() {
        directory.total_bytes = i64::try_from(disk.total_bytes).unwrap_or(i64::MAX);
        directory.usable_bytes = i64::try_from(disk.free_bytes).unwrap_or(i64::MAX);
    }
    Ok(describe::Response { results: vec![directory], ..Default::default() })
}

/// Moves nothing. Kafka's tool prints a plan to take a reassignment back, which names the directory that replicas are in.
pub(super) async fn alter_log_dirs(call: &Call, request: log_dirs::Request) -> log_dirs::Response {
    let mut results = Vec::new();
    for directory in request.dirs {
        for asked in directory.topics {
            let topic = call.topic_to_operate(&asked.name);
            let result = |partition_index| {
                let partition = partition_of(&topic, partition_index);
                let error_code = match &partition {
                    Ok(_) if directory.path != LOG_DIR => ErrorCode::LOG_DIR_NOT_FOUND,
                    Ok(found) if call.broker.view(found.quorum).is_none() => ErrorCode::REPLICA_NOT_AVAILABLE,
                    _ => code_of(&partition),
                };
                AlterReplicaLogDirPartitionResult { partition_index, error_code }
            };
            let partitions = asked.partitions.into_iter().map(result).collect();
            results.push(AlterReplicaLogDirTopicResult { topic_name: asked.name, partitions });
        }
    }
    log_dirs::Response { results, ..Default::default() }
}

pub(super) async fn elect_leaders(call: &Call, request: elect::Request) -> Result<elect::Response> {
    call.broker.refuse_early(Operation::Alter, ResourceType::Cluster, "")?;
    let is_of_all = request.topic_partitions.is_none();
    let asked = request.topic_partitions.unwrap_or_else(|| {
        let all =
            |topic: &Arc<Topic>| TopicPartitions { topic: topic.name.clone(), partitions: numbers(topic) };
        live_topics(&call.broker.permissions().kafka().cluster_image(Operation::Alter)).map(all).collect()
    });
    let mut replica_election_results = Vec::new();
    for asked in asked {
        let (topic, mut partition_result) = (call.topic_to_operate(&asked.topic), Vec::new());
        for partition_id in asked.partitions {
            let elected = elect(call, partition_of(&topic, partition_id), request.election_type).await;
            let (error_code, error_message) = status_of(&elected);
            if !is_of_all || error_code != ErrorCode::ELECTION_NOT_NEEDED {
                partition_result.push(PartitionResult { partition_id, error_code, error_message });
            }
        }
        replica_election_results.push(ReplicaElectionResult { topic: asked.topic, partition_result });
    }
    Ok(elect::Response { replica_election_results, ..Default::default() })
}

async fn elect(call: &Call, partition: FoundPartition, election_type: i8) -> Result<()> {
    let partition = partition?;
    let info = &partition.topic.partitions[partition.partition as usize];
    let preferred = info.assignment.brokers().first().copied();
    match call.broker.diagnosis().survey_leaders(vec![partition.quorum]).await.partition(info).leader {
        Some(leader) if Some(leader) == preferred || election_type != PREFERRED_ELECTION => {
            return Err(Refusal::new(ErrorCode::ELECTION_NOT_NEEDED, format!("broker {leader} leads")));
        }
        None if election_type != PREFERRED_ELECTION => {
            let message = "a replica that may lack acknowledged records is never elected; see `mqd recover`";
            return Err(Refusal::new(ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, message));
        }
        _ => {}
    }
    let moved = call.broker.operations().transfer_leader(&partition, preferred, false).await;
    moved.map(drop).map_err(|error| Refusal::new(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE, error))
}

pub(super) async fn alter_reassignments(call: &Call, request: alter::Request) -> alter::Response {
    let (allow_replication_factor_change, mut responses) =
        (request.allow_replication_factor_change, Vec::new());
    for asked in request.topics {
        let (topic, mut partitions) = (call.topic_to_operate(&asked.name), Vec::new());
        for alter::ReassignablePartition { partition_index, replicas } in asked.partitions {
            let partition = partition_of(&topic, partition_index);
            let moved = reassign(call, partition, replicas, allow_replication_factor_change).await;
            let (error_code, error_message) = status_of(&moved);
            partitions.push(ReassignablePartitionResponse { partition_index, error_code, error_message });
        }
        responses.push(ReassignableTopicResponse { name: asked.name, partitions });
    }
    alter::Response { responses, allow_replication_factor_change, ..Default::default() }
}

/// Without `replicas`, takes a move back.
async fn reassign(
    call: &Call,
    partition: FoundPartition,
    replicas: Option<Vec<i32>>,
    may_change_count: bool,
) -> Result<()> {
    let ResolvedPartition { topic, partition, quorum } = partition?;
    let info = &topic.partitions[partition as usize];
    let brokers: Vec<BrokerId> = match replicas {
        Some(ids) if !may_change_count && ids.len() != info.assignment.replicas.len() => {
            let message =
                format!("the partition has {} replicas, not {}", info.assignment.replicas.len(), ids.len());
            return Err(Refusal::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
        }
        Some(ids) => broker_ids(&ids),
        None => brokers_before_move(&call.broker.diagnosis().survey(vec![quorum]).await.partition(info))?,
    };
    let request =
        Request::ReassignPartition { topic: topic.name.clone(), partition, brokers, validate_only: false };
    change(call, request).await.map(drop)
}

/// The old replicas vote until all new ones do. After that the move has ended, even if the metadata still lists both.
/// Their order is not stored, so the leader comes first: it then need not change.
fn brokers_before_move(state: &QuorumState<'_>) -> Result<Vec<BrokerId>> {
    if state.replicas.iter().all(|replica| replica.is_voter != replica.is_removing) {
        return Err(Refusal::new(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS, "the partition is not moving"));
    }
    let voters = state.replicas.iter().filter(|replica| replica.is_voter);
    let mut brokers = Vec::from_iter(voters.map(|replica| replica.id.broker()));
    brokers.sort_by_key(|broker| Some(*broker) != state.leader);
    Ok(brokers)
}

pub(super) async fn list_reassignments(call: &Call, request: list::Request) -> Result<list::Response> {
    let image = call.broker.permissions().kafka().cluster_image(Operation::Describe);
    let survey = call.broker.diagnosis().survey_topics(&image).await?;
    let asked = request.topics.map(|all| all.into_iter().map(|it| (it.name, it.partition_indexes)));
    let describe = |partition: &PartitionInfo| {
        let MoveProgress { from, to, .. } = survey.partition(partition).moving()?;
        let only_in = |these: &[BrokerId], others: &[BrokerId]| {
            these.iter().filter(|broker| !others.contains(broker)).copied().map(node_id).collect()
        };
        Some(OngoingPartitionReassignment {
            partition_index: partition.id.0 as i32,
            replicas: partition.assignment.ids().map(|replica| node_id(replica.broker())).collect(),
            adding_replicas: only_in(&to, &from),
            removing_replicas: only_in(&from, &to),
        })
    };
    let topics = describe_each(&image, asked, describe);
    let topics = topics.map(|(name, partitions)| OngoingTopicReassignment { name, partitions }).collect();
    Ok(list::Response { topics, ..Default::default() })
}

#[cfg(test)]
mod tests;
