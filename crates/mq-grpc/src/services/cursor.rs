//! Builds responses from the records at a cursor. Read, Fetch and FetchStream are built on this.

use super::convert::{failed_partition, to_topic_partition};
use super::record::{self, Decoded};
use crate::status::item_error;
use bytes::BytesMut;
use mq_broker::api::Error;
use mq_broker::config::TopicConfig;
use mq_broker::reader::{CutCheck, Encoder, Read};
use mq_broker::{BrokerSession, FetchedRecords, OffsetSpec, ResolvedPartition, TopicPartition};
use mq_port::COPIES;
use mq_proto::v1;
use mq_types::Batch;
use prost::Message;

/// The size of a response's fields that are set after the read (numbers, tags and lengths), in bytes.
const OTHER_FIELDS_BYTES: usize = 64;
/// How much the first fetch for a given number of records reads for each of them, in bytes.
const RECORD_ESTIMATE_BYTES: usize = 1 << 10;

/// Builds the response for one partition, which has `bytes_max` at most unless a single record or stored batch is larger.
#[derive(Default)]
pub(crate) struct PartitionEncoder {
    format: v1::BatchFormat,
    /// The number of decoded records that the response should have; `None`: only its size counts.
    batch_count: Option<usize>,
    envelope: v1::FetchedPartition,
    bytes_max: usize,
    decoded: Decoded,
    is_full: bool,
    batches: Vec<Batch>,
}

impl PartitionEncoder {
    pub(crate) fn new(format: v1::BatchFormat) -> PartitionEncoder {
        PartitionEncoder { format, ..PartitionEncoder::default() }
    }

    pub(crate) fn with_batch_count(self, batch_count: Option<usize>) -> PartitionEncoder {
        PartitionEncoder { batch_count, ..self }
    }

    pub(crate) fn into_message(self, read: &Read) -> v1::FetchedPartition {
        // A response without records repeats the client's epoch, so that the client can always send that of its last response.
        let leader_epoch =
            if let CutCheck::Epoch(epoch) = read.cursor.cuts { epoch } else { self.leader_epoch() };
        let mut kafka_batches = BytesMut::with_capacity(self.batches_bytes());
        for batch in &self.batches {
            batch.write_to(&mut kafka_batches);
        }
        v1::FetchedPartition {
            records: self.decoded.records,
            kafka_batches: kafka_batches.freeze(),
            next_offset: read.cursor.next,
            leader_epoch,
            log_start_offset: read.bounds.log_start.as_i64(),
            high_watermark: read.bounds.high_watermark.as_i64(),
            last_stable_offset: read.bounds.last_stable.as_i64(),
            ..self.envelope
        }
    }

    fn batches_bytes(&self) -> usize {
        self.batches.iter().map(Batch::len_bytes).sum()
    }
}

impl Encoder for PartitionEncoder {
    /// A batch is larger only if the topic once allowed more than it does now.
    fn estimate_bytes(&self, partition: &ResolvedPartition, bytes_max: usize) -> usize {
        let batch_bytes_max = TopicConfig::of(&partition.topic).max_message_bytes;
        let batch_bytes_max = usize::try_from(batch_bytes_max).unwrap_or(usize::MAX);
        bytes_max.max(batch_bytes_max).saturating_mul(record::HELD_FACTOR_MAX)
    }

    fn begin(&mut self, partition: &ResolvedPartition, bytes_max: usize) -> usize {
        *self = PartitionEncoder::new(self.format).with_batch_count(self.batch_count);
        self.envelope.topic_partition = Some(to_topic_partition(partition));
        self.bytes_max = bytes_max.saturating_sub(self.envelope.encoded_len() + OTHER_FIELDS_BYTES);
        self.bytes_max.min(self.batch_count.unwrap_or(usize::MAX).saturating_mul(RECORD_ESTIMATE_BYTES))
    }

    fn stored_batches(&mut self) -> Option<&mut Vec<Batch>> {
        (self.format == v1::BatchFormat::KafkaV2).then_some(&mut self.batches)
    }

    fn take(&mut self, records: &mut FetchedRecords) -> Result<(), Error> {
        let records_max = self.batch_count.unwrap_or(usize::MAX);
        self.is_full = self.decoded.take(records, self.bytes_max, records_max)?
            || self.decoded.records.len() == records_max;
        Ok(())
    }

    /// The first fetch may return only the few records that the last response had no room for.
    fn missing_bytes(&self) -> usize {
        let enough_bytes = if self.batch_count.is_some() { self.bytes_max } else { self.bytes_max / 2 };
        // An aborted transaction may have gigabytes, so a read without records tells the client how far it has come.
        if self.is_full || self.decoded.records.is_empty() || self.decoded.size_bytes >= enough_bytes {
            return 0;
        }
        self.bytes_max - self.decoded.size_bytes
    }

    fn leader_epoch(&self) -> i32 {
        self.batches.last().map_or(self.decoded.leader_epoch, Batch::leader_epoch)
    }

    fn finish(&mut self) -> usize {
        self.decoded.release_large_buffers() + COPIES * self.batches_bytes()
    }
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

#[cfg(test)]
mod tests;
