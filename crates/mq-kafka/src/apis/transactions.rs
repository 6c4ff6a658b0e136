//! The requests of transactional producers: InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn.
//!
//! With KIP-98 a client adds partitions and groups before it writes to them. With KIP-890 the write adds them, and each
//! end raises the epoch. The version of each request says which one the client follows.

use super::commits::{Named, commit_of};
use crate::call::{Call, for_groups, partition_of};
use crate::refusal::{Refusal, Result, code_of};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::api::Error;
use mq_broker::groups::{Enlist, Participants, PartitionOffset, Producer, TopicPartition};
use mq_kafka_wire::add_partitions_to_txn::{
    self, AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use mq_kafka_wire::offset_commit::OffsetCommitRequestPartition;
use mq_kafka_wire::txn_offset_commit::{self, TxnOffsetCommitResponseTopic};
use mq_kafka_wire::{ErrorCode, Uuid, add_offsets_to_txn, end_txn, init_producer_id};
use mq_types::ErrorReason;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;

/// The first version of TxnOffsetCommit and EndTxn that follows KIP-890.
const KIP_890_VERSION: i16 = 5;

pub(super) fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id, epoch: epoch.into() }
}

/// A coordinator's error. Versions before `fenced_version` do not know PRODUCER_FENCED.
fn refusal(call: &Call, fenced_version: i16, error: Error) -> Refusal {
    let code = match error.reason() {
        ErrorReason::FencedEpoch if call.header.version >= fenced_version => ErrorCode::PRODUCER_FENCED,
        ErrorReason::FencedEpoch => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorReason::UnknownProducer => ErrorCode::INVALID_PRODUCER_ID_MAPPING,
        // TxnOffsetCommit has no such code before KIP-890.
        ErrorReason::Overloaded if call.header.key != txn_offset_commit::KEY => {
            ErrorCode::CONCURRENT_TRANSACTIONS
        }
        _ => return for_groups(error),
    };
    Refusal::new(code, error)
}

/// Gives up a call of a coordinator that still waits when its client has closed the connection. The client sends it again
/// through another broker. Arriving after that, it would fence the producer, or meet its next transaction.
async fn unless_closed<T>(call: &Call, calling: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let (client, mut calling) = (&call.client, pin!(calling));
    poll_fn(|context| {
        if client.is_closing.load(Ordering::Relaxed) && !client.server.stopping.is_cancelled() {
            return Poll::Ready(Err(Error::OutcomeUnknown { why: "the client has closed the connection" }));
        }
        calling.as_mut().poll(context)
    })
    .await
}

/// A producer that asks again, to get a higher epoch, gets a new id.
pub(super) async fn init_producer_id(
    call: &Call,
    request: init_producer_id::Request,
) -> init_producer_id::Response {
    let current = (request.producer_id >= 0).then(|| producer(request.producer_id, request.producer_epoch));
    let given = match request.transactional_id {
        Some(id) => {
            let given = call.broker.transactions().init(&id, request.transaction_timeout_ms, current);
            unless_closed(call, given).await.map_err(|error| refusal(call, 4, error))
        }
        None => call.broker.new_producer_id().await.map(|id| producer(id, 0)).map_err(|error| {
            Refusal::from(error)
                .replacing(ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
        }),
    };
    let (error_code, Producer { id, epoch }) = (code_of(&given), given.unwrap_or(producer(-1, -1)));
    init_producer_id::Response {
        error_code,
        producer_id: id,
        producer_epoch: epoch as i16,
        throttle_time_ms: 0,
    }
}

/// Adds all partitions or none.
pub(super) async fn add_partitions(
    call: &Call,
    request: add_partitions_to_txn::Request,
) -> add_partitions_to_txn::Response {
    let topics = Vec::from_iter(request.v3_and_below_topics.into_iter().map(|asked| {
        let allowed = call.broker.refuse_early(Operation::Write, ResourceType::Topic, &asked.name);
        let topic = allowed.map_err(Refusal::from).and_then(|()| call.topic(&asked.name));
        let key =
            |number| partition_of(&topic, number).map(|found| found.key()).map_err(|refusal| refusal.code);
        (asked.name, Vec::from_iter(asked.partitions.into_iter().map(|number| (number, key(number)))))
    }));
    let keys = topics.iter().flat_map(|(_, keys)| keys).map(|(_, key)| *key);
    let code = match keys.collect::<Result<Vec<TopicPartition>, _>>() {
        Err(_) => ErrorCode::OPERATION_NOT_ATTEMPTED,
        Ok(partitions) => {
            let producer = producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
            let participants = Participants { partitions, groups: Vec::new() };
            let enlist = Enlist { producer, participants, verify_only: false };
            add(call, &request.v3_and_below_transactional_id, enlist).await
        }
    };
    let topics = topics.into_iter().map(|(name, keys)| {
        let results = keys.into_iter().map(|(partition_index, key)| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: key.err().unwrap_or(code),
        });
        AddPartitionsToTxnTopicResult { name, results_by_partition: results.collect() }
    });
    add_partitions_to_txn::Response { results_by_topic_v3_and_below: topics.collect(), throttle_time_ms: 0 }
}

pub(super) async fn add_offsets(
    call: &Call,
    request: add_offsets_to_txn::Request,
) -> add_offsets_to_txn::Response {
    let enlist = of_group(producer(request.producer_id, request.producer_epoch), request.group_id, false);
    let error_code = add(call, &request.transactional_id, enlist).await;
    add_offsets_to_txn::Response { error_code, throttle_time_ms: 0 }
}

async fn add(call: &Call, id: &str, enlist: Enlist) -> ErrorCode {
    let enlisted = unless_closed(call, call.broker.transactions().enlist(id, enlist)).await;
    code_of(&enlisted.map_err(|error| refusal(call, 2, error)))
}

fn of_group(producer: Producer, group: String, verify_only: bool) -> Enlist {
    let participants = Participants { partitions: Vec::new(), groups: vec![group] };
    Enlist { producer, participants, verify_only }
}

/// Partitions that are wrong get their own errors. The others are staged together.
pub(super) async fn stage_offsets(
    call: &Call,
    mut request: txn_offset_commit::Request,
) -> txn_offset_commit::Response {
    let (mut offsets, mut topics) = (BTreeMap::new(), Vec::new());
    for asked in std::mem::take(&mut request.topics) {
        let partitions =
            Vec::from_iter(asked.partitions.into_iter().map(|it| OffsetCommitRequestPartition {
                partition_index: it.partition_index,
                committed_offset: it.committed_offset,
                committed_leader_epoch: it.committed_leader_epoch,
                committed_metadata: it.committed_metadata,
            }));
        let topic = call.readable_topic(&asked.name, Uuid::ZERO);
        topics.push((asked.name, Named::check(call, &topic, partitions, &mut offsets).await));
    }
    // A request that is refused as a whole must not open a transaction.
    let code =
        if offsets.is_empty() { ErrorCode::NONE } else { code_of(&stage(call, request, offsets).await) };
    let topics = topics
        .into_iter()
        .map(|(name, named)| TxnOffsetCommitResponseTopic { name, partitions: named.respond(|_| code) });
    txn_offset_commit::Response { topics: topics.collect(), throttle_time_ms: 0 }
}

async fn stage(
    call: &Call,
    request: txn_offset_commit::Request,
    offsets: BTreeMap<TopicPartition, PartitionOffset>,
) -> Result<()> {
    let sender = (request.generation_id, request.member_id, request.group_instance_id);
    let commit = commit_of(request.group_id.clone(), sender, offsets)?;
    let verify_only = call.header.version < KIP_890_VERSION;
    let enlist =
        of_group(producer(request.producer_id, request.producer_epoch), request.group_id, verify_only);
    let enlisted = call.broker.transactions().enlist(&request.transactional_id, enlist).await;
    let enlisted = enlisted.map_err(|error| refusal(call, i16::MAX, error))?;
    call.broker.transactions().stage_offsets(&enlisted, commit).await.map_err(for_groups)
}

pub(super) async fn end(call: &Call, request: end_txn::Request) -> end_txn::Response {
    let (caller, raises_epoch) =
        (producer(request.producer_id, request.producer_epoch), call.header.version >= KIP_890_VERSION);
    let next =
        call.broker.transactions().end(&request.transactional_id, caller, request.committed, raises_epoch);
    let next = unless_closed(call, next).await.map_err(|error| refusal(call, 2, error));
    let (error_code, Producer { id, epoch }) = (code_of(&next), next.unwrap_or(producer(-1, -1)));
    end_txn::Response { error_code, producer_id: id, producer_epoch: epoch as i16, throttle_time_ms: 0 }
}
