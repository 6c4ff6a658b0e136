//! Iterates over the records of a batch.
//!
//! Keys and values are slices of the batch, or of the decompressed data. Offsets may have gaps, because compaction
//! removes records.

use super::record::{self, RecordReader};
use super::{Batch, BatchError, Record, RecordError, RecordHeader, RecordRef, TimestampType};
use crate::compression::{CapExceeded, zstandard};
use crate::{Compression, Offset};
use bytes::Bytes;
use std::io::{self, Read};
use std::ops::Range;

impl Batch {
    /// The records, in the order of their offsets. Compressed records are decompressed by this call, all at once.
    ///
    /// The iterator checks each record, and ends after its first error.
    ///
    /// # Errors
    /// The codec is unknown, the data is not of that codec, or it decompresses to more than `decompressed_bytes_max`.
    pub fn records(&self, decompressed_bytes_max: usize) -> Result<Records, BatchError> {
        let compression = self.compression()?;
        let data = self.records_data();
        let data = match compression {
            Compression::None => data,
            // Compaction may remove all records of a batch, and the compressed data with them.
            _ if self.record_count() == 0 => Bytes::new(),
            _ => decompress_all(compression, &data, decompressed_bytes_max)?,
        };
        let (base_timestamp_ms, fixed_timestamp_ms) = match self.attributes().timestamp_type() {
            TimestampType::CreateTime => (self.base_timestamp_ms(), None),
            TimestampType::LogAppendTime => (0, Some(self.max_timestamp_ms())),
        };
        Ok(Records {
            reader: BufferReader { data, position: 0, end: None, headers: None },
            base_offset: self.base_offset(),
            base_timestamp_ms,
            fixed_timestamp_ms,
            next_number: 0,
            record_count: self.record_count(),
            next_offset_delta: 0,
            offset_deltas: self.span(),
            last: None,
        })
    }
}

fn decompress_all(compression: Compression, data: &[u8], bytes_max: usize) -> Result<Bytes, BatchError> {
    if compression.has_large_window(data) {
        // A reader would hold the records a second time.
        let records = zstandard::decompress_at_once(data, bytes_max as u64);
        return records.map(Bytes::from).map_err(|error| decompression_error(&error, compression, 0));
    }
    let mut records = Vec::new();
    let outcome = compression
        .decompress(data, bytes_max as u64)
        .and_then(|mut decompressor| decompressor.read_to_end(&mut records));
    match outcome {
        Ok(_) => Ok(Bytes::from(records)),
        Err(error) => Err(decompression_error(&error, compression, records.len() as u64)),
    }
}

/// Converts an error of a decompressor that has returned `decompressed_bytes` before it.
pub(super) fn decompression_error(
    error: &io::Error,
    compression: Compression,
    decompressed_bytes: u64,
) -> BatchError {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<CapExceeded>()) {
        Some(exceeded) => BatchError::DecompressedTooLarge { max_bytes: exceeded.cap_bytes },
        None => BatchError::Compressed { compression, decompressed_bytes },
    }
}

/// Iterates over the records of a batch. See [`Batch::records`].
#[derive(Clone, Debug)]
pub struct Records {
    reader: BufferReader,
    base_offset: Offset,
    base_timestamp_ms: i64,
    /// With `LogAppendTime`, the timestamp of every record.
    fixed_timestamp_ms: Option<i64>,
    /// The number of the next record in the batch, from 0.
    next_number: u32,
    record_count: u32,
    /// The smallest offset delta that the next record may have, because offsets grow.
    next_offset_delta: u32,
    /// The span of the batch: all offset deltas are smaller.
    offset_deltas: u32,
    /// The start of the record that was returned last; `None` after [`Records::step_back`].
    last: Option<RecordStart>,
}

/// The state of the iterator before a record.
#[derive(Clone, Copy, Debug)]
struct RecordStart {
    position: usize,
    number: u32,
    offset_delta: u32,
}

impl Records {
    /// The size of the buffer that all keys and values share, in bytes. A single one of them keeps the whole buffer in
    /// memory.
    pub fn data_bytes(&self) -> usize {
        self.reader.data.len()
    }

    /// The encoded records, decompressed.
    pub fn data(&self) -> &[u8] {
        &self.reader.data
    }

    /// Goes back by one record, so that the record that was returned last comes again. Possible once after each record.
    pub fn step_back(&mut self) {
        let RecordStart { position, number, offset_delta } =
            self.last.take().expect("a record was returned since the last step back");
        self.reader.position = position;
        self.next_number = number;
        self.next_offset_delta = offset_delta;
    }

    /// Returns the next record like `next`, but borrowed and without its headers, which is faster.
    #[inline]
    pub fn next_ref(&mut self) -> Option<Result<RecordRef<'_>, BatchError>> {
        self.reader.headers = None;
        let found = match self.find_next()? {
            Ok(found) => found,
            Err(error) => return Some(Err(error)),
        };
        let data = &self.reader.data;
        Some(Ok(RecordRef {
            offset: found.offset,
            timestamp_ms: found.timestamp_ms,
            key: found.key.map(|range| &data[range]),
            value: found.value.map(|range| &data[range]),
        }))
    }

    /// The bytes of the record that was returned last.
    pub(super) fn last_encoded(&self) -> &[u8] {
        let start = self.last.expect("a record was returned");
        &self.reader.data[start.position..self.reader.position]
    }

    /// Reads the next record. After an error, or at bytes after the last record, the iterator ends.
    #[inline(always)]
    fn find_next(&mut self) -> Option<Result<LocatedRecord, BatchError>> {
        self.last = None;
        if self.next_number == self.record_count {
            let record_count = self.record_count;
            let excess = std::mem::take(&mut self.reader.data).len() > self.reader.position;
            self.reader.position = 0;
            return excess.then_some(Err(BatchError::BytesAfterRecords { record_count }));
        }
        let number = self.next_number;
        let start =
            RecordStart { position: self.reader.position, number, offset_delta: self.next_offset_delta };
        let outcome = self.read().map_err(|error| BatchError::Record { number, error });
        self.next_number += 1;
        if outcome.is_ok() {
            self.last = Some(start);
        } else {
            self.next_number = self.record_count;
            self.reader.data.clear();
            self.reader.position = 0;
        }
        Some(outcome)
    }

    #[inline(always)]
    fn read(&mut self) -> Result<LocatedRecord, RecordError> {
        let parsed = record::read_record(&mut self.reader, u32::MAX)?;
        let (found, expected) = (parsed.offset_delta, self.next_offset_delta);
        let offset_delta = u32::try_from(found)
            .ok()
            .filter(|delta| (expected..self.offset_deltas).contains(delta))
            .ok_or(RecordError::OffsetDelta { found, expected })?;
        self.next_offset_delta = offset_delta + 1;
        let timestamp_ms = self
            .fixed_timestamp_ms
            .unwrap_or_else(|| self.base_timestamp_ms.saturating_add(parsed.timestamp_delta_ms));
        let offset = self.base_offset.plus(offset_delta);
        Ok(LocatedRecord { offset, timestamp_ms, key: parsed.key, value: parsed.value })
    }
}

impl Iterator for Records {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.reader.headers = Some(Vec::new());
        let found = self.find_next()?;
        Some(found.map(|LocatedRecord { offset, timestamp_ms, key, value }| Record {
            offset,
            timestamp_ms,
            key: key.map(|range| self.reader.data.slice(range)),
            value: value.map(|range| self.reader.data.slice(range)),
            headers: self.reader.headers.take().unwrap_or_default(),
        }))
    }
}

/// A record whose key and value are byte ranges in the data of the reader. The reader has the headers.
struct LocatedRecord {
    offset: Offset,
    timestamp_ms: i64,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
}

/// Reads records from a buffer, and returns keys and values as byte ranges in it.
#[derive(Clone, Debug)]
struct BufferReader {
    data: Bytes,
    /// The position in `data` of the next byte to read.
    position: usize,
    /// The position in `data` at which the present record ends; `None` between two records.
    end: Option<usize>,
    /// The headers of the present record; `None`: they are only checked.
    headers: Option<Vec<RecordHeader>>,
}

impl RecordReader for BufferReader {
    type Error = RecordError;
    type Field = Range<usize>;

    #[inline]
    fn read_byte(&mut self) -> Result<u8, RecordError> {
        if self.end == Some(self.position) {
            return Err(RecordError::Overrun);
        }
        let byte = *self.data.get(self.position).ok_or(RecordError::CutOff)?;
        self.position += 1;
        Ok(byte)
    }

    #[inline]
    fn begin_record(&mut self, length: u32) -> Result<(), RecordError> {
        let end = self.position + length as usize;
        if end > self.data.len() {
            return Err(RecordError::CutOff);
        }
        self.end = Some(end);
        Ok(())
    }

    #[inline]
    fn left_bytes(&self) -> u64 {
        (self.end.unwrap_or(self.position) - self.position) as u64
    }

    #[inline]
    fn end_record(&mut self) {
        self.end = None;
    }

    #[inline]
    fn read_field(&mut self, length: u32) -> Result<Range<usize>, RecordError> {
        let begin = self.position;
        self.position += length as usize;
        Ok(begin..self.position)
    }

    fn read_header_key(&mut self, key_length: u32) -> Result<(), RecordError> {
        let begin = self.position;
        self.position += key_length as usize;
        let key = str::from_utf8(&self.data[begin..self.position]).map_err(|_| RecordError::HeaderKeyText)?;
        if let Some(headers) = &mut self.headers {
            headers.push(RecordHeader { key: key.to_owned(), value: None });
        }
        Ok(())
    }

    fn set_header_value(&mut self, value: Option<Range<usize>>) {
        let Some(headers) = &mut self.headers else { return };
        let header = headers.last_mut().expect("a header's key comes before its value");
        header.value = value.map(|range| self.data.slice(range));
    }
}
