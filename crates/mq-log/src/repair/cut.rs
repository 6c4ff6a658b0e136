//! The cut of a lost log: where the trustworthy part ends, what is known of the rest, and the new segment that
//! continues the log.
//!
//! A cut changes no existing file. A new segment, with a number and a salt never used before, begins after the last
//! good frame. The cut takes effect when a state record lists that segment.

use super::LossReport;
use crate::Options;
use crate::disk::{Disk, DiskFile};
use crate::format::frame::{ChecksumSeed, FrameHeader};
use crate::format::paths::{self, ReplicaFile};
use crate::format::salts::Salts;
use crate::format::segment_header::SegmentHeader;
use crate::format::state_record::{ReplicaState, SegmentState};
use crate::log::Log;
use crate::log::active_segment::ActiveSegment;
use crate::log::segment::{self, Segment, SegmentEnd};
use crate::read::walk::{Depth, Step, Walker};
use crate::recovery::header_recovery::{HeaderSource, ListedSegment, open_listed};
use crate::recovery::replica_recovery::{FoundReplica, next_number};
use crate::recovery::state_recovery::Purpose;
use crate::recovery::torn_end::scan;
use crate::recovery::torn_write;
use crate::recovery::{OpenError, io_failed, make_directory, sync};
use crate::write::sync_plan::SyncPlan;
use crate::write::write_plan::PrevEntry;
use mq_types::persist::{RecoveredReplica, ReplicaHealth, TrimPoint, Vote};
use mq_types::{Index, Offset, QuorumId, SegmentNumber, Term, TermHistory};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const READ_AHEAD_BYTES: usize = 1 << 20;

/// Where a log is cut: after the last frame that is connected to the log's start without a gap.
pub(crate) struct CutPoint<F: DiskFile> {
    /// The segments that the log keeps, all sealed, oldest first.
    kept: Vec<Arc<Segment<F>>>,
    start: TrimPoint,
    previous: PrevEntry,
    term_history: TermHistory,
    commit: Index,
    /// The file that holds the first damage, and its position there.
    pub(crate) file: PathBuf,
    pub(crate) position: u64,
}

impl<F: DiskFile> CutPoint<F> {
    /// Finds where to cut. Every byte of the last connected segment is verified, but nothing in the segments before
    /// it: damage there makes only single frames unreadable and is no reason to cut.
    pub(crate) fn find<D: Disk<File = F>>(
        disk: &D,
        dir: &Path,
        examined: &FoundReplica<F>,
    ) -> Result<CutPoint<F>, OpenError> {
        let state = &examined.state;
        let mut segments = examined.segments.as_slice();
        if let Some(snapshot) = examined.snapshot.as_ref().filter(|_| state.quorum.is_coordinator()) {
            // A coordinator needs every entry after its snapshot, so the first corrupt one ends its log.
            let unreadable =
                examined.tail.entries.last().map_or(snapshot.index, |entry| entry.meta.index).next();
            segments = &segments[..segments.partition_point(|segment| segment.first_index() <= unreadable)];
        }
        let Some((at, ListedSegment { file, header, .. })) = last_with_terms(disk, dir, state, segments)?
        else {
            return Ok(CutPoint::keep_nothing(dir, state));
        };
        let (last, before) = (&segments[at], &segments[..at]);
        let path = last.path(dir);
        let mut walker =
            Walker::new(file, last.seed.clone(), last.frames_at, last.end.position, Some(last.before_first))
                .with_depth(Depth::Whole, READ_AHEAD_BYTES);
        let (mut last_frame, mut first_appended_at_ms, mut term_history) =
            (last.before_first, None, header.term_history);
        while let Step::Frame(frame) = walker.step().map_err(io_failed("read", &path))? {
            last_frame = frame.header;
            first_appended_at_ms = first_appended_at_ms.or(last_frame.time_ms());
            term_history.append(last_frame.first_index(), last_frame.term, last_frame.base_offset);
        }
        let previous = PrevEntry {
            index: last_frame.index,
            term: last_frame.term,
            end_offset: last_frame.end_offset(),
            appended_at_ms: last_frame.appended_at_ms,
        };
        let position = walker.position();
        let mut kept = before.to_vec();
        if last_frame.index >= last.first_index() {
            kept.push(Arc::new(last.sealed(SegmentEnd {
                position,
                last_index: last_frame.index,
                end_offset: last_frame.end_offset(),
                first_appended_at_ms,
                last_appended_at_ms: Some(last_frame.appended_at_ms),
            })));
        }
        term_history.trim(state.start.prev_index);
        let mut cut = CutPoint {
            kept,
            start: state.start,
            previous,
            term_history,
            commit: last_frame.commit,
            file: path,
            position,
        };
        // The last connected segment is intact to its end, so the damage is in the next one.
        let next = state.segments.iter().find(|listed| listed.first_index == last_frame.index.next());
        if let Some(listed) = next.filter(|listed| listed.number != last.number) {
            cut.file = segment::segment_path(dir, listed.first_index, listed.number);
            cut.position = 0;
        }
        cut.stay_above_log_start();
        Ok(cut)
    }

    /// The cut that a lost replica would need if it were chosen over its peers. `None`: no such choice can arise.
    pub(crate) fn of_survivor<D: Disk<File = F>>(
        disk: &D,
        examined: &FoundReplica<F>,
    ) -> Option<CutPoint<F>> {
        let state = &examined.state;
        let is_lost = matches!(state.health, ReplicaHealth::Lost(_));
        if !is_lost || !state.has_other_voters() || state.quorum == QuorumId::CONTROLLER {
            return None;
        }
        let dir = paths::replica_dir(state.quorum, state.replica);
        // An unreadable block would fail the repair, but must not prevent the start that replaces this replica.
        Some(CutPoint::find(disk, &dir, examined).unwrap_or_else(|_| CutPoint::keep_nothing(&dir, state)))
    }

    /// Leaves out of a replica's description what the cut would not keep. Recovery passes corrupt frames, and a cut does not.
    pub(crate) fn shorten(self, found: &mut RecoveredReplica) {
        let last = self.previous;
        if last.index >= found.last_index {
            return;
        }
        found.last_index = last.index;
        found.next_offset = last.end_offset;
        found.last_appended_at_ms = last.appended_at_ms;
        found.term_history = self.term_history;
        found.commit = found.commit.min(last.index);
        found.high_watermark = found.high_watermark.min(last.end_offset);
        found.tail.retain(|entry| entry.meta.index <= last.index);
    }

    /// The cut of a log of which nothing can be kept.
    fn keep_nothing(dir: &Path, state: &ReplicaState) -> CutPoint<F> {
        let start = state.start;
        let first = state.segments.first().expect("a record lists at least one segment");
        let mut cut = CutPoint {
            kept: Vec::new(),
            start,
            previous: PrevEntry {
                index: start.prev_index,
                term: start.prev_term,
                end_offset: start.base_offset,
                appended_at_ms: start.prev_appended_at_ms,
            },
            term_history: TermHistory::starting_at(start.prev_index, start.prev_term, start.base_offset),
            commit: start.prev_index,
            file: segment::segment_path(dir, first.first_index, first.number),
            position: 0,
        };
        cut.stay_above_log_start();
        cut
    }

    /// Deleted records must not become readable again: if everything that is left lies below the log start, the
    /// repaired log begins at the log start, without entries.
    fn stay_above_log_start(&mut self) {
        if self.previous.end_offset >= self.start.log_start {
            return;
        }
        self.previous.end_offset = self.start.log_start;
        self.kept.clear();
        self.start = TrimPoint {
            prev_index: self.previous.index,
            prev_term: self.previous.term,
            prev_appended_at_ms: self.previous.appended_at_ms,
            base_offset: self.start.log_start,
            log_start: self.start.log_start,
        };
        self.term_history =
            TermHistory::starting_at(self.start.prev_index, self.start.prev_term, self.start.base_offset);
    }

    /// The last index that the log keeps.
    pub(crate) fn last_index(&self) -> Index {
        self.previous.index
    }

    /// The offset of the next record after the cut.
    pub(crate) fn next_offset(&self) -> Offset {
        self.previous.end_offset
    }

    /// The listed files that the log no longer needs after the cut.
    pub(crate) fn files_to_quarantine<D: Disk>(
        &self,
        disk: &D,
        dir: &Path,
        state: &ReplicaState,
    ) -> Result<Vec<PathBuf>, OpenError> {
        let is_kept = |number| self.kept.iter().any(|segment| segment.number == number);
        let entries = disk.list(dir).map_err(io_failed("list", dir))?;
        let is_there = |name: &String| entries.iter().any(|entry| entry.name == *name);
        let segments = state.segments.iter().filter(|listed| !is_kept(listed.number)).flat_map(|listed| {
            let (first_index, number) = (listed.first_index, listed.number);
            [ReplicaFile::Segment { first_index, number }, ReplicaFile::Index { first_index, number }]
        });
        Ok(segments.map(ReplicaFile::name).filter(is_there).map(|name| dir.join(name)).collect())
    }

    /// Collects what is known of the entries after the cut: from the state record, from the last index known to be
    /// durable, and from every frame there that verifies.
    pub(crate) fn assess_loss<D: Disk<File = F>>(
        &self,
        disk: &D,
        dir: &Path,
        state: &ReplicaState,
        synced_index: Option<Index>,
    ) -> Result<LossReport, OpenError> {
        let last_index = self.last_index();
        let snapshot_index = state.snapshot_index.unwrap_or(Index(0));
        let synced = synced_index.unwrap_or(Index(0)).max(state.members_index()).max(snapshot_index);
        let mut loss = LossReport {
            last_index: synced,
            end_offset: self.next_offset(),
            commit: state.members_index().max(snapshot_index).max(self.commit),
            synced,
            term: state.vote.term,
        };
        for listed in &state.segments {
            let from = self.kept.iter().find(|segment| segment.number == listed.number);
            if from.is_some_and(|segment| segment.end.last_index < last_index) {
                continue;
            }
            loss.add_segment(listed, last_index);
            let path = segment::segment_path(dir, listed.first_index, listed.number);
            let Some(ListedSegment { file, header, frames_at, .. }) =
                open_listed(disk, dir, state, listed, Purpose::Inspection)?
            else {
                continue;
            };
            let from = from.map_or(frames_at, |segment| segment.end.position);
            // Frames after the end of a sealed segment were given up by an earlier cut. Do not count them.
            let until = listed.end.map_or(Index(u64::MAX), |end| end.last_index);
            let is_cut_off = |header: &FrameHeader| header.index > last_index && header.index <= until;
            if listed.end.is_none()
                && torn_write::is_written_whole(&file, from).map_err(io_failed("read", &path))?
            {
                // The first bad frame was written whole, so it held an entry, even if nothing else proves that.
                loss.last_index = loss.last_index.max(last_index.next());
            }
            scan(&file, &ChecksumSeed::of_salt(&header.salt), from, is_cut_off, |header| {
                loss.add_frame(header);
            })
            .map_err(io_failed("read", &path))?;
        }
        Ok(loss)
    }

    /// Begins the new segment and returns the state record that lists it. Everything that the record lists is durable
    /// by then. The quarantine directory is created first: when the store is opened and finds it, files that the
    /// record no longer lists are moved there and not deleted.
    pub(crate) fn apply<D: Disk<File = F>>(
        self,
        disk: &D,
        dir: &Path,
        synced_index: Option<Index>,
        examined: &FoundReplica<F>,
        salts: &mut Salts,
        options: &Options,
    ) -> Result<ReplicaState, OpenError> {
        let mut state = examined.state.clone();
        let loss = self.assess_loss(disk, dir, &state, synced_index)?;
        let quarantine = paths::quarantine_dir(state.quorum, state.replica);
        make_directory(disk, Path::new(paths::QUARANTINE))?;
        make_directory(disk, &quarantine)?;
        sync(disk, Path::new(paths::QUARANTINE))?;
        sync(disk, Path::new(""))?;
        let newest = state.segments.iter().map(|listed| listed.number.sequence()).max().unwrap_or(0);
        let previous = self.previous;
        let commit = loss.commit.min(previous.index);
        let header = SegmentHeader {
            quorum: state.quorum,
            replica: state.replica,
            number: SegmentNumber(next_number(&disk.list(dir).map_err(io_failed("list", dir))?, newest + 1)),
            salt: salts.draw(),
            prev_index: previous.index,
            prev_term: previous.term,
            base_offset: previous.end_offset,
            commit: commit.max(self.start.prev_index),
            synced: previous.index,
            prev_appended_at_ms: previous.appended_at_ms,
            term_history: self.term_history,
        };
        let path = segment::segment_path(dir, previous.index.next(), header.number);
        let index_path = segment::index_path(dir, previous.index.next(), header.number);
        let file = disk.create(&path).map_err(io_failed("create", &path))?;
        let index_file = disk.create(&index_path).map_err(io_failed("create", &index_path))?;
        let active = ActiveSegment::create(file.clone(), index_file.clone(), &header, 0)
            .map_err(io_failed("write", &path))?;
        let mut to_sync = SyncPlan::new();
        to_sync.add_file(path, file);
        to_sync.add_file(index_path, index_file);
        to_sync.add_directory(dir.to_owned());
        to_sync.run(disk).map_err(|error| OpenError::Io {
            action: "sync",
            path: error.path,
            source: error.source,
        })?;

        let mut log = Log::with_active(disk.clone(), &header, active, options);
        log.sealed = self.kept;
        state.segments = log.segment_states();
        state.start = self.start;
        // New records will get offsets that were cut off, and must not count as compacted.
        state.compaction = Default::default();
        state.health = ReplicaHealth::Sound;
        state.membership.conf_index = state.membership.conf_index.min(previous.index);
        // The next leader's term must be higher than that of every lost frame.
        if loss.term > state.vote.term {
            state.vote = Vote { term: loss.term, voted_for: None };
        }
        if examined.snapshot.is_none() || state.snapshot_index > Some(previous.index) {
            state.snapshot_index = None;
        }
        state.version += 1;
        Ok(state)
    }
}

impl LossReport {
    fn add_frame(&mut self, header: &FrameHeader) {
        self.last_index = self.last_index.max(header.index);
        self.end_offset = self.end_offset.max(header.end_offset());
        self.commit = self.commit.max(header.commit);
        self.synced = self.synced.max(header.synced);
        self.term = self.term.max(header.term);
    }

    /// A listed segment proves where the segment before it ended, and a sealed one also where it ends itself.
    fn add_segment(&mut self, listed: &SegmentState, last_index: Index) {
        let term: Term = listed.prev_term;
        self.term = self.term.max(term);
        if listed.first_index > last_index.next() {
            self.last_index = self.last_index.max(listed.first_index.previous());
            self.synced = self.synced.max(listed.first_index.previous());
            self.end_offset = self.end_offset.max(listed.base_offset);
        }
        if let Some(end) = listed.end.filter(|end| end.last_index > last_index) {
            self.last_index = self.last_index.max(end.last_index);
            self.synced = self.synced.max(end.last_index);
            self.end_offset = self.end_offset.max(end.end_offset);
        }
    }
}

/// The number of a segment in a list, and its open file.
type NumberedSegment<F> = (usize, ListedSegment<F>);

/// The last of these segments whose header has all terms before it. The new segment's header needs them.
fn last_with_terms<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    segments: &[Arc<Segment<D::File>>],
) -> Result<Option<NumberedSegment<D::File>>, OpenError> {
    for (at, segment) in segments.iter().enumerate().rev() {
        let listed = state.segments.iter().find(|listed| listed.number == segment.number);
        let listed = listed.expect("only listed segments are opened");
        let Some(opened) = open_listed(disk, dir, state, listed, Purpose::Inspection)? else {
            let changed = io::Error::new(
                io::ErrorKind::InvalidData,
                "the segment's header reads differently each time",
            );
            return Err(io_failed("read", &segment.path(dir))(changed));
        };
        if opened.source != HeaderSource::Rebuilt || listed.end.is_none() {
            return Ok(Some((at, opened)));
        }
    }
    Ok(None)
}
