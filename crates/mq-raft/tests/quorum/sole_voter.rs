//! A quorum with a single voter. It wins the moment it campaigns, so only its disk can delay it.

use crate::members::target;
use crate::world::{World, id};
use mq_raft::{ELECTION_TICKS, HEARTBEAT_TICKS, Role};
use mq_types::message::MessageKind;
use mq_types::persist::Vote;
use mq_types::{Body, Entry, Index, Message, Offset, Term};

#[test]
fn it_leads_when_its_vote_and_no_op_are_durable() {
    let mut world = World::new(1);
    world.member(id(1)).campaign();
    let work = world.member(id(1)).take_work();
    let persist = work.persist.expect("a write");
    assert_eq!(persist.vote, Some(Vote { term: Term(2), voted_for: Some(id(1)) }));
    assert_eq!(persist.entries.len(), 1);
    assert_eq!((persist.entries[0].index, &persist.entries[0].body), (Index(2), &Body::NoOp));
    assert!(work.committed.is_empty() && work.send_now.is_empty() && work.send_after_persist.is_none());
    assert_eq!(work.leadership.map(|now| (now.role, now.leader)), Some((Role::Leader, Some(id(1)))));
    assert!(world.member(id(1)).take_work().is_empty());
    assert!(!world.member(id(1)).has_committed_in_term());

    world.member(id(1)).persisted(persist.number);
    let work = world.member(id(1)).take_work();
    assert_eq!(work.committed.len(), 1);
    assert_eq!(work.committed[0].body, Some(Body::NoOp));
    assert!(work.persist.is_none(), "a commit index alone is no reason to write");
    assert!(world.member(id(1)).has_committed_in_term());
    assert!(world.member(id(1)).is_sole_voter());
    assert_eq!(world.member(id(1)).voters(), [id(1)]);
}

#[test]
fn it_commits_only_durable_entries() {
    let mut world = World::new(1);
    world.elect(id(1));
    for value in ["a", "b", "c"] {
        world.propose(id(1), &[value]);
        world.work(id(1));
    }
    assert_eq!(
        world.replica(id(1)).writes.len(),
        3,
        "writes may overtake each other's waiting, not each other"
    );
    assert!(world.values(id(1)).is_empty());
    world.sync(id(1));
    world.work(id(1));
    assert_eq!(world.values(id(1)), ["a"]);
    world.sync_all(id(1));
    world.work(id(1));
    assert_eq!(world.values(id(1)), ["a", "b", "c"]);
    assert_eq!(world.member(id(1)).next_offset(), Offset(3));
}

#[test]
fn reporting_one_write_durable_covers_all_writes_before_it() {
    let mut world = World::new(1);
    world.elect(id(1));
    let mut numbers = Vec::new();
    for value in ["a", "b", "c"] {
        world.propose(id(1), &[value]);
        numbers.push(world.member(id(1)).take_work().persist.expect("a write").number);
    }
    assert!(numbers.is_sorted());
    world.member(id(1)).persisted(numbers[2]);
    let committed: Vec<_> =
        world.member(id(1)).take_work().committed.iter().map(|one| one.meta.index.0).collect();
    assert_eq!(committed, [3, 4, 5]);
}

#[test]
fn it_keeps_durable_entries_over_a_restart_and_leads_again() {
    let mut world = World::new(1);
    world.elect(id(1));
    world.propose(id(1), &["a"]);
    world.settle();
    world.propose(id(1), &["durable, but nobody was told"]);
    world.work(id(1));
    world.sync(id(1));
    world.propose(id(1), &["lost"]);
    world.work(id(1));
    world.restart(id(1));
    world.elect(id(1));
    assert_eq!(world.values(id(1)), ["a", "durable, but nobody was told"]);
    assert_eq!(world.member(id(1)).term(), Term(3));
    world.propose(id(1), &["b"]);
    world.settle();
    assert_eq!(world.values(id(1)).len(), 3);
}

#[test]
fn it_campaigns_by_itself_after_an_election_timeout() {
    let mut world = World::new(1);
    world.pass(2 * ELECTION_TICKS);
    assert_eq!(world.leader(), Some(id(1)));
}

#[test]
fn nothing_leaves_before_the_term_of_its_own_election_is_durable() {
    let mut world = World::with_learners(1, 1);
    world.member(id(1)).campaign();
    world.propose(id(1), &["a"]);
    world.work(id(1));
    assert!(world.member(id(1)).is_leader());
    assert!(world.wire.is_empty(), "the learner must not hear of a term that a crash takes back");
    world.propose(id(1), &["b"]);
    world.work(id(1));
    assert!(world.wire.is_empty());
    assert!(!world.replica(id(1)).held.is_empty());

    world.restart(id(1));
    world.elect(id(1));
    world.propose(id(1), &["c"]);
    world.settle();
    assert_eq!(world.values(id(1)), ["c"]);
    world.assert_logs_match();
    let learned = world.disk(id(2)).log.clone();
    assert!(world.disk(id(1)).log == learned);
}

/// A learner's response with a higher term deposes the leader while its write is in flight. If ticks went on, the
/// sole voter would campaign and win at once, although its log is not durable.
#[test]
fn ticks_start_no_election_while_a_write_is_in_flight() {
    let mut world = World::with_learners(1, 1);
    world.elect(id(1));
    world.propose(id(1), &["a"]);
    world.work(id(1));
    world.wire.clear();
    world.give(answer(Term(9)));
    world.work(id(1));
    assert!(!world.member(id(1)).is_leader());
    for _ in 0..4 * ELECTION_TICKS {
        world.member(id(1)).tick();
        world.member(id(1)).campaign();
        world.work(id(1));
    }
    assert!(!world.member(id(1)).is_leader(), "its write is in flight");
    world.sync_all(id(1));
    world.pass(2 * ELECTION_TICKS);
    assert_eq!(world.leader(), Some(id(1)));
    assert_eq!(world.values(id(1)), ["a"]);
}

/// The same before the proposal was even written.
#[test]
fn it_does_not_campaign_before_a_proposal_is_written() {
    let mut world = World::with_learners(1, 1);
    world.elect(id(1));
    world.propose(id(1), &["a"]);
    world.give(answer(Term(9)));
    world.member(id(1)).campaign();
    assert!(!world.member(id(1)).is_leader());
    world.settle();
    world.elect(id(1));
    assert_eq!(world.values(id(1)), ["a"]);
    assert_eq!(world.member(id(1)).term(), Term(10));
}

#[test]
fn timeout_now_starts_no_election_while_a_write_is_in_flight() {
    let mut world = World::with_learners(1, 1);
    world.elect(id(1));
    world.propose(id(1), &["a"]);
    world.work(id(1));
    world.give(answer(Term(9)));
    world.give(Message { kind: MessageKind::TimeoutNow, ..answer(Term(9)) });
    assert!(!world.member(id(1)).is_leader(), "its write is in flight");
    world.settle();
    world.give(Message { kind: MessageKind::TimeoutNow, ..answer(Term(9)) });
    world.settle();
    assert_eq!(world.values(id(1)), ["a"]);
    assert_eq!(world.leader(), Some(id(1)));
}

#[test]
fn it_reports_the_new_term_when_deposed_and_elected_again_in_one_turn() {
    let mut world = World::with_learners(1, 1);
    world.elect(id(1));
    world.give(answer(Term(9)));
    world.member(id(1)).campaign();
    let work = world.member(id(1)).take_work();
    assert_eq!(work.leadership.map(|now| (now.role, now.term)), Some((Role::Leader, Term(10))));
    assert!(work.send_now.is_empty(), "its term is not durable");
}

fn answer(term: Term) -> Message {
    Message {
        quorum: crate::world::QUORUM,
        from: id(2),
        to: id(1),
        kind: MessageKind::HeartbeatResponse,
        term,
        index: Index(0),
        log_term: Term(0),
        commit: Index(0),
        commit_term: Term(0),
        entries: Vec::new(),
        reject: false,
        reject_hint: Index(0),
        context: Default::default(),
        priority: 0,
        compaction: Default::default(),
        snapshot: None,
    }
}

#[test]
fn one_voter_becomes_three_and_one_again() {
    let mut world = World::new(1);
    world.elect(id(1));
    for new in [2, 3] {
        world.add(id(new));
        let (voters, learners) = ([1, 2], [new]);
        world.change(id(1), &voters[..new as usize - 1], &learners);
        world.pass(2 * HEARTBEAT_TICKS);
        world.change(id(1), &[1, 2, 3][..new as usize], &[]);
        world.propose(id(1), &[&format!("with {new}")]);
        world.settle();
    }
    assert!(!world.member(id(1)).is_sole_voter());
    world.pass(4 * ELECTION_TICKS);
    assert_eq!(world.leader(), Some(id(1)));
    // With three voters, replica 1 can neither commit nor lead alone.
    world.isolate(id(1));
    world.pass(4 * ELECTION_TICKS);
    assert!(!world.member(id(1)).is_leader());
    let leader = world.leader().expect("another leader");
    world.cuts.clear();
    world.pass(HEARTBEAT_TICKS);

    let (other, last) = if leader == id(2) { (3, 2) } else { (2, 3) };
    world.member(leader).propose_membership(&target(&[last], &[])).expect("this replica leads");
    world.settle();
    world.member(leader).leave_joint().expect("two have left");
    world.settle();
    assert!(world.member(leader).is_sole_voter(), "without {other} and 1");
    world.propose(leader, &["alone"]);
    world.work_and_sync(leader);
    assert_eq!(world.values(leader).last().map(String::as_str), Some("alone"));
    world.restart(leader);
    world.elect(leader);
    assert_eq!(world.values(leader).len(), 3);
}

/// Replica 1 becomes the sole voter. Then an append of the old leader arrives late, and is still being written when
/// replica 1 could campaign.
#[test]
fn a_follower_that_becomes_the_sole_voter_does_not_campaign_over_its_own_writes() {
    let mut world = World::new(2);
    world.elect(id(2));
    world.member(id(2)).propose_membership(&target(&[1], &[2])).expect("this replica leads");
    world.settle();
    assert!(!world.member(id(2)).is_leader() && world.member(id(1)).is_sole_voter());
    // An append of the old leader, still in flight to replica 1.
    let mut late = answer(world.member(id(1)).term());
    late.kind = MessageKind::Append;
    late.index = world.member(id(1)).last_index();
    late.log_term = world.member(id(1)).term();
    late.entries = vec![Entry {
        index: late.index.next(),
        term: late.term,
        base_offset: world.member(id(1)).next_offset(),
        appended_at_ms: world.member(id(1)).last_appended_at_ms(),
        body: Body::NoOp,
    }];
    world.give(late);
    world.work(id(1));
    assert_eq!(world.replica(id(1)).writes.len(), 1);
    for _ in 0..4 * ELECTION_TICKS {
        world.member(id(1)).tick();
        world.member(id(1)).campaign();
        world.work(id(1));
    }
    assert!(!world.member(id(1)).is_leader(), "its write is in flight");
    world.settle();
    world.pass(2 * ELECTION_TICKS);
    assert_eq!(world.leader(), Some(id(1)));
}

/// Adding two learners at once makes a joint configuration with the same single voter on both sides. The `raft` crate
/// does not call that a singleton, but the voter still wins alone.
#[test]
fn it_is_alone_in_a_joint_configuration_with_itself() {
    let mut world = World::new(1);
    world.elect(id(1));
    for new in [2, 3] {
        world.add(id(new));
    }
    world.member(id(1)).propose_membership(&target(&[1], &[2, 3])).expect("this replica leads");
    world.settle();
    assert_eq!(world.member(id(1)).membership().voters_outgoing, [id(1)]);
    assert!(world.member(id(1)).is_sole_voter());
    world.propose(id(1), &["a"]);
    world.work(id(1));
    world.wire.clear();
    world.give(answer(Term(9)));
    world.work(id(1));
    for _ in 0..4 * ELECTION_TICKS {
        world.member(id(1)).tick();
        world.member(id(1)).campaign();
        world.work(id(1));
    }
    assert!(!world.member(id(1)).is_leader(), "its write is in flight");
    world.settle();
    world.elect(id(1));
    world.member(id(1)).leave_joint().expect("the configuration is joint");
    world.settle();
    assert_eq!(world.member(id(1)).membership().learners, [id(2), id(3)]);
}
