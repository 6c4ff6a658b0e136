//! Messages that must not reach the `raft` crate.

use crate::world::{QUORUM, World, id};
use mq_raft::{HEARTBEAT_TICKS, ProtocolViolation, StepError};
use mq_types::message::MessageKind;
use mq_types::persist::{InstallSnapshot, TrimPoint};
use mq_types::{Entry, Index, Message, Offset, QuorumId, ReplicaId, Term};

fn message(kind: MessageKind, from: ReplicaId, to: ReplicaId, term: Term) -> Message {
    Message {
        quorum: QUORUM,
        from,
        to,
        kind,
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

/// A quorum of three led by replica 1, and an append of two entries from replica 1 to replica 2.
fn append() -> (World, Message) {
    let mut world = World::new(3);
    world.elect(id(1));
    world.propose(id(1), &["a", "b"]);
    world.work(id(1));
    let append = world.wire.iter().find(|message| message.to == id(2)).cloned().expect("an append");
    assert_eq!((append.kind, append.entries.len()), (MessageKind::Append, 2));
    (world, append)
}

#[test]
fn messages_for_another_replica_or_quorum_are_refused() {
    let (mut world, append) = append();
    let astray = Message { to: id(3), ..append.clone() };
    let refused = world.member(id(2)).step(astray);
    assert_eq!(refused, Err(StepError::WrongRecipient { to: id(3), quorum: QUORUM }));
    let astray = Message { quorum: QuorumId(0), ..append };
    let refused = world.member(id(2)).step(astray);
    assert_eq!(refused, Err(StepError::WrongRecipient { to: id(2), quorum: QuorumId(0) }));
    assert_eq!(world.member(id(2)).last_index(), Index(2));
}

#[test]
fn an_unknown_replica_may_lead_but_not_answer() {
    let (mut world, append) = append();
    let refused = world.member(id(1)).step(message(MessageKind::AppendResponse, id(9), id(1), append.term));
    assert_eq!(refused, Err(StepError::UnknownMember { from: id(9) }));

    // Replica 2 lags: it does not know yet that replica 9 has become a member.
    let newer = Message { from: id(9), term: Term(append.term.0 + 1), ..append };
    assert_eq!(world.member(id(2)).step(newer), Ok(()));
    assert_eq!(world.member(id(2)).leader(), Some(id(9)));
    assert_eq!(world.member(id(2)).last_index(), Index(4));
}

#[test]
fn entries_that_do_not_continue_each_other_are_refused() {
    type Breaks = fn(&mut [Entry]);
    let breaks: [(&str, Breaks, Index); 5] = [
        ("a gap", |entries| entries[1].index = Index(9), Index(9)),
        ("not after the index before", |entries| entries[0].index = Index(9), Index(9)),
        ("a falling term", |entries| entries[1].term = Term(1), Index(4)),
        ("a term yet to come", |entries| entries[1].term = Term(99), Index(4)),
        ("an offset that is not the stamp's", |entries| entries[1].base_offset = Offset(7), Index(4)),
    ];
    for (what, break_it, index) in breaks {
        let (mut world, mut append) = append();
        break_it(&mut append.entries);
        let refused = world.member(id(2)).step(append);
        let violation =
            StepError::ProtocolViolation { from: id(1), violation: ProtocolViolation::InvalidEntry(index) };
        assert_eq!(refused, Err(violation), "{what}");
        assert_eq!(world.member(id(2)).last_index(), Index(2), "{what}");
    }
}

#[test]
fn offsets_that_leave_a_gap_between_entries_are_refused() {
    let (mut world, mut append) = append();
    let second = &mut append.entries[1];
    second.base_offset = Offset(2);
    let mq_types::Body::Data(batch) = &mut second.body else { panic!("data") };
    batch.stamp(Offset(2), second.term);
    let refused = world.member(id(2)).step(append);
    let violation =
        StepError::ProtocolViolation { from: id(1), violation: ProtocolViolation::InvalidEntry(Index(4)) };
    assert_eq!(refused, Err(violation));
}

#[test]
fn entries_that_do_not_continue_the_log_are_refused() {
    let (mut world, mut append) = append();
    for entry in &mut append.entries {
        entry.base_offset = entry.base_offset.plus(5);
        let mq_types::Body::Data(batch) = &mut entry.body else { panic!("data") };
        batch.stamp(entry.base_offset, entry.term);
    }
    let refused = world.member(id(2)).step(append);
    let violation = ProtocolViolation::InvalidEntry(Index(3));
    assert_eq!(refused, Err(StepError::ProtocolViolation { from: id(1), violation }));

    world.settle();
    world.propose(id(1), &["c"]);
    world.work(id(1));

    // An append may repeat entries that are here already. The first new entry must continue the last of them.
    let append = world.wire.iter().find(|message| message.to == id(2)).cloned().expect("an append");
    world.member(id(2)).step(append.clone()).expect("the append continues the log");
    let mut again = append.entries[0].clone();
    again.index = Index(6);
    again.base_offset = again.base_offset.plus(2);
    let mq_types::Body::Data(batch) = &mut again.body else { panic!("data") };
    batch.stamp(again.base_offset, again.term);
    let late = Message { index: Index(5), log_term: append.term, entries: vec![again], ..append };
    let refused = world.member(id(2)).step(late);
    let violation = ProtocolViolation::InvalidEntry(Index(6));
    assert_eq!(
        refused,
        Err(StepError::ProtocolViolation { from: id(1), violation }),
        "the entry before is not written yet"
    );
}

#[test]
fn a_payload_that_cannot_be_applied_is_refused() {
    let (mut world, mut append) = append();
    append.entries[1].body = mq_types::Body::Control(Default::default());
    let refused = world.member(id(2)).step(append);
    assert_eq!(refused, Err(StepError::InvalidPayload { from: id(1), problem: "entry 4".to_owned() }));
    assert_eq!(world.member(id(2)).last_index(), Index(2));
}

/// If such a change were committed, the members would be undefined.
#[test]
fn membership_changes_that_cannot_be_applied_are_refused() {
    // The changes in the encoding of the `raft` crate. Field 1 is the transition: 1 leaves the joint configuration
    // automatically. Field 2 is a single change: field 1 is its type (0 adds a voter, 1 removes one), field 2 the
    // replica.
    let cases: [(&str, &[u8], bool); 5] = [
        ("to leave what is not joint", &[], false),
        ("two at once without an order to leave", &[18, 4, 8, 1, 16, 2, 18, 4, 8, 1, 16, 3], false),
        (
            "to leave the joint configuration by itself",
            &[8, 1, 18, 4, 8, 1, 16, 2, 18, 4, 8, 0, 16, 9],
            false,
        ),
        ("no voter is left", &[8, 2, 18, 4, 8, 1, 16, 1, 18, 4, 8, 1, 16, 2, 18, 4, 8, 1, 16, 3], false),
        ("one goes", &[18, 4, 8, 1, 16, 3], true),
    ];
    for (what, change, is_taken) in cases {
        let (mut world, mut append) = append();
        append.entries.truncate(1);
        append.entries[0].body = mq_types::Body::Membership(bytes::Bytes::copy_from_slice(change));
        let violation = StepError::ProtocolViolation {
            from: id(1),
            violation: ProtocolViolation::InvalidEntry(Index(3)),
        };
        let expected = if is_taken { Ok(()) } else { Err(violation) };
        assert_eq!(world.member(id(2)).step(append), expected, "{what}");
        assert_eq!(world.member(id(2)).last_index() == Index(3), is_taken, "{what}");
    }
}

/// Such a snapshot would remove committed entries, or assign their offsets a second time.
#[test]
fn an_install_snapshot_that_lacks_committed_entries_is_refused() {
    let (mut world, append) = append();
    world.settle();
    world.pass(HEARTBEAT_TICKS);
    assert_eq!(world.member(id(2)).commit(), Index(4));
    let term = Term(append.term.0 + 1);
    let good = TrimPoint {
        prev_index: Index(9),
        prev_term: append.term,
        prev_appended_at_ms: 2_000,
        base_offset: Offset(2),
        log_start: Offset(2),
    };
    let cases = [
        TrimPoint { prev_index: Index(4), prev_term: term, ..good },
        TrimPoint { prev_term: Term(1), ..good },
        TrimPoint { base_offset: Offset(1), ..good },
    ];
    let membership = world.member(id(2)).membership().clone();
    let offer = |start: TrimPoint| {
        let offered = InstallSnapshot { start, membership: membership.clone(), image: None };
        Message { snapshot: Some(Box::new(offered)), ..message(MessageKind::Snapshot, id(1), id(2), term) }
    };
    for start in cases {
        let refused = world.member(id(2)).step(offer(start));
        assert_eq!(
            refused,
            Err(StepError::ProtocolViolation {
                from: id(1),
                violation: ProtocolViolation::InvalidInstallSnapshot
            })
        );
        assert!(!world.member(id(2)).is_installing());
    }
    assert_eq!(world.member(id(2)).step(offer(good)), Ok(()));
    assert!(world.member(id(2)).is_installing());
}

#[test]
fn a_vote_that_was_not_requested_yet_is_refused() {
    let (mut world, append) = append();
    let term = Term(append.term.0 + 1);
    world.member(id(2)).step(append.clone()).expect("the append continues the log");
    world.work(id(2));
    let hand_over = message(MessageKind::TimeoutNow, id(1), id(2), append.term);
    world.member(id(2)).step(hand_over).expect("the leader says so");
    let vote = message(MessageKind::VoteResponse, id(3), id(2), term);
    let refused = world.member(id(2)).step(vote);
    let violation = ProtocolViolation::UnrequestedVote;
    assert_eq!(
        refused,
        Err(StepError::ProtocolViolation { from: id(3), violation }),
        "the append is in flight"
    );
    world.settle();
    assert_eq!(world.leader(), Some(id(2)), "the vote request was sent");
}

#[test]
fn malformed_messages_are_refused() {
    let (mut world, append) = append();
    let read = message(MessageKind::ReadIndex, id(1), id(2), Term(0));
    let entries = append.entries.clone();
    let cases = [
        (message(MessageKind::Heartbeat, id(1), id(2), Term(0)), ProtocolViolation::InvalidTerm),
        (Message { term: Term(2), ..read.clone() }, ProtocolViolation::InvalidTerm),
        (
            Message { entries, ..message(MessageKind::Heartbeat, id(1), id(2), Term(2)) },
            ProtocolViolation::UnexpectedEntries,
        ),
        (read, ProtocolViolation::InvalidReadContext),
        (
            message(MessageKind::Vote, id(1), id(2), Term(u64::MAX)),
            ProtocolViolation::NumberOutOfRange(u64::MAX),
        ),
        (
            Message { index: Index(1 << 63), ..message(MessageKind::Append, id(1), id(2), Term(2)) },
            ProtocolViolation::NumberOutOfRange(1 << 63),
        ),
    ];
    for (broken, violation) in cases {
        let refused = world.member(id(2)).step(broken);
        assert_eq!(refused, Err(StepError::ProtocolViolation { from: id(1), violation }));
    }
}

#[test]
fn an_acknowledgement_of_entries_that_were_never_sent_is_refused() {
    let (mut world, append) = append();
    for reject in [false, true] {
        let mut answer = message(MessageKind::AppendResponse, id(2), id(1), append.term);
        answer.reject = reject;
        answer.index = Index(3);
        answer.reject_hint = Index(3);
        let field = if reject { &mut answer.reject_hint } else { &mut answer.index };
        *field = Index(5);
        let refused = world.member(id(1)).step(answer);
        let violation = ProtocolViolation::NeverSent(Index(5));
        assert_eq!(refused, Err(StepError::ProtocolViolation { from: id(2), violation }));
    }
    assert_eq!(world.member(id(1)).commit(), Index(2));
}

#[test]
fn a_member_that_is_not_accepted_still_reports_lost_acknowledged_entries() {
    let mut world = World::new(3);
    world.elect(id(1));
    world.disk(id(2)).accepted = false;
    world.disk(id(2)).log.clear();
    world.disk(id(2)).commit = Index(1);
    world.restart(id(2));
    for _ in 0..HEARTBEAT_TICKS {
        world.member(id(1)).tick();
    }
    world.work(id(1));
    let proof = world.wire.iter().find(|message| message.to == id(2)).cloned().expect("a heartbeat");
    let refused = world.member(id(2)).step(proof);
    assert_eq!(
        refused,
        Err(StepError::ShorterThanAcknowledged { acknowledged: Index(2), last_index: Index(1) })
    );
}
