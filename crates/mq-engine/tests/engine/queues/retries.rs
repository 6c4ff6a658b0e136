//! A record that comes back goes to another consumer if one has room, and its dead letter says how it has last failed.

use super::credit::prefetch;
use super::{PLAIN, Queue};
use mq_model::queues::{Ack, Acknowledge, Offsets, Operation, Peek, Peeked, Pull, Role, Token, Verdict};
use mq_queues::client::holder::Holder;

#[derive(Clone, Copy, Debug)]
enum End {
    Ack(Verdict),
    Expiry,
    Operator,
}

const ENDS: [End; 5] = [
    End::Ack(Verdict::Release),
    End::Ack(Verdict::Return),
    End::Ack(Verdict::Postpone),
    End::Expiry,
    End::Operator,
];

/// A queue whose only record is locked by the returned subscriber.
fn held(configs: &[(&str, &str)], priority: i32) -> (Queue, Holder, Vec<Token>) {
    let mut queue = Queue::with(&[&[("backoff.ms", "0"), ("lock.ms", "1000")], configs].concat());
    let mut holder = queue.subscribe(1, prefetch(9), priority);
    queue.send(&[PLAIN]);
    let tokens = queue.take(&mut holder, 1);
    (queue, holder, tokens)
}

fn end_delivery(queue: &mut Queue, end: End, tokens: &[Token]) {
    match end {
        End::Ack(verdict) => assert_eq!(queue.ack(verdict, tokens), 0),
        End::Expiry => queue.broker.pass(1_000),
        End::Operator => drop(queue.call(Operation::ReleaseLocks(Offsets::default()))),
    }
}

#[test]
fn another_consumer_gets_the_record_although_the_last_holder_has_waited_longer() {
    for end in ENDS {
        let (mut queue, mut last, tokens) = held(&[], 0);
        let mut other = queue.subscribe(2, prefetch(9), 0);
        let first_pull = queue.wait(&mut last, Role::Subscriber);
        let second_pull = queue.wait(&mut other, Role::Subscriber);
        end_delivery(&mut queue, end, &tokens);
        assert_eq!(queue.got(&mut other, second_pull), Some(vec![0]), "{end:?}");
        assert_eq!(queue.got(&mut last, first_pull), None, "{end:?}");
    }
}

#[test]
fn the_last_holder_gets_it_at_once_if_no_equal_has_room() {
    let cases = [("busy", 0, "false"), ("lower", 1, "false"), ("standing by", 0, "true")];
    for (end, (other_is, priority, is_single)) in
        ENDS.into_iter().flat_map(|end| cases.map(|case| (end, case)))
    {
        let (mut queue, mut last, tokens) = held(&[("single.consumer", is_single)], priority);
        let mut other = queue.subscribe(2, prefetch(9), 0);
        let pull = queue.wait(&mut last, Role::Subscriber);
        if other_is != "busy" {
            queue.wait(&mut other, Role::Subscriber);
        }
        end_delivery(&mut queue, end, &tokens);
        assert_eq!(queue.got(&mut last, pull), Some(vec![0]), "{end:?}, and the other is {other_is}");
    }
}

#[test]
fn a_consumer_that_only_asks_has_a_moment_to_come_for_the_record() {
    for comes in [true, false] {
        let (mut queue, mut last, tokens) = held(&[], 0);
        let mut other = queue.subscribe(2, prefetch(9), 0);
        let presence = Some(other.presence(Role::Subscriber));
        let asking = queue.ask(Operation::Pull(Pull { presence, wait_ms: 3_000, ..Pull::default() }));
        queue.broker.settle();
        queue.ack(Verdict::Release, &tokens);
        assert_eq!(queue.got(&mut other, asking), Some(vec![]));

        let pull = queue.wait(&mut last, Role::Subscriber);
        assert_eq!(queue.got(&mut last, pull), None);
        if comes {
            assert_eq!(queue.take(&mut other, 1).len(), 1);
        }
        queue.broker.pass(400);
        assert_eq!(queue.got(&mut last, pull), (!comes).then(|| vec![0]));
    }
}

#[test]
fn a_dead_letter_says_how_its_last_attempt_has_ended() {
    for expected in ["no route to host", "its lock expired", "disconnected"] {
        let (mut queue, mut holder, tokens) = held(&[("attempts.max", "1")], 0);
        match expected {
            "its lock expired" => queue.broker.pass(1_000),
            "disconnected" => {
                let presence = Some(holder.presence(Role::Gone));
                queue.call(Operation::Pull(Pull { presence, ..Pull::default() })).unwrap();
            }
            reason => {
                let acks = vec![Ack { reason: reason.to_owned(), ..Ack::new(Verdict::Release, tokens) }];
                queue.call(Operation::Acknowledge(Acknowledge { acks })).unwrap();
            }
        }

        let peek = Operation::Peek(Peek { items_max: 1, ..Peek::default() });
        let peeked: Peeked = queue.call(peek).and_then(TryInto::try_into).unwrap();
        let death = peeked.items[0].death.as_ref().expect("it has had its only attempt");
        assert!(death.reason.contains(expected), "{death:?}");
    }
}

#[test]
fn a_pull_that_ends_while_its_record_is_reserved_does_not_call_the_queue_empty() {
    let (mut queue, mut last, tokens) = held(&[], 0);
    let mut other = queue.subscribe(2, prefetch(9), 0);
    let presence = Some(other.presence(Role::Subscriber));
    queue.ask(Operation::Pull(Pull { presence, wait_ms: 3_000, ..Pull::default() }));
    queue.broker.settle();
    queue.ack(Verdict::Release, &tokens);

    let presence = Some(last.presence(Role::Subscriber));
    let id = queue.ask(Operation::Pull(Pull { presence, records_max: 1, ..Pull::default() }));
    let pulled = queue.pulled(id).unwrap();
    assert_eq!((pulled.deliveries.len(), pulled.is_inconclusive), (0, true));
}
