//! A postponed record comes again at its time, and has used no attempt.

use super::credit::offsets;
use super::{PLAIN, Queue};
use mq_model::queues::{Ack, Acknowledge, Cause, Operation, Peek, Peeked, Reply, Token, Tokens, Verdict};
use mq_types::batch::NewRecord;

const KEYED: NewRecord<'_> = NewRecord { key: Some(b"k"), ..PLAIN };

impl Queue {
    fn postpone(&mut self, tokens: &[Token], postpone_ms: u64) {
        let acks = vec![Ack { postpone_ms, ..Ack::new(Verdict::Postpone, tokens.to_vec()) }];
        let reply = self.call(Operation::Acknowledge(Acknowledge { acks }));
        assert_eq!(reply, Ok(Reply::Acknowledged(Tokens::default())));
    }

    fn first_due_ms(&mut self) -> Option<i64> {
        let peek = Operation::Peek(Peek { items_max: 1, ..Peek::default() });
        let peeked: Peeked = self.call(peek).and_then(TryInto::try_into).expect("it leads");
        peeked.items[0].due_ms
    }
}

#[test]
fn a_record_is_postponed_more_often_than_it_has_attempts() {
    let mut queue = Queue::with(&[("attempts.max", "1")]);
    queue.send(&[PLAIN]);
    for _ in 0..10 {
        let tokens = queue.pull(1);
        assert_eq!(tokens[0].attempts, 0);
        queue.postpone(&tokens, 500);
        queue.broker.pass(400);
        assert_eq!(queue.counts(), [0, 0, 1, 0]);
        queue.broker.pass(100);
    }
}

#[test]
fn a_postponement_of_any_length_outlasts_a_restart_and_counts_once() {
    for postpone_ms in [60_000, 100 * 86_400_000, u64::MAX] {
        let mut queue = Queue::with(&[]);
        queue.send(&[PLAIN]);
        let tokens = queue.pull(1);
        queue.postpone(&tokens, postpone_ms);
        let due_ms = queue.first_due_ms();
        assert!(
            due_ms.is_some_and(|due_ms| due_ms < 253_402_300_800_000),
            "{due_ms:?} is before the year 10000"
        );

        queue = queue.restarted();
        queue.postpone(&tokens, postpone_ms);
        assert_eq!(queue.first_due_ms(), due_ms);
    }
}

#[test]
fn later_records_of_the_key_wait_even_if_a_new_leader_has_not_read_the_key() {
    for restarts in [false, true] {
        let mut queue = Queue::with(&[("key.order", "true")]);
        queue.send(&[PLAIN; 200]);
        queue.send(&[KEYED, KEYED]);
        let held = queue.pull(1_000);
        if restarts {
            queue = queue.restarted();
        }
        queue.postpone(&held[200..], 5_000);
        assert!(queue.pull_all().iter().all(|offset| *offset < 200));

        queue.broker.pass(5_000);
        assert_eq!(offsets(&queue.pull(9)), [200]);
    }
}

#[test]
fn the_time_to_live_keeps_running() {
    let mut queue = Queue::with(&[("ttl.ms", "1000")]);
    queue.send(&[PLAIN]);
    let tokens = queue.pull(1);
    queue.postpone(&tokens, 2_000);
    queue.broker.pass(2_500);
    assert_eq!(queue.dead(), [(0, Cause::Expired)]);
}
