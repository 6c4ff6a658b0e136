//! Estimates how much a broker's replicas have yet to copy from their leaders, and how long that will take.

use bytesize::ByteSize;
use mq_engine::PartitionView;
use mq_types::QuorumId;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The number of updates over which the rate is averaged.
const SAMPLES_MAX_COUNT: usize = 12;
/// A smaller backlog is ordinary replication lag.
const REPORTED_BYTES_MIN: u64 = 1 << 20;

/// The backlog of one broker, and its recent history.
#[derive(Default)]
pub(super) struct CopyBacklog {
    missing_bytes: BTreeMap<QuorumId, u64>,
    /// By how much the backlog has shrunk. Negative if producers are faster than the copying.
    gained_bytes: i64,
    /// `gained_bytes` at each recent update, the oldest first.
    samples: VecDeque<(Instant, i64)>,
}

impl CopyBacklog {
    /// Takes the missing bytes of all replicas that are behind. `None`: no leader has answered, so the last value stands.
    pub(super) fn update(&mut self, behind: BTreeMap<QuorumId, Option<u64>>, now: Instant) {
        let before = std::mem::take(&mut self.missing_bytes);
        for (quorum, missing_bytes) in behind {
            if let Some(missing_bytes) = missing_bytes.or(before.get(&quorum).copied()) {
                self.missing_bytes.insert(quorum, missing_bytes);
            }
        }
        if self.missing_bytes.is_empty() {
            *self = CopyBacklog::default();
            return;
        }

        // A replica that has only now begun adds to the backlog, but says nothing about the rate.
        for (quorum, before_bytes) in before {
            let now_bytes = self.missing_bytes.get(&quorum).copied().unwrap_or(0);
            self.gained_bytes += before_bytes as i64 - now_bytes as i64;
        }
        self.samples.push_back((now, self.gained_bytes));
        if self.samples.len() > SAMPLES_MAX_COUNT {
            self.samples.pop_front();
        }
    }

    /// The progress, for an operator. `None`: the backlog is small, or too new to have a rate.
    pub(super) fn describe(&self) -> Option<String> {
        let missing_bytes: u64 = self.missing_bytes.values().sum();
        let &(oldest_at, oldest_gained_bytes) = self.samples.front()?;
        let elapsed = self.samples.back()?.0 - oldest_at;
        if missing_bytes < REPORTED_BYTES_MIN || elapsed.is_zero() {
            return None;
        }

        let done_bytes = self.gained_bytes.max(0) as u64;
        let percent = 100 * done_bytes / (done_bytes + missing_bytes);
        let bytes_per_second =
            ((self.gained_bytes - oldest_gained_bytes).max(0) as f64 / elapsed.as_secs_f64()) as u64;
        let outlook = match missing_bytes.checked_div(bytes_per_second) {
            Some(seconds) => format!("about {} left at {}/s", rounded(seconds), ByteSize(bytes_per_second)),
            None => {
                "the backlog is not shrinking, so check the leaders, the disks and the network".to_owned()
            }
        };
        Some(format!(
            "{percent}% done, with {} to copy for {} of its replicas; {outlook}",
            ByteSize(missing_bytes),
            self.missing_bytes.len()
        ))
    }
}

/// How many bytes of the leader's log a follower lacks.
///
/// The estimate compares sizes, because offsets mislead when records differ in size. Records that the leader has deleted
/// meanwhile do not count towards the follower's size.
pub(super) fn missing_bytes(follower: &PartitionView, leader: &PartitionView) -> u64 {
    let record_count = follower.high_watermark.0.saturating_sub(follower.log_start.0);
    let deleted_count = leader.log_start.0.saturating_sub(follower.log_start.0).min(record_count);
    let deleted_bytes = follower.size_bytes as f64 * deleted_count as f64 / record_count.max(1) as f64;
    (leader.size_bytes + deleted_bytes as u64).saturating_sub(follower.size_bytes)
}

fn rounded(seconds: u64) -> humantime::FormattedDuration {
    let unit_seconds = if seconds < 120 { 5 } else { 60 };
    humantime::format_duration(Duration::from_secs(seconds.max(1).next_multiple_of(unit_seconds)))
}

#[cfg(test)]
mod tests;
