//! Which partitions of a shard store their producer table and queues to shorten recovery, and when.
//!
//! A snapshot costs up to four syncs, and recovery one read for each entry after it. So snapshots go by time and
//! entries, not by bytes, and are taken in one round, whose syncs they share. A partition in use would soon need the next
//! one, so it waits until it sleeps, or until recovery would read too much. None is taken for a stop.

use mq_types::QuorumId;
use std::cmp::Reverse;

/// How often a shard takes snapshots, in ticks, and how many at most.
pub(crate) const SNAPSHOT_INTERVAL_TICKS: u64 = 20;
const SNAPSHOTS_AT_ONCE_MAX: usize = 128;
/// How many entries recovery may have to read for one partition that is awake, and for all of a shard.
const AWAKE_PARTITION_ENTRIES_MAX: usize = 8_192;
const AWAKE_SHARD_ENTRIES_MAX: usize = 131_072;

/// The entries that a snapshot of one partition would spare recovery.
pub(crate) struct Unsaved {
    pub(crate) quorum: QuorumId,
    pub(crate) entries_count: usize,
    pub(crate) is_awake: bool,
}

/// The partitions that take a snapshot now.
pub(crate) fn choose_snapshots(mut backlogs: Vec<Unsaved>) -> Vec<QuorumId> {
    backlogs.sort_by_key(|backlog| Reverse(backlog.entries_count));
    let mut kept_count = 0;
    // The smallest backlogs are kept first.
    let is_due = |backlog: &&Unsaved| {
        let fits =
            backlog.entries_count <= AWAKE_PARTITION_ENTRIES_MAX.min(AWAKE_SHARD_ENTRIES_MAX - kept_count);
        let is_kept = backlog.is_awake && fits;
        if is_kept {
            kept_count += backlog.entries_count;
        }
        !is_kept
    };
    let due = Vec::from_iter(backlogs.iter().rev().filter(is_due).map(|backlog| backlog.quorum));
    due.into_iter().rev().take(SNAPSHOTS_AT_ONCE_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(backlogs: impl IntoIterator<Item = (usize, bool)>) -> Vec<u64> {
        let backlog =
            |((entries_count, is_awake), at)| Unsaved { quorum: QuorumId(at), entries_count, is_awake };
        choose_snapshots(backlogs.into_iter().zip(0..).map(backlog).collect())
            .iter()
            .map(|quorum| quorum.0)
            .collect()
    }

    #[test]
    fn partitions_that_are_awake_wait_until_they_or_their_shard_have_too_many_entries() {
        assert_eq!(chosen([(200, true), (200, false), (8_192, true), (usize::MAX, true)]), [3, 1]);
        assert_eq!(chosen((0..17).map(|at| (8_000 + at, true))), [16]);
        assert_eq!(chosen((0..1_000).map(|at| (200 + at, false))), Vec::from_iter((872..1_000).rev()));
    }
}
