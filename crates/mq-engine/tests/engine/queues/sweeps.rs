//! Purges and redrives of a backlog with many runs take several entries.

use super::{DELIVER_AT_HEADER, PLAIN, QUORUM, Queue};
use mq_model::queues::{Ack, Acknowledge, Offsets, Operation, Reply, Role, Verdict};

const COUNT: usize = 200;

impl Queue {
    /// Rejects all records, each with its own reason.
    pub(super) fn reject_each(&mut self) {
        while let tokens @ [_, ..] = &self.pull(1_000)[..] {
            let reject = |token: &mq_model::queues::Token| Ack {
                reason: token.offset.to_string(),
                ..Ack::new(Verdict::Reject, vec![*token])
            };
            self.call(Operation::Acknowledge(Acknowledge { acks: tokens.iter().map(reject).collect() }))
                .expect("rejected");
        }
    }

    fn assert_takes_steps(&mut self, sweep: Operation) {
        let entries_count = self.broker.stored(QUORUM).entries.len();
        assert_eq!(self.call(sweep), Ok(Reply::Changed(COUNT as u64)));
        assert!(self.broker.stored(QUORUM).entries.len() >= entries_count + COUNT / 32);
    }
}

#[test]
fn neither_many_deaths_nor_their_redrive_take_a_large_snapshot() {
    let mut queue = Queue::with(&[]);
    let has_snapshot = |queue: &Queue| queue.broker.stored(QUORUM).snapshot.is_some();
    for _ in 0..4 {
        queue.send(&[PLAIN; 1_000]);
        queue.reject_each();
        queue.broker.pass(2_500);
    }
    assert!(!has_snapshot(&queue));

    for (offsets, is_saved) in [(0..3_500, false), (3_500..4_000, true)] {
        queue.call(Operation::Redrive(Offsets { offsets: offsets.collect() })).unwrap();
        queue.broker.pass(2_500);
        assert_eq!(has_snapshot(&queue), is_saved);
    }
}

#[test]
fn dead_letters_are_redriven_and_purged_in_steps() {
    let mut queue = Queue::with_short_lookahead(&[]);
    queue.send(&[PLAIN; COUNT]);
    queue.reject_each();
    queue.assert_takes_steps(Operation::Redrive(Offsets::default()));
    assert_eq!(queue.counts(), [COUNT as u64, 0, 0, 0]);

    queue.reject_each();
    queue.assert_takes_steps(Operation::Purge(true));
    assert_eq!(queue.counts(), [0; 4]);
}

#[test]
fn nothing_is_delivered_between_the_steps_of_a_purge() {
    let mut queue = Queue::with_short_lookahead(&[]);
    let mut holder = queue.join(1, Role::Subscriber).unwrap();
    for number in 1..COUNT {
        queue.send_with(DELIVER_AT_HEADER, queue.broker.now.wall_ms + 60_000 + number as i64);
    }
    queue.send(&[PLAIN]);

    let purge = queue.ask(Operation::Purge(false));
    let pull = queue.wait(&mut holder, Role::Subscriber);
    assert_eq!(queue.reply(purge), Some(Ok(Reply::Changed(COUNT as u64))));
    assert_eq!(queue.got(&mut holder, pull), None);
}
