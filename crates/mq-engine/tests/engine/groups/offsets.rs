//! Commits, seeks, undos, histories and retention.

use super::{Groups, beat, commit, describe, join, leave, seek};
use crate::shell::DAY_MS;
use mq_groups::Options;
use mq_model::groups::{Changes, Delete, Heartbeat, History, List, Reply, Request, Undo};
use mq_types::ErrorReason;

pub(super) fn undo(validate_only: bool) -> Request {
    Request::Undo(Undo { group: "g".to_owned(), validate_only, ..Default::default() })
}

pub(super) fn delete(validate_only: bool) -> Request {
    Request::Delete(Delete { group: "g".to_owned(), validate_only, ..Default::default() })
}

pub(super) fn history(before: Option<u64>, page_size: u32) -> Request {
    Request::History(History { group: "g".to_owned(), partition: None, before, page_size })
}

impl Groups {
    /// Each change as "from>to" with its member, and where the next page begins.
    pub(super) fn changes(&mut self, request: Request) -> (Vec<String>, Option<u64>) {
        let Reply::Changes(Changes { changes, next, .. }) = self.ok(request) else { panic!("no changes") };
        let show = |offset: Option<u64>| offset.map_or(String::new(), |offset| offset.to_string());
        (
            changes
                .iter()
                .map(|step| format!("{}>{}{}", show(step.from), show(step.to), step.member))
                .collect(),
            next,
        )
    }
}

#[test]
fn only_the_holder_commits_and_a_refused_commit_changes_no_offset() {
    let mut groups = Groups::single().with_y_waiting();
    groups.ok(commit("x", 2, &[(0, 1), (1, 2)]));
    assert_eq!(groups.refusal(commit("y", 3, &[(1, 9)])), ErrorReason::FencedEpoch);
    groups.send(beat("x", 4, &[0]));
    for (request, reason) in [
        (commit("x", 5, &[(0, 9), (1, 9)]), ErrorReason::FencedEpoch),
        (commit("x", 6, &[(0, 9)]), ErrorReason::FencedEpoch),
        (commit("y", 3, &[(1, 9)]), ErrorReason::FencedEpoch),
        (commit("z", 5, &[(1, 9)]), ErrorReason::UnknownMember),
        (commit("", 0, &[(1, 9)]), ErrorReason::GroupNotEmpty),
        (seek(&[(1, 9)], false), ErrorReason::GroupNotEmpty),
        (undo(false), ErrorReason::GroupNotEmpty),
        (delete(false), ErrorReason::GroupNotEmpty),
    ] {
        assert_eq!(groups.refusal(request), reason);
    }
    assert_eq!(groups.offsets(), [1, 2]);
}

#[test]
fn an_undo_takes_back_all_partitions_of_the_last_seek_that_moved_any() {
    let mut groups = Groups::single();
    groups.ok(commit("", 0, &[(0, 7)]));
    assert_eq!(groups.refusal(undo(false)), ErrorReason::InvalidRequest);
    for validate_only in [true, false] {
        assert_eq!(groups.changes(seek(&[(0, 2), (1, 3)], validate_only)).0, ["7>2", ">3"]);
    }
    assert_eq!(groups.changes(seek(&[(0, 2), (1, 3)], false)).0, ["2>2", "3>3"]);
    groups.ok(commit("", 0, &[(0, 4)]));
    for validate_only in [true, false] {
        assert_eq!(groups.changes(undo(validate_only)).0, ["4>7", "3>"]);
    }
    assert_eq!(groups.offsets(), [7]);
    groups.ok(undo(false));
    assert_eq!(groups.offsets(), [4, 3]);
}

#[test]
fn the_commits_of_a_minute_are_one_step_unless_they_go_backwards() {
    let mut groups = Groups::single().with_x();
    for offset in [1, 2, 3, 4, 4, 0, 5] {
        groups.ok(commit("x", 2, &[(0, offset)]));
        groups.cluster.brokers[0].now.wall_ms += 20_000;
    }
    let (first, next) = groups.changes(history(None, 2));
    let (second, end) = groups.changes(history(next, 2));
    assert_eq!(([first, second].concat().join(" ").as_str(), end), ("0>5x 4>0x 3>4x >3x", None));
}

#[test]
fn the_pages_of_a_history_have_the_steps_of_all_partitions_from_the_newest_on() {
    let mut groups = Groups::single();
    for (partition, offset) in [(0, 1), (1, 2), (1, 3), (0, 4), (1, 5), (0, 6), (0, 7)] {
        groups.ok(seek(&[(partition, offset)], false));
    }
    for page_size in 1..=8 {
        let (mut steps, mut next) = groups.changes(history(None, page_size));
        while next.is_some() {
            let (page, after) = groups.changes(history(next, page_size));
            assert!((1..=page_size as usize).contains(&page.len()));
            steps.extend(page);
            next = after;
        }
        assert_eq!(steps.join(" "), "6>7 4>6 3>5 1>4 2>3 >2 >1");
    }
}

#[test]
fn a_full_history_merges_old_commits_and_keeps_the_seeks() {
    let mut groups = Groups::single();
    for offset in 1..=300 {
        groups.ok(if offset == 2 { seek(&[(0, 2)], false) } else { commit("", 0, &[(0, offset)]) });
        groups.cluster.brokers[0].now.wall_ms += 60_000;
    }
    let steps = groups.changes(history(None, 0)).0;
    assert_eq!(steps[49], "250>251");
    assert_eq!(steps[97..], ["2>10", "1>2", ">1"]);
}

#[test]
fn offsets_expire_only_by_a_retention_and_only_without_members_and_commits() {
    for retention_ms in [None, Some(3_000)] {
        let mut groups = Groups::start(1, Options { retention_ms, ..Options::default() }).with_x();
        groups.ok(commit("x", 2, &[(0, 7)]));
        groups.pass(5_000);
        groups.send(leave("x", 2));
        groups.pass(2_900);
        groups.ok(commit("", 0, &[(1, 8)]));
        groups.pass(2_900);
        assert_eq!(groups.offsets(), [7, 8]);
        groups.pass(1_100);
        assert_eq!(groups.offsets().is_empty(), retention_ms.is_some());
    }
}

#[test]
fn a_clock_that_jumps_forward_restarts_the_retention() {
    let mut groups = Groups::start(1, Options { retention_ms: Some(7_200_000), ..Options::default() });
    groups.ok(commit("", 0, &[(0, 7)]));
    groups.cluster.brokers[0].now.wall_ms += 30 * DAY_MS;
    for kept in [&[7][..], &[7], &[]] {
        groups.pass(2_000);
        assert_eq!(groups.offsets(), kept);
        let now = &mut groups.cluster.brokers[0].now;
        (now.wall_ms, now.monotonic_ms) = (now.wall_ms + 3_600_000, now.monotonic_ms + 3_600_000);
    }
}

#[test]
fn groups_are_listed_in_pages_until_they_are_deleted() {
    let mut groups = Groups::single();
    groups.ok(commit("", 0, &[(0, 7)]));
    groups.send(Heartbeat { group: "h".to_owned(), ..join("x") });
    groups.ok(delete(true));
    for (after, with_details, expected) in
        [("", true, ("g", 1, true)), ("", false, ("g", 0, true)), ("g", true, ("h", 0, false))]
    {
        let list = List { after: after.to_owned(), page_size: 1, with_details };
        let Reply::Groups(page) = groups.ok(Request::List(list)) else { panic!("no page") };
        assert_eq!((page.groups[0].name.as_str(), page.groups[0].offsets.len(), page.has_more), expected);
    }
    groups.ok(delete(false));
    assert_eq!((groups.refusal(describe()), groups.offsets()), (ErrorReason::UnknownGroup, vec![]));
}
