//! ProducerService: Produce, with one response for each request. The pipelined form is in `produce_stream`, that for
//! many partitions in `produce_many`, and the calls with an idempotency key are in `keyed`.

use super::convert::{to_topic_partition, topic_id, topic_name};
use super::decisions::{prepare, recall, resolve, watch_unresolved};
use super::keyed::{
    has_key, header_key, prevents_duplicates, produce_atomic, produce_once, produce_with_key,
};
use super::produce_many::produce_many;
use super::produce_stream::produce_stream;
use super::record;
use super::response_stream::Responses;
use crate::call::Call;
use crate::status::{Answer, Failure, counted, item_error, partly_appended};
use futures::future::join_all;
use mq_broker::api::{Acks, Durability, Error, Produced, invalid};
use mq_broker::config::TopicConfig;
use mq_broker::{Produce, QueuedBatch, ResolvedPartition, TopicPartition, WhenFull, check_queue_headers};
use mq_port::Limits;
use mq_port::grpc::time_left;
use mq_proto::v1;
use mq_proto::v1::producer_service_server::ProducerService;
use mq_types::batch::ProducerIdentity;
use mq_types::{Batch, BrokerId, Compression, ErrorReason, Offset, TopicId, partitioner};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Streaming;

/// Requests without keys are counted for this many topics, deleted ones included. Then all counts begin anew.
const KEYLESS_TOPICS_MAX: usize = 100_000;

/// Serves ProducerService.
pub(crate) struct Producer;

service! {
    impl ProducerService for Producer;
    produce(v1::ProduceRequest, time_left, header_key) -> v1::ProduceResponse;
    produce_once(v1::ProduceOnceRequest, time_left, header_key) -> v1::ProduceOnceResponse;
    produce_atomic(v1::ProduceAtomicRequest, time_left, header_key) -> v1::ProduceAtomicResponse;
    produce_many(v1::ProduceManyRequest, time_left, header_key) -> Responses<v1::ProduceManyResponse>;
    produce_stream(Streaming<v1::ProduceStreamRequest>, header_key; body) -> Responses<v1::ProduceStreamResponse>;
    init_producer(v1::InitProducerRequest) -> v1::InitProducerResponse;
    recall(v1::RecallRequest) -> v1::RecallResponse;
    prepare(v1::PrepareRequest) -> v1::PrepareResponse;
    resolve(v1::ResolveRequest) -> v1::ResolveResponse;
    watch_unresolved(v1::WatchUnresolvedRequest) -> Responses<v1::WatchUnresolvedResponse>;
}

async fn produce(
    call: &Call,
    request: v1::ProduceRequest,
    time_left: Option<Duration>,
    header_key: Result<String, Error>,
) -> Answer<tonic::Response<v1::ProduceResponse>> {
    if has_key(&header_key) && !prevents_duplicates(&request) {
        return Box::pin(produce_with_key(call, request, time_left, header_key?)).await;
    }

    match submit(call, request, WhenFull::Refuse, time_left).await?.outcome().await {
        (response, None) => Ok(response.into()),
        (response, Some(error)) if error.reason() == ErrorReason::PartlyAppended => {
            Err(Failure::Status(partly_appended(&error, &response)))
        }
        (_, Some(error)) => Err(counted(error)),
    }
}

async fn init_producer(call: &Call, request: v1::InitProducerRequest) -> Answer<v1::InitProducerResponse> {
    if !request.transactional_id.is_empty() {
        return Err(Error::Unimplemented { what: "a producer with a `transactional_id`".to_owned() }.into());
    }
    let producer_id = call.broker.new_producer_id().await.map_err(counted)?;
    Ok(v1::InitProducerResponse { producer_id, producer_epoch: 0 })
}

/// The batches of one request that were handed to the broker or refused, each with the beginning of its response.
pub(crate) struct Submitted {
    batches: Vec<(v1::ProducedPartition, Result<QueuedBatch, Error>)>,
}

/// Checks a request and hands its batches to the broker. After an error, no batch was handed over. `time_left` is
/// the time until the call's deadline, if it has one.
pub(crate) async fn submit(
    call: &Call,
    request: v1::ProduceRequest,
    when_full: WhenFull,
    time_left: Option<Duration>,
) -> Result<Submitted, Error> {
    let broker = match u32::try_from(request.leader_id) {
        Ok(0) if request.kafka_batch.is_empty() => &call.broker.joining_batches(),
        Ok(0) => &call.broker,
        Ok(leader) => &call.broker.only_led_by(BrokerId(leader)),
        Err(_) => return Err(invalid("leader_id", "it is negative; give a broker's id, or 0 for any")),
    };
    let acks = acks(request.acks)?;
    if acks != Acks::None {
        call.hold_after_pause().await;
    }
    let timeout = timeout(&call.shared.limits, request.timeout_ms)?;
    let (began, timeout) = (Instant::now(), time_left.map_or(timeout, |left| left.min(timeout)));
    let expected_next_offset = expected(&request)?;
    let topic_id = topic_id(&request.topic_id)?;
    let topic = topic_name(request.topic.clone())?;
    let to = |partition: i64| TopicPartition { topic: topic.clone(), partition, topic_id };
    let sent_bytes = payload_bytes(&request);
    let batches = batches(call, request, &|partition| broker.resolve_for_writing(&to(partition)));
    let batch_bytes = batches.iter().flatten().map(|it| it.batch.len_bytes()).sum();
    broker.count_unstored(sent_bytes.saturating_sub(batch_bytes));
    let batches = batches?;
    let mut submitted = Vec::with_capacity(batches.len());
    for PartitionBatch { partition, batch, record_indexes } in batches {
        let response = v1::ProducedPartition {
            topic_partition: Some(to_topic_partition(&partition)),
            record_indexes,
            record_count: i32::try_from(batch.record_count()).unwrap_or(i32::MAX),
            base_offset: -1,
            log_start_offset: -1,
            high_watermark: -1,
            ..Default::default()
        };
        let produce = Produce {
            // With the id, because the name may belong to a new topic by the time that this batch has its turn.
            to: TopicPartition { topic_id: Some(partition.topic.id), ..to(i64::from(partition.partition)) },
            batch,
            acks,
            expected_next_offset,
            timeout: timeout.saturating_sub(began.elapsed()), // earlier batches may have waited for room
        };
        submitted.push((response, broker.produce(produce, when_full).await));
    }
    Ok(Submitted { batches: submitted })
}

pub(super) fn timeout(limits: &Limits, timeout_ms: i32) -> Result<Duration, Error> {
    let asked = u64::try_from(timeout_ms).map_err(|_| {
        invalid(
            "timeout_ms",
            format!("{timeout_ms} is negative; give 0 for the broker's limit, or milliseconds"),
        )
    })?;
    let most = limits.produce_timeout_ms_max;
    Ok(Duration::from_millis(if asked == 0 { most } else { asked.min(most) }))
}

/// Splits a request into one batch for each partition. `resolve` finds a partition of the request's topic.
fn batches(
    call: &Call,
    request: v1::ProduceRequest,
    resolve: &impl Fn(i64) -> Result<ResolvedPartition, Error>,
) -> Result<Vec<PartitionBatch>, Error> {
    let producer = identity(&request)?;
    match (request.records.is_empty(), request.kafka_batch.is_empty()) {
        (true, true) => Err(invalid("records", "give records, or one kafka_batch; both are empty")),
        (false, false) => Err(invalid("kafka_batch", "give either records or a kafka_batch, not both")),
        (true, false) => {
            let number = request.partition.ok_or_else(|| {
                invalid("partition", "it is required for a kafka_batch, which the broker does not split")
            })?;
            let partition = resolve(i64::from(number))?;
            let batch = Batch::decode(request.kafka_batch)
                .map_err(|error| Error::CorruptBatch { problem: error.to_string() })?;
            check_own_producer(&batch)?;
            // A batch for a given offset is the copy of another log, which must be stored as it is.
            if request.expected_next_offset.is_none() {
                call.broker.publishing().check_queue_headers(&partition.topic, &batch)?;
            }
            Ok(vec![PartitionBatch { partition, batch, record_indexes: Vec::new() }])
        }
        (false, true) => batches_of_records(call, &request, producer, resolve),
    }
}

fn batches_of_records(
    call: &Call,
    request: &v1::ProduceRequest,
    producer: Option<ProducerIdentity>,
    resolve: &impl Fn(i64) -> Result<ResolvedPartition, Error>,
) -> Result<Vec<PartitionBatch>, Error> {
    let compression = compression(request.compression)?;
    let now_ms = mq_broker::wall_ms(); // the timestamp of records that come without one
    if let Some(number) = request.partition {
        let partition = resolve(i64::from(number))?;
        let batch = encode(&partition, request.records.iter(), producer, compression, now_ms)?;
        return Ok(vec![PartitionBatch { partition, batch, record_indexes: Vec::new() }]);
    }
    let first = resolve(0)?;
    let partition_count = first.topic.partitions.len() as u32;
    let has_keyless = request.records.iter().any(|record| record.key.is_none());
    let keyless = if has_keyless {
        call.broker.publishing().keyless_partition(&first.topic, count_keyless(call, first.topic.id))
    } else {
        0
    };
    let mut indexes: BTreeMap<u32, Vec<i32>> = BTreeMap::new();
    for (i, record) in request.records.iter().enumerate() {
        let partition =
            record.key.as_ref().map_or(keyless, |key| partitioner::partition_for_key(key, partition_count).0);
        indexes.entry(partition).or_default().push(i as i32);
    }
    let one_partition = indexes.len() == 1;
    let build = |(number, chosen): (u32, Vec<i32>)| {
        let partition = resolve(i64::from(number))?;
        let records = chosen.iter().map(|&i| &request.records[i as usize]);
        let batch = encode(&partition, records, None, compression, now_ms)?;
        let record_indexes = if one_partition { Vec::new() } else { chosen };
        Ok(PartitionBatch { partition, batch, record_indexes })
    };
    indexes.into_iter().map(build).collect()
}

/// Counts a request that has records without keys. Returns how many the topic had before.
fn count_keyless(call: &Call, topic: TopicId) -> u32 {
    let mut counts = call.shared.keyless_counts.lock();
    if counts.len() >= KEYLESS_TOPICS_MAX {
        counts.clear();
    }
    *counts.entry(topic).and_modify(|count| *count = count.wrapping_add(1)).or_default()
}

/// Builds the batch of one partition, within the topic's limit before compression.
fn encode<'a>(
    partition: &ResolvedPartition,
    records: impl Iterator<Item = &'a v1::Record> + Clone,
    producer: Option<ProducerIdentity>,
    compression: Option<Compression>,
    now_ms: i64,
) -> Result<Batch, Error> {
    let config = TopicConfig::of(&partition.topic);
    records.clone().try_for_each(|record| check_queue_headers(&config, record::headers(record)))?;

    let compression = compression.unwrap_or(config.compression.unwrap_or_default());
    record::encode(records, producer, compression, now_ms, config.max_message_bytes)
}

/// The records of a request that go to one partition, as a batch.
struct PartitionBatch {
    partition: ResolvedPartition,
    batch: Batch,
    record_indexes: Vec<i32>,
}

impl Submitted {
    /// Waits for the outcome of all batches. The request has failed unless every batch was appended.
    pub(crate) async fn outcome(self) -> (v1::ProduceResponse, Option<Error>) {
        let mut partitions = Vec::with_capacity(self.batches.len());
        let mut worst = None;
        let mut appended = 0;
        // All at once, or each batch would wait for the leader of the one before.
        let outcomes = self
            .batches
            .into_iter()
            .map(|(response, accepted)| async { (response, async { accepted?.outcome().await }.await) });
        for (response, outcome) in join_all(outcomes).await {
            partitions.push(match outcome {
                Ok(produced) => {
                    appended += 1;
                    produced_partition(response, &produced)
                }
                Err(error) => {
                    let failed = v1::ProducedPartition { error: Some(item_error(&error)), ..response };
                    worst = Some(worse(worst, error));
                    failed
                }
            });
        }
        let error = match worst {
            Some(_) if appended > 0 => {
                Some(Error::PartlyAppended { appended, failed: partitions.len() - appended })
            }
            other => other,
        };
        (v1::ProduceResponse { partitions }, error)
    }
}

/// The outcome of a request within a stream. It has a response if any record was appended.
pub(super) async fn item_outcome(
    submitted: Result<Submitted, Error>,
) -> (Option<v1::ItemError>, Option<v1::ProduceResponse>) {
    let (response, error) = match submitted {
        Ok(submitted) => submitted.outcome().await,
        Err(error) => return (Some(item_error(&error)), None),
    };
    let was_appended = error.as_ref().is_none_or(|error| error.reason() == ErrorReason::PartlyAppended);
    (error.as_ref().map(item_error), was_appended.then_some(response))
}

/// The error to return for the whole request. A retriable error tells the client that nothing was appended and that it
/// should send the request again. This must not be said if one batch may have been appended, or cannot succeed.
fn worse(before: Option<Error>, error: Error) -> Error {
    let badness = |error: &Error| match error.reason() {
        ErrorReason::OutcomeUnknown => 2,
        reason => u8::from(!reason.retriable()),
    };
    match before {
        Some(before) if badness(&before) >= badness(&error) => before,
        _ => error,
    }
}

/// The bytes of a request's records, which count against a stream's window and a user's quota.
pub(crate) fn payload_bytes(request: &v1::ProduceRequest) -> usize {
    request.kafka_batch.len() + request.records.iter().map(record::size_bytes).sum::<usize>()
}

pub(super) fn acks(acks: i32) -> Result<Acks, Error> {
    match v1::Acks::try_from(acks) {
        Ok(v1::Acks::None) => Ok(Acks::None),
        Ok(v1::Acks::Leader) => Ok(Acks::Leader),
        Ok(v1::Acks::Unspecified | v1::Acks::Majority) => Ok(Acks::Majority),
        Err(_) => Err(invalid(
            "acks",
            format!("{acks} is none of ACKS_NONE (1), ACKS_LEADER (2), ACKS_MAJORITY (3)"),
        )),
    }
}

/// Parses the compression in a request; `None`: the topic's compression.
pub(super) fn compression(asked: i32) -> Result<Option<Compression>, Error> {
    match v1::Compression::try_from(asked) {
        Ok(v1::Compression::Unspecified) => Ok(None),
        Ok(v1::Compression::None) => Ok(Some(Compression::None)),
        Ok(v1::Compression::Gzip) => Ok(Some(Compression::Gzip)),
        Ok(v1::Compression::Snappy) => Ok(Some(Compression::Snappy)),
        Ok(v1::Compression::Lz4) => Ok(Some(Compression::Lz4)),
        Ok(v1::Compression::Zstd) => Ok(Some(Compression::Zstd)),
        Err(_) => Err(invalid(
            "compression",
            format!("{asked} is unknown; expected none (1), gzip (2), snappy (3), lz4 (4) or zstd (5)"),
        )),
    }
}

fn expected(request: &v1::ProduceRequest) -> Result<Option<Offset>, Error> {
    let Some(expected) = request.expected_next_offset else { return Ok(None) };
    if request.partition.is_none() {
        return Err(invalid(
            "expected_next_offset",
            "it requires `partition`, because offsets are per partition",
        ));
    }
    u64::try_from(expected)
        .map(|offset| Some(Offset(offset)))
        .map_err(|_| invalid("expected_next_offset", format!("{expected} is negative; offsets begin at 0")))
}

fn identity(request: &v1::ProduceRequest) -> Result<Option<ProducerIdentity>, Error> {
    let Some(v1::ProducerIdentity { producer_id: id, producer_epoch, base_sequence }) = request.producer
    else {
        return Ok(None);
    };
    if request.partition.is_none() {
        return Err(invalid("producer", "it requires `partition`, because sequences are per partition"));
    }
    if !request.kafka_batch.is_empty() {
        return Err(invalid("producer", "it is for `records`; a kafka_batch has the producer in its header"));
    }
    match (id, i16::try_from(producer_epoch), base_sequence) {
        (1.., Ok(epoch @ 0..), 0..) => Ok(Some(ProducerIdentity { id, epoch, base_sequence })),
        _ => Err(invalid(
            "producer",
            format!(
                "it has id {id}, epoch {producer_epoch} and sequence {base_sequence}; give an id from InitProducer, \
                 an epoch from 0 to 32767, and a sequence from 0 on"
            ),
        )),
    }
}

/// Refuses a batch whose producer fields the sender has evidently not set. It could be taken for a retry of other
/// records, acknowledged, and not stored.
fn check_own_producer(batch: &Batch) -> Result<(), Error> {
    let problem = match batch.producer() {
        Some(ProducerIdentity { id: 0, .. }) => "its producerId is 0; give an id from InitProducer, or -1",
        Some(_) if batch.leader_epoch() > 0 => {
            "it was fetched, and names the producer that first sent it; set its partitionLeaderEpoch to -1, and \
             its producerId to -1 or to your own"
        }
        _ => return Ok(()),
    };
    Err(invalid("kafka_batch", problem))
}

fn produced_partition(response: v1::ProducedPartition, produced: &Produced) -> v1::ProducedPartition {
    let durability = match produced.durability {
        Durability::None => v1::Durability::None,
        Durability::LeaderFsync => v1::Durability::LeaderFsync,
        Durability::MajorityFsync => v1::Durability::MajorityFsync,
    };
    v1::ProducedPartition {
        base_offset: produced.base_offset.map_or(-1, Offset::as_i64),
        record_count: i32::try_from(produced.record_count).unwrap_or(i32::MAX),
        durability: durability.into(),
        log_start_offset: produced.log_start.as_i64(),
        high_watermark: produced.high_watermark.as_i64(),
        duplicate: produced.is_duplicate,
        ..response
    }
}

#[cfg(test)]
mod tests;
