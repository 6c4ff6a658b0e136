//! The requests that find offsets in partitions: ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use crate::call::{Call, FoundPartition, isolation, partition_of};
use crate::refusal::{Refusal, Result, code_of};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::config::TopicConfig;
use mq_broker::{BrokerSession, FoundRecord, OffsetSpec, ResolvedPartition};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::delete_records::{self as delete, DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use mq_kafka_wire::list_offsets::{self, ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use mq_kafka_wire::offset_for_leader_epoch::{self as epochs, EpochEndOffset, OffsetForLeaderTopicResult};
use mq_types::{Offset, Term};
use std::time::Duration;
use tokio::time::Instant;

/// How long a request waits for the leaders of all its partitions together.
const LEADERS_WAIT: Duration = Duration::from_secs(2);

/// After this time, ListOffsets answers with what it has found. Its client asks again for the rest.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(10);

// What a negative timestamp asks for. Any other finds nothing.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const HIGHEST_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A leader epoch is a term, of which batches store the lower 32 bits too.
pub(super) fn leader_epoch(term: Term) -> i32 {
    term.0 as i32
}

/// Fences a request whose `current_leader_epoch` is older than the partition's term (KIP-320). A consumer that received
/// newer records under its old epoch would mistake the end of that epoch for a truncation, and rewind.
///
/// A newer epoch is accepted. Only committed records are served, and a client that remembers the epoch of a deleted topic
/// of the same name would otherwise be refused for ever. No leader has epoch 0, so it means "unknown", as -1 does.
pub(super) fn check_epoch(current_leader_epoch: i32, term: Term) -> Result<()> {
    if (1..leader_epoch(term)).contains(&current_leader_epoch) {
        let message =
            format!("leader epoch {current_leader_epoch} is older than {term}; refresh the metadata");
        return Err(Refusal::new(ErrorCode::FENCED_LEADER_EPOCH, message));
    }
    Ok(())
}

/// Applies [`check_epoch`] to the term that the partition's leader reports.
pub(super) async fn check_epoch_at_leader(
    broker: &BrokerSession,
    partition: &ResolvedPartition,
    current_leader_epoch: i32,
) -> Result<()> {
    if current_leader_epoch <= 0 {
        return Ok(());
    }
    check_epoch(current_leader_epoch, broker.bounds(partition).await?.term)
}

pub(super) async fn list_offsets(call: &Call, request: list_offsets::Request) -> list_offsets::Response {
    let broker = call.broker.waiting_for_leaders(LEADERS_WAIT).reading(isolation(request.isolation_level));
    let (deadline, mut topics) = (Instant::now() + SEARCH_TIME_MAX, Vec::new());
    for asked in request.topics {
        let (topic, mut partitions) = (call.topic(&asked.name), Vec::new());
        for asked in asked.partitions {
            let found = match Instant::now() < deadline {
                true => find(&broker, partition_of(&topic, asked.partition_index), &asked).await,
                false => Err(Refusal::new(ErrorCode::LEADER_NOT_AVAILABLE, "the request has taken too long")),
            };
            let (partition_index, error_code) = (asked.partition_index, code_of(&found));
            let found = found.ok().flatten();
            partitions.push(ListOffsetsPartitionResponse {
                partition_index,
                error_code,
                timestamp: found.map_or(-1, |found| found.timestamp_ms),
                offset: found.map_or(-1, |found| found.offset.as_i64()),
                leader_epoch: found.map_or(-1, |found| found.leader_epoch),
            });
        }
        topics.push(ListOffsetsTopicResponse { name: asked.name, partitions });
    }
    list_offsets::Response { topics, ..Default::default() }
}

async fn find(
    broker: &BrokerSession,
    partition: FoundPartition,
    asked: &list_offsets::ListOffsetsPartition,
) -> Result<Option<FoundRecord>> {
    let partition = partition?;
    check_epoch_at_leader(broker, &partition, asked.current_leader_epoch).await?;

    let timestamp = asked.timestamp;
    let spec = match timestamp {
        LATEST => OffsetSpec::Latest,
        EARLIEST => OffsetSpec::Earliest,
        EARLIEST_LOCAL => match broker.tier_ends(&partition)? {
            (Offset(0), _) => OffsetSpec::Earliest,
            (evicted_below, _) => OffsetSpec::Offset(evicted_below.as_i64()),
        },
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
            let offset = broker
                .tier_ends(&partition)?
                .1
                .map(|end| Offset(end.0 - u64::from(timestamp == LATEST_TIERED)));
            return Ok(offset.map(|offset| FoundRecord { offset, timestamp_ms: -1, leader_epoch: -1 }));
        }
        HIGHEST_TIMESTAMP => return Ok(broker.find_highest_timestamp(&partition).await?),
        0.. => return Ok(broker.find_timestamp(&partition, timestamp).await?),
        _ => return Ok(None),
    };
    let found = broker.find_offset(&partition, spec).await?;
    Ok(Some(FoundRecord { offset: found.offset, timestamp_ms: -1, leader_epoch: leader_epoch(found.term) }))
}

/// After a change of leaders, consumers ask this to learn whether records that they have read are gone. That happens
/// only if an operator has given records up.
pub(super) async fn offset_for_leader_epoch(call: &Call, request: epochs::Request) -> epochs::Response {
    let (broker, mut topics) = (call.broker.waiting_for_leaders(LEADERS_WAIT), Vec::new());
    for asked in request.topics {
        let (topic, mut partitions) = (call.topic(&asked.topic), Vec::new());
        for asked in asked.partitions {
            let end = end_of_epoch(&broker, partition_of(&topic, asked.partition), &asked).await;
            partitions.push(EpochEndOffset {
                error_code: code_of(&end),
                partition: asked.partition,
                leader_epoch: if end.as_ref().is_ok_and(|end| *end >= 0) { asked.leader_epoch } else { -1 },
                end_offset: end.unwrap_or(-1),
            });
        }
        topics.push(OffsetForLeaderTopicResult { topic: asked.topic, partitions });
    }
    epochs::Response { topics, ..Default::default() }
}

/// The first offset of a later epoch, or the end of the log. -1: the epoch is yet to come, so it is that of an earlier
/// topic of this name; told the end of the log, the consumer would skip all before it.
async fn end_of_epoch(
    broker: &BrokerSession,
    partition: FoundPartition,
    asked: &epochs::OffsetForLeaderPartition,
) -> Result<i64> {
    let partition = partition?;
    let end = broker.find_offset(&partition, OffsetSpec::Latest).await?;
    check_epoch(asked.current_leader_epoch, end.term)?;

    let epoch = asked.leader_epoch;
    let (mut low, mut high) = (end.log_start.0 as i64, end.high_watermark.0 as i64);
    if leader_epoch(end.term) <= epoch {
        return Ok(if leader_epoch(end.term) == epoch { high } else { -1 });
    }
    low = low.max(broker.inherited_end(&partition).as_i64().min(high));
    // From the end, in growing steps: a consumer of the newest records must not depend on the store.
    let mut step = 1_i64;
    while low < high {
        let middle = low.midpoint(high).max(high - step);
        step = step.saturating_mul(2);
        match broker.find_offset(&partition, OffsetSpec::Offset(middle)).await {
            Ok(found) if leader_epoch(found.term) > epoch => high = middle,
            Err(error) if error.reason() != mq_types::ErrorReason::OffsetOutOfRange => {
                return Err(error.into());
            }
            Ok(_) | Err(_) => low = middle + 1, // or trimmed meanwhile
        }
    }
    Ok(low)
}

pub(super) async fn delete_records(call: &Call, request: delete::Request) -> delete::Response {
    let (broker, mut topics) = (call.broker.waiting_for_leaders(LEADERS_WAIT), Vec::new());
    for asked in request.topics {
        let (topic, mut partitions) = (call.topic(&asked.name), Vec::new());
        for asked in asked.partitions {
            let before =
                if asked.offset == LATEST { OffsetSpec::Latest } else { OffsetSpec::Offset(asked.offset) };
            let log_start = delete(&broker, partition_of(&topic, asked.partition_index), before).await;
            partitions.push(DeleteRecordsPartitionResult {
                partition_index: asked.partition_index,
                error_code: code_of(&log_start),
                low_watermark: log_start.unwrap_or(-1),
            });
        }
        topics.push(DeleteRecordsTopicResult { name: asked.name, partitions });
    }
    delete::Response { topics, ..Default::default() }
}

async fn delete(broker: &BrokerSession, partition: FoundPartition, before: OffsetSpec) -> Result<i64> {
    let partition = partition?;
    broker.refuse_early(Operation::Delete, ResourceType::Topic, &partition.topic.name)?;
    if TopicConfig::is_only_compacted(&partition.topic) {
        let message =
            "the topic is only compacted, so its records are state; `mqctl topic trim` deletes them";
        return Err(Refusal::new(ErrorCode::POLICY_VIOLATION, message));
    }
    let log_start = broker.bounds(&partition).await?.log_start.0 as i64;
    // Kafka Streams asks again for what is deleted already, and Kafka calls that a success.
    let before = match before {
        OffsetSpec::Offset(offset) if (0..log_start).contains(&offset) => OffsetSpec::Earliest,
        other => other,
    };
    Ok(broker.delete_records(&partition, before, false).await?.0 as i64)
}
