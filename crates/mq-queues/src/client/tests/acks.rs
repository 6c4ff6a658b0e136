//! Tests of a consumer's acks and pulls.

use super::publisher::NO_LEADER;
use crate::client::consumer::Consumer;
use crate::client::credit::Credit;
use mq_model::queues::{Ack, ConsumerId, Pulled, Role, Token, Verdict};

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
    assert_eq!((poll.records_max, poll.wait_ms), (0, 30_000));
    assert_eq!(consumer.pull_records(other, |count| count).unwrap().records_max, 5);
}
