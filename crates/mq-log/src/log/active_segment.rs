//! The active segment: the only file of a log that is written to.
//!
//! Encodes frames and writes them to the segment, and adds points to its sparse index. The caller syncs the files (see
//! `round`).

use crate::DiskFile;
use crate::format::frame::{ChecksumSeed, FrameHeader, HEADER_BYTES};
use crate::format::segment_header::{self, SegmentHeader};
use crate::format::sparse_index::{self, Point, Points};
use crate::journal::{Journal, SegmentId, Unwritten};
use crate::log::segment::{Segment, SegmentEnd};
use crate::write::appender::{Appender, WriteHints};
use mq_types::batch;
use mq_types::{Body, Entry, Index, SegmentNumber};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

/// Payloads up to this size are copied into one buffer. The kernel gets larger ones as slices of their own.
const COPIED_BYTES_MAX: usize = 2 << 10;
/// While rounds use the journal or sync the whole file system, index points wait in memory for up to so many bytes of
/// frames. Otherwise each round would store twice as many files. Recovery finds lost points again, by reading these frames.
const UNINDEXED_BYTES_MAX: u64 = 512 << 10;

/// The active segment with its two open files.
#[derive(Debug)]
pub(crate) struct ActiveSegment<F> {
    pub(crate) file: F,
    pub(crate) index_file: F,
    pub(crate) number: SegmentNumber,
    /// See [`Segment::before_first`].
    pub(crate) before_first: FrameHeader,
    pub(crate) salt: [u8; 16],
    pub(crate) seed: ChecksumSeed,
    pub(crate) frames_at: u64,
    /// The position of the next frame.
    pub(crate) position: u64,
    /// The end of the space that is allocated in the file.
    pub(crate) allocated: u64,
    /// The header of the last frame; `before_first` while the segment is empty.
    pub(crate) last: FrameHeader,
    /// When the first entry with a known time was appended.
    pub(crate) first_appended_at_ms: Option<i64>,
    /// The number of points in the index file.
    pub(crate) points: u64,
    /// The next frame at or after this position gets an index point.
    pub(crate) next_point_at: u64,
    /// The points after those in the index file.
    unwritten_points: Vec<Point>,
    /// The frames that only the journal has; `None` while the file is synced by each round that appends to it.
    pub(crate) unwritten: Option<Arc<Unwritten<F>>>,
    appender: Appender<F>,
}

/// The fields of an [`ActiveSegment`] that its readers' [`Segment`] lacks.
#[derive(Debug)]
pub(crate) struct ClosedSegment<F> {
    pub(crate) number: SegmentNumber,
    pub(crate) last: FrameHeader,
    allocated: u64,
    points: u64,
    next_point_at: u64,
    appender: Appender<F>,
}

/// The encoded frames of some entries, which have their place in the segment and are not written yet.
#[must_use]
pub(crate) struct Frames<'a> {
    position: u64,
    scratch: Vec<u8>,
    buffers: Vec<WriteBuffer<'a>>,
}

impl Frames<'_> {
    fn parts(&self) -> Vec<&[u8]> {
        Vec::from_iter(self.buffers.iter().map(|buffer| match buffer {
            WriteBuffer::Copied(range) => &self.scratch[range.clone()],
            WriteBuffer::Shared(bytes) => bytes,
        }))
    }
}

/// A buffer of a vectored write: a range of the encoding buffer, or a payload that is written without a copy.
enum WriteBuffer<'a> {
    Copied(Range<usize>),
    Shared(&'a [u8]),
}

impl<F: DiskFile> ActiveSegment<F> {
    /// Writes the segment header and the index header into new, empty files.
    pub(crate) fn create(
        file: F,
        index_file: F,
        header: &SegmentHeader,
        allocated: u64,
    ) -> io::Result<ActiveSegment<F>> {
        let frame = header.encode();
        file.write_at(0, &mut [IoSlice::new(&frame)])?;
        index_file.write_at(0, &mut [IoSlice::new(&sparse_index::encode_header(&header.salt))])?;
        let mut active = ActiveSegment::from_header(file, index_file, header);
        active.allocated = allocated;
        Ok(active)
    }

    /// A segment of which only the header has been read. Recovery then finds its last frame.
    pub(crate) fn from_header(file: F, index_file: F, header: &SegmentHeader) -> ActiveSegment<F> {
        let frame_header = header.frame_header();
        let frames_at = segment_header::size_bytes(header.term_history.runs().len());
        ActiveSegment {
            file,
            index_file,
            number: header.number,
            before_first: frame_header,
            salt: header.salt,
            seed: ChecksumSeed::of_salt(&header.salt),
            frames_at,
            position: frames_at,
            allocated: frames_at,
            last: frame_header,
            first_appended_at_ms: None,
            points: 0,
            next_point_at: frames_at,
            unwritten_points: Vec::new(),
            unwritten: None,
            appender: Appender::new(),
        }
    }

    /// Closes the files, which must have all frames and points. Also returns the segment as readers see it from now on.
    pub(crate) fn close(self) -> (ClosedSegment<F>, Segment<F>) {
        assert!(self.unwritten_bytes() == 0 && self.unwritten_points.is_empty(), "a closed file lacks bytes");
        let points = Points::Closed { count: self.points };
        let for_readers = Segment { file: None, unwritten: None, points, ..self.to_segment() };
        let ActiveSegment { number, last, allocated, points, next_point_at, appender, .. } = self;
        let appender = appender.without_file();
        (ClosedSegment { number, last, allocated, points, next_point_at, appender }, for_readers)
    }

    /// Undoes [`ActiveSegment::close`].
    pub(crate) fn reopen(closed: &ClosedSegment<F>, segment: &Segment<F>, file: F, index_file: F) -> Self {
        ActiveSegment {
            file,
            index_file,
            number: closed.number,
            before_first: segment.before_first,
            salt: segment.salt,
            seed: segment.seed.clone(),
            frames_at: segment.frames_at,
            position: segment.end.position,
            allocated: closed.allocated,
            last: closed.last,
            first_appended_at_ms: segment.end.first_appended_at_ms,
            points: closed.points,
            next_point_at: closed.next_point_at,
            unwritten_points: Vec::new(),
            unwritten: None,
            appender: closed.appender.without_file(),
        }
    }

    pub(crate) fn first_index(&self) -> Index {
        self.before_first.index.next()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last.index == self.before_first.index
    }

    /// Moves the end of the segment past these entries. `commit` and `synced` are stored in every frame; neither ever
    /// decreases from one frame to the next.
    pub(crate) fn encode_frames<'a>(
        &mut self,
        entries: &'a [Entry],
        commit: Index,
        synced: Index,
        index_interval_bytes: u64,
    ) -> Frames<'a> {
        let commit = commit.min(synced).max(self.last.commit);
        let begin = self.position;
        let copied_bytes = |entry: &Entry| entry.body.len_bytes().min(batch::HEADER_BYTES + COPIED_BYTES_MAX);
        let mut scratch =
            Vec::with_capacity(entries.iter().map(|entry| HEADER_BYTES + copied_bytes(entry)).sum());
        let mut buffers = Vec::new();
        for entry in entries {
            let header = FrameHeader::of_entry(entry, commit, synced);
            assert!(header.follows(&self.last), "entry {} does not follow {:?}", entry.index, self.last);
            self.encode(&header, &entry.body, &mut scratch, &mut buffers);
            if self.position >= self.next_point_at {
                self.unwritten_points.push(Point::of(&header, self.position));
                self.next_point_at = self.position + index_interval_bytes;
            }
            self.first_appended_at_ms = self.first_appended_at_ms.or(header.time_ms());
            self.position += header.frame_bytes();
            self.last = header;
        }
        assert!(self.position >= begin + (entries.len() * HEADER_BYTES) as u64);
        Frames { position: begin, scratch, buffers }
    }

    /// Writes the newest frames with one vectored write, and returns the number of bytes written.
    pub(crate) fn write(&mut self, frames: &Frames<'_>, hints: WriteHints) -> io::Result<u64> {
        self.catch_up()?;
        self.appender.write(&self.file, frames.position..self.allocated, &frames.parts(), hints)?;
        let points_bytes =
            if hints.syncs_file_system { self.write_old_points()? } else { self.write_points()? };
        Ok(self.position - frames.position + points_bytes)
    }

    /// Gives the newest frames to the journal. Returns the number of bytes written to the sparse index.
    pub(crate) fn add_to_journal(
        &mut self,
        journal: &mut Journal<F>,
        id: SegmentId,
        frames: &Frames<'_>,
    ) -> io::Result<u64> {
        let unwritten = self.unwritten.as_ref().expect("the log has made room for them");
        journal.add(id, unwritten, &frames.parts(), self.last.index);
        self.appender.leave_to_checkpoint(frames.position);
        self.write_old_points()
    }

    /// Writes the frames that only the journal has. The present round must sync the file.
    pub(crate) fn catch_up(&mut self) -> io::Result<()> {
        if let Some(unwritten) = self.unwritten.take() {
            unwritten.write_and_close()?;
        }
        Ok(())
    }

    /// The size of the frames that only the journal has.
    pub(crate) fn unwritten_bytes(&self) -> u64 {
        self.unwritten.as_ref().map_or(0, |unwritten| unwritten.size_bytes())
    }

    /// Writes the points that the index file lacks, unless they can wait.
    fn write_old_points(&mut self) -> io::Result<u64> {
        // The first point never waits: many logs have no other, and recovery would have to write to all their indexes.
        let can_wait =
            |oldest: &Point| self.points > 0 && self.position - oldest.position <= UNINDEXED_BYTES_MAX;
        if self.unwritten_points.first().is_none_or(can_wait) { Ok(0) } else { self.write_points() }
    }

    /// Writes the points that the index file lacks, and returns the number of bytes written.
    pub(crate) fn write_points(&mut self) -> io::Result<u64> {
        let points = std::mem::take(&mut self.unwritten_points);
        let bytes = Vec::from_iter(points.iter().flat_map(|point| point.encode(&self.seed)));
        if !bytes.is_empty() {
            sparse_index::write_points(&self.index_file, self.points, &bytes)?;
            self.points += points.len() as u64;
        }
        Ok(bytes.len() as u64)
    }

    fn encode<'a>(
        &self,
        header: &FrameHeader,
        body: &'a Body,
        scratch: &mut Vec<u8>,
        buffers: &mut Vec<WriteBuffer<'a>>,
    ) {
        let from = scratch.len();
        let mut shared = None;
        let mut put = |checksummed: &[u8], rest: Option<&'a [u8]>| {
            scratch.extend_from_slice(&header.encode(&self.seed, checksummed));
            scratch.extend_from_slice(checksummed);
            match rest {
                Some(rest) if rest.len() > COPIED_BYTES_MAX => shared = Some(rest),
                Some(rest) => scratch.extend_from_slice(rest),
                None => {}
            }
        };
        match body {
            Body::Data(batch) => {
                put(&batch.header(), Some(&batch.rest()[batch::HEADER_BYTES - batch::PREFIX_BYTES..]));
            }
            Body::NoOp => put(&[], None),
            Body::Membership(bytes) | Body::Control(bytes) | Body::Command(bytes) => put(bytes, None),
        }
        match buffers.last_mut() {
            Some(WriteBuffer::Copied(range)) if range.end == from => range.end = scratch.len(),
            _ => buffers.push(WriteBuffer::Copied(from..scratch.len())),
        }
        buffers.extend(shared.map(WriteBuffer::Shared));
    }

    /// The range written since the last call, if it has at least `bytes_min` bytes.
    pub(crate) fn take_cached_range(&mut self, bytes_min: u64) -> Option<(F, Range<u64>)> {
        Some((self.file.clone(), self.appender.take_cached_range(self.position, bytes_min)?))
    }

    /// The present end of the segment.
    pub(crate) fn end(&self) -> SegmentEnd {
        SegmentEnd {
            position: self.position,
            last_index: self.last.index,
            end_offset: self.last.end_offset(),
            first_appended_at_ms: self.first_appended_at_ms,
            last_appended_at_ms: (!self.is_empty()).then_some(self.last.appended_at_ms),
        }
    }

    /// The segment as readers see it.
    pub(crate) fn to_segment(&self) -> Segment<F> {
        Segment {
            number: self.number,
            before_first: self.before_first,
            frames_at: self.frames_at,
            salt: self.salt,
            seed: self.seed.clone(),
            end: self.end(),
            file: Some(self.file.clone()),
            unwritten: self.unwritten.clone(),
            replay_file: Default::default(),
            points: Points::Growing {
                file: self.index_file.clone(),
                count: self.points,
                unwritten: self.unwritten_points.as_slice().into(),
            },
        }
    }
}
