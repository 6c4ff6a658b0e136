//! What is remembered of leaders.

use super::*;
use mq_types::Term;

fn leader(broker: u32, term: u64) -> Leader {
    Leader { broker: BrokerId(broker), term: Term(term) }
}

#[test]
fn the_term_of_a_quorum_never_goes_back_not_even_after_a_refusal() {
    let (leaders, quorum) = (Leaders::default(), QuorumId(1_024));
    assert_eq!(leaders.learn(quorum, leader(2, 5)), leader(2, 5));
    leaders.note::<FindLeader>(quorum, leader(2, 5), &Err(NO_LEADER));
    assert_eq!(leaders.learn(quorum, leader(1, 4)), leader(2, 5));
    assert!(leaders.0.lock()[&quorum].has_refused);
    assert_eq!(leaders.learn(quorum, leader(2, 0)), leader(2, 5));
    assert_eq!(leaders.learn(quorum, leader(1, 6)), leader(1, 6));
    leaders.note::<FindLeader>(quorum, leader(2, 5), &Err(NO_LEADER));
    assert!(!leaders.0.lock()[&quorum].has_refused, "a late refusal says nothing of the new leader");
}
