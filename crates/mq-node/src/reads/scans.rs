//! Reads and decodes records for the leaders of queues.

use crate::forward::{Caller, Router};
use crate::partition::{Bounds, ResolvedPartition};
use crate::reads::copies::is_unreadable;
use crate::reads::fetch::filter_read;
use crate::reads::logs::Logs;
use crate::reads::record_cache::{RecordCache, Span};
use crate::reads::rereads::Rereads;
use crate::refusals::NO_LEADER;
use crate::shards::inbox::Inbox;
use mq_auth::Session;
use mq_engine::Input;
use mq_log::ReadBatches;
use mq_model::api::{Error, Isolation};
use mq_queues::{Scan, Scanned};
use mq_types::{Batch, Compression, Offset, QuorumId};
use std::ops::Range;
use std::sync::Arc;
use tokio::runtime::Handle;

/// How much is read for each record that is wanted, and at most, in bytes. At least one batch is read in any case.
const READ_BYTES_PER_RECORD: u64 = 2 << 10;
const READ_BYTES_MAX: u64 = 1 << 20;
/// How many bytes a shard decodes on its own thread in one turn.
const INLINE_BYTES_MAX: usize = 128 << 10;
/// A scan of so many records is small, and shares its thread with others.
const SMALL_SCAN_RECORDS_MAX_COUNT: u64 = 16;
/// So many small scans wait for each other at most.
const SMALL_SCANS_TOGETHER_MAX_COUNT: usize = 32;

pub(crate) fn read_bytes(records_count: u64) -> usize {
    records_count.saturating_mul(READ_BYTES_PER_RECORD).min(READ_BYTES_MAX) as usize
}

/// What a shard needs to carry out scans.
pub(crate) struct ScanReader {
    pub(crate) router: Arc<Router>,
    pub(crate) cache: RecordCache,
    /// The memory of the reads for consumers whose records are no longer in the cache.
    pub(crate) rereads: Rereads,
}

impl ScanReader {
    pub(crate) fn new(router: Arc<Router>) -> ScanReader {
        let memory = &router.local.replicas.memory;
        let cache = RecordCache::new(memory);
        let rereads = Rereads::new(memory);
        ScanReader { router, cache, rereads }
    }

    fn logs(&self) -> &Arc<Logs> {
        &self.router.local.reads.logs
    }

    /// Carries out the scans of a turn, and returns the results that are known at once. Scans that need the disk, a filter or
    /// much decoding run away from the shard's thread. A message to many queues causes a small scan in each, which costs less
    /// than waking a thread for it.
    pub(crate) fn scan(
        self: &Arc<Self>,
        scans: Vec<Scan>,
        inbox: &Arc<Inbox>,
        runtime: &Handle,
    ) -> Vec<Input> {
        let (mut results, mut small) = (Vec::new(), Vec::new());
        let mut left_bytes = INLINE_BYTES_MAX;
        for scan in scans {
            let is_inline = scan.filter.is_none();
            if is_inline
                && let Some(span) = self.cached(&scan).or_else(|| self.read_tail(&scan, &mut left_bytes))
            {
                results.push(scanned(scan, Ok(span)));
            } else if is_small(&scan) {
                small.push(scan);
            } else {
                self.spawn_scans(vec![scan], inbox, runtime);
            }
            if small.len() == SMALL_SCANS_TOGETHER_MAX_COUNT {
                self.spawn_scans(std::mem::take(&mut small), inbox, runtime);
            }
        }
        if !small.is_empty() {
            self.spawn_scans(small, inbox, runtime);
        }
        results
    }

    /// Decodes the batches that the log still has in memory, if they are uncompressed and fit into `left_bytes`.
    fn read_tail(&self, scan: &Scan, left_bytes: &mut usize) -> Option<Arc<Span>> {
        let (views, Range { start: from, end }) = (&self.logs().views, scan.locations.clone());
        let view = views.view(scan.quorum).filter(|view| from >= view.archive.evicted_below)?;
        let read = views.reader(scan.quorum)?.read_tail(from, view.last_stable, read_bytes(end - from))?;
        if read.batches.iter().any(|batch| batch.compression() != Ok(Compression::None)) {
            return None;
        }

        *left_bytes = left_bytes.checked_sub(read.batches.iter().map(Batch::len_bytes).sum())?;
        self.decode(scan.quorum, from, &filter_read(&view, Isolation::Committed, read).ok()?).ok()
    }

    fn cached(&self, scan: &Scan) -> Option<Arc<Span>> {
        let from = scan.locations.start.0;
        let span = self.cache.get(scan.quorum, from).filter(|span| span.has_times());
        if span.is_some() || !is_small(scan) {
            return span;
        }
        self.cache.get_upcoming(scan.quorum, from).filter(|span| span.has_times())
    }

    /// Carries out scans one after the other on a thread that may block, and gives the shard their results together.
    fn spawn_scans(self: &Arc<Self>, scans: Vec<Scan>, inbox: &Arc<Inbox>, runtime: &Handle) {
        let (reader, inbox) = (Arc::clone(self), Arc::clone(inbox));
        let work = move |_permit| {
            let mut results = Vec::with_capacity(scans.len());
            for scan in scans {
                match reader.cached(&scan).map_or_else(|| reader.read(scan.quorum, &scan.locations), Ok) {
                    Err(error) if is_unreadable(&error) => {
                        Arc::clone(&reader).scan_copies(scan, Arc::clone(&inbox), error);
                    }
                    span => results.push(scanned(scan, span)),
                }
            }
            inbox.push(results);
        };
        let permits = &self.logs().permits;
        match Arc::clone(permits).try_acquire_owned() {
            Ok(permit) => drop(self.logs().threads.spawn(runtime, move || work(Some(permit)))),
            Err(_) => {
                let turn = Arc::clone(permits).acquire_owned();
                let logs = Arc::clone(self.logs());
                runtime.spawn(async move {
                    let permit = turn.await.ok();
                    logs.threads.spawn(&Handle::current(), move || work(permit));
                });
            }
        }
    }

    /// Goes on with a scan that has failed here with `error`. Must be called within the runtime.
    fn scan_copies(self: Arc<Self>, scan: Scan, inbox: Arc<Inbox>, error: Error) {
        tokio::spawn(async move {
            let reading = self.read_copies(scan.quorum, scan.locations.clone(), error);
            let span = self.router.local.replicas.stopping.run_until_cancelled(reading).await;
            inbox.push([scanned(scan, span.unwrap_or(Err(NO_LEADER)))]);
        });
    }

    pub(crate) async fn appended_at_ms(
        self: &Arc<Self>,
        quorum: QuorumId,
        location: u64,
    ) -> Result<Option<i64>, Error> {
        let span = match self.cache.get(quorum, location).filter(|span| span.has_times()) {
            Some(span) => span,
            None => {
                let reader = Arc::clone(self);
                let read = self.logs().with_permit(move |_| reader.read(quorum, &Offset(location).alone()));
                match read.await.map_err(|_| NO_LEADER)? {
                    Err(error) if is_unreadable(&error) => {
                        Box::pin(self.read_copies(quorum, Offset(location).alone(), error)).await?
                    }
                    read => read?,
                }
            }
        };
        Ok(span.get(location).and_then(|_| span.appended_at_ms.get(span.position(location)).copied()))
    }

    fn read(&self, quorum: QuorumId, locations: &Range<Offset>) -> Result<Arc<Span>, Error> {
        let logs = self.logs();
        let view = logs.views.view(quorum).ok_or(NO_LEADER)?;
        let (from, bytes_max) = (locations.start, read_bytes(locations.end - locations.start));
        if from < view.archive.evicted_below {
            return Err(Error::CorruptLog { offset: from, what: mq_log::ReadError::Evicted.to_string() });
        }
        let read = logs
            .read_blocking(quorum, |reader| reader.read(from, view.last_stable, bytes_max))
            .ok_or(NO_LEADER)?;
        let read = read.map_err(|error| Error::CorruptLog { offset: from, what: error.to_string() })?;
        self.decode(quorum, from, &filter_read(&view, Isolation::Committed, read)?)
    }

    /// Reads from the store or from other replicas what this broker's replica has failed to read with `error`.
    async fn read_copies(
        self: &Arc<Self>,
        quorum: QuorumId,
        locations: Range<Offset>,
        error: Error,
    ) -> Result<Arc<Span>, Error> {
        let (router, replicas) = (&self.router, &self.router.local.replicas);
        let (image, view) = (replicas.images.current(), replicas.views.view(quorum).ok_or(NO_LEADER)?);
        let (topic, info) = image.partition(quorum).ok_or(NO_LEADER)?;
        let partition = ResolvedPartition::of(topic, info.id.0.into())?;
        let caller = Caller { isolation: Isolation::Committed, ..Caller::new(Session::local("queues")) };
        let (from, bytes_max) = (locations.start, read_bytes(locations.end - locations.start));
        let read = match from < view.archive.evicted_below {
            true => Some(
                router
                    .local
                    .stores
                    .read(quorum, &view, from..view.last_stable, bytes_max, caller.isolation)
                    .await?,
            ),
            false => {
                router.batches_from_copies(&caller, &partition, Bounds::of(&view), from, bytes_max).await?
            }
        };
        let (read, reader) = (read.ok_or(error)?, Arc::clone(self));
        self.logs().with_permit(move |_| reader.decode(quorum, from, &read)).await.map_err(|_| NO_LEADER)?
    }

    fn decode(&self, quorum: QuorumId, from: Offset, read: &ReadBatches) -> Result<Arc<Span>, Error> {
        let bytes_max = self.router.local.replicas.limits.decompressed_bytes_max;
        self.cache.decode(quorum, from.0..read.next_offset.0, &read.batches, &read.appended_at_ms, bytes_max)
    }
}

fn is_small(scan: &Scan) -> bool {
    scan.locations.end - scan.locations.start <= SMALL_SCAN_RECORDS_MAX_COUNT
}

fn scanned(scan: Scan, span: Result<Arc<Span>, Error>) -> Input {
    let outcome = span.map(|span| select_records(&span, &scan)).map_err(|error| error.to_string());
    Input::Scanned { scan, outcome }
}

fn select_records(span: &Span, scan: &Scan) -> Scanned {
    let until = scan.locations.end.min(Offset(span.offsets.end));
    let wanted = span.position(scan.locations.start.0)..span.position(until.max(scan.locations.start).0);
    Scanned {
        records: wanted.map(|at| scan.describe(&span.records[at], span.appended_at_ms[at])).collect(),
        until,
    }
}
