//! Builds responses from the records at a cursor. Read, Fetch and FetchStream are built on this.

use super::convert::{failed_partition, to_topic_partition};
use super::record::{self, Decoded};
use crate::call::Call;
use crate::status::{item_error, rejected};
use bytes::BytesMut;
use mq_broker::api::Error;
use mq_broker::config::TopicConfig;
use mq_broker::cursor::Cursor;
use mq_broker::{Bounds, BrokerSession, Fetched, OffsetSpec, ReadCharge, TopicPartition};
use mq_port::{COPIES, ResponsePermit};
use mq_proto::v1;
use prost::Message;

/// The size of a response's fields that are set after the read (numbers, tags and lengths), in bytes.
const OTHER_FIELDS_BYTES: usize = 64;

/// The result of one read.
pub(crate) struct ReadResult {
    pub(crate) fetched: v1::FetchedPartition,
    /// The memory that the response takes until it is sent, in bytes.
    pub(crate) held_bytes: usize,
    /// To be refunded if the records are not sent.
    pub(crate) charge: ReadCharge,
}

/// The most memory that the next read may take, in bytes; 0 if there is nothing to read. A batch is larger only if
/// the topic once allowed more than it does now.
pub(crate) fn held_bytes_max(cursor: &Cursor, broker: &BrokerSession, bytes_max: usize) -> usize {
    let known = broker.known_bounds(&cursor.partition);
    let has_more = known.is_none_or(|bounds| cursor.next < bounds.end(broker.isolation()).as_i64());
    let batch_bytes_max = TopicConfig::of(&cursor.partition.topic).max_message_bytes;
    let batch_bytes_max = usize::try_from(batch_bytes_max).unwrap_or(usize::MAX);
    if has_more { bytes_max.max(batch_bytes_max).saturating_mul(record::HELD_FACTOR_MAX) } else { 0 }
}

/// Waits for a permit for the memory of the response, and then reads as [`read`] does.
pub(crate) async fn read_with_permit(
    cursor: &mut Cursor,
    call: &Call,
    format: v1::BatchFormat,
    bytes_max: usize,
) -> Result<(v1::FetchedPartition, ResponsePermit), Error> {
    let mut wanted_bytes = held_bytes_max(cursor, &call.broker, bytes_max);
    loop {
        let mut permit = call.budget.acquire(wanted_bytes).await;
        let mut ahead = cursor.clone();
        let ReadResult { fetched, held_bytes, charge } =
            read(&mut ahead, &call.broker, format, bytes_max).await?;
        if permit.fits(held_bytes, &call.budget) {
            permit.shrink(held_bytes);
            *cursor = ahead;
            return Ok((fetched, permit));
        }
        // The response is larger than expected: it has a record from before the topic's max.message.bytes was
        // lowered. Read again, with a permit of the response's size.
        wanted_bytes = held_bytes;
        call.broker.refund(charge);
    }
}

/// Reads the records that are committed now, and moves the cursor past them. The result has `bytes_max` at most,
/// unless a single record (or stored batch) is larger.
pub(crate) async fn read(
    cursor: &mut Cursor,
    broker: &BrokerSession,
    format: v1::BatchFormat,
    bytes_max: usize,
) -> Result<ReadResult, Error> {
    let topic_partition = Some(to_topic_partition(&cursor.partition));
    let envelope = v1::FetchedPartition { topic_partition, ..Default::default() };
    let bytes_max = bytes_max.saturating_sub(envelope.encoded_len() + OTHER_FIELDS_BYTES);
    let ReadResult { fetched, held_bytes, charge } = match format {
        v1::BatchFormat::KafkaV2 => read_batches(cursor, broker, envelope, bytes_max).await?,
        _ => read_records(cursor, broker, envelope, bytes_max).await?,
    };
    assert!(
        fetched.next_offset >= cursor.next,
        "a reader never steps back: {} < {}",
        fetched.next_offset,
        cursor.next
    );
    cursor.next = fetched.next_offset;
    Ok(ReadResult { fetched, held_bytes, charge })
}

/// Reads batches as they are stored.
async fn read_batches(
    cursor: &mut Cursor,
    broker: &BrokerSession,
    envelope: v1::FetchedPartition,
    bytes_max: usize,
) -> Result<ReadResult, Error> {
    let mut stored = cursor.reader(broker).fetch(&cursor.partition, cursor.next, bytes_max).await?;
    cursor.told = Some(stored.bounds);
    let charge = ReadCharge::of(&stored);
    stored.batches.retain(|batch| !batch.attributes().is_control());
    let fetched = v1::FetchedPartition {
        next_offset: stored.next_offset.as_i64(),
        leader_epoch: stored.batches.last().map_or(0, mq_types::Batch::leader_epoch),
        kafka_batches: concatenate(&stored),
        ..with_bounds(envelope, stored.bounds)
    };
    let held_bytes = fetched.kafka_batches.len().saturating_mul(COPIES);
    Ok(ReadResult { fetched, held_bytes, charge })
}

/// Reads decoded records. The first fetch may return only the few records that the last response had no room for,
/// so this continues until the response is half full, or has all that was there at first. Later records are not chased:
/// at a follower each fetch takes a round trip, in which a busy partition grows again.
async fn read_records(
    cursor: &mut Cursor,
    broker: &BrokerSession,
    mut fetched: v1::FetchedPartition,
    bytes_max: usize,
) -> Result<ReadResult, Error> {
    let mut decoded = Decoded::default();
    let mut charge = ReadCharge::default();
    let mut first_end = None;
    fetched.next_offset = cursor.next;
    loop {
        let left_bytes = bytes_max.saturating_sub(decoded.size_bytes);
        let before = fetched.next_offset;
        let reader = cursor.reader(broker);
        let read = reader.fetch_records(&cursor.partition, before, left_bytes, |records| {
            cursor.told = Some(records.bounds);
            let is_full = decoded.take(records, bytes_max).map_err(|error| rejected(broker, error))?;
            fetched = with_bounds(std::mem::take(&mut fetched), records.bounds);
            fetched.next_offset = records.next_offset.as_i64();
            Ok(is_full)
        });
        let (is_full, charged) = match read.await {
            Ok(read) => read,
            Err(error) if decoded.records.is_empty() => return Err(error),
            Err(_) => break, // the next read begins here, and reports the error
        };
        charge += charged;
        let end = *first_end.get_or_insert(readable_end(broker, &fetched));
        let is_at_end = fetched.next_offset == before || fetched.next_offset >= end;
        // An aborted transaction may have gigabytes, so the client is told how far the read has come.
        if is_full || is_at_end || decoded.records.is_empty() || decoded.size_bytes >= bytes_max / 2 {
            break;
        }
    }
    let held_bytes = decoded.release_large_buffers();
    (fetched.records, fetched.leader_epoch) = (decoded.records, decoded.leader_epoch);
    Ok(ReadResult { fetched, held_bytes, charge })
}

/// The result for a partition that could not be read from `next_offset` (-1: not known).
pub(crate) fn failed(
    broker: &BrokerSession,
    asked: &TopicPartition,
    next_offset: i64,
    error: &Error,
) -> v1::FetchedPartition {
    v1::FetchedPartition {
        topic_partition: Some(failed_partition(broker, asked)),
        error: Some(item_error(error)),
        next_offset,
        log_start_offset: -1,
        high_watermark: -1,
        last_stable_offset: -1,
        ..Default::default()
    }
}

/// The offset that a client has named as its start; -1 if it has named a time or an anchor.
pub(crate) fn named_offset(start: OffsetSpec) -> i64 {
    match start {
        OffsetSpec::Offset(offset) => offset,
        _ => -1,
    }
}

/// The size of a partition's records in a response, in bytes. This size counts for `min_bytes` and for credit.
pub(crate) fn payload_bytes(fetched: &v1::FetchedPartition) -> usize {
    fetched.kafka_batches.len() + fetched.records.iter().map(record::size_bytes).sum::<usize>()
}

/// Whether a read has taken all that its reader may read.
pub(crate) fn has_reached_end(broker: &BrokerSession, fetched: &v1::FetchedPartition) -> bool {
    fetched.next_offset >= readable_end(broker, fetched)
}

fn readable_end(broker: &BrokerSession, fetched: &v1::FetchedPartition) -> i64 {
    broker.isolation().end(fetched.last_stable_offset, fetched.high_watermark)
}

fn with_bounds(fetched: v1::FetchedPartition, bounds: Bounds) -> v1::FetchedPartition {
    v1::FetchedPartition {
        log_start_offset: bounds.log_start.as_i64(),
        high_watermark: bounds.high_watermark.as_i64(),
        last_stable_offset: bounds.last_stable.as_i64(),
        ..fetched
    }
}

fn concatenate(fetched: &Fetched) -> bytes::Bytes {
    let mut out = BytesMut::with_capacity(fetched.batches.iter().map(mq_types::Batch::len_bytes).sum());
    for batch in &fetched.batches {
        batch.write_to(&mut out);
    }
    out.freeze()
}

#[cfg(test)]
mod tests;
