//! Tests of how long requests wait for a read index, and which confirmation counts for them.

use super::ReadIndexes;
use mq_model::api::RequestId;
use mq_types::Index;

/// Requests 1 and 2, which came at 0 and at 100 ms, and wait with the contexts 1 and 2.
fn two_waiting() -> ReadIndexes {
    let mut reads = ReadIndexes::default();
    for (id, now_ms) in [(1, 0), (2, 100)] {
        assert!(reads.add(RequestId(id)));
        assert_eq!(reads.ask(now_ms), Some(id));
    }
    reads
}

#[test]
fn a_confirmation_releases_only_its_own_requests_once_its_index_is_applied() {
    let mut reads = two_waiting();
    reads.confirm(1, Index(7));
    assert_eq!(reads.take_ready(Index(6)), []);
    assert_eq!(reads.take_ready(Index(7)), [RequestId(1)]);
}

#[test]
fn an_unconfirmed_read_index_is_asked_for_every_half_second_with_a_new_context() {
    let mut reads = two_waiting();
    reads.confirm(2, Index(7));
    assert_eq!([499, 500, 999, 1_000].map(|ms| reads.ask_again(ms)), [vec![], vec![3], vec![], vec![4]]);
    reads.confirm(4, Index(6));
    assert_eq!(reads.take_ready(Index(6)), [RequestId(1)]);
}

#[test]
fn a_request_expires_after_five_seconds_even_if_it_was_asked_for_again() {
    let mut reads = two_waiting();
    reads.ask_again(4_000);
    let expired = [4_999, 5_000, 5_100].map(|ms| reads.take_expired(ms));
    assert_eq!(expired, [vec![], vec![RequestId(1)], vec![RequestId(2)]]);
    assert!(reads.is_empty());
}

#[test]
fn ten_thousand_requests_may_wait_and_each_that_leaves_makes_room() {
    let mut reads = two_waiting();
    assert_eq!((3..10_010).find(|id| !reads.add(RequestId(*id))), Some(10_001));
    assert_eq!(reads.take_expired(5_000), [RequestId(1)]);
    assert_eq!([10_001, 10_002].map(|id| reads.add(RequestId(id))), [true, false]);
}

#[test]
fn a_confirmation_counts_although_the_read_index_was_asked_for_again_meanwhile() {
    for context in [1, 3] {
        let mut reads = two_waiting();
        assert_eq!([500, 1_000].map(|ms| reads.ask_again(ms).len()), [1, 2]);
        reads.confirm(context, Index(7));
        assert_eq!(reads.take_ready(Index(7)), [RequestId(1)]);
    }
}
