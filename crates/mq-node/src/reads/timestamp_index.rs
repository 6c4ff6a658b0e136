//! For each replica on this broker, the highest timestamp in each run of its log. Producers choose timestamps, so they
//! need not ascend, and a search may skip only the runs whose highest one is too low.
//!
//! The index is in memory. Shards add the batches that they write. What was written before the broker started is
//! unknown until a search has read it.

use mq_engine::PartitionView;
use mq_types::persist::{ReplicaWrite, Trim};
use mq_types::{Batch, Body, Offset, QuorumId, ReplicaId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::ops::Range;

/// The highest timestamp of a run that has to be read.
pub const UNKNOWN_MS: i64 = i64::MAX;
/// A run is full at this size, until its log has too many runs.
const RUN_BYTES_MIN: usize = 4 << 20;
/// Beyond this many runs, neighbours are merged.
const RUNS_MAX_COUNT: usize = 1_024;

/// Offsets of which no record has a timestamp above `highest_ms`. Trims and compaction may have removed that record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundedRange {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// No record there has a higher timestamp, in ms since the Unix epoch.
    pub highest_ms: i64,
}

/// The indexes of all replicas.
#[derive(Default)]
pub struct TimestampIndexes(Mutex<HashMap<(QuorumId, ReplicaId), TimestampIndex>>);

impl TimestampIndexes {
    /// Notes a write before it is made, and so before its records can be read.
    pub(crate) fn note(&self, write: &ReplicaWrite) {
        let key = (write.quorum, write.replica);
        if write.delete || write.install.is_some() {
            self.0.lock().remove(&key);
        }
        if write.delete || write.entries.is_empty() && write.trim.is_none() {
            return;
        }
        let mut indexes = self.0.lock();
        let index = indexes.entry(key).or_default();
        for entry in &write.entries {
            if let Body::Data(batch) = &entry.body {
                let end = Offset(entry.base_offset.0 + u64::from(batch.span()));
                index.append(entry.base_offset..end, highest_in_header(batch), batch.len_bytes());
            }
        }
        if let Some(Trim::Offset(log_start)) = write.trim {
            index.runs.retain(|run| run.end > log_start);
        }
    }

    /// Divides `offsets` into ranges, in order. `view` is that of this broker's replica, if it has one.
    pub fn ranges(
        &self,
        quorum: QuorumId,
        view: Option<&PartitionView>,
        mut offsets: Range<Offset>,
    ) -> Vec<BoundedRange> {
        let mut ranges = Vec::new();
        let evicted_end = view.map_or(Offset(0), |view| view.archive.evicted_below).min(offsets.end);
        for object in view.map_or(&[][..], |view| view.archive.finals_from(offsets.start)) {
            if !(Offset(object.base_offset)..evicted_end).contains(&offsets.start) {
                break;
            }
            let start = std::mem::replace(&mut offsets.start, Offset(object.end_offset).min(evicted_end));
            ranges.push(BoundedRange {
                offsets: start..offsets.start,
                highest_ms: object.highest_timestamp_ms,
            });
        }
        let indexes = self.0.lock();
        let runs =
            view.and_then(|view| indexes.get(&(quorum, view.replica))).map_or(&[][..], |index| &index.runs);
        // The records above the replica's high watermark may be those of a deposed leader.
        ranges.extend(divide(runs, view.map_or(Offset(0), |view| view.high_watermark), offsets));
        ranges
    }

    /// Notes what a search has read.
    pub fn learn(&self, quorum: QuorumId, view: &PartitionView, read: &BoundedRange, size_bytes: usize) {
        if read.offsets.end <= view.high_watermark {
            self.0.lock().entry((quorum, view.replica)).or_default().learn(read, size_bytes);
        }
    }
}

/// The highest timestamp of a batch, as far as its header tells. Some producers leave it at -1.
pub fn highest_in_header(batch: &Batch) -> i64 {
    match batch.max_timestamp_ms() {
        _ if batch.record_count() == 0 => i64::MIN,
        highest_ms @ 0.. => highest_ms,
        _ => UNKNOWN_MS,
    }
}

/// Offsets from the end of the run before, or from 0.
#[derive(Clone, Copy, Debug)]
struct Run {
    end: Offset,
    highest_ms: i64,
    size_bytes: usize,
}

impl Run {
    /// Counts as full, so that no known records are added to it.
    fn unknown(end: Offset) -> Run {
        Run { end, highest_ms: UNKNOWN_MS, size_bytes: usize::MAX }
    }

    fn followed_by(self, next: Run) -> Run {
        let size_bytes = self.size_bytes.saturating_add(next.size_bytes);
        Run { end: next.end, highest_ms: self.highest_ms.max(next.highest_ms), size_bytes }
    }
}

#[derive(Debug)]
struct TimestampIndex {
    /// Their ends ascend.
    runs: Vec<Run>,
    run_bytes: usize,
}

impl Default for TimestampIndex {
    fn default() -> TimestampIndex {
        // Most logs of a broker with very many never get a second run.
        TimestampIndex { runs: Vec::with_capacity(1), run_bytes: RUN_BYTES_MIN }
    }
}

impl TimestampIndex {
    /// Adds a batch at the end of the log, which may have been cut at the batch's first offset.
    fn append(&mut self, offsets: Range<Offset>, highest_ms: i64, size_bytes: usize) {
        self.extend_to(offsets.start);
        if self.end() > offsets.start {
            let cut = self.runs.partition_point(|run| run.end < offsets.start);
            self.runs.truncate(cut + 1);
            self.runs[cut].end = offsets.start;
        }
        self.insert(self.runs.len(), Run { end: offsets.end, highest_ms, size_bytes });
        self.limit_runs();
    }

    /// Replaces a part of an unknown run.
    fn learn(&mut self, BoundedRange { offsets, highest_ms }: &BoundedRange, size_bytes: usize) {
        self.extend_to(offsets.end);
        let mut at = self.runs.partition_point(|run| run.end <= offsets.start);
        let Some(run) = self.runs.get(at).copied().filter(|run| run.highest_ms == UNKNOWN_MS) else { return };
        let start = at.checked_sub(1).map_or(Offset(0), |before| self.runs[before].end);
        if run.end <= offsets.end {
            self.runs.remove(at);
        }
        if start < offsets.start {
            self.runs.insert(at, Run::unknown(offsets.start));
            at += 1;
        }
        self.insert(at, Run { end: run.end.min(offsets.end), highest_ms: *highest_ms, size_bytes });
        self.limit_runs();
    }

    fn end(&self) -> Offset {
        self.runs.last().map_or(Offset(0), |run| run.end)
    }

    fn extend_to(&mut self, end: Offset) {
        if self.end() < end {
            self.runs.push(Run::unknown(end));
        }
    }

    /// Adds the run to the one before it, unless that is full.
    fn insert(&mut self, at: usize, run: Run) {
        match self.runs[..at].last_mut().filter(|before| before.size_bytes < self.run_bytes) {
            Some(before) => *before = before.followed_by(run),
            None => self.runs.insert(at, run),
        }
    }

    fn limit_runs(&mut self) {
        if self.runs.len() > RUNS_MAX_COUNT {
            let merge = |pair: &[Run]| pair.iter().copied().reduce(Run::followed_by);
            self.runs = self.runs.chunks(2).filter_map(merge).collect();
            self.run_bytes = self.run_bytes.saturating_mul(2);
        }
    }
}

/// The parts of `offsets` that lie in each run. All from `trusted_end` on is unknown.
fn divide(runs: &[Run], trusted_end: Offset, offsets: Range<Offset>) -> Vec<BoundedRange> {
    let trusted = runs.iter().map(|run| Run { end: run.end.min(trusted_end), ..*run });
    let (mut ranges, mut start) = (Vec::new(), offsets.start);
    for run in trusted.chain([Run::unknown(offsets.end)]) {
        let end = run.end.min(offsets.end);
        if start < end {
            ranges.push(BoundedRange { offsets: start..end, highest_ms: run.highest_ms });
            start = end;
        }
    }
    ranges
}

#[cfg(test)]
mod tests;
