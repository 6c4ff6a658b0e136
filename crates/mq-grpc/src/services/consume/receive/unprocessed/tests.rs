//! What is committed and released after each response.

use super::*;

fn partition(partition: i32) -> TopicPartition {
    TopicPartition { topic: "t".into(), partition, ..Default::default() }
}

fn offset(number: i32, next_offset: i64) -> CommittedOffset {
    CommittedOffset { topic_partition: Some(partition(number)), next_offset, ..Default::default() }
}

/// Two responses of partition 0, with one of partition 1 between them.
fn three_responses() -> Unprocessed {
    let mut unprocessed = Unprocessed::default();
    for offset in [offset(0, 10), offset(1, 5), offset(0, 20)] {
        unprocessed.push(offset);
    }
    unprocessed
}

/// For each response, the offset that is committed and whether its partition is released.
fn process_all(mut unprocessed: Unprocessed) -> Vec<(Option<i64>, bool)> {
    let all = std::iter::from_fn(|| unprocessed.pop());
    all.map(|done| (done.commit.map(|offset| offset.next_offset), done.release.is_some())).collect()
}

#[test]
fn a_revoked_partition_is_released_with_its_last_response_or_else_at_once() {
    let mut unprocessed = three_responses();
    assert_eq!(unprocessed.revoke(vec![partition(0), partition(2)]), [partition(2)]);
    assert_eq!(process_all(unprocessed), [(Some(10), false), (Some(5), false), (Some(20), true)]);
}

#[test]
fn a_gap_is_committed_only_after_the_records_before_it() {
    let mut unprocessed = three_responses();
    assert_eq!(unprocessed.skip_to(offset(0, 30)), None);
    assert_eq!(unprocessed.skip_to(offset(2, 7)), Some(offset(2, 7)));
    assert_eq!(process_all(unprocessed), [(Some(10), false), (Some(5), false), (Some(30), false)]);
}

#[test]
fn responses_from_before_a_loss_do_not_touch_a_partition_that_has_come_back() {
    let mut unprocessed = three_responses();
    unprocessed.revoke(vec![partition(0)]);
    unprocessed.lose(&[partition(0)]);
    unprocessed.push(offset(0, 50));

    let expected = [(None, false), (Some(5), false), (None, false), (Some(50), false)];
    assert_eq!(process_all(unprocessed), expected);
}
