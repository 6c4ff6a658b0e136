//! Restarts, snapshots and changes of leaders lose nothing that was answered, and show nothing that was refused.

use super::offsets::{history, undo};
use super::*;
use mq_engine::Event;
use mq_model::groups::PermittedTopics;
use mq_types::BrokerId;
use mq_types::message::MessageKind;

pub(super) fn transfer_to(groups: &mut Groups, at: usize) {
    let (leader, to) = (groups.cluster.leader(QUORUM), Some(BrokerId(at as u32 + 1)));
    groups.cluster.brokers[leader].ask(api::Request::TransferLeader {
        quorum: QUORUM,
        to,
        validate_only: false,
    });
    groups.cluster.settle();
    assert_eq!(groups.cluster.leader(QUORUM), at);
}

#[test]
fn nothing_is_answered_before_the_facts_that_it_rests_on_are_durable() {
    let mut groups = Groups::single();
    let asked = [commit("", 0, &[(0, 7)]), fetch(&[]), Request::Heartbeat(join("x")), seek(&[], true)].map(
        |request| {
            let asked = groups.ask(request);
            groups.cluster.brokers[0].turn();
            asked
        },
    );
    assert!(groups.cluster.brokers[0].replies.is_empty());
    assert_eq!([groups.told(asked[2]), groups.told(asked[3])], ["1:", "GROUP_NOT_EMPTY"]);
}

#[test]
fn a_restart_finds_the_same_group_in_the_log_and_in_a_snapshot() {
    for snapshot_interval_bytes in [1 << 20, 1] {
        let mut groups = Groups::start(1, Options { snapshot_interval_bytes, ..Options::default() });
        groups.ok(commit("", 0, &[(0, 7)]));
        groups.ok(seek(&[(0, 2), (1, 2)], false));
        groups = groups.with_y_waiting();
        groups.send(join_static("y"));
        for offset in 3..30 {
            groups.ok(commit("x", 4, &[(0, offset)]));
        }
        let before = (groups.describe(), groups.ok(history(None, 0)));
        groups.restart(0);
        assert_eq!((groups.describe(), groups.ok(history(None, 0))), before);
        assert_eq!(groups.send(join_static("z")), "INSTANCE_IN_USE");
        groups.pass(10_000);
        assert_eq!(groups.changes(undo(false)).0, ["29>7", "2>"]);
    }
}

#[test]
fn a_pattern_stays_restricted_after_a_restart_from_the_log_or_a_snapshot() {
    for snapshot_interval_bytes in [1 << 20, 1] {
        let mut groups = Groups::start(1, Options { snapshot_interval_bytes, ..Options::default() });
        groups.create_topic("b", 2, 1);
        let permitted = Some(PermittedTopics { names: vec!["a".to_owned()] });
        let restricted = Subscription { pattern: ".*".to_owned(), permitted, ..Subscription::default() };
        groups.send(Heartbeat { subscription: Some(restricted.clone()), ..join("x") });
        groups.pass(300);
        assert_eq!(groups.send(beat("x", 1, &[])), "2: a0 a1");
        for offset in 0..30 {
            groups.ok(commit("x", 2, &[(0, offset)]));
        }

        groups.restart(0);
        assert_eq!(groups.describe().members[0].subscription, restricted);
    }
}

#[test]
fn a_new_leader_gives_everybody_a_full_timeout_and_finishes_the_rebalance_that_was_due() {
    let mut groups = Groups::start(3, Options::default()).with_x();
    groups.pass(9_000);
    groups.send(join("y"));
    let waiting = groups.ask(held("y", 3));
    assert_eq!(groups.told(waiting), "nothing");
    transfer_to(&mut groups, (waiting.0 + 1) % 3);
    assert_eq!(groups.told(waiting), "NO_LEADER");
    groups.pass(9_000);
    let first = groups.ask(held("y", 3));
    assert_eq!([groups.told(first), groups.send(beat("x", 2, &[0, 1]))], ["3", "4: a0 -a1"]);
}

#[test]
fn a_leader_that_is_cut_off_confirms_nothing_and_forgets_its_draft() {
    for (cut_ms, told) in [(3_500, "NOT_LEADER"), (7_000, "OUTCOME_UNKNOWN")] {
        let mut groups = Groups::start(3, Options::default()).with_x_and_y();
        groups.ok(commit("x", 5, &[(0, 1)]));
        let old = groups.cluster.leader(QUORUM);
        groups.cluster.cut.insert(old);
        let asked =
            [Request::Heartbeat(beat("x", 5, &[0])), fetch(&[]), commit("x", 5, &[(0, 9)])].map(|request| {
                let asked = groups.ask_at(old, request);
                assert_eq!(groups.told(asked), "nothing");
                asked
            });
        groups.pass(cut_ms);
        groups.cluster.cut.clear();
        groups.pass(1_000);
        assert_eq!(asked.map(|asked| groups.told(asked)), ["NO_LEADER", "NO_LEADER", told]);
        transfer_to(&mut groups, old);
        groups.pass(1_000);
        assert_eq!(groups.offsets(), [1]);
        assert_eq!([groups.send(beat("x", 5, &[0])), groups.send(beat("y", 5, &[1]))], ["5", "5"]);
    }
}

#[test]
fn a_read_whose_confirmation_is_lost_is_answered_at_the_next_tick() {
    let mut groups = Groups::start(3, Options::default());
    groups.cluster.lost = Some(MessageKind::Heartbeat);
    let asked = groups.ask(describe());
    assert_eq!(groups.told(asked), "nothing");
    groups.cluster.lost = None;
    groups.pass(100);
    assert_eq!(groups.told(asked), "UNKNOWN_GROUP");
}

#[test]
fn a_leader_with_older_metadata_neither_revokes_nor_drops_what_it_does_not_know() {
    let mut groups = Groups::start(3, Options::default());
    transfer_to(&mut groups, 0);
    groups.cluster.uninformed.insert(2);
    groups.create_topic("b", 2, 1);
    groups.send(Heartbeat { subscription: subscription(&["b"], "", ""), ..join("x") });
    groups.pass(300);
    transfer_to(&mut groups, 2);
    groups.ok(commit("x", 2, &[(10, 7)]));
    groups.pass(1_000);
    assert_eq!((groups.send(beat("x", 2, &[10])).as_str(), groups.offsets()), ("2", vec![7]));
}

#[test]
fn a_leader_without_metadata_lets_no_earlier_stream_join() {
    let numbered = |session_number| Heartbeat {
        session: session_number,
        profile: Profile { session_number, ..Profile::default() },
        ..join("x")
    };
    let mut groups = Groups::start(3, Options::default());
    groups.send(numbered(2));
    groups.pass(300);
    groups.cluster.uninformed.extend(0..3);
    (0..3).for_each(|at| groups.cluster.restart(at, |_| {}));
    groups.pass(5_000);
    assert_eq!(groups.send(numbered(1)), "FENCED_EPOCH");
}

#[test]
fn a_slow_log_is_replaced_by_a_snapshot_early_but_at_most_once_a_minute() {
    let mut groups = Groups::start(1, Options::default());
    let commit_many =
        |groups: &mut Groups| (0..1_500).for_each(|offset| _ = groups.ok(commit("", 0, &[(0, offset)])));
    let size_bytes = |groups: &Groups| groups.cluster.brokers[0].views[&QUORUM].size_bytes;
    groups.pass(60_000);
    commit_many(&mut groups);
    commit_many(&mut groups);
    let before = size_bytes(&groups);
    assert!(before > 100_000, "{before}");

    groups.pass(60_000);
    groups.ok(commit("", 0, &[(0, 7)]));
    groups.pass(500);
    assert!(size_bytes(&groups) < before / 10, "{} of {before}", size_bytes(&groups));
    assert_eq!(groups.offsets(), [7]);
}

#[test]
fn a_follower_that_was_sent_a_snapshot_can_lead() {
    let mut groups = Groups::start(3, Options { snapshot_interval_bytes: 1, ..Options::default() });
    let behind = (groups.cluster.leader(QUORUM) + 1) % 3;
    groups.cluster.cut.insert(behind);
    groups = groups.with_y_waiting();
    for offset in 0..30 {
        groups.ok(commit("x", 4, &[(0, offset)]));
    }
    groups.cluster.cut.clear();
    groups.pass(2_000);
    let events = &groups.cluster.brokers[behind].events;
    assert!(events.iter().any(|event| matches!(event, Event::SnapshotInstalled { quorum: QUORUM, .. })));
    transfer_to(&mut groups, behind);
    assert_eq!((groups.send(beat("x", 4, &[0, 1])).as_str(), groups.offsets()), ("4: a0 -a1", vec![29]));
}

#[test]
fn two_of_three_replicas_with_corrupt_snapshots_get_the_groups_from_the_third() {
    let mut groups = Groups::start(3, Options { snapshot_interval_bytes: 1, ..Options::default() });
    groups.cluster.run_passes();
    groups.pass(10_000);
    for offset in 0..30 {
        groups.ok(commit("", 0, &[(0, offset)]));
    }
    let replica = |groups: &Groups, at: usize| groups.cluster.brokers[at].views[&QUORUM].replica;
    let before = [0, 1].map(|at| replica(&groups, at));
    crate::refill::restart_without_snapshot(&mut groups.cluster, &[0, 1], QUORUM);
    groups.pass(10_000);
    for at in [0, 1] {
        transfer_to(&mut groups, at);
        assert_eq!((groups.offsets(), replica(&groups, at)), (vec![29], before[at]));
        groups.pass(500);
    }
}
