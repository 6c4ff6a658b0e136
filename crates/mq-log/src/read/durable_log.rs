//! A log as its writer shares it with its readers.

use crate::DiskFile;
use crate::log::segment::Segment;
use crate::read::memory_tail::MemoryTail;
use mq_types::persist::TrimPoint;
use mq_types::{Index, TermHistory};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The durable part of a log, which is what a [`crate::Reader`] reads: everything up to the end of the last round,
/// uncommitted entries included.
#[derive(Debug)]
pub(crate) struct DurableLog<F: DiskFile> {
    pub(crate) start: TrimPoint,
    /// Oldest first. The last one is the active segment.
    pub(crate) segments: Vec<Arc<Segment<F>>>,
    /// Whether the replica is deleted.
    pub(crate) is_deleted: bool,
    /// See [`crate::log::Log::swaps_count`].
    pub(crate) swaps_count: u64,
    /// The terms of the sealed segments. Healing needs them to replace a corrupt segment header.
    pub(crate) term_history: TermHistory,
    /// The index of the snapshot that the state record names.
    pub(crate) snapshot_index: Option<Index>,
    /// Whether somebody has read records near the end of the files since the last write.
    pub(crate) was_read: AtomicBool,
    pub(crate) tail: MemoryTail,
}

impl<F: DiskFile> DurableLog<F> {
    /// A log of these segments, without a snapshot.
    pub(crate) fn new(start: TrimPoint, segments: Vec<Arc<Segment<F>>>) -> DurableLog<F> {
        let (term_history, was_read, tail) = Default::default();
        DurableLog {
            start,
            segments,
            is_deleted: false,
            swaps_count: 0,
            term_history,
            snapshot_index: None,
            was_read,
            tail,
        }
    }
}
