//! The plan of a write: how it is split into segments, before anything is changed.

use crate::format::frame::FrameHeader;
use crate::format::segment_header;
use mq_types::persist::TrimPoint;
use mq_types::{Entry, EntryMeta, Index, Offset, SegmentNumber, Term};
use std::ops::Range;

/// The entry before the first entry of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PrevEntry {
    pub(crate) index: Index,
    pub(crate) term: Term,
    /// The offset of the next record.
    pub(crate) end_offset: Offset,
    /// When the entry was appended; 0: not known.
    pub(crate) appended_at_ms: i64,
}

impl PrevEntry {
    pub(crate) fn of(header: &FrameHeader) -> PrevEntry {
        PrevEntry {
            index: header.index,
            term: header.term,
            end_offset: header.end_offset(),
            appended_at_ms: header.appended_at_ms,
        }
    }

    pub(crate) fn of_start(start: &TrimPoint) -> PrevEntry {
        PrevEntry {
            index: start.prev_index,
            term: start.prev_term,
            end_offset: start.base_offset,
            appended_at_ms: start.prev_appended_at_ms,
        }
    }
}

/// The effect of a write on one segment: it may begin the segment, and then appends entries.
#[derive(Debug)]
pub(crate) struct SegmentWrite {
    pub(crate) new_segment: Option<NewSegment>,
    /// The range of the write's entries that this segment gets.
    pub(crate) entries: Range<usize>,
    /// The bytes to allocate: those of the frames, and of the segment header if the segment is new.
    pub(crate) bytes: u64,
}

/// A segment to begin. Every cut of the log begins one, so no frame is ever overwritten.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewSegment {
    pub(crate) number: SegmentNumber,
    pub(crate) previous: PrevEntry,
    /// The position at which the log is cut in the segment that holds `previous`; `None`: that segment keeps all its
    /// frames.
    pub(crate) cut_position: Option<u64>,
    /// For an install snapshot, where the log begins now; `None`: the log continues after `previous`.
    pub(crate) new_start: Option<TrimPoint>,
    /// Whether bytes that are no valid frame follow the last frame of the old segment. They stay in the file, so that
    /// somebody can examine them.
    pub(crate) keeps_bytes_after_end: bool,
}

impl NewSegment {
    /// The segment to begin when recovery has found invalid bytes after the last frame.
    pub(crate) fn after_invalid_bytes(number: SegmentNumber, last: &FrameHeader) -> NewSegment {
        NewSegment {
            number,
            previous: PrevEntry::of(last),
            cut_position: None,
            new_start: None,
            keeps_bytes_after_end: true,
        }
    }
}

/// Splits a write into segments. The fields say where the log will end after the entries planned so far.
pub(crate) struct Planner {
    pub(crate) writes: Vec<SegmentWrite>,
    pub(crate) previous: PrevEntry,
    pub(crate) position: u64,
    pub(crate) is_empty: bool,
    pub(crate) number: u64,
    /// The most terms that the header of a new segment may have to list.
    pub(crate) terms_max: usize,
}

impl Planner {
    pub(crate) fn roll(
        &mut self,
        previous: PrevEntry,
        cut_position: Option<u64>,
        new_start: Option<TrimPoint>,
    ) {
        let at = self.writes.last().map_or(0, |write| write.entries.end);
        let number = SegmentNumber(self.number);
        let new_segment =
            NewSegment { number, previous, cut_position, new_start, keeps_bytes_after_end: false };
        self.number += 1;
        self.previous = previous;
        self.position = segment_header::size_bytes(self.terms_max);
        self.is_empty = true;
        self.writes.push(SegmentWrite {
            new_segment: Some(new_segment),
            entries: at..at,
            bytes: self.position,
        });
    }

    pub(crate) fn add_entry(&mut self, meta: &EntryMeta, frame_bytes: u64) {
        let before = self.previous;
        assert_eq!(meta.index, before.index.next(), "entries follow each other");
        assert!(meta.term >= before.term, "term {} at index {} after {}", meta.term, meta.index, before.term);
        assert_eq!(meta.base_offset, before.end_offset, "offsets are dense, at index {}", meta.index);
        self.previous = PrevEntry {
            index: meta.index,
            term: meta.term,
            end_offset: meta.end_offset(),
            appended_at_ms: meta.appended_at_ms,
        };
        self.position += frame_bytes;
        self.is_empty = false;
        let write = self.writes.last_mut().expect("a plan begins with the active segment");
        write.entries.end += 1;
        write.bytes += frame_bytes;
    }
}

/// The size of an entry's frame in bytes.
pub(crate) fn frame_bytes(entry: &Entry) -> u64 {
    (crate::format::frame::HEADER_BYTES + entry.body.len_bytes()) as u64
}
