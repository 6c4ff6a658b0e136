//! Decompressed records that a response had no room for, kept for the reader's next call.
//!
//! A response may have room for only a few records of a batch. Reading and decompressing the whole batch again for each
//! response would cost the square of the batch's size.

use crate::memory::{Cache, CacheEntries, MemoryPool};
use crate::metrics::Metrics;
use crate::partition::{Bounds, Fetched};
use mq_model::api::{Error, Isolation};
use mq_types::batch::{Record, Records};
use mq_types::{Batch, Compression, Offset, QuorumId};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How many readers can have records kept for them at the same time.
const READERS_MAX_COUNT: usize = 1_024;
/// The memory for kept records, as a multiple of the largest decompressed batch.
const KEPT_BATCHES_MAX_COUNT: usize = 2;
/// Older records are read again. Compaction may have removed them, and later the tombstones that delete them.
const KEPT_AGE_MAX: Duration = Duration::from_secs(30);

/// Committed records of one partition from one read of the log, decompressed batch by batch.
pub struct FetchedRecords {
    /// The partition's bounds.
    pub bounds: Bounds,
    /// The offset of the next record. A record that was put back is the next one again.
    pub next_offset: Offset,
    /// The size of the records that were taken and not put back, in bytes. See [`record_bytes`].
    pub taken_bytes: usize,
    /// The size of the last record that was taken, in bytes.
    last_bytes: usize,
    /// The offset at which the next read of the log begins.
    end_offset: Offset,
    /// The batch that records are taken from now.
    decoded: Option<DecodedBatch>,
    /// The following batches, as they are stored.
    stored: std::vec::IntoIter<Batch>,
    /// The size of all batches that were read, in bytes. They are slices of one buffer.
    stored_bytes: usize,
    /// The size of the decompressed buffers that the present response's records are slices of, in bytes.
    decompressed_bytes: usize,
    /// Some records of the present response are slices of the buffer of stored batches.
    uses_stored: bool,
    read_at: Instant,
    decompressed_bytes_max: usize,
    metrics: Arc<Metrics>,
}

/// A batch that records are taken from.
struct DecodedBatch {
    records: Records,
    base_offset: Offset,
    leader_epoch: i32,
    /// The size of the buffer that the records were decompressed into, in bytes; 0 for an uncompressed batch.
    decompressed_bytes: usize,
}

impl FetchedRecords {
    pub(crate) fn new(
        fetched: Fetched,
        from: Offset,
        decompressed_bytes_max: usize,
        metrics: Arc<Metrics>,
    ) -> FetchedRecords {
        FetchedRecords {
            bounds: fetched.bounds,
            next_offset: from,
            taken_bytes: 0,
            last_bytes: 0,
            end_offset: fetched.next_offset,
            decoded: None,
            stored_bytes: fetched.batches.iter().map(Batch::len_bytes).sum(),
            stored: fetched.batches.into_iter(),
            decompressed_bytes: 0,
            uses_stored: false,
            read_at: Instant::now(),
            decompressed_bytes_max,
            metrics,
        }
    }

    /// The next record, with the leader epoch of its batch; `None` after the last record of this read.
    ///
    /// # Errors
    /// The log holds a batch that cannot be decoded. The records before it are good, and none follow.
    pub fn next_record(&mut self) -> Result<Option<(Record, i32)>, Error> {
        loop {
            let Some(batch) = &mut self.decoded else {
                let Some(stored) = self.stored.find(|batch| batch.attributes().is_for_readers()) else {
                    self.next_offset = self.end_offset;
                    return Ok(None);
                };
                self.decode(&stored)?;
                continue;
            };
            match batch.records.next() {
                // The first batch may begin before the offset that was asked for.
                Some(Ok(record)) if record.offset < self.next_offset => {}
                Some(Ok(record)) => {
                    self.next_offset = record.offset.plus(1);
                    self.last_bytes = record_bytes(&record);
                    self.taken_bytes += self.last_bytes;
                    return Ok(Some((record, batch.leader_epoch)));
                }
                Some(Err(error)) => {
                    let offset = batch.base_offset;
                    // If the batch were kept, the next read would continue behind the bad record and not report it.
                    self.decoded = None;
                    return Err(Error::CorruptLog { offset, what: error.to_string() });
                }
                None => self.decoded = None,
            }
        }
    }

    /// Puts back the last record, because the response has no room for it.
    pub fn put_back(&mut self, record_offset: Offset) {
        let batch = self.decoded.as_mut().expect("the batch of the last record is still there");
        batch.records.step_back();
        self.next_offset = record_offset;
        self.taken_bytes -= self.last_bytes;
    }

    /// The size of all buffers that the present response's records are slices of, in bytes. Even a small record keeps
    /// its whole buffer in memory.
    pub fn buffers_bytes(&self) -> usize {
        self.decompressed_bytes + if self.uses_stored { self.stored_bytes } else { 0 }
    }

    /// The memory that the remaining records take, in bytes.
    fn held_bytes(&self) -> usize {
        self.stored_bytes + self.decoded.as_ref().map_or(0, |batch| batch.decompressed_bytes)
    }

    fn decode(&mut self, batch: &Batch) -> Result<(), Error> {
        let base_offset = batch.base_offset();
        let records = batch
            .records(self.decompressed_bytes_max)
            .map_err(|error| Error::CorruptLog { offset: base_offset, what: error.to_string() })?;
        let is_compressed = batch.compression() != Ok(Compression::None);
        let decompressed_bytes = if is_compressed { records.data_bytes() } else { 0 };
        self.metrics.decompressed_bytes.inc_by(decompressed_bytes as u64);
        let leader_epoch = batch.leader_epoch();
        self.decompressed_bytes += decompressed_bytes;
        self.uses_stored |= !is_compressed;
        self.decoded = Some(DecodedBatch { records, base_offset, leader_epoch, decompressed_bytes });
        Ok(())
    }
}

/// The size of a decoded record for quotas, in bytes.
pub fn record_bytes(record: &Record) -> usize {
    /// For the offset, the timestamp and the lengths, so that empty records count too.
    const OVERHEAD_BYTES: usize = 16;
    const HEADER_OVERHEAD_BYTES: usize = 4;
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers_bytes: usize = record
        .headers
        .iter()
        .map(|header| HEADER_OVERHEAD_BYTES + header.key.len() + len(&header.value))
        .sum();
    OVERHEAD_BYTES + len(&record.key) + len(&record.value) + headers_bytes
}

/// A partition, and which of its records were read.
type Source = (QuorumId, Isolation);

/// The records that are kept for readers. When there is no room, the oldest ones are dropped.
pub struct UnsentRecords {
    kept: Arc<Cache<KeptRecords>>,
    bytes_max: usize,
}

#[derive(Default)]
struct KeptRecords {
    /// The oldest first. Two readers at the same offset have an entry each.
    fetched: VecDeque<(Source, FetchedRecords)>,
    bytes: usize,
}

impl CacheEntries for KeptRecords {
    type Evicted = FetchedRecords;

    fn count(&self) -> usize {
        self.fetched.len()
    }

    fn size_bytes(&self) -> usize {
        self.bytes
    }

    fn pop_oldest(&mut self) -> Option<FetchedRecords> {
        self.remove(0)
    }
}

impl KeptRecords {
    fn remove(&mut self, position: usize) -> Option<FetchedRecords> {
        let (_, fetched) = self.fetched.remove(position)?;
        self.bytes -= fetched.held_bytes();
        Some(fetched)
    }
}

impl UnsentRecords {
    /// `decompressed_bytes_max` is the size of the largest decompressed batch.
    pub(crate) fn new(memory: &MemoryPool, decompressed_bytes_max: usize) -> UnsentRecords {
        let bytes_max = decompressed_bytes_max.saturating_mul(KEPT_BATCHES_MAX_COUNT);
        UnsentRecords { kept: memory.cache(bytes_max), bytes_max }
    }

    /// Keeps the remaining records for a reader that will ask for `next_offset`.
    pub fn keep(&self, source: Source, fetched: FetchedRecords) {
        let bytes = fetched.held_bytes();
        let is_used_up = fetched.decoded.is_none() || fetched.next_offset >= fetched.end_offset;
        if is_used_up || bytes > self.bytes_max {
            return;
        }
        self.kept.update(|kept| {
            kept.bytes += bytes;
            kept.fetched.push_back((source, fetched));
            if kept.count() > READERS_MAX_COUNT {
                kept.pop_oldest();
            }
        });
    }

    /// Takes the records kept for a reader at this offset, if they are still there.
    pub(crate) fn take(&self, source: Source, from: Offset) -> Option<FetchedRecords> {
        let is_here = |(of, fetched): &(Source, FetchedRecords)| *of == source && fetched.next_offset == from;
        let mut fetched = self.kept.update(|kept| kept.remove(kept.fetched.iter().position(is_here)?))?;
        // The next response begins in the middle of a batch, and only that batch's buffer is in memory.
        fetched.decompressed_bytes = fetched.decoded.as_ref().map_or(0, |batch| batch.decompressed_bytes);
        fetched.uses_stored = fetched.decompressed_bytes == 0;
        (fetched.read_at.elapsed() < KEPT_AGE_MAX).then_some(fetched)
    }
}

#[cfg(test)]
mod tests;
