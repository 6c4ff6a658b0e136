//! What operators ask about producers and their transactions: DescribeProducers, DescribeTransactions, ListTransactions
//! and WriteTxnMarkers.

use super::transactions::producer;
use crate::brokers::Brokers;
use crate::call::{Call, for_groups, partition_of};
use crate::refusal::{Refusal, Result, code_of, status_of};
use mq_broker::groups::{TransactionDescription, TransactionInfo, TransactionPhase};
use mq_kafka_wire::describe_producers::{self, PartitionResponse, ProducerState, TopicResponse};
use mq_kafka_wire::describe_transactions::{self, TopicData};
use mq_kafka_wire::write_txn_markers::{
    self, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use mq_kafka_wire::{ErrorCode, Uuid, list_transactions};
use mq_types::Offset;
use regex::bytes::Regex;

/// How many producers, or partitions of transactions, a response may have before the rest of its request is refused.
const ITEMS_MAX_COUNT: usize = 1 << 17;
/// How large a pattern of transactional ids may be, as text and compiled.
const PATTERN_BYTES_MAX: usize = 4 << 10;
/// Kafka's names of states. mq never has the last two.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

fn state(info: &TransactionInfo) -> &'static str {
    // The last decision may be that of a producer which was replaced since.
    let last = info
        .marker
        .filter(|last| info.phase() == TransactionPhase::Ending || last.producer.id == info.producer.id);
    match (info.phase(), last.map(|last| last.is_commit)) {
        (TransactionPhase::Open, _) => "Ongoing",
        (_, None) => "Empty",
        (TransactionPhase::Ending, Some(true)) => "PrepareCommit",
        (TransactionPhase::Ending, Some(false)) => "PrepareAbort",
        (TransactionPhase::Idle, Some(true)) => "CompleteCommit",
        (TransactionPhase::Idle, Some(false)) => "CompleteAbort",
    }
}

/// When the transaction has begun, unless it has ended.
fn began_at_ms(info: &TransactionInfo) -> Option<i64> {
    (info.phase() != TransactionPhase::Idle).then_some(info.began_at_ms)
}

fn check_room(items_count: usize) -> Result<()> {
    let full = || Refusal::new(ErrorCode::INVALID_REQUEST, "the response is too large; ask for less at once");
    (items_count < ITEMS_MAX_COUNT).then_some(()).ok_or_else(full)
}

pub(super) async fn describe_producers(
    call: &Call,
    request: describe_producers::Request,
) -> describe_producers::Response {
    let (mut topics, mut items_count) = (Vec::new(), 0);
    for asked in request.topics {
        let (topic, mut partitions) = (call.topic(&asked.name), Vec::new());
        for partition_index in asked.partition_indexes {
            let found = async {
                check_room(items_count)?;
                call.reserve_gathered(ErrorCode::REQUEST_TIMED_OUT)?;
                let partition = partition_of(&topic, partition_index)?;
                Ok(call.broker.transactions().describe_producers(&partition).await?)
            };
            let found = found.await;
            let (error_code, error_message) = status_of(&found);
            let active_producers = Vec::from_iter(found.into_iter().flatten().map(|it| ProducerState {
                producer_id: it.id,
                producer_epoch: it.epoch.into(),
                last_sequence: it.last_sequence.unwrap_or(-1),
                last_timestamp: it.appended_at_ms,
                coordinator_epoch: 0,
                current_txn_start_offset: it.open_from.map_or(-1, Offset::as_i64),
            }));
            items_count += active_producers.len();
            call.add_gathered(size_of_val(active_producers.as_slice()));
            partitions.push(PartitionResponse {
                partition_index,
                error_code,
                error_message,
                active_producers,
            });
        }
        topics.push(TopicResponse { name: asked.name, partitions });
    }
    describe_producers::Response { topics, throttle_time_ms: 0 }
}

pub(super) async fn describe_transactions(
    call: &Call,
    request: describe_transactions::Request,
) -> describe_transactions::Response {
    let (mut transaction_states, mut items_count) = (Vec::new(), 0);
    for transactional_id in request.transactional_ids {
        let found = async {
            check_room(items_count)?;
            call.reserve_gathered(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
            let found = call.broker.transactions().describe(&transactional_id).await.map_err(for_groups)?;
            found.ok_or_else(|| {
                Refusal::new(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND, "there is no such transactional id")
            })
        };
        let found = found.await;
        let (error_code, TransactionDescription { info, partitions, .. }) =
            (code_of(&found), found.unwrap_or_default());
        items_count += partitions.len();
        call.add_gathered(size_of_val(partitions.as_slice()));
        let topics = partitions.chunk_by(|one, next| one.topic() == next.topic()).filter_map(|keys| {
            let topic = call.topic_by("", Uuid(keys[0].topic().0)).ok()?.name.clone();
            Some(TopicData { topic, partitions: keys.iter().map(|key| key.partition().0 as i32).collect() })
        });
        transaction_states.push(describe_transactions::TransactionState {
            error_code,
            transactional_id,
            transaction_state: state(&info).to_owned(),
            transaction_timeout_ms: info.timeout_ms,
            transaction_start_time_ms: began_at_ms(&info).unwrap_or(-1),
            producer_id: info.producer.id,
            producer_epoch: info.producer.epoch as i16,
            topics: topics.collect(),
        });
    }
    describe_transactions::Response { transaction_states, throttle_time_ms: 0 }
}

/// A pattern that must match a whole id.
fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(regex::Error::CompiledTooBig(PATTERN_BYTES_MAX));
    }
    mq_broker::pattern::compile_filter(pattern)
}

pub(super) async fn list_transactions(
    call: &Call,
    request: list_transactions::Request,
) -> Result<list_transactions::Response> {
    let list_transactions::Request { state_filters, mut producer_id_filters, duration_filter, .. } = request;
    let pattern =
        request.transactional_id_pattern.filter(|it| !it.is_empty()).map(|it| compile(&it)).transpose();
    let pattern = pattern.map_err(|error| Refusal::new(ErrorCode::INVALID_REGULAR_EXPRESSION, error))?;
    let is_any_state = state_filters.is_empty();
    let (mut states, unknown_state_filters): (Vec<_>, Vec<_>) =
        state_filters.into_iter().partition(|name| STATES.contains(&name.as_str()));
    states.sort_unstable();
    producer_id_filters.sort_unstable();
    let now_ms = mq_broker::wall_ms();
    let brokers = Brokers::of(call, &call.broker.image());
    let is_wanted = |TransactionDescription { id, info, .. }: &TransactionDescription| {
        let open_ms = began_at_ms(info).map(|at_ms| now_ms.saturating_sub(at_ms));
        brokers.lists_group(id)
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id.as_bytes()))
            && (is_any_state || states.binary_search_by(|name| name.as_str().cmp(state(info))).is_ok())
            && (producer_id_filters.is_empty()
                || producer_id_filters.binary_search(&info.producer.id).is_ok())
            && (duration_filter < 0 || open_ms > Some(duration_filter))
    };
    let listed = call.broker.transactions().list_after("", usize::MAX, is_wanted).await.map_err(for_groups);
    let error_code = code_of(&listed);
    let listed = listed.into_iter().flatten().map(|it| list_transactions::TransactionState {
        transactional_id: it.id,
        producer_id: it.info.producer.id,
        transaction_state: state(&it.info).to_owned(),
    });
    let transaction_states = listed.collect();
    Ok(list_transactions::Response {
        error_code,
        unknown_state_filters,
        transaction_states,
        throttle_time_ms: 0,
    })
}

pub(super) async fn write_markers(
    call: &Call,
    request: write_txn_markers::Request,
) -> write_txn_markers::Response {
    let mut markers = Vec::new();
    for marker in request.markers {
        let (of, mut topics) = (producer(marker.producer_id, marker.producer_epoch), Vec::new());
        for asked in marker.topics {
            let (topic, mut partitions) = (call.topic_to_operate(&asked.name), Vec::new());
            for partition_index in asked.partition_indexes {
                let written = async {
                    if marker.transaction_result {
                        return Err(Refusal::new(ErrorCode::INVALID_REQUEST, "only a producer can commit"));
                    }
                    let partition = partition_of(&topic, partition_index)?;
                    Ok(call.broker.transactions().abort_in(&partition, of).await?)
                };
                let error_code = code_of(&written.await);
                partitions.push(WritableTxnMarkerPartitionResult { partition_index, error_code });
            }
            topics.push(WritableTxnMarkerTopicResult { name: asked.name, partitions });
        }
        markers.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics });
    }
    write_txn_markers::Response { markers }
}
