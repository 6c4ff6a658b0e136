//! The scrub: a slow background read of all logs that finds corruption before a client or a peer needs the records.
//!
//! [`Scrubber`] decides which log is read next, and when. It is given the time, and has no clock, thread or disk of
//! its own. [`Reader::scrub`] reads one chunk with the same checks as every other read, and also verifies the
//! sparse indexes and the snapshot. The caller decides what follows from corruption.

use crate::format::frame::FrameHeader;
use crate::format::snapshot;
use crate::log::segment::Segment;
use crate::read::reader::{ReadError, Reader};
use crate::read::walk::{Depth, Step, Walker};
use crate::{CorruptRange, Disk, DiskFile};
use mq_types::healing::Place;
use mq_types::{Offset, Position, QuorumId, ReplicaId, SegmentNumber};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};

/// The most bytes that one step reads, unless a single entry is larger.
const STEP_BYTES_MAX: u64 = 1 << 20;
/// The least number of bytes that one step is charged for, unless a second allows less. Opening a closed log and its
/// files takes about as much processor time as reading them, which adds up on a broker with 100,000 small logs.
const STEP_BYTES_MIN: u64 = 512 << 10;
/// The most corrupt ranges that one step reports. The next step continues after them.
const STEP_CORRUPT_RANGES_MAX: usize = 64;
/// The longest delay between the start and the first pass, in ms. It keeps the scrub out of the way of a starting
/// broker.
const FIRST_PASS_DELAY_MS_MAX: u64 = 60_000;

/// How fast and how often logs are scrubbed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubOptions {
    /// The most bytes read per second. 0 turns the scrub off. Default 8 MiB.
    pub bytes_per_second: u64,
    /// The least time between the starts of two passes, in ms. Default 7 days.
    pub interval_ms: u64,
}

impl Default for ScrubOptions {
    fn default() -> ScrubOptions {
        ScrubOptions { bytes_per_second: 8 << 20, interval_ms: 7 * 24 * 60 * 60 * 1_000 }
    }
}

/// What the caller of a [`Scrubber`] does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrubStep {
    /// Wait until this time.
    Wait {
        /// The time in ms.
        until_ms: u64,
    },
    /// Read a chunk with [`Reader::scrub`], then call [`Scrubber::finish_read`].
    Read {
        /// The quorum whose log is read.
        quorum: QuorumId,
        /// Where to continue. `None`: at the beginning of the log.
        from: Option<ScrubCursor>,
        /// The approximate size of the chunk in bytes.
        bytes_max: u64,
    },
    /// Every log was read to its end.
    PassEnded {
        /// The duration of the pass in ms.
        took_ms: u64,
    },
}

/// Schedules the scrub: one log after the other in the order of their quorum ids, a chunk at a time. Needs to
/// remember only one cursor, however many logs there are.
#[derive(Debug)]
pub struct Scrubber {
    options: ScrubOptions,
    pass: Option<ScrubPass>,
    /// The time before which nothing is read, in ms.
    ready_ms: u64,
}

#[derive(Debug)]
struct ScrubPass {
    began_ms: u64,
    /// The log that is being read, and where to continue in it. `None`: the pass has read no log yet.
    log: Option<(QuorumId, Option<ScrubCursor>)>,
    /// Whether that log was read to its end.
    log_ended: bool,
}

/// How far a pass has come, in terms that stay valid over a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubProgress {
    /// The log that is being read. Those with lower ids are verified.
    pub quorum: QuorumId,
    /// The replica that holds the log.
    pub replica: ReplicaId,
    /// The first segment that is not verified to its end.
    pub segment: SegmentNumber,
}

impl ScrubProgress {
    /// The file in the data directory in which a broker keeps its progress.
    pub const FILE_NAME: &str = "scrub.progress";
}

impl Scrubber {
    /// Schedules the first pass. `None`: the options turn the scrub off.
    pub fn new(options: ScrubOptions, now_ms: u64) -> Option<Scrubber> {
        let ready_ms = now_ms.saturating_add(options.interval_ms.min(FIRST_PASS_DELAY_MS_MAX));
        (options.bytes_per_second > 0).then_some(Scrubber { options, pass: None, ready_ms })
    }

    /// Makes the first pass continue one that a restart has interrupted.
    pub fn resume(&mut self, ScrubProgress { quorum, replica, segment }: ScrubProgress) {
        assert!(self.pass.is_none(), "a pass is under way");
        let from = ScrubCursor { replica, segment_cursor: SegmentCursor::at_start(segment) };
        self.pass =
            Some(ScrubPass { began_ms: self.ready_ms, log: Some((quorum, Some(from))), log_ended: false });
    }

    /// Where the pass would resume after a restart. `None`: no log is being read.
    pub fn progress(&self) -> Option<ScrubProgress> {
        let (quorum, from) = self.pass.as_ref()?.log?;
        from.map(|from| ScrubProgress { quorum, replica: from.replica, segment: from.segment_cursor.segment })
    }

    /// The next step. `log_after` returns the first quorum after the given one that has a log, or the first of all
    /// for `None`.
    pub fn next(
        &mut self,
        now_ms: u64,
        log_after: impl FnOnce(Option<QuorumId>) -> Option<QuorumId>,
    ) -> ScrubStep {
        if now_ms < self.ready_ms {
            return ScrubStep::Wait { until_ms: self.ready_ms };
        }
        let pass = self.pass.get_or_insert(ScrubPass { began_ms: now_ms, log: None, log_ended: true });
        if pass.log_ended {
            let before = pass.log.take().map(|(quorum, _)| quorum);
            let Some(quorum) = log_after(before) else { return self.end_pass(now_ms) };
            assert!(before.is_none_or(|before| before < quorum), "quorum {quorum} after {before:?}");
            pass.log = Some((quorum, None));
            pass.log_ended = false;
        }
        let (quorum, from) = pass.log.expect("a log that has not ended is there");
        ScrubStep::Read { quorum, from, bytes_max: STEP_BYTES_MAX.min(self.options.bytes_per_second) }
    }

    /// Reports that a chunk of this size was read, and where to continue. `None`: the log was read to its end, or
    /// cannot be read.
    pub fn finish_read(&mut self, now_ms: u64, read_bytes: u64, next: Option<ScrubCursor>) {
        let pass = self.pass.as_mut().expect("reads are asked for by a pass");
        assert!(!pass.log_ended, "a read that was not asked for");
        let (_, from) = pass.log.as_mut().expect("a log that has not ended is there");
        pass.log_ended = next.is_none();
        *from = next;
        let rate = self.options.bytes_per_second;
        let charged_bytes = read_bytes.max(STEP_BYTES_MIN.min(rate));
        let pause_ms = charged_bytes.saturating_mul(1_000).div_ceil(rate);
        self.ready_ms = now_ms.saturating_add(pause_ms);
    }

    fn end_pass(&mut self, now_ms: u64) -> ScrubStep {
        let pass = self.pass.take().expect("it is the pass that ends");
        self.ready_ms = pass.began_ms.saturating_add(self.options.interval_ms).max(now_ms);
        ScrubStep::PassEnded { took_ms: now_ms.saturating_sub(pass.began_ms) }
    }
}

/// Where the scrub of one log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubCursor {
    /// The replica whose log is read. If another replica of the quorum has taken its place, the scrub starts again,
    /// since the new replica numbers its segments from the beginning.
    replica: ReplicaId,
    segment_cursor: SegmentCursor,
}

/// Where the scrub of a replica's log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SegmentCursor {
    /// The segment. If it was trimmed or merged, the scrub continues at the next one that still exists.
    segment: SegmentNumber,
    /// The position in the segment's file. 0: at the segment header.
    position: u64,
    /// The offset of the next frame, as far as it is known.
    offset: Offset,
    /// The frame before, if it was good.
    previous: Option<FrameHeader>,
    /// The position and offset of a bad frame, while the next good frame after it has not been found yet.
    gap: Option<(Position, Offset)>,
}

impl SegmentCursor {
    fn at_start(segment: SegmentNumber) -> SegmentCursor {
        SegmentCursor { segment, position: 0, offset: Offset(0), previous: None, gap: None }
    }

    fn after<F: DiskFile>(segment: &Segment<F>) -> SegmentCursor {
        SegmentCursor::at_start(SegmentNumber(segment.number.sequence() + 1))
    }
}

/// What the scrub of one chunk found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubReport {
    /// Where to continue. `None`: all durable entries were read.
    pub next: Option<ScrubCursor>,
    /// The number of bytes read.
    pub read_bytes: u64,
    /// The corrupt ranges. Those of frames are in order.
    pub bad: Vec<CorruptRange>,
}

impl<D: Disk> Reader<D> {
    /// Reads and verifies a chunk of the durable entries: about `bytes_max` bytes, but at least one frame. Leaves
    /// nothing in the page cache that was not there before.
    ///
    /// # Errors
    /// The replica is deleted, or the disk failed.
    pub fn scrub(&self, from: Option<ScrubCursor>, bytes_max: u64) -> Result<ScrubReport, ReadError> {
        assert!(bytes_max > 0, "a chunk has a size");
        let from = from.filter(|cursor| cursor.replica == self.replica()).map(|cursor| cursor.segment_cursor);
        let cursor = from.unwrap_or(SegmentCursor::at_start(SegmentNumber(0)));
        let Some(segment) = self.segment_from(cursor.segment)? else {
            return Ok(ScrubReport {
                next: None,
                read_bytes: 0,
                bad: Vec::from_iter(self.verify_snapshot()?),
            });
        };
        let cursor = match cursor.segment == segment.number {
            true => cursor,
            false => SegmentCursor::at_start(segment.number),
        };
        let path = segment.path(&self.dir);
        let read = self.disk.open_for_scan(&path).and_then(|file| {
            let mut chunk = ScrubChunk::new(&segment, &path, file, bytes_max);
            let next = chunk.verify(cursor)?;
            if cursor.position == 0 {
                chunk.bad.extend(self.verify_index(&segment)?);
            }
            Ok((next, chunk.bad, chunk.read_bytes))
        });
        let (cursor, bad, read_bytes) = match read {
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::NotFound => match self.missing(&segment) {
                ReadError::BelowStart { .. } => (SegmentCursor::after(&segment), Vec::new(), 0),
                error => return Err(error),
            },
            Err(source) => return Err(ReadError::Io { file: path, source }),
        };
        if bad.is_empty() || self.lists(&segment) {
            return Ok(ScrubReport { next: Some(self.scrub_cursor(cursor)), read_bytes, bad });
        }
        // The segment was trimmed or rewritten while it was read, and its file was being deleted. Skip it.
        let next = Some(self.scrub_cursor(SegmentCursor::after(&segment)));
        Ok(ScrubReport { next, read_bytes, bad: Vec::new() })
    }

    fn verify_index(&self, segment: &Segment<D::File>) -> io::Result<Option<CorruptRange>> {
        Ok(segment.verify_index(&self.disk, &self.dir)?.map(|position| CorruptRange {
            place: Place::Segment(segment.number),
            file: segment.index_path(&self.dir),
            position: Position(position),
            offset: segment.end.end_offset,
            end_offset: segment.end.end_offset,
        }))
    }

    fn verify_snapshot(&self) -> Result<Option<CorruptRange>, ReadError> {
        let Some((index, file)) = self.snapshot_file() else { return Ok(None) };
        let is_good = snapshot::verify(&self.disk, &file, self.quorum(), self.replica(), index)
            .map_err(|source| ReadError::Io { file: file.clone(), source })?;
        let offset = self.log_start();
        let range =
            CorruptRange { place: Place::Snapshot, file, position: Position(0), offset, end_offset: offset };
        // A snapshot that a newer one has replaced meanwhile was being deleted.
        Ok((!is_good && self.has_file_of(&range)).then_some(range))
    }

    fn scrub_cursor(&self, segment_cursor: SegmentCursor) -> ScrubCursor {
        ScrubCursor { replica: self.replica(), segment_cursor }
    }

    /// The first segment with this number or a higher one.
    fn segment_from(&self, number: SegmentNumber) -> Result<Option<Arc<Segment<D::File>>>, ReadError> {
        let durable_log = self.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        if durable_log.is_deleted {
            return Err(ReadError::Deleted);
        }
        Ok(durable_log
            .segments
            .iter()
            .find(|segment| segment.number.sequence() >= number.sequence())
            .cloned())
    }
}

/// A chunk of one segment while it is being verified.
struct ScrubChunk<'a, F: DiskFile> {
    segment: &'a Segment<F>,
    path: &'a Path,
    file: F,
    bytes_max: u64,
    read_bytes: u64,
    bad: Vec<CorruptRange>,
}

impl<'a, F: DiskFile> ScrubChunk<'a, F> {
    fn new(segment: &'a Segment<F>, path: &'a Path, file: F, bytes_max: u64) -> ScrubChunk<'a, F> {
        ScrubChunk { segment, path, file, bytes_max, read_bytes: 0, bad: Vec::new() }
    }

    /// Verifies the chunk that begins at the cursor. Returns where to continue.
    fn verify(&mut self, cursor: SegmentCursor) -> io::Result<SegmentCursor> {
        let cursor = if cursor.position == 0 { self.verify_header()? } else { cursor };
        self.verify_frames(cursor)
    }

    /// Verifies the segment header. Without a good header, the segment could not be opened after a restart.
    fn verify_header(&mut self) -> io::Result<SegmentCursor> {
        let segment = self.segment;
        if segment.read_header(&self.file)?.is_none() {
            self.report(Position(0), segment.base_offset(), segment.end.end_offset);
        }
        self.read_bytes += segment.frames_at;
        Ok(SegmentCursor {
            segment: segment.number,
            position: segment.frames_at,
            offset: segment.base_offset(),
            previous: Some(segment.before_first),
            gap: None,
        })
    }

    /// Verifies one frame after the other. Returns where to continue.
    fn verify_frames(&mut self, cursor: SegmentCursor) -> io::Result<SegmentCursor> {
        let end = self.segment.end;
        let ahead = usize::try_from(self.bytes_max).unwrap_or(usize::MAX);
        let (file, seed) = (self.file.clone(), self.segment.seed.clone());
        let mut walker = Walker::new(file, seed, cursor.position, end.position, cursor.previous)
            .with_offset(cursor.offset)
            .with_unwritten(self.segment.unwritten.clone())
            .with_depth(Depth::Whole, ahead)
            .past_bad_blocks();
        // The log may have been cut since the last chunk. Frames after its new end are dead and need not be good.
        let mut gap = cursor.gap.filter(|(bad, _)| bad.0 < end.position);
        while self.read_bytes < self.bytes_max && self.bad.len() < STEP_CORRUPT_RANGES_MAX {
            let position = walker.position();
            let mut scan_from = position;
            if gap.is_none() {
                match walker.step()? {
                    Step::Frame(frame) => {
                        self.read_bytes += frame.header.frame_bytes();
                        continue;
                    }
                    Step::End => return Ok(SegmentCursor::after(self.segment)),
                    Step::Bad => {
                        gap = Some((Position(position), walker.offset()));
                        scan_from = walker.after_bad_frame()?;
                    }
                }
            }
            let (bad, offset) = gap.expect("it was there, or was just made");
            let scan_until = scan_from.saturating_add(self.bytes_max).min(end.position);
            let found = walker.scan(scan_from, scan_until)?;
            let passed = found.as_ref().map_or(scan_until, |frame| frame.position);
            self.read_bytes += passed.max(position + 1) - position;
            match found {
                Some(frame) => {
                    self.report(bad, offset, frame.header.base_offset);
                    gap = None;
                    walker.skip_to(frame.position);
                }
                None if scan_until >= end.position => {
                    self.report(bad, offset, end.end_offset);
                    return Ok(SegmentCursor::after(self.segment));
                }
                None => walker.skip_to(scan_until),
            }
        }
        let (position, previous) = (walker.position(), walker.previous());
        Ok(SegmentCursor { segment: self.segment.number, position, offset: walker.offset(), previous, gap })
    }

    fn report(&mut self, position: Position, offset: Offset, end_offset: Offset) {
        let (place, file) = (Place::Segment(self.segment.number), PathBuf::from(self.path));
        self.bad.push(CorruptRange { place, file, position, offset, end_offset: end_offset.max(offset) });
    }
}
