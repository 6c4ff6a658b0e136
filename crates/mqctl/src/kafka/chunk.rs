//! Takes the records that a `read_committed` consumer sees out of the batches of one fetch.

use std::{cmp::Reverse, collections::BTreeSet, ops::Range};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use mq_kafka_wire::fetch::AbortedTransaction;
use mq_types::{
    BatchError, Compression,
    batch::{Record, next_batch},
};

/// The largest size of one batch after decompression.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// A chunk ends with the batch that brings its records to this size in memory. Later batches are fetched again.
const CHUNK_BYTES_MAX: usize = 16 << 20;

/// The committed records of successive offsets.
#[derive(Clone, Debug, Default)]
pub struct Chunk {
    /// The records, in the order of their offsets.
    pub records: Vec<Record>,
    /// How many of the offsets belong to control batches and aborted transactions.
    pub skipped_count: i64,
    /// The offset after the chunk. Compaction may have removed the records before it.
    pub next_offset: i64,
    /// The leader epoch of the last batch.
    pub leader_epoch: Option<i32>,
    /// The codec of the last compressed batch.
    pub compression: Compression,
}

impl Chunk {
    /// Decodes what `batches` have of `offsets`. The first batch may begin earlier, and the last one may be cut off.
    pub fn decode(
        mut batches: Bytes,
        mut aborted: Vec<AbortedTransaction>,
        offsets: Range<i64>,
    ) -> anyhow::Result<Chunk> {
        aborted.sort_by_key(|transaction| Reverse(transaction.first_offset));
        let mut aborting_producers = BTreeSet::new();
        let mut chunk = Chunk { next_offset: offsets.start, ..Chunk::default() };
        let mut size_bytes = 0;
        while chunk.next_offset < offsets.end && size_bytes < CHUNK_BYTES_MAX {
            let batch = match next_batch(&mut batches) {
                Ok(Some(batch)) => batch,
                Ok(None) | Err(BatchError::Truncated { .. }) => break,
                Err(BatchError::Magic { magic: magic @ 0..=1 }) => bail!(
                    "the records from offset {} on have message format {magic}, from before Kafka 0.11, which mq does \
                     not read: wait until they have expired, or delete them with kafka-delete-records",
                    chunk.next_offset
                ),
                Err(error) => bail!("the batch at offset {} is corrupt: {error}", chunk.next_offset),
            };
            let (base, end) = (batch.base_offset().as_i64(), batch.end_offset().as_i64());
            let corrupt = || format!("the batch at offset {base} cannot be read");
            ensure!(batch.checksum_matches(), "{}: its checksum is wrong", corrupt());
            while let Some(begun) = aborted.pop_if(|transaction| transaction.first_offset < end) {
                aborting_producers.insert(begun.producer_id);
            }
            let wanted = base.max(chunk.next_offset)..end.min(offsets.end);
            let attributes = batch.attributes();
            let is_aborted =
                attributes.is_transactional() && aborting_producers.contains(&batch.producer_id());
            if attributes.is_control() {
                // The marker ends the transaction. The producer's next one may be committed.
                aborting_producers.remove(&batch.producer_id());
            }
            if attributes.is_control() || is_aborted {
                chunk.skipped_count += (wanted.end - wanted.start).max(0);
            } else {
                let records = batch.records(DECOMPRESSED_BYTES_MAX).with_context(corrupt)?;
                size_bytes += records.data_bytes() + batch.record_count() as usize * size_of::<Record>();
                for record in records {
                    let record = record.with_context(corrupt)?;
                    if wanted.contains(&record.offset.as_i64()) {
                        chunk.records.push(record);
                    }
                }
                match batch.compression()? {
                    Compression::None => {}
                    codec => chunk.compression = codec,
                }
            }
            chunk.next_offset = chunk.next_offset.max(wanted.end);
            chunk.leader_epoch = Some(batch.leader_epoch()).filter(|epoch| *epoch >= 0);
        }
        Ok(chunk)
    }
}
