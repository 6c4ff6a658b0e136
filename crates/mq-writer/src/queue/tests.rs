//! Which writes a round contains, and which are held back.

use super::{QueuedWrite, WriteQueue};
use mq_engine::WriteNumber;
use mq_types::persist::{Membership, NewReplica, ReplicaWrite, TrimPoint, Vote};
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

fn create(quorum: u64, number: u64) -> QueuedWrite {
    let mut queued = write(quorum, number);
    let membership = Membership::default();
    queued.write.create =
        Some(NewReplica { start: TrimPoint::INITIAL, membership, accepted: false, snapshot: None });
    queued
}

fn delete(quorum: u64, number: u64) -> QueuedWrite {
    let mut queued = write(quorum, number);
    queued.write.delete = true;
    queued
}

fn directories_count(round: &[QueuedWrite]) -> usize {
    round.iter().filter(|queued| queued.write.create.is_some() || queued.write.delete).count()
}

#[test]
fn an_append_passes_thousands_of_creations_or_deletions_and_shares_its_round_with_few() {
    for change in [create, delete] {
        for quorums_max in [64, usize::MAX] {
            let mut queue = queue((0..1_024).map(|at| change(100 + at, 1)));
            for number in 1..=32 {
                queue.push(entry(1, number, number));
                let round = queue.next_round(quorums_max);
                assert_eq!((directories_count(&round), round.len()), (32, 33));
                assert_eq!(round[0].write.quorum, QuorumId(100 + 32 * (number - 1)));
            }
            assert_eq!(next(&mut queue), []);
        }
    }
}

#[test]
fn creations_slow_down_and_continue_while_other_writes_wait() {
    let creations = (0..100).map(|at| create(1_000 + at, 1));
    let mut queue = queue(creations.chain((0..200).map(|quorum| entry(quorum, 1, 2))));
    for counts in [(4, 68), (4, 68), (4, 68), (32, 40)] {
        let round = queue.next_round(64);
        assert_eq!((directories_count(&round), round.len()), counts);
    }
}

#[test]
fn the_writes_of_a_quorum_keep_their_order_around_a_creation_or_deletion_that_waits() {
    let earlier = (0..32).map(|at| create(100 + at, 1));
    let mut queue = queue(earlier.chain([create(1, 1), write(1, 2), entry(2, 1, 2), delete(2, 2)]));
    assert_eq!(next(&mut queue)[32..], [(2, 1)]);
    assert_eq!(next(&mut queue), [(1, 2), (2, 2)]);
}
