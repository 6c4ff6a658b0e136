//! Groups that change their protocol member by member. The members are consumers of "a".

use super::classic::{DONE, REBALANCING, alive, joining, quit, sync};
use super::failover::transfer_to;
use super::{Groups, QUORUM, beat, commit, join_static, leave, shown, *};
use bytes::Bytes;
use mq_groups::Options;
use mq_kafka_wire::consumer_protocol::{self, Assignment};
use mq_model::groups::{GroupKind, Join, MemberAssignment, Reply, Request, SyncAssignment};

fn of_a(partitions: &[i32]) -> Vec<consumer_protocol::TopicPartition> {
    vec![consumer_protocol::TopicPartition { topic: "a".to_owned(), partitions: partitions.to_vec() }]
}

fn consuming(member: &str, protocol: &str, owned: &[i32]) -> Join {
    let (topics, mut join) = (vec!["a".to_owned()], joining(member, &[protocol]));
    let subscription =
        consumer_protocol::Subscription { topics, owned_partitions: of_a(owned), ..Default::default() };
    join.protocols[0].metadata = subscription.to_bytes_with_owned();
    Join { is_new: member.starts_with(char::is_uppercase), ..join }
}

fn owning(member: &str, owned: &[i32]) -> Request {
    Request::Join(consuming(member, "range", owned))
}

/// The sync of a leader in generation 1, which is the only member.
fn assigning(member: &str, partitions: &[i32], user_data: Option<Bytes>) -> Request {
    let Request::Sync(sync) = sync(member, 1, &[]) else { panic!("it is a sync") };
    let assignment = Assignment { assigned_partitions: of_a(partitions), user_data }.to_bytes();
    let assignments = vec![MemberAssignment { member: member.to_owned(), assignment }];
    Request::Sync(SyncAssignment { assignments, ..sync })
}

impl Groups {
    /// A classic group in generation 1, whose only member has joined with `owned`.
    fn with_classic(mut self, member: &str, owned: &[i32], assigned: &[i32]) -> Groups {
        self.ok(owning(member, owned));
        self.pass(200);
        self.ok(assigning(member, assigned, None));
        self
    }

    fn generation_after(&mut self, join: Request) -> i32 {
        let Reply::Joined(joined) = self.ok(join) else { panic!("a guest waits for nobody") };
        assert_eq!((joined.leader.as_str(), joined.members.len()), ("", 0));
        joined.generation
    }

    fn synced(&mut self, member: &str, generation: i32) -> Vec<i32> {
        let Reply::Synced(synced) = self.ok(sync(member, generation, &[])) else {
            panic!("it is not synced")
        };
        let assigned =
            Assignment::from_bytes(synced.assignment).expect("it is well formed").assigned_partitions;
        assigned.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    /// Who holds which partitions. Revoked ones have a minus.
    fn holders(&mut self) -> String {
        let members = self.describe().members.into_iter().map(|member| {
            let held = member.assignment;
            format!("{}:{}{}", member.id, shown(" ", &held.partitions), shown(" -", &held.revoking))
        });
        Vec::from_iter(members).join(", ")
    }

    /// The guest c is to give up partition 1, and x of KIP-848 waits for it in epoch 2.
    fn upgraded(mut self) -> Groups {
        self = self.with_classic("c", &[], &[0, 1]);
        assert_eq!(self.send(join("x")), "2:");
        assert_eq!(self.says(alive("c", 1)), DONE);
        self.pass(200);
        assert_eq!(self.holders(), "c: a0 -a1, x:");
        self
    }
}

#[test]
fn an_eager_member_keeps_its_partitions_until_it_has_joined_again_and_synced() {
    let mut groups = Groups::single().upgraded();
    assert_eq!(groups.says(alive("c", 1)), REBALANCING);
    groups.ok(commit("c", 1, &[(0, 4), (1, 5)]));
    let generation = groups.generation_after(owning("c", &[]));
    assert_eq!(groups.holders(), "c: a0 -a1, x:", "the join may be a late copy");
    assert_eq!([groups.says(sync("c", 1, &[])), groups.says(commit("c", 1, &[(1, 9)]))], ["FENCED_EPOCH"; 2]);
    assert_eq!(groups.synced("c", generation), [0]);
    assert_eq!([groups.holders(), groups.says(alive("c", generation))], ["c: a0, x: a1", DONE]);
    assert_eq!(groups.generation_after(owning("c", &[])), generation, "nothing has changed");
    assert_eq!(groups.offsets(), [4, 5]);

    groups.ok(quit("c", "", ""));
    groups.pass(200);
    assert_eq!((groups.holders().as_str(), groups.describe().kind()), ("x: a0 a1", GroupKind::Consumer));
}

#[test]
fn a_cooperative_member_releases_only_what_it_no_longer_owns() {
    let mut groups = Groups::single().upgraded();
    let generation = groups.generation_after(owning("c", &[0, 1]));
    assert_eq!((groups.synced("c", generation), groups.holders().as_str()), (vec![0], "c: a0 -a1, x:"));
    let generation = groups.generation_after(owning("c", &[0]));
    assert_eq!((groups.synced("c", generation), groups.holders().as_str()), (vec![0], "c: a0, x: a1"));
}

#[test]
fn a_partition_that_is_revoked_between_a_join_and_its_sync_is_not_released_by_the_sync() {
    let mut groups = Groups::single().with_classic("c", &[], &[0, 1]);
    groups.send(join("x"));
    let generation = groups.generation_after(Request::Join(consuming("c", "other", &[])));
    groups.pass(200);
    assert_eq!((groups.synced("c", generation), groups.holders().as_str()), (vec![0, 1], "c: a0 -a1, x:"));
    assert_eq!(groups.says(alive("c", generation)), REBALANCING);
}

#[test]
fn an_upgrade_keeps_what_a_member_is_still_giving_up_and_waits_for_a_stable_group() {
    let mut groups = Groups::single().with_classic("c", &[0, 1], &[0]);
    groups.send(join("x"));
    assert_eq!(groups.holders(), "c: a0 a1, x:");

    let mut groups = Groups::single().with_classic("c", &[], &[0, 1]);
    groups.ok(owning("d", &[]));
    assert_eq!(groups.send(join("x")), "OVERLOADED");
}

#[test]
fn a_group_with_an_assignor_of_its_own_is_not_upgraded() {
    let mut groups = Groups::single();
    groups.ok(Request::Join(consuming("c", "stream", &[])));
    groups.pass(200);
    groups.ok(assigning("c", &[0], Some("tasks".into())));
    assert_eq!([groups.send(join("x")), groups.says(alive("c", 1))], ["GROUP_KIND_MISMATCH", DONE]);
}

#[test]
fn a_guest_that_does_not_give_up_its_partitions_is_fenced_and_they_move_when_its_session_has_expired() {
    let mut groups = Groups::single().upgraded();
    assert_eq!(groups.says(alive("c", 1)), REBALANCING);
    groups.pass(4_000);
    assert_eq!([groups.says(alive("c", 1)), groups.send(beat("x", 2, &[]))], ["UNKNOWN_MEMBER", "2"]);
    assert_eq!(groups.holders(), "c: a0 -a1, x:");
    groups.pass(6_500);
    assert_eq!([groups.holders(), groups.says(owning("c", &[0, 1]))], ["x: a0 a1", "UNKNOWN_MEMBER"]);
}

#[test]
fn a_static_member_is_restarted_with_the_other_protocol_and_keeps_its_partitions() {
    let mut groups = Groups::single().with_classic("C", &[], &[0, 1]);
    assert_eq!([groups.send(join_static("x")), groups.says(alive("C", 1))], ["2: a0 a1", "INSTANCE_IN_USE"]);
    assert_eq!(groups.says(owning("D", &[])), "OVERLOADED", "x has a lease");
    groups.send(leave("x", 2));
    let generation = groups.generation_after(owning("D", &[]));
    assert_eq!(groups.synced("D", generation), [0, 1]);
}

#[test]
fn a_group_with_only_guests_becomes_classic_once_all_have_synced_one_generation() {
    let mut groups = Groups::start(3, Options::default()).with_x();
    let first = groups.generation_after(owning("c", &[]));
    groups.generation_after(owning("d", &[]));
    groups.send(leave("x", 2));
    let next = (groups.cluster.leader(QUORUM) + 1) % 3;
    transfer_to(&mut groups, next);
    groups.pass(1_000);
    assert_eq!([groups.holders(), groups.says(alive("c", first))], ["c: a0, d: a1", REBALANCING]);
    let shared = groups.generation_after(owning("c", &[]));
    assert_eq!((groups.synced("c", shared), groups.generation_after(owning("d", &[]))), (vec![0], shared));
    groups.pass(1_000);
    assert_eq!((groups.describe().kind(), groups.synced("d", shared)), (GroupKind::Consumer, vec![1]));
    groups.pass(1_000);
    assert_eq!(
        (groups.describe().kind(), groups.says(alive("c", shared)).as_str()),
        (GroupKind::Classic, REBALANCING)
    );
    groups.ok(commit("d", shared, &[(1, 3)]));
    groups.ok(owning("d", &[]));
    assert_eq!(groups.says(owning("c", &[])), format!("{} range c: c d", shared + 1));
}

#[test]
fn a_restart_finds_the_guests_in_the_log_and_in_a_snapshot() {
    for snapshot_interval_bytes in [1 << 20, 1] {
        let mut groups =
            Groups::start(1, Options { snapshot_interval_bytes, ..Options::default() }).upgraded();
        for offset in 0..30 {
            groups.ok(commit("c", 1, &[(0, offset)]));
        }
        groups.restart(0);
        assert_eq!([groups.holders(), groups.says(alive("c", 1))], ["c: a0 -a1, x:", REBALANCING]);
        assert_eq!(groups.synced("c", 1), [0, 1]);
    }
}
