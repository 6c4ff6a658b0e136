//! A replay: a reader far from the end of a log, which reads much and each byte once.
//!
//! A replay leaves nothing in the page cache, for the reasons given in `cached_tail`. It also keeps its segment's file
//! open from read to read, because the kernel reads ahead only for a file that stays open.

use crate::DiskFile;
use crate::log::segment::Segment;
use crate::read::walk::Frame;

/// Pages are dropped in ranges of this size, in bytes. The last range stays, since the next read may begin in it.
const STEP_BYTES: u64 = 2 << 20;

/// Notes that a replay has read this frame from the segment's file.
pub(crate) fn frame_read<F: DiskFile>(segment: &Segment<F>, file: &F, frame: &Frame) {
    let dropped_below = |position: u64| (position / STEP_BYTES).saturating_sub(1) * STEP_BYTES;
    let is_last = frame.end_position() == segment.end.position;
    let end = if is_last { segment.end.position } else { dropped_below(frame.end_position()) };
    let range = dropped_below(frame.position)..end;
    if !range.is_empty() {
        // After an error the pages stay in the cache a little longer, which does no harm.
        let _ = file.drop_cached(range);
        *segment.replay_file() = (!is_last).then(|| file.clone());
    }
}
