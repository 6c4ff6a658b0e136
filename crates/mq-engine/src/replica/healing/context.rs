//! What healing sees of its replica in a turn, and what it decides. Healing changes nothing but its own state.

use crate::replica::ReplicaStatus;
use crate::replica::core::Core;
use crate::turn::Turn;
use mq_types::Offset;
use mq_types::compaction::SegmentSwap;
use mq_types::persist::ReplicaHealth;

/// A change of the replica that healing needs.
pub(crate) enum Order {
    /// Store this health.
    Mark(ReplicaHealth),
    /// Seal the active segment.
    Roll,
    /// Put a rewritten segment in the place of a damaged one.
    Swap(SegmentSwap),
    /// Store a snapshot from memory. The controller and the coordinators trim their log with it.
    ReplaceSnapshot,
    /// Store a snapshot, unless the last one covers the records below this offset.
    CoverBySnapshot(Offset),
    /// Take the log for dirty from this offset on, because removed values are about to return to it.
    DirtyFrom(Offset),
    /// Compact the log up to this offset, for which a damaged replica waits.
    CompactUpTo(Offset),
    /// Let the ordered pass of compaction overtake those of other logs: no segment is healed before it has ended.
    HurryCompaction,
    /// Let compaction try again at once: a corrupt frame has left the log.
    ResumeCompaction,
}

/// One step of healing.
pub(crate) struct HealingTurn<'a> {
    pub(in crate::replica) core: &'a Core,
    pub(in crate::replica) status: ReplicaStatus,
    /// How far this log is compacted.
    pub(in crate::replica) clean_end: Offset,
    /// Whether a pass of compaction is under way.
    pub(in crate::replica) is_compacting: bool,
    pub(in crate::replica) turn: &'a mut Turn,
    /// The replica carries these out, in order, when the step has ended.
    pub(in crate::replica) orders: Vec<Order>,
}
