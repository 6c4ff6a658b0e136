//! Recovery of one log: steps 3 to 5 of the list in `recovery`.
//!
//! Finds the segments and the last valid frame, and decides whether the log may end there. Only the sparse index is
//! written to, and an inspection does not write at all.

use crate::Options;
use crate::damage::corrupt_frame;
use crate::disk::{DirEntry, Disk, DiskFile};
use crate::format::frame::{ChecksumSeed, FrameHeader};
use crate::format::paths;
use crate::format::segment_header::SegmentHeader;
use crate::format::sparse_index::{self, POINT_BYTES, Point, Points};
use crate::format::state_record::{ReplicaState, SegmentState};
use crate::log::active_segment::ActiveSegment;
use crate::log::segment::{self, Segment, SegmentEnd};
use crate::read::walk::{Depth, Step, Walker};
use crate::recovery::header_recovery::{self, HeaderSource, ListedSegment, open_listed};
use crate::recovery::state_recovery::{JournalLoss, Purpose, Recorded};
use crate::recovery::torn_end::scan_tail;
use crate::recovery::walk_start::{READ_AHEAD_BYTES, WalkStart, term_history_before, walk_start};
use crate::recovery::{OpenError, io_failed, leftovers};
use mq_types::persist::LostReason;
use mq_types::{Index, TermHistory};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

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
    /// Whether the log must go on in a new segment: the newest one has a torn end, or is damaged. The header of the new
    /// segment then holds the terms that had to be worked out.
    pub(crate) needs_new_segment: bool,
    /// Whether a segment header or a frame is corrupt that has cost no knowledge of an index or a term.
    pub(crate) is_damaged: bool,
    /// Why the replica is lost; `None`: nothing found here makes it so.
    pub(crate) lost: Option<LostReason>,
    /// The contents of the replica's directory.
    pub(crate) files: Vec<DirEntry>,
    /// Whether those files prove that there was a newer state record.
    pub(crate) is_outdated: bool,
}

impl<F: DiskFile> FoundLog<F> {
    /// Whether the log is sound, and has nothing after this entry.
    fn ends_at(&self, index: Option<Index>) -> bool {
        let last_index = self.newest.as_ref().map(|(_, active)| active.last.index);
        self.lost.is_none() && !self.is_damaged && !self.needs_new_segment && last_index == index
    }
}

/// Recovery steps 3 to 5: finds the log that a state record lists.
pub(crate) fn find<D: Disk>(
    disk: &D,
    state: &ReplicaState,
    recorded: Recorded,
    options: &Options,
    purpose: Purpose,
) -> Result<FoundLog<D::File>, OpenError> {
    let found = read_log(disk, state, recorded, options, purpose)?;
    if purpose != Purpose::RecoveryOfSynced || found.ends_at(recorded.synced) {
        return Ok(found);
    }

    // After a failed write, no sync makes the disk agree with the page cache. Only entries up to the synced index are known
    // to be on the disk, so a log with more is read again from there. Very many idle logs are spared that.
    let newest = state.segments.last().expect("a record lists at least one segment");
    let dir = paths::replica_dir(state.quorum, state.replica);
    let path = segment::segment_path(&dir, newest.first_index, newest.number);
    if let Some(file) = header_recovery::open(disk, &path)? {
        file.drop_cached(0..u64::MAX).map_err(io_failed("drop the cache of", &path))?;
    }
    read_log(disk, state, recorded, options, purpose)
}

fn read_log<D: Disk>(
    disk: &D,
    state: &ReplicaState,
    recorded: Recorded,
    options: &Options,
    purpose: Purpose,
) -> Result<FoundLog<D::File>, OpenError> {
    let dir = paths::replica_dir(state.quorum, state.replica);
    let mut found = FoundLog {
        sealed: Vec::new(),
        newest: None,
        term_history: None,
        needs_new_segment: false,
        is_damaged: false,
        lost: None,
        files: Vec::new(),
        is_outdated: false,
    };
    let synced = if purpose == Purpose::Recovery { disk.sync_dir(&dir) } else { Ok(()) };
    found.files = match synced.and_then(|()| disk.list(&dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            found.lost = Some(LostReason::MissingSegment);
            return Ok(found);
        }
        other => other.map_err(io_failed("open", &dir))?,
    };
    found.is_outdated = leftovers::has_newer_segment(disk, &dir, &found.files, state)?;

    let (newest, sealed) = state.segments.split_last().expect("a record lists at least one segment");
    for listed in sealed {
        let Some((segment, source)) = find_sealed(disk, &dir, state, listed)? else {
            found.lost = Some(LostReason::MissingSegment);
            break;
        };
        found.sealed.push(Arc::new(segment));
        found.is_damaged |= source != HeaderSource::Stored;
    }
    let Some(opened) = open_listed(disk, &dir, state, newest, purpose)? else {
        found.lost = Some(LostReason::MissingSegment);
        return Ok(found);
    };
    if opened.source != HeaderSource::Stored {
        found.is_damaged = true;
        found.needs_new_segment = true;
    }
    // What has destroyed the header may have zeroed the first frame too, which then must not pass for a torn write.
    let synced = recorded.synced.max((opened.source == HeaderSource::Rebuilt).then_some(newest.first_index));
    let recorded = Recorded { synced, ..recorded };
    let (header, active) = open_newest(disk, &dir, opened, purpose)?;
    find_end(&mut found, header, active, state, recorded, options, purpose)
        .map_err(io_failed("read", &segment::segment_path(&dir, newest.first_index, newest.number)))?;
    Ok(found)
}

/// A sealed segment, and where its header comes from.
type SealedSegment<F> = (Segment<F>, HeaderSource);

fn find_sealed<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    listed: &SegmentState,
) -> Result<Option<SealedSegment<D::File>>, OpenError> {
    let Some(ListedSegment { file, header, source, frames_at }) =
        open_listed(disk, dir, state, listed, Purpose::Inspection)?
    else {
        return Ok(None);
    };
    let end: SegmentEnd = listed.end.expect("a record gives the end of every sealed segment");
    let path = segment::segment_path(dir, listed.first_index, listed.number);
    if file.len_bytes().map_err(io_failed("read", &path))? < end.position {
        return Ok(None);
    }
    let segment = Segment {
        number: listed.number,
        before_first: header.frame_header(),
        frames_at,
        salt: header.salt,
        seed: ChecksumSeed::of_salt(&header.salt),
        end,
        file: None,
        unwritten: None,
        replay_file: Default::default(),
        points: Points::Sealed(Arc::new(OnceLock::new())),
    };
    Ok(Some((segment, source)))
}

fn open_newest<D: Disk>(
    disk: &D,
    dir: &Path,
    opened: ListedSegment<D::File>,
    purpose: Purpose,
) -> Result<NewestSegment<D::File>, OpenError> {
    let ListedSegment { file, header, frames_at, .. } = opened;
    let index_path: PathBuf = segment::index_path(dir, header.prev_index.next(), header.number);
    let index_file = match (disk.open(&index_path), purpose) {
        (Err(error), Purpose::Recovery | Purpose::RecoveryOfSynced)
            if error.kind() == io::ErrorKind::NotFound =>
        {
            disk.create(&index_path)
        }
        // An inspection creates no files. It opens the segment's file in place of the missing index. That file has no
        // index header, so no points are read from it.
        (Err(error), Purpose::Inspection) if error.kind() == io::ErrorKind::NotFound => Ok(file.clone()),
        (other, _) => other,
    };
    let index_file = index_file.map_err(io_failed("open", &index_path))?;
    let mut active = ActiveSegment::from_header(file, index_file, &header);
    // A rebuilt header may have another size than the one in the file.
    active.frames_at = frames_at;
    active.position = frames_at;
    Ok((header, active))
}

/// Recovery steps 4 and 5: finds the last frame of the newest segment, and decides whether the log may end there.
fn find_end<F: DiskFile>(
    found: &mut FoundLog<F>,
    header: SegmentHeader,
    mut active: ActiveSegment<F>,
    state: &ReplicaState,
    recorded: Recorded,
    options: &Options,
    purpose: Purpose,
) -> io::Result<()> {
    let len = active.file.len_bytes()?;
    let mut start = walk_start(&active, recorded.synced.unwrap_or(Index(0)).max(header.prev_index), len)?;
    let term_history = term_history_before(&active, &header, &start)?
        .filter(|_| recorded.journal_loss == JournalLoss::Nothing);
    if term_history.is_none() {
        // A frame before the index point is corrupt and a term may begin there, or the journal has lost frames. Walk from
        // the segment's first frame instead.
        start = WalkStart { points: 0, point: None, synced_index: start.synced_index };
    }
    let truncates = mq_types::planted!("truncate_on_corruption");
    let mut walk = EndWalk {
        term_history: term_history.unwrap_or_else(|| header.term_history.clone()),
        durable: start
            .synced_index
            .max(state.members_index())
            .max(state.snapshot_index.unwrap_or(Index(0)))
            .max(state.start.prev_index),
        // No peer can refill the log of a sole member. As a lost one, `repair` can cut it.
        may_have_holes: !state.is_sole_member() && !truncates,
        has_holes: false,
        points: Vec::new(),
    };
    let ending = walk.run(&mut active, start.point.as_ref(), options.index_interval_bytes)?;
    active.first_appended_at_ms = first_append_time(&active)?;
    active.points = start.points;
    if purpose != Purpose::Inspection {
        rewrite_index(&mut active, &walk.points)?;
    }
    found.is_damaged |= walk.has_holes;
    found.needs_new_segment |= walk.has_holes || ending != Ending::Clean;
    if (ending == Ending::Corrupt || walk.durable > active.last.index) && !truncates {
        found.lost.get_or_insert(LostReason::CorruptEnd);
    }
    if recorded.journal_loss == JournalLoss::UncertainEnd || found.is_outdated {
        found.lost.get_or_insert(LostReason::CorruptEnd);
    }
    found.term_history = Some(walk.term_history);
    found.newest = Some((header, active));
    Ok(())
}

/// The first append time of the segment, which is nearly always that of its first frame.
fn first_append_time<F: DiskFile>(active: &ActiveSegment<F>) -> io::Result<Option<i64>> {
    let (file, seed) = (active.file.clone(), active.seed.clone());
    let mut walker = Walker::new(file, seed, active.frames_at, active.position, Some(active.before_first));
    loop {
        match walker.step()? {
            Step::Frame(frame) if frame.header.time_ms().is_some() => return Ok(frame.header.time_ms()),
            Step::Frame(_) => {}
            Step::End => return Ok(None),
            Step::Bad => match walker.next_valid_frame(active.position)? {
                Some(next) => walker.skip_to(next.position),
                None => return Ok(active.last.time_ms()),
            },
        }
    }
}

/// Replaces the index points after the first `active.points` by these encoded ones.
fn rewrite_index<F: DiskFile>(active: &mut ActiveSegment<F>, points: &[u8]) -> io::Result<()> {
    // Most indexes are right as they are, and a changed file costs a sync when its descriptor is needed.
    let len = sparse_index::point_position(active.points);
    if active.index_file.len_bytes()? != len {
        active.index_file.set_len(len)?;
    }
    if active.points == 0 {
        active.index_file.write_at(0, &mut [io::IoSlice::new(&sparse_index::encode_header(&active.salt))])?;
    }
    if !points.is_empty() {
        sparse_index::write_points(&active.index_file, active.points, points)?;
        active.points += (points.len() / POINT_BYTES) as u64;
    }
    Ok(())
}

/// What follows the last frame of the newest segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// Nothing, or zeros.
    Clean,
    /// A write that a crash has torn.
    Torn,
    /// Frames that may have been acknowledged, and whose indexes or terms are not certain.
    Corrupt,
}

/// The walk to the last frame of the newest segment.
struct EndWalk {
    term_history: TermHistory,
    /// The highest index known to have been durable.
    durable: Index,
    /// Whether the walk goes on after corrupt frames whose indexes and terms are certain.
    may_have_holes: bool,
    has_holes: bool,
    /// The encoded index points for the frames on the way.
    points: Vec<u8>,
}

impl EndWalk {
    /// Moves the end of `active` to the last frame. Begins at this index point, or at the segment's first frame.
    fn run<F: DiskFile>(
        &mut self,
        active: &mut ActiveSegment<F>,
        from: Option<&Point>,
        index_interval_bytes: u64,
    ) -> io::Result<Ending> {
        let (file, seed, len) = (active.file.clone(), active.seed.clone(), active.file.len_bytes()?);
        // Records are checked on the whole walk, so that the result does not depend on the index point at which it
        // begins.
        let walk_from = |position: u64, previous: Option<FrameHeader>| {
            Walker::new(file.clone(), seed.clone(), position, len, previous)
                .with_depth(Depth::Whole, READ_AHEAD_BYTES)
        };
        let mut walker = match from {
            Some(point) => walk_from(point.position, None),
            None => walk_from(active.frames_at, Some(active.before_first)),
        };
        active.next_point_at = from.map_or(active.frames_at, |point| point.position + index_interval_bytes);
        let ending = loop {
            let (last, end_position) = match walker.step()? {
                Step::End => break Ending::Clean,
                Step::Frame(frame) => {
                    if frame.position >= active.next_point_at {
                        self.points
                            .extend_from_slice(&Point::of(&frame.header, frame.position).encode(&seed));
                        active.next_point_at = frame.position + index_interval_bytes;
                    }
                    if self.term_history.runs().last().is_none_or(|run| run.first_index < frame.header.index)
                    {
                        self.term_history.append(
                            frame.header.index,
                            frame.header.term,
                            frame.header.base_offset,
                        );
                    }
                    (frame.header, frame.end_position())
                }
                Step::Bad => {
                    let ending = self.judge(active)?;
                    if ending != Ending::Corrupt || !self.may_have_holes {
                        break ending;
                    }
                    let Some(hole) = corrupt_frame::find_hole(active, self.durable)? else { break ending };
                    self.has_holes = true;
                    self.term_history.append(
                        active.last.index.next(),
                        hole.last.term,
                        active.last.end_offset(),
                    );
                    // The next frame gets an index point, so that reads need not search for it.
                    active.next_point_at = hole.end_position;
                    walker = walk_from(hole.end_position, Some(hole.last));
                    (hole.last, hole.end_position)
                }
            };
            active.last = last;
            active.position = end_position;
            active.allocated = end_position;
        };
        Ok(ending)
    }

    /// Judges the invalid bytes at the present end of `active`.
    fn judge<F: DiskFile>(&mut self, active: &ActiveSegment<F>) -> io::Result<Ending> {
        let last_index = active.last.index;
        // The scan at an earlier hole has seen all later frames.
        if self.has_holes && self.durable > last_index {
            return Ok(Ending::Corrupt);
        }
        let tail = scan_tail(&active.file, &active.seed, active.position, last_index)?;
        self.durable = self.durable.max(tail.synced);
        Ok(if self.durable > last_index || tail.is_corrupt {
            Ending::Corrupt
        } else if tail.all_zeros {
            Ending::Clean
        } else {
            Ending::Torn
        })
    }
}
