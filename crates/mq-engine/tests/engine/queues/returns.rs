//! Records that come back: which ends of a delivery count as attempts, who may end one, and that the order is kept.

use super::credit::{offsets, prefetch};
use super::{PLAIN, Queue};
use mq_engine::Input;
use mq_model::queues::{
    Ack, Acknowledge, DELIVER_AT_HEADER, LEASE_MS, Operation, Presence, Pull, Role, Token, Verdict,
};
use mq_types::BrokerId;

impl Queue {
    fn broker_goes_down(&mut self, broker: u32) {
        self.broker.shards[0].inputs.push(Input::PeerDown { broker: BrokerId(broker) });
        self.broker.settle();
    }

    /// Pulls one record, and returns how often it has failed and how often it was given back.
    fn history(&mut self, pull: Pull) -> (u32, u32) {
        let id = self.ask(Operation::Pull(Pull { records_max: 1, ..pull }));
        let delivery = self.pulled(id).expect("it does not wait").deliveries[0];
        assert!(delivery.is_redelivered);
        (delivery.token.attempts, delivery.returns_count)
    }
}

#[test]
fn a_consumer_that_leaves_has_failed_unless_its_broker_has_ended_it() {
    for (is_interrupted, expected) in [(false, (1, 0)), (true, (0, 1))] {
        let mut queue = Queue::with(&[]);
        let mut holder = queue.subscribe(1, prefetch(1), 0);
        queue.send(&[PLAIN]);
        queue.take(&mut holder, 1);
        let presence = Some(Presence { is_interrupted, ..holder.presence(Role::Gone) });
        queue.call(Operation::Pull(Pull { presence, ..Pull::default() })).unwrap();
        assert_eq!(queue.history(Pull::default()), expected);
    }
}

#[test]
fn a_consumer_that_leaves_before_a_new_leader_knows_it_counts_no_attempt() {
    let mut queue = Queue::with(&[]);
    let mut holder = queue.subscribe(1, prefetch(1), 0);
    queue.send(&[PLAIN]);
    queue.take(&mut holder, 1);
    queue.broker = queue.broker.crash();
    queue.broker.settle();
    queue.take(&mut holder, 0); // it learns that it must name its locks
    queue.wait(&mut holder, Role::Gone);
    queue.broker.pass(700);
    assert_eq!(queue.history(Pull::default()), (0, 1));
}

#[test]
fn a_new_leader_gives_consumers_time_to_name_their_locks() {
    let mut queue = Queue::with(&[]);
    let mut holder = queue.subscribe(1, prefetch(1), 0);
    queue.send(&[PLAIN; 2]);
    queue.take(&mut holder, 1);
    queue.broker = queue.broker.crash();
    queue.broker.settle();
    let mut other = queue.subscribe(2, prefetch(9), 0);
    let waiting = queue.wait(&mut other, Role::Subscriber);
    assert_eq!(queue.got(&mut other, waiting), None);
    (0..2).for_each(|_| drop(queue.take(&mut holder, 0)));
    queue.broker.pass(700);
    assert_eq!(queue.got(&mut other, waiting), Some(vec![1]));
}

#[test]
fn the_successor_of_a_single_consumer_waits_while_that_finishes() {
    let mut queue = Queue::with(&[("single.consumer", "true")]);
    let [mut active, mut successor] = [1, 2].map(|number| queue.subscribe(number, prefetch(9), 0));
    queue.send(&[PLAIN; 3]);
    let held = queue.take(&mut active, 2);
    let waiting = queue.wait(&mut successor, Role::Subscriber);
    let presence = Some(Presence { is_finishing: true, ..active.presence(Role::Holder) });
    queue.call(Operation::Pull(Pull { presence, ..Pull::default() })).unwrap();
    queue.ack(Verdict::Return, &held[1..]);
    assert_eq!(queue.got(&mut successor, waiting), None);
    queue.ack(Verdict::Accept, &held[..1]);
    assert_eq!(queue.got(&mut successor, waiting), Some(vec![1, 2]));
}

#[test]
fn the_successor_of_a_single_consumer_waits_for_all_that_finish() {
    let mut queue = Queue::with(&[]);
    let mut consumers = [1, 2, 3].map(|number| queue.subscribe(number, prefetch(9), 0));
    queue.send(&[PLAIN; 3]);
    let held = [0, 1].map(|at| queue.take(&mut consumers[at], 1));
    queue.configure(&[("single.consumer", "true")]);
    for finishing in &mut consumers[..2] {
        let presence = Some(Presence { is_finishing: true, ..finishing.presence(Role::Holder) });
        queue.call(Operation::Pull(Pull { presence, ..Pull::default() })).unwrap();
    }
    let waiting = queue.wait(&mut consumers[2], Role::Subscriber);
    queue.ack(Verdict::Accept, &held[1]);
    assert_eq!(queue.got(&mut consumers[2], waiting), None);
    queue.ack(Verdict::Return, &held[0]);
    assert_eq!(queue.got(&mut consumers[2], waiting), Some(vec![0, 2]));
}

#[test]
fn a_lease_that_ends_counts_no_attempt() {
    let mut queue = Queue::with(&[("attempts.max", "1")]);
    let mut holder = queue.subscribe(1, prefetch(1), 0);
    queue.send(&[PLAIN]);
    queue.take(&mut holder, 1);
    queue.broker.pass(LEASE_MS);
    assert_eq!(queue.history(Pull::default()), (0, 1));
}

#[test]
fn a_lock_of_nobody_expires_without_an_attempt_if_its_broker_was_down() {
    for (down, expected) in [(2, (0, 1)), (3, (1, 0))] {
        let mut queue = Queue::with(&[("lock.ms", "100"), ("backoff.ms", "0")]);
        queue.send(&[PLAIN]);
        queue.call(Operation::Pull(Pull { records_max: 1, broker: Some(2), ..Pull::default() })).unwrap();
        queue.broker_goes_down(down);
        assert_eq!(queue.pull(1), [], "the worker may acknowledge through another broker");
        queue.broker.pass(100);
        assert_eq!(queue.history(Pull::default()), expected);
    }
}

#[test]
fn an_implied_release_counts_no_attempt_after_a_change_of_the_leader() {
    for (has_restarted, expected) in [(false, (1, 0)), (true, (0, 1))] {
        let mut queue = Queue::with(&[("backoff.ms", "0")]);
        queue.send(&[PLAIN]);
        let ack = Ack { is_implied: true, ..Ack::new(Verdict::Release, queue.pull(1)) };
        if has_restarted {
            queue.broker = queue.broker.crash();
            queue.broker.pass(700);
        }
        queue.call(Operation::Acknowledge(Acknowledge { acks: vec![ack] })).unwrap();
        assert_eq!(queue.history(Pull::default()), expected);
    }
}

#[test]
fn a_locked_record_is_not_settled_without_its_secret() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    let id = queue.ask(Operation::Pull(Pull { records_max: 1, secret: 77, ..Pull::default() }));
    let token = queue.pulled(id).unwrap().deliveries[0].token;
    assert_eq!(queue.ack(Verdict::Accept, &[Token { secret: 0, ..token }]), 1);
    assert_eq!((queue.ack(Verdict::Accept, &[token]), queue.counts()), (0, [0; 4]));
}

#[test]
fn a_late_ack_counts_only_for_a_record_that_may_have_been_delivered() {
    let mut queue = Queue::with(&[("lock.ms", "100")]);
    queue.send(&[PLAIN; 3]);
    queue.send_with(DELIVER_AT_HEADER, i64::MAX);
    let tokens = queue.pull(2);
    queue.broker.pass(200);
    let made_up = [2, 3].map(|offset| Token { offset, ..tokens[0] });
    assert_eq!([queue.ack(Verdict::Accept, &made_up), queue.ack(Verdict::Reject, &made_up)], [2, 2]);
    assert_eq!((queue.ack(Verdict::Accept, &tokens[..1]), queue.counts()), (0, [1, 0, 2, 0]));

    queue.broker = queue.broker.crash();
    queue.broker.settle();
    assert_eq!(queue.ack(Verdict::Accept, &[tokens[1], made_up[1]]), 1);
    assert_eq!(queue.counts(), [1, 0, 1, 0], "the delayed record stays");
}

#[test]
fn a_pull_does_not_overtake_a_return_that_is_not_committed() {
    for verdict in [Verdict::Return, Verdict::Release] {
        let mut queue = Queue::with(&[("backoff.ms", "0")]);
        queue.send(&[PLAIN; 2]);
        let acks = vec![Ack::new(verdict, queue.pull(1))];
        queue.ask(Operation::Acknowledge(Acknowledge { acks }));
        let id = queue.ask(Operation::Pull(Pull { records_max: 1, ..Pull::default() }));
        (0..3).for_each(|_| queue.broker.turn()); // nothing is committed without a sync
        assert_eq!(queue.pulled(id).unwrap().deliveries[0].token.offset, 0);
    }
}

#[test]
fn a_pull_that_ends_before_a_slow_commit_does_not_call_the_queue_empty() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    let acks = vec![Ack::new(Verdict::Return, queue.pull(1))];
    let pull = || Operation::Pull(Pull { records_max: 1, ..Pull::default() });
    let id = queue.ask(pull());
    assert_eq!(queue.pulled(id).map(|pulled| pulled.is_inconclusive), Some(false));

    queue.ask(Operation::Acknowledge(Acknowledge { acks }));
    let id = queue.ask(pull());
    for _ in 0..20 {
        queue.broker.turn(); // nothing is committed without a sync
        queue.broker.now.monotonic_ms += 100;
        queue.broker.shards.iter_mut().for_each(|shard| shard.inputs.push(Input::Tick));
    }
    let pulled = queue.pulled(id).unwrap();
    assert_eq!((pulled.deliveries.len(), pulled.is_inconclusive), (0, true));
}

#[test]
fn a_new_leader_keeps_the_single_consumer_that_holds_records() {
    let mut queue = Queue::with(&[("single.consumer", "true")]);
    let mut active = queue.subscribe(2, prefetch(9), 0);
    queue.send(&[PLAIN; 2]);
    queue.take(&mut active, 1);
    queue.broker = queue.broker.crash();
    queue.broker.settle();
    let mut older = queue.subscribe(1, prefetch(9), 0);
    (0..2).for_each(|_| drop(queue.take(&mut active, 0)));
    queue.broker.pass(700);
    assert_eq!((queue.take(&mut older, 9), offsets(&queue.take(&mut active, 9))), (vec![], vec![1]));
}

#[test]
fn a_made_up_token_settles_no_record_whose_lock_has_ended() {
    let mut queue = Queue::with(&[("lock.ms", "100")]);
    queue.send(&[PLAIN; 2]);
    let tokens = queue.pull(2);
    queue.broker.pass(200);
    let made_up = [Token { secret: 0, ..tokens[0] }, Token { offset: 1, ..tokens[0] }];
    assert_eq!((queue.ack(Verdict::Accept, &made_up), queue.counts()), (2, [0, 0, 2, 0]));

    queue.broker = queue.broker.crash();
    queue.broker.settle();
    assert_eq!((queue.ack(Verdict::Accept, &made_up), queue.counts()), (2, [0, 0, 2, 0]));
    assert_eq!((queue.ack(Verdict::Accept, &tokens), queue.counts()), (0, [0; 4]));
}
