//! Walks over one segment for a read, and turns bad frames into errors that say what cannot be read.

use super::ReadError;
use crate::format::frame::FrameHeader;
use crate::format::sparse_index::Point;
use crate::log::segment::{SegmentEnd, Target};
use crate::read::walk::{Depth, Frame, Step, Walker};
use crate::{CorruptRange, DiskFile};
use mq_types::healing::Place;
use mq_types::{Position, SegmentNumber};
use std::io;
use std::path::PathBuf;

/// How far a read searches for the next valid frame after a corrupt one, in bytes. This is more than the distance
/// between two index points, so a search for anything further on begins after the corrupt frame.
const SKIP_BYTES_MAX: u64 = 1 << 20;
/// From this size on, copying a frame takes much longer than a system call, in bytes.
const LARGE_FRAME_BYTES_MIN: u64 = 128 << 10;

/// A walk over one segment for a read, and what its errors must name.
#[derive(Debug)]
pub(crate) struct Cursor<F: DiskFile> {
    pub(crate) walker: Walker<F>,
    pub(crate) segment: SegmentNumber,
    pub(crate) file: PathBuf,
    /// The end of the segment when the read began.
    pub(crate) end: SegmentEnd,
}

impl<F: DiskFile> Cursor<F> {
    /// The next frame; `None` at the segment's end.
    pub(crate) fn next(&mut self) -> Result<Option<Frame>, ReadError> {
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
    pub(crate) fn has_room_for_next(&mut self, left_bytes: usize) -> bool {
        left_bytes > 0
            && self.walker.next_header().ok().flatten().is_none_or(|header| header.len as usize <= left_bytes)
    }

    /// Sets how much is read at once, expecting more frames like this one. Large frames are read one by one, since a
    /// read of all `left_bytes` would end in a large part of a frame, which is of no use.
    pub(crate) fn read_ahead(&mut self, frame: &Frame, left_bytes: usize) {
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
        let (place, file) = (Place::Segment(self.segment), self.file.clone());
        ReadError::Corrupt(CorruptRange { place, file, position, offset, end_offset })
    }

    fn failed(&self, source: io::Error) -> ReadError {
        ReadError::Io { file: self.file.clone(), source }
    }

    /// Walks to the first frame that `is_wanted` accepts, and stops before it. Corrupt frames on the way are skipped
    /// if the target comes after them.
    pub(crate) fn seek(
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
