//! Hostile requests, and a coordinator whose memory is full.

use super::offsets::{delete, history, undo};
use super::*;

#[test]
fn an_invalid_request_names_its_field_and_creates_no_group() {
    let mut groups = Groups::single();
    let subscribing = |subscription| Request::Heartbeat(Heartbeat { subscription, ..join("x") });
    let with = |profile| Request::Heartbeat(Heartbeat { profile, ..join("x") });
    let with_metadata = |bytes| {
        let offsets = vec![PartitionOffset { metadata: "m".repeat(bytes), ..Default::default() }];
        Request::Commit(Commit { group: "g".to_owned(), offsets, ..Commit::default() })
    };
    for (request, field) in [
        (Request::Describe(Describe::default()), "group"),
        (held("", 0), "member_id"),
        (held(&"x".repeat(65), 0), "member_id"),
        (held("x", -1), "member_epoch"),
        (subscribing(None), "subscription"),
        (subscribing(subscription(&["/a"], "", "")), "topics"),
        (subscribing(subscription(&vec!["a"; 8_193][..], "", "")), "topics"),
        (subscribing(subscription(&[], "a)|(b", "")), "topic_pattern"),
        (subscribing(subscription(&[], "(.{1000}){1000}", "")), "topic_pattern"),
        (subscribing(subscription(&[], "(?iu)a", "")), "topic_pattern"),
        (subscribing(subscription(&[], "", "best")), "assignor"),
        (with(Profile { client_id: "\x1b[2J".to_owned(), ..Profile::default() }), "client_id"),
        (with(Profile { session_timeout_ms: 999, ..Profile::default() }), "session_timeout_ms"),
        (with(Profile { rebalance_timeout_ms: u32::MAX, ..Profile::default() }), "rebalance_timeout_ms"),
        (with_metadata(4_097), "metadata"),
        (with_metadata(2 << 20), "request"),
        (commit("", 0, &[(0, 1 << 63)]), "next_offset"),
        (seek(&[(0, 1), (0, 2)], false), "offsets"),
    ] {
        assert_eq!(groups.call(request).unwrap_err().metadata()["field"], field);
    }
    assert_eq!(groups.refusal(commit("", 0, &[(0, 1), (2, 1)])), ErrorReason::UnknownPartition);
    assert_eq!(groups.refusal(seek(&[(10, 1)], false)), ErrorReason::UnknownTopic);
    assert_eq!(groups.refusal(describe()), ErrorReason::UnknownGroup);
}

#[test]
fn a_group_has_a_limited_number_of_members_subscriptions_and_patterns() {
    for (limit, field) in [(300, "group"), (256, "topics"), (16, "topic_pattern")] {
        let mut groups = Groups::start(1, Options { members_max: 300, ..Options::default() });
        let refused = (0..400).find_map(|at| {
            let name = at.to_string();
            let own = |of| if field == of { name.as_str() } else { "a" };
            let subscription = subscription(&[own("topics")], own("topic_pattern"), "");
            Some((at, groups.call(Request::Heartbeat(Heartbeat { subscription, ..join(&name) })).err()?))
        });
        let (at, error) = refused.unwrap();
        assert_eq!((at, error.metadata()["field"].as_str()), (limit, field));
    }
}

#[test]
fn a_full_coordinator_serves_its_members_and_refuses_new_ones_until_a_group_is_deleted() {
    let mut groups = Groups::start(1, Options { state_bytes_max: 9_000, ..Options::default() }).with_x();
    let other = || Heartbeat { group: "h".to_owned(), ..join("x") };
    for offset in (0..50).rev() {
        groups.ok(commit("x", 2, &[(0, offset)]));
    }
    assert_eq!(groups.changes(history(None, 0)).0, ["1>0x"]);
    assert_eq!([groups.send(join("y")), groups.send(other())], ["OVERLOADED"; 2]);
    assert_eq!(groups.send(Heartbeat { session: 1, ..join("x") }), "3: a0 a1");
    groups.send(Heartbeat { session: 1, ..leave("x", 3) });
    groups.ok(seek(&[(0, 5), (1, 5)], false));
    groups.ok(undo(false));
    super::topics::delete_a(&mut groups, true);
    groups.pass(300);
    let refusal = groups.call(Request::Heartbeat(other())).unwrap_err().to_string();
    assert!(refusal.contains("take 4161 of 6750"), "only the group and one name are left: {refusal}");
    groups.ok(delete(false));
    assert_eq!(groups.send(other()), "1:");
}

#[test]
fn partitions_for_which_there_is_no_memory_stay_unassigned_and_the_group_says_so() {
    let mut groups = Groups::start(1, Options { state_bytes_max: 9_000, ..Options::default() });
    groups.create_topic("b", 2, 20);
    groups.send(Heartbeat { subscription: subscription(&["b"], "", ""), ..join("x") });
    groups.pass(1_000);
    let group = groups.describe();
    assert_eq!((group.members[0].assignment.partitions.len(), group.is_rebalancing), (11, true));
}

#[test]
fn a_flood_of_commits_is_cut_into_entries_and_refused_beyond_8_mib() {
    let mut groups = Groups::single();
    let asked: Vec<Asked> = (0..2_000)
        .map(|offset| {
            let position = PartitionOffset {
                partition: partition(0),
                offset,
                leader_epoch: 0,
                metadata: "m".repeat(4_096),
            };
            groups.ask(Request::Commit(Commit {
                group: "g".to_owned(),
                offsets: vec![position],
                ..Commit::default()
            }))
        })
        .collect();
    let broker = &mut groups.cluster.brokers[0];
    broker.turn();
    assert_eq!(broker.shards[0].writes[0].1.entries.len(), 30);
    groups.cluster.settle();
    let last = groups.offsets()[0] as usize;
    assert_eq!([groups.told(asked[last]), groups.told(asked[last + 1])], ["Done(())", "OVERLOADED"]);
}

#[test]
fn a_user_with_many_new_patterns_waits_and_all_groups_get_their_partitions_in_turn() {
    let mut groups = Groups::single();
    let joining = |number: usize, user: &str| Heartbeat {
        group: number.to_string(),
        subscription: subscription(&[], &format!("a|{number}x{{400}}"), ""),
        profile: Profile { user: user.to_owned(), ..Profile::default() },
        ..join("x")
    };
    let refused = (0..20).find(|number| groups.send(joining(*number, "busy")) == "OVERLOADED").unwrap();
    assert_eq!(groups.send(joining(99, "other")), "1:");
    groups.pass(100);
    assert_eq!(groups.send(joining(refused, "busy")), "1:");
    groups.pass(1_000);
    for number in 0..=refused {
        assert_eq!(groups.send(joining(number, "busy")), "2: a0 a1");
    }
}

#[test]
fn under_memory_pressure_offsets_are_committed_but_no_group_is_added() {
    use mq_model::pressure::{Pressure, StateKind};

    let mut groups = Groups::single();
    groups.ok(commit("", 0, &[(0, 1)]));
    let in_new_group = || {
        let offsets = positions(&[(0, 1)]);
        Request::Commit(Commit { group: "new".to_owned(), offsets, ..Commit::default() })
    };
    let press = |groups: &mut Groups, pressure| {
        groups.cluster.brokers[0].shards[0].inputs.push(mq_engine::Input::Memory(pressure));
        groups.pass(200);
    };

    press(&mut groups, Pressure::full(StateKind::Groups));
    assert!(groups.cluster.brokers[0].shards[0].engine.state_bytes()[StateKind::Groups] > 0);
    assert!(groups.call(in_new_group()).unwrap_err().is_memory_full());
    groups.ok(commit("", 0, &[(0, 2)]));

    press(&mut groups, Pressure::ALARM);
    groups.ok(in_new_group());
}
