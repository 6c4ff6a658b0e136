//! Decodes the batches that a bench receives, and verifies their records.

use mq_client::v1::FetchedPartition;
use mq_types::batch::{BatchError, RecordRef, next_batch};

use super::{
    payload::Stamp,
    sequences::{Arrival, Sequences},
    tally::Tally,
};

/// The largest batch that is decoded, in bytes after decompression.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// The batch cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub(super) enum BadBatch {
    #[error(transparent)]
    Form(#[from] BatchError),
    #[error("the batch at offset {offset} does not fit its checksum")]
    Checksum { offset: i64 },
}

/// Calls `each` for every record from the offset `from` on, until it returns false. The arguments are the offset, the
/// size of key and value in bytes, and the value.
pub(super) fn for_each(
    fetched: &FetchedPartition,
    from: i64,
    mut each: impl FnMut(i64, usize, &[u8]) -> bool,
) -> Result<(), BadBatch> {
    let mut bytes = fetched.kafka_batches.clone();
    while let Some(batch) = next_batch(&mut bytes)? {
        if !batch.checksum_matches() {
            return Err(BadBatch::Checksum { offset: batch.base_offset().0.cast_signed() });
        }
        let mut records = batch.records(BATCH_BYTES_MAX)?;
        while let Some(record) = records.next_ref() {
            let RecordRef { offset, key, value, .. } = record?;
            let (key, value) = (key.unwrap_or_default(), value.unwrap_or_default());
            let offset = offset.0.cast_signed();
            if offset >= from && !each(offset, key.len() + value.len(), value) {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Verifies one record, and counts an error if it is damaged, repeated or out of order. Returns its stamp if a bench
/// has sent it, and it is unchanged and was not read before. If `run` is given, records of other benches are ignored.
#[inline(always)]
pub(super) fn verify(
    value: &[u8],
    place: (&str, i32, i64),
    run: Option<u32>,
    sequences: &mut Sequences,
    tally: &Tally,
) -> Option<Stamp> {
    let (topic, partition, offset) = place;
    let stamp = match Stamp::read(value)? {
        Err(damaged) => {
            tally.lock().error("DAMAGED", 1, || format!("{topic}/{partition} @ {offset}: {damaged}"));
            return None;
        }
        Ok(stamp) if run.is_some_and(|run| run != stamp.run) => return None,
        Ok(stamp) => stamp,
    };
    let which = || format!("{topic}/{partition} @ {offset}: record {} of its connection", stamp.sequence);
    if stamp.partition.cast_signed() != partition {
        let message = || format!("{} was sent to partition {}", which(), stamp.partition);
        tally.lock().error("WRONG_PARTITION", 1, message);
        return None;
    }
    match sequences.arrived(&stamp) {
        Arrival::InOrder => {}
        Arrival::Late => {
            tally.lock().error("OUT_OF_ORDER", 1, || format!("{} came after a later one", which()));
        }
        Arrival::Repeated => {
            tally.lock().error("REPEATED", 1, || format!("{} came again", which()));
            return None;
        }
    }
    Some(stamp)
}
