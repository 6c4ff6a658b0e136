//! Record batches: Kafka's RecordBatch v2, which is stored and sent without conversion.
//!
//! Source: the Kafka protocol documentation, "Record Batch". All integers are big endian.
//!
//! ```text
//!  0 baseOffset i64      8 batchLength i32    12 partitionLeaderEpoch i32   16 magic i8   17 crc u32
//! 21 attributes i16     23 lastOffsetDelta i32   27 baseTimestamp i64   35 maxTimestamp i64
//! 43 producerId i64     51 producerEpoch i16     53 baseSequence i32    57 recordCount i32   61 records
//! ```
//!
//! The checksum (CRC-32C) covers everything from byte 21 on. The leader changes only the base offset and the leader
//! epoch, which are in the first 21 bytes. So a [`Batch`] owns a copy of these bytes and shares the rest.

mod attributes;
mod builder;
mod call_keys;
mod error;
mod headers;
mod marker;
mod producer;
mod provenance;
mod record;
mod records;
mod retain;
mod validate;
mod varint;

pub use attributes::{Attributes, TimestampType};
pub use builder::{BatchBuilder, PushError};
pub use call_keys::{CallKey, CallKeys, KeyHash};
pub use error::{BatchError, RecordError, RecordField};
pub use marker::TransactionPart;
pub use producer::{ProducerIdentity, REMEMBERED_BATCHES_COUNT};
pub use provenance::{Offer, Provenance};
pub use record::{NewRecord, Record, RecordHeader, RecordRef};
pub use records::Records;
pub use validate::{ValidateOptions, ValidatedBatch, validate, validate_in, validate_with_gaps};

use crate::{Compression, Offset, Term, crc32c::crc32c};
use bytes::{Bytes, BytesMut};

/// The size of the fields before the part that the checksum covers.
pub const PREFIX_BYTES: usize = 21;
/// The size of the whole header.
pub const HEADER_BYTES: usize = 61;
/// The end of the field `batchLength`, which counts only the bytes after itself.
const LENGTH_END: usize = 12;
/// The magic of RecordBatch v2.
const MAGIC: u8 = 2;

/// A record batch with a well-formed header. Its checksum and its records may be wrong until [`validate`] has checked
/// them.
///
/// Invariant: magic is 2, `batchLength` is right, `0 <= recordCount <= lastOffsetDelta + 1`, and the offsets of all
/// records are below 2^63.
#[derive(Clone, Debug, Eq)]
pub struct Batch {
    prefix: [u8; PREFIX_BYTES],
    rest: Bytes,
    /// See [`Batch::is_detached`].
    is_detached: bool,
}

impl PartialEq for Batch {
    fn eq(&self, other: &Batch) -> bool {
        self.prefix == other.prefix && self.rest == other.rest
    }
}

/// Decoding and encoding.
impl Batch {
    /// Decodes `bytes`, which must be exactly one batch. The records are shared with `bytes`, not copied. Checks
    /// neither the checksum nor the records: see [`validate`].
    ///
    /// # Errors
    /// The header is not well-formed, or bytes are missing or left over.
    pub fn decode(mut bytes: Bytes) -> Result<Batch, BatchError> {
        let available_bytes = bytes.len() as u64;
        let empty = BatchError::Truncated { needed_bytes: HEADER_BYTES as u64, available_bytes };
        let batch = next_batch(&mut bytes)?.ok_or(empty)?;
        match bytes.len() as u64 {
            0 => Ok(batch),
            excess_bytes => Err(BatchError::TrailingBytes { excess_bytes }),
        }
    }

    /// Puts the parts of a batch together again that the log or a peer sent. Returns `None` if the header is not
    /// well-formed. Does not check the checksum: see [`Batch::checksum_matches`].
    pub fn from_parts(prefix: [u8; PREFIX_BYTES], rest: Bytes) -> Option<Batch> {
        Batch::check_header(prefix, rest).ok()
    }

    fn check_header(prefix: [u8; PREFIX_BYTES], rest: Bytes) -> Result<Batch, BatchError> {
        let (needed_bytes, available_bytes) = (HEADER_BYTES as u64, (PREFIX_BYTES + rest.len()) as u64);
        if available_bytes < needed_bytes {
            return Err(BatchError::Truncated { needed_bytes, available_bytes });
        }
        let batch = Batch { prefix, rest, is_detached: false };
        let needed_bytes = size_bytes_from_prefix(&batch.prefix)?;
        if needed_bytes > available_bytes {
            return Err(BatchError::Truncated { needed_bytes, available_bytes });
        }
        if needed_bytes < available_bytes {
            return Err(BatchError::TrailingBytes { excess_bytes: available_bytes - needed_bytes });
        }
        let record_count = i32::from_be_bytes(batch.rest_field::<57, 4>());
        let last_offset_delta = i32::from_be_bytes(batch.rest_field::<23, 4>());
        if last_offset_delta < 0 || record_count < 0 || batch.record_count() > batch.span() {
            return Err(batch.counts_error());
        }
        let base_offset = i64::from_be_bytes(batch.prefix_field::<0, 8>());
        if base_offset < 0 || base_offset.checked_add(i64::from(batch.span())).is_none() {
            return Err(BatchError::BaseOffset { base_offset });
        }
        Ok(batch)
    }

    /// The same batch, copied into a buffer of its own unless it [is detached](Batch::is_detached) already.
    #[must_use]
    pub fn detached(&self) -> Batch {
        let rest = if self.is_detached { self.rest.clone() } else { Bytes::copy_from_slice(&self.rest) };
        Batch { prefix: self.prefix, rest, is_detached: true }
    }

    /// Whether keeping the batch is known to keep no uncounted memory alive, such as the rest of a request.
    pub fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Declares that the batch has a buffer of its own, or one that counts against a memory limit for as long as it lives.
    #[must_use]
    pub fn assume_detached(self) -> Batch {
        Batch { is_detached: true, ..self }
    }

    /// The first 21 bytes, which hold the fields that the leader sets.
    pub fn prefix(&self) -> &[u8; PREFIX_BYTES] {
        &self.prefix
    }

    /// A copy of the whole header.
    pub fn header(&self) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        header[..PREFIX_BYTES].copy_from_slice(&self.prefix);
        header[PREFIX_BYTES..].copy_from_slice(&self.rest[..HEADER_BYTES - PREFIX_BYTES]);
        header
    }

    /// Everything from byte 21 on. Cloning it shares the bytes.
    pub fn rest(&self) -> &Bytes {
        &self.rest
    }

    /// The size of the whole batch in bytes.
    pub fn len_bytes(&self) -> usize {
        PREFIX_BYTES + self.rest.len()
    }

    /// Appends the encoded batch to `buffer`.
    pub fn write_to(&self, buffer: &mut BytesMut) {
        buffer.reserve(self.len_bytes());
        buffer.extend_from_slice(&self.prefix);
        buffer.extend_from_slice(&self.rest);
    }

    /// Copies the encoded batch into one buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut buffer = BytesMut::new();
        self.write_to(&mut buffer);
        buffer.freeze()
    }
}

/// Header fields.
impl Batch {
    /// The offset of the first record.
    pub fn base_offset(&self) -> Offset {
        Offset(u64::from_be_bytes(self.prefix_field::<0, 8>()))
    }

    /// The leader epoch; -1 until the leader sets it. Only the lower 32 bits of a term fit in here.
    pub fn leader_epoch(&self) -> i32 {
        i32::from_be_bytes(self.prefix_field::<12, 4>())
    }

    /// The checksum in the header.
    pub fn checksum(&self) -> u32 {
        u32::from_be_bytes(self.prefix_field::<17, 4>())
    }

    /// Whether the bytes have the checksum in the header.
    pub fn checksum_matches(&self) -> bool {
        self.checksum() == crc32c(&self.rest)
    }

    /// The compression and other flags.
    pub fn attributes(&self) -> Attributes {
        Attributes(u16::from_be_bytes(self.rest_field::<21, 2>()))
    }

    /// How the records are compressed.
    ///
    /// # Errors
    /// [`BatchError::UnknownCompression`] if no codec has the number.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        self.attributes().compression()
    }

    /// The offset of the last record minus that of the first one, as they were when the batch was appended.
    pub fn last_offset_delta(&self) -> u32 {
        u32::from_be_bytes(self.rest_field::<23, 4>())
    }

    /// How many offsets the batch takes. Compaction may remove records from a batch, but does not change its offsets.
    pub fn span(&self) -> u32 {
        self.last_offset_delta() + 1
    }

    /// The offset after the last record.
    pub fn end_offset(&self) -> Offset {
        self.base_offset().plus(self.span())
    }

    /// The time to which the timestamps of the records are relative, in ms since the Unix epoch.
    pub fn base_timestamp_ms(&self) -> i64 {
        i64::from_be_bytes(self.rest_field::<27, 8>())
    }

    /// The greatest timestamp of the records, in ms since the Unix epoch. With [`TimestampType::CreateTime`] the
    /// client has set it, and it may be wrong.
    pub fn max_timestamp_ms(&self) -> i64 {
        i64::from_be_bytes(self.rest_field::<35, 8>())
    }

    /// The idempotent producer. `None` if there is none, or if [`validate`] would refuse its fields.
    pub fn producer(&self) -> Option<ProducerIdentity> {
        self.checked_producer().ok().flatten()
    }

    fn checked_producer(&self) -> Result<Option<ProducerIdentity>, BatchError> {
        ProducerIdentity::from_fields(self.producer_id(), self.producer_epoch(), self.base_sequence())
    }

    /// The id of the idempotent producer; -1: none.
    pub fn producer_id(&self) -> i64 {
        i64::from_be_bytes(self.rest_field::<43, 8>())
    }

    /// The epoch of the idempotent producer; -1: none.
    pub fn producer_epoch(&self) -> i16 {
        i16::from_be_bytes(self.rest_field::<51, 2>())
    }

    /// The sequence number of the first record; -1: none.
    pub fn base_sequence(&self) -> i32 {
        i32::from_be_bytes(self.rest_field::<53, 4>())
    }

    /// The number of records. Smaller than the span if compaction has removed some.
    pub fn record_count(&self) -> u32 {
        u32::from_be_bytes(self.rest_field::<57, 4>())
    }

    /// The encoded records, which may be compressed. Shared, not copied.
    pub fn records_data(&self) -> Bytes {
        self.rest.slice(HEADER_BYTES - PREFIX_BYTES..)
    }

    /// The field of `N` bytes at byte `AT` of the batch, which the checksum does not cover.
    fn prefix_field<const AT: usize, const N: usize>(&self) -> [u8; N] {
        const { assert!(AT + N <= PREFIX_BYTES) };
        self.prefix[AT..AT + N].try_into().expect("the range has N bytes")
    }

    /// The field of `N` bytes at byte `AT` of the batch, which the checksum covers.
    fn rest_field<const AT: usize, const N: usize>(&self) -> [u8; N] {
        const { assert!(PREFIX_BYTES <= AT && AT + N <= HEADER_BYTES) };
        let at = AT - PREFIX_BYTES;
        self.rest[at..at + N].try_into().expect("the range has N bytes")
    }

    fn counts_error(&self) -> BatchError {
        BatchError::Counts {
            record_count: self.record_count().cast_signed(),
            last_offset_delta: i32::from_be_bytes(self.rest_field::<23, 4>()),
        }
    }
}

/// Changes of the header before a batch is appended.
impl Batch {
    /// Sets the base offset and the leader epoch. The checksum covers neither.
    pub fn stamp(&mut self, base_offset: Offset, leader_epoch: Term) {
        assert!(
            base_offset.as_i64().checked_add(i64::from(self.span())).is_some(),
            "no offsets are left after {base_offset}"
        );
        self.prefix[..8].copy_from_slice(&base_offset.as_i64().to_be_bytes());
        self.prefix[12..16].copy_from_slice(&(leader_epoch.0 as i32).to_be_bytes());
    }

    /// Gives every record this time (`message.timestamp.type=LogAppendTime`). Changes the attributes, the greatest
    /// timestamp and the checksum, and copies the records if they are shared.
    pub fn set_log_append_time(&mut self, now_ms: i64) {
        let attributes = self.attributes().with_log_append_time();
        self.change_rest(|rest| {
            rest[..2].copy_from_slice(&attributes.0.to_be_bytes());
            rest[35 - PREFIX_BYTES..43 - PREFIX_BYTES].copy_from_slice(&now_ms.to_be_bytes());
        });
    }

    /// Hides the batch from readers of the log; see [`Attributes::is_copy`]. Computes the checksum again.
    pub fn mark_as_copy(&mut self) {
        let attributes = self.attributes().with_copy();
        self.change_rest(|rest| rest[..2].copy_from_slice(&attributes.0.to_be_bytes()));
    }

    /// Changes the producer. Computes the checksum again, and copies the records if they are shared:
    /// [`BatchBuilder::finish_as`] does neither.
    pub fn set_producer(&mut self, producer: Option<ProducerIdentity>) {
        self.change_rest(|rest| ProducerIdentity::put(producer, &mut &mut rest[43 - PREFIX_BYTES..]));
    }

    /// Makes this an ordinary batch, without a producer or a transaction.
    pub fn forget_producer(&mut self) {
        if self.producer_id() >= 0 {
            let attributes = self.attributes().without_transactional();
            self.change_rest(|rest| {
                rest[..2].copy_from_slice(&attributes.0.to_be_bytes());
                ProducerIdentity::put(None, &mut &mut rest[43 - PREFIX_BYTES..]);
            });
        }
    }

    /// Gives another cluster's producer an id that no producer of this cluster can have.
    pub fn adopt_producer(&mut self) {
        let adopted =
            self.producer().map(|it| ProducerIdentity { id: it.id | ProducerIdentity::ADOPTED_BIT, ..it });
        self.change_rest(|rest| ProducerIdentity::put(adopted, &mut &mut rest[43 - PREFIX_BYTES..]));
    }

    fn change_rest(&mut self, change: impl FnOnce(&mut [u8])) {
        let rest = std::mem::take(&mut self.rest);
        let mut rest = rest.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        change(&mut rest);
        self.prefix[17..].copy_from_slice(&crc32c(&rest).to_be_bytes());
        self.rest = rest.freeze();
        self.is_detached = false;
    }
}

/// Splits the first batch off `bytes`, which may hold several, as the response to a fetch does. Returns `None` if
/// `bytes` is empty. After an error, `bytes` is unchanged.
///
/// # Errors
/// `bytes` does not begin with a whole batch, or its header is not well-formed.
pub fn next_batch(bytes: &mut Bytes) -> Result<Option<Batch>, BatchError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let available_bytes = bytes.len() as u64;
    let truncated = |needed_bytes| BatchError::Truncated { needed_bytes, available_bytes };
    let (prefix, _) =
        bytes.split_first_chunk::<PREFIX_BYTES>().ok_or_else(|| truncated(HEADER_BYTES as u64))?;
    let needed_bytes = size_bytes_from_prefix(prefix)?;
    if needed_bytes > available_bytes {
        return Err(truncated(needed_bytes));
    }
    let end = needed_bytes as usize;
    let batch = Batch::check_header(*prefix, bytes.slice(PREFIX_BYTES..end))?;
    let _ = bytes.split_to(end);
    Ok(Some(batch))
}

/// The size in bytes of the whole batch that has this prefix.
///
/// # Errors
/// The prefix has another magic than 2, or an impossible length.
pub fn size_bytes_from_prefix(prefix: &[u8; PREFIX_BYTES]) -> Result<u64, BatchError> {
    // Check the magic first. Older versions have it at the same byte, and may be shorter than a batch of version 2.
    if prefix[16] != MAGIC {
        return Err(BatchError::Magic { magic: prefix[16].cast_signed() });
    }
    let batch_length = i32::from_be_bytes(prefix[8..LENGTH_END].try_into().expect("the range has 4 bytes"));
    let least = (HEADER_BYTES - LENGTH_END) as i32;
    if batch_length < least {
        return Err(BatchError::Length { batch_length, least });
    }
    Ok(u64::from(batch_length.cast_unsigned()) + LENGTH_END as u64)
}
