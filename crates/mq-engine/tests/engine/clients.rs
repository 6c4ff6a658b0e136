//! The broker's own clients, by their requests and outcomes: the ending of transactions, members, and consumers of queues.

use mq_engine::api::Error;
use mq_engine::client::consumer::Consumer;
use mq_engine::client::credit::Credit;
use mq_engine::client::finisher::{Finisher, Request};
use mq_engine::client::membership::Membership;
use mq_engine::groups::{Action, Ending, Heartbeat, HeartbeatReply, Marker, Subscription};
use mq_engine::queues::{Ack, ConsumerId, Pulled, Role, Token, Verdict};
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

fn ack(verdict: Verdict, offset: u64) -> Ack {
    Ack::new(verdict, vec![Token { offset, ..Token::default() }])
}

#[test]
fn acks_share_a_request_and_no_pull_overtakes_a_return() {
    let mut consumer = Consumer::new(Role::Subscriber, Credit::UNLIMITED);
    let feed = consumer.add_feed(ConsumerId::default(), String::new(), false);
    assert!(consumer.acknowledge(feed, ack(Verdict::Return, 1), 'a', 0));
    assert!(!consumer.acknowledge(feed, ack(Verdict::Accept, 2), 'b', 0));
    let sent = consumer.next_acks(feed, 0);
    assert_eq!(sent, Some(vec![ack(Verdict::Return, 1), ack(Verdict::Accept, 2)]));
    assert!(consumer.acks_answered(feed, Err(NO_LEADER), true, 10).is_none());
    assert_eq!(consumer.next_acks(feed, 60), sent);
    assert!(!consumer.has_room(feed));

    let lost = ack(Verdict::Accept, 2).tokens;
    let results = Vec::from_iter(consumer.acks_answered(feed, Ok(lost.clone()), true, 70).unwrap());
    assert_eq!(results, [('a', Ok(Vec::new())), ('b', Ok(lost))]);
    assert!(consumer.has_room(feed));
    assert_eq!(consumer.next_acks(feed, 70), None);
}

#[test]
fn a_consumer_whose_acks_are_given_up_ends_without_using_attempts() {
    let mut consumer = Consumer::new(Role::Subscriber, Credit::UNLIMITED);
    let feed = consumer.add_feed(ConsumerId::default(), String::new(), false);
    consumer.acknowledge(feed, ack(Verdict::Accept, 1), (), 0);
    consumer.next_acks(feed, 0);
    let results = Vec::from_iter(consumer.acks_answered(feed, Err(NO_LEADER), true, 30_000).unwrap());
    assert_eq!(results, [((), Err(NO_LEADER))]);
    assert_eq!(consumer.failure, Some(NO_LEADER));
    consumer.role = Role::Gone;
    let goodbye = consumer.pull_nothing(true, 30_000);
    assert!(consumer.sending(feed, &goodbye, false).presence.unwrap().is_interrupted);
}

#[test]
fn no_credit_waits_at_an_empty_partition_while_there_are_others() {
    let mut consumer = Consumer::<()>::new(Role::Subscriber, Credit { records: 5, ..Credit::UNLIMITED });
    let [empty, other] = [(); 2].map(|()| consumer.add_feed(ConsumerId::default(), String::new(), false));
    let pull = consumer.pull_records(empty, |count| count).unwrap();
    assert_eq!((pull.records_max, pull.wait_ms), (5, 0));
    assert!(!consumer.has_room(other));
    consumer.sending(empty, &pull, false);
    consumer.pulled(empty, &Pulled::default(), 1);
    consumer.free_reserved(empty, 1);

    let poll = consumer.pull_records(empty, |count| count).unwrap();
    assert_eq!((poll.records_max, poll.wait_ms), (0, 3_000));
    assert_eq!(consumer.pull_records(other, |count| count).unwrap().records_max, 5);
}
