//! Reads the end of a recovered log: the entries that its state machine has yet to apply.

use crate::damage::corrupt_frame;
use crate::disk::{Disk, DiskFile};
use crate::format::frame::FrameHeader;
use crate::format::state_record::ReplicaState;
use crate::log::segment::{Segment, Target};
use crate::read::walk::{Step, Walker};
use crate::recovery::{OpenError, io_failed};
use mq_types::Index;
use mq_types::persist::RecoveredEntry;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The entries after an index; of record batches only the metadata.
#[derive(Default)]
pub(crate) struct Tail {
    pub(crate) entries: Vec<RecoveredEntry>,
    /// Whether the entries end before the log does, at a corrupt frame.
    pub(crate) is_cut_short: bool,
    /// Whether a corrupt frame was passed that the state machine needs.
    pub(crate) has_corrupt_frame: bool,
    /// Whether the entries begin after the commit index, although the state machine needs earlier ones too.
    pub(crate) lacks_committed_entry: bool,
}

impl Tail {
    /// Reads the entries after `index`. Corrupt frames up to `index` are skipped.
    pub(crate) fn read<D: Disk>(
        disk: &D,
        dir: &Path,
        state: &ReplicaState,
        segments: &[Arc<Segment<D::File>>],
        index: Index,
    ) -> Result<Tail, OpenError> {
        let mut tail = Tail::default();
        for segment in segments.iter().filter(|segment| segment.end.last_index > index) {
            let from = Target::Index(index.next().max(segment.first_index()));
            let walker = segment.walk_towards(disk, dir, from);
            let read = walker.and_then(|walker| tail.read_segment(walker, segment, state, index));
            read.map_err(io_failed("read", &segment.path(dir)))?;
            if tail.is_cut_short {
                break;
            }
        }
        Ok(tail)
    }

    /// Replaces a tail that is cut short by the entries after the commit index, if those are complete.
    pub(crate) fn or_after_commit(self, after_commit: Tail) -> Tail {
        match after_commit.is_cut_short {
            true => self,
            false => Tail { has_corrupt_frame: true, lacks_committed_entry: true, ..after_commit },
        }
    }

    fn read_segment<F: DiskFile>(
        &mut self,
        mut walker: Walker<F>,
        segment: &Segment<F>,
        state: &ReplicaState,
        index: Index,
    ) -> io::Result<()> {
        let until = segment.end.position;
        loop {
            match walker.step()? {
                Step::Frame(frame) if frame.header.index <= index => {}
                Step::Frame(frame) => {
                    self.entries.push(RecoveredEntry { meta: frame.meta(), body: frame.body });
                }
                Step::End => return Ok(()),
                Step::Bad => {
                    if self.entries.is_empty()
                        && let Some(next) = walker.next_valid_frame(until)?
                        && next.header.index <= index.next()
                    {
                        walker.skip_to(next.position);
                        continue;
                    }
                    // No peer can refill the log of a sole member. As a lost one, `repair` can cut it.
                    let header = match state.is_sole_member() {
                        true => None,
                        false => self.add_corrupt_frame(&walker, segment, index)?,
                    };
                    let Some(header) = header else {
                        self.is_cut_short = true;
                        return Ok(());
                    };
                    let end = walker.position() + header.frame_bytes();
                    walker =
                        Walker::new(walker.file().clone(), segment.seed.clone(), end, until, Some(header));
                }
            }
        }
    }

    /// Adds the entry of the corrupt frame at which the walker stands, unless it is at or below `index`. Returns the
    /// frame's header; `None` if the entry is not known.
    fn add_corrupt_frame<F: DiskFile>(
        &mut self,
        walker: &Walker<F>,
        segment: &Segment<F>,
        index: Index,
    ) -> io::Result<Option<FrameHeader>> {
        let frame =
            corrupt_frame::identify(walker.file(), &segment.seed, walker.position(), segment.end.position)?;
        let Some(frame) =
            frame.filter(|frame| walker.previous().is_none_or(|previous| frame.header.follows(&previous)))
        else {
            return Ok(None);
        };
        if frame.header.index > index {
            let expected = self.entries.last().map_or(index, |entry| entry.meta.index).next();
            let Some(entry) = frame.entry.filter(|entry| entry.meta.index == expected) else {
                return Ok(None);
            };
            self.entries.push(entry);
        }
        self.has_corrupt_frame = true;
        Ok(Some(frame.header))
    }
}

/// The header of the frame with this index, which may be the entry that a segment header stands in for; `None`: the
/// frame is corrupt.
pub(crate) fn header_at<D: Disk>(
    disk: &D,
    dir: &Path,
    segments: &[Arc<Segment<D::File>>],
    index: Index,
) -> Result<Option<FrameHeader>, OpenError> {
    for segment in segments {
        if segment.before_first.index == index {
            return Ok(Some(segment.before_first));
        }
        if segment.end.last_index < index {
            continue;
        }
        let path = segment.path(dir);
        let walker = segment.walk_towards(disk, dir, Target::Index(index));
        let mut walker = walker.map_err(io_failed("read", &path))?;
        while let Step::Frame(frame) = walker.step().map_err(io_failed("read", &path))? {
            if frame.header.index == index {
                return Ok(Some(frame.header));
            }
        }
        return Ok(None);
    }
    Ok(None)
}
