//! What engines and logs tell each other about healing.
//!
//! The engine decides when a damaged segment is rewritten, and fetches the corrupt entries from the other replicas
//! (`mq-engine/src/replica/healing`). `mq-log` finds the corruption, and writes the new segment.

use crate::compaction::SegmentSwap;
use crate::{Index, Offset, QuorumId, ReplicaId, SegmentNumber};

/// The file of a replica in which corruption was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// A segment.
    Segment(SegmentNumber),
    /// The snapshot that the state record names.
    Snapshot,
}

/// An order for one pass over a damaged segment, which copies its good frames into the segment's next generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealOrder {
    /// The quorum.
    pub quorum: QuorumId,
    /// The replica whose log has the segment.
    pub replica: ReplicaId,
    /// The segment. It is sealed, and all its entries are committed.
    pub segment: SegmentNumber,
}

/// Successive entries of a segment that cannot be read; at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    /// The index of the first entry.
    pub from: Index,
    /// The index after the last entry.
    pub until: Index,
    /// The offset at which the first entry begins.
    pub base_offset: Offset,
    /// The offset at which the last entry ends.
    pub end_offset: Offset,
}

/// What a pass tells the engine: any number of `Needs`, then one of the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealReport {
    /// The pass waits until the engine supplies the first entries of this hole, or gives the pass up.
    Needs(Hole),
    /// The new segment is complete and synced.
    Rewritten(SegmentSwap),
    /// The pass was given up, and has changed nothing.
    Failed,
}
