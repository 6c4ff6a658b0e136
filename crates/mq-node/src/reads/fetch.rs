//! Reads of committed records from this broker's own replicas. Record bytes never pass through an engine.
//!
//! The partition's published view says which offsets may be read, and the log's reader reads them. For an offset beyond
//! the view, the engine must first confirm the high watermark with a read index: another leader may have been elected,
//! which this broker does not know yet.

use crate::archive::{Stores, stored_below};
use crate::partition::{Bounds, Fetched, FoundOffset, OffsetSpec, ResolvedPartition};
use crate::reads::logs::Logs;
use crate::replicas::Replicas;
use crate::{clock, routing};
use mq_archive::Frame;
use mq_engine::PartitionView;
use mq_engine::fetch::{FetchStart, confirmed_start, fetch_start, trimmed_error};
use mq_log::{OsDisk, ReadBatches, ReadError, Reader};
use mq_model::api::{self, Error, Isolation, Reply};
use mq_types::{Batch, Offset};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How long a long poll of another broker waits for new bounds.
pub(crate) const POLL_WAIT: Duration = Duration::from_secs(5);

/// Reads this broker's replicas.
pub struct LocalReads {
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) stores: Arc<Stores>,
}

impl LocalReads {
    pub(crate) async fn fetch_here(
        &self,
        partition: &ResolvedPartition,
        from: i64,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<Fetched, Error> {
        let mut view = self.replicas.live_view(partition)?;
        let from = match fetch_start(&view, from)? {
            FetchStart::At(offset) => offset,
            FetchStart::Unconfirmed(_) => {
                // Boxed, so that the future of an ordinary read is small.
                let offset = Box::pin(self.readable_offset(partition, from)).await?;
                view = self.replicas.live_view(partition)?;
                offset
            }
        };
        self.read_batches(partition, &view, from, bytes_max, isolation).await
    }

    /// Reads the batches that `view` shows to a reader with this isolation.
    pub(crate) async fn read_batches(
        &self,
        partition: &ResolvedPartition,
        view: &PartitionView,
        from: Offset,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<Fetched, Error> {
        let bounds = Bounds::of(view);
        let until = bounds.end(isolation);
        let bytes_max = bytes_max.min(self.replicas.limits.fetch_bytes_max);
        let (batches, next_offset) = match from < until {
            false => (Vec::new(), from),
            true => {
                let read = self.read_either_tier(partition, view, from..until, bytes_max, isolation).await?;
                if let Some(appended_at_ms) = read.appended_at_ms.first().copied() {
                    // The age is negative if the clock of the batch's leader is ahead.
                    let age_ms = clock::wall_ms().saturating_sub(appended_at_ms).max(0);
                    self.replicas.metrics.delivery_seconds.observe(age_ms as f64 / 1e3);
                }
                (read.batches, read.next_offset)
            }
        };
        assert!(next_offset <= until.max(from), "read up to {next_offset}, beyond {until}");
        self.replicas.metrics.count_fetched(partition.quorum, &batches);
        Ok(Fetched { batches, next_offset, bounds })
    }

    /// Reads from memory, from the log, or from the store what the log has evicted.
    pub(crate) async fn read_either_tier(
        &self,
        partition: &ResolvedPartition,
        view: &PartitionView,
        offsets: Range<Offset>,
        bytes_max: usize,
        isolation: Isolation,
    ) -> Result<ReadBatches, Error> {
        let Range { start, end } = offsets;
        if start >= stored_below(partition, view) {
            if let Some(read) = self.replicas.views.read_tail(partition.quorum, &offsets, bytes_max) {
                self.replicas.metrics.tail_reads.inc();
                return filter_read(view, isolation, read);
            }
            let read_files = move |reader: &Reader<OsDisk>| reader.read(start, end, bytes_max);
            if let Some(read) = self.read(partition, start, read_files).await? {
                return filter_read(view, isolation, read);
            }
        }
        let view = self.view_with_objects(partition, start)?;
        Box::pin(self.stores.read(partition.quorum, &view, offsets, bytes_max, isolation)).await
    }

    /// The newest view, which lists an object for all that is evicted. A trim may have taken `from` meanwhile.
    fn view_with_objects(&self, partition: &ResolvedPartition, from: Offset) -> Result<PartitionView, Error> {
        let view = self
            .replicas
            .views
            .view(partition.quorum)
            .ok_or_else(|| self.replicas.unavailable_error(partition))?;
        if from < view.log_start { Err(trimmed_error(Some(&view), from, view.log_start)) } else { Ok(view) }
    }

    /// The first evicted batch from this offset on that was appended at or after this time.
    async fn find_evicted(
        &self,
        partition: &ResolvedPartition,
        from: Offset,
        time_ms: i64,
    ) -> Result<Option<Frame>, Error> {
        let view = self
            .replicas
            .views
            .view(partition.quorum)
            .ok_or_else(|| self.replicas.unavailable_error(partition))?;
        match from.max(view.log_start)..stored_below(partition, &view) {
            offsets if offsets.is_empty() => Ok(None),
            offsets => self.stores.find_since(partition.quorum, &view, offsets, time_ms).await,
        }
    }

    /// The bounds of a partition that this broker leads. While they are the `known` ones, waits for `POLL_WAIT`.
    pub(crate) async fn bounds_here(
        &self,
        partition: &ResolvedPartition,
        known: Option<Bounds>,
    ) -> Result<Bounds, Error> {
        if let Some(known) = known {
            self.wait_here(partition, POLL_WAIT, |now| now != known).await?;
        }
        Ok(Bounds::of(&self.replicas.live_view(partition)?))
    }

    /// Waits until `should_wake` accepts the bounds, or this broker no longer serves the partition; at most `wait`.
    pub(crate) async fn wait_here(
        &self,
        partition: &ResolvedPartition,
        wait: Duration,
        mut should_wake: impl FnMut(Bounds) -> bool,
    ) -> Result<(), Error> {
        self.replicas.live_view(partition)?;
        self.wait_for_view(partition, wait, |view| !view.serving || should_wake(Bounds::of(view))).await
    }

    /// Waits until `should_wake` accepts the view of this broker's replica, which need not lead; at most `wait`.
    pub(crate) async fn wait_for_view(
        &self,
        partition: &ResolvedPartition,
        wait: Duration,
        mut should_wake: impl FnMut(&PartitionView) -> bool,
    ) -> Result<(), Error> {
        // Subscribe before reading the present state, so that no change is missed in between.
        let mut images = self.replicas.images.watch();
        routing::check_live(&self.replicas.images.current(), partition)?;
        let views = self.replicas.views.watch(partition.quorum);
        let mut views = views.ok_or_else(|| self.replicas.unavailable_error(partition))?;
        let waiting = async {
            loop {
                let woken = views.wait_for(|view| should_wake(view));
                let ended = tokio::select! {
                    seen = woken => return seen.is_ok(),
                    () = self.replicas.stopping.cancelled() => return true,
                    image = images.changed() => image.is_err(),
                };
                if ended || routing::check_live(&self.replicas.images.current(), partition).is_err() {
                    return false;
                }
            }
        };
        match tokio::time::timeout(wait, waiting).await {
            Ok(false) => Err(self.replicas.unavailable_error(partition)),
            Ok(true) | Err(_) => Ok(()),
        }
    }

    /// Finds an offset in a partition that this broker leads, and asks no other replica.
    pub async fn find_offset(
        &self,
        partition: &ResolvedPartition,
        spec: OffsetSpec,
    ) -> Result<FoundOffset, Error> {
        let view = self.replicas.live_view(partition)?;
        let offset = match spec {
            OffsetSpec::Latest => return Ok(found_at_end(self.confirmed_bounds(partition).await?)),
            OffsetSpec::TimeMs(time_ms) => {
                let bounds = self.confirmed_bounds(partition).await?;
                return self.find_first_since(partition, time_ms, bounds).await;
            }
            OffsetSpec::Earliest => view.log_start,
            OffsetSpec::Offset(asked) => self.readable_offset(partition, asked).await?,
        };
        let bounds = Bounds::of(&self.replicas.live_view(partition)?);
        if offset >= bounds.high_watermark {
            return Ok(FoundOffset { offset, ..found_at_end(bounds) });
        }
        self.find_entry_at(partition, offset, bounds).await
    }

    /// The first record within `bounds` that was appended at or after this time, or else the end.
    pub(crate) async fn find_first_since(
        &self,
        partition: &ResolvedPartition,
        time_ms: i64,
        bounds: Bounds,
    ) -> Result<FoundOffset, Error> {
        let (now_ms, end) = (clock::wall_ms(), found_at_end(bounds));
        let search = move |reader: &Reader<OsDisk>| reader.offset_for_time(time_ms, now_ms, end.offset);
        // The log comes first, so that what is evicted meanwhile is searched in one of them.
        let local =
            self.read(partition, bounds.log_start, search).await?.ok_or(crate::refusals::NO_LEADER)?;
        let evicted = self.find_evicted(partition, bounds.log_start, time_ms).await?;
        let local = local.map(|(offset, ms, term)| {
            (offset.max(partition.topic.stored_below(partition.partition)), ms, term)
        });
        Ok(match evicted.map(|it| (it.batch.base_offset(), it.appended_at_ms, it.term())).or(local) {
            // A batch may begin below the log start. Its records are read from the log start on.
            Some((offset, ms, term)) => {
                FoundOffset { offset: offset.max(bounds.log_start), term, appended_at_ms: Some(ms), ..end }
            }
            None => end,
        })
    }

    /// The term and the append time of a record that this replica has committed.
    pub(crate) async fn find_entry_at(
        &self,
        partition: &ResolvedPartition,
        offset: Offset,
        bounds: Bounds,
    ) -> Result<FoundOffset, Error> {
        let meta = self.read(partition, offset, move |reader| reader.meta_at(offset)).await?;
        let Some(meta) = meta.filter(|_| offset >= partition.topic.stored_below(partition.partition)) else {
            return self.find_evicted_entry(partition, offset, bounds).await;
        };
        let meta = meta.ok_or(Error::Internal { what: "a committed offset is not in the log" })?;
        Ok(FoundOffset {
            offset,
            term: meta.term,
            appended_at_ms: Some(meta.appended_at_ms),
            ..found_at_end(bounds)
        })
    }

    /// The beginning of a partition is asked for often, and must be known while the store is down. The list has its time.
    async fn find_evicted_entry(
        &self,
        partition: &ResolvedPartition,
        offset: Offset,
        bounds: Bounds,
    ) -> Result<FoundOffset, Error> {
        let view = self.view_with_objects(partition, offset)?;
        let found =
            match view.archive.finals_from(offset).first().filter(|object| object.base_offset == offset.0) {
                Some(object) => Some((object.first_term(), object.first_appended_at_ms)),
                None => self
                    .find_evicted(partition, offset, i64::MIN)
                    .await?
                    .map(|frame| (frame.term(), frame.appended_at_ms)),
            };
        let (term, appended_at_ms) = found.unzip();
        Ok(FoundOffset { offset, term: term.unwrap_or(bounds.term), appended_at_ms, ..found_at_end(bounds) })
    }

    pub(crate) async fn delete_records(
        &self,
        partition: &ResolvedPartition,
        before: OffsetSpec,
        validate_only: bool,
    ) -> Result<Offset, Error> {
        let before = match before {
            OffsetSpec::Latest => None,
            // Without a read of the log, which may be corrupt just there.
            OffsetSpec::Offset(asked) => Some(self.readable_offset(partition, asked).await?),
            OffsetSpec::Earliest => Some(self.replicas.live_view(partition)?.log_start),
            OffsetSpec::TimeMs(_) => Some(self.find_offset(partition, before).await?.offset),
        };
        let request = api::Request::DeleteRecords { quorum: partition.quorum, before, validate_only };
        match self.replicas.submit_and_wait(partition.quorum, request).await? {
            Reply::Deleted { log_start } => Ok(log_start),
            _ => Err(Error::Internal { what: "a deletion received a response of the wrong type" }),
        }
    }

    /// Checks that this broker can read from an offset. The high watermark is allowed: new records will be there.
    async fn readable_offset(&self, partition: &ResolvedPartition, asked: i64) -> Result<Offset, Error> {
        match fetch_start(&self.replicas.live_view(partition)?, asked)? {
            FetchStart::At(offset) => Ok(offset),
            FetchStart::Unconfirmed(offset) => {
                let Bounds { log_start, high_watermark, .. } = self.confirmed_bounds(partition).await?;
                confirmed_start(&self.replicas.live_view(partition)?, offset, log_start, high_watermark)
            }
        }
    }

    /// The partition's bounds, confirmed by its leader. They include all that was committed before the call.
    async fn confirmed_bounds(&self, partition: &ResolvedPartition) -> Result<Bounds, Error> {
        let quorum = partition.quorum;
        let reply = self.replicas.submit_and_wait(quorum, api::Request::ReadIndex { quorum }).await?;
        let Reply::ReadIndex { log_start, high_watermark, term } = reply else {
            return Err(Error::Internal { what: "a read index received a response of the wrong type" });
        };
        assert!(log_start <= high_watermark, "log start {log_start}, high watermark {high_watermark}");
        // The engine publishes its view before it replies.
        let last_stable = self.replicas.live_view(partition)?.last_stable.min(high_watermark);
        Ok(Bounds { log_start, high_watermark, last_stable, term })
    }

    /// Waits for a permit, and then reads the log on the blocking pool; `None`: the records are evicted.
    async fn read<T: Send + 'static>(
        &self,
        partition: &ResolvedPartition,
        from: Offset,
        read: impl FnOnce(&Reader<OsDisk>) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<Option<T>, Error> {
        let done = self.logs.read(partition.quorum, read).await?;
        match done.ok_or_else(|| self.replicas.unavailable_error(partition))? {
            Err(ReadError::Evicted) => Ok(None),
            done => done.map(Some).map_err(|error| self.read_error(partition, from, &error)),
        }
    }

    fn read_error(&self, partition: &ResolvedPartition, from: Offset, error: &ReadError) -> Error {
        let what = error.to_string();
        match error {
            ReadError::BelowStart { log_start } => {
                trimmed_error(self.replicas.views.view(partition.quorum).as_ref(), from, *log_start)
            }
            ReadError::Deleted | ReadError::Evicted => self.replicas.unavailable_error(partition),
            ReadError::Corrupt(range) => Error::CorruptLog { offset: range.offset, what },
            ReadError::Io { .. } => {
                tracing::error!(topic = partition.topic.name, partition = partition.partition, "{what}");
                Error::Internal { what: "the disk refused a read; the broker's log says which file" }
            }
        }
    }
}

fn found_at_end(Bounds { log_start, high_watermark, last_stable, term }: Bounds) -> FoundOffset {
    FoundOffset { offset: high_watermark, term, appended_at_ms: None, log_start, high_watermark, last_stable }
}

/// What a reader with this isolation gets of a read by `view`, with the append times of those batches.
pub(crate) fn filter_read(
    view: &PartitionView,
    isolation: Isolation,
    read: ReadBatches,
) -> Result<ReadBatches, Error> {
    if isolation == Isolation::Uncommitted {
        return Ok(read);
    }
    let mut times =
        Vec::from_iter(read.batches.iter().map(Batch::base_offset).zip(read.appended_at_ms)).into_iter();
    let batches = mq_engine::fetch::visible_batches(isolation, view, read.batches)?;
    let appended_at_ms = Vec::from_iter(
        batches.iter().filter_map(|batch| Some(times.find(|time| time.0 == batch.base_offset())?.1)),
    );
    Ok(ReadBatches { batches, next_offset: read.next_offset, appended_at_ms })
}
