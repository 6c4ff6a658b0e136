//! Queues on a broker that is short of memory slow down, and lose nothing.

use super::*;
use mq_engine::Input;
use mq_model::pressure::{Pressure, StateBytes, StateKind, StateLimits};

impl Queue {
    /// A queue whose fair share of any state is the least that a partition gets.
    pub(super) fn on_small_broker(configs: &[(&str, &str)]) -> Queue {
        let state_limits = StateLimits { bytes: StateBytes::default(), total_bytes: 0 };
        let options = mq_engine::Options { state_limits, ..shell::options(1, 1) };
        let mut broker = Broker::start(options, vec![Disk::default()]);
        broker.settle();
        assert_eq!(broker.create_topic("a", 1, &[]), [QUORUM]);
        let mut queue = Queue { broker, id: 0 };
        queue.configure(configs);
        queue
    }

    pub(super) fn press(&mut self, pressure: Pressure) {
        self.broker.shards[0].inputs.push(Input::Memory(pressure));
        self.broker.settle();
    }

    /// Sends one batch in which no two neighbours have the same priority.
    fn send_ranked(&mut self, count: usize) {
        let headers = [b"0", b"1"].map(|priority| [(PRIORITY_HEADER, Some(&priority[..]))]);
        self.send(&Vec::from_iter(
            (0..count).map(|number| NewRecord { headers: &headers[number % 2], ..PLAIN }),
        ));
    }

    /// Accepts records until none is delivered, and returns their number.
    fn accept_all(&mut self) -> usize {
        let mut accepted_count = 0;
        loop {
            let tokens = self.pull(20);
            if tokens.is_empty() {
                return accepted_count;
            }
            accepted_count += tokens.len() - self.ack(Verdict::Accept, &tokens);
        }
    }

    fn state_bytes(&mut self, kind: StateKind) -> usize {
        self.broker.pass(200);
        self.broker.shards[0].engine.state_bytes()[kind]
    }
}

#[test]
fn locks_are_limited_under_pressure_and_a_waiting_pull_is_served_when_it_ends() {
    let mut queue = Queue::on_small_broker(&[]);
    queue.send(&[PLAIN; 100]);
    queue.press(Pressure::full(StateKind::Deliveries));
    let first = queue.pull(100);
    assert_eq!(first.len(), 16);
    assert!(queue.state_bytes(StateKind::Deliveries) >= 16 * 400);
    assert_eq!(queue.ack(Verdict::Accept, &first[..6]), 0);
    assert_eq!(queue.pull_all(), Vec::from_iter(16..22));

    let mut holder = queue.join(1, Role::default()).expect("it may join");
    let waiting = queue.wait(&mut holder, Role::default());
    assert_eq!(queue.got(&mut holder, waiting), None);
    queue.press(Pressure::NONE);
    assert_eq!(queue.got(&mut holder, waiting).expect("it is served")[..2], [22, 23]);
}

#[test]
fn a_stuck_key_that_fills_the_surplus_is_reported_until_the_pressure_ends() {
    let mut queue = Queue::on_small_broker(&[("key.order", "true")]);
    queue.press(Pressure::full(StateKind::Deliveries));
    queue.send(&[NewRecord { key: Some(b"stuck"), ..PLAIN }; 1_000]);
    queue.send(&[NewRecord { key: Some(b"other"), ..PLAIN }]);
    assert_eq!(queue.pull_all(), [0]);

    let mut holder = queue.join(1, Role::default()).expect("it may join");
    let waiting = queue.wait(&mut holder, Role::default());
    queue.broker.pass(200);
    let reported = queue.reported();
    assert!(reported.contains("later keys are not scanned"), "{reported}");

    queue.press(Pressure::NONE);
    queue.broker.pass(200);
    assert_eq!(queue.got(&mut holder, waiting).expect("it is served"), [1_000]);
}

#[test]
fn a_backlog_stops_growing_under_pressure_and_is_still_delivered() {
    let mut queue = Queue::on_small_broker(&[("priority.max", "9")]);
    let send = |queue: &mut Queue| (0..100).for_each(|number| queue.send_with(PRIORITY_HEADER, number % 2));
    send(&mut queue);
    let before_bytes = queue.state_bytes(StateKind::Backlogs);
    assert!(before_bytes >= 100 * 64, "{before_bytes}");

    queue.press(Pressure::full(StateKind::Backlogs));
    send(&mut queue);
    assert_eq!(queue.state_bytes(StateKind::Backlogs), before_bytes);

    assert_eq!(queue.accept_all(), 200);
}

/// A single scan assigns priorities to the whole backlog, which takes many times the queue's share of memory.
#[test]
fn a_backlog_that_overshoots_its_share_is_still_delivered() {
    let mut queue = Queue::on_small_broker(&[("priority.max", "9")]);
    queue.press(Pressure::full(StateKind::Backlogs));
    queue.send(&[PLAIN]);
    queue.send_ranked(200);
    assert!(queue.state_bytes(StateKind::Backlogs) >= 200 * 64);

    assert_eq!(queue.accept_all(), 201);
}

#[test]
fn a_backlog_above_a_lowered_limit_is_still_delivered() {
    let mut queue = Queue::with(&[("priority.max", "9")]);
    queue.send_ranked(200);
    queue.broker.pass(200);

    queue.broker.options.queue_state_bytes_max = 2 << 10;
    assert_eq!(queue.restarted().accept_all(), 200);
}

#[test]
fn discards_do_not_stop_deliveries_under_pressure() {
    let mut queue = Queue::on_small_broker(&[("dead.letters", "discard")]);
    queue.press(Pressure::full(StateKind::Backlogs));
    queue.send(&[PLAIN; 600]);
    for _ in 0..300 {
        let tokens = queue.pull(2);
        assert_eq!(tokens.len(), 2);
        assert_eq!(queue.ack(Verdict::Accept, &tokens[..1]) + queue.ack(Verdict::Reject, &tokens[1..]), 0);
    }
}

#[test]
fn dead_letters_stop_first_deliveries_under_pressure() {
    let mut queue = Queue::on_small_broker(&[("dead.letters", "keep")]);
    queue.press(Pressure::full(StateKind::Backlogs));
    queue.send(&[PLAIN; 600]);
    let mut rejected_count = 0;
    while let tokens @ [_, _] = &queue.pull(2)[..] {
        assert_eq!(queue.ack(Verdict::Accept, &tokens[..1]) + queue.ack(Verdict::Reject, &tokens[1..]), 0);
        rejected_count += 1;
    }
    assert!((32..64).contains(&rejected_count), "{rejected_count}");

    queue.press(Pressure::NONE);
    assert_eq!(queue.accept_all(), 600 - 2 * rejected_count);
}

#[test]
fn a_full_backlog_borrows_permits_only_for_the_records_that_it_may_deliver() {
    let mut queue = Queue::on_small_broker(&[]);
    queue.press(Pressure::full(StateKind::Backlogs));
    queue.send(&[PLAIN; 600]);
    let running = queue.pull(2);
    while let tokens @ [_, _] = &queue.pull(2)[..] {
        queue.ack(Verdict::Accept, &tokens[..1]);
        queue.ack(Verdict::Reject, &tokens[1..]);
    }

    queue.configure(&[("rate.max", "100/1s"), ("rate.burst", "100")]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    let pull = queue.wait(&mut holder, Role::Subscriber);
    assert_eq!(queue.broker.borrowings.len(), 0);
    assert_eq!(queue.pull(1), [], "a pull does not wait for permits that nobody has asked for");

    queue.ack(Verdict::Return, &running);
    assert_eq!(queue.carry_loan(0).count, 2);
    assert_eq!(queue.got(&mut holder, pull), Some(vec![0, 1]));
}
