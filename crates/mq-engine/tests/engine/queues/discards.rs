//! What a leader counts as discarded.

use super::{PLAIN, Queue};
use mq_model::queues::{Ack, Acknowledge, DiscardCause, Discards, Operation, TTL_HEADER, Verdict};

fn discards(queue: &mut Queue) -> (u64, [u64; 8]) {
    let totals = queue.summary().totals;
    (totals.discarded, DiscardCause::ALL.map(|cause| totals.discarded_for(cause)))
}

#[test]
fn records_that_die_are_counted_by_cause_unless_they_are_kept() {
    for (dead_letters, expected) in [("discard", (7, [2, 1, 1, 3, 0, 0, 0, 0])), ("keep", (0, [0; 8]))] {
        let mut queue =
            Queue::with(&[("dead.letters", dead_letters), ("attempts.max", "1"), ("length.max", "4")]);
        queue.send(&[PLAIN; 7]);
        let tokens = queue.pull(4);
        queue.ack(Verdict::Reject, &tokens[..2]);
        queue.ack(Verdict::Release, &tokens[2..3]);
        queue.ack(Verdict::Accept, &tokens[3..]);
        queue.send_with(TTL_HEADER, 100);
        queue.broker.pass(1_000);
        assert_eq!(discards(&mut queue), expected);
    }
}

#[test]
fn a_rejection_of_a_record_that_is_being_settled_is_not_counted() {
    for (first, count) in [(Verdict::Reject, 1), (Verdict::Accept, 0)] {
        let mut queue = Queue::with(&[("dead.letters", "discard")]);
        queue.send(&[PLAIN]);
        let tokens = queue.pull(1);
        queue.ask(Operation::Acknowledge(Acknowledge { acks: vec![Ack::new(first, tokens.clone())] }));
        assert_eq!(queue.ack(Verdict::Reject, &tokens), 0);
        assert_eq!((discards(&mut queue).0, queue.counts()), (count, [0; 4]));
    }
}

#[test]
fn what_a_broker_has_discarded_is_added_and_changes_no_record() {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    for (cause, count) in [(DiscardCause::NoRoute, 2), (DiscardCause::Refused, 5), (DiscardCause::NoRoute, 1)]
    {
        queue.call(Operation::CountDiscards(Discards { cause: cause.into(), count })).unwrap();
    }
    assert_eq!(discards(&mut queue), (8, [0, 0, 0, 0, 3, 0, 0, 5]));
    assert_eq!(queue.counts(), [1, 0, 0, 0]);
}
