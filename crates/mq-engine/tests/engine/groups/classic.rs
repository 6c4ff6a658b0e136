//! Classic groups: joins, syncs, timeouts, static members, commits, and changes of the coordinator's leader.

use super::failover::transfer_to;
use super::offsets::delete;
use super::{Asked, Groups, QUORUM, beat, commit, join, leave, seek, *};
use mq_groups::Options;
use mq_model::groups::{
    ClassicHeartbeat, ClassicLeave, DeleteOffsets, GroupKind, Join, MemberAssignment, Profile, Protocol,
    RemoveMember, Request, SyncAssignment,
};
use mq_types::ErrorReason;

pub(super) const REBALANCING: &str = "REBALANCE_IN_PROGRESS";
pub(super) const DONE: &str = "Done(())";
const PENDING: &str = "Pending(())";

/// A member with a capital letter is static, and has the instance name "i".
fn instance(member: &str) -> String {
    if member.starts_with(char::is_uppercase) { "i".to_owned() } else { String::new() }
}

/// The metadata of each protocol is the member's id.
pub(super) fn joining(member: &str, protocols: &[&str]) -> Join {
    let protocol = |&name: &&str| Protocol { name: name.to_owned(), metadata: member.to_owned().into() };
    Join {
        group: "g".to_owned(),
        member: member.to_owned(),
        is_new: false,
        is_repeat: false,
        is_returning: false,
        profile: Profile { instance: instance(member), rebalance_timeout_ms: 3_000, ..Profile::default() },
        protocol_type: "consumer".to_owned(),
        protocols: protocols.iter().map(protocol).collect(),
    }
}

pub(super) fn enter(member: &str) -> Request {
    Request::Join(Join { is_new: true, ..joining(member, &["range"]) })
}

fn rejoin(member: &str) -> Request {
    Request::Join(joining(member, &["range"]))
}

pub(super) fn sync(member: &str, generation: i32, assignments: &[(&str, &str)]) -> Request {
    let assignment = |&(member, text): &(&str, &str)| MemberAssignment {
        member: member.to_owned(),
        assignment: text.to_owned().into(),
    };
    Request::Sync(SyncAssignment {
        group: "g".to_owned(),
        member: member.to_owned(),
        instance: instance(member),
        generation,
        assignments: assignments.iter().map(assignment).collect(),
        ..SyncAssignment::default()
    })
}

pub(super) fn alive(member: &str, generation: i32) -> Request {
    let (group, instance, member) = ("g".to_owned(), instance(member), member.to_owned());
    Request::ClassicHeartbeat(ClassicHeartbeat { group, member, instance, generation, user: String::new() })
}

pub(super) fn quit(member: &str, instance: &str, user: &str) -> Request {
    let [group, member, instance, user] = ["g", member, instance, user].map(str::to_owned);
    Request::ClassicLeave(ClassicLeave { group, member, instance, user })
}

pub(super) fn delete_offsets(partitions: &[u8]) -> Request {
    let partitions = partitions.iter().copied().map(partition).collect();
    Request::DeleteOffsets(DeleteOffsets { group: "g".to_owned(), partitions })
}

impl Groups {
    pub(super) fn says(&mut self, request: Request) -> String {
        let asked = self.ask(request);
        self.told(asked)
    }

    /// Sends a request that is held.
    #[track_caller]
    fn waits(&mut self, request: Request) -> Asked {
        let asked = self.ask(request);
        assert_eq!(self.told(asked), "nothing");
        asked
    }

    /// In generation 1, the leader has the assignment "0" and y has "1".
    fn stable(mut self, leader: &str) -> Groups {
        assert_eq!([self.says(enter(leader)), self.says(enter("y"))], [PENDING; 2]);
        self.pass(200);
        assert_eq!(self.says(rejoin(leader)), format!("1 range {leader}: {leader} y"));
        assert_eq!(self.says(sync(leader, 1, &[(leader, "0"), ("y", "1")])), "=0");
        assert_eq!(self.says(sync("y", 1, &[])), "=1");
        self
    }
}

#[test]
fn a_rebalance_waits_for_all_joins_and_then_for_the_leaders_assignments() {
    let mut groups = Groups::single().stable("x");
    assert_eq!(groups.says(enter("a")), PENDING);
    let a = groups.waits(rejoin("a"));
    assert_eq!([groups.says(alive("x", 1)), groups.says(sync("y", 1, &[]))], [REBALANCING; 2]);
    groups.pass(1_000);
    assert_eq!(groups.told(a), PENDING);
    let (given_up, x) = (groups.waits(rejoin("x")), groups.waits(rejoin("x")));
    let awaited = Vec::from_iter(groups.describe().members.iter().map(|member| member.is_awaited));
    assert_eq!((groups.told(given_up).as_str(), awaited), (REBALANCING, vec![false, false, true]));
    assert_eq!([groups.says(rejoin("y")), groups.told(x)], ["2 range x:", "2 range x: a x y"]);
    assert_eq!([groups.says(rejoin("a")), groups.says(alive("a", 2))], ["2 range x:", DONE]);
    let y = groups.waits(sync("y", 2, &[("y", "not from the leader")]));
    assert!(groups.describe().is_syncing);
    assert_eq!(groups.says(sync("x", 2, &[("x", "2"), ("y", "3"), ("stranger", "4")])), "=2");
    assert_eq!([groups.told(y), groups.says(sync("a", 2, &[]))], ["=3", "="]);
    assert_eq!(
        [groups.says(sync("x", 2, &[("x", "5")])), groups.says(alive("y", 1))],
        ["=2", "FENCED_EPOCH"]
    );
    let group = groups.describe();
    assert_eq!((group.kind(), group.epoch, group.is_rebalancing), (GroupKind::Classic, 2, false));
    assert_eq!([&group.members[2].metadata, &group.members[2].assignment_bytes], ["y", "3"]);
}

#[test]
fn a_stable_group_rebalances_if_the_leader_joins_again_or_a_member_changes_or_goes() {
    let remove = RemoveMember { group: "g".to_owned(), member: "x".to_owned(), validate_only: false };
    for (request, told) in [
        (rejoin("y"), DONE),
        (rejoin("x"), REBALANCING),
        (
            Request::Join(Join { member: "y".to_owned(), ..joining("other metadata", &["range"]) }),
            REBALANCING,
        ),
        (quit("x", "", ""), REBALANCING),
        (Request::RemoveMember(remove), REBALANCING),
    ] {
        let mut groups = Groups::single().stable("x");
        groups.ok(request);
        assert_eq!(groups.says(alive("y", 1)), told);
    }
}

#[test]
fn members_that_do_not_join_sync_or_send_heartbeats_in_time_are_removed_and_told_so() {
    let mut groups = Groups::single().stable("x");
    groups.ok(enter("z"));
    groups.pass(2_900);
    let y = groups.waits(rejoin("y"));
    groups.pass(100);
    assert_eq!([groups.told(y), groups.says(rejoin("x"))], ["2 range y: y z", "UNKNOWN_MEMBER"]);
    groups.pass(2_900);
    let z = groups.waits(sync("z", 2, &[]));
    groups.pass(100);
    assert_eq!([groups.told(z), groups.says(rejoin("z"))], [REBALANCING, "3 range z: z"]);
    groups.ok(sync("z", 3, &[]));
    groups.pass(9_900);
    assert_eq!(groups.says(alive("z", 3)), DONE);
    groups.pass(10_000);
    assert_eq!(groups.says(alive("z", 3)), "UNKNOWN_MEMBER");
    groups.ok(delete(false));
}

#[test]
fn the_protocol_is_the_common_one_that_most_members_prefer() {
    let mut groups = Groups::single();
    for (member, protocols) in [("x", ["a", "b", "c"]), ("y", ["a", "c", "b"]), ("z", ["c", "b", "d"])] {
        groups.ok(Request::Join(joining(member, &protocols)));
    }
    for join in [
        joining("w", &["a", "d"]),
        joining("w", &[]),
        Join { protocol_type: "connect".to_owned(), ..joining("w", &["b"]) },
    ] {
        assert_eq!(groups.refusal(Request::Join(join)), ErrorReason::GroupKindMismatch);
    }
    groups.pass(200);
    assert_eq!(groups.describe().assignor, "c");
}

#[test]
fn a_static_member_comes_back_without_a_rebalance_and_fences_its_predecessor() {
    let mut groups = Groups::single().stable("X");
    for _ in 0..2 {
        assert_eq!(groups.says(enter("Z")), "1 range Z: Z y (skip)");
    }
    assert_eq!([groups.says(sync("Z", 1, &[])), groups.says(alive("y", 1))], ["=0", DONE]);
    assert_eq!([groups.says(alive("X", 1)), groups.says(rejoin("X"))], ["INSTANCE_IN_USE"; 2]);
    groups.ok(rejoin("Z"));
    let waiting = groups.waits(rejoin("Z"));
    assert_eq!([groups.says(enter("W")), groups.told(waiting)], [PENDING, "INSTANCE_IN_USE"]);
    assert_eq!(groups.says(rejoin("y")), "2 range W:");
    assert_eq!([groups.says(enter("V")), groups.says(sync("y", 2, &[]))], [PENDING, REBALANCING]);
    assert_eq!([groups.says(quit("", "i", "")), groups.says(rejoin("V"))], [DONE, "UNKNOWN_MEMBER"]);
}

#[test]
fn a_static_member_that_misses_a_rebalance_stays_but_does_not_lead() {
    let mut groups = Groups::single().stable("X");
    groups.ok(quit("y", "", ""));
    groups.pass(4_000);
    groups.ok(enter("z"));
    groups.pass(100);
    assert_eq!(groups.says(rejoin("z")), "2 range z: X z");
}

#[test]
fn a_repeated_join_takes_back_nothing_that_a_later_one_has_done() {
    let mut groups = Groups::single();
    let repeat =
        |member| Request::Join(Join { is_new: true, is_repeat: true, ..joining(member, &["range"]) });
    for request in [enter("X"), enter("Y"), enter("z"), Request::Join(joining("z", &["range", "other"]))] {
        groups.ok(request);
    }
    assert_eq!([groups.says(repeat("X")), groups.says(repeat("z"))], ["INSTANCE_IN_USE", REBALANCING]);
    let waiting = groups.waits(repeat("Y"));
    groups.pass(200);
    assert_eq!(groups.told(waiting), "1 range Y: Y z");
}

#[test]
fn a_member_belongs_to_its_user() {
    let mut groups = Groups::single();
    let of = |member, user: &str| {
        let mut join = Join { is_new: true, ..joining(member, &["range"]) };
        join.profile.user = user.to_owned();
        Request::Join(join)
    };
    groups.ok(of("X", "ann"));
    assert_eq!([groups.says(of("X", "eve")), groups.says(quit("", "i", "eve"))], ["FENCED_EPOCH"; 2]);
    assert_eq!([groups.says(of("Y", "eve")), groups.says(quit("X", "", "ann"))], ["INSTANCE_IN_USE", DONE]);
}

#[test]
fn members_of_the_present_generation_commit_unless_it_waits_for_its_assignments() {
    let mut groups = Groups::single().stable("x");
    groups.ok(enter("z"));
    groups.ok(commit("y", 1, &[(0, 1)]));
    for (request, reason) in [
        (commit("z", 1, &[(0, 9)]), ErrorReason::FencedEpoch),
        (commit("z", 0, &[(0, 9)]), ErrorReason::FencedEpoch),
        (commit("w", 1, &[(0, 9)]), ErrorReason::UnknownMember),
        (commit("y", 1, &[(2, 9)]), ErrorReason::UnknownPartition),
        (commit("", -1, &[(0, 9)]), ErrorReason::GroupNotEmpty),
        (seek(&[(0, 9)], false), ErrorReason::GroupNotEmpty),
        (delete_offsets(&[0]), ErrorReason::GroupNotEmpty),
    ] {
        assert_eq!(groups.refusal(request), reason);
    }
    groups.waits(rejoin("x"));
    groups.ok(rejoin("y"));
    assert_eq!(groups.refusal(commit("y", 2, &[(0, 9)])), ErrorReason::RebalanceInProgress);
    groups.ok(sync("x", 2, &[]));
    assert_eq!(groups.refusal(commit("y", 1, &[(0, 9)])), ErrorReason::FencedEpoch);
    groups.ok(commit("y", 2, &[(1, 2)]));
    assert_eq!(groups.offsets(), [1, 2]);
}

#[test]
fn with_members_that_are_no_consumers_only_an_empty_group_changes_its_kind_and_it_keeps_its_offsets() {
    let mut groups = Groups::single().with_x();
    groups.ok(commit("x", 2, &[(0, 7)]));
    assert_eq!(
        [groups.says(enter("y")), groups.says(alive("x", 2))],
        ["GROUP_KIND_MISMATCH", "UNKNOWN_MEMBER"]
    );
    groups.send(leave("x", 2));
    groups.ok(enter("y"));
    groups.pass(1_000);
    assert_eq!([groups.says(rejoin("y")), groups.send(join("x"))], ["3 range y: y", "GROUP_KIND_MISMATCH"]);
    groups.ok(quit("y", "", ""));
    assert_eq!(groups.send(join("x")), "4:");
    groups.pass(200);
    assert_eq!((groups.send(beat("x", 4, &[])).as_str(), groups.offsets()), ("5: a0 a1", vec![7]));
}

#[test]
fn offsets_are_deleted_unless_members_subscribe_to_their_topics() {
    let mut groups = Groups::single();
    groups.create_topic("b", 2, 2);
    assert_eq!(groups.refusal(delete_offsets(&[0])), ErrorReason::UnknownGroup);
    groups.ok(commit("", 0, &[(0, 1), (10, 2), (11, 3)]));
    groups.send(join("x"));
    assert_eq!(groups.refusal(delete_offsets(&[10, 0])), ErrorReason::GroupNotEmpty);
    groups.ok(delete_offsets(&[10, 20]));
    assert_eq!(groups.offsets(), [1, 3]);
}

#[test]
fn a_new_leader_goes_on_in_each_phase_and_rebalances_no_stable_group() {
    let mut groups = Groups::start(3, Options::default()).stable("x");
    let change_leader = |groups: &mut Groups| transfer_to(groups, (groups.cluster.leader(QUORUM) + 1) % 3);
    change_leader(&mut groups);
    groups.pass(9_000);
    assert_eq!([groups.says(alive("x", 1)), groups.says(sync("y", 1, &[]))], [DONE, "=1"]);
    groups.ok(rejoin("x"));
    let x = groups.waits(rejoin("x"));
    change_leader(&mut groups);
    assert_eq!(groups.told(x), "NO_LEADER");
    groups.waits(rejoin("y"));
    assert_eq!(groups.says(rejoin("x")), "2 range x: x y");
    change_leader(&mut groups);
    assert_eq!(groups.says(rejoin("x")), "2 range x: x y");
    groups.ok(sync("x", 2, &[]));
    groups.pass(3_000);
    assert_eq!([groups.says(alive("x", 2)), groups.says(alive("y", 2))], [REBALANCING, "UNKNOWN_MEMBER"]);
}

#[test]
fn a_restart_finds_the_generation_and_its_assignments_in_the_log_and_in_a_snapshot() {
    for snapshot_interval_bytes in [1 << 20, 1] {
        let mut groups =
            Groups::start(1, Options { snapshot_interval_bytes, ..Options::default() }).stable("X");
        groups.ok(enter("Z"));
        for offset in 0..30 {
            groups.ok(commit("y", 1, &[(0, offset)]));
        }
        groups.restart(0);
        assert_eq!([groups.says(rejoin("y")), groups.says(sync("Z", 1, &[]))], ["1 range Z:", "=0"]);
    }
}

#[test]
fn joins_are_validated_and_the_metadata_and_assignments_of_a_group_get_half_of_the_memory() {
    let mut groups = Groups::start(1, Options { state_bytes_max: 16_000, ..Options::default() }).stable("x");
    let with = |profile| Request::Join(Join { profile, ..joining("y", &["range"]) });
    for (request, field) in [
        (rejoin(""), "member_id"),
        (Request::Join(joining("z", &["range"; 17])), "protocols"),
        (with(Profile { session_timeout_ms: 1, ..Profile::default() }), "session_timeout_ms"),
    ] {
        assert_eq!(groups.call(request).unwrap_err().metadata()["field"], field);
    }
    groups.ok(with(Profile { rebalance_timeout_ms: u32::MAX, ..Profile::default() }));
    assert_eq!(groups.describe().members[1].profile.rebalance_timeout_ms, i32::MAX.unsigned_abs());
    let large = |member: &str| Join { member: member.to_owned(), ..joining(&"m".repeat(5_000), &["range"]) };
    assert_eq!(
        [groups.says(Request::Join(large("z"))), groups.says(Request::Join(large("y")))],
        ["OVERLOADED", PENDING]
    );
    groups.ok(rejoin("x"));
    assert_eq!(groups.refusal(sync("x", 2, &[("y", &"a".repeat(1_000))])), ErrorReason::Overloaded);
    groups.ok(sync("x", 2, &[("y", &"a".repeat(500))]));
    groups.ok(quit("y", "", ""));
    groups.ok(Request::Join(large("x")));
}
