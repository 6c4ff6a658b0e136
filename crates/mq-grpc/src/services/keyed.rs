//! The calls with an idempotency key: ProduceOnce, ProduceAtomic, and Produce with the header.

use super::convert::{to_ms, to_topic_partition, topic_id, topic_name};
use super::group::next_offsets;
use super::producer::{acks, compression, timeout};
use crate::call::Call;
use crate::status::{Answer, counted};
use futures::future::join_all;
use http::HeaderMap;
use mq_broker::api::{Error, invalid};
use mq_broker::{KeyedAnswer, KeyedProduce, SentRecord, TopicPartition};
use mq_proto::v1;
use mq_types::batch::{Batch, RecordHeader};
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::metadata::MetadataValue;

/// The header that may have the key in the place of the request's field.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The key in a request's headers; empty: there is none. HTTP's draft puts it in quotes, and most clients do not.
///
/// # Errors
/// The header is repeated, empty, or not text.
pub fn header_key(headers: &HeaderMap) -> Result<String, Error> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(value) = values.next() else { return Ok(String::new()) };

    let text = std::str::from_utf8(value.as_bytes()).unwrap_or_default();
    let key = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
    if key.is_empty() || values.next().is_some() {
        return Err(invalid(
            "idempotency_key",
            "expected one header Idempotency-Key, with a text such as a random UUID",
        ));
    }
    Ok(key.to_owned())
}

/// Whether a call has the header, valid or not.
pub(super) fn has_key(header_key: &Result<String, Error>) -> bool {
    !header_key.as_ref().is_ok_and(String::is_empty)
}

/// Whether a request is stored only once without a key. Gateways add a key to every call, so it is no error on such a request.
pub(super) fn prevents_duplicates(request: &v1::ProduceRequest) -> bool {
    request.producer.is_some()
        || request.expected_next_offset.is_some()
        || Batch::decode(request.kafka_batch.clone()).is_ok_and(|batch| batch.producer().is_some())
}

/// The refusal of a key that would have no effect with `feature`.
pub(super) fn unusable_key(feature: &str) -> Error {
    let problem = format_args!(
        "the header Idempotency-Key cannot prevent duplicates with {feature}; use a producer ID or ProduceOnce, or remove \
         the header"
    );
    invalid("idempotency_key", problem)
}

pub(super) async fn produce_with_key(
    call: &Call,
    request: v1::ProduceRequest,
    time_left: Option<Duration>,
    key: String,
) -> Answer<tonic::Response<v1::ProduceResponse>> {
    // A keyed call builds its own batches, and follows their leaders.
    if !request.kafka_batch.is_empty() || request.leader_id != 0 {
        return Err(unusable_key("`kafka_batch` or `leader_id`").into());
    }
    acks(request.acks)?;
    call.hold_after_pause().await;
    let to = TopicPartition {
        topic: topic_name(request.topic)?,
        topic_id: topic_id(&request.topic_id)?,
        partition: request.partition.unwrap_or(0).into(),
    };
    let named = to_topic_partition(&call.broker.resolve_for_writing(&to)?);

    let mut keyed = begin(call, String::new(), key, request.compression, time_left)?;
    keyed.timeout = keyed.timeout.min(timeout(&call.shared.limits, request.timeout_ms)?);
    keyed.topics.push(to.topic.clone());
    add_records(&mut keyed, 0, request.records, request.partition.as_slice())?;
    let answer = call.broker.keyed().produce(keyed).await.map_err(counted)?;

    let mut partitions = produced_partitions(&answer, &named);
    join_all(partitions.iter_mut().map(|produced| add_bounds(call, &to, produced))).await;
    let mut response = tonic::Response::new(v1::ProduceResponse { partitions });
    let is_repeat = MetadataValue::from_static(if answer.is_repeat { "true" } else { "false" });
    response.metadata_mut().insert("idempotent-replayed", is_repeat);
    Ok(response)
}

/// One result for each run of consecutive offsets. A partition has several only if its records needed several batches.
fn produced_partitions(answer: &KeyedAnswer, named: &v1::TopicPartition) -> Vec<v1::ProducedPartition> {
    let mut records = Vec::from_iter(answer.places.iter().copied().zip(0..));
    records.sort_unstable();

    let mut partitions = Vec::new();
    for run in records.chunk_by(|((partition, offset), _), (next, _)| *next == (*partition, *offset + 1)) {
        let ((partition, base_offset), _) = run[0];
        let has_all = run.len() == records.len();
        partitions.push(v1::ProducedPartition {
            topic_partition: Some(v1::TopicPartition {
                partition: partition.0.cast_signed(),
                ..named.clone()
            }),
            error: None,
            record_indexes: if has_all { Vec::new() } else { run.iter().map(|(_, index)| *index).collect() },
            base_offset: base_offset.as_i64(),
            record_count: i32::try_from(run.len()).unwrap_or(i32::MAX),
            durability: v1::Durability::MajorityFsync.into(),
            log_start_offset: -1,
            high_watermark: -1,
            duplicate: answer.is_repeat,
        });
    }
    partitions
}

/// The records are stored already, so bounds that cannot be found stay unknown instead of failing the call.
async fn add_bounds(call: &Call, to: &TopicPartition, produced: &mut v1::ProducedPartition) {
    let broker = call.broker.waiting_for_leaders(Duration::ZERO);
    let partition = produced.topic_partition.as_ref().map_or(0, |named| named.partition).into();
    if let Ok(partition) = broker.resolve_without_metrics(&TopicPartition { partition, ..to.clone() })
        && let Ok(bounds) = broker.bounds(&partition).await
    {
        produced.log_start_offset = bounds.log_start.as_i64();
        produced.high_watermark = bounds.high_watermark.as_i64();
    }
}

pub(super) async fn produce_once(
    call: &Call,
    request: v1::ProduceOnceRequest,
    time_left: Option<Duration>,
    header_key: Result<String, Error>,
) -> Answer<v1::ProduceOnceResponse> {
    call.hold_after_pause().await;
    let keyed = once_call(call, request, time_left, header_key?)?;
    Ok(once_response(&call.broker.keyed().produce(keyed).await.map_err(counted)?))
}

pub(super) fn once_call(
    call: &Call,
    request: v1::ProduceOnceRequest,
    time_left: Option<Duration>,
    header_key: String,
) -> Result<KeyedProduce, Error> {
    let mut keyed = begin(call, request.idempotency_key, header_key, request.compression, time_left)?;
    if request.atomic_writes.is_empty() {
        keyed.topics = vec![topic_name(request.topic)?];
        add_records(&mut keyed, 0, request.records, &request.partitions)?;
    } else if request.topic.is_empty() && request.records.is_empty() && request.partitions.is_empty() {
        make_atomic(&mut keyed, request.atomic_writes)?;
    } else {
        return Err(invalid(
            "atomic_writes",
            "they replace `topic`, `records` and `partitions`; give only one of the two forms",
        ));
    }
    Ok(keyed)
}

pub(super) fn once_response(answer: &KeyedAnswer) -> v1::ProduceOnceResponse {
    let (partitions, offsets) = places(answer);
    v1::ProduceOnceResponse { partitions, offsets, is_repeat: answer.is_repeat }
}

pub(super) async fn produce_atomic(
    call: &Call,
    request: v1::ProduceAtomicRequest,
    time_left: Option<Duration>,
    header_key: Result<String, Error>,
) -> Answer<v1::ProduceAtomicResponse> {
    call.hold_after_pause().await;
    let mut keyed = begin(call, request.idempotency_key, header_key?, request.compression, time_left)?;
    keyed.commit = request.commit.map(|commit| next_offsets(call, commit)).transpose()?;
    make_atomic(&mut keyed, request.writes)?;

    let answer = call.broker.keyed().produce(keyed).await.map_err(counted)?;
    let (partitions, offsets) = places(&answer);
    Ok(v1::ProduceAtomicResponse { partitions, offsets, is_repeat: answer.is_repeat })
}

fn make_atomic(keyed: &mut KeyedProduce, writes: Vec<v1::TopicRecords>) -> Result<(), Error> {
    keyed.is_atomic = true;
    let mut indexes = BTreeMap::new();
    for write in writes {
        let topic = *indexes.entry(topic_name(write.topic)?).or_insert_with_key(|name| {
            keyed.topics.push(name.clone());
            keyed.topics.len() as u32 - 1
        });
        add_records(keyed, topic, write.records, &write.partitions)?;
    }
    Ok(())
}

/// A call without records.
fn begin(
    call: &Call,
    field_key: String,
    header_key: String,
    codec: i32,
    time_left: Option<Duration>,
) -> Result<KeyedProduce, Error> {
    let idempotency_key = if field_key.is_empty() {
        header_key
    } else if header_key.is_empty() || header_key == field_key {
        field_key
    } else {
        return Err(invalid("idempotency_key", "the header Idempotency-Key has another key; give only one"));
    };

    let longest = timeout(&call.shared.limits, 0)?;
    Ok(KeyedProduce {
        idempotency_key,
        topics: Vec::new(),
        records: Vec::new(),
        compression: compression(codec)?,
        is_atomic: false,
        commit: None,
        timeout: time_left.map_or(longest, |left| left.min(longest)),
    })
}

fn add_records(
    keyed: &mut KeyedProduce,
    topic: u32,
    records: Vec<v1::Record>,
    partitions: &[i32],
) -> Result<(), Error> {
    if partitions.len() > 1 && partitions.len() != records.len() {
        let problem = format!(
            "there are {} for {} records; expected none, one for all records, or one for each",
            partitions.len(),
            records.len()
        );
        return Err(invalid("partitions", problem));
    }

    if keyed.records.is_empty() {
        keyed.records.reserve_exact(records.len());
    }
    for (index, record) in records.into_iter().enumerate() {
        let partition = match partitions.get(index).or(partitions.first()).copied() {
            None | Some(-1) => None,
            Some(number @ 0..) => Some(number.cast_unsigned()),
            Some(number) => {
                return Err(invalid(
                    "partitions",
                    format!("{number} is negative; only -1 lets the key choose"),
                ));
            }
        };
        keyed.records.push(sent_record(record, topic, partition)?);
    }
    Ok(())
}

pub(super) fn sent_record(
    record: v1::Record,
    topic: u32,
    partition: Option<u32>,
) -> Result<SentRecord, Error> {
    let timestamp_ms = record.timestamp.map(|time| to_ms("records.timestamp", &time)).transpose()?;
    let headers =
        record.headers.into_iter().map(|header| RecordHeader { key: header.key, value: header.value });
    Ok(SentRecord {
        topic,
        partition,
        timestamp_ms,
        key: record.key,
        value: record.value,
        headers: headers.collect(),
    })
}

fn places(answer: &KeyedAnswer) -> (Vec<i32>, Vec<i64>) {
    answer.places.iter().map(|(partition, offset)| (partition.0.cast_signed(), offset.as_i64())).unzip()
}
