//! Reads a replica's log while its writer appends to it. A reader waits for the writer only while a list of segments is
//! copied.
//!
//! A reader sees what was durable after the last round, uncommitted entries included: the caller must not return
//! records at or above the high watermark. A trim does not wait for readers. A read whose segment is deleted
//! meanwhile reports that the segment was trimmed. If the segment was rewritten, the read begins again.

mod cursor;

pub(crate) use cursor::Cursor;

use crate::format::frame::FrameHeader;
use crate::format::paths;
use crate::log::segment::{Segment, SegmentEnd, Target};
use crate::read::durable_log::DurableLog;
use crate::read::replay;
use crate::read::walk::{Depth, Frame};
use crate::{CorruptRange, Disk};
use mq_types::append_times::CLOCK_SKEW_MS_MAX;
use mq_types::{
    AppendTimes, Batch, Body, Entry, EntryMeta, Index, Offset, QuorumId, ReplicaId, SegmentNumber, Term,
};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, RwLock};

/// How often one read goes on after it has found only entries without records. Bounds the time that it takes.
const EMPTY_SCANS_MAX: usize = 16;

/// Reads one replica's log. Clones are cheap and see the same log.
#[derive(Clone, Debug)]
pub struct Reader<D: Disk> {
    pub(crate) disk: D,
    quorum: QuorumId,
    replica: ReplicaId,
    pub(crate) dir: PathBuf,
    pub(crate) durable_log: Arc<RwLock<DurableLog<D::File>>>,
    replay_lag_bytes_min: u64,
}

/// The result of [`Reader::read`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBatches {
    /// Whole batches in order. The first one may begin before the requested offset.
    pub batches: Vec<Batch>,
    /// The offset at which the next read continues. Compaction leaves gaps, so this may lie beyond the last batch,
    /// and beyond the requested offset even if there are no batches.
    pub next_offset: Offset,
    /// When each batch was appended, in ms since the Unix epoch.
    pub appended_at_ms: Vec<i64>,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The requested entries have been trimmed.
    #[error("this lies below the log's start, which is offset {log_start}")]
    BelowStart {
        /// The log start: the first offset that can still be read.
        log_start: Offset,
    },
    /// The records have left this log, and a store has them.
    #[error("this has been evicted")]
    Evicted,
    /// Stored bytes fail their checksum: this replica's copy is damaged.
    #[error("{0}; read another replica, or continue after it; `mqctl log verify` says more")]
    Corrupt(CorruptRange),
    /// The replica is deleted.
    #[error("this replica has been deleted")]
    Deleted,
    /// The disk reported an error.
    #[error("could not read {}: {source}", .file.display())]
    Io {
        /// The file that was read.
        file: PathBuf,
        /// The disk's error.
        source: io::Error,
    },
}

impl<D: Disk> Reader<D> {
    pub(crate) fn new(
        disk: D,
        quorum: QuorumId,
        replica: ReplicaId,
        durable_log: Arc<RwLock<DurableLog<D::File>>>,
        replay_lag_bytes_min: u64,
    ) -> Reader<D> {
        Reader {
            disk,
            quorum,
            replica,
            dir: paths::replica_dir(quorum, replica),
            durable_log,
            replay_lag_bytes_min,
        }
    }

    /// The quorum whose log this is.
    pub fn quorum(&self) -> QuorumId {
        self.quorum
    }

    /// The replica whose log this is. Replica ids are never reused.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Reads whole batches, from the one that holds `from` (or the next one) up to `until`: at most `max_bytes`, but
    /// at least one batch. All checksums are verified. Batches that compaction has emptied are left out.
    pub fn read(&self, from: Offset, until: Offset, max_bytes: usize) -> Result<ReadBatches, ReadError> {
        if let Some(found) = self.read_tail(from, until, max_bytes) {
            return Ok(found);
        }
        let mut found = ReadBatches { batches: Vec::new(), next_offset: from, appended_at_ms: Vec::new() };
        for _ in 0..EMPTY_SCANS_MAX {
            let from = found.next_offset;
            if from >= until || !found.batches.is_empty() {
                break;
            }
            let mut take = |frame: Frame| {
                let end = frame.header.end_offset();
                if let Some(Body::Data(batch)) = frame.body
                    && batch.record_count() > 0
                {
                    if end > until {
                        return false;
                    }
                    found.batches.push(batch);
                    found.appended_at_ms.push(frame.header.appended_at_ms);
                }
                found.next_offset = end.min(until);
                end < until
            };
            let is_wanted = |header: &FrameHeader| header.span > 0 && header.end_offset() > from;
            self.across_swaps(|| self.scan(Target::Offset(from), max_bytes, is_wanted, &mut take))?;
            if found.next_offset == from {
                break;
            }
        }
        Ok(found)
    }

    /// As [`Reader::read`], if the batches are in memory. Never waits for the disk.
    pub fn read_tail(&self, from: Offset, until: Offset, max_bytes: usize) -> Option<ReadBatches> {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        if durable_log.is_deleted || from < durable_log.start.log_start {
            return None;
        }
        durable_log.tail.read(from, until, max_bytes)
    }

    /// Reads the entries from `from` up to `to`, which is excluded: at most `max_bytes` of payload, but at least one
    /// entry.
    pub fn entries(&self, from: Index, to: Index, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
        let mut entries = Vec::new();
        // A gap takes far more room as entries than on the disk, so the bytes are counted here too.
        let mut size_bytes = 0;
        let mut add = |entry: Entry| {
            size_bytes += entry.body.len_bytes();
            if size_bytes > max_bytes && !entries.is_empty() {
                return false;
            }
            let is_last = entry.index.next() >= to;
            entries.push(entry);
            !is_last
        };
        let mut take = |frame: Frame| {
            let FrameHeader { index, term, base_offset, appended_at_ms, .. } = frame.header;
            match frame.gap {
                Some(gap) => gap.entries(&frame.header, from).all(&mut add),
                None => frame
                    .body
                    .is_some_and(|body| add(Entry { index, term, base_offset, appended_at_ms, body })),
            }
        };
        if from < to {
            let is_wanted = |header: &FrameHeader| header.index >= from;
            self.across_swaps(|| self.scan(Target::Index(from), max_bytes, is_wanted, &mut take))?;
        }
        Ok(entries)
    }

    /// Finds the first batch that was appended at or after this time, if the batch ends at or below `until`. Returns
    /// its base offset (or the log's start, if that lies inside the batch), its `appended_at_ms` and its term.
    ///
    /// An implausible append time counts as that of the next batch with a plausible one (see [`AppendTimes`]).
    /// `now_ms` is the present wall-clock time.
    pub fn offset_for_time(
        &self,
        appended_at_ms: i64,
        now_ms: i64,
        until: Offset,
    ) -> Result<Option<(Offset, i64, Term)>, ReadError> {
        self.across_swaps(|| self.find_time(appended_at_ms, now_ms, until))
    }

    fn find_time(
        &self,
        appended_at_ms: i64,
        now_ms: i64,
        until: Offset,
    ) -> Result<Option<(Offset, i64, Term)>, ReadError> {
        let log_start = self.log_start();
        let (segments, certain_ms) = self.segments_since(appended_at_ms, now_ms)?;
        let is_too_early = |time_ms: i64| certain_ms.is_some_and(|certain| time_ms < certain);
        let is_wanted = |header: &FrameHeader| {
            let is_since = header.appended_at_ms >= appended_at_ms || is_too_early(header.appended_at_ms);
            header.span > 0 && is_since && header.end_offset() > log_start
        };
        let mut found = None;
        for segment in segments {
            let target = match segment.end.first_appended_at_ms.is_some_and(is_too_early) {
                true => Target::Offset(log_start),
                false => Target::Time(appended_at_ms),
            };
            found = self.find_in(&segment, target, is_wanted)?;
            if found.is_some() {
                break;
            }
        }
        Ok(found
            .filter(|meta| meta.end_offset() <= until)
            .map(|meta| (meta.base_offset.max(log_start), meta.appended_at_ms, meta.term)))
    }

    /// The segments to search for a time: all after the last one that certainly ends before it, by its own last time or
    /// by the first time of the next segment. Also returns that time: earlier ones after it are implausible.
    #[expect(clippy::type_complexity, reason = "it has one caller")]
    fn segments_since(
        &self,
        appended_at_ms: i64,
        now_ms: i64,
    ) -> Result<(Vec<Arc<Segment<D::File>>>, Option<i64>), ReadError> {
        let start = self.durable_log.read().unwrap_or_else(PoisonError::into_inner).start;
        let mut segments = self.segments(Target::Time(appended_at_ms))?;
        let mut times = AppendTimes::new(&start, now_ms.saturating_add(CLOCK_SKEW_MS_MAX));
        let (mut count, mut certain_ms) = (0, None);
        'search: for (at, segment) in segments.iter().enumerate() {
            let SegmentEnd { first_appended_at_ms, last_appended_at_ms, .. } = segment.end;
            for (time_ms, segments_before) in [(first_appended_at_ms, at), (last_appended_at_ms, at + 1)] {
                match times.add_segment(None, time_ms) {
                    Some(time) if time < appended_at_ms => {
                        (count, certain_ms) = (segments_before, Some(time));
                    }
                    Some(_) => break 'search,
                    None => {}
                }
            }
        }
        Ok((segments.split_off(count), certain_ms))
    }

    /// The entry that holds this offset; `None` at or after the log's end.
    pub fn meta_at(&self, offset: Offset) -> Result<Option<EntryMeta>, ReadError> {
        let is_wanted = |header: &FrameHeader| header.span > 0 && header.end_offset() > offset;
        self.across_swaps(|| self.find(Target::Offset(offset), is_wanted))
    }

    /// The first offset that can still be read.
    pub fn log_start(&self) -> Offset {
        self.durable_log.read().unwrap_or_else(PoisonError::into_inner).start.log_start
    }

    /// The size of all segments in bytes, without space that is only allocated.
    pub fn size_bytes(&self) -> u64 {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        durable_log.segments.iter().map(|segment| segment.end.position).sum()
    }

    /// Repeats a read that has failed while segments were swapped: its records are in another file now. Each
    /// repetition needs another swap, which takes several syncs.
    fn across_swaps<T>(&self, mut read: impl FnMut() -> Result<T, ReadError>) -> Result<T, ReadError> {
        let swaps_count = || self.durable_log.read().unwrap_or_else(PoisonError::into_inner).swaps_count;
        loop {
            let before = swaps_count();
            let result = read();
            if result.is_ok() || swaps_count() == before {
                return result;
            }
        }
    }

    /// The segments from the first one that may hold the target.
    fn segments(&self, target: Target) -> Result<Vec<Arc<Segment<D::File>>>, ReadError> {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        if durable_log.is_deleted {
            return Err(ReadError::Deleted);
        }
        let below = match target {
            Target::Offset(offset) => offset < durable_log.start.log_start,
            Target::Index(index) => index <= durable_log.start.prev_index,
            Target::Time(_) => false,
        };
        if below {
            return Err(ReadError::BelowStart { log_start: durable_log.start.log_start });
        }
        if matches!(target, Target::Offset(offset) if offset < durable_log.start.base_offset) {
            return Err(ReadError::Evicted);
        }
        let is_before = |segment: &Segment<_>| match target {
            Target::Offset(offset) => segment.end.end_offset <= offset,
            Target::Index(index) => segment.end.last_index < index,
            Target::Time(_) => false, // `segments_since` decides which segments to leave out
        };
        let first = durable_log
            .segments
            .iter()
            .position(|segment| !is_before(segment))
            .unwrap_or(durable_log.segments.len());
        Ok(durable_log.segments[first..].to_vec())
    }

    /// Begins a walk over a segment; `None` if the segment's file no longer exists.
    fn cursor(
        &self,
        segment: &Segment<D::File>,
        target: Target,
    ) -> Result<Option<Cursor<D::File>>, ReadError> {
        let file = segment.path(&self.dir);
        match segment.walk_towards(&self.disk, &self.dir, target) {
            Ok(walker) => Ok(Some(Cursor { walker, segment: segment.number, file, end: segment.end })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(ReadError::Io { file, source }),
        }
    }

    /// The error for a segment whose file no longer exists.
    pub(crate) fn missing(&self, segment: &Segment<D::File>) -> ReadError {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        let listed = durable_log.segments.iter().any(|other| other.number == segment.number);
        match (durable_log.is_deleted, listed) {
            (true, _) => ReadError::Deleted,
            (false, false)
                if durable_log.start.log_start
                    < durable_log.start.base_offset.min(segment.end.end_offset) =>
            {
                ReadError::Evicted
            }
            (false, false) => ReadError::BelowStart { log_start: durable_log.start.log_start },
            (false, true) => {
                ReadError::Io { file: segment.path(&self.dir), source: io::ErrorKind::NotFound.into() }
            }
        }
    }

    /// The error to report for a failed read of a segment. If the segment has left the log meanwhile, its file was
    /// deleted during the read, or before it could be opened again. Then nothing is damaged, and the error says that
    /// the segment was trimmed.
    fn failed(&self, segment: &Segment<D::File>, error: ReadError) -> ReadError {
        if self.lists(segment) { error } else { self.missing(segment) }
    }

    /// Whether a segment is still part of the log.
    pub(crate) fn lists(&self, segment: &Segment<D::File>) -> bool {
        self.lists_number(segment.number)
    }

    pub(crate) fn lists_number(&self, number: SegmentNumber) -> bool {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        !durable_log.is_deleted && durable_log.segments.iter().any(|other| other.number == number)
    }

    /// The index and the path of the snapshot that the state record names.
    pub(crate) fn snapshot_file(&self) -> Option<(Index, PathBuf)> {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        let index = durable_log.snapshot_index.filter(|_| !durable_log.is_deleted)?;
        Some((index, self.dir.join(paths::ReplicaFile::Snapshot { index }.name())))
    }

    /// Finds the first frame that `is_wanted` accepts.
    fn find(
        &self,
        target: Target,
        is_wanted: impl Fn(&FrameHeader) -> bool,
    ) -> Result<Option<EntryMeta>, ReadError> {
        for segment in self.segments(target)? {
            let found = self.find_in(&segment, target, &is_wanted)?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Finds the first frame of a segment that `is_wanted` accepts.
    fn find_in(
        &self,
        segment: &Segment<D::File>,
        target: Target,
        is_wanted: impl Fn(&FrameHeader) -> bool,
    ) -> Result<Option<EntryMeta>, ReadError> {
        let Some(mut cursor) = self.cursor(segment, target)? else { return Err(self.missing(segment)) };
        let found = cursor.seek(target, is_wanted).map_err(|error| self.failed(segment, error))?;
        Ok(found.map(|frame| frame.meta()))
    }

    /// Has the writer keep the next records in memory and in the page cache.
    fn note_read_near_end(&self) {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        durable_log.was_read.store(true, Ordering::Relaxed);
        durable_log.tail.note_read();
    }

    /// Passes whole frames to `take`, beginning with the first one that `is_wanted` accepts, until `take` returns
    /// false: at most `max_bytes` of payload, but at least one frame. Frames without room are not read from the disk.
    /// After an error, no frame was passed.
    fn scan(
        &self,
        target: Target,
        max_bytes: usize,
        is_wanted: impl Fn(&FrameHeader) -> bool,
        mut take: impl FnMut(Frame) -> bool,
    ) -> Result<(), ReadError> {
        let mut begun = false;
        let mut taken = false;
        let mut left_bytes = max_bytes;
        let segments = self.segments(target)?;
        let mut later_bytes: u64 = segments.iter().map(|segment| segment.end.position).sum();
        for segment in segments {
            let replay_end = later_bytes.saturating_sub(self.replay_lag_bytes_min);
            later_bytes -= segment.end.position;
            let mut cursor = match self.cursor(&segment, target) {
                Ok(Some(cursor)) => cursor,
                _ if taken => return Ok(()),
                Ok(None) => return Err(self.missing(&segment)),
                Err(error) => return Err(error),
            };
            if !begun {
                let sought = cursor.seek(target, &is_wanted).map_err(|error| self.failed(&segment, error))?;
                let Some(frame) = sought else { continue };
                cursor.read_ahead(&frame, left_bytes);
                begun = true;
            } else {
                cursor.walker.set_depth(Depth::Whole, left_bytes);
            }
            loop {
                if taken && !cursor.has_room_for_next(left_bytes) {
                    return Ok(());
                }
                match cursor.next() {
                    Ok(Some(frame)) => {
                        left_bytes = left_bytes.saturating_sub(frame.header.len as usize);
                        cursor.read_ahead(&frame, left_bytes);
                        if frame.end_position() <= replay_end {
                            replay::frame_read(&segment, cursor.walker.file(), &frame);
                        } else if !taken {
                            self.note_read_near_end();
                        }
                        if !take(frame) {
                            return Ok(());
                        }
                        taken = true;
                    }
                    Ok(None) => break,
                    // Return the entries before the corrupt one. The next read begins there and reports the error.
                    Err(_) if taken => return Ok(()),
                    Err(error) => return Err(self.failed(&segment, error)),
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
