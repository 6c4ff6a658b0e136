//! The timers of a queue whose partition sleeps. A request would make the queue look at the time, so these tests watch
//! the log instead. So would a pass of retention, which comes at each full second.

use super::{DELIVER_AT_HEADER, PLAIN, QUORUM, Queue, TTL_HEADER};
use mq_model::queues::Role;

impl Queue {
    fn assert_sleeps_and_appends_after(&mut self, ms: u64) {
        self.broker.pass(3_000);
        let entries_count = self.broker.stored(QUORUM).entries.len();
        self.broker.pass(ms - 3_200);
        assert_eq!(self.broker.shards[0].engine.sleeping_count(), 1);
        assert_eq!(self.broker.stored(QUORUM).entries.len(), entries_count);
        self.broker.pass(400);
        assert!(self.broker.stored(QUORUM).entries.len() > entries_count);
    }
}

#[test]
fn a_record_expires_on_time() {
    let mut queue = Queue::with(&[]);
    queue.send_with(TTL_HEADER, 20_500);
    queue.assert_sleeps_and_appends_after(20_500);
}

#[test]
fn a_delay_ends_by_the_wall_clock_even_if_that_jumps() {
    let mut queue = Queue::with(&[]);
    queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 60_500);
    queue.broker.pass(10_000);
    queue.broker.now.wall_ms += 30_000;
    queue.assert_sleeps_and_appends_after(20_500);
}

#[test]
fn a_lock_expires_on_time() {
    let mut queue = Queue::with(&[("lock.ms", "20500")]);
    queue.send(&[PLAIN]);
    assert_eq!(queue.pull_all(), [0]);
    queue.assert_sleeps_and_appends_after(20_500);
}

#[test]
fn a_waiting_consumer_lets_the_partition_sleep_and_gets_the_next_record() {
    let mut queue = Queue::with(&[]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let id = queue.wait(&mut holder, Role::Subscriber);
    queue.broker.pass(2_000);
    assert!(queue.broker.shards[0].engine.is_asleep(QUORUM));
    queue.send(&[PLAIN]);
    assert_eq!(queue.got(&mut holder, id), Some(vec![0]));
}

#[test]
fn a_pause_of_the_broker_does_not_count_against_a_lock() {
    let mut queue = Queue::with(&[("lock.ms", "5000")]);
    queue.send(&[PLAIN]);
    assert_eq!(queue.pull_all(), [0]);

    queue.broker.now.monotonic_ms += 60_000;
    queue.broker.now.wall_ms += 60_000;
    queue.broker.pass(3_000);
    assert_eq!(queue.counts(), [0, 1, 0, 0]);

    queue.broker.pass(6_000);
    assert_eq!(queue.pull_all(), [0]);
}
