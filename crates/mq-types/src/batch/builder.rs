//! Builds batches from records, in the client library and in brokers that receive single records.
//!
//! The caller decides when a batch is full.

use super::{
    Attributes, Batch, HEADER_BYTES, LENGTH_END, MAGIC, NewRecord, PREFIX_BYTES, ProducerIdentity, varint,
};
use crate::{Compression, crc32c::crc32c};
use bytes::{BufMut, BytesMut};

/// The largest batch. The field `batchLength` has 31 bits.
const SIZE_BYTES_MAX: usize = i32::MAX as usize;

/// Why a record was not added to the batch, which is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PushError {
    /// The batch would be too large for its format.
    #[error(
        "the batch would have {size_bytes} bytes; the format's limit is {SIZE_BYTES_MAX}: start a new batch"
    )]
    TooLarge {
        /// The size that the batch would have without compression.
        size_bytes: usize,
    },
    /// The timestamp is too far from that of the first record: the difference must fit into 64 bits.
    #[error("timestamp {timestamp_ms} ms is too far from the batch's first, {base_timestamp_ms} ms")]
    Timestamp {
        /// The timestamp of the record.
        timestamp_ms: i64,
        /// The timestamp of the first record in the batch.
        base_timestamp_ms: i64,
    },
}

/// Builds a batch, record by record.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    /// Space for the header, then the encoded records without compression.
    bytes: BytesMut,
    record_count: u32,
    /// The offset delta of the next record.
    span: u32,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
}

impl Default for BatchBuilder {
    fn default() -> BatchBuilder {
        BatchBuilder::new()
    }
}

impl BatchBuilder {
    /// A batch without records.
    pub fn new() -> BatchBuilder {
        BatchBuilder::with_capacity(HEADER_BYTES)
    }

    /// A batch without records, with memory for `size_bytes`. Up to this size, adding records does not reallocate.
    pub fn with_capacity(size_bytes: usize) -> BatchBuilder {
        let mut bytes = BytesMut::with_capacity(size_bytes.max(HEADER_BYTES));
        bytes.put_bytes(0, HEADER_BYTES);
        BatchBuilder { bytes, record_count: 0, span: 0, base_timestamp_ms: 0, max_timestamp_ms: i64::MIN }
    }

    /// The number of records so far.
    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    /// Whether there are no records yet.
    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// The present size of the batch in bytes, without compression.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The size that the batch would have with this record, in bytes without compression.
    pub fn size_bytes_with(&self, record: &NewRecord<'_>) -> usize {
        let delta_ms = record.timestamp_ms.wrapping_sub(self.first_timestamp_ms(record));
        self.size_bytes_with_body(record.body_bytes(delta_ms, self.span))
    }

    /// Adds a record at the next offset.
    ///
    /// # Errors
    /// The record does not fit into this batch. It fits into a new one, unless the record alone is too large.
    pub fn push(&mut self, record: &NewRecord<'_>) -> Result<(), PushError> {
        let base_timestamp_ms = self.first_timestamp_ms(record);
        let timestamp_ms = record.timestamp_ms;
        let delta_ms = timestamp_ms
            .checked_sub(base_timestamp_ms)
            .ok_or(PushError::Timestamp { timestamp_ms, base_timestamp_ms })?;
        let body_bytes = record.body_bytes(delta_ms, self.span);
        let size_bytes = self.size_bytes_with_body(body_bytes);
        if size_bytes > SIZE_BYTES_MAX {
            return Err(PushError::TooLarge { size_bytes });
        }
        self.bytes.reserve(size_bytes - self.bytes.len());
        record.put(&mut self.bytes, body_bytes, delta_ms, self.span);
        assert_eq!(self.bytes.len(), size_bytes, "a record has the size that was computed before");
        self.base_timestamp_ms = base_timestamp_ms;
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        self.record_count += 1;
        self.span += 1;
        Ok(())
    }

    /// Leaves the offsets before `offset_delta` without a record. A broker accepts a batch with such gaps only in a
    /// request that has `expected_next_offset`.
    ///
    /// # Panics
    /// If the batch already extends beyond that offset, or the offset needs more than 31 bits.
    pub fn skip_to(&mut self, offset_delta: u32) {
        assert!((self.span..=Batch::SPAN_MAX_COUNT).contains(&offset_delta), "offsets ascend within 31 bits");
        self.span = offset_delta;
    }

    /// Finishes the batch, and leaves an empty builder. The base offset is 0 and the leader epoch -1 until the leader
    /// sets them.
    ///
    /// The records stay uncompressed if compression does not make them smaller.
    ///
    /// # Panics
    /// If there are no records.
    pub fn finish(&mut self, compression: Compression) -> Batch {
        self.finish_as(None, compression)
    }

    /// The same as [`BatchBuilder::finish`], for a producer that may be idempotent.
    ///
    /// # Panics
    /// If there are no records.
    pub fn finish_as(&mut self, producer: Option<ProducerIdentity>, compression: Compression) -> Batch {
        assert!(!self.is_empty(), "a batch has at least one record");
        let BatchBuilder { mut bytes, record_count, span, base_timestamp_ms, max_timestamp_ms } =
            std::mem::take(self);
        let mut used = Compression::None;
        if compression != Compression::None {
            let compressed = compression
                .compress(&bytes[HEADER_BYTES..])
                .expect("less than 2 GiB in memory is within the limits of every codec");
            if compressed.len() < bytes.len() - HEADER_BYTES {
                bytes.truncate(HEADER_BYTES);
                bytes.extend_from_slice(&compressed);
                used = compression;
            }
        }
        let last_offset_delta = span - 1;
        let mut fields = &mut bytes[PREFIX_BYTES..HEADER_BYTES];
        fields.put_u16(Attributes::with_compression(used).0);
        fields.put_u32(last_offset_delta);
        fields.put_i64(base_timestamp_ms);
        fields.put_i64(max_timestamp_ms);
        ProducerIdentity::put(producer, &mut fields);
        fields.put_u32(record_count);

        let rest = bytes.split_off(PREFIX_BYTES).freeze();
        let batch_length =
            u32::try_from(PREFIX_BYTES + rest.len() - LENGTH_END).expect("the size is limited to 31 bits");
        let mut prefix = [0; PREFIX_BYTES];
        let mut fields = &mut prefix[..];
        fields.put_u64(0);
        fields.put_u32(batch_length);
        fields.put_i32(-1); // leader epoch: not set
        fields.put_u8(MAGIC);
        fields.put_u32(crc32c(&rest));
        Batch::from_parts(prefix, rest).expect("the builder makes well-formed batches")
    }

    /// The size that the batch would have with a record of `body_bytes` after its length field.
    fn size_bytes_with_body(&self, body_bytes: usize) -> usize {
        self.bytes.len() + varint::len_bytes(body_bytes as i64) + body_bytes
    }

    /// The timestamp of the first record in the batch, which is `record` if the batch is empty.
    fn first_timestamp_ms(&self, record: &NewRecord<'_>) -> i64 {
        if self.is_empty() { record.timestamp_ms } else { self.base_timestamp_ms }
    }
}
