//! Queues on a broker that is short of memory slow down, and lose nothing.

use super::*;
use mq_engine::Input;
use mq_model::pressure::{Pressure, StateBytes, StateKind, StateLimits};

impl Queue {
    /// A queue whose fair share of any state is the least that a partition gets.
    fn on_small_broker(configs: &[(&str, &str)]) -> Queue {
        let state_limits = StateLimits { bytes: StateBytes::default(), total_bytes: 0 };
        let options = mq_engine::Options { state_limits, ..shell::options(1, 1) };
        let mut broker = Broker::start(options, vec![Disk::default()]);
        broker.settle();
        assert_eq!(broker.create_topic("a", 1, &[]), [QUORUM]);
        let mut queue = Queue { broker, id: 0 };
        queue.configure(configs);
        queue
    }

    fn press(&mut self, pressure: Pressure) {
        self.broker.shards[0].inputs.push(Input::Memory(pressure));
        self.broker.settle();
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
fn a_backlog_stops_growing_under_pressure_and_is_still_delivered() {
    let mut queue = Queue::on_small_broker(&[("priority.max", "9")]);
    let send = |queue: &mut Queue| (0..100).for_each(|number| queue.send_with(PRIORITY_HEADER, number % 2));
    send(&mut queue);
    let before_bytes = queue.state_bytes(StateKind::Backlogs);
    assert!(before_bytes >= 100 * 64, "{before_bytes}");

    queue.press(Pressure::full(StateKind::Backlogs));
    send(&mut queue);
    assert_eq!(queue.state_bytes(StateKind::Backlogs), before_bytes);

    let mut accepted_count = 0;
    for _ in 0..200 {
        let tokens = queue.pull(20);
        accepted_count +=
            tokens.len() - if tokens.is_empty() { 0 } else { queue.ack(Verdict::Accept, &tokens) };
    }
    assert_eq!(accepted_count, 200);
}
