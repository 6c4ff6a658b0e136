//! What an install snapshot contains, who receives one, and when it is refused.

use crate::install_snapshots::{left_behind, until_offered};
use crate::members::target;
use crate::world::{World, id};
use mq_raft::{ELECTION_TICKS, Kind, ProtocolViolation, StepError};
use mq_types::message::MessageKind;
use mq_types::persist::InstallSnapshot;
use mq_types::{Index, Message, Term};

#[test]
fn an_impossible_install_snapshot_is_refused() {
    type Breaks = fn(&mut InstallSnapshot);
    let breaks: [(&str, Breaks, ProtocolViolation); 8] = [
        (
            "at the beginning of time",
            |it| it.start.prev_index = Index(0),
            ProtocolViolation::InvalidInstallSnapshot,
        ),
        ("of no term", |it| it.start.prev_term = Term(0), ProtocolViolation::InvalidInstallSnapshot),
        (
            "of a term yet to come",
            |it| it.start.prev_term = Term(99),
            ProtocolViolation::InvalidInstallSnapshot,
        ),
        (
            "without this replica",
            |it| it.membership.voters.retain(|it| *it != id(3)),
            ProtocolViolation::InvalidMembership,
        ),
        ("without a voter", |it| it.membership.voters.clear(), ProtocolViolation::InvalidMembership),
        (
            "a voter that learns",
            |it| it.membership.learners.push(id(1)),
            ProtocolViolation::InvalidMembership,
        ),
        (
            "replica id 0 among the voters",
            |it| it.membership.voters.push(id(0)),
            ProtocolViolation::InvalidMembership,
        ),
        (
            "a joint configuration that ends by itself",
            |it| it.membership.auto_leave = true,
            ProtocolViolation::InvalidMembership,
        ),
    ];
    let mut world = left_behind(Kind::Records);
    let offer = until_offered(&mut world, 3);
    for (what, break_it, violation) in breaks {
        let mut broken = offer.clone();
        break_it(broken.snapshot.as_mut().expect("a start"));
        let refused = world.member(id(3)).step(broken);
        assert_eq!(refused, Err(StepError::ProtocolViolation { from: id(1), violation }), "{what}");
    }
    let none = Message { snapshot: None, ..offer.clone() };
    let misplaced = Message { kind: MessageKind::Heartbeat, ..offer };
    for broken in [none, misplaced] {
        let refused = world.member(id(3)).step(broken);
        let violation = ProtocolViolation::InvalidInstallSnapshot;
        assert_eq!(refused, Err(StepError::ProtocolViolation { from: id(1), violation }));
    }
    assert_eq!(world.member(id(3)).last_index(), Index(2));
}

#[test]
fn an_install_snapshot_without_its_image_is_refused() {
    let mut world = left_behind(Kind::Commands);
    let mut offer = until_offered(&mut world, 3);
    offer.snapshot.as_mut().expect("a start").image = None;
    let refused = world.member(id(3)).step(offer);
    let violation = ProtocolViolation::InvalidInstallSnapshot;
    assert_eq!(refused, Err(StepError::ProtocolViolation { from: id(1), violation }));
}

#[test]
fn a_partition_keeps_no_applied_entries_in_memory_after_an_install_snapshot_with_a_producer_table() {
    let mut world = left_behind(Kind::Records);
    let mut offer = until_offered(&mut world, 3);
    offer.snapshot.as_mut().expect("a start").image = Some(crate::disk::image(Index(12)).data);
    world.give(offer);
    world.pass(ELECTION_TICKS);
    world.member(id(3)).shrink_cache(0);
    world.crash(id(1));
    world.restart(id(2));
    world.elect(id(3));
    world.add(id(4));
    world.change(id(3), &[1, 2, 3], &[4]);
    world.pass(ELECTION_TICKS);
    assert!(world.replica(id(3)).log_reads_served > 0, "the new replica gets the entries from the disk");
}

#[test]
fn an_install_snapshot_has_the_present_members() {
    let mut world = left_behind(Kind::Records);
    world.isolate(id(3));
    world.change(id(1), &[1, 3], &[]);
    world.cuts.clear();
    let offer = until_offered(&mut world, 3);
    let start = offer.snapshot.as_ref().expect("a start");
    assert_eq!(start.membership.voters, [id(1), id(3)]);
    assert!(start.membership.conf_index > start.start.prev_index);
    world.give(offer);
    world.settle();
    assert_eq!(world.member(id(3)).membership().voters, [id(1), id(3)]);
    // After a restart the replica's members are newer than its log.
    world.restart(id(3));
    assert_eq!(world.member(id(3)).membership().voters, [id(1), id(3)]);
    world.pass(4 * ELECTION_TICKS);
    assert!(world.leader().is_some());
    world.assert_logs_match();
}

/// The snapshot ends at an entry before the last one, which no peer needs in memory any more.
#[test]
fn an_install_snapshot_with_an_image_has_the_time_of_its_last_entry() {
    let mut world = World::new(3);
    world.kind = Kind::Commands;
    world.leave_last_behind();
    let last = world.disk(id(1)).entry(Index(12)).expect("the entry is in the log").meta();
    world.store_snapshot(id(1), Index(12));
    world.trim(id(1), Index(12));
    world.cuts.clear();
    // After a restart the time must be found in the log.
    for restarts in [false, true] {
        if restarts {
            world.restart(id(1));
            world.isolate(id(3));
            world.pass(4 * ELECTION_TICKS);
            let leader = world.leader().expect("a leader");
            world.member(leader).transfer_leader(id(1));
            world.settle();
            world.cuts.clear();
        }
        assert_eq!(world.leader(), Some(id(1)));
        let offered = until_offered(&mut world, 3).snapshot.expect("a start").start;
        assert_eq!((offered.prev_index, offered.prev_term), (last.index, last.term));
        assert_eq!(offered.prev_appended_at_ms, last.appended_at_ms);
    }
}

#[test]
fn a_removed_replica_is_sent_no_install_snapshot() {
    let mut world = left_behind(Kind::Records);
    world.isolate(id(3));
    world.add(id(4));
    world.isolate(id(4));
    world.change(id(1), &[1, 2, 3], &[4]);
    world.records_at_once = false;
    world.member(id(1)).propose_membership(&target(&[1, 2, 3], &[])).expect("this replica leads");
    world.settle();
    let refusal = Message {
        quorum: crate::world::QUORUM,
        from: id(4),
        to: id(1),
        kind: MessageKind::AppendResponse,
        term: world.member(id(1)).term(),
        index: world.member(id(1)).last_index().previous().previous(),
        log_term: Term(0),
        commit: Index(0),
        commit_term: Term(0),
        entries: Vec::new(),
        reject: true,
        reject_hint: Index(0),
        context: Default::default(),
        priority: 0,
        compaction: Default::default(),
        snapshot: None,
    };
    for asks in [true, false] {
        world.wire.clear();
        assert_eq!(world.member(id(1)).step(refusal.clone()).is_ok(), asks);
        world.record(id(1));
        world.work(id(1));
        assert!(world.wire.iter().all(|message| message.kind != MessageKind::Snapshot));
    }
}
