//! The durable state of a replica, as the engine and `mq-log` exchange it.
//!
//! The engine fills a [`ReplicaWrite`], and `mq-log` makes it durable (`ShardStore::persist_round`). After a restart,
//! `mq-log` returns a [`RecoveredReplica`] for every replica that is not deleted. `mq-log` stores terms, votes and
//! members without interpreting them.

use crate::compaction::{CompactionState, SegmentSwap};
use crate::{Body, Entry, EntryMeta, Index, Offset, QuorumId, ReplicaId, SegmentNumber, Term, TermHistory};
use bytes::Bytes;

/// The current term of a replica, and its vote in that term (Raft's `HardState` without the commit index).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vote {
    /// The highest term that the replica has seen. Never falls.
    pub term: Term,
    /// The candidate that got the vote in `term`; `None`: no candidate yet.
    pub voted_for: Option<ReplicaId>,
}

/// The members of a quorum as of one membership entry that was applied (Raft's `ConfState`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The index of that membership entry. The initial members have the index of [`TrimPoint::INITIAL`].
    pub conf_index: Index,
    /// The members that vote.
    pub voters: Vec<ReplicaId>,
    /// The members that receive the log without a vote.
    pub learners: Vec<ReplicaId>,
    /// In a joint configuration, the voters of the old configuration.
    pub voters_outgoing: Vec<ReplicaId>,
    /// In a joint configuration, the old voters that become learners when the configuration is left.
    pub learners_next: Vec<ReplicaId>,
    /// In a joint configuration, whether the leader leaves it without being asked.
    pub auto_leave: bool,
}

/// Where a log begins: index and term of the last trimmed entry, and where the offsets continue.
///
/// Every quorum is created as if an entry at index 1 had been trimmed. A replica that is added later begins at index 0,
/// so it lacks that entry and always gets an install snapshot. Otherwise it would replay the log from an empty
/// membership, and could elect a leader without the other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrimPoint {
    /// The index of the last trimmed entry, which is the one before the first entry of the log.
    pub prev_index: Index,
    /// The term of the entry at `prev_index`.
    pub prev_term: Term,
    /// The latest plausible append time of all trimmed entries, in ms since the Unix epoch; 0: unknown. A later entry
    /// with an earlier time has an implausible time (see [`crate::AppendTimes`]). If Raft appends the next entry, that
    /// entry gets this time.
    pub prev_appended_at_ms: i64,
    /// The offset of the first record in the log, or the one that it will have.
    pub base_offset: Offset,
    /// The log start: the first offset that can still be read. Below `base_offset` only if records were evicted.
    pub log_start: Offset,
}

impl TrimPoint {
    /// Where the logs of a quorum's initial replicas begin.
    pub const INITIAL: TrimPoint = TrimPoint {
        prev_index: Index(1),
        prev_term: Term(1),
        prev_appended_at_ms: 0,
        base_offset: Offset(0),
        log_start: Offset(0),
    };
    /// Where the log of a replica begins that is added later. The replica has no members until its install snapshot.
    pub const ZERO: TrimPoint = TrimPoint {
        prev_index: Index(0),
        prev_term: Term(0),
        prev_appended_at_ms: 0,
        base_offset: Offset(0),
        log_start: Offset(0),
    };
}

/// A leader's message to a replica that needs trimmed entries. It replaces the whole log of that replica.
///
/// `start.prev_index` and `start.prev_term` are the snapshot's index and term in Raft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallSnapshot {
    /// Where the replica's log begins now.
    pub start: TrimPoint,
    /// The members that the leader has applied. `conf_index` may be greater than `start.prev_index`: then the replica
    /// skips the membership entries up to `conf_index` when it receives them.
    pub membership: Membership,
    /// The state machine as of `start.prev_index`, encoded by the engine. For a partition, the leader's producer table,
    /// which may cover later entries too.
    pub image: Option<Bytes>,
}

/// Why a replica is lost: it may have forgotten a vote or an entry that it acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostReason {
    /// The end of the log is uncertain, because a durable frame is missing or corrupt.
    CorruptEnd,
    /// A segment that the state record lists is missing, or its header is corrupt.
    MissingSegment,
    /// The controller has accepted this replica for another data directory, or for this one, which no longer has it.
    AcceptedElsewhere,
    /// A message of a peer proves that this replica has acknowledged entries that are not in its log.
    ShorterThanAcknowledged,
    /// The snapshot that the state record names is missing or corrupt. A partition can do without its snapshot.
    BadSnapshot,
    /// A repair has read the state record from a file that is corrupt in both copies, so the last record may be
    /// missing.
    UnknownState,
    /// Entries that are committed here differ from those that the leader has committed, as after a restore from copies
    /// of different times. The log may hold records that exist nowhere else.
    Diverged,
}

/// How far the data of a replica can be trusted. A damaged replica becomes sound again by healing. A lost one is
/// replaced by one with a new id, unless an operator repairs its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaHealth {
    /// No corruption is known.
    #[default]
    Sound,
    /// A frame is corrupt, but the end of the log, the term and the vote are certain. The replica votes and
    /// acknowledges, and leads only if no sound replica can.
    Damaged,
    /// The end of the log, the term or the vote is uncertain. The replica neither votes nor acknowledges.
    Lost(LostReason),
    /// The replica is deleted for good. Some of its files may still be on the disk, and will be deleted too.
    Deleted,
}

/// How far to trim a log. Only whole segments with committed entries are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trim {
    /// A partition's log start. Records below it can no longer be read, even while their segment is kept.
    Offset(Offset),
    /// Entries up to this index are not needed (the log of the controller or a coordinator, up to its snapshot).
    Index(Index),
}

impl Trim {
    /// Merges two trims of one replica into the one that trims more. All trims of a replica are of the same kind.
    pub fn merge(earlier: Option<Trim>, later: Option<Trim>) -> Option<Trim> {
        match (earlier, later) {
            (Some(Trim::Offset(a)), Some(Trim::Offset(b))) => Some(Trim::Offset(a.max(b))),
            (Some(Trim::Index(a)), Some(Trim::Index(b))) => Some(Trim::Index(a.max(b))),
            (earlier, later) => later.or(earlier),
        }
    }
}

/// A snapshot of a state machine, which then needs no entry up to `index` to be rebuilt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The last index that the snapshot covers. The entry there must be committed, and durable on this replica.
    pub index: Index,
    /// The state, encoded by the engine.
    pub data: Bytes,
}

/// The first durable state of a new replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewReplica {
    /// [`TrimPoint::INITIAL`] or [`TrimPoint::ZERO`].
    pub start: TrimPoint,
    /// The first members.
    pub membership: Membership,
    /// Whether the controller has accepted the replica already. This is so for all replicas of the controller itself,
    /// since it accepts a new broker together with its replica. Replicas of partitions are created first and accepted
    /// later.
    pub accepted: bool,
    /// The first snapshot of a replica of the controller or a coordinator: an empty state as of `start.prev_index`.
    pub snapshot: Option<Snapshot>,
}

/// All changes of one replica in a round. They are reported as durable together; a crash may keep a part.
///
/// The entries are split into segments by the new `segment_size_bytes_max`, and their frames store the new `commit`.
/// `roll`, `trim` and `delete` take effect after the entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaWrite {
    /// The quorum of the replica.
    pub quorum: QuorumId,
    /// The replica. It exists in this quorum, or `create` creates it.
    pub replica: ReplicaId,
    /// Creates the replica: its directory, its first segment and its first state record.
    pub create: Option<NewReplica>,
    /// A new term or vote.
    pub vote: Option<Vote>,
    /// An install snapshot: replaces the whole log by an empty one that begins here, and sets the members.
    pub install: Option<(TrimPoint, Membership)>,
    /// Entries to append. If the log already has an entry at the first index, it is cut there first, in a new segment.
    pub entries: Vec<Entry>,
    /// The commit index to store. It must be below every membership or control entry whose effect is not yet in a
    /// durable state record, because recovery assumes that all entries up to this index were applied.
    pub commit: Index,
    /// The members after a membership entry was applied. Durable before the change takes effect.
    pub membership: Option<Membership>,
    /// Whether `membership` comes from an operator who has given up a majority, and not from a committed entry.
    pub forces_members: bool,
    /// Records that the controller has accepted the replica, which from then on may vote and acknowledge.
    pub accept: bool,
    /// A worse health, or `Sound` for a damaged replica that has healed. Durable before it has any other effect.
    pub health: Option<ReplicaHealth>,
    /// A snapshot, which replaces the previous one.
    pub snapshot: Option<Snapshot>,
    /// Begins a new segment although the active one is not full. Retention by age needs this, since it deletes whole
    /// segments.
    pub roll: bool,
    /// Replaces sealed segments by a compacted or healed one. Ignored if one of them has left the log.
    pub swap: Option<SegmentSwap>,
    /// How far the log is compacted now.
    pub compaction: Option<CompactionState>,
    /// Trims the log.
    pub trim: Option<Trim>,
    /// Deletes the sealed, committed segments that end at or below this offset, and leaves the log start as it is.
    pub evict: Option<Offset>,
    /// The upper limit of plausible append times, in ms since the Unix epoch. `trim` ignores later times, which come
    /// from a clock that was ahead, when it sets [`TrimPoint::prev_appended_at_ms`].
    pub plausible_time_ms_max: i64,
    /// The size at which segments are full from now on, in bytes. Not durable: the engine sets it again after a
    /// restart.
    pub segment_size_bytes_max: Option<u64>,
    /// Deletes the replica for good: records [`ReplicaHealth::Deleted`], then moves its directory to `deleting/`.
    pub delete: bool,
    /// With `delete`: the directory is moved to `quarantine/` instead, since it may have the last copy of records.
    pub quarantine: bool,
}

impl ReplicaWrite {
    /// A write without any changes.
    pub fn new(quorum: QuorumId, replica: ReplicaId) -> ReplicaWrite {
        ReplicaWrite {
            quorum,
            replica,
            create: None,
            vote: None,
            install: None,
            entries: Vec::new(),
            commit: Index(0),
            membership: None,
            forces_members: false,
            accept: false,
            health: None,
            snapshot: None,
            roll: false,
            swap: None,
            compaction: None,
            trim: None,
            evict: None,
            plausible_time_ms_max: i64::MAX,
            segment_size_bytes_max: None,
            delete: false,
            quarantine: false,
        }
    }

    /// Adds the next write of the same replica to this one, so that a round can cover many turns.
    ///
    /// # Errors
    /// Returns `next` unchanged if both writes together would not have the same effect as one after the other.
    #[expect(
        clippy::result_large_err,
        reason = "the write is returned as it came: a box would only be another allocation"
    )]
    pub fn try_merge(&mut self, next: ReplicaWrite) -> Result<(), ReplicaWrite> {
        assert_eq!((self.quorum, self.replica), (next.quorum, next.replica), "writes of one replica merge");
        let last_index = self.entries.last().map(|entry| entry.index);
        let continues = match (last_index, next.entries.first()) {
            (Some(last), Some(first)) => first.index == last.next(),
            (None, Some(_)) => false, // only the log knows whether these entries cut it
            (_, None) => true,
        };
        let ordered = !self.roll && !self.delete; // both are done last, so nothing can be merged after them
        let simple = ordered && next.create.is_none() && next.install.is_none() && !next.roll && !next.delete;
        if !simple || !continues || next.swap.is_some() || next.forces_members {
            return Err(next);
        }
        self.vote = next.vote.or(self.vote);
        self.entries.extend(next.entries);
        self.commit = self.commit.max(next.commit);
        self.membership = next.membership.or(self.membership.take());
        self.accept |= next.accept;
        self.compaction = next.compaction.or(self.compaction);
        self.health = next.health.or(self.health);
        self.snapshot = next.snapshot.or(self.snapshot.take());
        self.trim = Trim::merge(self.trim, next.trim);
        self.evict = self.evict.max(next.evict);
        self.plausible_time_ms_max = next.plausible_time_ms_max;
        self.segment_size_bytes_max = next.segment_size_bytes_max.or(self.segment_size_bytes_max);
        Ok(())
    }
}

/// A segment, as far as retention needs to know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// The number of the segment.
    pub number: SegmentNumber,
    /// The index of the first entry, or the one that it will have.
    pub first_index: Index,
    /// The offset of the first record, or the one that it will have.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub end_offset: Offset,
    /// The size of all frames, including the segment header.
    pub size_bytes: u64,
    /// The append time of the first entry that has one, in ms since the Unix epoch; `None`: no entry has one.
    pub first_appended_at_ms: Option<i64>,
    /// The append time of the last entry, in ms since the Unix epoch; 0: unknown; `None`: the segment is empty. This is
    /// the latest time in the segment.
    pub last_appended_at_ms: Option<i64>,
}

/// An entry of a recovered log that the state machine has not applied since the restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredEntry {
    /// Index, term, offsets and time of the entry.
    pub meta: EntryMeta,
    /// The payload; `None` for a record batch, which is read from the log when it is needed.
    pub body: Option<Body>,
}

/// The committed entries of a partition after its snapshot, from which its producer table and its queues are rebuilt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerReplay {
    /// The entries, in order. Where batches could not be read, the offsets have a gap.
    pub entries: Vec<EntryMeta>,
    /// The payloads of the control entries among them, in order.
    pub controls: Vec<Bytes>,
    /// Whether a corrupt frame was met.
    pub has_corrupt_frame: bool,
    /// Whether the snapshot is corrupt, in a log from which entries were trimmed, but no records. Such a log may also never
    /// have had one.
    pub has_lost_snapshot: bool,
}

/// The durable state of a replica after a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredReplica {
    /// The quorum of the replica.
    pub quorum: QuorumId,
    /// The id of the replica.
    pub replica: ReplicaId,
    /// The term and vote. If a frame has a higher term than the state record, this is that term without a vote.
    pub vote: Vote,
    /// Whether the controller has accepted the replica.
    pub accepted: bool,
    /// How far the data can be trusted.
    pub health: ReplicaHealth,
    /// The log has an *uncertain tail*: it may have lost acknowledged entries at its end, of terms up to this one. The
    /// term in `vote` is then a later one.
    pub lost_tail_term: Option<Term>,
    /// The members of the quorum.
    pub membership: Membership,
    /// Where the log begins.
    pub start: TrimPoint,
    /// The terms of all entries from `start.prev_index` to `last_index`.
    pub term_history: TermHistory,
    /// The index of the last entry; `start.prev_index` if the log is empty.
    pub last_index: Index,
    /// The offset that the next record will have.
    pub next_offset: Offset,
    /// The append time of the last entry, in ms since the Unix epoch; 0: unknown.
    pub last_appended_at_ms: i64,
    /// The last index that is known to be committed. More entries may be.
    pub commit: Index,
    /// The offset after the last record that is known to be committed.
    pub high_watermark: Offset,
    /// The newest snapshot, if the replica has any.
    pub snapshot: Option<Snapshot>,
    /// For a partition that is not lost, the entries between the snapshot and `tail`.
    pub producer_replay: ProducerReplay,
    /// The entries to apply, in order: in a partition those after `commit`, otherwise those after the snapshot.
    pub tail: Vec<RecoveredEntry>,
    /// How far the log is compacted.
    pub compaction: CompactionState,
    /// All segments, oldest first; the last one is the active segment.
    pub segments: Vec<SegmentInfo>,
}

/// The segments of a replica after a round has changed them. Retention is planned from this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogStatus {
    /// Where the log begins.
    pub start: TrimPoint,
    /// All segments, oldest first; the last one is the active segment.
    pub segments: Vec<SegmentInfo>,
}
