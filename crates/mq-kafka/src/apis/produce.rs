//! Produce: appends batches, after a transaction's coordinator has confirmed them if they belong to one.
//!
//! `submit` queues a request's batches in the broker, and returns a future that waits for their outcomes (`respond`). The
//! connection reads the next request meanwhile. `add_to_transaction` and `retry_for_forgotten_producer` are side paths.

use super::transactions::producer;
use crate::call::{Call, FoundTopic, QUOTA_PAUSE_MAX, partition_of, throttle_time_ms};
use crate::fault::Fault;
use crate::frames::{PendingReply, RequestBuffer};
use crate::refusal::{Refusal, Result};
use crate::refused_batches::SentBatch;
use bytes::Bytes;
use mq_broker::access::{Operation, ResourceType};
use mq_broker::api::{Acks, Error, Produced};
use mq_broker::auth::Meter;
use mq_broker::config::TopicConfig;
use mq_broker::image::Image;
use mq_broker::{
    BrokerSession, Enlisted, OffsetSpec, Produce, QueuedBatch, ResolvedPartition, TopicPartition, WhenFull,
};
use mq_kafka_wire::produce::{
    BatchIndexAndErrorMessage, PartitionProduceData, PartitionProduceResponse, Request, Response,
    TopicProduceData, TopicProduceResponse,
};
use mq_kafka_wire::{ErrorCode, Records};
use mq_port::RequestPermit;
use mq_types::batch::{Batch, Offer, ProducerIdentity};
use mq_types::{BrokerId, ErrorReason};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// Where the version of the format stands in batches, and in the message sets from before Kafka 0.11.
const MAGIC_AT: usize = 16;
/// From this version on, a batch adds its partition to its transaction (KIP-890).
const KIP_890_VERSION: i16 = 12;
/// How many faulty records of a batch are named.
const RECORD_ERRORS_MAX_COUNT: usize = 256;
/// How many faulty records one response names. The entries are many times larger than the compressed records.
const RESPONSE_RECORD_ERRORS_MAX_COUNT: usize = 4 * RECORD_ERRORS_MAX_COUNT;
/// Some clients send a timeout of 0, or less.
const TIMEOUT_MS_MIN: u64 = 1_000;
/// A batch shares the buffer of its request, and keeps all of it alive, while the broker counts only the batch's memory.
/// So a batch is copied if its request is so many times larger, unless the buffer is a pooled one.
const REQUEST_TO_BATCH_RATIO_MAX: usize = 16;
/// The broker decompresses each batch to check it. Thousands in one request must not keep the thread to themselves.
const BUSY_TIME_MAX: Duration = Duration::from_micros(500);

/// What all batches of a request are appended with.
struct AppendOptions {
    acks: Acks,
    timeout: Duration,
    buffer: RequestBuffer,
    /// The cluster metadata, taken at most once: leaving out the topics that a client may not see takes long.
    image: OnceLock<Arc<Image>>,
    transaction: Option<Enlisted>,
}

/// One partition of a request, until it has its response.
struct PendingPartition {
    index: i32,
    /// `None`: the producer is not idempotent.
    identity: Option<ProducerIdentity>,
    submitted: Result<Submitted>,
}

/// A batch that has reached the broker.
struct Submitted {
    partition: ResolvedPartition,
    queued: Result<QueuedBatch, Error>,
    /// Kept for a retry, and to name the records without a key.
    batch: Batch,
}

/// Hands the batches of a request to the broker, in their order. Returns the reply, and the pause that the client's
/// quota demands. `received` is the memory of a request that is not small.
pub(crate) async fn submit(
    call: Call,
    body: Bytes,
    buffer: RequestBuffer,
    received: Option<&mut RequestPermit>,
) -> Result<(PendingReply, Duration), Fault> {
    let body_bytes = body.len();
    let (request, permit) = call.decode::<Request>(body).await?;
    let mut waiting = None;
    if request.acks == 0 {
        // Nobody would hear of a refusal.
        call.broker.wait_for_quota(Meter::BytesIn).await;

        // The batches may wait for the end of the alarm, and other connections need the budget for their acknowledgements.
        if call.client.server.pool.broker.memory().has_alarm_anywhere()
            && let Some(received) = received
        {
            received.keep_share_only();
            waiting = Some(call.client.server.pool.broker.memory().count_waiting(body_bytes));
        }
    }
    let mut options = append_options(&call, &request, buffer);
    if request.acks != 0
        && let Err(error) = call.client.connection.fence.check(stated_timeout(&request)).await
    {
        call.broker.count_rejection(&error);
        options = Err(refusal_of(error));
    }
    let found =
        Vec::from_iter(request.topic_data.iter().map(|data| call.topic_by(&data.name, data.topic_id)));
    if let Some(id) = &request.transactional_id
        && let Ok(plain) = options
    {
        let added = Box::pin(add_to_transaction(&call, id, &request, &found)).await;
        options = added.map(|transaction| AppendOptions { transaction, ..plain });
    }
    let submitting = submit_topics(&call, &options, request.topic_data.into_iter().zip(found));
    let topics = call.broker.gather_batches(submitting).await;
    drop(waiting);
    // The memory of the decoded request counts until its response is sent.
    permit.into_iter().for_each(|permit| call.budget.hand_over(permit));
    let pause = call.broker.quota_pause(Meter::BytesIn);
    let (acks, throttle_time_ms) = (request.acks, throttle_time_ms(pause));
    let reply = Box::pin(async move {
        let responses = respond(&call, &options, topics).await;
        if acks == 0 {
            return check_topics_known(&responses).map(|()| None);
        }
        call.encode::<Request>(Response { responses, throttle_time_ms, ..Default::default() }).await.map(Some)
    });
    Ok((reply, pause))
}

async fn submit_topics(
    call: &Call,
    options: &Result<AppendOptions>,
    asked_topics: impl Iterator<Item = (TopicProduceData, FoundTopic)>,
) -> Vec<(TopicProduceResponse, Vec<PendingPartition>)> {
    let mut topics = Vec::new();
    let mut yielded_at = Instant::now();
    for (asked, topic) in asked_topics {
        let mut partitions = Vec::with_capacity(asked.partition_data.len());
        for PartitionProduceData { index, records } in asked.partition_data {
            let identity = identity_of(records.as_ref());
            let size_bytes = records.iter().flat_map(|Records(parts)| parts).map(Bytes::len).sum();
            let submitted = match (options, partition_of(&topic, index)) {
                (Ok(options), Ok(partition)) => submit_batch(call, partition, records, options).await,
                (Err(refusal), _) => Err(refusal.clone()),
                (_, Err(refusal)) => Err(refusal),
            };
            if options.is_ok() && submitted.is_err() {
                call.broker.count_unstored(size_bytes);
            }
            partitions.push(PendingPartition { index, identity, submitted });

            if yielded_at.elapsed() >= BUSY_TIME_MAX {
                tokio::task::yield_now().await;
                yielded_at = Instant::now();
            }
        }
        let response =
            TopicProduceResponse { name: asked.name, topic_id: asked.topic_id, ..Default::default() };
        topics.push((response, partitions));
    }
    topics
}

/// Waits for the outcomes of all batches of a request, in their order.
async fn respond(
    call: &Call,
    options: &Result<AppendOptions>,
    topics: Vec<(TopicProduceResponse, Vec<PendingPartition>)>,
) -> Vec<TopicProduceResponse> {
    let mut responses = Vec::with_capacity(topics.len());
    let mut errors_left = RESPONSE_RECORD_ERRORS_MAX_COUNT;
    for (mut response, partitions) in topics {
        for PendingPartition { index, identity, submitted } in partitions {
            let resolved = submitted.as_ref().ok().map(|it| Arc::clone(&it.partition.topic));
            let answer = match (options, submitted) {
                (Ok(options), Ok(batch)) => respond_to_batch(call, options, batch, &mut errors_left).await,
                (Err(refusal), _) => refused(refusal.clone()),
                (_, Err(refusal)) => refused(refusal),
            };
            let topic = resolved.as_ref().map_or(&response.name, |topic| &topic.name);
            if let Some(identity) = identity {
                note_answer(call, SentBatch { topic, partition: index, identity }, answer.error_code);
            }
            response.partition_responses.push(PartitionProduceResponse { index, ..answer });
        }
        responses.push(response);
    }
    responses
}

fn stated_timeout(request: &Request) -> Option<Duration> {
    u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis)
}

fn append_options(call: &Call, request: &Request, buffer: RequestBuffer) -> Result<AppendOptions> {
    let acks = match request.acks {
        0 => Acks::None,
        // 1 is the default of older clients, whose users have not chosen to lose records.
        1 | -1 => Acks::Majority,
        acks => {
            let message = format!("acks is {acks}; expected all, 1 or 0");
            return Err(Refusal::new(ErrorCode::INVALID_REQUIRED_ACKS, message));
        }
    };
    // A pause is at most `QUOTA_PAUSE_MAX`, so pauses alone would let a producer get ever further over its quota.
    if acks != Acks::None && call.broker.quota_pause(Meter::BytesIn) > QUOTA_PAUSE_MAX {
        let message = "the user is far over its quota; try again later";
        return Err(Refusal::new(ErrorCode::NOT_ENOUGH_REPLICAS, message));
    }
    let timeout_ms = u64::try_from(request.timeout_ms).unwrap_or(0).max(TIMEOUT_MS_MIN);
    let timeout = Duration::from_millis(timeout_ms.min(call.limits().produce_timeout_ms_max));
    Ok(AppendOptions { acks, timeout, buffer, image: OnceLock::new(), transaction: None })
}

/// Asks the coordinator to confirm the partitions that the request may write to. `None`: there are none. Every request
/// asks: what a connection remembered could be of a transaction that has ended through another broker.
async fn add_to_transaction(
    call: &Call,
    id: &str,
    request: &Request,
    topics: &[FoundTopic],
) -> Result<Option<Enlisted>> {
    let (mut partitions, mut first) = (Vec::new(), None);
    for (data, topic) in request.topic_data.iter().zip(topics) {
        let Ok(topic) = topic else { continue };
        if !call.broker.may(Operation::Write, ResourceType::Topic, &topic.name) {
            continue;
        }
        for data in &data.partition_data {
            partitions.extend(ResolvedPartition::of(topic, data.index.into()).ok());
            first = first.or_else(|| identity_of(data.records.as_ref()));
        }
    }
    let Some(first) = first.filter(|_| !partitions.is_empty()) else { return Ok(None) };
    let (producer, verify_only) = (producer(first.id, first.epoch), call.header.version < KIP_890_VERSION);
    let enlisted =
        call.broker.transactions().enlist_for_batches(id, producer, &partitions, verify_only).await;
    enlisted.map(Some).map_err(|error| match error.reason() {
        ErrorReason::UnknownProducer => Refusal::new(ErrorCode::INVALID_PRODUCER_ID_MAPPING, error),
        reason if reason.retriable() || reason == ErrorReason::OutcomeUnknown => {
            Refusal::new(ErrorCode::NOT_ENOUGH_REPLICAS, error)
        }
        _ => error.into(),
    })
}

/// With `acks=0` there is no response, so only a closed connection makes the client look an unknown topic up again.
fn check_topics_known(responses: &[TopicProduceResponse]) -> Result<(), Fault> {
    let unknown = [ErrorCode::UNKNOWN_TOPIC_ID, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION];
    let mut partitions = responses.iter().flat_map(|topic| &topic.partition_responses);
    match partitions.find(|partition| unknown.contains(&partition.error_code)) {
        Some(partition) => Err(Fault::Unacknowledged(partition.error_message.clone().unwrap_or_default())),
        None => Ok(()),
    }
}

async fn submit_batch(
    call: &Call,
    partition: ResolvedPartition,
    records: Option<Records>,
    options: &AppendOptions,
) -> Result<Submitted> {
    let batch = decode_batch(records, options.buffer).inspect_err(|refusal| {
        call.broker.count_rejection(&Error::CorruptBatch { problem: refusal.message.clone() });
    })?;
    let queued = queue_batch(call, &call.broker, &partition, &batch, options).await;
    Ok(Submitted { partition, queued, batch })
}

/// Queues a batch for its partition. A client that can reach the leader is sent there: a forwarded batch could overtake one
/// that this broker has refused while the leader was changing.
async fn queue_batch(
    call: &Call,
    broker: &BrokerSession,
    partition: &ResolvedPartition,
    batch: &Batch,
    options: &AppendOptions,
) -> Result<QueuedBatch, Error> {
    let produce = async |broker: &BrokerSession| {
        let (topic, topic_id) = (partition.topic.name.clone(), Some(partition.topic.id));
        let to = TopicPartition { topic, partition: partition.partition.into(), topic_id };
        let produce = Produce {
            to,
            batch: batch.clone(),
            acks: options.acks,
            expected_next_offset: None,
            timeout: options.timeout,
        };
        match &options.transaction {
            Some(transaction) => broker.transactions().produce(transaction, produce).await,
            None => broker.produce(produce, WhenFull::Wait).await,
        }
    };
    match produce(&broker.without_forwarding()).await {
        Err(Error::NotLeader { leader, .. })
            if options.acks == Acks::None || !has_listener(call, options, leader) =>
        {
            Box::pin(produce(broker)).await
        }
        queued => queued,
    }
}

fn has_listener(call: &Call, options: &AppendOptions, broker: BrokerId) -> bool {
    let image = options.image.get_or_init(|| call.broker.image());
    image.brokers.get(&broker).is_some_and(|info| info.kafka_endpoints.len() > call.client.listener)
}

fn identity_of(records: Option<&Records>) -> Option<ProducerIdentity> {
    ProducerIdentity::of_header(records?.0.last()?.first_chunk()?)
}

fn decode_batch(records: Option<Records>, buffer: RequestBuffer) -> Result<Batch> {
    let bytes = records.and_then(|Records(mut parts)| parts.pop()).unwrap_or_default();
    if let Some(magic @ (0 | 1)) = bytes.get(MAGIC_AT) {
        let message = format!("the records have format {magic}; use a client for Kafka 0.11 or later");
        return Err(Refusal::new(ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT, message));
    }
    let batch = Batch::decode(bytes).map_err(|error| Refusal::new(ErrorCode::INVALID_RECORD, error))?;
    let RequestBuffer::Plain { size_bytes: request_bytes } = buffer else {
        return Ok(batch.assume_detached());
    };
    let is_small_part = batch.len_bytes() * REQUEST_TO_BATCH_RATIO_MAX < request_bytes;
    Ok(if is_small_part { batch.detached() } else { batch })
}

fn refused(Refusal { code, message }: Refusal) -> PartitionProduceResponse {
    PartitionProduceResponse {
        error_code: code,
        error_message: Some(message),
        base_offset: -1,
        ..Default::default()
    }
}

/// Remembers a refused batch, so that no later one of its producer overtakes it by a retry.
fn note_answer(call: &Call, batch: SentBatch<'_>, code: ErrorCode) {
    if [ErrorCode::NONE, ErrorCode::DUPLICATE_SEQUENCE_NUMBER].contains(&code) {
        call.client.state().refused_batches.note_stored(batch);
    } else {
        call.client.state().refused_batches.note_refused(batch, Instant::now());
    }
}

/// Waits until a batch is committed or refused. `errors_left` is how many more faulty records the response may name.
async fn respond_to_batch(
    call: &Call,
    options: &AppendOptions,
    submitted: Submitted,
    errors_left: &mut usize,
) -> PartitionProduceResponse {
    use ErrorReason::{DuplicateSequence, OutOfOrderSequence, UnknownProducer};
    let Submitted { partition, queued, batch } = submitted;
    let mut record_errors = Vec::new();
    let outcome = match async { queued?.outcome().await }.await {
        Ok(produced) => Ok(produced),
        Err(error) if matches!(error.reason(), DuplicateSequence | OutOfOrderSequence | UnknownProducer) => {
            Box::pin(retry_for_forgotten_producer(call, options, &partition, &batch, error)).await
        }
        Err(error) => {
            record_errors = records_without_key(&batch, &error, RECORD_ERRORS_MAX_COUNT.min(*errors_left));
            *errors_left -= record_errors.len();
            Err(refusal_of(error))
        }
    };
    match outcome {
        Ok(Produced { base_offset, log_start, .. }) => {
            let base_offset = base_offset.map_or(-1, |offset| offset.0 as i64);
            let log_append_time_ms =
                match base_offset >= 0 && TopicConfig::of(&partition.topic).log_append_time {
                    true => Box::pin(append_time_ms(call, &partition, base_offset)).await,
                    false => -1,
                };
            PartitionProduceResponse {
                base_offset,
                log_append_time_ms,
                log_start_offset: log_start.0 as i64,
                ..Default::default()
            }
        }
        // Without a log start, Java takes UNKNOWN_PRODUCER_ID for a passing error.
        Err(refusal) => {
            let log_start_offset = call.broker.known_bounds(&partition).map_or(0, |it| it.log_start.as_i64());
            PartitionProduceResponse { log_start_offset, record_errors, ..refused(refusal) }
        }
    }
}

/// Clients tell the application which records were at fault, and that the others can be sent again.
fn records_without_key(batch: &Batch, error: &Error, count_max: usize) -> Vec<BatchIndexAndErrorMessage> {
    // Only a batch that has passed validation is refused for its keys, so its decompressed size is within the limit.
    let is_refused_for_keys = error.invalid_field().is_some_and(|field| field == "key");
    let records = is_refused_for_keys.then(|| batch.records(usize::MAX)).into_iter().flatten().flatten();
    let faulty = (0..).zip(records).filter(|(_, record)| record.as_ref().is_ok_and(|it| it.key.is_none()));
    let named = |(batch_index, _)| BatchIndexAndErrorMessage { batch_index, batch_index_error_message: None };
    faulty.take(count_max).map(named).collect()
}

async fn append_time_ms(call: &Call, partition: &ResolvedPartition, offset: i64) -> i64 {
    let found = call.broker.find_offset(partition, OffsetSpec::Offset(offset)).await;
    found.ok().and_then(|found| found.appended_at_ms).unwrap_or(-1)
}

/// Submits a batch again that the partition has refused for its sequence, if its producer may have been forgotten. Most
/// clients do not survive UNKNOWN_PRODUCER_ID. All earlier batches of the connection have been answered by now.
async fn retry_for_forgotten_producer(
    call: &Call,
    options: &AppendOptions,
    partition: &ResolvedPartition,
    batch: &Batch,
    error: Error,
) -> Result<Produced> {
    // A gap after a refused batch closes when the client sends both again. Told OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka
    // would raise its epoch instead, and write duplicates to other partitions.
    let try_again = |error: Error| Refusal::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, error);
    let is_out_of_order = |error: &Error| error.reason() == ErrorReason::OutOfOrderSequence;
    let Some(identity) = batch.producer() else { return Err(refusal_of(error)) };
    let sent = SentBatch { topic: &partition.topic.name, partition: partition.partition as i32, identity };
    let offer = call.client.state().refused_batches.offer(sent, Instant::now());
    let knows_producer = error.expected_sequence().is_some_and(|sequence| sequence != 0);
    let Some(offer) = offer.filter(|offer| !knows_producer || *offer == Offer::Overdue) else {
        return Err(try_again(error));
    };
    // By KIP-890 each transaction begins at sequence 0, so this one would lack its beginning.
    let lacks_beginning =
        options.transaction.is_some() && call.header.version >= KIP_890_VERSION && identity.base_sequence > 0;
    if lacks_beginning {
        return Err(match is_out_of_order(&error) && !knows_producer {
            true => Refusal::new(ErrorCode::UNKNOWN_PRODUCER_ID, error),
            false => refusal_of(error),
        });
    }
    let queued = queue_batch(call, &call.broker.resuming(offer), partition, batch, options).await;
    async { queued?.outcome().await }.await.map_err(|error| match is_out_of_order(&error) {
        true if offer != Offer::Overdue => try_again(error),
        _ => refusal_of(error),
    })
}

fn refusal_of(error: Error) -> Refusal {
    let code = match error.reason() {
        ErrorReason::Overloaded => ErrorCode::NOT_ENOUGH_REPLICAS, // clients try again, and know that nothing was appended
        _ if error.invalid_field().is_some_and(|field| field == "level") => ErrorCode::INVALID_RECORD,
        _ => return error.into(),
    };
    Refusal::new(code, error)
}
