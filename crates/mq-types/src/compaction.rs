//! What replicas, engines and logs tell each other about compaction.
//!
//! The engine decides when and how far a log is compacted (`mq-engine/src/replica/compaction.rs`), and `mq-log`
//! rewrites the segments (`mq-log/src/compaction`).

use crate::outcomes::Outcomes;
use crate::{Index, Offset, QuorumId, ReplicaId, SegmentNumber};

/// How far compaction may go. A follower sends what is true of itself, a leader what is true of all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionBounds {
    /// All members have the committed entries up to this index. 0 from a follower.
    pub replicated: Index,
    /// Tombstones below this offset have expired: the values that they delete were removed at least
    /// `delete.retention.ms` ago.
    pub expired_below: Offset,
}

/// How far one replica has compacted its log. Part of its state record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionState {
    /// The result of the last complete pass.
    pub clean: CleanPart,
    /// The log has been clean below this offset for `delete.retention.ms`.
    pub expired_below: Offset,
    /// The next `expired_below`, and since when the log is clean below it, in ms since the Unix epoch.
    pub expiring: Option<(Offset, i64)>,
}

/// The beginning of a log, in which no two records have the same key. The rest of the log is *dirty*.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanPart {
    /// The first dirty offset.
    pub end_offset: Offset,
    /// The offset of the oldest tombstone below `end_offset`.
    pub first_tombstone: Option<Offset>,
}

/// An order for one pass over a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionOrder {
    /// The quorum.
    pub quorum: QuorumId,
    /// The replica whose log is compacted.
    pub replica: ReplicaId,
    /// The first dirty offset.
    pub dirty_from: Offset,
    /// Sealed segments that end at or below this index are compacted. The entries up to it are committed.
    pub through: Index,
    /// Tombstones and markers below this offset are removed.
    pub tombstones_below: Offset,
    /// How the transactions up to `through` have ended. None of them is open.
    pub outcomes: Outcomes,
    /// Segments are merged up to this size.
    pub merged_bytes_max: u64,
    /// Segments are merged only if their append times are at most this far apart. Retention deletes whole segments,
    /// so old records would be kept for ever if they were merged with newer ones again and again.
    pub merged_ms_max: i64,
}

/// A segment that compaction or healing has written and synced, and that is to replace successive sealed segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentSwap {
    /// The old segments, oldest first; at least one. The new number is [`SegmentNumber::rewritten`] of the first.
    pub replaced: Vec<SegmentNumber>,
    /// The salt of the new segment.
    pub salt: [u8; 16],
    /// The size of the new segment's header. A header that replaces a corrupt one may list other terms.
    pub header_bytes: u64,
    /// The size of the new segment.
    pub size_bytes: u64,
}

/// What a pass tells the engine: any number of `Rewritten`, then one of the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactionReport {
    /// A new segment is ready. The pass waits until the log lists it.
    Rewritten(SegmentSwap),
    /// The pass is complete, and all its swaps are durable.
    Finished(CleanPart),
    /// The pass was given up. Its swaps stay in force.
    Failed,
}
