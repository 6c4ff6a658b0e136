//! Records that are stuck behind their key, or become due in crowds, hold up no others.

use super::{DELIVER_AT_HEADER, PLAIN, PRIORITY_HEADER, QUORUM, Queue};
use mq_model::queues::{Ack, Acknowledge, Cause, Offsets, Operation, Pull, Token, Verdict};
use mq_types::batch::NewRecord;

const KEY_ORDER: (&str, &str) = ("key.order", "true");

impl Queue {
    fn send_keys(&mut self, keys: impl IntoIterator<Item = String>) {
        let keys = Vec::from_iter(keys);
        self.send(&Vec::from_iter(keys.iter().map(|key| NewRecord { key: Some(key.as_bytes()), ..PLAIN })));
    }

    fn send_key(&mut self, key: &str, count: usize) {
        self.send_keys(vec![key.to_owned(); count]);
    }

    /// Accepts records until none is delivered, and returns their offsets.
    fn drain(&mut self) -> Vec<u64> {
        let mut accepted = Vec::new();
        loop {
            let id = self.ask(Operation::Pull(Pull {
                records_max: 1_000,
                bytes_max: u64::MAX,
                ..Default::default()
            }));
            let pulled = self.pulled(id).or_else(|| {
                self.broker.pass(100);
                self.pulled(id)
            });
            let tokens = Vec::from_iter(pulled.expect("it is answered").deliveries.iter().map(|it| it.token));
            if tokens.is_empty() {
                return accepted;
            }
            accepted.extend(offsets(&tokens));
            self.ack(Verdict::Accept, &tokens);
        }
    }

    fn postpone_all(&mut self, tokens: Vec<Token>, postpone_ms: u64) {
        let acks = vec![Ack { postpone_ms, ..Ack::new(Verdict::Postpone, tokens) }];
        self.call(Operation::Acknowledge(Acknowledge { acks })).expect("acknowledged");
    }
}

fn offsets(tokens: &[Token]) -> Vec<u64> {
    tokens.iter().map(|token| token.offset).collect()
}

#[test]
fn other_keys_pass_a_stuck_key_whose_records_then_keep_their_order() {
    for limit in ["-1", "100000"] {
        let mut queue = Queue::with_short_lookahead(&[KEY_ORDER, ("length.max", limit)]);
        queue.send_key("stuck", 700);
        queue.send_key("other", 2);
        queue.send_key("stuck", 100);
        let stuck = queue.pull(1);

        assert_eq!(queue.drain(), [700, 701]);
        assert_eq!(queue.counts(), [799, 1, 0, 0]);
        queue.call(Operation::Settle(Offsets { offsets: vec![300, 301] })).unwrap();
        queue.ack(Verdict::Accept, &stuck);
        assert_eq!(queue.drain(), Vec::from_iter((1..300).chain(302..700).chain(702..802)));
    }
}

#[test]
fn more_stuck_keys_than_the_window_has_room_for_hold_up_no_other() {
    let mut queue = Queue::with_short_lookahead(&[KEY_ORDER]);
    let keys = || (0..400).map(|number| number.to_string());
    queue.send_keys(keys());
    let mut firsts = queue.pull(1_000);
    firsts.extend(queue.pull(1_000));
    assert_eq!(firsts.len(), 400);
    queue.postpone_all(firsts, 60_000);
    queue.send_keys(keys().chain(keys()).chain(["other".to_owned()]));
    assert_eq!(queue.drain(), [1_200]);

    queue.broker.pass(60_100);
    let accepted = queue.drain();
    for key in 0..400 {
        let of_key = Vec::from_iter(accepted.iter().copied().filter(|offset| offset % 400 == key));
        assert_eq!(of_key, [key, key + 400, key + 800]);
    }
}

#[test]
fn a_limit_drops_the_oldest_records_even_if_they_wait_behind_a_stuck_key() {
    let mut queue = Queue::with_short_lookahead(&[KEY_ORDER, ("length.max", "600")]);
    queue.send_key("stuck", 500);
    assert_eq!(queue.drain_without_acks(), [0]);

    queue.send_key("other", 500);
    queue.broker.pass(3_000);
    assert_eq!(queue.dead(), Vec::from_iter((1..400).map(|offset| (offset, Cause::Overflow))));
}

impl Queue {
    fn drain_without_acks(&mut self) -> Vec<u64> {
        [self.pull_all(), self.pull_all()].concat()
    }
}

#[test]
fn a_failure_changes_no_record_behind_it() {
    let mut queue = Queue::with(&[KEY_ORDER, ("backoff.ms", "5000")]);
    queue.send_key("key", 100);
    let first = queue.pull(1);
    let entries_count = queue.broker.stored(QUORUM).entries.len();
    queue.ack(Verdict::Release, &first);
    assert_eq!(queue.counts(), [99, 0, 1, 0]);
    assert_eq!(queue.broker.stored(QUORUM).entries.len(), entries_count + 1);
    assert_eq!(queue.pull_all(), []);

    queue.broker.pass(5_100);
    assert_eq!(queue.drain(), Vec::from_iter(0..100));
}

#[test]
fn due_and_new_records_share_a_worker_that_cannot_keep_up() {
    const COUNT: u64 = 200;
    let mut queue = Queue::with_short_lookahead(&[("lock.ms", "600000")]);
    // Two become due for each one that the worker takes, and not in the order of their offsets.
    let first_due_ms = queue.broker.now.wall_ms + 1_000;
    for offset in 0..COUNT {
        queue.send_with(DELIVER_AT_HEADER, first_due_ms + (offset * 77 % COUNT * 50).cast_signed());
    }
    queue.send(&[PLAIN]);
    assert_eq!(queue.pull_all(), [COUNT]);
    queue.broker.pass(1_000);
    queue.send(&[PLAIN; COUNT as usize]);

    let mut delivered = Vec::new();
    for _ in 0..100 {
        queue.broker.pass(100);
        delivered.extend(offsets(&queue.pull(1)));
    }
    let new_count = delivered.iter().filter(|offset| **offset > COUNT).count();
    assert!((40..=60).contains(&new_count), "{new_count} of {} records are new", delivered.len());
    assert_eq!(delivered.len() + queue.drain().len(), 2 * COUNT as usize);
}

#[test]
fn no_pull_finds_the_queue_empty_while_a_record_of_higher_priority_becomes_due() {
    let mut queue = Queue::with(&[("priority.max", "1")]);
    let due_ms = (queue.broker.now.wall_ms + 1_000).to_string();
    let headers = [(DELIVER_AT_HEADER, Some(due_ms.as_bytes())), (PRIORITY_HEADER, Some(&b"1"[..]))];
    queue.send(&[NewRecord { headers: &headers, ..PLAIN }]);
    queue.send(&[PLAIN; 10]);
    assert_eq!(offsets(&queue.pull(1)), [1]);

    queue.broker.now.wall_ms += 1_000;
    queue.broker.now.monotonic_ms += 1_000;
    let pull = Pull { records_max: 1, bytes_max: u64::MAX, ..Pull::default() };
    let mut ids = Vec::new();
    for _ in 0..5 {
        ids.push(queue.ask(Operation::Pull(pull.clone())));
        queue.broker.turn();
        queue.broker.sync();
    }

    queue.broker.pass(100);
    for id in ids {
        assert_eq!(queue.pulled(id).expect("it is answered").deliveries.len(), 1);
    }
}
