//! Members that are packed and unpacked. `random` does that under all faults.

use crate::world::{World, id};
use mq_raft::HEARTBEAT_TICKS;

/// Three members, of which the first leads, and all have applied one record.
fn at_rest() -> World {
    let mut world = World::new(3);
    world.elect(id(1));
    world.propose(id(1), &["first"]);
    world.settle();
    rest(&mut world);
    world
}

fn rest(world: &mut World) {
    world.pass(HEARTBEAT_TICKS);
    for replica in world.ids() {
        if world.is_up(replica) {
            world.member(replica).shrink_cache(1 << 20);
        }
    }
}

#[test]
fn an_unpacked_leader_goes_on_in_its_term_without_an_entry_of_its_own() {
    let mut world = at_rest();
    let term = world.member(id(1)).term();
    let last_index = world.member(id(1)).last_index();
    assert!(world.ids().into_iter().all(|replica| world.repack(replica)));

    world.propose(id(1), &["second"]);
    world.settle();
    assert_eq!(world.member(id(1)).commit(), last_index.next());
    assert_eq!(world.member(id(1)).term(), term);
    world.pass(HEARTBEAT_TICKS);
    assert_eq!(world.values(id(3)), ["first", "second"]);
}

#[test]
fn a_member_with_an_entry_that_is_not_committed_is_not_packed() {
    let mut world = at_rest();
    world.isolate(id(1));
    world.propose(id(1), &["second"]);
    world.settle();
    assert!(!world.repack(id(1)));
}

#[test]
fn a_follower_that_returns_gets_the_no_op_from_a_packed_leader_without_a_log_read() {
    let mut world = at_rest();
    world.crash(id(1));
    world.pass(100);
    rest(&mut world);
    let leader = world.leader().unwrap();
    assert!(world.repack(leader));

    world.start(id(1));
    world.pass(2 * HEARTBEAT_TICKS);
    assert_eq!(world.member(id(1)).commit(), world.member(leader).last_index());
    assert_eq!(world.replica(leader).log_reads_served, 0);
}
