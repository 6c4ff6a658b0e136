//! Counts what is written to and read from each partition, between two samples of the history. Idle partitions cost
//! nothing.

use mq_types::QuorumId;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// Each bucket of latencies is 9 % wider than the one before.
const BUCKETS_PER_DOUBLING: f64 = 8.0;

/// The traffic of this broker since the last sample.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The partitions that had any.
    pub partitions: HashMap<QuorumId, PartitionTraffic>,
    /// How many commits have taken up to `2 ^ (key / BUCKETS_PER_DOUBLING)` seconds.
    commits: BTreeMap<i16, u64>,
}

/// The traffic of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct PartitionTraffic {
    /// Records that were appended.
    pub records_in: u64,
    /// The size of their batches.
    pub bytes_in: u64,
    /// The size of the batches that were read.
    pub bytes_out: u64,
}

impl Traffic {
    pub(crate) fn count_commit(&mut self, took: Duration) {
        let bucket = (took.as_secs_f64().log2() * BUCKETS_PER_DOUBLING).ceil() as i16;
        *self.commits.entry(bucket).or_default() += 1;
    }

    /// The time within which 99 of 100 commits were done; `None`: there was no commit.
    pub fn commit_p99_seconds(&self) -> Option<f64> {
        let (slowest_count, mut seen_count) = (self.commits.values().sum::<u64>() / 100, 0);
        let (bucket, _) = self.commits.iter().rev().find(|(_, count)| {
            seen_count += **count;
            seen_count > slowest_count
        })?;
        Some((f64::from(*bucket) / BUCKETS_PER_DOUBLING).exp2())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentile_leaves_out_one_commit_in_a_hundred() {
        let mut traffic = Traffic::default();
        assert_eq!(traffic.commit_p99_seconds(), None);
        for ms in [1; 98].into_iter().chain([250, 4_000]) {
            traffic.count_commit(Duration::from_millis(ms));
        }
        assert_eq!(traffic.commit_p99_seconds(), Some(0.25));
    }
}
