//! Recovery step 4: chooses the index point at which the walk to the end of a log begins, and finds the terms before it.

use crate::disk::DiskFile;
use crate::format::frame::HEADER_BYTES;
use crate::format::segment_header::SegmentHeader;
use crate::format::sparse_index::{self, POINT_BYTES, Point, SearchResult};
use crate::log::active_segment::ActiveSegment;
use crate::read::walk::{Depth, Step, Walker};
use mq_types::{Index, TermHistory};
use std::io;

/// How many bytes are read at once while walking over frames.
pub(crate) const READ_AHEAD_BYTES: usize = 256 << 10;

/// Where the walk to the last valid frame begins.
pub(crate) struct WalkStart {
    /// The number of index points to keep. The walk writes the later ones again.
    pub(crate) points: u64,
    /// The last index point to keep, at whose frame the walk begins; `None`: the walk begins at the segment's first
    /// frame.
    pub(crate) point: Option<Point>,
    /// The highest index known to be durable.
    pub(crate) synced_index: Index,
}

/// Finds the last index point at or below the highest index known to be durable. Only a point whose frame is valid
/// counts.
pub(crate) fn walk_start<F: DiskFile>(
    active: &ActiveSegment<F>,
    synced_index: Index,
    len: u64,
) -> io::Result<WalkStart> {
    let index_len = active.index_file.len_bytes()?;
    let header = active.index_file.read_at(0, sparse_index::HEADER_BYTES)?;
    let mut start = WalkStart { points: 0, point: None, synced_index };
    if header != sparse_index::encode_header(&active.salt) {
        return Ok(start);
    }
    let count = index_len.saturating_sub(sparse_index::HEADER_BYTES as u64) / POINT_BYTES as u64;
    for at in (0..count).rev() {
        let Some(point) = sparse_index::read_point(&active.index_file, at, &active.seed)? else { continue };
        let frame_at = |depth| {
            let (file, seed) = (active.file.clone(), active.seed.clone());
            Walker::new(file, seed, point.position, len, None).with_depth(depth, READ_AHEAD_BYTES).step()
        };
        let Step::Frame(frame) = frame_at(Depth::Headers)? else { continue };
        if point.position < active.frames_at || !point.names(&frame.header, frame.position) {
            continue;
        }
        start.synced_index = start.synced_index.max(frame.header.synced);
        // A frame with a valid header and corrupt records still tells what was durable, but the walk must begin
        // before it.
        if point.index <= start.synced_index && matches!(frame_at(Depth::Whole)?, Step::Frame(_)) {
            start.points = at + 1;
            start.point = Some(point);
            break;
        }
    }
    Ok(start)
}

/// The terms up to the frame at which the walk begins. Index points hold terms too, so only the intervals in which a
/// term begins are walked. `None`: a frame there is corrupt, so the terms cannot be known.
pub(crate) fn term_history_before<F: DiskFile>(
    active: &ActiveSegment<F>,
    header: &SegmentHeader,
    start: &WalkStart,
) -> io::Result<Option<TermHistory>> {
    let mut term_history = header.term_history.clone();
    let Some(until) = start.point else { return Ok(Some(term_history)) };
    while term_history.last_term() < until.term {
        let term = term_history.last_term();
        let get = |at| sparse_index::read_point(&active.index_file, at, &active.seed);
        let from = match sparse_index::last_matching(start.points, get, |point| point.term <= term)? {
            SearchResult::Point(_, point) => (point.position, None),
            SearchResult::Nothing | SearchResult::BadIndex => (active.frames_at, Some(active.before_first)),
        };
        let end = until.position + HEADER_BYTES as u64;
        let len = active.file.len_bytes()?.max(end);
        let mut walker = Walker::new(active.file.clone(), active.seed.clone(), from.0, len, from.1);
        loop {
            let has_previous = walker.previous().is_some();
            let Step::Frame(frame) = walker.step()? else { return Ok(None) };
            if frame.header.term > term {
                let last =
                    term_history.runs().last().expect("a segment header has the term before its segment");
                // The term begins at this frame only if the walk has seen the frame before, which is of an earlier
                // term.
                let begins = has_previous
                    && frame.header.index > last.first_index
                    && frame.header.base_offset >= last.base_offset;
                if !begins {
                    return Ok(None);
                }
                term_history.append(frame.header.index, frame.header.term, frame.header.base_offset);
                break;
            }
            if frame.position >= until.position {
                return Ok(None);
            }
        }
    }
    let last = term_history.runs().last().expect("a segment header has the term before its segment");
    let goes_on = until.term == last.term
        && until.index >= last.first_index.max(header.prev_index.next())
        && until.base_offset >= last.base_offset;
    Ok(goes_on.then_some(term_history))
}
