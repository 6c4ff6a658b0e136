//! Healing: rewrites a damaged sealed segment, with good copies in place of its corrupt entries.
//!
//! A pass has these steps:
//!
//! 1. Copy the good frames into the segment's next generation (`segment_copy`), which gets a new header and a new sparse
//!    index.
//! 2. At a hole, stop until the engine supplies its first entries. Go on with step 1.
//! 3. Sync the new files. A round of the shard swaps the segments by one state record, as it does for compaction.
//!
//! The old file is never written to, so after a crash the log has either the damaged segment or the healed one.
//!
//! A [`HealingPass`] has no thread and no clock. The shell calls it step by step, away from the shards' threads.

mod segment_copy;

use crate::compaction::output::WriteError;
use crate::{Disk, ReadError, Reader};
use mq_types::healing::HealReport;
use mq_types::{Entry, Index, SegmentNumber};
use segment_copy::SegmentCopy;
use std::io;
use std::path::PathBuf;

/// The limits of a pass.
#[derive(Clone, Copy, Debug)]
pub struct HealingOptions {
    /// How much one step reads, unless a single entry is larger.
    pub step_bytes_max: usize,
    /// The free disk space that healing leaves to others.
    pub free_bytes_min: u64,
}

/// Why a pass was given up. The log is as it was.
#[derive(Debug, thiserror::Error)]
pub enum HealingError {
    /// The damaged segment cannot be read at all.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A supplied entry is not the one that the log had at its place.
    #[error("another replica's entry {index} is corrupt, or does not fit the entries around it")]
    Misfit {
        /// The index of the entry.
        index: Index,
    },
    /// The disk is full, or has failed.
    #[error("could not write {}: {source}", .file.display())]
    Write {
        /// The new file.
        file: PathBuf,
        /// The disk's error.
        source: io::Error,
    },
}

impl From<WriteError> for HealingError {
    fn from(WriteError { file, source }: WriteError) -> HealingError {
        HealingError::Write { file, source }
    }
}

/// What one step has done.
#[derive(Debug, Default)]
pub struct HealingStep {
    /// What to tell the engine.
    pub report: Option<HealReport>,
    /// Why the report is [`HealReport::Failed`]. `None` if the engine has given up, or the segment has left the log.
    pub error: Option<HealingError>,
    /// How much of the damaged segment was read.
    pub read_bytes: u64,
    /// Whether the log lists the new segment from this step on.
    pub is_healed: bool,
}

/// What a pass does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealingState {
    /// The next step has work to do.
    Copying,
    /// Steps do nothing until [`HealingPass::supply`].
    NeedsEntries,
    /// The engine was told of the new segment. A round may list it at any moment, so its files must stay.
    Swapping,
    /// Nothing is left to do.
    Ended,
}

/// One pass over one damaged segment, while the shard may trim, replace or delete its log.
pub struct HealingPass<D: Disk> {
    reader: Reader<D>,
    segment: SegmentNumber,
    options: HealingOptions,
    salt: [u8; 16],
    state: HealingState,
    /// `None` before the first step and after the last one.
    copy: Option<SegmentCopy<D::File>>,
    /// The engine's answer, until the next step. Empty: the engine gives up.
    supplied: Option<Vec<Entry>>,
}

impl<D: Disk> HealingPass<D> {
    /// Begins a pass over a sealed segment whose entries are committed. Draw `salt` at random. No other pass over this
    /// segment may run or wait for its swap: both would write the same files.
    pub fn new(
        reader: Reader<D>,
        segment: SegmentNumber,
        options: HealingOptions,
        salt: [u8; 16],
    ) -> HealingPass<D> {
        assert!(options.step_bytes_max > 0, "a step makes progress");
        let state = HealingState::Copying;
        HealingPass { reader, segment, options, salt, state, copy: None, supplied: None }
    }

    /// What the pass does next.
    pub fn state(&self) -> HealingState {
        self.state
    }

    /// The size of the damaged segment; 0 before the first step.
    pub fn size_bytes(&self) -> u64 {
        self.copy.as_ref().map_or(0, |copy| copy.source.end.position)
    }

    /// Answers [`HealReport::Needs`] with the first entries of the hole. `None` gives the pass up. Ignored unless the
    /// pass waits for entries.
    pub fn supply(&mut self, entries: Option<Vec<Entry>>) {
        if self.state == HealingState::NeedsEntries {
            self.supplied = Some(entries.unwrap_or_default());
            self.state = HealingState::Copying;
        }
    }

    /// Ends the pass without a report. A swap that it has reported stays in force.
    pub fn cancel(mut self) {
        match self.state {
            HealingState::Swapping => self.check_swap(&mut HealingStep::default()),
            _ => self.end(),
        }
    }

    /// Does a bounded part of the pass.
    pub fn step(&mut self) -> HealingStep {
        let mut step = HealingStep::default();
        match self.state {
            HealingState::NeedsEntries | HealingState::Ended => {}
            HealingState::Swapping => self.check_swap(&mut step),
            HealingState::Copying => {
                step.report = self.copy_part(&mut step.read_bytes).unwrap_or_else(|error| {
                    // A segment that has left the log is being deleted, which explains any error.
                    step.error = self.reader.lists_number(self.segment).then_some(error);
                    Some(HealReport::Failed)
                });
            }
        }
        match step.report {
            Some(HealReport::Needs(_)) => self.state = HealingState::NeedsEntries,
            Some(HealReport::Rewritten(_)) => self.state = HealingState::Swapping,
            Some(HealReport::Failed) => self.end(),
            None => {}
        }
        step
    }

    fn copy_part(&mut self, read_bytes: &mut u64) -> Result<Option<HealReport>, HealingError> {
        let HealingOptions { step_bytes_max, free_bytes_min } = self.options;
        if self.copy.is_none() {
            self.copy = SegmentCopy::open(&self.reader, self.segment, self.salt, step_bytes_max)?;
            if let Some(copy) = &self.copy {
                // A copy that cannot end would fill the disk up to its reserve, again and again.
                copy.output.check_room(&self.reader.disk, free_bytes_min + copy.source.end.position)?;
            }
        }
        let Some(copy) = self.copy.as_mut().filter(|_| self.reader.lists_number(self.segment)) else {
            return Ok(Some(HealReport::Failed));
        };
        match self.supplied.take() {
            Some(entries) if entries.is_empty() => return Ok(Some(HealReport::Failed)),
            entries => entries.into_iter().flatten().try_for_each(|entry| copy.fill(entry))?,
        }
        *read_bytes = copy
            .copy_frames(step_bytes_max as u64)
            .map_err(|source| ReadError::Io { file: copy.source.path(&self.reader.dir), source })?;
        if copy.is_complete() {
            return Ok(Some(HealReport::Rewritten(copy.output.finish(&self.reader.disk, free_bytes_min)?)));
        }
        copy.output.flush(&self.reader.disk, free_bytes_min)?;
        Ok(copy.hole().map(HealReport::Needs))
    }

    /// Ends the pass once the damaged segment has left the log: by the swap, or by a trim, an install snapshot or the
    /// deletion of the replica. In the latter cases the store ignores the swap.
    fn check_swap(&mut self, step: &mut HealingStep) {
        if !self.reader.lists_number(self.segment) {
            step.is_healed = self.is_swapped_in();
            self.end();
        }
    }

    fn is_swapped_in(&self) -> bool {
        self.reader.lists_number(self.segment.rewritten())
    }

    /// Ends the pass, and removes the new files unless the log lists them.
    fn end(&mut self) {
        if let Some(copy) = self.copy.take().filter(|_| !self.is_swapped_in()) {
            copy.output.discard(&self.reader.disk);
        }
        self.state = HealingState::Ended;
    }
}
