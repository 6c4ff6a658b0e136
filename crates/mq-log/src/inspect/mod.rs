//! Offline inspection of a stopped broker's files. It reads and verifies everything and writes nothing.
//!
//! A torn end, which a crash may leave after the last acknowledged entry, is reported as [`Item::Torn`]. Everything
//! that no crash explains is a [`Finding`].

mod salvage;
mod segment_check;

pub use salvage::{Salvage, Salvaged};

use crate::disk::Disk;
use crate::format::paths::{self, ReplicaFile};
use crate::format::snapshot;
use crate::format::state_record::ReplicaState;
use crate::journal::Redo;
use crate::log::segment::segment_path;
use crate::recovery::state_recovery::{self, FoundState, Purpose};
use crate::recovery::{OpenError, replica_directories};
use mq_types::batch::BatchError;
use mq_types::persist::{Membership, ReplicaHealth, TrimPoint, Vote};
use mq_types::{EntryMeta, Index, Offset, Position, QuorumId, ReplicaId, SegmentNumber, Term};
use segment_check::{Expected, SegmentCheck};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// What an inspection has read, in the order of the files and of the bytes in them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A replica, as the state logs describe it.
    Replica {
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The version of the state record.
        version: u64,
        /// Term and vote.
        vote: Vote,
        /// Whether the controller has accepted the replica.
        accepted: bool,
        /// How far the replica may be trusted.
        health: ReplicaHealth,
        /// Where the replica's log begins.
        start: TrimPoint,
        /// The members of the quorum.
        membership: Membership,
    },
    /// The header of a segment.
    Segment {
        /// The file.
        file: PathBuf,
        /// The quorum.
        quorum: QuorumId,
        /// The replica.
        replica: ReplicaId,
        /// The number of the segment.
        number: SegmentNumber,
        /// The index before the segment's first entry.
        prev_index: Index,
        /// The term of the entry at `prev_index`.
        prev_term: Term,
        /// The offset of the segment's first record, present or future.
        base_offset: Offset,
    },
    /// An entry.
    Entry {
        /// The file.
        file: PathBuf,
        /// The position of the entry's frame.
        position: Position,
        /// The entry's index, term, offsets and time.
        meta: EntryMeta,
        /// The size of the entry's payload in bytes.
        len_bytes: u32,
        /// The commit index known when the entry was written.
        commit: Index,
        /// The last index known to be durable when the entry was written.
        synced: Index,
    },
    /// Successive entries of which compaction has removed all records.
    Gap {
        /// The file.
        file: PathBuf,
        /// The position of the gap's frame.
        position: Position,
        /// The indexes of the entries.
        indexes: Range<Index>,
        /// The offsets that the records had.
        offsets: Range<Offset>,
    },
    /// A torn end, as a crash may leave it. Nothing in it was acknowledged, and the next start cuts it off.
    Torn {
        /// The file.
        file: PathBuf,
        /// The position where the torn end begins.
        position: Position,
        /// The size of the torn end in bytes.
        len_bytes: u64,
    },
    /// A problem.
    Finding(Finding),
}

/// A problem, and where it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} at byte {position}{}{}: {problem}", .file.display(), at("index", .index), at("offset", .offset))]
pub struct Finding {
    /// The file.
    pub file: PathBuf,
    /// The position in the file.
    pub position: Position,
    /// The index of the bad frame, or the one that it should have. `None`: the problem is not in a frame.
    pub index: Option<Index>,
    /// The offset of the first record in the bad frame, or the one that it should have. `None`: the problem is not in
    /// a frame.
    pub offset: Option<Offset>,
    /// The problem.
    pub problem: Problem,
}

fn at(name: &str, number: &Option<impl std::fmt::Display>) -> String {
    number.as_ref().map_or(String::new(), |number| format!(", {name} {number}"))
}

/// What an inspection can find wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// A file does not exist.
    #[error("the file is missing")]
    Missing,
    /// A file could not be read.
    #[error("the disk could not read it ({0})")]
    Unreadable(io::ErrorKind),
    /// A file was written by a newer version of mq.
    #[error("it was written by a newer mq")]
    NewerFormat,
    /// A segment has an older format, and was not checked.
    #[error("it has format 1 and was not read; start mqd on its data directory once, which converts it")]
    OlderFormat,
    /// The segment header does not verify.
    #[error("the segment's header does not verify")]
    BadSegmentHeader,
    /// The segment header belongs to another segment.
    #[error("this is not the segment that belongs here")]
    WrongSegment,
    /// The segment does not continue where the previous one ends.
    #[error("the segment does not continue where the previous one ends")]
    BrokenChain,
    /// No frame begins at this position, or the file ends inside the frame.
    #[error("no frame begins here")]
    NotAFrame,
    /// A frame's checksum does not match.
    #[error("the frame's checksum does not match")]
    FrameChecksum,
    /// A frame does not continue the previous one.
    #[error("the frame does not continue the previous one")]
    OutOfOrder,
    /// A batch's checksum or header does not match.
    #[error("the batch's checksum or header does not match")]
    BatchChecksum,
    /// A batch's records are malformed.
    #[error("the batch's records are damaged: {0}")]
    BadRecords(BatchError),
    /// Entries that were known to be durable are missing.
    #[error("the log ends here although entries up to index {known} were known to be on the disk")]
    EndsEarly {
        /// The last index that was known to be durable.
        known: Index,
    },
    /// The sparse index is damaged. Nothing is lost, since the index is only a cache; reads become slower.
    #[error("the sparse index is damaged here (only a cache, rebuilt when it is needed)")]
    BadIndexPoint,
    /// A snapshot does not verify.
    #[error("the snapshot does not verify")]
    BadSnapshot,
    /// One copy of the state log is damaged. The next start restores it from the good one.
    #[error("this copy of the state is damaged here; the next start heals it from the other copy")]
    BadStateCopy,
    /// Both copies of the state log are damaged at the same place, where no crash has torn them.
    #[error(
        "both copies of the state are damaged here: the next start abandons the replicas that they list, and fails if one \
         may be the only copy of its log"
    )]
    StateUnknown,
    /// A journal is missing, or lacks a block that was durable.
    #[error(
        "the journal is missing or unreadable here, so the logs that used it may lack their newest entries; `mqctl log \
         repair --dry-run` lists them"
    )]
    JournalUnknown,
    /// The replica's files verify, but a broker has found earlier that they are incomplete.
    #[error(
        "this replica is marked as lost, and may lack acknowledged entries; see `mqctl log repair --dry-run`"
    )]
    MarkedLost,
    /// There are replicas, but no complete set of state logs.
    #[error("there is no complete set of state logs: the broker will not start")]
    StateMissing,
    /// The state logs list two replicas of one quorum.
    #[error("the state logs list two replicas of quorum {quorum}: the broker will not start")]
    TwoReplicas {
        /// The quorum.
        quorum: QuorumId,
    },
}

/// Totals of an inspection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of segment files.
    pub segments: u64,
    /// The number of entries.
    pub entries: u64,
    /// The number of records.
    pub records: u64,
    /// The size of all segment headers and frames in bytes.
    pub bytes: u64,
    /// The number of findings.
    pub findings: u64,
}

/// Inspects `path`, relative to the disk's root: a data directory (the empty path), a replica's directory, or a
/// segment. Passes every item to `sink`. Fails only if a directory cannot be listed; bad files are findings.
pub fn inspect<D: Disk>(disk: &D, path: &Path, sink: &mut dyn FnMut(Item)) -> io::Result<Summary> {
    let mut inspection = Inspection { disk, sink, summary: Summary::default() };
    match disk.list(path) {
        Ok(entries) if entries.iter().any(|entry| entry.is_dir && entry.name == paths::QUORUMS) => {
            if !path.as_os_str().is_empty() {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidInput,
                    "a data directory is inspected as the root of its disk",
                ));
            }
            inspection.check_data_directory()?;
        }
        Ok(_) => inspection.check_replica_directory(path)?,
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            SegmentCheck::new(&mut inspection, path, Expected::default()).run();
        }
        Err(error) => return Err(error),
    }
    Ok(inspection.summary)
}

/// As [`inspect`] with the directory of a replica as the root, and with what the journals of its data directory hold for it.
/// `replica_dir` is relative to the disk's root, which is that data directory.
pub fn inspect_replica<D: Disk>(
    disk: &D,
    replica_dir: &Path,
    path: &Path,
    sink: &mut dyn FnMut(Item),
) -> io::Result<Summary> {
    inspect(&Salvage::new(disk).disk.within(replica_dir), path, sink)
}

/// An inspection in progress.
struct Inspection<'a, D: Disk> {
    disk: &'a D,
    sink: &'a mut dyn FnMut(Item),
    summary: Summary,
}

impl<D: Disk> Inspection<'_, D> {
    fn emit(&mut self, item: Item) {
        (self.sink)(item);
    }

    fn report(&mut self, finding: Finding) {
        self.summary.findings += 1;
        self.emit(Item::Finding(finding));
    }

    /// Reports a problem that is not in a frame.
    fn report_file(&mut self, file: &Path, position: u64, problem: Problem) {
        let position = Position(position);
        self.report(Finding { file: file.to_owned(), position, index: None, offset: None, problem });
    }

    fn check_data_directory(&mut self) -> io::Result<()> {
        let present = match replica_directories(self.disk) {
            Ok(present) => present,
            Err(error) => return self.report_open_error(error),
        };
        let mut found = match state_recovery::read(self.disk, present.len(), Purpose::Inspection) {
            Ok(found) => found,
            Err(error) => return self.report_open_error(error),
        };
        let redo = match Redo::read(self.disk, &mut found, Purpose::Inspection) {
            Ok(redo) => redo,
            Err(error) => return self.report_open_error(error),
        };
        let mut explained = BTreeSet::new();
        for damage in &redo.damage {
            self.report_file(&damage.file, damage.position.unwrap_or(0), Problem::JournalUnknown);
            explained.extend(damage.quorums.iter().copied());
        }
        for (file, position) in &found.bad_copies {
            self.report_file(file, *position, Problem::BadStateCopy);
        }
        for (file, position, len_bytes) in found.torn.clone() {
            self.emit(Item::Torn { file, position: Position(position), len_bytes });
        }

        let disk = redo.preview(self.disk);
        let mut replayed = Inspection { disk: &disk, sink: self.sink, summary: self.summary };
        replayed.check_replicas(&found, &explained);
        self.summary = replayed.summary;
        Ok(())
    }

    /// `explained` has the logs for whose loss a finding about a journal accounts.
    fn check_replicas(&mut self, found: &FoundState, explained: &BTreeSet<QuorumId>) {
        for state in found.replicas.values() {
            self.emit(Item::Replica {
                quorum: state.quorum,
                replica: state.replica,
                version: state.version,
                vote: state.vote,
                accepted: state.accepted,
                health: state.health,
                start: state.start,
                membership: state.membership.clone(),
            });
            if state.health == ReplicaHealth::Deleted {
                continue;
            }
            let findings_before = self.summary.findings;
            let last_term = self.check_replica(state, found);

            // The mark of a lost tail stays in the record after an entry of a later term has ended the doubt.
            let lacks_tail = state.lost_tail_term.is_some_and(|lost| last_term <= Some(lost));
            let is_lost = matches!(state.health, ReplicaHealth::Lost(_)) || lacks_tail;
            if is_lost && self.summary.findings == findings_before && !explained.contains(&state.quorum) {
                let newest = state.segments.last().expect("a record lists at least one segment");
                let dir = paths::replica_dir(state.quorum, state.replica);
                self.report_file(
                    &segment_path(&dir, newest.first_index, newest.number),
                    0,
                    Problem::MarkedLost,
                );
            }
        }
    }

    /// Reports as findings what would keep the broker from starting. Disk errors are returned.
    fn report_open_error(&mut self, error: OpenError) -> io::Result<()> {
        match error {
            OpenError::StateUnknown { files, position } => {
                for file in files {
                    self.report_file(&file, position, Problem::StateUnknown);
                }
            }
            OpenError::StateMissing { state, .. } => self.report_file(&state, 0, Problem::StateMissing),
            OpenError::TwoReplicas { quorum, .. } => {
                self.report_file(Path::new(paths::STATE), 0, Problem::TwoReplicas { quorum });
            }
            OpenError::NewerFormat { file, .. } => self.report_file(&file, 0, Problem::NewerFormat),
            OpenError::OlderFormat { file, .. } => self.report_file(&file, 0, Problem::OlderFormat),
            OpenError::Io { source, .. } => return Err(source),
        }
        Ok(())
    }

    /// Inspects the files that a replica's state record lists. Returns the term of the last entry, if that is readable.
    fn check_replica(&mut self, state: &ReplicaState, found: &FoundState) -> Option<Term> {
        let dir = paths::replica_dir(state.quorum, state.replica);
        let mut previous = None;
        for (number, listed) in state.segments.iter().enumerate() {
            let is_newest = number + 1 == state.segments.len();
            let synced_index = found
                .synced_indexes
                .get(&(state.quorum, state.replica, listed.number))
                .and_then(|it| it.synced);
            let known = synced_index
                .unwrap_or(Index(0))
                .max(state.members_index())
                .max(state.snapshot_index.unwrap_or(Index(0)));
            let expected = Expected {
                owner: Some((state.quorum, state.replica)),
                previous,
                end_position: listed.end.map(|end| end.position),
                next_first_index: None,
                known_durable: is_newest.then_some(known),
            };
            let file = ReplicaFile::Segment { first_index: listed.first_index, number: listed.number };
            previous = SegmentCheck::new(self, &dir.join(file.name()), expected).run();
        }
        if let Some(index) = state.snapshot_index {
            self.check_snapshot(&dir, state.quorum, state.replica, index);
        }
        previous.map(|last| last.term)
    }

    fn check_snapshot(&mut self, dir: &Path, quorum: QuorumId, replica: ReplicaId, index: Index) {
        let path = dir.join(ReplicaFile::Snapshot { index }.name());
        let read = self.disk.open(&path).and_then(|file| snapshot::read(&file, quorum, replica, index));
        match read {
            Ok(Some(_)) => {}
            Ok(None) => self.report_file(&path, 0, Problem::BadSnapshot),
            Err(error) => self.report_file(&path, 0, problem_of(&error)),
        }
    }

    /// Inspects a replica's directory without its state record.
    fn check_replica_directory(&mut self, dir: &Path) -> io::Result<()> {
        let files: Vec<_> =
            self.disk.list(dir)?.iter().filter_map(|entry| ReplicaFile::parse(&entry.name)).collect();
        let chain = segment_chain(&files);
        let mut previous = None;
        for (at, (number, first_index)) in chain.iter().enumerate() {
            let next_first_index = chain.get(at + 1).map(|(_, first_index)| *first_index);
            let expected = Expected { previous, next_first_index, ..Expected::default() };
            let file = ReplicaFile::Segment { first_index: *first_index, number: *number };
            previous = SegmentCheck::new(self, &dir.join(file.name()), expected).run();
        }
        let ids = dir.file_name().and_then(|name| name.to_str()).and_then(paths::parse_replica_name);
        for file in files {
            if let (ReplicaFile::Snapshot { index }, Some((quorum, replica))) = (file, ids) {
                self.check_snapshot(dir, quorum, replica, index);
            }
        }
        Ok(())
    }
}

/// The segments of a log with their first indexes, as the file names alone tell them: a segment cuts off everything from its
/// first index on in segments with lower numbers.
fn segment_chain(files: &[ReplicaFile]) -> Vec<(SegmentNumber, Index)> {
    let mut segments: Vec<_> = files
        .iter()
        .filter_map(|file| match file {
            ReplicaFile::Segment { first_index, number } => Some((*number, *first_index)),
            _ => None,
        })
        .collect();
    // Of two generations of a segment, the newer one may not be complete.
    segments.sort_unstable_by_key(|(number, _)| (number.sequence(), number.generation()));
    segments.dedup_by_key(|(number, _)| number.sequence());
    let mut chain: Vec<(SegmentNumber, Index)> = Vec::new();
    for segment in segments {
        chain.retain(|(_, first_index)| *first_index < segment.1);
        chain.push(segment);
    }
    chain
}

fn problem_of(error: &io::Error) -> Problem {
    match error.kind() {
        io::ErrorKind::NotFound => Problem::Missing,
        kind => Problem::Unreadable(kind),
    }
}
