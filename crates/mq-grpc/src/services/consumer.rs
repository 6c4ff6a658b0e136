//! ConsumerService: the long poll and offsets. The streams are in `read` and `fetch_stream`.

use super::convert::{
    failed_partition, from_ms, isolation, offset_spec, partition, partition_spec, to_topic_partition,
};
use super::cursor::{self, PartitionEncoder};
use super::fetch_stream::fetch_stream;
use super::read::read;
use super::record::FRAMING_BYTES;
use super::response_stream::Responses;
use crate::call::{Call, FETCH_BYTES_DEFAULT};
use crate::status::{Answer, item_error};
use futures::stream::{self, StreamExt};
use mq_broker::api::{Error, invalid};
use mq_broker::auth::Meter;
use mq_broker::reader::{Cursor, CutCheck, Encoder, PartitionRequest, RETRY_PAUSE, Read, wait_for_any};
use mq_broker::{BrokerSession, OffsetSpec, ReadCharge, TopicPartition, jittered};
use mq_port::grpc::time_left;
use mq_port::{FollowedPartitions, ResponsePermit};
use mq_proto::v1;
use mq_proto::v1::consumer_service_server::ConsumerService;
use mq_types::ErrorReason;
use prost::Message;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Streaming;

/// How long a fetch waits if the request does not say, in ms.
const FETCH_WAIT_DEFAULT_MS: u64 = 500;
/// The memory that one partition takes in a response besides its records, in bytes. An error takes more, but has no
/// records and can use their memory.
const PARTITION_BYTES: usize = 256;
/// A response with less space left than this is sent without reading another partition, in bytes.
const READ_BYTES_MIN: usize = 512;
/// Partitions that ListOffsets looks up at the same time.
const OFFSETS_CONCURRENT_MAX_COUNT: usize = 32;

/// Serves ConsumerService.
pub(crate) struct Consumer;

/// A partition of a fetch, with the cursor that reads it, or the error that prevents reading.
struct OpenedPartition {
    asked: PartitionRequest,
    cursor: Result<Cursor, Error>,
}

/// The result of one pass over the partitions of a fetch.
#[derive(Default)]
struct Pass {
    partitions: Vec<v1::FetchedPartition>,
    /// The size of `partitions` in the response, in bytes.
    size_bytes: usize,
    /// The size of the records in `partitions`, in bytes.
    payload_bytes: usize,
    /// What `partitions` have cost the client's quota.
    charge: ReadCharge,
    /// A partition has failed, which the client should know at once.
    failed: bool,
    /// A partition has no leader. The client is told so only if that lasts until the response is due.
    lacks_leader: bool,
    /// The response is full, so that waiting for more records would not add to it.
    full: bool,
    /// Cursors at the end of their partition. The call waits for records there.
    waiting: Vec<Cursor>,
}

/// The limits of a fetch.
struct FetchLimits {
    bytes_max: usize,
    bytes_min: usize,
    until: Instant,
    /// The client is willing to wait for records.
    waits: bool,
    format: v1::BatchFormat,
}

service! {
    impl ConsumerService for Consumer;
    read(v1::ReadRequest) -> Responses<v1::ReadResponse>;
    fetch_stream(Streaming<v1::FetchStreamRequest>) -> Responses<v1::FetchStreamResponse>;
    fetch(v1::FetchRequest, time_left) -> v1::FetchResponse;
    list_offsets(v1::ListOffsetsRequest) -> v1::ListOffsetsResponse;
}

async fn fetch(
    call: &Call,
    request: v1::FetchRequest,
    time_left: Option<Duration>,
) -> Answer<v1::FetchResponse> {
    let call = call.clone().for_reading();
    call.broker.wait_for_quota(Meter::BytesOut).await;
    let call = call.with_isolation(request.isolation_level)?;
    let (response, permit) = long_poll(&call, request, time_left).await?;
    call.budget.hand_over(permit);
    Ok(response)
}

async fn list_offsets(call: &Call, request: v1::ListOffsetsRequest) -> Answer<v1::ListOffsetsResponse> {
    call.check_count(request.partitions.len())?;
    let broker = call.broker.reading(isolation(request.isolation_level)?);
    let parsed = request.partitions.into_iter().map(partition_spec).collect::<Result<Vec<_>, _>>()?;
    let listed = stream::iter(parsed).map(|(to, spec)| list_one(&broker, to, spec));
    Ok(v1::ListOffsetsResponse { offsets: listed.buffered(OFFSETS_CONCURRENT_MAX_COUNT).collect().await })
}

fn limits(
    call: &Call,
    request: &v1::FetchRequest,
    time_left: Option<Duration>,
) -> Result<FetchLimits, Error> {
    let most = call.shared.limits.response_bytes_max;
    let wait_ms = request.max_wait_ms.map_or(Ok(FETCH_WAIT_DEFAULT_MS), u64::try_from);
    let wait_ms =
        wait_ms.map_err(|_| invalid("max_wait_ms", "it is negative; use 0 to return immediately"))?;
    let wait = Duration::from_millis(wait_ms.min(call.shared.limits.fetch_wait_ms_max));
    let bytes_max = bytes("max_bytes", request.max_bytes, FETCH_BYTES_DEFAULT)?.min(most);
    Ok(FetchLimits {
        bytes_max,
        bytes_min: bytes("min_bytes", request.min_bytes, 1)?.min(bytes_max),
        until: Instant::now() + time_left.map_or(wait, |left| left.min(wait)),
        waits: wait_ms > 0,
        format: format(request.format)?,
    })
}

/// Reads all partitions of a fetch. While they have less than the client's minimum, waits for records and reads
/// again.
async fn long_poll(
    call: &Call,
    request: v1::FetchRequest,
    time_left: Option<Duration>,
) -> Result<(v1::FetchResponse, ResponsePermit), Error> {
    let limits = limits(call, &request, time_left)?;
    call.check_count(request.partitions.len())?;
    let mut followed = FollowedPartitions::default();
    call.budget.follow(request.partitions.len(), &mut followed)?;
    let mut opened = Vec::with_capacity(request.partitions.len());
    for item in request.partitions {
        let asked = partition_request(item, limits.bytes_max)?;
        opened.push(OpenedPartition { cursor: Err(Error::NoLeader { retry_after_ms: 0 }), asked });
    }
    loop {
        // Start offsets are found only once. ANCHOR_LATEST would otherwise move past the very records that the call
        // waits for.
        for OpenedPartition { asked, cursor } in &mut opened {
            if cursor.as_ref().is_err_and(lacks_leader) {
                *cursor = Cursor::open(&call.broker, &asked.to, asked.start, asked.cuts).await;
            }
        }
        let mut permit = call.budget.acquire_in_time(held_bytes_max(&call.broker, &opened, &limits)).await?;
        let pass = permit.while_reading(read_all(&call.broker, &opened, &limits)).await;
        let left = limits.until.saturating_duration_since(Instant::now());
        let enough = pass.payload_bytes >= limits.bytes_min || pass.full || pass.failed;
        if enough || left.is_zero() || call.shared.stopping.is_cancelled() {
            return Ok((v1::FetchResponse { partitions: pass.partitions }, permit));
        }
        call.broker.refund(pass.charge);
        drop(permit); // a call that waits for records does not keep memory from others
        let wait = if pass.lacks_leader { left.min(jittered(RETRY_PAUSE)) } else { left };
        tokio::select! {
            () = wait_for_any(&call.broker, pass.waiting.iter().collect(), wait) => {}
            () = call.shared.stopping.cancelled() => {}
        }
    }
}

fn lacks_leader(error: &Error) -> bool {
    error.reason() == ErrorReason::NoLeader
}

/// The most memory that a pass may take, in bytes: for a full response, or for a single batch that is larger.
fn held_bytes_max(broker: &BrokerSession, opened: &[OpenedPartition], limits: &FetchLimits) -> usize {
    let cursors = opened.iter().filter_map(|OpenedPartition { cursor, .. }| cursor.as_ref().ok());
    let has_more = |cursor: &&Cursor| {
        broker
            .known_bounds(&cursor.partition)
            .is_none_or(|bounds| cursor.offset() < bounds.end(broker.isolation()))
    };
    let encoder = PartitionEncoder::new(limits.format);
    let largest =
        cursors.filter(has_more).map(|it| encoder.estimate_bytes(&it.partition, limits.bytes_max)).max();
    largest.unwrap_or(0) + opened.len() * PARTITION_BYTES
}

/// Reads all partitions once, until the response is full.
async fn read_all(broker: &BrokerSession, opened: &[OpenedPartition], limits: &FetchLimits) -> Pass {
    let mut pass = Pass::default();
    for OpenedPartition { asked, cursor } in opened {
        let left = limits.bytes_max.saturating_sub(pass.size_bytes);
        if pass.size_bytes > 0 && left < READ_BYTES_MIN {
            pass.full = true;
            break;
        }
        let mut from = cursor::named_offset(asked.start); // the offset from which the partition is read
        let mut encoder = PartitionEncoder::new(limits.format);
        let read = match cursor {
            Ok(cursor) if limits.waits && cursor.is_at_end(broker) => {
                pass.waiting.push(cursor.clone());
                continue;
            }
            Ok(cursor) => {
                from = cursor.next;
                cursor.read(broker, &mut encoder, asked.bytes_max.min(left)).await
            }
            Err(error) => Err(error.clone()),
        };
        let (fetched, charge) = match read {
            Ok(read) => {
                encoder.finish();
                let fetched = encoder.into_message(&read);
                let Read { cursor, bounds, charge } = read;
                if cursor.offset() < bounds.end(broker.isolation()) {
                    pass.full = true;
                } else {
                    pass.waiting.push(cursor);
                }
                if fetched.next_offset == from {
                    continue; // nothing new: no records, and no gap that was skipped
                }
                (fetched, charge)
            }
            Err(error) => {
                match lacks_leader(&error) {
                    true => pass.lacks_leader = true,
                    false => pass.failed = true,
                }
                (cursor::failed(broker, &asked.to, from, &error), ReadCharge::default())
            }
        };
        let (size_bytes, payload_bytes) =
            (fetched.encoded_len() + FRAMING_BYTES, cursor::payload_bytes(&fetched));
        // A record that is larger than the response may be is sent as the only record. Errors of other partitions may
        // go with it. A first error is sent however large it is, or its client would ask again for ever.
        if size_bytes > left && !pass.partitions.is_empty() && (pass.payload_bytes > 0 || payload_bytes == 0)
        {
            broker.refund(charge);
            pass.full = true;
            break;
        }
        // A read that has found only a gap would find the same one again, so its client must be told to go on.
        pass.full |= payload_bytes == 0 && fetched.next_offset > from;
        pass.size_bytes += size_bytes;
        pass.payload_bytes += payload_bytes;
        pass.charge += charge;
        pass.partitions.push(fetched);
    }
    pass
}

async fn list_one(broker: &BrokerSession, to: TopicPartition, spec: OffsetSpec) -> v1::PartitionOffset {
    let found = async {
        let partition = broker.resolve(&to)?;
        let found = broker.find_offset(&partition, spec).await?;
        Ok::<_, Error>((partition, found))
    };
    match found.await {
        Ok((partition, found)) => v1::PartitionOffset {
            topic_partition: Some(to_topic_partition(&partition)),
            error: None,
            offset: found.offset.as_i64(),
            leader_epoch: i32::try_from(found.term.0).unwrap_or(i32::MAX),
            timestamp: found.appended_at_ms.map(from_ms),
        },
        Err(error) => v1::PartitionOffset {
            topic_partition: Some(failed_partition(broker, &to)),
            error: Some(item_error(&error)),
            offset: -1,
            ..Default::default()
        },
    }
}

/// Parses a partition of a fetch. Its part of the response may have `bytes_max` at most.
pub(crate) fn partition_request(
    item: v1::FetchPartition,
    bytes_max: usize,
) -> Result<PartitionRequest, Error> {
    let (to, start) = (partition(item.topic_partition)?, offset_spec(item.start)?);
    Ok(PartitionRequest {
        to,
        start,
        cuts: CutCheck::Epoch(if matches!(start, OffsetSpec::Offset(_)) { item.leader_epoch } else { 0 }),
        bytes_max: bytes("partitions.max_bytes", item.max_bytes, bytes_max)?.min(bytes_max),
    })
}

/// A size in a request, in bytes; 0 means the default.
fn bytes(field: &'static str, asked: i32, default: usize) -> Result<usize, Error> {
    match usize::try_from(asked) {
        Ok(0) => Ok(default),
        Ok(asked) => Ok(asked),
        Err(_) => Err(invalid(field, format!("{asked} is negative; give bytes, or 0"))),
    }
}

/// The format that a request asks for. Without one, responses have decoded records.
pub(crate) fn format(asked: i32) -> Result<v1::BatchFormat, Error> {
    match v1::BatchFormat::try_from(asked) {
        Ok(v1::BatchFormat::KafkaV2) => Ok(v1::BatchFormat::KafkaV2),
        Ok(_) => Ok(v1::BatchFormat::Records),
        Err(_) => Err(invalid("format", format!("{asked} is unknown; expected records (1) or kafka_v2 (2)"))),
    }
}

#[cfg(test)]
mod tests;
