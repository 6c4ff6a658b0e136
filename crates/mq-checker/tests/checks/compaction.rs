//! C16, for a partition with two values of key 1, then a value and a tombstone of key 2.

use mq_checker::history::{CompactionFact, Event, Fact, KeyedRecord};
use mq_checker::{Check, Checker};
use mq_types::{Offset, QuorumId, ReplicaId};

/// The violations if replicas with these offsets are read one after the other.
fn violations(logs: &[&[u64]]) -> Vec<Check> {
    let records = [(1, false), (1, false), (2, false), (2, true)]
        .map(|(key, is_tombstone)| KeyedRecord { key, is_tombstone });
    let reads = (1..).zip(logs).map(|(id, log)| CompactionFact::Read {
        voter: Some(ReplicaId(id)),
        range: Offset(0)..Offset(4),
        offsets: log.iter().copied().map(Offset).collect(),
    });
    let mut checker = Checker::default();
    for fact in [CompactionFact::Committed(records.into())].into_iter().chain(reads) {
        checker.observe(&Event { at_us: 0, fact: Fact::Compaction(QuorumId(1024), fact) });
    }
    checker.finish().iter().map(|violation| violation.check).collect()
}

#[test]
fn replicas_may_have_compacted_more_or_less() {
    assert_eq!(violations(&[&[1, 3], &[0, 1, 2, 3], &[1], &[1, 3]]), []);
}

#[test]
fn the_last_value_of_a_key_must_stay() {
    assert_eq!(violations(&[&[0, 3]]), [Check::C16]);
}

#[test]
fn a_tombstone_must_outlive_the_value_on_all_replicas() {
    assert_eq!(violations(&[&[1, 2]]), [Check::C16]);
    assert_eq!(violations(&[&[1], &[1, 2, 3]]), [Check::C16]);
}
