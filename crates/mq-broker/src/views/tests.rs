//! Waiting for a quorum's leader, and submitting in its term.

use super::*;
use crate::tests::view;
use std::task::{Context, Waker};

#[test]
fn the_wait_for_a_leader_ends_when_this_replica_serves_or_another_one_leads() {
    for (leader, serving, ends) in
        [(None, false, false), (Some(1), false, false), (Some(1), true, true), (Some(2), false, true)]
    {
        let (views, quorum) = (Views::new(), QuorumId(1_024));
        let mut waiting = std::pin::pin!(views.wait_for_leader(quorum));
        let mut has_ended = || waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        views.publish(quorum, view(None, false));
        assert!(!has_ended());
        views.remove(quorum);
        assert!(!has_ended(), "another replica may replace the deleted one");
        views.publish(quorum, view(leader, serving));
        assert_eq!(has_ended(), ends, "leader {leader:?}, serving {serving}");
    }
}

#[test]
fn a_batch_that_was_routed_in_an_earlier_term_is_not_submitted() {
    let (views, quorum) = (Views::new(), QuorumId(1_024));
    views.publish(quorum, PartitionView { term: Term(5), ..view(Some(1), true) });
    assert_eq!(
        [3, 5].map(|term| views.until_term(quorum, Term(term), || "submitted")),
        [None, Some("submitted")]
    );
}
