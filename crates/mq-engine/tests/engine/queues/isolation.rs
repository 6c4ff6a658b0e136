//! Records that reach the delivery limit together get further attempts, at little cost to other records.

use super::credit::{offsets, prefetch};
use super::{PLAIN, Queue};
use mq_model::queues::{Ack, Cause, ConsumerId, Delivery, Offsets, Operation, Pull, Role, Token, Verdict};
use mq_queues::ISOLATION_MS;
use mq_queues::client::consumer::{Consumer, FeedId};
use mq_queues::client::credit::Credit;
use std::collections::VecDeque;

const POISON: u64 = 3;

fn has_poison(tokens: &[Token]) -> bool {
    offsets(tokens).contains(&POISON)
}

impl Queue {
    /// A queue whose locks expire after 100 ms, and whose records then come again at once.
    fn with_short_locks(attempts_max: &str, dead_letters: &str) -> Queue {
        let mut queue = Queue::with(&[("backoff.ms", "0"), ("lock.ms", "100")]);
        queue.configure(&[("attempts.max", attempts_max), ("dead.letters", dead_letters)]);
        queue
    }

    /// Pulls a batch, and lets its locks expire.
    fn hang(&mut self, is_whole_batch: bool) -> Vec<Delivery> {
        let pull = Pull { records_max: 100, bytes_max: u64::MAX, is_whole_batch, ..Pull::default() };
        let id = self.ask(Operation::Pull(pull));
        let pulled = self.pulled(id).expect("it does not wait");
        self.broker.pass(200);
        pulled.deliveries
    }

    /// Releases the oldest record until it is given up, and returns how many releases that took.
    fn releases_left(&mut self) -> usize {
        let ready_count = self.counts()[0];
        let is_given_up = |_: &usize| {
            let tokens = self.pull(1);
            self.ack(Verdict::Release, &tokens);
            self.counts()[0] < ready_count
        };
        (1..20).find(is_given_up).expect("the record is given up")
    }
}

/// A subscriber as its broker runs it. Each partition has a leader of its own.
struct Worker {
    partitions: Vec<Queue>,
    consumer: Consumer<()>,
    feeds: Vec<FeedId>,
    /// The prefetched records, each with its partition.
    held: VecDeque<(usize, Token)>,
    /// The records that the broker has pulled, and not handed out.
    withheld: VecDeque<(usize, Delivery)>,
    lock_ms: u32,
    starts_count: u64,
    now_ms: u64,
}

impl Worker {
    /// A worker of partitions with six records each.
    fn new(partitions_count: usize, attempts_max: &str, lock_ms: &str) -> Worker {
        let configs = [("attempts.max", attempts_max), ("backoff.ms", "0"), ("lock.ms", lock_ms)];
        let mut partitions = Vec::from_iter((0..partitions_count).map(|_| Queue::with(&configs)));
        partitions.iter_mut().for_each(|queue| queue.send(&[PLAIN; 6]));

        let consumer = Consumer::new(Role::Gone, Credit::NONE);
        let mut worker = Worker {
            partitions,
            consumer,
            feeds: Vec::new(),
            held: VecDeque::new(),
            withheld: VecDeque::new(),
            lock_ms: lock_ms.parse().expect("it is a number"),
            starts_count: 0,
            now_ms: 0,
        };
        worker.restart();
        worker
    }

    fn restart(&mut self) {
        while let Some((partition, delivery)) = self.withheld.pop_front() {
            self.acknowledge(partition, Verdict::Unsent, delivery.token);
        }
        self.consumer.role = Role::Gone;
        (0..self.feeds.len()).for_each(|partition| self.send(partition, &Pull::default()));
        self.held.clear();

        self.starts_count += 1;
        assert!(self.starts_count < 30, "the worker crashes forever");
        let id = ConsumerId { number: self.starts_count, broker: 1 };
        self.consumer = Consumer::new(Role::Subscriber, Credit::UNLIMITED);
        self.feeds =
            self.partitions.iter().map(|_| self.consumer.add_feed(id, String::new(), false)).collect();
        self.fill_prefetch();
    }

    fn send(&mut self, partition: usize, pull: &Pull) {
        let feed = self.feeds[partition];
        let mut pull = self.consumer.sending(feed, pull, false);
        if pull.wait_ms > 0 && self.partitions[partition].counts()[0] == 0 {
            pull.wait_ms = 0;
        }
        let id = self.partitions[partition].ask(Operation::Pull(pull));
        let pulled = self.partitions[partition].pulled(id).expect("it does not wait");
        self.consumer.pulled(feed, &pulled, self.now_ms);
        self.consumer.free_reserved(feed, self.now_ms);
        self.withheld.extend(pulled.deliveries.into_iter().map(|delivery| (partition, delivery)));
    }

    fn hand_out(&mut self) {
        self.consumer.isolation_ends_ms(self.now_ms);
        while let Some(&(partition, delivery)) = self.withheld.front()
            && self.consumer.hand_out(self.feeds[partition], &[delivery], self.lock_ms, self.now_ms) == 1
        {
            self.withheld.pop_front();
            self.held.push_back((partition, delivery.token));
        }
    }

    /// A feed needs several pulls: to learn of records, for suspects, and for other records.
    fn fill_prefetch(&mut self) {
        for partition in (0..self.feeds.len()).cycle().take(4 * self.feeds.len()) {
            // All feeds pull before the client takes anything, as when their replies arrive together.
            if partition == 0 {
                self.hand_out();
            }
            self.consumer.needs_lease(self.feeds[partition], self.now_ms);
            let pull = self.consumer.pull_records(self.feeds[partition], |count| count);
            self.send(partition, &pull.unwrap_or_default());
        }
    }

    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.partitions.iter_mut().for_each(|queue| queue.broker.pass(ms));
        self.fill_prefetch();
    }

    fn acknowledge(&mut self, partition: usize, verdict: Verdict, token: Token) {
        let feed = self.feeds[partition];
        self.consumer.acknowledge(feed, Ack::new(verdict, vec![token]), (), self.now_ms);
        self.consumer.next_acks(feed, self.now_ms);
        self.partitions[partition].ack(verdict, &[token]);
        assert!(self.consumer.acks_answered(feed, Ok(Vec::new()), false, self.now_ms).is_some());
    }

    fn accept(&mut self, partition: usize, token: Token) {
        self.acknowledge(partition, Verdict::Accept, token);
        self.fill_prefetch();
    }

    /// Asserts that all records have ended, and returns the partition and the offset of each dead one.
    fn dead(&mut self) -> Vec<(usize, u64)> {
        let mut dead = Vec::new();
        for (partition, queue) in self.partitions.iter_mut().enumerate() {
            assert_eq!(queue.counts()[..3], [0; 3]);
            dead.extend(queue.dead().into_iter().map(|(offset, _)| (partition, offset)));
        }
        dead
    }
}

#[test]
fn a_released_batch_is_split_only_for_its_last_attempt() {
    for (attempts_max, expected) in
        [("2", &[100, 1][..]), ("3", &[100, 100, 1]), ("5", &[100, 100, 100, 100, 1])]
    {
        let mut queue = Queue::with(&[("attempts.max", attempts_max), ("backoff.ms", "0")]);
        queue.send(&[PLAIN; 100]);
        let mut failed_sizes = Vec::new();
        while queue.counts()[0] > 0 {
            let tokens = queue.pull(100);
            assert_ne!(tokens, []);
            if has_poison(&tokens) {
                failed_sizes.push(tokens.len());
                queue.ack(Verdict::Release, &tokens);
            } else {
                queue.ack(Verdict::Accept, &tokens);
            }
        }
        assert_eq!(failed_sizes, expected);
        assert_eq!(queue.dead(), [(POISON, Cause::Exhausted)]);
    }
}

#[test]
fn a_last_attempt_does_not_join_earlier_records() {
    let mut queue = Queue::with(&[("attempts.max", "2"), ("backoff.ms", "0")]);
    queue.send(&[PLAIN; 5]);
    let tokens = queue.pull(3);
    queue.ack(Verdict::Return, &tokens[..2]);
    queue.ack(Verdict::Release, &tokens[2..]);
    assert_eq!([(); 3].map(|()| queue.pull_all()), [vec![0, 1], vec![2], vec![3, 4]]);
}

#[test]
fn a_batch_whose_only_attempt_expires_comes_again_record_by_record() {
    let mut queue = Queue::with_short_locks("1", "keep");
    queue.send(&[PLAIN; 2]);
    for expected in [vec![0, 1], vec![0]] {
        assert_eq!(queue.pull_all(), expected);
        queue.broker.pass(200);
    }
    assert_eq!(queue.dead(), [(0, Cause::Exhausted)]);
    assert_eq!(queue.pull_all(), [1]);
}

#[test]
fn failures_in_a_batch_do_not_count() {
    for dead_letters in ["keep", "discard"] {
        let left = [0, 1, 2].map(|shared_count| {
            let mut queue = Queue::with_short_locks("3", dead_letters);
            queue.send(&[PLAIN; 2]);
            (0..shared_count).for_each(|_| assert_eq!(queue.hang(true).len(), 2));
            queue.releases_left()
        });
        assert_eq!(left, [3, 3, 3], "with dead.letters={dead_letters}");
    }
}

#[test]
fn a_record_that_subscribers_have_only_prefetched_keeps_all_its_attempts() {
    // After the fifth of the six records, the last one is prefetched alone.
    for accepted_counts in [&[0, 0, 1][..], &[5], &[2, 3]] {
        let mut worker = Worker::new(1, "4", "600000");
        for count in accepted_counts {
            for _ in 0..*count {
                let (partition, token) = worker.held.pop_front().unwrap();
                worker.accept(partition, token);
            }
            worker.restart();
        }

        for _ in 0..4 {
            assert_eq!(worker.partitions[0].dead(), [], "after {accepted_counts:?}");
            let (partition, token) = worker.held.pop_back().unwrap();
            worker.acknowledge(partition, Verdict::Release, token);
            worker.pass(ISOLATION_MS);
        }
        assert_eq!(worker.partitions[0].dead().len(), 1, "after {accepted_counts:?}");
    }
}

#[test]
fn failures_survive_in_the_log_and_in_a_snapshot_but_not_a_redrive() {
    for has_snapshot in [false, true] {
        let mut queue = Queue::with_short_locks("3", "keep");
        queue.send(&[PLAIN]);
        let first = queue.pull(1);
        queue.ack(Verdict::Accept, &first);
        queue.send(&[PLAIN; 2]);
        assert_eq!([(); 3].map(|()| queue.hang(true).len()), [2, 2, 2]);
        assert_eq!(queue.hang(true).len(), 1);
        if has_snapshot {
            queue.delete_before(1);
        }

        let mut queue = queue.restarted();
        assert_eq!(queue.releases_left(), 2);
        queue.call(Operation::Redrive(Offsets::default())).unwrap();
        assert_eq!(queue.releases_left(), 3);
    }
}

#[test]
fn a_poison_record_gets_four_extra_deliveries_at_most_even_if_each_has_a_new_leader() {
    let mut queue = Queue::with_short_locks("8", "keep");
    queue.send(&[PLAIN; 2]);
    for earlier_count in 0..8 + 4 {
        let poison = queue.hang(true)[0];
        assert_eq!(poison.token.offset, 0);
        assert_eq!(poison.token.attempts, earlier_count.min(7));
        assert_eq!(poison.token.attempts + poison.returns_count, earlier_count);
        assert_eq!(poison.is_redelivered, earlier_count > 0);
        queue = queue.restarted();
    }
    assert_eq!(queue.dead(), [(0, Cause::Exhausted)]);
}

#[test]
fn a_release_that_is_sent_again_to_the_next_leader_counts_once() {
    let mut queue = Queue::with_short_locks("2", "keep");
    queue.send(&[PLAIN; 2]);
    queue.hang(true);
    queue.hang(true);
    let tokens = queue.pull(1);
    queue.ack(Verdict::Release, &tokens);

    let mut queue = queue.restarted();
    queue.ack(Verdict::Release, &tokens);
    assert_eq!(queue.dead(), []);
    assert_eq!(queue.releases_left(), 1);
}

#[test]
fn a_lone_lock_that_expires_counts_unless_other_partitions_may_have_shared_its_batch() {
    for (is_whole_batch, expected) in [(true, 2), (false, 3)] {
        let mut queue = Queue::with_short_locks("3", "keep");
        queue.send(&[PLAIN]);
        queue.hang(is_whole_batch);
        assert_eq!(queue.releases_left(), expected);
    }
}

#[test]
fn a_new_delivery_limit_ignores_earlier_failures_in_a_batch() {
    let mut queue = Queue::with_short_locks("-1", "keep");
    queue.send(&[PLAIN; 2]);
    (0..6).for_each(|_| assert_eq!(queue.hang(true).len(), 2));
    queue.configure(&[("attempts.max", "2")]);
    assert_eq!(queue.releases_left(), 2);
}

/// Runs a worker that takes this long for each record. An instant one crashes as soon as it has the poison record, and a slow
/// one when it gets to that.
fn loses_only_the_poison_record(partitions_count: usize, attempts_max: &str, work_ms: u64) {
    let mut worker = Worker::new(partitions_count, attempts_max, "600000");
    while !worker.held.is_empty() {
        worker.pass(work_ms);
        let mut begun = worker.held.iter().take(if work_ms == 0 { usize::MAX } else { 1 });
        if begun.any(|(partition, token)| (*partition, token.offset) == (0, POISON)) {
            worker.restart();
        } else if let Some((partition, token)) = worker.held.pop_front() {
            worker.accept(partition, token);
        }
    }
    assert_eq!(worker.dead(), [(0, POISON)], "with attempts.max={attempts_max}");
}

#[test]
fn a_subscriber_loses_only_the_poison_record_at_any_delivery_limit() {
    ["1", "2", "3", "5", "12"]
        .into_iter()
        .for_each(|attempts_max| loses_only_the_poison_record(1, attempts_max, 0));
}

#[test]
fn a_subscriber_of_several_partitions_loses_only_the_poison_record() {
    ["1", "5"].into_iter().for_each(|attempts_max| loses_only_the_poison_record(3, attempts_max, 0));
}

#[test]
fn a_subscriber_that_is_slower_than_the_isolation_loses_only_the_poison_record() {
    loses_only_the_poison_record(1, "3", 2 * ISOLATION_MS);
}

#[test]
fn workers_that_exit_after_one_record_lose_none() {
    for (partitions_count, attempts_max) in [(1, "1"), (1, "3"), (2, "3")] {
        let mut worker = Worker::new(partitions_count, attempts_max, "600000");
        while let Some((partition, token)) = worker.held.pop_front() {
            worker.accept(partition, token);
            worker.restart();
        }
        assert_eq!(worker.dead(), []);
    }
}

#[test]
fn nothing_is_withheld_before_the_delivery_limit() {
    let mut worker = Worker::new(2, "20", "600000");
    for _ in 0..20 {
        assert_eq!(worker.held.len(), 12);
        worker.restart();
    }
    assert_eq!(worker.held.len(), 1);

    let mut queue = Queue::with_short_locks("8", "keep");
    queue.send(&[PLAIN; 100]);
    (0..8).for_each(|_| assert_eq!(queue.hang(true).len(), 100));
}

#[test]
fn isolation_holds_up_one_subscriber_for_a_time_that_does_not_grow() {
    let mut worker = Worker::new(1, "1", "600000");
    for _ in 0..4 {
        worker.restart();
        worker.partitions[0].send(&[PLAIN]);
        worker.pass(ISOLATION_MS - 100);
        assert_eq!(worker.held.len(), 1);
        assert!(worker.partitions[0].summary().obstacle.contains("poison"));
        assert_eq!(worker.partitions[0].pull_all().len(), 1);
        worker.pass(100);
        assert_eq!(worker.held.len(), 6);
    }
}

#[test]
fn a_success_clears_the_other_suspects() {
    let mut worker = Worker::new(2, "1", "600000");
    worker.restart();
    let (partition, token) = worker.held.pop_front().unwrap();
    worker.accept(partition, token);
    assert_eq!(worker.held.len(), 11);

    let mut queue = Queue::with_short_locks("1", "keep");
    queue.send(&[PLAIN; 6]);
    queue.hang(true);
    let first = queue.pull(9);
    queue.ack(Verdict::Accept, &first);
    assert_eq!(queue.pull_all(), [1, 2, 3, 4, 5]);
}

#[test]
fn no_record_overflows_expires_or_is_refused_during_an_isolation() {
    let refusing = [("length.max", "1"), ("overflow", "refuse")];
    for limit in [&[("length.max", "1")][..], &[("length.max.bytes", "10")], &[("ttl.ms", "200")], &refusing]
    {
        let mut queue = Queue::with_short_locks("1", "keep");
        queue.send(&[PLAIN; 2]);
        queue.hang(true);
        queue.configure(&[("lock.ms", "600000")]);
        let mut holder = queue.subscribe(1, prefetch(2), 0);
        let suspects = queue.take(&mut holder, 2);

        queue.configure(limit);
        (0..3).for_each(|_| queue.send(&[PLAIN]));
        queue.broker.pass(ISOLATION_MS);
        queue.ack(Verdict::Accept, &suspects);
        assert_eq!(offsets(&queue.take(&mut holder, 3)), [2, 3, 4], "{limit:?}");

        queue.broker.pass(2 * ISOLATION_MS);
        (0..3).for_each(|_| drop(queue.append(super::batch(&[PLAIN]))));
        queue.broker.pass(500);
        assert!(queue.pull_all().len() <= 1, "{limit:?} applies again");
    }
}

#[test]
fn records_whose_locks_always_expire_still_reach_the_limit() {
    for partitions_count in [1, 2] {
        let mut worker = Worker::new(partitions_count, "2", "4000");
        (0..28 * partitions_count).for_each(|_| worker.pass(4_000));
        assert_eq!(worker.dead().len(), 6 * partitions_count);
    }
}

#[test]
fn a_consumer_that_cannot_pause_loses_only_its_oldest_record() {
    let mut queue = Queue::with(&[("attempts.max", "2")]);
    queue.send(&[PLAIN; 3]);
    for number in 1..=2 + 4 {
        let mut holder = queue.subscribe(number, prefetch(100), 0);
        assert_eq!(queue.take(&mut holder, 100).len(), 3);
        queue.wait(&mut holder, Role::Gone);
    }
    assert_eq!(queue.dead(), [(0, Cause::Exhausted)]);
}

#[test]
fn a_subscriber_is_not_slowed_by_records_that_it_has_released() {
    let mut queue = Queue::with(&[("attempts.max", "3"), ("backoff.ms", "0")]);
    queue.send(&[PLAIN; 6]);
    let mut holder = queue.subscribe(1, prefetch(100), 0);
    for _ in 0..3 {
        let tokens = queue.take(&mut holder, 100);
        queue.ack(Verdict::Release, &tokens);
    }
    assert_eq!(queue.counts(), [0, 0, 0, 6]);
}
