//! Converts topics, partitions, moves and findings into the messages that describe them.

use super::convert::{from_ms, topic_id_bytes, topic_partition};
use mq_broker::image::{PartitionInfo, Topic};
use mq_broker::{BrokerSession, Finding, MoveProgress, QuorumState, ReplicaState, Severity, Survey};
use mq_proto::v1;
use mq_types::{BrokerId, QuorumId};
use std::collections::BTreeMap;

/// A topic with its partitions as their leaders see them now.
pub(super) async fn surveyed_topic(broker: &BrokerSession, described: &Topic) -> v1::Topic {
    topic(&broker.diagnosis().survey_promptly(quorums(described).collect()).await, described)
}

pub(super) fn unanswered(reasons: BTreeMap<BrokerId, String>) -> Vec<v1::UnansweredBroker> {
    let named = |(broker, reason)| v1::UnansweredBroker { broker_id: broker_id(broker), reason };
    reasons.into_iter().map(named).collect()
}

pub(super) fn quorums(topic: &Topic) -> impl Iterator<Item = QuorumId> {
    topic.partitions.iter().map(|partition| partition.quorum)
}

pub(super) fn topic(survey: &Survey, topic: &Topic) -> v1::Topic {
    let partitions = topic.partitions.iter().map(|info| partition(info, &survey.partition(info)));
    v1::Topic { partitions: partitions.collect(), ..topic_without_partitions(topic) }
}

pub(super) fn topic_without_partitions(topic: &Topic) -> v1::Topic {
    v1::Topic {
        name: topic.name.clone(),
        topic_id: topic_id_bytes(topic.id),
        partition_count: topic.partitions.len() as i32,
        replication_factor: topic.replication_factor as i32,
        configs: topic.configs.clone(),
        partitions: Vec::new(),
        deleted_at: topic.deleted_at_ms.map(from_ms),
        size_bytes: None,
        record_count: None,
    }
}

fn partition(info: &PartitionInfo, state: &QuorumState<'_>) -> v1::Partition {
    let replica = |replica: &ReplicaState<'_>| v1::Replica {
        broker_id: broker_id(replica.id.broker()),
        voter: replica.is_voter,
        in_sync: replica.is_in_sync,
        lag_entries: replica.lag_entries.map_or(-1, signed),
        removing: replica.is_removing,
        keeps_up: replica.keeps_up,
    };
    v1::Partition {
        id: info.id.0 as i32,
        leader_id: state.leader.map_or(0, broker_id),
        leader_epoch: i32::try_from(state.term.0).unwrap_or(i32::MAX),
        replicas: state.replicas.iter().map(replica).collect(),
    }
}

pub(super) fn partition_status(
    topic: &Topic,
    info: &PartitionInfo,
    state: &QuorumState<'_>,
) -> v1::PartitionStatus {
    let named = topic_partition(topic, info.id.0);
    v1::PartitionStatus {
        moving: state.moving().map(|progress| partition_move(named.clone(), progress)),
        topic_partition: Some(named),
        partition: Some(partition(info, state)),
        log_start_offset: state.leader_view.map_or(-1, |view| view.log_start.as_i64()),
        high_watermark: state.leader_view.map_or(-1, |view| view.high_watermark.as_i64()),
        size_bytes: state.leader_view.map_or(-1, |view| signed(view.size_bytes)),
        under_replicated: state.is_under_replicated,
    }
}

pub(super) fn partition_move(named: v1::TopicPartition, progress: MoveProgress) -> v1::PartitionMove {
    v1::PartitionMove {
        topic_partition: Some(named),
        from_broker_ids: progress.from.into_iter().map(broker_id).collect(),
        to_broker_ids: progress.to.into_iter().map(broker_id).collect(),
        bytes_total: signed(progress.total_bytes),
        bytes_done: signed(progress.done_bytes),
    }
}

pub(crate) fn findings(findings: Vec<Finding>) -> Vec<v1::HealthFinding> {
    let finding = |Finding { code, subject, message, severity, since_ms }| {
        let severity = match severity {
            Severity::Info => v1::Severity::Info,
            Severity::Warning => v1::Severity::Warning,
            Severity::Error => v1::Severity::Error,
        };
        v1::HealthFinding { code, subject, message, severity: severity.into(), since: since_ms.map(from_ms) }
    };
    findings.into_iter().map(finding).collect()
}

pub(super) fn broker_id(id: BrokerId) -> i32 {
    id.0 as i32
}

pub(super) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
