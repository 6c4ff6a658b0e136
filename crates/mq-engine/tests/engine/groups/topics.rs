//! Subscriptions, and topics that appear, grow, are deleted and are created again.

use super::*;

pub(super) fn delete_a(groups: &mut Groups, purge: bool) {
    let request = controller::Request::DeleteTopic {
        name: "a".to_owned(),
        topic_id: None,
        purge,
        validate_only: false,
    };
    groups.cluster.control(&request).expect("the topic exists");
}

#[test]
fn partitions_are_new_if_they_were_created_after_the_subscription_even_while_the_group_was_empty() {
    let mut groups = Groups::single();
    let join = || Heartbeat { subscription: subscription(&[], "a|b", ""), ..join("x") };
    groups.send(join());
    groups.send(leave("x", 1));
    let grow = controller::Request::AddPartitions {
        name: "a".to_owned(),
        topic_id: None,
        partition_count: 3,
        validate_only: false,
    };
    groups.cluster.control(&grow).unwrap();
    groups.send(join());
    groups.pass(300);
    assert_eq!(groups.send(beat("x", 2, &[])), "3: a0 a1 a2*");
    groups.create_topic("b", 2, 1);
    groups.create_topic("ab", 3, 1);
    groups.pass(300);
    assert_eq!(groups.send(beat("x", 3, &[])), "4: a0 a1 a2* b0*");
    groups.send(Heartbeat { subscription: subscription(&["a", "ab"], "", ""), ..beat("x", 4, &[]) });
    groups.pass(200);
    assert_eq!(groups.send(beat("x", 4, &[])), "5: a0 a1 a2* ab0 -b0*");
}

#[test]
fn a_topic_that_is_created_again_has_no_offsets_and_is_assigned_after_the_old_one_is_released() {
    let mut groups = Groups::single().with_x();
    groups.ok(commit("x", 2, &[(0, 7)]));
    delete_a(&mut groups, false);
    groups.create_topic("a", 2, 1);
    assert_eq!(groups.refusal(commit("x", 2, &[(10, 7)])), ErrorReason::FencedEpoch);
    groups.pass(1_000);
    assert_eq!([groups.send(beat("x", 2, &[0, 1])), groups.send(beat("x", 3, &[]))], ["3: -a0 -a1", "4:"]);
    groups.pass(200);
    assert_eq!(groups.send(beat("x", 4, &[])), "5: a0*");
    assert_eq!(groups.ok(fetch(&[10])), Reply::Offsets(Default::default()));
}

#[test]
fn offsets_outlive_the_trash_but_not_the_purge() {
    let mut groups = Groups::single().with_x();
    groups.ok(commit("x", 2, &[(0, 7)]));
    delete_a(&mut groups, false);
    groups.pass(300);
    groups.cluster.control(&controller::Request::RestoreTopic { topic_id: TopicId([1; 16]) }).unwrap();
    groups.pass(300);
    assert_eq!((groups.send(beat("x", 2, &[])).as_str(), groups.offsets()), ("4: a0 a1", vec![7]));
    delete_a(&mut groups, true);
    groups.pass(300);
    assert_eq!(groups.offsets(), []);
}

#[test]
fn range_gives_the_partitions_of_one_number_to_one_member() {
    let mut groups = Groups::single();
    groups.create_topic("b", 2, 3);
    for (member, assignor) in [("x", "range"), ("y", "")] {
        groups.send(Heartbeat { subscription: subscription(&["a", "b"], "", assignor), ..join(member) });
    }
    groups.pass(300);
    assert_eq!([groups.send(beat("x", 1, &[])), groups.send(beat("y", 2, &[]))], ["3: a0 b0 b2", "3: a1 b1"]);
}
