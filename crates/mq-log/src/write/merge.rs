//! Merges several writes of one replica in a round into one.
//!
//! Brokers have a write queue in front of the store, which passes at most one write of each replica. Only callers
//! without such a queue, like tests, need this module.

use mq_types::persist::{ReplicaWrite, Trim};
use std::collections::BTreeMap;

/// Merges the writes of each replica. The replicas stay in the order in which they first appear.
pub(crate) fn by_replica(writes: Vec<ReplicaWrite>) -> Vec<ReplicaWrite> {
    let mut round: Vec<ReplicaWrite> = Vec::with_capacity(writes.len());
    let mut places = BTreeMap::new();
    for write in writes {
        let place = *places.entry(write.quorum).or_insert(round.len());
        match round.get_mut(place) {
            None => round.push(write),
            Some(earlier) => {
                let (quorum, replica) = (earlier.quorum, earlier.replica);
                assert!(
                    !earlier.delete,
                    "replica {replica} of quorum {quorum} is deleted and written to at once"
                );
                merge(earlier, write);
            }
        }
    }
    round
}

/// Merges a later write of the same replica into an earlier one. Where both set a value, the later one counts.
fn merge(earlier: &mut ReplicaWrite, later: ReplicaWrite) {
    assert_eq!(
        (earlier.quorum, earlier.replica),
        (later.quorum, later.replica),
        "writes of one replica merge"
    );
    assert!(later.create.is_none(), "replica {} is created twice", later.replica);
    if later.install.is_some() {
        earlier.install = later.install;
        earlier.entries.clear();
        earlier.membership = None;
        earlier.snapshot = None;
        earlier.trim = None;
        earlier.evict = None;
        earlier.roll = false;
    }
    if let Some(first) = later.entries.first() {
        // The later write replaces the earlier entries from its first index on.
        let kept = earlier.entries.partition_point(|entry| entry.index < first.index);
        earlier.entries.truncate(kept);
    }
    earlier.entries.extend(later.entries);
    earlier.vote = later.vote.or(earlier.vote);
    earlier.commit = earlier.commit.max(later.commit);
    earlier.membership = later.membership.or(earlier.membership.take());
    earlier.forces_members |= later.forces_members;
    earlier.accept |= later.accept;
    earlier.health = later.health.or(earlier.health);
    earlier.snapshot = later.snapshot.or(earlier.snapshot.take());
    assert!(earlier.swap.is_none() || later.swap.is_none(), "a pass waits for each of its swaps");
    earlier.swap = later.swap.or(earlier.swap.take());
    earlier.compaction = later.compaction.or(earlier.compaction);
    earlier.roll |= later.roll;
    earlier.evict = earlier.evict.max(later.evict);
    earlier.trim = Trim::merge(earlier.trim, later.trim);
    earlier.plausible_time_ms_max = later.plausible_time_ms_max;
    earlier.segment_size_bytes_max = later.segment_size_bytes_max.or(earlier.segment_size_bytes_max);
    earlier.delete |= later.delete;
    earlier.quarantine |= later.quarantine;
}
