//! Decoded records of queues. A scan puts them here, and the consumers among which they are dealt find them, so a batch
//! is read and decompressed once.

use crate::clock::wall_ms;
use crate::memory::{Cache, CacheEntries, MemoryPool};
use crate::reads::upcoming::{OVERDUE_MS_MAX, Upcoming, due_ms};
use bytes::Bytes;
use mq_model::api::Error;
use mq_model::image::Image;
use mq_types::batch::{Batch, Record, RecordHeader};
use mq_types::{Offset, QuorumId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The size of each of the two caches while the pool has room for it.
const CACHE_BYTES_MAX: usize = 64 << 20;
/// How large the decoded records of one span may be besides their bytes. Tiny records grow twentyfold.
const DECODED_BYTES_MAX: usize = 4 << 20;
/// A span takes no further batch once it has this many bytes.
const SPAN_BYTES: usize = 8 << 20;
/// What a span counts for besides its records, in bytes.
const SPAN_OVERHEAD_BYTES: usize = 512;
/// Batches of less than this in all are copied, in bytes. They would keep the whole buffer of their read alive, which has up
/// to 1 MiB for far less.
const COPIED_BYTES_MAX: usize = 512 << 10;

/// All committed records at some consecutive offsets.
pub(crate) struct Span {
    pub(crate) offsets: Range<u64>,
    pub(crate) records: Vec<Record>,
    /// When each record was appended; empty if another broker has read them.
    pub(crate) appended_at_ms: Vec<i64>,
    pub(crate) size_bytes: usize,
}

impl Span {
    /// Decodes what was read at these offsets, or the beginning of it. Markers are left out.
    pub(crate) fn decode(
        offsets: Range<u64>,
        batches: &[Batch],
        appended_at_ms: &[i64],
        decompressed_bytes_max: usize,
    ) -> Result<Span, Error> {
        let mut span = Span {
            offsets,
            records: Vec::new(),
            appended_at_ms: Vec::new(),
            size_bytes: SPAN_OVERHEAD_BYTES,
        };
        let is_copied = batches.iter().map(Batch::len_bytes).sum::<usize>() < COPIED_BYTES_MAX;
        let mut decoded_bytes = 0;
        for (at, batch) in batches.iter().enumerate().filter(|(_, batch)| !batch.attributes().is_control()) {
            let corrupt = |error: mq_types::BatchError| Error::CorruptLog {
                offset: batch.base_offset(),
                what: error.to_string(),
            };
            if span.size_bytes >= SPAN_BYTES {
                span.offsets.end = batch.base_offset().0;
                break;
            }
            let copy =
                is_copied.then(|| Batch::decode(Bytes::copy_from_slice(&batch.to_bytes()))).transpose();
            let copy = copy.map_err(corrupt)?;
            let mut records =
                copy.as_ref().unwrap_or(batch).records(decompressed_bytes_max).map_err(corrupt)?;
            span.size_bytes += records.data_bytes();
            while batch.base_offset().0 < span.offsets.start
                && let Some(record) = records.next_ref()
            {
                if record.map_err(corrupt)?.offset.0 >= span.offsets.start {
                    records.step_back();
                    break;
                }
            }
            for record in records {
                let record = record.map_err(corrupt)?;
                if decoded_bytes >= DECODED_BYTES_MAX {
                    (span.offsets.end, span.size_bytes) = (record.offset.0, span.size_bytes + decoded_bytes);
                    return Ok(span);
                }
                decoded_bytes +=
                    size_of::<Record>() + 2 * size_of::<RecordHeader>() * record.headers.capacity();
                span.records.push(record);
                span.appended_at_ms.extend(appended_at_ms.get(at));
            }
        }
        span.size_bytes += decoded_bytes;
        Ok(span)
    }

    /// A span with a copy of one record.
    fn of_record(record: Record, appended_at_ms: Option<i64>) -> Span {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let header_bytes = |header: &RecordHeader| 2 * size_of::<RecordHeader>() + length(&header.value);
        let headers_bytes: usize = record.headers.iter().map(header_bytes).sum();
        Span {
            offsets: record.offset.0..record.offset.0 + 1,
            size_bytes: SPAN_OVERHEAD_BYTES + length(&record.key) + length(&record.value) + headers_bytes,
            records: vec![detached(record)],
            appended_at_ms: Vec::from_iter(appended_at_ms),
        }
    }

    /// Whether it is known when each record was appended.
    pub(crate) fn has_times(&self) -> bool {
        self.appended_at_ms.len() == self.records.len()
    }

    /// The position of the first record at or after this offset.
    pub(crate) fn position(&self, offset: u64) -> usize {
        // Without gaps, a record is as far from the first one as its offset.
        let guess = offset.saturating_sub(self.offsets.start) as usize;
        match self.records.get(guess) {
            Some(record) if record.offset == Offset(offset) => guess,
            _ => self.records.partition_point(|record| record.offset.0 < offset),
        }
    }

    pub(crate) fn get(&self, offset: u64) -> Option<&Record> {
        self.records.get(self.position(offset)).filter(|record| record.offset.0 == offset)
    }
}

/// A record with bytes of its own. Records that are far apart would each keep their whole batch in memory.
pub fn detached(mut record: Record) -> Record {
    let values = record.headers.iter_mut().map(|header| &mut header.value);
    for bytes in values.chain([&mut record.key, &mut record.value]).flatten() {
        *bytes = bytes.to_vec().into();
    }
    record
}

/// The cache of one broker.
pub(crate) struct RecordCache {
    spans: Arc<Cache<Spans>>,
    upcoming: Arc<Cache<Upcoming>>,
}

#[derive(Default)]
struct Spans {
    by_start: BTreeMap<(QuorumId, u64), Arc<Span>>,
    by_age: VecDeque<(QuorumId, Arc<Span>)>,
    size_bytes: usize,
}

impl CacheEntries for Spans {
    type Evicted = Arc<Span>;

    fn count(&self) -> usize {
        self.by_age.len()
    }

    fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    fn pop_oldest(&mut self) -> Option<Arc<Span>> {
        let (quorum, oldest) = self.by_age.pop_front()?;
        let key = (quorum, oldest.offsets.start);
        if self.by_start.get(&key).is_some_and(|listed| Arc::ptr_eq(listed, &oldest)) {
            self.by_start.remove(&key);
        }
        self.size_bytes -= oldest.size_bytes;
        Some(oldest)
    }
}

impl RecordCache {
    pub(crate) fn new(memory: &MemoryPool) -> RecordCache {
        RecordCache { spans: memory.cache(CACHE_BYTES_MAX), upcoming: memory.cache(CACHE_BYTES_MAX) }
    }

    /// A span that covers this offset.
    pub(crate) fn get(&self, quorum: QuorumId, offset: u64) -> Option<Arc<Span>> {
        self.spans.read(|spans| {
            let (_, span) = spans.by_start.range((quorum, 0)..=(quorum, offset)).next_back()?;
            span.offsets.contains(&offset).then(|| Arc::clone(span))
        })
    }

    /// A span with only this delayed record.
    pub(crate) fn get_upcoming(&self, quorum: QuorumId, offset: u64) -> Option<Arc<Span>> {
        self.upcoming.read(|upcoming| upcoming.get(quorum, offset).cloned())
    }

    /// Decodes and keeps what was read at these offsets. See [`Span::decode`].
    pub(crate) fn decode(
        &self,
        quorum: QuorumId,
        offsets: Range<u64>,
        batches: &[Batch],
        appended_at_ms: &[i64],
        decompressed_bytes_max: usize,
    ) -> Result<Arc<Span>, Error> {
        let span =
            self.insert(quorum, Span::decode(offsets, batches, appended_at_ms, decompressed_bytes_max)?);

        // A delayed record that is due is read out of order, and so will the others of its batch be.
        let now_ms = wall_ms();
        if let Some(first) = span.records.first()
            && due_ms(first).is_some_and(|due_ms| due_ms <= now_ms)
            && let Some(batch) = batches.first().filter(|batch| batch.base_offset() <= first.offset)
            && !batch.attributes().is_control()
            && let Ok(records) = batch.records(decompressed_bytes_max)
        {
            self.keep_upcoming(
                quorum,
                records.map_while(Result::ok),
                appended_at_ms.first().copied(),
                now_ms,
            );
        }
        Ok(span)
    }

    fn keep_upcoming(
        &self,
        quorum: QuorumId,
        records: impl Iterator<Item = Record>,
        appended_at_ms: Option<i64>,
        now_ms: i64,
    ) {
        for record in records {
            let Some(due_ms) = due_ms(&record).filter(|due_ms| *due_ms >= now_ms - OVERDUE_MS_MAX) else {
                continue;
            };
            let span = Span::of_record(record, appended_at_ms);
            self.upcoming.update(|upcoming| upcoming.insert(quorum, due_ms, span));
        }
    }

    /// Forgets the records of topics that were purged since `old`, and of logs that were cut: new records get their offsets.
    pub(crate) fn follow(&self, old: &Image, image: &Image) {
        let cuts = image.cuts_after(old.revision);
        let changed = image.topics.changed_since(&old.topics);
        let has_purged = changed.iter().any(|id| image.replicated_topic(*id).is_none());
        if has_purged || !cuts.is_empty() {
            self.retain(|quorum| image.partition(quorum).is_some() && !cuts.contains_key(&quorum));
        }
    }

    fn retain(&self, is_kept: impl Fn(QuorumId) -> bool) {
        self.upcoming.update(|upcoming| upcoming.retain(&is_kept));
        self.spans.update(|spans| {
            spans.by_start.retain(|(quorum, _), _| is_kept(*quorum));
            spans.by_age.retain(|(quorum, _)| is_kept(*quorum));
            spans.size_bytes = spans.by_age.iter().map(|(_, span)| span.size_bytes).sum();
        });
    }

    fn insert(&self, quorum: QuorumId, span: Span) -> Arc<Span> {
        let span = Arc::new(span);
        self.spans.update(|spans| {
            // A shorter span within the new one would hide the rest of it.
            spans
                .by_start
                .extract_if((quorum, span.offsets.start)..(quorum, span.offsets.end), |_, _| true)
                .for_each(drop);
            spans.by_start.insert((quorum, span.offsets.start), Arc::clone(&span));
            spans.by_age.push_back((quorum, Arc::clone(&span)));
            spans.size_bytes += span.size_bytes;
        });
        span
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_types::batch::{BatchBuilder, NewRecord};

    #[test]
    fn a_small_span_does_not_keep_the_buffer_of_its_read() {
        let mut builder = BatchBuilder::new();
        builder
            .push(&NewRecord { timestamp_ms: 0, key: None, value: Some(b"small"), headers: &[] })
            .expect("it is small");
        let stored = builder.finish(mq_types::Compression::None).to_bytes();
        let buffer = Bytes::from([&stored[..], &[0; 64 << 10]].concat());
        let batch = Batch::decode(buffer.slice(..stored.len())).expect("it is whole");

        let span = Span::decode(0..1, &[batch], &[], usize::MAX).expect("it is whole");
        assert_eq!(span.records[0].value.as_deref(), Some(&b"small"[..]));
        assert!(buffer.is_unique());
    }

    #[test]
    fn the_spans_of_a_partition_that_is_forgotten_are_freed() {
        let cache = RecordCache::new(&MemoryPool::default());
        let empty = || Span::decode(0..1, &[], &[], 0).expect("there is nothing to decode");
        let purged = cache.insert(QuorumId(1), empty());
        cache.insert(QuorumId(2), empty());

        cache.retain(|quorum| quorum == QuorumId(2));
        assert_eq!(Arc::strong_count(&purged), 1);
        assert!(cache.get(QuorumId(2), 0).is_some());
        assert_eq!(cache.spans.read(Spans::size_bytes), SPAN_OVERHEAD_BYTES);
    }
}
