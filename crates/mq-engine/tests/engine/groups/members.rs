//! Members come and go, and a partition never has two holders.

use super::{Groups, QUORUM, beat, commit, held, join, join_static, leave, *};
use mq_engine::Input;
use mq_groups::Options;
use mq_model::api::Error;
use mq_model::groups::{Heartbeat, HeartbeatReply, Profile, RemoveMember, Reply, Request};
use mq_types::ErrorReason;

#[test]
fn a_partition_moves_only_when_it_is_released_and_its_successor_learns_of_it_at_once() {
    let mut groups = Groups::single().with_y_waiting();
    let waiting = groups.ask(held("y", 3));
    assert_eq!(groups.send(beat("x", 4, &[0, 1])), "4: a0 -a1");
    groups.pass(900);
    assert_eq!(groups.told(waiting), "nothing");
    let group = groups.describe();
    let (x, revoked) = (&group.members[0], &group.members[0].assignment.revoking[0]);
    assert_eq!((group.is_rebalancing, group.rebalance_count, x.silent_ms), (true, 2, 900));
    assert_eq!((revoked.successor.as_str(), revoked.changed_at_ms - x.joined_at_ms), ("y", 400));
    assert_eq!(groups.send(beat("x", 4, &[0])), "5: a0");
    assert_eq!(groups.told(waiting), "5: a1");
    assert!(!groups.describe().is_rebalancing);
}

#[test]
fn late_and_repeated_heartbeats_release_nothing_and_are_not_logged() {
    let mut groups = Groups::single().with_y_waiting();
    let entries = groups.cluster.brokers[0].stored(QUORUM).entries.len();
    for late in [join("x"), beat("x", 1, &[]), Heartbeat { owned: None, ..beat("x", 4, &[]) }] {
        assert_eq!(groups.send(late), "4: a0 -a1");
    }
    assert_eq!(groups.send(beat("y", 3, &[])), "3");
    assert_eq!(groups.cluster.brokers[0].stored(QUORUM).entries.len(), entries);
}

#[test]
fn a_revoked_partition_is_given_back_if_its_successor_leaves() {
    let mut groups = Groups::single().with_y_waiting();
    assert_eq!([groups.send(leave("y", 3)), groups.send(leave("y", 3))], ["0", "0"]);
    groups.pass(200);
    assert_eq!(groups.send(beat("x", 4, &[0])), "5: a0 a1");
    groups.ok(commit("x", 2, &[(1, 7)]));
}

#[test]
fn a_held_heartbeat_ends_after_the_interval_with_the_next_one_and_at_a_stop() {
    let mut groups = Groups::single().with_x();
    let (first, second) = (groups.ask(held("x", 2)), groups.ask(held("x", 2)));
    assert_eq!([groups.told(first), groups.told(second)], ["2", "nothing"]);
    groups.pass(1_000);
    let reply = HeartbeatReply {
        epoch: 2,
        interval_ms: 1_000,
        lease_ms: 6_666,
        rebalance_timeout_ms: 60_000,
        assignment: None,
        subscription: None,
    };
    assert_eq!(groups.outcome(second), Some(Ok(Reply::Heartbeat(reply))));
    let third = groups.ask(held("x", 2));
    assert_eq!(groups.told(third), "nothing");
    groups.cluster.brokers[0].shards[0].inputs.push(Input::Stop);
    groups.pass(100);
    assert_eq!([groups.told(third), groups.send(beat("x", 2, &[]))], ["2", "NO_LEADER"]);
    assert!(groups.cluster.brokers[0].shards[0].engine.is_quiet());
}

#[test]
fn a_silent_member_loses_its_partitions_just_after_its_session_timeout() {
    let mut groups = Groups::single().with_x_and_y();
    groups.pass(9_900);
    assert_eq!((groups.send(beat("x", 5, &[0])).as_str(), groups.describe().member_count), ("5", 2));
    groups.pass(300);
    assert_eq!(groups.send(beat("x", 5, &[0])), "6: a0 a1");
    assert_eq!([groups.send(beat("y", 5, &[1])), groups.send(join("y"))], ["UNKNOWN_MEMBER", "7:"]);
    assert_eq!([groups.send(leave("y", 5)), groups.send(beat("y", 7, &[]))], ["0", "7"]);
}

#[test]
fn a_pause_of_the_broker_is_not_the_silence_of_a_member() {
    let mut groups = Groups::single().with_x();
    groups.cluster.brokers[0].now.monotonic_ms += 60_000;
    groups.pass(1_000);
    assert_eq!(groups.send(beat("x", 2, &[0, 1])), "2");
}

#[test]
fn a_member_that_keeps_a_revoked_partition_loses_it_to_a_new_session_or_when_its_lease_is_over() {
    for joins_again in [true, false] {
        let mut groups =
            Groups::start(1, Options { rebalance_timeout_ms: 2_000, ..Options::default() }).with_y_waiting();
        groups.pass(3_000);
        assert_eq!(
            [groups.send(beat("x", 4, &[0, 1])), groups.send(beat("y", 3, &[]))],
            ["UNKNOWN_MEMBER", "3"]
        );
        let late_join = groups.ok(Request::Heartbeat(join("x")));
        assert!(matches!(late_join, Reply::Heartbeat(HeartbeatReply { epoch: 4, lease_ms: 0, .. })));
        if joins_again {
            assert_eq!(groups.send(Heartbeat { session: 9, ..join("x") }), "6: a0");
        }
        groups.pass(7_200);
        assert_eq!(groups.send(beat("y", 3, &[])), if joins_again { "6: a1" } else { "5: a0 a1" });
    }
}

#[test]
fn a_new_session_keeps_the_partitions_and_fences_the_old_one() {
    let mut groups = Groups::single().with_x();
    let old = groups.ask(held("x", 2));
    assert_eq!(groups.send(Heartbeat { session: 9, ..join("x") }), "3: a0 a1");
    assert_eq!([groups.told(old), groups.send(leave("x", 2))], ["FENCED_EPOCH"; 2]);
    assert_eq!(groups.refusal(commit("x", 2, &[(0, 1)])), ErrorReason::FencedEpoch);
    groups.ok(commit("x", 3, &[(0, 1)]));
}

#[test]
fn the_repeated_join_of_a_removed_member_does_not_look_like_a_resumption() {
    let mut groups = Groups::single().with_x();
    groups.pass(11_000);
    let profile = Profile { session_number: 2, ..Profile::default() };
    let reconnect = Heartbeat { session: 9, profile, ..join("x") };
    assert_eq!(groups.send(reconnect.clone()), "3:");
    groups.pass(700);
    assert_eq!(groups.send(reconnect), "3:");
    assert_eq!(groups.send(Heartbeat { session: 9, ..beat("x", 3, &[]) }), "4: a0 a1");
}

#[test]
fn a_late_join_with_a_lower_number_fences_nobody() {
    let numbered = |session, session_number| Heartbeat {
        session,
        profile: Profile { session_number, ..Profile::default() },
        ..join("x")
    };
    let mut groups = Groups::single().with_x();
    assert_eq!(groups.send(numbered(8, 2)), "3: a0 a1");
    groups.restart(0);
    groups.pass(1_000);
    assert_eq!(groups.send(numbered(7, 1)), "FENCED_EPOCH");
    assert_eq!(groups.send(Heartbeat { session: 8, ..beat("x", 3, &[0, 1]) }), "3");
    assert_eq!([groups.send(numbered(9, 3)), groups.send(numbered(10, 0))], ["4: a0 a1", "5: a0 a1"]);
}

#[test]
fn a_static_member_is_succeeded_without_a_rebalance_once_it_has_left_or_its_lease_is_over() {
    let mut groups = Groups::single();
    groups.send(join_static("x"));
    groups.pass(7_400);
    let in_use =
        Error::InstanceInUse { instance: "i".to_owned(), member: "x".to_owned(), retry_after_ms: 100 };
    assert_eq!(groups.call(Request::Heartbeat(join_static("y"))), Err(in_use));
    groups.pass(100);
    assert_eq!(
        [groups.send(join_static("y")), groups.send(beat("x", 2, &[]))],
        ["3: a0 a1", "UNKNOWN_MEMBER"]
    );
    groups.send(leave("y", 3));
    assert_eq!(groups.refusal(commit("y", 3, &[(0, 1)])), ErrorReason::FencedEpoch);
    assert_eq!(groups.send(join_static("z")), "4: a0 a1");
    groups.pass(1_000);
    assert_eq!(groups.describe().rebalance_count, 1);
}

#[test]
fn a_static_member_that_is_away_holds_up_no_rebalance_and_can_be_removed_by_its_name() {
    let mut groups = Groups::single().with_y_waiting();
    groups.send(join_static("x"));
    groups.send(leave("x", 4));
    for (validate_only, told) in [(true, "5: a1"), (false, "6: a0 a1")] {
        groups.ok(Request::RemoveMember(RemoveMember {
            group: "g".to_owned(),
            member: "i".to_owned(),
            validate_only,
        }));
        groups.pass(200);
        assert_eq!(groups.send(beat("y", 3, &[])), told);
    }
}

#[test]
fn a_thousand_members_share_a_thousand_partitions_after_one_rebalance_and_a_leave_concerns_one_other() {
    let mut groups = Groups::single();
    groups.create_topic("b", 2, 1_000);
    for member in 0..1_000 {
        groups.ask(Request::Heartbeat(Heartbeat {
            subscription: subscription(&["b"], "", ""),
            ..join(&member.to_string())
        }));
    }
    groups.pass(300);
    assert!(groups.describe().members.iter().all(|member| member.assignment.partitions.len() == 1));
    groups.send(leave("7", 1_001));
    groups.pass(200);
    assert_eq!(groups.describe().members.iter().filter(|member| member.epoch == 1_001).count(), 998);
}

#[test]
fn members_that_keep_joining_delay_a_rebalance_for_600_ms_at_most() {
    let mut groups = Groups::single();
    for member in 0..6 {
        groups.send(join(&member.to_string()));
        assert_eq!(groups.describe().rebalance_count, 0);
        groups.pass(100);
    }
    assert_eq!(groups.describe().rebalance_count, 1);
}

#[test]
fn progress_restarts_the_rebalance_timeout() {
    let options = Options { rebalance_timeout_ms: 2_000, ..Options::default() };
    let mut groups = Groups::start(1, options).with_y_waiting();
    groups.pass(2_000);
    assert_eq!(groups.send(Heartbeat { has_progressed: true, ..beat("x", 4, &[0, 1]) }), "4: a0 -a1");
    groups.pass(2_000);
    assert_eq!(groups.send(beat("x", 4, &[0, 1])), "4: a0 -a1");

    groups.pass(1_000);
    let error = groups.call(Request::Heartbeat(beat("x", 4, &[0, 1]))).unwrap_err();
    assert!(error.is_rebalance_timeout(), "{error}");
}

#[test]
fn a_resuming_join_adds_no_member() {
    let mut groups = Groups::single().with_y_waiting();
    let resume = |member| Heartbeat { is_resuming: true, ..join(member) };
    assert_eq!(groups.send(resume("x")), "4: a0 -a1");
    assert_eq!(groups.send(resume("z")), "UNKNOWN_MEMBER");
    assert_eq!(groups.describe().members.len(), 2);
}
