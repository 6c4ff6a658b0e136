//! Checks batches that clients send. An invalid batch in a log would make every later reader fail.
//!
//! Each record is read once and not kept: uncompressed records in place ([`slice`]), compressed ones as the
//! decompressor returns them. No memory is allocated for a length that a client has made up.

mod slice;

use super::record::{self, RecordReader};
use super::records::decompression_error;
use super::{Batch, BatchError, CallKeys, Provenance, RecordError};
use crate::timestamp::{NO_TIMESTAMP, is_timestamp_ms};
use crate::{Compression, Offset, crc32c::crc32c};
use std::io::{self, BufRead};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The memory of a decoded header, with the spare room of its list. In a batch, an empty header takes two bytes.
const DECODED_HEADER_BYTES: usize = 128;
/// How many headers a record may have, however small the limit on its decompressed size is.
const HEADERS_FLOOR_COUNT: u32 = 1_024;

/// The limits for a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidateOptions {
    /// The largest size of the batch as it is sent, in bytes (the topic's `max.message.bytes`).
    pub size_bytes_max: usize,
    /// The largest size of the decompressed records, in bytes. The decoded headers of one record may take as much memory.
    pub decompressed_bytes_max: usize,
}

impl ValidateOptions {
    fn headers_max_count(&self) -> u32 {
        let count = u32::try_from(self.decompressed_bytes_max / DECODED_HEADER_BYTES).unwrap_or(u32::MAX);
        count.max(HEADERS_FLOOR_COUNT)
    }
}

/// A batch that [`validate`] has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedBatch {
    batch: Batch,
    records: CheckedRecords,
    transaction: Option<i32>,
    provenance: Provenance,
    call_keys: Option<Arc<CallKeys>>,
}

/// What the check of a batch has learned about its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct CheckedRecords {
    /// The decompressed size.
    size_bytes: u64,
    lacks_key: bool,
    /// Above `latest_ms` while no record has had a timestamp.
    earliest_ms: i64,
    latest_ms: i64,
}

impl ValidatedBatch {
    /// The batch.
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    /// The batch, for the leader to set its base offset.
    pub fn into_batch(self) -> Batch {
        self.batch
    }

    /// The size of the decompressed records in bytes.
    pub fn records_bytes(&self) -> u64 {
        self.records.size_bytes
    }

    /// The number of the batch's transaction, if it has one.
    pub fn transaction(&self) -> Option<i32> {
        self.transaction
    }

    /// Whether every record has a key, as compacted topics demand.
    pub fn has_all_keys(&self) -> bool {
        !self.records.lacks_key
    }

    /// From the earliest timestamp of a record to the latest; `None`: no record has one.
    pub fn timestamps_ms(&self) -> Option<RangeInclusive<i64>> {
        Some(self.records.earliest_ms..=self.records.latest_ms).filter(|range| !range.is_empty())
    }

    /// Adds what the broker knows of the way by which the batch has come.
    #[must_use]
    pub fn with_provenance(self, provenance: Provenance) -> ValidatedBatch {
        ValidatedBatch { provenance, ..self }
    }

    /// See [`ValidatedBatch::with_provenance`].
    pub fn provenance(&self) -> Provenance {
        self.provenance
    }

    /// Adds the idempotency keys that the partition is to remember with the batch.
    #[must_use]
    pub fn with_call_keys(self, call_keys: Option<Arc<CallKeys>>) -> ValidatedBatch {
        ValidatedBatch { call_keys, ..self }
    }

    /// See [`ValidatedBatch::with_call_keys`].
    pub fn call_keys(&self) -> Option<&Arc<CallKeys>> {
        self.call_keys.as_ref()
    }
}

/// Checks a batch that a client has sent: its header, its checksum and all records. Base offset and leader epoch may
/// have any value, because the leader sets them.
///
/// # Errors
/// The first error that is found.
pub fn validate(batch: &Batch, options: &ValidateOptions) -> Result<ValidatedBatch, BatchError> {
    validate_in(None, batch, options)
}

/// The same as [`validate`], but a transactional batch is allowed if there is a `transaction`: the number that the
/// coordinator has confirmed for the batch's producer and partition.
///
/// # Errors
/// The first error that is found.
pub fn validate_in(
    transaction: Option<i32>,
    batch: &Batch,
    options: &ValidateOptions,
) -> Result<ValidatedBatch, BatchError> {
    check_batch(transaction, batch, options, false)
}

/// The same as [`validate_in`], but a batch without a producer may have gaps or be [padding](Batch::padding), as in the
/// copy of another log. A producer's sequence numbers would no longer count its records.
///
/// # Errors
/// The first error that is found.
pub fn validate_with_gaps(
    transaction: Option<i32>,
    batch: &Batch,
    options: &ValidateOptions,
) -> Result<ValidatedBatch, BatchError> {
    let may_have_gaps = match batch.record_count() {
        // Recovery would mistake any other empty batch for one that compaction has emptied.
        0 => batch.rest() == Batch::padding(Offset(0), batch.span()).rest(),
        _ => batch.producer().is_none(),
    };
    check_batch(transaction, batch, options, may_have_gaps && batch.span() <= Batch::SPAN_MAX_COUNT)
}

fn check_batch(
    transaction: Option<i32>,
    batch: &Batch,
    options: &ValidateOptions,
    may_have_gaps: bool,
) -> Result<ValidatedBatch, BatchError> {
    let (size_bytes, max_bytes) = (batch.len_bytes() as u64, options.size_bytes_max as u64);
    if size_bytes > max_bytes {
        return Err(BatchError::TooLarge { size_bytes, max_bytes });
    }
    let compression = batch.compression()?;
    let transaction =
        transaction.filter(|_| batch.attributes().is_transactional() && batch.producer().is_some());
    let forbidden = batch.attributes().forbidden_for_clients();
    let forbidden = if transaction.is_some() { forbidden.without_transactional() } else { forbidden };
    if forbidden.0 != 0 {
        return Err(BatchError::Attributes { bits: forbidden.0 });
    }
    if batch.has_gaps() && !may_have_gaps {
        return Err(batch.counts_error());
    }
    batch.checked_producer()?;
    let (stored, computed) = (batch.checksum(), crc32c(batch.rest()));
    if stored != computed {
        return Err(BatchError::Checksum { stored, computed });
    }
    let times = [("baseTimestamp", batch.base_timestamp_ms()), ("maxTimestamp", batch.max_timestamp_ms())];
    if let Some((field, timestamp_ms)) = times.into_iter().find(|(_, time)| !is_timestamp_ms(*time)) {
        return Err(BatchError::Timestamp { field, timestamp_ms });
    }
    let records = check_records(batch, compression, options)?;
    assert!(batch.record_count() > 0 || batch.is_padding(), "only padding has no records");
    Ok(ValidatedBatch {
        batch: batch.clone(),
        records,
        transaction,
        provenance: Provenance::default(),
        call_keys: None,
    })
}

fn check_records(
    batch: &Batch,
    compression: Compression,
    options: &ValidateOptions,
) -> Result<CheckedRecords, BatchError> {
    let data = batch.records_data();
    let checker = RecordChecker::new(batch, options);
    if compression == Compression::None {
        return slice::check_all(&data, checker); // already limited by the size of the batch
    }
    let decompressor = compression
        .decompress(&data, options.decompressed_bytes_max as u64)
        .map_err(|error| decompression_error(&error, compression, 0))?;
    StreamValidator::new(decompressor, compression).check_all(checker)
}

/// The rules for each record of one batch, and what the records so far have shown.
struct RecordChecker {
    record_count: u32,
    /// How many of the batch's offsets have no record.
    gaps_count: u32,
    next_offset_delta: u32,
    base_timestamp_ms: i64,
    headers_max_count: u32,
    checked: CheckedRecords,
}

impl RecordChecker {
    fn new(batch: &Batch, options: &ValidateOptions) -> RecordChecker {
        RecordChecker {
            record_count: batch.record_count(),
            gaps_count: batch.span() - batch.record_count(),
            next_offset_delta: 0,
            base_timestamp_ms: batch.base_timestamp_ms(),
            headers_max_count: options.headers_max_count(),
            checked: CheckedRecords {
                earliest_ms: i64::MAX,
                latest_ms: i64::MIN,
                ..CheckedRecords::default()
            },
        }
    }

    /// Reads and checks the next record. `number` is its number in the batch, from 0.
    #[inline(always)]
    fn check<R: RecordReader>(&mut self, reader: &mut R, number: u32) -> Result<(), R::Error> {
        let parsed = record::read_record(reader, self.headers_max_count)?;
        let expected = self.next_offset_delta;
        let offset_delta = match u32::try_from(parsed.offset_delta) {
            Ok(delta) if (expected..=number + self.gaps_count).contains(&delta) => delta,
            _ => return Err(RecordError::OffsetDelta { found: parsed.offset_delta, expected }.into()),
        };
        let timestamp_ms = self.base_timestamp_ms.saturating_add(parsed.timestamp_delta_ms);
        if !is_timestamp_ms(timestamp_ms) {
            return Err(RecordError::Timestamp { timestamp_ms }.into());
        }
        if timestamp_ms != NO_TIMESTAMP {
            self.checked.earliest_ms = self.checked.earliest_ms.min(timestamp_ms);
            self.checked.latest_ms = self.checked.latest_ms.max(timestamp_ms);
        }
        self.next_offset_delta = offset_delta + 1;
        self.checked.lacks_key |= parsed.key.is_none();
        Ok(())
    }
}

/// Validates records as a decompressor returns them, in chunks of any size.
struct StreamValidator<R> {
    input: R,
    compression: Compression,
    /// The number of bytes read so far.
    read_bytes: u64,
    /// The value of `read_bytes` at the end of the present record; `None` between two records.
    end: Option<u64>,
}

/// Why a [`StreamValidator`] fails.
enum StreamError {
    /// A record is invalid.
    Record(RecordError),
    /// The data cannot be decompressed.
    Decompression(io::Error),
}

impl From<RecordError> for StreamError {
    fn from(error: RecordError) -> StreamError {
        StreamError::Record(error)
    }
}

impl From<io::Error> for StreamError {
    fn from(error: io::Error) -> StreamError {
        StreamError::Decompression(error)
    }
}

impl<R: BufRead> StreamValidator<R> {
    fn new(input: R, compression: Compression) -> StreamValidator<R> {
        StreamValidator { input, compression, read_bytes: 0, end: None }
    }

    fn check_all(mut self, mut checker: RecordChecker) -> Result<CheckedRecords, BatchError> {
        let record_count = checker.record_count;
        for number in 0..record_count {
            self.check_next(&mut checker, number).map_err(|error| match error {
                StreamError::Record(error) => BatchError::Record { number, error },
                StreamError::Decompression(error) => {
                    decompression_error(&error, self.compression, self.read_bytes)
                }
            })?;
        }
        // Read to the end of the input: only there do codecs verify their own checksums.
        match self.input.fill_buf() {
            Ok([]) => Ok(CheckedRecords { size_bytes: self.read_bytes, ..checker.checked }),
            Ok(_) => Err(BatchError::BytesAfterRecords { record_count }),
            Err(error) => Err(decompression_error(&error, self.compression, self.read_bytes)),
        }
    }

    /// Most records lie within one chunk, where they can be checked in place.
    fn check_next(&mut self, checker: &mut RecordChecker, number: u32) -> Result<(), StreamError> {
        let Some(size_bytes) = slice::check_first(self.input.fill_buf()?, checker, number) else {
            return checker.check(self, number);
        };
        self.input.consume(size_bytes);
        self.read_bytes += size_bytes as u64;
        Ok(())
    }

    /// Reads `length` bytes and passes them to `check`, in chunks of any size.
    fn read_chunks(
        &mut self,
        length: u32,
        mut check: impl FnMut(&[u8]) -> Result<(), RecordError>,
    ) -> Result<(), StreamError> {
        let mut left = length as usize;
        while left > 0 {
            let available = self.input.fill_buf()?;
            if available.is_empty() {
                return Err(RecordError::CutOff.into());
            }
            let chunk = &available[..available.len().min(left)];
            check(chunk)?;
            let chunk_bytes = chunk.len();
            self.input.consume(chunk_bytes);
            self.read_bytes += chunk_bytes as u64;
            left -= chunk_bytes;
        }
        Ok(())
    }
}

impl<R: BufRead> RecordReader for StreamValidator<R> {
    type Error = StreamError;
    type Field = ();

    fn read_byte(&mut self) -> Result<u8, StreamError> {
        if self.end == Some(self.read_bytes) {
            return Err(RecordError::Overrun.into());
        }
        let byte = *self.input.fill_buf()?.first().ok_or(RecordError::CutOff)?;
        self.input.consume(1);
        self.read_bytes += 1;
        Ok(byte)
    }

    fn begin_record(&mut self, length: u32) -> Result<(), StreamError> {
        self.end = Some(self.read_bytes + u64::from(length));
        Ok(())
    }

    fn left_bytes(&self) -> u64 {
        self.end.unwrap_or(self.read_bytes) - self.read_bytes
    }

    fn end_record(&mut self) {
        self.end = None;
    }

    fn read_field(&mut self, length: u32) -> Result<(), StreamError> {
        self.read_chunks(length, |_| Ok(()))
    }

    fn read_header_key(&mut self, key_length: u32) -> Result<(), StreamError> {
        let mut utf8 = Utf8Validator::default();
        self.read_chunks(key_length, |chunk| utf8.add(chunk))?;
        utf8.finish()?;
        Ok(())
    }

    fn set_header_value(&mut self, _value: Option<()>) {}
}

/// Checks that chunks of bytes together are UTF-8. A character may begin in one chunk and end in the next.
#[derive(Default)]
struct Utf8Validator {
    /// The first bytes of a character whose other bytes are in the next chunk.
    partial: [u8; 4],
    partial_bytes: usize,
}

impl Utf8Validator {
    fn add(&mut self, mut chunk: &[u8]) -> Result<(), RecordError> {
        while self.partial_bytes > 0 {
            let Some((first, rest)) = chunk.split_first() else { return Ok(()) };
            chunk = rest;
            self.partial[self.partial_bytes] = *first;
            self.partial_bytes += 1;
            match str::from_utf8(&self.partial[..self.partial_bytes]) {
                Ok(_) => self.partial_bytes = 0,
                Err(error) if error.error_len().is_none() => {}
                Err(_) => return Err(RecordError::HeaderKeyText),
            }
        }
        if let Err(error) = str::from_utf8(chunk) {
            if error.error_len().is_some() {
                return Err(RecordError::HeaderKeyText);
            }
            let tail = &chunk[error.valid_up_to()..];
            self.partial[..tail.len()].copy_from_slice(tail);
            self.partial_bytes = tail.len();
        }
        Ok(())
    }

    fn finish(&self) -> Result<(), RecordError> {
        if self.partial_bytes == 0 { Ok(()) } else { Err(RecordError::HeaderKeyText) }
    }
}

#[cfg(test)]
mod tests;
