//! What is still certain about the entries in corrupt frames.
//!
//! Raft needs the index and the term of every entry to vote and to accept entries, but no payload. So a replica that
//! knows these has forgotten nothing, and its peers can refill the frames. Recovery only reads: the frames stay corrupt
//! on the disk, and no reader gets their entries.

use crate::DiskFile;
use crate::damage::flipped_byte::{self, Restored, SEARCHED_BYTES_MAX};
use crate::format::frame::{ChecksumSeed, FrameHeader, FrameKind, HEADER_BYTES, decode_body};
use crate::format::sparse_index::{self, POINT_BYTES, Point, SearchResult};
use crate::log::active_segment::ActiveSegment;
use crate::read::walk::{Step, Walker};
use crate::recovery::torn_write;
use mq_types::batch::{ProducerIdentity, TransactionPart};
use mq_types::persist::RecoveredEntry;
use mq_types::{Body, EntryKind, EntryMeta, Index, Term};
use std::io;

/// A corrupt frame whose header is known.
pub(crate) struct IdentifiedFrame {
    pub(crate) header: FrameHeader,
    /// The entry, if a state machine can apply it without its payload: a batch or a no-op.
    pub(crate) entry: Option<RecoveredEntry>,
}

/// Identifies the corrupt frame at `position`, if only its records are corrupt, or only one byte. The frame must end by
/// `until`. The caller checks that it belongs at this place of the log.
pub(crate) fn identify<F: DiskFile>(
    file: &F,
    seed: &ChecksumSeed,
    position: u64,
    until: u64,
) -> io::Result<Option<IdentifiedFrame>> {
    let stored = file.read_at(position, SEARCHED_BYTES_MAX)?;
    let Some(Restored { header, bytes }) = flipped_byte::restore(&stored, seed) else { return Ok(None) };
    let FrameKind::Entry(kind) = header.kind else { return Ok(None) };
    if position + header.frame_bytes() > until {
        return Ok(None);
    }
    let covered = &bytes[HEADER_BYTES..];
    if kind == EntryKind::Data && !stored.starts_with(&bytes) {
        // The batch's own checksum must confirm the restored bytes, since the producer table is built from them.
        let mut payload = file.read_at(position + HEADER_BYTES as u64, header.len as usize)?;
        if payload.len() < header.len as usize {
            return Ok(None);
        }
        payload[..covered.len()].copy_from_slice(covered);
        if decode_body(&header, payload.into()).is_none() {
            return Ok(None);
        }
    }
    let batch_header = covered.first_chunk().filter(|_| kind == EntryKind::Data);
    let FrameHeader { index, term, span, base_offset, appended_at_ms, .. } = header;
    let producer = batch_header.and_then(ProducerIdentity::of_header);
    let transaction = batch_header.and_then(TransactionPart::of_header);
    let meta = EntryMeta { kind, index, term, span, base_offset, appended_at_ms, producer, transaction };
    let entry = match kind {
        EntryKind::Data => Some(RecoveredEntry { meta, body: None }),
        EntryKind::NoOp => Some(RecoveredEntry { meta, body: Some(Body::NoOp) }),
        EntryKind::Membership | EntryKind::Control | EntryKind::Command => None,
    };
    Ok(Some(IdentifiedFrame { header, entry }))
}

/// Corrupt frames in a row, whose entries all have one term.
pub(crate) struct Hole {
    /// Stands in for the frame of the last entry, so that the next frame can be checked against it.
    pub(crate) last: FrameHeader,
    pub(crate) end_position: u64,
}

/// The hole at the present end of the newest segment; `None` unless its entries' indexes and terms are certain. Entries
/// up to `durable` are known to have been synced.
pub(crate) fn find_hole<F: DiskFile>(active: &ActiveSegment<F>, durable: Index) -> io::Result<Option<Hole>> {
    let hole = match hole_of_one_frame(active)? {
        Some(hole) => Some(hole),
        None => hole_between_frames(active, durable)?,
    };
    Ok(hole)
}

fn hole_of_one_frame<F: DiskFile>(active: &ActiveSegment<F>) -> io::Result<Option<Hole>> {
    let (file, len) = (&active.file, active.file.len_bytes()?);
    let frame = identify(file, &active.seed, active.position, len)?;
    let Some(last) = frame.map(|frame| frame.header).filter(|header| header.follows(&active.last)) else {
        return Ok(None);
    };
    let end_position = active.position + last.frame_bytes();
    // Whatever has zeroed a sector of the frame may have zeroed acknowledged frames after it too.
    let next = Walker::new(file.clone(), active.seed.clone(), end_position, len, Some(last)).step()?;
    let is_end_certain = matches!(next, Step::Frame(_))
        || !torn_write::has_unwritten_sector(file, active.position, end_position)?
        || identify(file, &active.seed, end_position, len)?.is_some_and(|next| next.header.follows(&last));
    Ok(is_end_certain.then_some(Hole { last, end_position }))
}

/// The hole up to the next valid frame. Terms never fall, so the hole has one term if its ends have the same.
fn hole_between_frames<F: DiskFile>(active: &ActiveSegment<F>, durable: Index) -> io::Result<Option<Hole>> {
    let (before, len) = (active.last, active.file.len_bytes()?);
    let walker = Walker::new(active.file.clone(), active.seed.clone(), active.position, len, None);
    let Some(next) = walker.next_valid_frame(len)? else { return Ok(None) };
    let first_index = before.index.next();
    // An entry that was not synced may be torn, and then perhaps no replica has it.
    if next.header.index <= first_index || next.header.index.previous() > durable {
        return Ok(None);
    }
    let last_index = next.header.index.previous();
    let term = match term_in_index(active, first_index)? {
        Some(term) if term == next.header.term || first_index == last_index => term,
        _ if before.term == next.header.term => before.term,
        _ => return Ok(None),
    };
    let last =
        FrameHeader { index: last_index, term, base_offset: next.header.base_offset, span: 0, ..before };
    let fits = term >= before.term && last.base_offset >= before.end_offset() && next.header.follows(&last);
    Ok(fits.then_some(Hole { last, end_position: next.position }))
}

/// The term of this entry, if the sparse index has a point for it.
fn term_in_index<F: DiskFile>(active: &ActiveSegment<F>, index: Index) -> io::Result<Option<Term>> {
    let points_bytes = active.index_file.len_bytes()?.saturating_sub(sparse_index::HEADER_BYTES as u64);
    let get = |at| sparse_index::read_point(&active.index_file, at, &active.seed);
    let is_before = |point: &Point| point.index <= index;
    Ok(match sparse_index::last_matching(points_bytes / POINT_BYTES as u64, get, is_before)? {
        SearchResult::Point(_, point) if point.index == index => Some(point.term),
        SearchResult::Point(..) | SearchResult::Nothing | SearchResult::BadIndex => None,
    })
}
