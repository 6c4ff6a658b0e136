//! Replicas whose committed entries differ from the leader's, because they come from another history of the quorum.

use crate::world::{World, id};
use mq_raft::{ELECTION_TICKS, HEARTBEAT_TICKS, StepError};
use mq_types::message::MessageKind;
use mq_types::{Index, Message, ReplicaId};
use std::collections::BTreeSet;

/// A quorum in which replica 1 was elected once for each of `terms`, and has committed these records in that term.
fn history(terms: &[&[&str]]) -> World {
    let mut world = World::new(3);
    for records in terms {
        world.ids().into_iter().for_each(|replica| world.restart(replica));
        world.elect(id(1));
        for record in *records {
            world.propose(id(1), &[*record]);
        }
        world.settle();
    }
    world
}

/// Gives replica 3 the disk that it has in another history, on which everything is committed.
fn restore(world: &mut World, mut other: World) {
    let commit = other.member(id(1)).commit();
    world.crash(id(3));
    std::mem::swap(world.disk(id(3)), other.disk(id(3)));
    world.disk(id(3)).commit = commit;
    world.start(id(3));
}

/// Lets these replicas tick for some election timeouts. Returns the replicas that find that they have diverged.
fn diverged(world: &mut World, ticking: &[ReplicaId]) -> Vec<ReplicaId> {
    let mut found = BTreeSet::new();
    for _ in 0..10 * ELECTION_TICKS {
        ticking.iter().for_each(|replica| world.member(*replica).tick());
        world.ids().into_iter().for_each(|replica| world.settle_one(replica));
        for message in std::mem::take(&mut world.wire) {
            let to = message.to;
            if let Err(StepError::Diverged { .. }) = world.member(to).step(message) {
                found.insert(to);
            }
        }
    }
    found.into_iter().collect()
}

/// Replica 1 begins another term without replica 3, and commits these records. Then replica 3 is back.
fn lead_without_third(world: &mut World, records: &[&str]) {
    world.crash(id(3));
    world.restart(id(1));
    world.restart(id(2));
    world.elect(id(1));
    for record in records {
        world.propose(id(1), &[*record]);
    }
    world.settle();
}

#[test]
fn a_follower_with_other_committed_entries_finds_that_out() {
    type Records = &'static [&'static str];
    let cases: [(&str, &[Records], Records); 5] = [
        ("longer than the leader", &[&["a", "b", "c", "d"]], &[]),
        ("as long as the leader", &[&["a", "b"]], &[]),
        ("shorter than the leader", &[&["a", "b"]], &["x", "y", "z"]),
        ("longer, in a term of the same number", &[&["a"], &["b", "c"]], &[]),
        ("shorter, in a term of the same number", &[&["a", "b"], &[]], &["x", "y", "z"]),
    ];
    for (what, other, records) in cases {
        let mut world = history(&[&["a"]]);
        lead_without_third(&mut world, records);
        restore(&mut world, history(other));
        assert_eq!(diverged(&mut world, &[id(1)]), [id(3)], "{what}");
    }
}

#[test]
fn a_follower_from_an_earlier_time_of_the_same_history_catches_up() {
    let mut world = history(&[&["a"]]);
    lead_without_third(&mut world, &["x", "y"]);
    restore(&mut world, history(&[&["a"]]));
    assert_eq!(diverged(&mut world, &[id(1)]), []);
    let commit = world.member(id(1)).commit();
    assert_eq!(world.member(id(3)).commit(), commit);
}

/// The restored replica has the newest term, and so wins an election. Nobody must be lost on its word.
#[test]
fn a_majority_does_not_follow_a_leader_from_another_history() {
    let mut world = history(&[&["a"]]);
    lead_without_third(&mut world, &["x"]);
    restore(&mut world, history(&[&["a", "b", "c"], &[], &[]]));
    world.restart(id(1));
    world.restart(id(2));
    world.leaders.clear();
    world.committed.clear(); // the world would object to a leader that lacks them
    assert_eq!(diverged(&mut world, &[id(3)]), []);
    assert!(world.leaders.values().any(|leader| *leader == id(3)));
    assert!(!world.member(id(3)).has_committed_in_term());
    world.restart(id(2));
    assert_eq!(diverged(&mut world, &[id(1)]), [id(3)]);
}

#[test]
fn old_messages_prove_nothing_in_any_order() {
    let mut world = World::new(3);
    world.elect(id(1));
    let mut old: Vec<Message> = Vec::new();
    for record in ["a", "b", "c"] {
        world.propose(id(1), &[record]);
        (0..HEARTBEAT_TICKS).for_each(|_| world.member(id(1)).tick());
        world.work(id(1));
        old.extend(world.wire.iter().filter(|message| message.to == id(3)).cloned());
        world.settle();
    }
    assert!(old.iter().any(|message| message.leader_commit() == Some(Index(2))));
    for message in old.iter().rev().chain(&old) {
        assert_eq!(world.member(id(3)).step(message.clone()), Ok(()));
    }

    // A deposed leader may have another entry where one is committed here, but it has not committed that entry.
    let term = mq_types::Term(world.member(id(3)).term().0 + 1);
    let of_kind = |kind| old.iter().find(|message| message.kind == kind).cloned().expect("one was sent");
    let mut append = Message { term, ..of_kind(MessageKind::Append) };
    append.entries[0].term = term;
    for message in [append, Message { term, index: Index(0), ..of_kind(MessageKind::Heartbeat) }] {
        assert_eq!(world.member(id(3)).step(message), Ok(()));
    }
}
