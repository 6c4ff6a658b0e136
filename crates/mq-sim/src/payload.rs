//! The batches that simulated producers write.

use mq_checker::history::KeyedRecord;
pub(crate) use mq_checker::payload::{identity, records, value};
use mq_types::Batch;
use mq_types::batch::{
    BatchBuilder, NewRecord, ProducerIdentity, Record, TransactionPart, ValidateOptions, ValidatedBatch,
    validate, validate_in,
};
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
        // Of 512 keys, some are written all the time and most seldom. Every fourth record is a tombstone.
        let hash = identity(value).hash;
        let (key, headers) =
            ((hash as u16 % (1 << ((hash >> 16) % 10))).to_be_bytes(), [("id", Some(&value[..]))]);
        let record = match hash >> 30 {
            0 => NewRecord { timestamp_ms, key: Some(&key), value: None, headers: &headers },
            _ => NewRecord { timestamp_ms, key: Some(&key), value: Some(value), headers: &[] },
        };
        builder.push(&record).expect("the record is below the size limits");
    }
    validate(&builder.finish_as(producer, Compression::None), &LIMITS)
        .expect("the builder makes valid batches")
}

/// A batch with one record, in the transaction of this number.
pub(crate) fn transactional(producer: ProducerIdentity, number: i32, key: u8) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    let record = NewRecord { timestamp_ms: 0, key: Some(&[0, key]), value: Some(&[0; 100]), headers: &[] };
    builder.push(&record).expect("the record is below the size limits");
    let batch = builder.finish_as(Some(producer), Compression::None).into_part(TransactionPart::Records);
    validate_in(Some(number), &batch, &LIMITS).expect("the builder makes valid batches")
}

/// A batch with records of a call with an idempotency key. `transaction` is the number of that of an atomic call.
pub(crate) fn of_call(
    producer: Option<ProducerIdentity>,
    transaction: Option<i32>,
    values: &[Vec<u8>],
) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    for value in values {
        let record = NewRecord { timestamp_ms: 0, key: Some(&[0, 0]), value: Some(value), headers: &[] };
        builder.push(&record).expect("the record is below the size limits");
    }

    let mut batch = builder.finish_as(producer, Compression::None);
    if transaction.is_some() {
        batch = batch.into_part(TransactionPart::Records);
    }
    validate_in(transaction, &batch, &LIMITS).expect("the builder makes valid batches")
}

/// A batch with these records, whatever their offsets.
pub(crate) fn of_records(records: &[Record]) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    for Record { timestamp_ms, key, value, headers, .. } in records {
        let headers = &Vec::from_iter(headers.iter().map(|it| (it.key.as_str(), it.value.as_deref())));
        let record =
            NewRecord { timestamp_ms: *timestamp_ms, key: key.as_deref(), value: value.as_deref(), headers };
        builder.push(&record).expect("the record is below the size limits");
    }
    validate(&builder.finish(Compression::None), &LIMITS).expect("the builder makes valid batches")
}

/// Validates a batch that a broker has built.
pub(crate) fn validated(batch: &Batch) -> ValidatedBatch {
    validate(batch, &LIMITS).expect("a broker builds valid batches")
}

/// The records of a batch.
pub(crate) fn decoded(batch: &Batch) -> impl Iterator<Item = Record> + use<> {
    batch.records(LIMITS.decompressed_bytes_max).expect("the batch was validated").flatten()
}

/// The keys of a batch's records.
pub(crate) fn keys(batch: &Batch) -> Vec<KeyedRecord> {
    let keyed = decoded(batch).map(|record| {
        let key = record.key.expect("every simulated record has a key");
        KeyedRecord { key: u16::from_be_bytes([key[0], key[1]]), is_tombstone: record.value.is_none() }
    });
    keyed.collect()
}
