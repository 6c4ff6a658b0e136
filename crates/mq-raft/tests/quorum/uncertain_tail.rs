//! Replicas whose disks have lost acknowledged entries at the end of the log.

use crate::world::{World, id};
use mq_raft::{ELECTION_TICKS, HEARTBEAT_TICKS};
use mq_types::persist::Vote;
use mq_types::{ReplicaId, Term};

/// Replica 1 leads. It has committed "b" with replica 2 alone, since replica 3 is down.
fn with_entry_on_two_disks() -> World {
    let mut world = World::new(3);
    world.elect(id(1));
    world.propose(id(1), &["a"]);
    world.settle();
    world.crash(id(3));
    world.propose(id(1), &["b"]);
    world.settle();
    world
}

fn crash_and_lose_last_entry(world: &mut World, replica: ReplicaId) {
    world.crash(replica);
    let disk = world.disk(replica);
    disk.log.pop();
    disk.commit = disk.commit.min(disk.last_index());
    disk.lost_tail_term = Some(disk.vote.term);
    disk.vote = Vote { term: Term(disk.vote.term.0 + 1), voted_for: None };
}

#[test]
fn one_bad_disk_of_three_loses_nothing_in_any_order_of_return() {
    for bad in [1, 2, 3] {
        for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
            let mut world = with_entry_on_two_disks();
            world.ids().into_iter().for_each(|replica| world.crash(replica));
            crash_and_lose_last_entry(&mut world, id(bad));
            for replica in order {
                world.start(id(replica));
                world.pass(6 * ELECTION_TICKS);
            }

            for replica in world.ids() {
                assert_eq!(world.values(replica), ["a", "b"], "disk {bad}, order {order:?}");
            }
            assert_eq!(world.replica(id(bad)).installs, 0);
        }
    }
}

#[test]
fn a_leader_begins_a_new_term_at_once_and_the_replica_votes_again_when_it_has_the_tail() {
    let mut world = with_entry_on_two_disks();
    world.start(id(3));
    world.pass(HEARTBEAT_TICKS);
    crash_and_lose_last_entry(&mut world, id(2));
    world.start(id(2));
    assert!(world.member(id(2)).has_uncertain_tail());

    world.pass(HEARTBEAT_TICKS);
    assert_eq!(world.leader(), Some(id(1)));
    assert_eq!(world.values(id(2)), ["a", "b"]);

    world.crash(id(1));
    world.pass(6 * ELECTION_TICKS);
    assert!(world.leader().is_some());
}

#[test]
fn a_majority_of_bad_disks_elects_nobody() {
    let mut world = with_entry_on_two_disks();
    crash_and_lose_last_entry(&mut world, id(1));
    crash_and_lose_last_entry(&mut world, id(2));
    world.ids().into_iter().for_each(|replica| world.start(replica));
    world.pass(10 * ELECTION_TICKS);
    assert_eq!(world.leader(), None);

    world.member(id(1)).take_over(Term(100)).expect("it is at rest");
    assert!(!world.member(id(1)).has_uncertain_tail());
}
