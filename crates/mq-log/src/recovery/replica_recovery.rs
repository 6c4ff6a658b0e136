//! Recovery of one replica: steps 3 to 7 of the list in `recovery`.

use crate::disk::{DirEntry, Disk};
use crate::format::frame::FrameHeader;
use crate::format::paths::{self, ReplicaFile};
use crate::format::salts::Salts;
use crate::format::snapshot;
use crate::format::state_record::{ReplicaState, SyncedIndex};
use crate::log::Log;
use crate::log::closed_log::LogSlot;
use crate::log::segment::{self, Segment};
use crate::read::durable_log::DurableLog;
use crate::read::producer_replay;
use crate::read::walk::Step;
use crate::recovery::log_recovery::{self, FoundLog};
use crate::recovery::replica_tail::{Tail, header_at};
use crate::recovery::state_recovery::{Purpose, Recorded};
use crate::recovery::{OpenError, io_failed, lost_tail};
use crate::repair::cut::CutPoint;
use crate::shard_store::severity;
use crate::write::sync_plan::SyncPlan;
use crate::write::write_plan::NewSegment;
use crate::{Options, quarantine};
use mq_types::persist::{
    LostReason, ProducerReplay, RecoveredEntry, RecoveredReplica, ReplicaHealth, Snapshot, TrimPoint, Vote,
};
use mq_types::{Index, Offset, SegmentNumber, Term, TermHistory};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

/// A replica after recovery steps 3 to 7, before the new state logs are written.
pub(crate) struct ReopenedReplica<D: Disk> {
    pub(crate) state: ReplicaState,
    /// What the engine learns of the replica; `None` if the replica is deleted.
    pub(crate) for_engine: Option<RecoveredReplica>,
    /// A deleted replica counts as lost here.
    pub(crate) log: LogSlot<D>,
    pub(crate) durable_log: Arc<RwLock<DurableLog<D::File>>>,
    /// The files that the record does not list. Those of a lost replica are left out: they stay, for somebody to examine.
    pub(crate) unlisted_files: Vec<DirEntry>,
    /// What the old state logs have said.
    recorded: Recorded,
}

impl<D: Disk> ReopenedReplica<D> {
    /// A deleted replica, whose directory may still exist.
    pub(crate) fn deleted(state: ReplicaState) -> ReopenedReplica<D> {
        let durable_log = DurableLog { is_deleted: true, ..DurableLog::new(state.start, Vec::new()) };
        let durable_log = Arc::new(RwLock::new(durable_log));
        ReopenedReplica {
            state,
            for_engine: None,
            log: LogSlot::Lost,
            durable_log,
            unlisted_files: Vec::new(),
            recorded: Recorded::default(),
        }
    }

    /// The synced index for the new state logs. A lost replica keeps the one that was found, which tells how much is
    /// missing.
    pub(crate) fn synced_index(&self) -> Option<SyncedIndex> {
        let (segment, index, commit) = match self.log.synced() {
            Some(synced) => synced,
            None => (self.state.segments.last()?.number, self.recorded.synced?, self.recorded.commit),
        };
        Some(SyncedIndex { quorum: self.state.quorum, replica: self.state.replica, segment, index, commit })
    }
}

/// Those of a directory's files that a record does not list.
fn unlisted(files: &[DirEntry], state: &ReplicaState) -> Vec<DirEntry> {
    let segments = state.segments.iter().flat_map(|segment| {
        let (first_index, number) = (segment.first_index, segment.number);
        [ReplicaFile::Segment { first_index, number }, ReplicaFile::Index { first_index, number }]
    });
    let snapshot = state.snapshot_index.map(|index| ReplicaFile::Snapshot { index });
    let listed = BTreeSet::from_iter(segments.chain(snapshot).map(ReplicaFile::name));
    files.iter().filter(|file| !file.is_dir && !listed.contains(&file.name)).cloned().collect()
}

/// The end of the readable part of a log: the last entry, the commit index, and the terms up to there.
struct ReadableEnd {
    last: FrameHeader,
    commit: Index,
    term_history: TermHistory,
}

/// A replica as it was found on the disk. So far nothing on the disk was changed, except perhaps its
/// sparse index.
pub(crate) struct FoundReplica<F: crate::DiskFile> {
    /// The replica's record, with the health and the term that follow from the log.
    pub(crate) state: ReplicaState,
    pub(super) found_log: FoundLog<F>,
    pub(crate) snapshot: Option<Snapshot>,
    /// The readable segments, which join without a gap from the log's start.
    pub(crate) segments: Vec<Arc<Segment<F>>>,
    readable_end: Option<ReadableEnd>,
    pub(crate) tail: Tail,
    /// The stored term of an uncertain tail, if the log has lost nothing since.
    pub(super) unchanged_tail_term: Option<Term>,
    high_watermark: Offset,
}

impl<F: crate::DiskFile> FoundReplica<F> {
    /// The replica as the engine would get it, but without the batches that rebuild a partition's producers.
    pub(crate) fn describe(self) -> RecoveredReplica {
        let FoundReplica { state, snapshot, segments, readable_end, tail, high_watermark, .. } = self;
        let replay =
            ProducerReplay { has_corrupt_frame: tail.lacks_committed_entry, ..ProducerReplay::default() };
        let durable_log = RwLock::new(DurableLog::new(state.start, segments));
        describe_for_engine(
            &state,
            readable_end,
            high_watermark,
            snapshot,
            replay,
            tail.entries,
            &durable_log,
        )
    }

    /// The commit index, its term, and the high watermark; `None`: the replica is lost.
    pub(crate) fn committed(&self) -> Option<(Index, Term, Offset)> {
        let end = self.readable_end.as_ref().filter(|_| self.found_log.lost.is_none())?;
        Some((end.commit, end.term_history.term(end.commit)?, self.high_watermark))
    }
}

/// Recovery steps 3 to 6: reads the replica's log and snapshot, and decides on its health.
pub(crate) fn examine<D: Disk>(
    disk: &D,
    mut state: ReplicaState,
    recorded: Recorded,
    options: &Options,
    purpose: Purpose,
) -> Result<FoundReplica<D::File>, OpenError> {
    let dir = paths::replica_dir(state.quorum, state.replica);
    let mut found_log = log_recovery::find(disk, &state, recorded, options, purpose)?;
    let snapshot = match state.snapshot_index {
        Some(index) => read_snapshot(disk, &dir, &state, index)?,
        None => None,
    };
    let segments = readable_segments::<D>(&found_log, &state);
    let mut readable_end = readable_end(disk, &dir, &found_log, &segments, &state)?;
    if let Some(end) = &mut readable_end {
        end.commit = end.commit.max(recorded.commit.min(end.last.index));
    }
    // The controller and the coordinators need the snapshot and every entry after it for their state. Without a state
    // they can still vote, until another voter has refilled it.
    let may_lack_state = state.has_other_voters()
        && found_log.lost.is_none()
        && !matches!(state.health, ReplicaHealth::Lost(_));
    let (mut tail, mut high_watermark) = (Tail::default(), state.start.base_offset);
    if let Some(end) = &readable_end {
        let replayed = snapshot.as_ref().filter(|_| !state.quorum.is_partition());
        let from = replayed.map_or(end.commit, |snapshot| snapshot.index);
        tail = Tail::read(disk, &dir, &state, &segments, from)?;
        if tail.is_cut_short && from < end.commit && may_lack_state {
            tail = tail.or_after_commit(Tail::read(disk, &dir, &state, &segments, end.commit)?);
        }
        high_watermark = find_high_watermark(disk, &dir, &state, &segments, end, &tail)?;
    }
    enter_last_term(&mut state, readable_end.as_ref());
    if tail.is_cut_short
        || readable_end.as_ref().is_none_or(|readable_end| readable_end.commit > readable_end.last.index)
    {
        found_log.lost.get_or_insert(LostReason::CorruptEnd);
    }
    let unchanged_tail_term = state.lost_tail_term.filter(|_| found_log.lost.is_none());
    if unchanged_tail_term.is_some() {
        found_log.lost = Some(LostReason::CorruptEnd);
    }
    let lacks_snapshot = snapshot.is_none() && state.snapshot_index.is_some() && !state.quorum.is_partition();
    if lacks_snapshot && !may_lack_state {
        found_log.lost.get_or_insert(LostReason::BadSnapshot);
    }
    if mq_types::planted!("lost_state_not_persisted")
        && state.health == ReplicaHealth::Lost(LostReason::CorruptEnd)
        && !tail.is_cut_short
    {
        (state.health, found_log.lost) = (ReplicaHealth::Sound, None);
    }
    let health = match found_log.lost {
        Some(reason) => ReplicaHealth::Lost(reason),
        None if found_log.is_damaged || tail.has_corrupt_frame || lacks_snapshot => ReplicaHealth::Damaged,
        None => ReplicaHealth::Sound,
    };
    if severity(health) > severity(state.health) {
        state.health = health;
    }
    Ok(FoundReplica {
        state,
        found_log,
        snapshot,
        segments,
        readable_end,
        tail,
        unchanged_tail_term,
        high_watermark,
    })
}

/// An entry of a term proves that the replica has entered the term. If no frame can be read, the log's start gives the term.
fn enter_last_term(state: &mut ReplicaState, readable_end: Option<&ReadableEnd>) {
    let entered = readable_end.map_or(state.start.prev_term, |end| end.term_history.last_term());
    if entered > state.vote.term {
        state.vote = Vote { term: entered, voted_for: None };
    }
    state.lost_tail_term.take_if(|lost| entered > *lost);
}

/// The offset after the last record that is known to be committed.
fn find_high_watermark<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    segments: &[Arc<Segment<D::File>>],
    end: &ReadableEnd,
    tail: &Tail,
) -> Result<Offset, OpenError> {
    let high_watermark = match tail.entries.iter().find(|entry| entry.meta.index > end.commit) {
        Some(next) => next.meta.base_offset,
        None if end.commit >= end.last.index => end.last.end_offset(),
        // A frame after the commit index is corrupt, so the replica is lost.
        None => {
            header_at(disk, dir, segments, end.commit)?.map_or(Offset(0), |committed| committed.end_offset())
        }
    };
    Ok(high_watermark.max(state.start.base_offset).min(end.last.end_offset()))
}

/// Recovers one replica (steps 3 to 7). If the replica is lost and `approved_cut` is the last index that a cut would
/// keep, the log is cut there and recovered again.
pub(crate) fn recover<D: Disk>(
    disk: &D,
    state: ReplicaState,
    recorded: Recorded,
    salts: &mut Salts,
    options: &Options,
    approved_cut: Option<Index>,
    purpose: Purpose,
) -> Result<ReopenedReplica<D>, OpenError> {
    let before = state.clone();
    let dir = paths::replica_dir(state.quorum, state.replica);
    let mut examined = examine(disk, state, recorded, options, purpose)?;
    examined.state.lost_tail_term = None; // such a replica is lost, unless it is kept again below
    if let (ReplicaHealth::Lost(_), Some(last_index)) = (examined.state.health, approved_cut) {
        let cut = CutPoint::find(disk, &dir, &examined)?;
        if cut.last_index() == last_index {
            let state = cut.apply(disk, &dir, recorded.synced, &examined, salts, options)?;
            return recover(disk, state, Recorded::default(), salts, options, None, Purpose::Recovery);
        }
    }
    if options.fetches_lost_tails {
        lost_tail::keep_log(&mut examined, before.health);
    }
    let cut = CutPoint::of_survivor(disk, &examined);

    let mut producer_replay = ProducerReplay {
        has_corrupt_frame: examined.tail.lacks_committed_entry,
        ..ProducerReplay::default()
    };
    let FoundReplica { mut state, found_log, snapshot, segments, readable_end, tail, high_watermark, .. } =
        examined;
    let (log, unlisted_files) = match state.health {
        ReplicaHealth::Sound | ReplicaHealth::Damaged => {
            note_missing_snapshot(disk, &dir, &state, &found_log.files)?;
            // A corrupt snapshot is dropped, unless nothing else would tell the next recovery that there was one.
            let snapshot_index = snapshot.as_ref().map(|snapshot| snapshot.index);
            let has_lost_snapshot =
                snapshot_index != state.snapshot_index && is_trimmed_without_records(&state);
            state.snapshot_index.take_if(|_| snapshot.is_none() && !has_lost_snapshot);
            if let Some(end) = readable_end.as_ref().filter(|_| state.quorum.is_partition()) {
                producer_replay = producer_replay::read(disk, &dir, &segments, snapshot_index, end.commit)?;
                producer_replay.has_lost_snapshot = has_lost_snapshot;
            }
            let files = found_log.files.clone();
            let log = reopen_log(disk, &files, found_log, &mut state, readable_end.as_ref(), salts, options)?;
            (LogSlot::Open(Box::new(log)), unlisted(&files, &state))
        }
        ReplicaHealth::Lost(_) | ReplicaHealth::Deleted => (LogSlot::Lost, Vec::new()),
    };
    let durable_log = match log.open() {
        Some(log) => log.durable_log.clone(),
        None => Arc::new(RwLock::new(DurableLog::new(state.start, segments))),
    };
    if state != before {
        state.version += 1;
    }
    let mut for_engine = describe_for_engine(
        &state,
        readable_end,
        high_watermark,
        snapshot,
        producer_replay,
        tail.entries,
        &durable_log,
    );
    if let Some(cut) = cut {
        cut.shorten(&mut for_engine);
    }
    Ok(ReopenedReplica { state, for_engine: Some(for_engine), log, durable_log, unlisted_files, recorded })
}

/// The replica continues without its snapshot, which may be put back later and hold the only copy of its state.
fn note_missing_snapshot<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    files: &[DirEntry],
) -> Result<(), OpenError> {
    let Some(index) = state.snapshot_index else { return Ok(()) };
    let name = ReplicaFile::Snapshot { index }.name();
    if files.iter().any(|file| file.name == name) {
        return Ok(());
    }
    let path = dir.join(name);
    quarantine::note_missing(disk, &path).map_err(io_failed("note the absence of", &path))
}

fn is_trimmed_without_records(ReplicaState { quorum, start, .. }: &ReplicaState) -> bool {
    quorum.is_partition()
        && start.prev_index > TrimPoint::INITIAL.prev_index
        && start.base_offset == Offset(0)
}

/// The segments that join without a gap from the log's start.
fn readable_segments<D: Disk>(
    found_log: &FoundLog<D::File>,
    state: &ReplicaState,
) -> Vec<Arc<Segment<D::File>>> {
    let newest = found_log.newest.as_ref().map(|(_, active)| Arc::new(active.to_segment()));
    let mut next = state.start.prev_index.next();
    let mut segments = Vec::new();
    for segment in found_log.sealed.iter().cloned().chain(newest) {
        if segment.first_index() != next {
            break;
        }
        next = segment.end.last_index.next();
        segments.push(segment);
    }
    segments
}

/// The end of the readable segments; `None`: no segment is readable.
fn readable_end<D: Disk>(
    disk: &D,
    dir: &Path,
    found_log: &FoundLog<D::File>,
    segments: &[Arc<Segment<D::File>>],
    state: &ReplicaState,
) -> Result<Option<ReadableEnd>, OpenError> {
    let Some(end) = segments.last() else { return Ok(None) };
    let floor =
        state.members_index().max(state.start.prev_index).max(state.snapshot_index.unwrap_or(Index(0)));
    let floor = floor.max(state.compacted_index());
    if let Some((header, active)) = &found_log.newest {
        let last = active.last;
        let term_history = found_log.term_history.clone().unwrap_or_else(|| header.term_history.clone());
        if end.number == active.number {
            return Ok(Some(ReadableEnd { last, commit: last.commit.max(floor), term_history }));
        }
        // A segment is missing before the newest one. Only what lies before the gap can be served.
        let (last_before, history_before) = last_good(disk, dir, end)?;
        let mut term_history = term_history;
        if term_history.term(last_before.index) == Some(last_before.term) {
            term_history.cut(last_before.index.next());
        } else {
            term_history = history_before;
        }
        let commit = last.commit.max(floor).min(last_before.index);
        return Ok(Some(ReadableEnd { last: last_before, commit, term_history }));
    }
    let (last, term_history) = last_good(disk, dir, end)?;
    Ok(Some(ReadableEnd { last, commit: last.commit.max(floor).min(last.index), term_history }))
}

/// The last valid frame of a sealed segment before any corrupt one, or the segment header's frame, and the terms up
/// to there.
fn last_good<D: Disk>(
    disk: &D,
    dir: &Path,
    segment: &Segment<D::File>,
) -> Result<(FrameHeader, TermHistory), OpenError> {
    let path = segment.path(dir);
    let mut last = segment.before_first;
    let mut term_history = TermHistory::starting_at(last.index, last.term, last.base_offset);
    let mut walker = segment.walk_from_start(disk, dir).map_err(io_failed("read", &path))?;
    while let Step::Frame(frame) = walker.step().map_err(io_failed("read", &path))? {
        last = frame.header;
        term_history.append(last.first_index(), last.term, last.base_offset);
    }
    Ok((last, term_history))
}

fn read_snapshot<D: Disk>(
    disk: &D,
    dir: &Path,
    state: &ReplicaState,
    index: Index,
) -> Result<Option<Snapshot>, OpenError> {
    let path = dir.join(ReplicaFile::Snapshot { index }.name());
    let file = match disk.open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.map_err(io_failed("open", &path))?,
    };
    snapshot::read(&file, state.quorum, state.replica, index).map_err(io_failed("read", &path))
}

/// Recovery step 7: reopens the log for appending. After a torn end or damage in the newest segment, a new one begins.
fn reopen_log<D: Disk>(
    disk: &D,
    files: &[DirEntry],
    found_log: FoundLog<D::File>,
    state: &mut ReplicaState,
    readable_end: Option<&ReadableEnd>,
    salts: &mut Salts,
    options: &Options,
) -> Result<Log<D>, OpenError> {
    let readable_end = readable_end.expect("a replica without a readable log is lost");
    let (header, active) = found_log.newest.expect("a replica without its newest segment is lost");
    let mut log = Log::with_active(disk.clone(), &header, active, options);
    log.sealed = found_log.sealed;
    log.start = state.start;
    log.term_history = readable_end.term_history.clone();
    log.term_history.trim(state.start.prev_index);
    log.commit = readable_end.commit;
    log.synced = readable_end.last.index;
    log.next_number = next_number(files, log.next_number);
    if found_log.needs_new_segment {
        let dir = &log.dir.clone();
        let new_segment = NewSegment::after_invalid_bytes(SegmentNumber(log.next_number), &log.active.last);
        let first_index = log.active.last.index.next();
        let path = segment::segment_path(dir, first_index, new_segment.number);
        let index_path = segment::index_path(dir, first_index, new_segment.number);
        let file = disk.create(&path).map_err(io_failed("create", &path))?;
        let index_file = disk.create(&index_path).map_err(io_failed("create", &index_path))?;
        let sealed = log
            .roll(&new_segment, (file.clone(), index_file), 0, salts.draw())
            .map_err(io_failed("write", &path))?;
        let mut to_sync = SyncPlan::new();
        to_sync.add_file(path, file);
        to_sync.add_file(sealed.index_path, sealed.index_file);
        to_sync.add_directory(PathBuf::from(dir));
        to_sync.run(disk)?;
    }
    state.segments = log.segment_states();
    log.update_readers(true, false, state.snapshot_index);
    Ok(log)
}

/// A segment number that no file in the directory has, not even one that an interrupted round has left behind.
pub(crate) fn next_number(entries: &[DirEntry], at_least: u64) -> u64 {
    let numbers = entries.iter().filter_map(|entry| match ReplicaFile::parse(&entry.name)? {
        ReplicaFile::Segment { number, .. } | ReplicaFile::Index { number, .. } => Some(number.sequence()),
        ReplicaFile::Snapshot { .. } => None,
    });
    numbers.max().map_or(at_least, |number| at_least.max(number + 1))
}

fn describe_for_engine<F: crate::DiskFile>(
    state: &ReplicaState,
    readable_end: Option<ReadableEnd>,
    high_watermark: Offset,
    snapshot: Option<Snapshot>,
    producer_replay: ProducerReplay,
    tail: Vec<RecoveredEntry>,
    durable_log: &RwLock<DurableLog<F>>,
) -> RecoveredReplica {
    let start = state.start;
    let (last_index, next_offset, last_appended_at_ms, commit, mut term_history) = match readable_end {
        Some(ReadableEnd { last, commit, term_history }) => {
            (last.index, last.end_offset(), last.appended_at_ms, commit.min(last.index), term_history)
        }
        None => {
            let term_history = TermHistory::starting_at(start.prev_index, start.prev_term, start.base_offset);
            (start.prev_index, start.base_offset, start.prev_appended_at_ms, start.prev_index, term_history)
        }
    };
    term_history.trim(start.prev_index);
    assert!(last_index >= start.prev_index && commit >= start.prev_index && commit <= last_index);
    assert!(
        term_history.last_term() <= state.vote.term || state.vote.term == Term(0),
        "the term covers every frame"
    );
    let durable_log = durable_log.read().unwrap_or_else(PoisonError::into_inner);
    RecoveredReplica {
        quorum: state.quorum,
        replica: state.replica,
        vote: state.vote,
        accepted: state.accepted,
        health: state.health,
        lost_tail_term: state.lost_tail_term,
        membership: state.membership.clone(),
        start,
        term_history,
        last_index,
        next_offset,
        last_appended_at_ms,
        commit,
        high_watermark,
        snapshot,
        producer_replay,
        tail,
        compaction: state.compaction,
        segments: durable_log.segments.iter().map(|segment| segment.info()).collect(),
    }
}
