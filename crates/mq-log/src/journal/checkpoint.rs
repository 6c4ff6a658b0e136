//! A checkpoint writes and syncs the frames that wait for their segments. Then the blocks before it are needless.
//!
//! A checkpoint is made of small steps, which the caller runs beside the shard's rounds, one at a time. So the syncs of rounds never
//! wait for much.

use super::{Journal, SegmentId, Unwritten};
use crate::disk::{SyncError, SyncJob};
use crate::shard_store::{PersistError, ShardStore};
use crate::write::allocate::failed;
use crate::{Disk, DiskFile};
use mq_types::{QuorumId, planted};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// A step takes no further segment once it has so many, or so many bytes.
const STEP_SEGMENTS_MAX_COUNT: usize = 32;
const STEP_BYTES: u64 = 1 << 20;

/// The segments with frames in the journal.
#[derive(Debug)]
pub(super) struct Checkpoints<F> {
    /// The segments that have got frames since the last checkpoint began.
    for_next: BTreeMap<SegmentId, Arc<Unwritten<F>>>,
    running: Option<Checkpoint<F>>,
    /// Whether the next checkpoint begins however empty the journal is.
    is_wanted: bool,
}

#[derive(Debug)]
struct Checkpoint<F> {
    /// The checkpoint makes the blocks below this page needless.
    end_page: u64,
    unsynced: Vec<Arc<Unwritten<F>>>,
    /// How many of the last `unsynced` ones a step is working on.
    in_step_count: usize,
}

/// Work for another thread than the shard's.
#[derive(Debug)]
#[must_use = "the checkpoint waits for this step"]
pub struct CheckpointStep<D: Disk> {
    disk: D,
    segments: Vec<Arc<Unwritten<D::File>>>,
}

/// The outcome of a step, for [`ShardStore::finish_checkpoint_step`].
#[derive(Debug)]
#[must_use = "the checkpoint waits for this outcome"]
pub struct FinishedStep(Result<(), PersistError>);

impl<F: DiskFile> Checkpoints<F> {
    pub(super) fn new() -> Checkpoints<F> {
        Checkpoints { for_next: BTreeMap::new(), running: None, is_wanted: false }
    }

    /// Notes that a segment has got frames.
    pub(super) fn add(&mut self, segment: SegmentId, unwritten: &Arc<Unwritten<F>>) {
        let known = self.for_next.entry(segment).or_insert_with(|| Arc::clone(unwritten));
        if !Arc::ptr_eq(known, unwritten) {
            *known = Arc::clone(unwritten); // a round has synced the segment in between
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// The logs that have got frames since the last checkpoint began.
    pub(super) fn waiting_logs(&self) -> impl Iterator<Item = QuorumId> {
        self.for_next.keys().map(|segment| segment.quorum)
    }

    /// All segments that may lack frames of the journal.
    pub(super) fn unsynced(&self) -> impl Iterator<Item = &Arc<Unwritten<F>>> {
        self.running.iter().flat_map(|running| &running.unsynced).chain(self.for_next.values())
    }
}

impl<F: DiskFile> Journal<F> {
    /// Has a checkpoint follow for all that the journal holds now.
    pub(crate) fn want_checkpoint(&mut self) {
        self.checkpoints.is_wanted = !self.checkpoints.for_next.is_empty();
    }

    /// Whether a checkpoint may have yet to write or sync frames of this segment.
    pub(crate) fn may_hold(&self, segment: SegmentId) -> bool {
        self.checkpoints.running.is_some() || self.checkpoints.for_next.contains_key(&segment)
    }

    /// The segments of the next step.
    fn next_step(&mut self) -> Option<Vec<Arc<Unwritten<F>>>> {
        let is_half_full = 2 * self.used_pages() >= self.ring.pages_count;
        let Checkpoints { for_next, running, is_wanted } = &mut self.checkpoints;
        if running.is_none() && (is_half_full || *is_wanted) && !for_next.is_empty() {
            let unsynced = std::mem::take(for_next).into_values().collect();
            *running = Some(Checkpoint { end_page: self.end_page, unsynced, in_step_count: 0 });
            *is_wanted = false;
        }

        let running = running.as_mut().filter(|running| running.in_step_count == 0)?;
        let mut segments = Vec::new();
        let mut size_bytes = 0;
        for segment in running.unsynced.iter().rev().take(STEP_SEGMENTS_MAX_COUNT) {
            if size_bytes >= STEP_BYTES {
                break;
            }
            size_bytes += segment.size_bytes();
            segments.push(Arc::clone(segment));
        }
        running.in_step_count = segments.len();
        Some(segments)
    }

    fn finish_step(&mut self) -> Result<(), PersistError> {
        let running = self.checkpoints.running.as_mut().expect("a step belongs to a checkpoint");
        assert!(running.in_step_count > 0, "a step ends once");
        running.unsynced.truncate(running.unsynced.len() - running.in_step_count);
        running.in_step_count = 0;
        match self.checkpoints.running.take_if(|running| running.unsynced.is_empty()) {
            Some(ended) => self.free_below(ended.end_page).map_err(failed("write to", &self.path)),
            None => Ok(()),
        }
    }
}

impl<D: Disk> CheckpointStep<D> {
    /// Writes and syncs the frames of a few segments.
    pub fn run(&self) -> FinishedStep {
        FinishedStep(self.write_and_sync())
    }

    fn write_and_sync(&self) -> Result<(), PersistError> {
        for segment in &self.segments {
            segment.write().map_err(failed("write to", &segment.path))?;
        }
        if planted!("checkpoint_without_sync") {
            return Ok(());
        }
        for segment in &self.segments {
            segment.sync(|file| unless_deleted(file.begin_sync())).map_err(failed("sync", &segment.path))?;
        }
        Ok(self.disk.sync_together(self.segments.iter().cloned().map(segment_sync).collect())?)
    }
}

fn segment_sync<F: DiskFile>(segment: Arc<Unwritten<F>>) -> SyncJob {
    Box::new(move || {
        let synced = segment.sync(|file| unless_deleted(file.sync_data()));
        synced.map_err(|source| SyncError { path: segment.path.clone(), source })
    })
}

/// A round may have dropped the segment meanwhile. Its file is missed only if its descriptor was closed, which syncs it.
fn unless_deleted(synced: io::Result<()>) -> io::Result<()> {
    match synced {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

impl<D: Disk> ShardStore<D> {
    /// The next step of a checkpoint; `None`: none is due, or the last one is not finished. To be called between rounds.
    pub fn next_checkpoint_step(&mut self) -> Option<CheckpointStep<D>> {
        let segments = self.journal.open_mut().filter(|_| !self.failed)?.next_step()?;
        Some(CheckpointStep { disk: self.disk.clone(), segments })
    }

    /// Takes the outcome of the last step.
    ///
    /// # Errors
    /// The step has failed, which is as final as a failed round.
    pub fn finish_checkpoint_step(
        &mut self,
        FinishedStep(outcome): FinishedStep,
    ) -> Result<(), PersistError> {
        self.guarded(|store| {
            outcome?;
            store.journal.open_mut().expect("a step belongs to a journal").finish_step()?;
            if store.journal.open().is_some_and(|journal| !journal.checkpoints.is_running()) {
                // Until now, the freed blocks have told recovery how long their logs must be.
                store.record_synced_indexes(Vec::from_iter(store.unrecorded_synced.clone()))?;
            }
            Ok(())
        })
    }
}
