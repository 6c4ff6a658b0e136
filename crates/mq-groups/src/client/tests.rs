//! Tests of the finisher and of a membership, by their requests and outcomes.

use super::finisher::{Finisher, Request};
use super::membership::Membership;
use mq_model::api::Error;
use mq_model::groups::{Action, Ending, Heartbeat, HeartbeatReply, Marker, Subscription};
use mq_types::ErrorReason;

const NO_LEADER: Error = Error::NoLeader { retry_after_ms: 0 };

fn finisher(partitions_count: u64) -> Finisher {
    let (quorums, groups) = ((0..partitions_count).collect(), vec!["group".to_owned()]);
    Finisher::new(Ending { id: "id".to_owned(), marker: Marker::default(), quorums, groups })
}

fn requests(finisher: &mut Finisher) -> Vec<Request> {
    std::iter::from_fn(|| finisher.next_request()).collect()
}

#[test]
fn a_transaction_is_completed_after_its_last_marker_is_stored() {
    let mut finisher = finisher(1);
    assert_eq!(requests(&mut finisher).len(), 2);
    finisher.answered(Ok(()));
    assert_eq!(requests(&mut finisher), []);
    finisher.answered(Ok(()));
    let complete = Request::Coordinator(Box::new(Action::Complete(Marker::default()).on("id")));
    assert_eq!(requests(&mut finisher), [complete]);
    finisher.answered(Ok(()));
    assert_eq!(requests(&mut finisher), []);
    assert_eq!(finisher.outcome(), Ok(()));
}

#[test]
fn a_failed_marker_stops_no_other_but_the_completion() {
    let mut finisher = finisher(256);
    assert_eq!(requests(&mut finisher).len(), 256);
    finisher.answered(Err(NO_LEADER));
    assert_eq!(requests(&mut finisher).len(), 1);
    (0..256).for_each(|_| finisher.answered(Ok(())));
    assert_eq!(requests(&mut finisher), []);
    assert_eq!(finisher.outcome(), Err(NO_LEADER));
}

#[test]
fn an_attempt_that_is_given_up_has_no_known_outcome() {
    let mut finisher = finisher(1);
    requests(&mut finisher);
    finisher.answered(Ok(()));
    assert_eq!(finisher.outcome().unwrap_err().reason(), ErrorReason::OutcomeUnknown);
}

fn subscription(topic: &str) -> Subscription {
    Subscription { topics: vec![topic.to_owned()], ..Subscription::default() }
}

fn member() -> Membership {
    Membership::new(Heartbeat { subscription: Some(subscription("old")), ..Heartbeat::default() })
}

fn beat(member: &mut Membership, now_ms: u64) -> Heartbeat {
    let heartbeat = member.heartbeat(now_ms, Vec::new);
    member.answered(HeartbeatReply { epoch: 1, interval_ms: 1_000, lease_ms: 4_000, ..Default::default() });
    heartbeat
}

#[test]
fn a_lease_runs_from_the_sending_of_its_heartbeat() {
    let mut member = member();
    assert!(!member.has_lease(0));
    beat(&mut member, 500);
    assert!(member.has_lease(4_499) && !member.has_lease(4_500));
    assert_eq!(beat(&mut member, 600).max_wait_ms, 1_000);
    assert_eq!(beat(&mut member, 2_600).max_wait_ms, 0, "too little of the lease is left for a hold");
}

#[test]
fn a_changed_subscription_is_repeated_since_a_late_heartbeat_may_undo_it() {
    let mut member = member();
    assert_eq!(beat(&mut member, 0).subscription, Some(subscription("old")));
    assert_eq!(beat(&mut member, 100).subscription, None);
    member.subscribe(subscription("new"));
    for now_ms in [200, 300] {
        assert_eq!(beat(&mut member, now_ms).subscription, Some(subscription("new")));
    }
}
