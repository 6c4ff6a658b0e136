//! Reads a replica's log while its writer appends to it. A reader waits for the writer only while a list of segments is
//! copied.
//!
//! A reader sees what was durable after the last round, uncommitted entries included: the caller must not return
//! records at or above the high watermark. A trim does not wait for readers. A read whose segment is deleted
//! meanwhile reports that the segment was trimmed.

use crate::frame::FrameHeader;
use crate::log::DurableLog;
use crate::paths;
use crate::segment::{Segment, SegmentEnd, Target};
use crate::sparse_index::Point;
use crate::walk::{Depth, Frame, Step, Walker};
use crate::{Disk, DiskFile, replay};
use mq_types::append_times::CLOCK_SKEW_MS_MAX;
use mq_types::{
    AppendTimes, Batch, Body, Entry, EntryMeta, Index, Offset, Position, QuorumId, ReplicaId, Term,
};
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};

/// How far a read searches for the next valid frame after a corrupt one, in bytes. This is more than the distance
/// between two index points, so a search for anything further on begins after the corrupt frame.
const SKIP_BYTES_MAX: u64 = 1 << 20;
/// From this size on, copying a frame takes much longer than a system call, in bytes.
const LARGE_FRAME_BYTES_MIN: u64 = 128 << 10;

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
    /// The offset at which the next read continues. The requested offset if there are no batches.
    pub next_offset: Offset,
    /// When the first batch was appended, in ms since the Unix epoch.
    pub appended_at_ms: Option<i64>,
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

/// A range of a segment file that is corrupt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRange {
    /// The segment's file, relative to the disk's root.
    pub file: PathBuf,
    /// The position of the corrupt frame.
    pub position: Position,
    /// The first offset that cannot be read because of the corrupt frame.
    pub offset: Offset,
    /// The first offset after the corrupt range that can be read. The same as `offset` if the range holds no records.
    pub end_offset: Offset,
}

impl fmt::Display for CorruptRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, end) = (self.offset.0, self.end_offset.0);
        write!(f, "{} is damaged at byte {}: ", self.file.display(), self.position)?;
        match end.saturating_sub(first) {
            0 => write!(f, "an entry without records, before offset {first}"),
            1 => write!(f, "offset {first} cannot be read from it"),
            _ => write!(f, "offsets {first} to {} cannot be read from it", end - 1),
        }
    }
}

/// A walk over one segment for a read, and what its errors must name.
struct Cursor<F: DiskFile> {
    walker: Walker<F>,
    file: PathBuf,
    /// The end of the segment when the read began.
    end: SegmentEnd,
}

impl<F: DiskFile> Cursor<F> {
    /// The next frame; `None` at the segment's end.
    fn next(&mut self) -> Result<Option<Frame>, ReadError> {
        match self.walker.step().map_err(|source| self.failed(source))? {
            Step::Frame(frame) => Ok(Some(frame)),
            Step::End => self.at_end(),
            Step::Bad => {
                let next = self.after_bad_frame()?;
                Err(self.corrupt(next.as_ref()))
            }
        }
    }

    /// Whether the next frame's payload is at most this large. True if there is no valid header: [`Cursor::next`] then
    /// tells why.
    fn has_room_for_next(&mut self, left_bytes: usize) -> bool {
        left_bytes > 0
            && self.walker.next_header().ok().flatten().is_none_or(|header| header.len as usize <= left_bytes)
    }

    /// Sets how much is read at once, expecting more frames like this one. Large frames are read one by one, since a
    /// read of all `left_bytes` would end in a large part of a frame, which is of no use.
    fn read_ahead(&mut self, frame: &Frame, left_bytes: usize) {
        let is_large = frame.header.frame_bytes() >= LARGE_FRAME_BYTES_MIN;
        self.walker.set_depth(Depth::Whole, if is_large { 0 } else { left_bytes });
    }

    /// Returns `None` if the frame before is the last one of the segment. Otherwise entries are missing here, which
    /// is an error.
    fn at_end(&self) -> Result<Option<Frame>, ReadError> {
        let is_last = |header: FrameHeader| header.index == self.end.last_index;
        if self.walker.previous().is_some_and(is_last) { Ok(None) } else { Err(self.corrupt(None)) }
    }

    /// The first valid frame after a corrupt one, if it is at most [`SKIP_BYTES_MAX`] away.
    fn after_bad_frame(&self) -> Result<Option<Frame>, ReadError> {
        let found =
            self.walker.after_bad_frame().and_then(|from| self.walker.scan(from, from + SKIP_BYTES_MAX));
        found.map_err(|source| self.failed(source))
    }

    fn corrupt(&self, next: Option<&Frame>) -> ReadError {
        let offset = self.walker.offset();
        let end_offset = next.map_or(self.end.end_offset, |frame| frame.header.base_offset).max(offset);
        let position = Position(self.walker.position());
        ReadError::Corrupt(CorruptRange { file: self.file.clone(), position, offset, end_offset })
    }

    fn failed(&self, source: io::Error) -> ReadError {
        ReadError::Io { file: self.file.clone(), source }
    }

    /// Walks to the first frame that `is_wanted` accepts, and stops before it. Corrupt frames on the way are skipped
    /// if the target comes after them.
    fn seek(
        &mut self,
        target: Target,
        is_wanted: impl Fn(&FrameHeader) -> bool,
    ) -> Result<Option<Frame>, ReadError> {
        loop {
            match self.walker.step().map_err(|source| self.failed(source))? {
                Step::Frame(frame) if is_wanted(&frame.header) => {
                    self.walker.rewind_to(&frame);
                    return Ok(Some(frame));
                }
                Step::Frame(_) => {}
                Step::End => return self.at_end(),
                Step::Bad => {
                    let next = self.after_bad_frame()?;
                    let passes =
                        |frame: &&Frame| target.is_at_or_after(&Point::of(&frame.header, frame.position));
                    match next.as_ref().filter(passes) {
                        Some(next) => self.walker.skip_to(next.position),
                        None => return Err(self.corrupt(next.as_ref())),
                    }
                }
            }
        }
    }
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
    /// at least one batch. All checksums are verified.
    pub fn read(&self, from: Offset, until: Offset, max_bytes: usize) -> Result<ReadBatches, ReadError> {
        let mut found = ReadBatches { batches: Vec::new(), next_offset: from, appended_at_ms: None };
        let take = |frame: Frame| {
            let Some(Body::Data(batch)) = frame.body else { return true };
            let end = frame.header.end_offset();
            if end > until {
                return false;
            }
            found.next_offset = end;
            found.batches.push(batch);
            found.appended_at_ms.get_or_insert(frame.header.appended_at_ms);
            true
        };
        if from < until {
            let is_wanted = |header: &FrameHeader| header.span > 0 && header.end_offset() > from;
            self.scan(Target::Offset(from), max_bytes, is_wanted, take)?;
        }
        Ok(found)
    }

    /// Reads the entries from `from` up to `to`, which is excluded: at most `max_bytes` of payload, but at least one
    /// entry.
    pub fn entries(&self, from: Index, to: Index, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
        let mut entries = Vec::new();
        let take = |frame: Frame| {
            let header = frame.header;
            let Some(body) = frame.body else { return false };
            if header.index >= to {
                return false;
            }
            entries.push(Entry {
                index: header.index,
                term: header.term,
                base_offset: header.base_offset,
                appended_at_ms: header.appended_at_ms,
                body,
            });
            header.index.next() < to
        };
        if from < to {
            self.scan(Target::Index(from), max_bytes, |header| header.index >= from, take)?;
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
        self.find(Target::Offset(offset), is_wanted)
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
            Ok(walker) => Ok(Some(Cursor { walker, file, end: segment.end })),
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
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        !durable_log.is_deleted && durable_log.segments.iter().any(|other| other.number == segment.number)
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

    /// Passes whole frames to `take`, beginning with the first one that `is_wanted` accepts, until `take` returns
    /// false: at most `max_bytes` of payload, but at least one frame. Frames without room are not read from the disk.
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
            let cursor = self.cursor(&segment, target)?;
            let Some(mut cursor) = cursor else {
                return if taken { Ok(()) } else { Err(self.missing(&segment)) };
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
