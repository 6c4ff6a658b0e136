//! Recovery of one log: steps 3 to 5 of the list in `recovery`.
//!
//! Finds the segments and the last valid frame, and decides whether the log may end there. Only the sparse index is
//! written to, and an inspection does not write at all.

use crate::Options;
use crate::active_segment::ActiveSegment;
use crate::disk::{Disk, DiskFile};
use crate::frame::{ChecksumSeed, FrameHeader, HEADER_BYTES, MAGIC, MAGIC_AT};
use crate::paths;
use crate::recovery::{OpenError, io_failed};
use crate::segment::{self, Segment, SegmentEnd};
use crate::segment_header::{self, BadSegmentHeader, SegmentHeader};
use crate::sparse_index::{self, POINT_BYTES, Point, Points, SearchResult};
use crate::state_record::{ReplicaState, SegmentState};
use crate::state_recovery::Purpose;
use crate::torn_write;
use crate::walk::{Depth, SCAN_PAYLOAD_BYTES_MAX, Step, Walker};
use mq_types::persist::LostReason;
use mq_types::{Index, TermHistory};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// How many bytes are read at once while walking over frames.
const READ_AHEAD_BYTES: usize = 256 << 10;
/// How many bytes are searched at once after a corrupt frame.
const SCAN_CHUNK_BYTES: usize = 1 << 20;

/// The newest segment: its header, and the segment up to the last valid frame.
type NewestSegment<F> = (SegmentHeader, ActiveSegment<F>);

/// A log as it was found on the disk.
pub(crate) struct FoundLog<F: DiskFile> {
    /// The readable sealed segments, oldest first.
    pub(crate) sealed: Vec<Arc<Segment<F>>>,
    /// The newest segment; `None` if it cannot be read.
    pub(crate) newest: Option<NewestSegment<F>>,
    /// The terms up to the last entry.
    pub(crate) term_history: Option<TermHistory>,
    /// Whether anything but zeros follows the last valid frame of the newest segment: a torn or a corrupt frame.
    pub(crate) has_bytes_after_end: bool,
    /// Why the replica is lost; `None`: nothing found here makes it so.
    pub(crate) lost: Option<LostReason>,
}

/// Recovery steps 3 to 5: finds the log that a state record lists.
pub(crate) fn find<D: Disk>(
    disk: &D,
    state: &ReplicaState,
    synced_index: Option<Index>,
    options: &Options,
    purpose: Purpose,
) -> Result<FoundLog<D::File>, OpenError> {
    let dir = paths::replica_dir(state.quorum, state.replica);
    let mut found = FoundLog {
        sealed: Vec::new(),
        newest: None,
        term_history: None,
        has_bytes_after_end: false,
        lost: None,
    };
    let directory = match purpose {
        Purpose::Recovery => disk.sync_dir(&dir),
        Purpose::Inspection => disk.list(&dir).map(drop),
    };
    match directory {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            found.lost = Some(LostReason::MissingSegment);
            return Ok(found);
        }
        other => other.map_err(io_failed("sync", &dir))?,
    }
    let (newest, sealed) = state.segments.split_last().expect("a record lists at least one segment");
    for listed in sealed {
        match find_sealed(disk, &dir, state, listed)? {
            Some(segment) => found.sealed.push(Arc::new(segment)),
            None => {
                found.lost = Some(LostReason::MissingSegment);
                break;
            }
        }
    }
    match find_newest(disk, &dir, state, newest, purpose)? {
        Some((header, active)) => find_end(&mut found, header, active, state, synced_index, options, purpose)
            .map_err(io_failed("read", &segment::segment_path(&dir, newest.first_index, newest.number)))?,
        None => found.lost = Some(LostReason::MissingSegment),
    }
    Ok(found)
}

/// Opens a listed segment and reads its header; `None` if the file is missing or is not the listed segment.
fn open_listed<D: Disk>(
    disk: &D,
    path: &Path,
    state: &ReplicaState,
    listed: &SegmentState,
    is_to_be_synced: bool,
) -> Result<Option<(D::File, SegmentHeader)>, OpenError> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(io_failed("open", path))?,
    };
    if is_to_be_synced && !mq_types::planted!("no_sync_on_open") {
        // The page cache may hold bytes that never reached the disk. Make them durable before reading them.
        file.sync_data().map_err(io_failed("sync", path))?;
        file.drop_cached(0..u64::MAX).map_err(io_failed("drop the cache of", path))?;
    }
    let header = match SegmentHeader::read(&file).map_err(io_failed("read", path))? {
        Ok(header) => header,
        Err(BadSegmentHeader::Newer(version)) => {
            return Err(OpenError::NewerFormat {
                file: path.to_owned(),
                version,
                known: segment_header::VERSION,
            });
        }
        Err(BadSegmentHeader::Older(version)) => {
            return Err(OpenError::OlderFormat { file: path.to_owned(), version });
        }
        Err(BadSegmentHeader::Corrupt) => return Ok(None),
    };
    let is_listed = (header.quorum, header.replica, header.number)
        == (state.quorum, state.replica, listed.number)
        && header.prev_index.next() == listed.first_index
        && header.prev_term == listed.prev_term
        && header.base_offset == listed.base_offset;
    Ok(is_listed.then_some((file, header)))
}

fn find_sealed<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    listed: &SegmentState,
) -> Result<Option<Segment<D::File>>, OpenError> {
    let path = segment::segment_path(dir, listed.first_index, listed.number);
    let Some((file, header)) = open_listed(disk, &path, state, listed, false)? else { return Ok(None) };
    let end: SegmentEnd = listed.end.expect("a record gives the end of every sealed segment");
    if file.len_bytes().map_err(io_failed("read", &path))? < end.position {
        return Ok(None);
    }
    Ok(Some(Segment {
        number: listed.number,
        before_first: header.frame_header(),
        frames_at: segment_header::size_bytes(header.term_history.runs().len()),
        salt: header.salt,
        seed: ChecksumSeed::of_salt(&header.salt),
        end,
        file: None,
        replay_file: Default::default(),
        points: Points::Sealed(Arc::new(OnceLock::new())),
    }))
}

fn find_newest<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    listed: &SegmentState,
    purpose: Purpose,
) -> Result<Option<NewestSegment<D::File>>, OpenError> {
    let path = segment::segment_path(dir, listed.first_index, listed.number);
    let is_to_be_synced = purpose == Purpose::Recovery;
    let Some((file, header)) = open_listed(disk, &path, state, listed, is_to_be_synced)? else {
        return Ok(None);
    };
    let index_path: PathBuf = segment::index_path(dir, listed.first_index, listed.number);
    let index_file = match (disk.open(&index_path), purpose) {
        (Err(error), Purpose::Recovery) if error.kind() == io::ErrorKind::NotFound => {
            disk.create(&index_path)
        }
        // An inspection creates no files. It opens the segment's file in place of the missing index. That file has no
        // index header, so no points are read from it.
        (Err(error), Purpose::Inspection) if error.kind() == io::ErrorKind::NotFound => Ok(file.clone()),
        (other, _) => other,
    };
    let index_file = index_file.map_err(io_failed("open", &index_path))?;
    Ok(Some((header.clone(), ActiveSegment::from_header(file, index_file, &header))))
}

/// Where the walk to the last valid frame begins.
struct WalkStart {
    /// The number of index points to keep. The walk writes the later ones again.
    points: u64,
    /// The last index point to keep, at whose frame the walk begins; `None`: the walk begins at the segment's first
    /// frame.
    point: Option<Point>,
    /// The highest index known to be durable.
    synced_index: Index,
}

/// Recovery steps 4 and 5: finds the last valid frame of the newest segment, and decides whether the log may end
/// there.
fn find_end<F: DiskFile>(
    found: &mut FoundLog<F>,
    header: SegmentHeader,
    mut active: ActiveSegment<F>,
    state: &ReplicaState,
    synced_index: Option<Index>,
    options: &Options,
    purpose: Purpose,
) -> io::Result<()> {
    let len = active.file.len_bytes()?;
    let mut start = walk_start(&active, synced_index.unwrap_or(Index(0)).max(header.prev_index), len)?;
    let term_history = term_history_before(&active, &header, &start)?;
    if term_history.is_none() {
        // A frame before the index point is corrupt, so the terms after it are unknown and the entries there cannot be
        // used. Walk from the segment's first frame instead: the log ends at the corrupt frame.
        start = WalkStart { points: 0, point: None, synced_index: start.synced_index };
    }
    let mut term_history = term_history.unwrap_or_else(|| header.term_history.clone());
    active.points = start.points;
    if purpose == Purpose::Recovery {
        active.index_file.set_len(sparse_index::point_position(start.points))?;
        if start.points == 0 {
            active
                .index_file
                .write_at(0, &mut [io::IoSlice::new(&sparse_index::encode_header(&header.salt))])?;
        }
    }
    // The first append time of the segment is nearly always that of its first frame.
    let mut from_first_frame = Walker::new(
        active.file.clone(),
        active.seed.clone(),
        active.frames_at,
        len,
        Some(active.before_first),
    );
    while active.first_appended_at_ms.is_none()
        && let Step::Frame(frame) = from_first_frame.step()?
    {
        active.first_appended_at_ms = frame.header.time_ms();
    }
    let (bad, points) =
        walk_to_end(&mut active, &start, &mut term_history, len, options.index_interval_bytes)?;
    if purpose == Purpose::Recovery && !points.is_empty() {
        sparse_index::write_points(&active.index_file, active.points, &points)?;
        active.points += (points.len() / POINT_BYTES) as u64;
    }
    let last = active.last.index;
    let durable = start
        .synced_index
        .max(state.members_index())
        .max(state.snapshot_index.unwrap_or(Index(0)))
        .max(state.start.prev_index);
    let tail = match bad {
        true => scan_tail(&active.file, &active.seed, active.position, last)?,
        false => TailScan::default(),
    };
    found.has_bytes_after_end = !tail.all_zeros;
    // Entries are missing that were durable, or a frame was written as a whole and is corrupt now.
    let has_lost_entries = durable > last || tail.synced > last || tail.is_corrupt;
    if has_lost_entries && !mq_types::planted!("truncate_on_corruption") {
        found.lost.get_or_insert(LostReason::CorruptEnd);
    }
    found.term_history = Some(term_history);
    found.newest = Some((header, active));
    Ok(())
}

/// Finds the last index point at or below the highest index known to be durable. Only a point whose frame is valid
/// counts.
fn walk_start<F: DiskFile>(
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
fn term_history_before<F: DiskFile>(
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

/// Walks to the last valid frame. Returns whether a corrupt one follows, and the index points for the frames on the
/// way.
fn walk_to_end<F: DiskFile>(
    active: &mut ActiveSegment<F>,
    start: &WalkStart,
    term_history: &mut TermHistory,
    len: u64,
    index_interval_bytes: u64,
) -> io::Result<(bool, Vec<u8>)> {
    let (position, previous) = match &start.point {
        Some(point) => (point.position, None),
        None => (active.frames_at, Some(active.before_first)),
    };
    // Records are checked on the whole walk, so that the result does not depend on the index point at which it
    // begins.
    let mut walker = Walker::new(active.file.clone(), active.seed.clone(), position, len, previous)
        .with_depth(Depth::Whole, READ_AHEAD_BYTES);
    let mut points = Vec::new();
    let mut before_last = (active.last, active.position);
    let mut next_point_at = active.frames_at;
    if let Some(point) = &start.point {
        next_point_at = point.position + index_interval_bytes;
    }
    let bad = loop {
        match walker.step()? {
            Step::End => break false,
            Step::Bad => break true,
            Step::Frame(frame) => {
                if frame.position >= next_point_at {
                    points.extend_from_slice(&Point::of(&frame.header, frame.position).encode(&active.seed));
                    next_point_at = frame.position + index_interval_bytes;
                }
                if term_history.runs().last().is_none_or(|run| run.first_index < frame.header.index) {
                    term_history.append(frame.header.index, frame.header.term, frame.header.base_offset);
                }
                before_last = (active.last, active.position);
                active.last = frame.header;
                active.position = frame.end_position();
                active.allocated = active.position;
            }
        }
    };
    if mq_types::planted!("tail_entry_dropped_on_open") {
        (active.last, active.position) = before_last;
        term_history.cut(active.last.index.next());
    }
    active.next_point_at = next_point_at;
    Ok((bad, points))
}

/// The bytes that follow the last valid frame of a segment.
pub(crate) struct TailScan {
    pub(crate) all_zeros: bool,
    /// The highest `synced` index in a valid frame there.
    pub(crate) synced: Index,
    /// Whether the first frame there was written as a whole and is corrupt now. A crash does not cause that, and the
    /// frame's records may have been acknowledged.
    pub(crate) is_corrupt: bool,
}

impl Default for TailScan {
    fn default() -> TailScan {
        TailScan { all_zeros: true, synced: Index(0), is_corrupt: false }
    }
}

/// Looks for valid frames of this segment after the last one of the log. If such a frame says that more entries were
/// durable than the log has, entries are missing.
pub(crate) fn scan_tail<F: DiskFile>(
    file: &F,
    seed: &ChecksumSeed,
    from: u64,
    last_index: Index,
) -> io::Result<TailScan> {
    let mut synced = Index(0);
    let all_zeros = scan(
        file,
        seed,
        from,
        |header| {
            let is_short = header.covered_bytes() <= SCAN_PAYLOAD_BYTES_MAX;
            is_short && header.synced > last_index && header.synced < header.index
        },
        |header| synced = synced.max(header.synced),
    )?;
    let is_corrupt = !all_zeros && torn_write::is_written_whole(file, from)?;
    Ok(TailScan { all_zeros, synced, is_corrupt })
}

/// Passes every valid frame after `from` to `found`, at whatever position it begins, if `is_wanted` accepts its
/// header. Returns whether there are only zeros.
pub(crate) fn scan<F: DiskFile>(
    file: &F,
    seed: &ChecksumSeed,
    from: u64,
    is_wanted: impl Fn(&FrameHeader) -> bool,
    mut found: impl FnMut(&FrameHeader),
) -> io::Result<bool> {
    let len = file.len_bytes()?;
    let mut all_zeros = true;
    let mut position = from;
    while position < len {
        // The chunks overlap, so that a header that lies across two of them is found.
        let chunk = file.read_at(position, SCAN_CHUNK_BYTES + HEADER_BYTES)?;
        all_zeros &= chunk.iter().all(|byte| *byte == 0);
        let starts = chunk.len().saturating_sub(HEADER_BYTES - 1).min(SCAN_CHUNK_BYTES);
        for at in 0..starts {
            if chunk[at + MAGIC_AT..at + MAGIC_AT + 2] != MAGIC {
                continue;
            }
            let bytes = chunk[at..at + HEADER_BYTES].try_into().expect("a header's bytes");
            if FrameHeader::decode(bytes).filter(&is_wanted).is_none() {
                continue;
            }
            let mut walker = Walker::new(file.clone(), seed.clone(), position + at as u64, len, None);
            if let Step::Frame(frame) = walker.step()? {
                found(&frame.header);
            }
        }
        position += SCAN_CHUNK_BYTES as u64;
    }
    Ok(all_zeros)
}
