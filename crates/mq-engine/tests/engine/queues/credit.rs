//! Limits spare the records for which a consumer has credit, also between two pulls; and priorities of consumers.

use super::{PLAIN, Queue, batch};
use mq_model::api::Error;
use mq_model::queues::{
    Cause, ConsumerId, DELIVER_AT_HEADER, Operation, Prefetch, PrefetchChange, Presence, Pull, Role, Token,
    Verdict,
};
use mq_queues::client::holder::Holder;

pub(super) fn prefetch(records: u64) -> Prefetch {
    Prefetch { records, bytes: u64::MAX, ..Prefetch::default() }
}

impl Queue {
    /// Introduces a subscriber, which does not pull yet.
    pub(super) fn subscribe(&mut self, number: u64, prefetch: Prefetch, priority: i32) -> Holder {
        let mut holder = Holder::new(ConsumerId { number, broker: 1 }, String::new());
        let presence = Some(Presence { priority, ..holder.presence(Role::Subscriber) });
        let id = self.ask(Operation::Pull(Pull { presence, prefetch: Some(prefetch), ..Pull::default() }));
        assert_eq!(self.got(&mut holder, id), Some(vec![]));
        holder
    }

    /// Pulls for a subscriber, without waiting.
    pub(super) fn take(&mut self, holder: &mut Holder, records_max: u32) -> Vec<Token> {
        let presence = Some(holder.presence(Role::Subscriber));
        let id =
            self.ask(Operation::Pull(Pull { presence, records_max, bytes_max: u64::MAX, ..Pull::default() }));
        let pulled = self.pulled(id).expect("it does not wait");
        holder.pulled(&pulled, 0);
        pulled.deliveries.iter().map(|delivery| delivery.token).collect()
    }
}

pub(super) fn offsets(tokens: &[Token]) -> Vec<u64> {
    tokens.iter().map(|token| token.offset).collect()
}

#[test]
fn limits_spare_as_many_records_as_there_is_credit_for() {
    let cases = [
        (("length.max", "2"), Cause::Overflow, 5..8),
        (("length.max.bytes", "20"), Cause::Overflow, 5..8),
        (("ttl.ms", "0"), Cause::Expired, 5..10),
    ];
    for (limit, cause, dead) in cases {
        let mut queue = Queue::with(&[limit]);
        let mut holder = queue.subscribe(1, prefetch(5), 0);
        queue.send(&[PLAIN; 10]);
        queue.broker.pass(500);
        assert_eq!(offsets(&queue.take(&mut holder, 2)), [0, 1]);
        queue.broker.pass(500);
        assert_eq!(offsets(&queue.take(&mut holder, 3)), [2, 3, 4]);
        assert_eq!(queue.dead(), Vec::from_iter(dead.map(|offset| (offset, cause))), "{limit:?}");
    }
}

#[test]
fn an_ack_frees_credit_before_the_next_pull_and_only_for_later_records() {
    let mut queue = Queue::with(&[("ttl.ms", "0")]);
    let mut holder = queue.subscribe(1, prefetch(2), 0);
    queue.send(&[PLAIN; 3]);
    let first = queue.take(&mut holder, 1);
    queue.broker.pass(100);
    queue.ack(Verdict::Accept, &first);
    queue.send(&[PLAIN]);
    queue.broker.pass(100);
    assert_eq!(offsets(&queue.take(&mut holder, 2)), [1, 3]);
    assert_eq!(queue.dead(), [(2, Cause::Expired)]);
}

#[test]
fn credit_spares_delayed_records_that_become_due_together() {
    let mut queue = Queue::with(&[("length.max", "1")]);
    (0..5).for_each(|_| queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 200));
    let mut holder = queue.subscribe(1, prefetch(3), 0);
    queue.broker.pass(300);
    assert_eq!(
        (offsets(&queue.take(&mut holder, 3)), queue.dead()),
        (vec![0, 1, 2], vec![(3, Cause::Overflow)])
    );
}

#[test]
fn a_record_that_could_not_be_sent_keeps_its_credit() {
    let mut queue = Queue::with(&[("ttl.ms", "0")]);
    let mut holder = queue.subscribe(1, prefetch(1), 0);
    queue.send(&[PLAIN]);
    let tokens = queue.take(&mut holder, 1);
    queue.broker.pass(100);
    queue.ack(Verdict::Unsent, &tokens);
    assert_eq!(offsets(&queue.take(&mut holder, 1)), [0]);
}

#[test]
fn credit_spares_no_record_that_was_given_back() {
    let mut queue = Queue::with(&[("ttl.ms", "100")]);
    let mut holder = queue.subscribe(1, prefetch(100), 0);
    queue.send(&[PLAIN]);
    let tokens = queue.take(&mut holder, 1);
    queue.broker.pass(200);
    queue.ack(Verdict::Return, &tokens);
    assert_eq!((queue.take(&mut holder, 1), queue.dead()), (vec![], vec![(0, Cause::Expired)]));
}

#[test]
fn a_full_queue_takes_as_many_more_records_as_there_is_credit_for() {
    for limit in [("length.max", "2"), ("length.max.bytes", "20")] {
        let mut queue = Queue::with(&[limit, ("overflow", "refuse")]);
        queue.subscribe(1, prefetch(3), 0);
        (0..5).for_each(|_| queue.send(&[PLAIN]));
        assert!(matches!(queue.append(batch(&[PLAIN])), Err(Error::QueueFull { room: 0, .. })), "{limit:?}");
    }
}

#[test]
fn consumers_that_are_stalled_or_stand_by_spare_nothing() {
    let mut queue = Queue::with(&[("length.max", "1"), ("single.consumer", "true")]);
    queue.subscribe(1, Prefetch { is_stalled: true, ..prefetch(9) }, 0);
    queue.subscribe(2, prefetch(9), 0);
    queue.send(&[PLAIN; 2]);
    assert_eq!(queue.dead(), [(0, Cause::Overflow)]);
}

#[test]
fn credit_spares_no_record_that_waits_for_its_key() {
    let mut queue = Queue::with(&[("ttl.ms", "0"), ("key.order", "true")]);
    let mut holder = queue.subscribe(1, prefetch(9), 0);
    queue.send(&[mq_types::batch::NewRecord { key: Some(b"a"), ..PLAIN }; 2]);
    assert_eq!(offsets(&queue.take(&mut holder, 9)), [0]);
    queue.broker.pass(100);
    queue.send(&[PLAIN]);
    queue.broker.pass(100);
    assert_eq!((offsets(&queue.take(&mut holder, 9)), queue.dead()), (vec![2], vec![(1, Cause::Expired)]));
}

#[test]
fn a_caller_without_a_consumer_keeps_its_credit_for_a_moment_after_it_was_woken() {
    let mut queue = Queue::with(&[("ttl.ms", "0")]);
    for (pause_ms, expected) in [(500, vec![0]), (1_100, vec![])] {
        let ask = Pull { prefetch: Some(prefetch(1)), wait_ms: 3_000, ..Pull::default() };
        let asked = queue.ask(Operation::Pull(ask));
        assert_eq!(queue.pulled(asked), None);
        queue.send(&[PLAIN]);
        assert!(queue.pulled(asked).unwrap().has_more);
        queue.broker.pass(pause_ms);
        assert_eq!(queue.pull_all(), expected);
    }
}

#[test]
fn a_consumer_has_its_credit_at_the_next_leader() {
    let mut queue = Queue::with(&[("ttl.ms", "0")]);
    let mut holder = queue.subscribe(1, prefetch(1), 0);
    queue.send(&[PLAIN]);
    let tokens = queue.take(&mut holder, 1);
    queue.ack(Verdict::Accept, &tokens);
    holder.forget(&tokens);
    queue.broker = queue.broker.crash();
    queue.broker.settle();
    queue.send(&[PLAIN]);
    queue.broker.pass(300);
    for _ in 0..2 {
        let presence = Some(holder.presence(Role::Subscriber));
        let id =
            queue.ask(Operation::Pull(Pull { presence, prefetch: Some(prefetch(1)), ..Pull::default() }));
        queue.got(&mut holder, id);
    }
    queue.broker.pass(2_000);
    assert_eq!(offsets(&queue.take(&mut holder, 1)), [1]);
}

#[test]
fn a_new_leader_calls_its_queue_full_only_after_its_consumers_could_tell_their_credit() {
    let mut queue = Queue::with(&[("length.max", "1"), ("overflow", "refuse")]);
    let mut holder = queue.subscribe(1, prefetch(2), 0);
    queue.send(&[PLAIN]);
    queue.take(&mut holder, 1);
    queue.broker = queue.broker.crash();
    queue.broker.settle();
    assert!(matches!(queue.append(batch(&[PLAIN])), Err(Error::Overloaded { .. })));
    for _ in 0..2 {
        let presence = Some(holder.presence(Role::Subscriber));
        let id =
            queue.ask(Operation::Pull(Pull { presence, prefetch: Some(prefetch(2)), ..Pull::default() }));
        queue.got(&mut holder, id);
    }
    queue.send(&[PLAIN; 2]);
    queue.broker.pass(1_000);
    assert!(matches!(queue.append(batch(&[PLAIN])), Err(Error::QueueFull { room: 0, .. })));
}

#[test]
fn a_new_prefetch_ends_the_waiting_pull_and_outdates_a_late_one() {
    let mut queue = Queue::with(&[]);
    let mut holder = queue.subscribe(1, prefetch(100), 0);
    let waiting = queue.wait(&mut holder, Role::Subscriber);
    let consumer = ConsumerId { number: 1, broker: 1 };
    let change = PrefetchChange { consumer, prefetch: Prefetch { revision: 1, ..prefetch(0) } };
    queue.call(Operation::SetPrefetch(change)).unwrap();
    assert_eq!(queue.got(&mut holder, waiting), Some(vec![]));
    queue.send(&[PLAIN]);
    let presence = Some(holder.presence(Role::Subscriber));
    let late = Pull { presence, records_max: 100, prefetch: Some(prefetch(100)), ..Pull::default() };
    let late = queue.ask(Operation::Pull(late));
    assert_eq!(queue.got(&mut holder, late), Some(vec![]));
}

#[test]
fn a_consumer_gets_only_what_those_of_higher_priority_have_no_credit_for() {
    let mut queue = Queue::with(&[]);
    let mut low = queue.subscribe(1, prefetch(100), 0);
    let mut high = queue.subscribe(2, prefetch(3), 5);
    let waiting = queue.wait(&mut low, Role::Subscriber);
    queue.send(&[PLAIN; 2]);
    assert_eq!(queue.got(&mut low, waiting), None);
    assert_eq!(offsets(&queue.take(&mut high, 3)), [0, 1]);
    queue.send(&[PLAIN; 3]);
    assert_eq!(queue.got(&mut low, waiting), Some(vec![2, 3]));
    assert_eq!(offsets(&queue.take(&mut high, 1)), [4]);
}

#[test]
fn a_single_consumer_of_higher_priority_takes_over_when_the_active_one_holds_nothing() {
    let mut queue = Queue::with(&[("single.consumer", "true")]);
    let mut low = queue.subscribe(1, prefetch(100), 0);
    queue.send(&[PLAIN; 3]);
    let held = queue.take(&mut low, 2);
    let mut high = queue.subscribe(2, prefetch(100), 5);
    let waiting = queue.wait(&mut high, Role::Subscriber);
    queue.ack(Verdict::Accept, &held[..1]);
    assert_eq!((queue.take(&mut low, 9), queue.got(&mut high, waiting)), (vec![], None));
    queue.ack(Verdict::Return, &held[1..]);
    assert_eq!(queue.got(&mut high, waiting), Some(vec![1, 2]));
}

#[test]
fn a_holder_gets_records_beside_a_single_consumer_and_nobody_else_does() {
    let mut queue = Queue::with(&[("single.consumer", "true")]);
    queue.subscribe(1, prefetch(0), 0);
    queue.send(&[PLAIN]);
    assert_eq!(queue.pull_all(), []);
    let mut holder = queue.join(2, Role::Holder).unwrap();
    let get = queue.wait(&mut holder, Role::Holder);
    assert_eq!(queue.got(&mut holder, get), Some(vec![0]));
}

#[test]
fn the_credit_of_all_higher_priorities_adds_up_and_a_pull_below_them_ends_on_time() {
    let mut queue = Queue::with(&[]);
    let mut lowest = queue.subscribe(1, prefetch(100), -7);
    let mut low = queue.subscribe(2, prefetch(100), 0);
    for priority in [1, 2, i32::MAX] {
        queue.subscribe(10 + priority as u64, prefetch(2), priority);
    }
    let (waiting, below) =
        (queue.wait(&mut low, Role::Subscriber), queue.wait(&mut lowest, Role::Subscriber));
    queue.send(&[PLAIN; 6]);
    assert_eq!(queue.got(&mut low, waiting), None);
    queue.send(&[PLAIN]);
    assert_eq!((queue.got(&mut low, waiting), queue.got(&mut lowest, below)), (Some(vec![0]), None));
    queue.broker.pass(3_100);
    assert_eq!(queue.got(&mut lowest, below), Some(vec![]));
}

#[test]
fn a_consumer_that_ends_gives_back_only_the_records_that_it_still_holds() {
    let mut queue = Queue::with(&[]);
    let (mut ending, mut other) = (queue.subscribe(1, prefetch(9), 0), queue.subscribe(2, prefetch(9), 0));
    queue.send(&[PLAIN; 6]);
    let held = queue.take(&mut ending, 5);
    queue.ack(Verdict::Accept, &held[1..2]);
    queue.ack(Verdict::Renew, &held[2..3]);
    queue.ack(Verdict::Return, &held[3..4]);
    assert_eq!(offsets(&queue.take(&mut other, 2)), [3, 5]);
    queue.wait(&mut ending, Role::Gone);
    assert_eq!(queue.pull_all(), [0, 2, 4]);
}
