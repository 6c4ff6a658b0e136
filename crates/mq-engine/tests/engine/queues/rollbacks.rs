//! Provisional rollbacks of half messages.

use super::{PLAIN, QUORUM, Queue};
use mq_model::api::{Error, Request};
use mq_model::queues::{Offsets, Operation, Peek, Peeked, ProvisionalRollback, Resolve, Selection, Verdict};
use mq_types::Offset;

const KEEP_MS: u32 = 5_000;

fn roll_back(queue: &mut Queue, offset: u64) -> Result<u64, Error> {
    queue.call(Operation::RollBackProvisionally(ProvisionalRollback { offset, keep_ms: KEEP_MS }))?.try_into()
}

fn commit(queue: &mut Queue, offset: u64) -> Result<u64, Error> {
    queue.call(Operation::Resolve(Resolve { offset, is_commit: true }))?.try_into()
}

fn listed(queue: &mut Queue, selection: Selection) -> Vec<u64> {
    let peek = Operation::Peek(Peek { from: 0, items_max: 9, selection: selection.into() });
    let peeked = queue.call(peek).and_then(Peeked::try_from).expect("it leads");
    peeked.items.iter().map(|item| item.offset).collect()
}

fn with_rollback() -> Queue {
    let mut queue = Queue::with(&[]);
    queue.send(&[PLAIN]);
    assert_eq!(roll_back(&mut queue, 0), Ok(1));
    queue
}

#[test]
fn a_rollback_from_any_state_survives_a_crash_and_is_overridden_once() {
    for has_snapshot in [false, true] {
        let mut queue = Queue::with(&[]);
        queue.send(&[PLAIN; 5]);
        let tokens = queue.pull(4);
        for (token, verdict) in tokens.into_iter().zip([Verdict::Accept, Verdict::Reject, Verdict::Release]) {
            queue.ack(verdict, &[token]);
        }
        assert_eq!(queue.counts(), [1; 4]);
        (1..5).for_each(|offset| assert_eq!(roll_back(&mut queue, offset), Ok(1)));
        if has_snapshot {
            let trim =
                Request::DeleteRecords { quorum: QUORUM, before: Some(Offset(1)), validate_only: false };
            queue.broker.call(trim).unwrap();
            assert!(queue.broker.stored(QUORUM).snapshot.is_some());
        }

        queue.broker = queue.broker.crash();
        queue.broker.pass(2_000);
        assert!(queue.pull_all().is_empty() && listed(&mut queue, Selection::All).is_empty());
        assert_eq!(listed(&mut queue, Selection::Parked), [1, 2, 3, 4]);

        (1..5).for_each(|offset| assert_eq!(commit(&mut queue, offset), Ok(1)));
        assert_eq!(roll_back(&mut queue, 2), Ok(0));
        queue.call(Operation::Settle(Offsets { offsets: vec![1] })).unwrap();
        assert_eq!(commit(&mut queue, 1), Ok(0));
        queue.broker.pass(KEEP_MS.into());
        assert_eq!(listed(&mut queue, Selection::Committed), [2, 3, 4]);
    }
}

#[test]
fn a_rollback_becomes_final_after_its_period_or_by_the_sender() {
    let mut expired = with_rollback();
    expired.broker.pass(u64::from(KEEP_MS) + 1_000);
    let mut confirmed = with_rollback();
    confirmed.call(Operation::Resolve(Resolve { offset: 0, is_commit: false })).unwrap();

    for mut queue in [expired, confirmed] {
        assert_eq!(queue.counts(), [0; 4]);
        assert!(commit(&mut queue, 0).unwrap_err().to_string().contains("rolled back"));
    }
}

#[test]
fn a_commit_in_the_turn_in_which_the_period_ends_holds() {
    let mut queue = with_rollback();
    queue.broker.pass(u64::from(KEEP_MS) - 100);
    // Without a tick, the leader first sees the new time together with the commit.
    queue.broker.now.monotonic_ms += 100;
    queue.broker.now.wall_ms += 100;
    assert_eq!(commit(&mut queue, 0), Ok(1));
    queue.broker.pass(200);
    assert_eq!(listed(&mut queue, Selection::Committed), [0]);
}

#[test]
fn a_jump_of_the_wall_clock_does_not_end_the_period() {
    let mut queue = with_rollback();
    queue.broker.pass(200);
    queue.broker.now.wall_ms += 30 * 86_400_000;
    queue.broker.pass(2_000);
    assert_eq!(commit(&mut queue, 0), Ok(1));
}

#[test]
fn a_rollback_needs_its_message() {
    assert!(roll_back(&mut with_rollback(), 1).unwrap_err().to_string().contains("no such half message"));
}
