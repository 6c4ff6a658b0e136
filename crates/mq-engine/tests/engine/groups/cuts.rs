//! What a coordinator does when a log was cut, and how the transactions end that a cut has left open.

use super::{Groups, classic, partition, positions, *};
use mq_groups::{orphan_outcome_in_group, orphan_outcome_in_partition};
use mq_model::controller;
use mq_model::groups::{
    Action, Commit, End, Enlist, Init, Marker, Participants, Producer, StageOffsets, TransactionDescription,
    TransactionInfo, TransactionPhase,
};
use mq_model::image::Cut;
use mq_types::{ErrorReason, Offset, QuorumId};

/// Reports a cut of partition 0 of "a".
fn cut_at(next_offset: u64) -> controller::Request {
    controller::Request::RecordCuts(vec![Cut::new(QuorumId::FIRST_PARTITION, Offset(next_offset))])
}

impl Groups {
    fn cut(&mut self, next_offset: u64) {
        self.cluster.control(&cut_at(next_offset)).expect("the level allows it");
        self.cluster.settle();
    }
}

#[test]
fn an_offset_beyond_a_cut_goes_back_to_it_once() {
    let mut groups = Groups::single();
    groups.ok(commit("", 0, &[(0, 20), (1, 20)]));
    groups.cut(25);
    assert_eq!(groups.offsets(), [20, 20]);
    groups.cut(5);
    assert_eq!(groups.offsets(), [5, 20]);
    groups.ok(commit("", 0, &[(0, 30)]));
    groups.restart(0);
    groups.pass(1_000);
    assert_eq!(groups.offsets(), [30, 20]);
}

#[test]
fn a_cut_that_moved_nothing_does_not_move_later_commits() {
    let mut groups = Groups::single();
    groups.cut(5);
    groups.ok(commit("", 0, &[(0, 30)]));
    groups.restart(0);
    groups.pass(1_000);
    assert_eq!(groups.offsets(), [30]);
}

#[test]
fn a_member_cannot_commit_a_position_from_before_a_cut() {
    let mut groups = Groups::single().with_x();
    groups.ok(commit("x", 2, &[(0, 3)]));
    groups.cut(5);
    assert_eq!(groups.refusal(commit("x", 2, &[(0, 20)])), ErrorReason::UnknownMember);
    assert_eq!(groups.offsets(), [3]);
}

#[test]
fn a_member_must_join_again_after_a_cut_of_its_coordinator() {
    let mut groups = Groups::single().with_x();
    let cuts = QuorumId::COORDINATORS.map(|quorum| Cut::new(QuorumId(quorum), Offset(0))).collect();
    groups.cluster.control(&controller::Request::RecordCuts(cuts)).expect("the level allows it");
    groups.cluster.settle();
    assert_eq!(groups.refusal(commit("x", 2, &[(0, 3)])), ErrorReason::UnknownMember);
}

#[test]
fn a_classic_consumer_must_join_again_after_a_cut() {
    let mut groups = Groups::single();
    groups.ask(classic::enter("x"));
    groups.pass(200);
    assert_eq!(groups.describe().member_count, 1);
    groups.cut(5);
    assert_eq!(groups.describe().member_count, 0);
}

#[test]
fn a_staged_offset_beyond_a_cut_is_dropped() {
    let mut groups = Groups::single();
    let commit =
        Commit { group: "g".to_owned(), offsets: positions(&[(0, 20), (1, 20)]), ..Commit::default() };
    groups.ok(Action::StageOffsets(StageOffsets { commit, producer_id: 1, number: 1, ticket: None }).on("g"));
    groups.cut(5);
    groups
        .ok(Action::Mark(Marker { producer: Producer { id: 1, epoch: 0 }, number: 1, is_commit: true })
            .on("g"));
    assert_eq!(groups.offsets(), [20]);
}

#[test]
fn an_open_transaction_cannot_be_committed_if_one_of_its_partitions_was_cut() {
    for (number, can_commit) in [(0, false), (1, true)] {
        let (mut groups, producer) = (Groups::single(), Producer { id: 1, epoch: 0 });
        groups.ok(Action::Init(Init { producer_id: 1, timeout_ms: 60_000, current: None }).on("job"));
        let participants = Participants { partitions: vec![partition(number)], groups: Vec::new() };
        groups.ok(Action::Enlist(Enlist { producer, participants, verify_only: false }).on("job"));
        groups.cut(5);
        let ended = groups.call(Action::End(End { producer, is_commit: true, ..End::default() }).on("job"));
        assert_eq!(ended.is_ok(), can_commit, "{ended:?}");
    }
}

#[test]
fn an_operators_abort_ends_only_the_transaction_with_its_number() {
    for (number, is_aborted) in [(1, true), (2, false)] {
        let (mut groups, producer) = (Groups::single(), Producer { id: 1, epoch: 0 });
        groups.ok(Action::Init(Init { producer_id: 1, timeout_ms: 60_000, current: None }).on("job"));
        let participants = Participants { partitions: vec![partition(0)], groups: Vec::new() };
        groups.ok(Action::Enlist(Enlist { producer, participants, verify_only: false }).on("job"));

        let successor = Some(Producer { id: 2, epoch: 0 });
        let ended = groups
            .call(Action::End(End { producer, is_commit: false, successor, number: Some(number) }).on("job"));
        assert_eq!(ended.is_ok(), is_aborted, "{ended:?}");
    }
}

const PRODUCER: Producer = Producer { id: 1, epoch: 0 };
const COMMITTED: Marker = Marker { producer: PRODUCER, number: 4, is_commit: true };

/// A transactional id whose transaction 4 was open from the time 100 to 200, and was committed.
fn after_commit() -> TransactionInfo {
    let (marker, began_at_ms, changed_at_ms) = (Some(COMMITTED), 100, 200);
    TransactionInfo {
        producer: PRODUCER,
        number: 4,
        marker,
        began_at_ms,
        changed_at_ms,
        ..Default::default()
    }
}

fn in_fifth() -> TransactionInfo {
    TransactionInfo { number: 5, phase: TransactionPhase::Open.into(), ..after_commit() }
}

#[test]
fn an_orphan_in_a_partition_is_committed_only_by_its_own_decision() {
    let outcome = |info, enlisted: &[u8], first_ms| {
        let partitions = enlisted.iter().copied().map(partition).collect();
        let owner = TransactionDescription { id: "job".to_owned(), info, partitions };
        orphan_outcome_in_partition(Some(&owner), partition(0), PRODUCER, first_ms)
    };
    assert_eq!(orphan_outcome_in_partition(None, partition(0), PRODUCER, Some(150)), Some(false));
    for (first_ms, is_commit) in [(Some(150), true), (Some(99), false), (Some(201), false), (None, false)] {
        assert_eq!(outcome(after_commit(), &[], first_ms), Some(is_commit), "{first_ms:?}");
    }
    let aborted =
        TransactionInfo { marker: Some(Marker { is_commit: false, ..COMMITTED }), ..after_commit() };
    assert_eq!(outcome(aborted, &[], Some(150)), Some(false));
    let ending = TransactionInfo { phase: TransactionPhase::Ending.into(), ..after_commit() };
    assert_eq!(outcome(ending, &[0], Some(150)), None);
    assert_eq!(outcome(in_fifth(), &[0], Some(150)), None);
    assert_eq!(outcome(in_fifth(), &[1], Some(150)), Some(false));
    let with_next_epoch = TransactionInfo { producer: Producer { epoch: 1, ..PRODUCER }, ..in_fifth() };
    assert_eq!(outcome(with_next_epoch, &[1], None), Some(true));
}

#[test]
fn an_orphan_in_a_group_is_committed_only_by_the_decision_of_its_number() {
    let staged = |number| Marker { number, is_commit: false, ..COMMITTED };
    assert_eq!(orphan_outcome_in_group(None, staged(4)), Some(false));
    let outcomes = [3, 4, 5, 6].map(|number| orphan_outcome_in_group(Some(&in_fifth()), staged(number)));
    assert_eq!(outcomes, [Some(false), Some(true), None, Some(false)]);
}
