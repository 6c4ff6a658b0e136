//! The batches that simulated producers write.

pub(crate) use mq_checker::payload::{identity, records, value};
use mq_types::batch::{BatchBuilder, NewRecord, ProducerIdentity, ValidateOptions, ValidatedBatch, validate};
use mq_types::compression::Compression;

const LIMITS: ValidateOptions = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };

/// Builds and validates a batch, as a broker's front end does.
pub(crate) fn batch(
    values: &[Vec<u8>],
    timestamp_ms: i64,
    producer: Option<ProducerIdentity>,
) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    for value in values {
        let record = NewRecord { timestamp_ms, key: None, value: Some(value), headers: &[] };
        builder.push(&record).expect("the record is below the size limits");
    }
    validate(&builder.finish_as(producer, Compression::None), &LIMITS)
        .expect("the builder makes valid batches")
}
