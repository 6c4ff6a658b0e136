//! DescribeQuorum: the controller, as Kafka's tools see their metadata log. Its offsets are the indexes of Raft entries.

use super::offsets::leader_epoch;
use crate::brokers::node_id;
use crate::call::Call;
use crate::refusal::{Refusal, Result};
use mq_broker::access::{Operation, ResourceType};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::describe_quorum::{PartitionState, ReplicaState, Request, Response, TopicState};

/// The name of Kafka's metadata log, which has one partition.
pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) async fn describe_quorum(call: &Call, request: Request) -> Result<Response> {
    let is_of_metadata = matches!(&request.topics[..], [topic] if topic.topic_name == METADATA_TOPIC
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0));
    if !is_of_metadata {
        call.broker.refuse_early(Operation::Describe, ResourceType::Cluster, "")?;
        return Err(Refusal::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "expected the metadata log"));
    }
    let survey = call.broker.diagnosis().survey_controller().await?;
    let (state, now_ms) = (survey.controller(), mq_broker::wall_ms());
    let high_watermark = call.broker.revision().next().0 as i64;
    let describe = |replica: &mq_broker::ReplicaState<'_>| ReplicaState {
        replica_id: node_id(replica.id.broker()),
        log_end_offset: replica.lag_entries.map_or(-1, |lag| (high_watermark - lag as i64).max(0)),
        last_fetch_timestamp: if replica.keeps_up { now_ms } else { -1 },
        last_caught_up_timestamp: if replica.keeps_up {
            now_ms
        } else {
            replica.behind_since_ms.unwrap_or(-1)
        },
    };
    let partition = match state.leader.filter(|_| state.leader_view.is_some()) {
        Some(leader) => PartitionState {
            leader_id: node_id(leader),
            leader_epoch: leader_epoch(state.term),
            high_watermark,
            current_voters: state.replicas.iter().filter(|replica| replica.is_voter).map(describe).collect(),
            observers: state.replicas.iter().filter(|replica| !replica.is_voter).map(describe).collect(),
            ..Default::default()
        },
        None => PartitionState { error_code: ErrorCode::NOT_LEADER_OR_FOLLOWER, ..Default::default() },
    };
    let topic = TopicState { topic_name: METADATA_TOPIC.to_owned(), partitions: vec![partition] };
    Ok(Response { error_code: ErrorCode::NONE, topics: vec![topic] })
}
