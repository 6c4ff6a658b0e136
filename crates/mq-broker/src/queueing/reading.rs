//! Reads the records of queues: for the leader's scans, and for consumers.

use super::cache::{RecordCache, Span};
use crate::api::Error;
use crate::broker::{Bounds, Inner, NO_LEADER, ResolvedPartition};
use crate::copies::is_unreadable;
use crate::corrupt_ranges::CorruptRanges;
use crate::fetch::filter_read;
use crate::forward::Caller;
use crate::inbox::Inbox;
use crate::views::Views;
use mq_auth::Session;
use mq_engine::Input;
use mq_engine::fetch::Isolation;
use mq_engine::queues::{Facts, Scan, Scanned};
use mq_log::{ReadBatches, ReadError};
use mq_types::batch::Record;
use mq_types::{Offset, QuorumId};
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// How much is read for each record that is wanted, and at most, in bytes. At least one batch is read in any case.
const READ_BYTES_PER_RECORD: u64 = 2 << 10;
const READ_BYTES_MAX: u64 = 1 << 20;
/// A reader that has taken records from spans of this size copies all further ones, in bytes.
const SHARED_SPANS_BYTES_MAX: usize = 4 << 20;

fn read_bytes(records_count: u64) -> usize {
    records_count.saturating_mul(READ_BYTES_PER_RECORD).min(READ_BYTES_MAX) as usize
}

/// What a shard needs to carry out scans.
pub(crate) struct ScanReader {
    /// Asks other replicas for what cannot be read here. Set after the shards have started.
    pub(crate) broker: Arc<OnceLock<Weak<Inner>>>,
    pub(crate) cache: Arc<RecordCache>,
    pub(crate) views: Arc<Views>,
    pub(crate) corrupt_ranges: Arc<CorruptRanges>,
    /// One permit for each read of the log that may run at the same time.
    pub(crate) reads: Arc<Semaphore>,
    pub(crate) decompressed_bytes_max: usize,
}

impl ScanReader {
    /// Carries out a scan away from the shard's thread, unless its records are decoded already.
    pub(crate) fn scan(self: &Arc<Self>, scan: Scan, inbox: &Arc<Inbox>, runtime: &Handle) {
        let cached = self.cache.get(scan.quorum, scan.locations.start);
        if let Some(span) = cached.filter(|span| span.has_times()) {
            return inbox.push([scanned(scan, Ok(span))]);
        }
        let (reader, inbox) = (Arc::clone(self), Arc::clone(inbox));
        let work = move |_permit| match reader.read(scan.quorum, &scan.locations) {
            Err(error) if is_unreadable(&error) => reader.scan_copies(scan, inbox, error),
            span => inbox.push([scanned(scan, span)]),
        };
        match Arc::clone(&self.reads).try_acquire_owned() {
            Ok(permit) => drop(runtime.spawn_blocking(move || work(Some(permit)))),
            Err(_) => {
                let turn = Arc::clone(&self.reads).acquire_owned();
                runtime.spawn(async move {
                    let permit = turn.await.ok();
                    tokio::task::spawn_blocking(move || work(permit));
                });
            }
        }
    }

    /// Goes on with a scan that has failed here with `error`. Must be called within the runtime.
    fn scan_copies(&self, scan: Scan, inbox: Arc<Inbox>, error: Error) {
        let Some(broker) = self.broker.get().and_then(Weak::upgrade) else {
            return inbox.push([scanned(scan, Err(error))]);
        };
        tokio::spawn(async move {
            let reading = broker.span_from_copies(scan.quorum, scan.locations.clone(), error);
            let span = broker.stopping.run_until_cancelled(reading).await.unwrap_or(Err(NO_LEADER));
            inbox.push([scanned(scan, span)]);
        });
    }

    fn read(&self, quorum: QuorumId, locations: &Range<u64>) -> Result<Arc<Span>, Error> {
        let (view, reader) = self.views.view(quorum).zip(self.views.reader(quorum)).ok_or(NO_LEADER)?;
        let (from, bytes_max) = (Offset(locations.start), read_bytes(locations.end - locations.start));
        let read = reader.read(from, view.last_stable, bytes_max).map_err(|error| {
            if let ReadError::Corrupt(range) = &error {
                self.corrupt_ranges.record(&reader, range);
            }
            Error::CorruptLog { offset: from, what: error.to_string() }
        })?;
        self.decode(quorum, from, &filter_read(&view, Isolation::Committed, read)?)
    }

    fn decode(&self, quorum: QuorumId, from: Offset, read: &ReadBatches) -> Result<Arc<Span>, Error> {
        let offsets = from.0..read.next_offset.0;
        let span = Span::decode(offsets, &read.batches, &read.appended_at_ms, self.decompressed_bytes_max)?;
        Ok(self.cache.insert(quorum, span))
    }
}

fn scanned(scan: Scan, span: Result<Arc<Span>, Error>) -> Input {
    let outcome = span.map(|span| facts(&span, &scan)).map_err(|error| error.to_string());
    Input::Scanned { scan, outcome }
}

fn facts(span: &Span, scan: &Scan) -> Scanned {
    let until = scan.locations.end.min(span.offsets.end);
    let wanted = span.position(scan.locations.start)..span.position(until.max(scan.locations.start));
    Scanned {
        records: wanted.map(|at| Facts::of(&span.records[at], span.appended_at_ms[at])).collect(),
        until,
    }
}

/// Reads records of one partition by their locations. Neighbours share a read.
pub(crate) struct RecordReader<'a> {
    inner: &'a Inner,
    caller: Caller,
    partition: ResolvedPartition,
    span: Option<Arc<Span>>,
    /// The size of the spans that records were taken from. Each record keeps its whole batch in memory.
    spans_bytes: usize,
}

impl Inner {
    pub(crate) fn scan_reader(&self) -> ScanReader {
        ScanReader {
            broker: Arc::clone(&self.queues.broker),
            cache: Arc::clone(&self.queues.cache),
            views: Arc::clone(&self.views),
            corrupt_ranges: Arc::clone(&self.corrupt_ranges),
            reads: Arc::clone(&self.fetch_reads),
            decompressed_bytes_max: self.limits.decompressed_bytes_max,
        }
    }

    /// Reads from other replicas what this broker's replica has failed to read with `error`.
    async fn span_from_copies(
        &self,
        quorum: QuorumId,
        locations: Range<u64>,
        error: Error,
    ) -> Result<Arc<Span>, Error> {
        let (image, view) = (self.images.current(), self.views.view(quorum).ok_or(NO_LEADER)?);
        let (topic, info) = image.partition(quorum).ok_or(NO_LEADER)?;
        let partition = ResolvedPartition::of(topic, info.id.0.into())?;
        let caller = Caller { isolation: Isolation::Committed, ..Caller::new(Session::local("queues")) };
        let (from, bytes_max) = (Offset(locations.start), read_bytes(locations.end - locations.start));
        let read = self.batches_from_copies(&caller, &partition, Bounds::of(&view), from, bytes_max).await?;
        let read = read.ok_or(error)?;
        let (reader, _permit) = (self.scan_reader(), self.fetch_reads.acquire().await);
        tokio::task::spawn_blocking(move || reader.decode(quorum, from, &read))
            .await
            .map_err(|_| NO_LEADER)?
    }

    /// When the record at this location was appended; `None`: there is none. This broker must have a replica.
    pub(super) async fn appended_at_ms(&self, quorum: QuorumId, location: u64) -> Result<Option<i64>, Error> {
        let span = match self.queues.cache.get(quorum, location).filter(|span| span.has_times()) {
            Some(span) => span,
            None => {
                let (reader, permit) = (self.scan_reader(), self.fetch_reads.acquire().await);
                let read =
                    tokio::task::spawn_blocking(move || reader.read(quorum, &(location..location + 1)));
                let read = read.await.map_err(|_| NO_LEADER)?;
                drop(permit);
                match read {
                    Err(error) if is_unreadable(&error) => {
                        Box::pin(self.span_from_copies(quorum, location..location + 1, error)).await?
                    }
                    read => read?,
                }
            }
        };
        Ok(span.get(location).and_then(|_| span.appended_at_ms.get(span.position(location)).copied()))
    }

    pub(crate) fn record_reader(&self, caller: &Caller, partition: ResolvedPartition) -> RecordReader<'_> {
        let caller = Caller { only_leader: None, isolation: Isolation::Committed, ..caller.clone() };
        RecordReader { inner: self, caller, partition, span: None, spans_bytes: 0 }
    }
}

impl RecordReader<'_> {
    /// The record at this location, which must be below the last stable offset; `None`: there is none. About
    /// `wanted_count` records from there on will be asked for.
    pub(crate) async fn read(&mut self, location: u64, wanted_count: usize) -> Result<Option<Record>, Error> {
        let (cache, quorum) = (&self.inner.queues.cache, self.partition.quorum);
        let span = self.span.take().filter(|span| span.offsets.contains(&location));
        let is_new = span.is_none();
        let span = match span.or_else(|| cache.get(quorum, location)) {
            Some(span) => span,
            None => {
                let (from, bytes_max) = (location.cast_signed(), read_bytes(wanted_count as u64));
                let fetched =
                    Box::pin(self.inner.fetch(&self.caller, &self.partition, from, bytes_max)).await?;
                if fetched.next_offset.0 <= location {
                    return Err(Error::OffsetNotAvailable {
                        asked: Offset(location),
                        retry_after_ms: crate::broker::RETRY_SOON_MS,
                    });
                }
                let bytes_max = self.inner.limits.decompressed_bytes_max;
                cache.insert(
                    quorum,
                    Span::decode(location..fetched.next_offset.0, &fetched.batches, &[], bytes_max)?,
                )
            }
        };
        self.spans_bytes += if is_new { span.size_bytes } else { 0 };
        let record = self.span.insert(span).get(location).cloned();
        Ok(if self.spans_bytes > SHARED_SPANS_BYTES_MAX { record.map(detached) } else { record })
    }
}

/// A record with bytes of its own. Records that are far apart would each keep their whole batch in memory.
fn detached(mut record: Record) -> Record {
    let values = record.headers.iter_mut().map(|header| &mut header.value);
    for bytes in values.chain([&mut record.key, &mut record.value]).flatten() {
        *bytes = bytes.to_vec().into();
    }
    record
}
