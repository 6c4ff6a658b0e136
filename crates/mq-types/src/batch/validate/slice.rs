//! Validates uncompressed records in place. [`StreamValidator`](super::StreamValidator) returns the same results, but
//! this is faster, and brokers with many small records spend much of their time here.

use super::{CheckedRecords, RecordValidator, check_record, count_header};
use crate::batch::record::RecordReader;
use crate::batch::{Batch, BatchError, RecordError};

/// Checks all records of a batch.
pub(super) fn check_all(data: &[u8], batch: &Batch) -> Result<CheckedRecords, BatchError> {
    let (record_count, base_timestamp_ms) = (batch.record_count(), batch.base_timestamp_ms());
    let mut validator = SliceValidator { left: data, after: None, headers_count: 0, headers_bytes: 0 };
    let mut has_all_keys = true;
    for number in 0..record_count {
        has_all_keys &= check_record(&mut validator, number, base_timestamp_ms)
            .map_err(|error| BatchError::Record { number, error })?;
    }
    if validator.left.is_empty() {
        Ok(CheckedRecords { size_bytes: data.len() as u64, has_all_keys })
    } else {
        Err(BatchError::BytesAfterRecords { record_count })
    }
}

struct SliceValidator<'a> {
    /// The unread bytes of the present record; between two records, those of the batch.
    left: &'a [u8],
    /// The bytes after the present record; `None` between two records.
    after: Option<&'a [u8]>,
    /// The number of headers read so far in the present record.
    headers_count: u32,
    /// The size of the present record from the key of its first header on; 0 without headers.
    headers_bytes: u64,
}

impl RecordValidator for SliceValidator<'_> {
    fn headers_bytes(&self) -> u64 {
        self.headers_bytes
    }
}

impl RecordReader for SliceValidator<'_> {
    type Error = RecordError;
    type Field = ();

    #[inline]
    fn read_byte(&mut self) -> Result<u8, RecordError> {
        let Some((byte, left)) = self.left.split_first() else {
            return Err(if self.after.is_some() { RecordError::Overrun } else { RecordError::CutOff });
        };
        self.left = left;
        Ok(*byte)
    }

    fn begin_record(&mut self, length: u32) -> Result<(), RecordError> {
        let (record, after) = self.left.split_at_checked(length as usize).ok_or(RecordError::CutOff)?;
        (self.left, self.after) = (record, Some(after));
        (self.headers_count, self.headers_bytes) = (0, 0);
        Ok(())
    }

    fn left_bytes(&self) -> u64 {
        self.left.len() as u64
    }

    fn end_record(&mut self) {
        self.left = self.after.take().expect("a record begins before it ends");
    }

    fn read_field(&mut self, length: u32) -> Result<(), RecordError> {
        self.left = &self.left[length as usize..];
        Ok(())
    }

    fn read_header_key(&mut self, key_length: u32) -> Result<(), RecordError> {
        if self.headers_count == 0 {
            self.headers_bytes = self.left_bytes();
        }
        count_header(&mut self.headers_count)?;
        let (key, left) = self.left.split_at(key_length as usize);
        self.left = left;
        str::from_utf8(key).map(|_| ()).map_err(|_| RecordError::HeaderKeyText)
    }

    fn set_header_value(&mut self, _value: Option<()>) {}
}
