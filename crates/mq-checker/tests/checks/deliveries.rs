//! Queues and transactions, as clients see them that are told no offsets.

use mq_checker::Check::{self, C2, C3, C4, C5};
use mq_checker::deliveries::Promise::{AtLeastOnce, ExactlyOnce};
use mq_checker::deliveries::{Fact, Judge, Message, Promise};

/// The checks that a history fails. Each word is a letter for the fact, then a batch of two messages, then an index.
fn judge(promise: Promise, history: &str) -> Vec<Check> {
    let mut judge = Judge::new(promise);
    for word in history.split(' ') {
        let digit = |at: usize| word.as_bytes().get(at).map_or(0, |digit| digit - b'0');
        let batch = u64::from(digit(1));
        let message = Message { batch, index: digit(2).into() };
        let aborted = Fact::Sending { batch, message_count: 2 };
        let delivered = |is_redelivered| Fact::Delivered { message, is_redelivered };
        let facts = match &word[..1] {
            "A" => vec![aborted],
            "U" => vec![aborted, Fact::Committing { batch }],
            "C" => vec![aborted, Fact::Committing { batch }, Fact::Committed { batch }],
            "|" => vec![Fact::Connecting],
            "h" => vec![delivered(false)],
            "d" => vec![delivered(false), Fact::Acknowledging(message)],
            "r" => vec![delivered(true), Fact::Acknowledging(message)],
            "s" => vec![Fact::Settled(message)],
            other => panic!("{other}"),
        };
        facts.into_iter().for_each(|fact| judge.observe(0, fact));
    }
    judge.violations().iter().chain(&judge.missing()).map(|violation| violation.check).collect()
}

#[test]
fn what_is_committed_must_arrive_and_what_is_aborted_must_not() {
    for promise in [AtLeastOnce, ExactlyOnce] {
        assert_eq!(judge(promise, "C1 A2 U3 U4 d10 d11 d40 d41"), []);
        assert_eq!(judge(promise, "C1 d10"), [C3]);
        assert_eq!(judge(promise, "A1 d10 d11"), [C4, C4]);
        assert_eq!(judge(promise, "U1 h12 h20"), [C4, C4]);
        assert_eq!(judge(promise, "U1 s10 A1"), [Check::History, Check::History]);
    }
}

#[test]
fn a_queue_repeats_a_message_with_a_mark_until_it_is_settled() {
    assert_eq!(judge(AtLeastOnce, "C1 U2 d20 r11 h10 | r10 | r10 s10 r10"), []);
    assert_eq!(judge(AtLeastOnce, "C1 d11 h10 |"), [C3], "it was delivered, and not acknowledged");
    assert_eq!(judge(AtLeastOnce, "U1 d10 d10"), [C2]);
    assert_eq!(judge(AtLeastOnce, "U1 d10 s10 | r10"), [C2]);
}

#[test]
fn a_transaction_is_read_once_whole_and_in_order() {
    assert_eq!(judge(ExactlyOnce, "C1 C2 d10 d20 d11 d21"), []);
    assert_eq!(judge(ExactlyOnce, "C1 d10 d11 r11"), [C2]);
    assert_eq!(judge(ExactlyOnce, "U1 d10"), [C5]);
    assert_eq!(judge(ExactlyOnce, "C1 C2 d20 d10 d11 d21"), [C5]);
}
