//! Copies the good frames of a damaged segment, finds the holes between them, and checks the entries that fill these.

use super::HealingError;
use crate::compaction::output::Output;
use crate::format::frame::FrameHeader;
use crate::format::gap::Gap;
use crate::format::segment_header::SegmentHeader;
use crate::log::segment::Segment;
use crate::read::walk::{Depth, Frame, Step, Walker};
use crate::{Disk, DiskFile, ReadError, Reader};
use mq_types::healing::Hole;
use mq_types::{Body, Entry, Index, Offset, SegmentNumber, Term, TermHistory};
use std::io;
use std::sync::{Arc, PoisonError};

/// What follows a hole: a good frame, or the next segment.
#[derive(Clone, Copy)]
struct Bound {
    index: Index,
    base_offset: Offset,
    /// No entry before the bound has a higher term.
    term_max: Term,
    /// No entry before the bound was appended later.
    appended_at_ms_max: i64,
}

impl Bound {
    fn of_frame(header: &FrameHeader) -> Bound {
        Bound {
            index: header.first_index(),
            base_offset: header.base_offset,
            term_max: header.term,
            appended_at_ms_max: header.appended_at_ms,
        }
    }

    /// Whether this frame can lie before the bound. The frame right before the bound must end at its offset.
    fn admits(&self, header: &FrameHeader) -> bool {
        header.index < self.index
            && header.term <= self.term_max
            && header.end_offset() <= self.base_offset
            && (header.index.next() < self.index || header.end_offset() == self.base_offset)
    }
}

/// The next generation of a damaged segment while it is written.
pub(super) struct SegmentCopy<F: DiskFile> {
    pub(super) source: Arc<Segment<F>>,
    pub(super) output: Output<F>,
    walker: Walker<F>,
    /// The last frame that `output` has got.
    last: FrameHeader,
    segment_end: Bound,
    /// Where the search for a valid frame goes on; `None`: the walker is at a frame, or at the end.
    search_from: Option<u64>,
    /// The end of the hole that begins after `last`.
    hole_end: Option<Bound>,
}

impl<F: DiskFile> SegmentCopy<F> {
    /// `None`: the log has no such sealed segment.
    pub(super) fn open<D: Disk<File = F>>(
        reader: &Reader<D>,
        number: SegmentNumber,
        salt: [u8; 16],
        read_ahead_bytes: usize,
    ) -> Result<Option<SegmentCopy<F>>, ReadError> {
        let log = reader.durable_log.read().unwrap_or_else(PoisonError::into_inner);
        let Some([source, next]) = log.segments.windows(2).find(|pair| pair[0].number == number) else {
            return Ok(None);
        };
        let segment_end = Bound {
            index: source.end.last_index.next(),
            base_offset: source.end.end_offset,
            term_max: next.prev_term(),
            appended_at_ms_max: source.end.last_appended_at_ms.unwrap_or(i64::MAX),
        };
        let (source, term_history) = (Arc::clone(source), log.term_history.clone());
        drop(log);
        let path = source.path(&reader.dir);
        let failed = |source| ReadError::Io { file: path.clone(), source };
        let file = reader.disk.open_for_scan(&path).map_err(failed)?;
        let header = source.read_header(&file).map_err(failed)?;
        let header = header.unwrap_or_else(|| rebuilt_header(reader, &source, term_history));
        let mut output = Output::new(&reader.dir, header, salt);
        output.sources.push(Arc::clone(&source));
        let walker = Walker::new(file, source.seed.clone(), source.frames_at, source.end.position, None)
            .with_depth(Depth::Whole, read_ahead_bytes)
            .past_bad_blocks();
        let last = source.before_first;
        Ok(Some(SegmentCopy { source, output, walker, last, segment_end, search_from: None, hole_end: None }))
    }

    /// Whether the output has all entries of the segment.
    pub(super) fn is_complete(&self) -> bool {
        self.last.index == self.source.end.last_index
    }

    /// The entries that the copy cannot go on without.
    pub(super) fn hole(&self) -> Option<Hole> {
        self.hole_end.map(|end| Hole {
            from: self.last.index.next(),
            until: end.index,
            base_offset: self.last.end_offset(),
            end_offset: end.base_offset,
        })
    }

    /// Goes on for about `bytes_max`, up to a hole or the end. Returns the number of bytes passed.
    pub(super) fn copy_frames(&mut self, bytes_max: u64) -> io::Result<u64> {
        let began_at = self.position();
        while self.position() - began_at < bytes_max && self.hole_end.is_none() && !self.is_complete() {
            if let Some(from) = self.search_from {
                self.search(from, bytes_max)?;
                continue;
            }
            // Forgets the frame before, which may be a stray one. `take_frame` checks the order.
            self.walker.skip_to(self.walker.position());
            match self.walker.step()? {
                Step::Frame(frame) => self.take_frame(frame),
                Step::Bad => self.search_from = Some(self.walker.after_bad_frame()?),
                Step::End => self.hole_end = Some(self.segment_end),
            }
        }
        Ok(self.position() - began_at)
    }

    fn position(&self) -> u64 {
        self.search_from.unwrap_or(self.walker.position())
    }

    fn search(&mut self, from: u64, bytes_max: u64) -> io::Result<()> {
        let end = self.source.end.position;
        let until = from.saturating_add(bytes_max).min(end);
        let found = self.walker.scan(from, until)?;
        self.search_from = (found.is_none() && until < end).then_some(until);
        self.walker.skip_to(found.map_or(until, |frame| frame.position));
        Ok(())
    }

    /// Copies a valid frame, or stops before it if entries are missing. A frame that cannot come after `last` is left
    /// out: a disk may write a block to the wrong place.
    fn take_frame(&mut self, frame: Frame) {
        let header = frame.header;
        if !self.segment_end.admits(&header) {
            return;
        }
        if self.is_next(&header) {
            match (frame.gap, frame.body) {
                (Some(gap), _) => self.output.push_gap(&header, gap),
                (None, body) => self.output.push_entry(&header, body.expect("whole frames are read")),
            }
            self.last = header;
        } else if header.first_index() > self.last.index.next()
            && header.term >= self.last.term
            && header.base_offset >= self.last.end_offset()
        {
            self.walker.rewind_to(&frame);
            self.hole_end = Some(Bound::of_frame(&header));
        }
    }

    fn is_next(&self, header: &FrameHeader) -> bool {
        header.first_index() == self.last.index.next()
            && header.term >= self.last.term
            && header.base_offset == self.last.end_offset()
    }

    /// Adds another replica's copy of the hole's first entry.
    pub(super) fn fill(&mut self, entry: Entry) -> Result<(), HealingError> {
        let misfit = HealingError::Misfit { index: entry.index };
        let Some(end) = self.hole_end.filter(|_| entry.index == self.last.index.next()) else {
            return Err(misfit);
        };
        let mut header = FrameHeader::of_entry(&entry, self.last.index, self.last.index);
        let is_intact = match &entry.body {
            Body::Data(batch) => batch.checksum_matches() && batch.base_offset() == entry.base_offset,
            _ => true,
        };
        if !(is_intact && self.is_next(&header) && end.admits(&header)) {
            return Err(misfit);
        }
        // Replicas may differ in times: the entries of a gap all have that of its last one. Times must not fall within
        // a segment, so they are moved between those of the neighbours; the output sees to the lower bound.
        header.appended_at_ms = header.appended_at_ms.min(end.appended_at_ms_max);
        if matches!(&entry.body, Body::Data(batch) if batch.is_emptied()) {
            self.output.push_gap(&header, Gap::of_entry(header.span));
        } else {
            self.output.push_entry(&header, entry.body);
        }
        self.last = header;
        self.hole_end.take_if(|end| end.index == header.index.next());
        Ok(())
    }
}

/// A header in place of a corrupt one, from what the log knows of the segment. `term_history` is that of the whole log.
fn rebuilt_header<D: Disk>(
    reader: &Reader<D>,
    segment: &Segment<D::File>,
    mut term_history: TermHistory,
) -> SegmentHeader {
    let FrameHeader { index, term, commit, synced, base_offset, appended_at_ms, .. } = segment.before_first;
    if term_history.term(index) == Some(term) {
        term_history.cut(index.next());
    } else {
        term_history = TermHistory::starting_at(index, term, base_offset); // a lost log has no history
    }
    SegmentHeader {
        quorum: reader.quorum(),
        replica: reader.replica(),
        number: segment.number,
        salt: segment.salt,
        prev_index: index,
        prev_term: term,
        base_offset,
        commit,
        synced,
        prev_appended_at_ms: appended_at_ms,
        term_history,
    }
}
