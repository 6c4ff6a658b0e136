//! The records of a workload. Each value names its producer and sequence number, so that a reader can identify the
//! record.

use crate::history::{Identity, Producer};
use mq_types::Offset;
use mq_types::batch::{Batch, BatchError};

/// The size of the smallest value, which has only run, producer, epoch and sequence number.
const VALUE_BYTES_MIN: usize = 20;
/// No workload has larger batches.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The value of a record: its identity, then a filler derived from that.
pub fn value(producer: Producer, sequence: u64, value_bytes: usize) -> Vec<u8> {
    let mut value = Vec::with_capacity(value_bytes.max(VALUE_BYTES_MIN));
    value.extend(producer.run.to_le_bytes());
    value.extend(producer.id.to_le_bytes());
    value.extend(producer.epoch.to_le_bytes());
    value.extend(sequence.to_le_bytes());
    let filler = (sequence ^ u64::from(producer.id)) as u8;
    value.append(&mut vec![filler; value_bytes.max(VALUE_BYTES_MIN) - value.len()]);
    value
}

/// The identity that a value contains. A value that is too short yields an identity that no producer has.
pub fn identity(value: &[u8]) -> Identity {
    let number = |at: usize| {
        let bytes = value.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
        bytes.map_or(u32::MAX, u32::from_le_bytes)
    };
    Identity {
        producer: Producer { run: number(0), id: number(4), epoch: number(8) },
        sequence: u64::from(number(12)) | u64::from(number(16)) << 32,
        length_bytes: value.len() as u32,
        hash: crc32fast::hash(value),
    }
}

/// The offsets and identities of a batch's records.
pub fn records(batch: &Batch) -> Result<Vec<(Offset, Identity)>, BatchError> {
    let records = batch.records(BATCH_BYTES_MAX)?;
    records
        .map(|record| {
            let record = record?;
            // A tombstone has its identity in a header.
            let value = record.value.or_else(|| record.headers.into_iter().next()?.value);
            Ok((record.offset, identity(&value.unwrap_or_default())))
        })
        .collect()
}
