//! Each reason that keeps a record from a worker with room is described at once, and reaches health after a minute.

use super::credit::prefetch;
use super::{PLAIN, Queue};
use mq_model::queues::{Operation, Role, Verdict};
use mq_queues::client::holder::Holder;
use mq_types::batch::NewRecord;

impl Queue {
    /// The obstacle in the summaries from which the broker derives its health.
    pub(super) fn reported(&mut self) -> String {
        let summary: Box<mq_model::queues::Summary> =
            self.call(Operation::DESCRIBE_AS_USE).and_then(TryInto::try_into).expect("it leads");
        summary.obstacle
    }

    /// Lets time pass while `busy` keeps its lease, and `idle` or else an anonymous caller asks for records in vain.
    fn starve(&mut self, seconds: u64, busy: &mut Holder, mut idle: Option<&mut Holder>) {
        for _ in 0..seconds / 2 {
            self.take(busy, 0);
            match idle.as_mut() {
                Some(idle) => _ = self.wait(idle, Role::Subscriber),
                None => assert_eq!(self.pull(1), []),
            }
            self.broker.pass(2_000);
        }
    }
}

/// A queue that withholds records for the reason that has this text, and its busy consumer.
fn blocked(reason: &str) -> (Queue, Holder) {
    let mut queue = Queue::with(&[("lock.ms", "600000")]);
    match reason {
        "dead.max" | "locks.max" => queue.configure(&[(reason, "1")]),
        "key.order" | "single.consumer" => queue.configure(&[(reason, "true")]),
        _ => {}
    }
    queue.send(&[NewRecord { key: Some(b"k"), ..PLAIN }; 2]);
    if reason == "mqctl queue release" {
        queue.orphans(1);
    }

    let priority = i32::from(reason == "higher priority");
    let mut busy = queue.subscribe(2, prefetch(if priority > 0 { 9 } else { 1 }), priority);
    let held = queue.take(&mut busy, 1);
    if reason == "dead.max" {
        queue.ack(Verdict::Reject, &held);
    }
    (queue, busy)
}

#[test]
fn every_wait_is_explained_and_is_reported_after_a_minute() {
    for reason in
        ["dead.max", "locks.max", "key.order", "single.consumer", "higher priority", "mqctl queue release"]
    {
        for is_subscriber in [true, false] {
            let (mut queue, mut busy) = blocked(reason);
            let mut idle = is_subscriber.then(|| queue.subscribe(3, prefetch(1), 0));
            queue.starve(2, &mut busy, idle.as_mut());
            let described = queue.summary().obstacle;
            assert!(described.contains(reason), "{reason}: {described}");

            queue.starve(54, &mut busy, idle.as_mut());
            assert_eq!(queue.reported(), "");
            queue.starve(8, &mut busy, idle.as_mut());
            assert!(queue.reported().contains(reason), "{reason}");
        }
    }
}

#[test]
fn a_rate_hides_no_other_obstacle() {
    for reason in ["dead.max", "locks.max", "single.consumer", "higher priority", "mqctl queue release"] {
        let (mut queue, mut busy) = blocked(reason);
        queue.configure(&[("rate.max", "1/1h")]);
        let mut idle = queue.subscribe(3, prefetch(1), 0);
        queue.starve(64, &mut busy, Some(&mut idle));

        let described = queue.summary().obstacle;
        assert!(described.contains(reason) && !described.contains("as configured"), "{reason}: {described}");
        assert!(queue.reported().contains(reason), "{reason}");
    }
}

#[test]
fn a_throttled_queue_is_healthy_while_other_consumers_stand_by() {
    for (has_single_consumer, priority) in [("true", 0), ("false", 1)] {
        let mut queue = Queue::with(&[("rate.max", "1/1h"), ("single.consumer", has_single_consumer)]);
        queue.send(&[PLAIN]);
        let mut first = queue.subscribe(2, prefetch(1), priority);
        let mut second = queue.subscribe(3, prefetch(1), 0);
        for _ in 0..32 {
            queue.wait(&mut first, Role::Subscriber);
            queue.wait(&mut second, Role::Subscriber);
            queue.broker.pass(2_000);
        }

        assert_eq!(queue.reported(), "");
        assert!(queue.summary().obstacle.contains("rate.max"));
    }
}

#[test]
fn a_backlog_without_a_worker_that_has_room_is_not_reported() {
    let (mut queue, mut busy) = blocked("locks.max");
    for _ in 0..14 {
        queue.take(&mut busy, 0);
        queue.broker.pass(5_000);
    }
    assert_eq!(queue.reported(), "");
}
