//! What a leader counts as discarded, and how a redrive undoes that.

use super::{PLAIN, Queue};
use mq_model::queues::{
    Ack, Acknowledge, DiscardCause, DiscardRecords, Discards, OffsetRange, Offsets, Operation, Reply,
    TTL_HEADER, Token, Verdict,
};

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

/// A queue that has discarded four rejected records, and their tokens.
fn after_rejections() -> (Queue, Vec<Token>) {
    let mut queue = Queue::with(&[("dead.letters", "discard")]);
    queue.send(&[PLAIN; 4]);
    let tokens = queue.pull(4);
    queue.ack(Verdict::Reject, &[&tokens[..], &tokens[..]].concat());
    (queue, tokens)
}

fn redrive(queue: &mut Queue, offsets: &[u64]) -> Vec<u64> {
    let reply = queue.call(Operation::Redrive(Offsets { offsets: offsets.to_vec() }));
    let pulled = queue.pull_all();
    assert_eq!(reply, Ok(Reply::Changed(pulled.len() as u64)));
    pulled
}

#[test]
fn discards_outlast_their_leader() {
    let (mut queue, _) = after_rejections();
    for _ in 0..3 {
        queue.ask(Operation::CountDiscards(Discards { cause: DiscardCause::Refused.into(), count: 1 }));
    }
    queue.broker.settle();
    queue.delete_before(1);

    let mut queue = queue.restarted();
    let summary = queue.summary();
    assert_eq!([DiscardCause::Rejected, DiscardCause::Refused].map(|it| summary.discarded_for(it)), [4, 3]);
    assert_eq!(redrive(&mut queue, &[]), [1, 2, 3]);
}

#[test]
fn a_redrive_brings_back_no_discard_that_was_deleted_accepted_cancelled_or_redriven() {
    let (mut queue, tokens) = after_rejections();
    queue.delete_before(1);
    queue.ack(Verdict::Accept, &tokens[1..2]);
    queue.call(Operation::Settle(Offsets { offsets: vec![2] })).unwrap();

    let history = queue.summary().discards.remove(0);
    assert_eq!(history.deleted, [OffsetRange { start: 0, end: 1 }]);
    assert_eq!(history.restorable, [OffsetRange { start: 3, end: 4 }]);
    assert_eq!(redrive(&mut queue, &[0, 1, 2]), [0; 0]);
    assert_eq!(redrive(&mut queue, &[3]), [3]);
    assert_eq!(redrive(&mut queue, &[]), [0; 0]);
}

#[test]
fn only_the_most_recent_dead_letters_without_a_route_are_remembered() {
    let mut queue = Queue::with(&[]);
    queue.send(&vec![PLAIN; 600]);
    let even = Vec::from_iter([queue.pull(600), queue.pull(600)].concat().into_iter().step_by(2));
    queue.ack(Verdict::Reject, &even);

    let all = DiscardRecords { cause: DiscardCause::NoRoute.into(), offsets: (0..600).collect() };
    assert_eq!(queue.call(Operation::Discard(all)), Ok(Reply::Changed(even.len() as u64)));
    assert_eq!(redrive(&mut queue, &[0, 86, 88, 598]), [88, 598]);
}

#[test]
fn a_drained_log_keeps_its_newest_segment_for_a_discard_by_delivery_limit() {
    for (verdict, restored) in [(Verdict::Reject, vec![]), (Verdict::Release, vec![0])] {
        let configs = [("dead.letters", "discard"), ("attempts.max", "1")];
        let mut queue = Queue::on_topic(&[("cleanup.policy", "acked")], &configs);
        queue.send(&[PLAIN]);
        let tokens = queue.pull(1);
        queue.ack(verdict, &tokens);
        queue.broker.pass(5_000);
        assert_eq!(redrive(&mut queue, &[]), restored);
    }
}
