//! Orders of events that a test with a broker cannot force.

use super::*;

#[test]
fn a_reset_that_a_seek_has_overtaken_is_reported_but_not_followed() {
    let subscribe = v1::Subscribe { out_of_range: v1::Anchor::Latest.into(), ..Default::default() };
    let mut partitions = Partitions::new(&subscribe, 1).unwrap();
    let partition = Key::new(TopicId([1; 16]), PartitionId(0));
    let assigned = vec![HeldPartition { partition, ..Default::default() }];
    partitions.reconcile(&Assignment { partitions: assigned, revoking: Vec::new() }, &mut Vec::new());
    partitions.held.get_mut(&partition).unwrap().state = State::Resetting { from_offset: 1 };
    partitions.seek(
        &PartitionRequest {
            to: by_id(partition),
            start: OffsetSpec::Offset(5),
            bytes_max: 1,
            cuts: CutCheck::Delegated,
        },
        7,
    );
    let (_, resets) =
        partitions.begin_reading(vec![PartitionOffset { partition, offset: 9, ..Default::default() }]);
    assert!(matches!(resets[..], [v1::OffsetReset { from_offset: 1, to_offset: 9, correlation_id: 0, .. }]));
    assert!(matches!(partitions.changes[&partition], Some(OffsetSpec::Offset(5))));
}

#[test]
fn only_work_from_before_a_revocation_restarts_the_rebalance_timeout() {
    let subscribe = v1::Subscribe { explicit_release: true, ..Default::default() };
    let mut partitions = Partitions::new(&subscribe, 1).unwrap();
    let [kept, revoked] = [0, 1].map(|number| Key::new(TopicId([1; 16]), PartitionId(number)));
    let held = |partition| HeldPartition { partition, ..Default::default() };
    let at = |partition, offset| PartitionOffset { partition, offset, ..Default::default() };

    let both = Assignment { partitions: vec![held(kept), held(revoked)], revoking: Vec::new() };
    partitions.reconcile(&both, &mut Vec::new());
    partitions.begin_reading(vec![at(kept, 0), at(revoked, 0)]);
    let topic_partition = Some(named(String::new(), kept));
    partitions.admit(&v1::FetchedPartition { topic_partition, next_offset: 5, ..Default::default() });
    partitions.reconcile(
        &Assignment { partitions: vec![held(kept)], revoking: vec![held(revoked)] },
        &mut Vec::new(),
    );

    let commits = [at(kept, 5), at(kept, 6), at(revoked, 1), at(revoked, 1)];
    assert_eq!(commits.map(|offset| partitions.note_commit(&[offset])), [true, false, true, false]);
    assert!(partitions.note_commit(&[]));
}
