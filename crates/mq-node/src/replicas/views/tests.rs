//! Waiting for a quorum's leader, and submitting in its term.

use super::*;
use mq_testkit::unit::view;
use mq_types::Offset;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

#[test]
fn the_wait_for_a_leader_ends_when_this_replica_serves_or_another_one_leads() {
    for (leader, serving, ends) in
        [(None, false, false), (Some(1), false, false), (Some(1), true, true), (Some(2), false, true)]
    {
        let (views, quorum) = (Views::default(), QuorumId(1_024));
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
    let (views, quorum) = (Views::default(), QuorumId(1_024));
    views.publish(quorum, PartitionView { term: Term(5), ..view(Some(1), true) });
    assert_eq!(
        [3, 5].map(|term| views.until_term(quorum, Term(term), || "submitted")),
        [None, Some("submitted")]
    );
}

#[test]
fn appends_do_not_wake_those_who_wait_for_another_leader() {
    struct Woken(AtomicBool);
    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let (views, quorum) = (Views::default(), QuorumId(1_024));
    let woken = Arc::new(Woken(AtomicBool::new(false)));
    let waker = Waker::from(Arc::clone(&woken));
    views.publish(quorum, view(Some(1), true));
    let mut changed = std::pin::pin!(views.leader_changed(quorum));
    assert!(changed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    views.publish(quorum, PartitionView { high_watermark: Offset(7), ..view(Some(1), true) });
    assert!(!woken.0.load(Ordering::Relaxed));
    views.publish(quorum, view(Some(2), false));
    assert!(woken.0.load(Ordering::Relaxed));
    assert!(changed.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
}
