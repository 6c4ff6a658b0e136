//! What the simulator does not reach of transactions: limits, and offsets that an operator must clear away.

use super::offsets::delete;
use super::{Groups, fetch, positions, seek, *};
use mq_model::groups::{
    Action, Commit, Enlist, Init, Marker, Participants, PartitionOffset, Producer, Reply, Request,
    StageOffsets,
};
use mq_types::ErrorReason;

fn init(id: &str, producer_id: i64) -> Request {
    Action::Init(Init { producer_id, timeout_ms: 1_000, current: None }).on(id)
}

fn stage_as(producer_id: i64, number: i32, ticket: i64, offsets: Vec<PartitionOffset>) -> Request {
    let commit = Commit { group: "g".to_owned(), offsets, ..Commit::default() };
    Action::StageOffsets(StageOffsets { commit, producer_id, number, ticket: Some(ticket) }).on("g")
}

fn stage(number: i32, offsets: Vec<PartitionOffset>) -> Request {
    stage_as(1, number, 0, offsets)
}

fn mark_as(id: i64, number: i32) -> Request {
    Action::Mark(Marker { producer: Producer { id, epoch: 0 }, number, is_commit: true }).on("g")
}

fn mark(number: i32) -> Request {
    mark_as(1, number)
}

#[test]
fn only_the_first_producer_of_an_id_has_epoch_0() {
    let mut groups = Groups::single();
    for (id, epoch) in [(1, 0), (1, 0), (2, 1)] {
        assert_eq!(groups.ok(init("job", id)), Reply::Producer(Producer { id, epoch }));
    }
}

#[test]
fn a_coordinator_that_is_full_of_ids_takes_groups_and_forgets_the_ids_that_are_idle_longest() {
    let mut groups = Groups::single();
    for number in 0..8_191 {
        groups.ask(init(&format!("a{number:04}"), number));
    }
    groups.ok(init("b", 9_000));
    assert_eq!(groups.refusal(init("c", 9_001)), ErrorReason::Overloaded);
    groups.ok(commit("", 0, &[(0, 1)]));
    groups.pass(601_000);
    groups.ok(init("c", 9_001));
    let is_known = ["a0000", "b"]
        .map(|id| groups.ok(Action::Describe(()).on(id)) != Reply::Transactions(Default::default()));
    assert_eq!(is_known, [false, true]);
}

#[test]
fn staged_offsets_add_up_over_a_restart_and_are_committed_only_by_their_own_marker() {
    let mut groups = Groups::single();
    groups.ok(stage(1, positions(&[(0, 1), (1, 2)])));
    groups.restart(0);
    groups.ok(stage(1, positions(&[(1, 3)])));
    groups.ok(mark(1));
    assert_eq!(groups.refusal(stage(1, positions(&[(0, 4)]))), ErrorReason::TransactionNotOpen);
    groups.ok(stage(2, positions(&[(0, 5)])));
    groups.ok(mark(1));
    groups.ok(mark(3));
    assert_eq!(groups.offsets(), [1, 3]);
}

#[test]
fn a_group_that_has_only_staged_offsets_can_be_deleted() {
    let mut groups = Groups::single();
    groups.ok(stage(1, positions(&[(0, 1)])));
    assert_ne!(groups.ok(fetch(&[])), Reply::Offsets(Default::default()));
    groups.ok(delete(false));
    assert_eq!(groups.ok(fetch(&[])), Reply::Offsets(Default::default()));
}

#[test]
fn a_later_commit_or_seek_outlasts_a_staged_offset() {
    for later in [commit("", 0, &[(0, 9)]), seek(&[(0, 9)], false)] {
        let mut groups = Groups::single();
        groups.ok(stage(1, positions(&[(0, 1), (1, 2)])));
        groups.ok(seek(&[(1, 7)], true));
        groups.ok(later);
        groups.restart(0);
        groups.ok(mark(1));
        assert_eq!(groups.offsets(), [9, 2]);
    }
}

#[test]
fn of_two_transactions_the_offset_counts_that_was_staged_later() {
    for order in [[1, 2], [2, 1]] {
        let mut groups = Groups::single();
        groups.ok(stage_as(1, 1, 0, positions(&[(0, 10)])));
        groups.ok(stage_as(2, 1, 0, positions(&[(0, 20), (1, 21)])));
        groups.ok(stage_as(1, 1, 0, positions(&[(1, 11)])));
        groups.restart(0);
        for id in order {
            groups.ok(mark_as(id, 1));
        }
        assert_eq!(groups.offsets(), [20, 11], "{order:?}");
    }
}

#[test]
fn offsets_that_were_delayed_while_their_marker_was_forgotten_need_a_new_ticket() {
    let mut groups = Groups::single();
    let mut ticket = 0;
    for ids in [1..2_049, 2_049..4_098] {
        for id in ids {
            groups.ask(mark_as(id, 1));
        }
        groups.pass(100);
        let Reply::Ticket(present) = groups.ok(stage_as(0, 1, ticket, positions(&[(0, 1)]))) else {
            panic!("the offsets are staged");
        };
        ticket = present;
    }
    assert_eq!(groups.ok(fetch(&[])), Reply::Offsets(Default::default()));
    assert_eq!(groups.ok(stage_as(0, 1, ticket, positions(&[(0, 1)]))), Reply::Done(()));
}

#[test]
fn a_pause_of_the_coordinator_does_not_time_a_transaction_out() {
    let mut groups = Groups::single();
    let overdue_count = |groups: &mut Groups| match groups.ok(Action::Overdue(()).on("")) {
        Reply::Endings(page) => page.endings.len(),
        other => panic!("{other:?}"),
    };
    groups.ok(init("job", 1));
    let participants = Participants { groups: vec!["g".to_owned()], ..Participants::default() };
    let enlist = Enlist { producer: Producer { id: 1, epoch: 0 }, participants, verify_only: false };
    groups.ok(Action::Enlist(enlist).on("job"));

    let now = &mut groups.cluster.brokers[0].now;
    now.monotonic_ms += 60_000;
    now.wall_ms += 60_000;
    groups.pass(500);
    assert_eq!(overdue_count(&mut groups), 0);

    groups.pass(1_000);
    assert_eq!(overdue_count(&mut groups), 1);
}
