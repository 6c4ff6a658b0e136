//! Which writes a round contains, and which are held back.

use super::{QueuedWrite, WriteQueue};
use mq_engine::WriteNumber;
use mq_types::persist::{ReplicaWrite, Vote};
use mq_types::{Body, BrokerId, Entry, Index, Offset, QuorumId, ReplicaId, Term};

fn write(quorum: u64, number: u64) -> QueuedWrite {
    let replica = ReplicaId::new(BrokerId(1), 1);
    let write = Box::new(ReplicaWrite::new(QuorumId(quorum), replica));
    QueuedWrite { number: WriteNumber(number), write, merged: 1 }
}

fn entry(quorum: u64, number: u64, index: u64) -> QueuedWrite {
    let mut queued = write(quorum, number);
    queued.write.entries.push(Entry {
        index: Index(index),
        term: Term(1),
        base_offset: Offset(0),
        appended_at_ms: 0,
        body: Body::NoOp,
    });
    queued
}

fn roll(quorum: u64, number: u64, index: u64) -> QueuedWrite {
    let mut queued = entry(quorum, number, index);
    queued.write.roll = true;
    queued
}

fn queue(writes: impl IntoIterator<Item = QueuedWrite>) -> WriteQueue {
    let mut queue = WriteQueue::default();
    writes.into_iter().for_each(|write| queue.push(write));
    queue
}

/// The quorum and number of each write in the next round.
fn next(queue: &mut WriteQueue) -> Vec<(u64, u64)> {
    queue.next_round(usize::MAX).iter().map(|queued| (queued.write.quorum.0, queued.number.0)).collect()
}

#[test]
fn a_round_merges_the_writes_of_each_quorum_and_keeps_the_highest_number() {
    let mut queue = queue([entry(1, 1, 2), entry(2, 1, 2), entry(1, 2, 3), entry(1, 3, 4)]);
    let round = queue.next_round(usize::MAX);
    let numbers: Vec<_> = round.iter().map(|queued| (queued.write.quorum.0, queued.number.0)).collect();
    assert_eq!(numbers, [(1, 3), (2, 1)]);
    assert_eq!((round[0].merged, round[1].merged), (3, 1));
    let indexes: Vec<u64> = round[0].write.entries.iter().map(|entry| entry.index.0).collect();
    assert_eq!(indexes, [2, 3, 4]);
    assert!(queue.next_round(usize::MAX).is_empty());
}

#[test]
fn a_write_that_cannot_be_merged_and_all_later_ones_of_its_quorum_wait_for_another_round() {
    let mut queue = queue([entry(1, 1, 2), roll(1, 2, 3), entry(1, 3, 4), entry(2, 1, 2)]);
    assert_eq!(next(&mut queue), [(1, 1), (2, 1)]);
    assert_eq!(next(&mut queue), [(1, 2)]);
    assert_eq!(next(&mut queue), [(1, 3)]);
    assert_eq!(next(&mut queue), []);
}

#[test]
fn writes_of_two_replicas_of_a_quorum_are_not_merged() {
    let mut successor = write(1, 2);
    successor.write.replica = ReplicaId::new(BrokerId(1), 2);
    let mut queue = queue([write(1, 1), successor]);
    assert_eq!(next(&mut queue), [(1, 1)]);
    assert_eq!(next(&mut queue), [(1, 2)]);
}

#[test]
fn a_write_without_room_holds_back_its_own_quorum_only() {
    let mut queue = queue([entry(1, 1, 2), roll(1, 2, 3)]);
    let refused = queue.next_round(usize::MAX).remove(0);
    queue.hold(refused);
    assert_eq!(queue.held_quorums(), 1);
    let mut vote = write(2, 1);
    vote.write.vote = Some(Vote { term: Term(2), voted_for: None });
    [entry(1, 3, 4), vote].into_iter().for_each(|write| queue.push(write));
    assert_eq!(next(&mut queue), [(2, 1)]);
    assert_eq!(next(&mut queue), []);

    queue.retry();
    assert_eq!(next(&mut queue), [(1, 1)]);
    assert_eq!(next(&mut queue), [(1, 2)]);
    assert_eq!(next(&mut queue), [(1, 3)]);
}

#[test]
fn the_removal_of_a_replica_does_not_wait_for_room() {
    let mut queue = queue([entry(1, 1, 2)]);
    let refused = queue.next_round(usize::MAX).remove(0);
    queue.hold(refused);
    let mut deletion = write(1, 2);
    deletion.write.delete = true;
    queue.push(deletion);
    assert_eq!(next(&mut queue), [(1, 2)]);
    queue.retry();
    assert_eq!(next(&mut queue), [], "the write before the deletion is obsolete");
}

#[test]
fn a_removal_that_was_queued_before_the_disk_was_full_does_not_wait_for_room_either() {
    let mut deletion = write(1, 2);
    deletion.write.delete = true;
    let mut queue = queue([entry(1, 1, 2), deletion]);
    let refused = queue.next_round(usize::MAX).remove(0);
    queue.hold(refused);
    assert_eq!(next(&mut queue), [(1, 2)]);
    assert!(!queue.is_held());
}

#[test]
fn quorums_that_do_not_fit_into_a_round_come_first_in_the_next() {
    let mut queue = queue([entry(1, 1, 2), entry(2, 1, 2), entry(1, 2, 3), entry(2, 2, 3)]);
    assert_eq!(Vec::from_iter(queue.next_round(1).iter().map(|queued| queued.merged)), [2]);
    queue.push(entry(1, 3, 4));
    assert_eq!(next(&mut queue), [(2, 2), (1, 3)]);
}
