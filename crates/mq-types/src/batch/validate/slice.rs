//! Validates uncompressed records in place. [`StreamValidator`](super::StreamValidator) returns the same results, but
//! this is faster, and brokers with many small records spend much of their time here.

use super::{CheckedRecords, RecordChecker};
use crate::batch::record::RecordReader;
use crate::batch::{BatchError, RecordError};

/// Checks all records of a batch.
pub(super) fn check_all(data: &[u8], mut checker: RecordChecker) -> Result<CheckedRecords, BatchError> {
    let (record_count, mut validator) = (checker.record_count, SliceValidator { left: data, after: None });
    for number in 0..record_count {
        checker.check(&mut validator, number).map_err(|error| BatchError::Record { number, error })?;
    }
    if validator.left.is_empty() {
        Ok(CheckedRecords { size_bytes: data.len() as u64, ..checker.checked })
    } else {
        Err(BatchError::BytesAfterRecords { record_count })
    }
}

/// Checks the record at the start of `data`, and returns its size. `None`: the record is incomplete or invalid, and the
/// checker is unchanged.
#[inline]
pub(super) fn check_first(data: &[u8], checker: &mut RecordChecker, number: u32) -> Option<usize> {
    let mut validator = SliceValidator { left: data, after: None };
    checker.check(&mut validator, number).ok()?;
    Some(data.len() - validator.left.len())
}

struct SliceValidator<'a> {
    /// The unread bytes of the present record; between two records, those of the batch.
    left: &'a [u8],
    /// The bytes after the present record; `None` between two records.
    after: Option<&'a [u8]>,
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
        let (key, left) = self.left.split_at(key_length as usize);
        self.left = left;
        str::from_utf8(key).map(|_| ()).map_err(|_| RecordError::HeaderKeyText)
    }

    fn set_header_value(&mut self, _value: Option<()>) {}
}
