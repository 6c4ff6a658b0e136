//! Opens the segments that a state record lists, also those whose header is corrupt.
//!
//! A segment header holds nothing that is not stored elsewhere too: the salt is in the sparse index, the state record
//! names the entry before the segment, and the segment before has the terms. A corrupt header is replaced in memory
//! only. The replica is damaged until healing has rewritten the segment.

use crate::disk::{Disk, DiskFile};
use crate::format::frame::ChecksumSeed;
use crate::format::segment_header::{self, BadSegmentHeader, SegmentHeader};
use crate::format::sparse_index;
use crate::format::state_record::{ReplicaState, SegmentState};
use crate::log::segment;
use crate::read::walk::{Step, Walker};
use crate::recovery::state_recovery::Purpose;
use crate::recovery::{OpenError, io_failed};
use mq_types::{Index, TermHistory};
use std::io;
use std::path::Path;

/// Where the header of a listed segment comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeaderSource {
    /// The file has a valid header.
    Stored,
    /// The header in the file has one flipped byte.
    Restored,
    /// The header was put together from other files. The term history of a sealed segment has only the last term, and
    /// the first frames may be corrupt too.
    Rebuilt,
}

/// The open file of a listed segment.
pub(crate) struct ListedSegment<F> {
    pub(crate) file: F,
    pub(crate) header: SegmentHeader,
    pub(crate) source: HeaderSource,
    /// The position of the first entry's frame. If that is not known, a position before it.
    pub(crate) frames_at: u64,
}

/// Opens a listed segment; `None` if the file is missing or cannot be shown to be the listed segment. Sealed
/// segments are durable already, and are opened as for an inspection.
pub(crate) fn open_listed<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    listed: &SegmentState,
    purpose: Purpose,
) -> Result<Option<ListedSegment<D::File>>, OpenError> {
    let path = segment::segment_path(dir, listed.first_index, listed.number);
    let Some(file) = open(disk, &path)? else { return Ok(None) };
    if purpose == Purpose::Recovery && !mq_types::planted!("no_sync_on_open") {
        // The page cache may hold bytes that never reached the disk. Make them durable before reading them.
        file.sync_data().map_err(io_failed("sync", &path))?;
        file.drop_cached(0..u64::MAX).map_err(io_failed("drop the cache of", &path))?;
    }
    let (header, source) = match SegmentHeader::read(&file).map_err(io_failed("read", &path))? {
        Ok(header) => (header, HeaderSource::Stored),
        Err(BadSegmentHeader::Newer(version)) => {
            return Err(OpenError::NewerFormat { file: path, version, known: segment_header::VERSION });
        }
        Err(BadSegmentHeader::Older(version)) => return Err(OpenError::OlderFormat { file: path, version }),
        Err(BadSegmentHeader::Corrupt) => {
            match SegmentHeader::restore(&file).map_err(io_failed("read", &path))? {
                Ok(header) => (header, HeaderSource::Restored),
                Err(BadSegmentHeader::Corrupt) => return rebuild(disk, dir, state, listed, file),
                Err(BadSegmentHeader::Newer(_) | BadSegmentHeader::Older(_)) => return Ok(None),
            }
        }
    };
    let is_listed = (header.quorum, header.replica, header.number)
        == (state.quorum, state.replica, listed.number)
        && header.prev_index.next() == listed.first_index
        && header.prev_term == listed.prev_term
        && header.base_offset == listed.base_offset;
    let frames_at = segment_header::size_bytes(header.term_history.runs().len());
    Ok(is_listed.then_some(ListedSegment { file, header, source, frames_at }))
}

/// `None`: there is no such file.
pub(crate) fn open<D: Disk>(disk: &D, path: &Path) -> Result<Option<D::File>, OpenError> {
    match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(io_failed("open", path)),
    }
}

/// Puts a header together from other files; `None` unless a frame of the segment confirms it.
fn rebuild<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    listed: &SegmentState,
    file: D::File,
) -> Result<Option<ListedSegment<D::File>>, OpenError> {
    let index_path = segment::index_path(dir, listed.first_index, listed.number);
    let Some(index_file) = open(disk, &index_path)? else { return Ok(None) };
    let Some(salt) = sparse_index::read_salt(&index_file).map_err(io_failed("read", &index_path))? else {
        return Ok(None);
    };
    let prev_index = listed.first_index.previous();
    let mut term_history = TermHistory::starting_at(prev_index, listed.prev_term, listed.base_offset);
    // A log's terms are taken from its newest segment alone.
    if let (None, [.., before, _]) = (listed.end, state.segments.as_slice()) {
        let Some(terms) = terms_up_to(disk, dir, state, before, listed)? else { return Ok(None) };
        term_history = terms;
    }
    let header = SegmentHeader {
        quorum: state.quorum,
        replica: state.replica,
        number: listed.number,
        salt,
        prev_index,
        prev_term: listed.prev_term,
        base_offset: listed.base_offset,
        commit: Index(0),
        synced: Index(0),
        prev_appended_at_ms: 0,
        term_history,
    };
    let path = segment::segment_path(dir, listed.first_index, listed.number);
    let frames_at = find_frames(&file, &header, listed).map_err(io_failed("read", &path))?;
    Ok(frames_at.map(|frames_at| ListedSegment { file, header, source: HeaderSource::Rebuilt, frames_at }))
}

/// The terms from the log's start to the end of `before`, which `next` follows; `None` if a header or a frame that
/// tells them is corrupt.
fn terms_up_to<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    before: &SegmentState,
    next: &SegmentState,
) -> Result<Option<TermHistory>, OpenError> {
    let opened = open_listed(disk, dir, state, before, Purpose::Inspection)?;
    let Some(opened) = opened.filter(|opened| opened.source != HeaderSource::Rebuilt) else {
        return Ok(None);
    };
    let ListedSegment { file, header, frames_at, .. } = opened;
    let end = before.end.expect("a record gives the end of every sealed segment");
    let seed = ChecksumSeed::of_salt(&header.salt);
    let mut walker = Walker::new(file, seed, frames_at, end.position, Some(header.frame_header()));
    let path = segment::segment_path(dir, before.first_index, before.number);
    let mut term_history = header.term_history;
    while term_history.last_term() < next.prev_term {
        let Step::Frame(frame) = walker.step().map_err(io_failed("read", &path))? else { return Ok(None) };
        if frame.header.index >= next.first_index || frame.header.base_offset > next.base_offset {
            return Ok(None);
        }
        term_history.append(frame.header.first_index(), frame.header.term, frame.header.base_offset);
    }
    Ok((term_history.last_term() == next.prev_term).then_some(term_history))
}

/// See [`ListedSegment::frames_at`]. `None`: no frame has this header's salt and continues it.
fn find_frames<F: DiskFile>(
    file: &F,
    header: &SegmentHeader,
    listed: &SegmentState,
) -> io::Result<Option<u64>> {
    let earliest = segment_header::size_bytes(1);
    let until = listed.end.map_or_else(|| file.len_bytes(), |end| Ok(end.position))?;
    let walker = Walker::new(file.clone(), ChecksumSeed::of_salt(&header.salt), earliest, until, None);
    let Some(frame) = walker.scan(earliest, until)? else { return Ok(None) };
    if frame.header.follows(&header.frame_header()) {
        return Ok(Some(frame.position));
    }
    let is_later = frame.header.first_index() > listed.first_index && frame.position > earliest;
    Ok(is_later.then_some(earliest))
}
