//! Groups of both kinds, and their offsets.

use crate::client::{Client, within};
use crate::running::{KafkaPort, start};
use bytes::Bytes;
use mq_broker::groups::{Describe, Reply, Request};
use mq_kafka_wire::consumer_group_describe;
use mq_kafka_wire::consumer_group_heartbeat::{self as beat, TopicPartitions};
use mq_kafka_wire::join_group::JoinGroupRequestProtocol;
use mq_kafka_wire::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use mq_kafka_wire::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopic};
use mq_kafka_wire::sync_group::SyncGroupRequestAssignment;
use mq_kafka_wire::{ErrorCode, Uuid, consumer_protocol, delete_groups, describe_groups, heartbeat};
use mq_kafka_wire::{join_group, leave_group, offset_commit, offset_fetch, sync_group};
use mq_testkit::{eventually, require};
use std::time::Duration;

pub(crate) const GROUP: &str = "billing";

/// A commit of these partitions of "orders", without a member.
pub(crate) fn commit_request(group: &str, offsets: &[(i32, i64)]) -> offset_commit::Request {
    let partitions = offsets.iter().map(|&(partition_index, committed_offset)| {
        OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }
    });
    let topic = OffsetCommitRequestTopic {
        name: "orders".to_owned(),
        partitions: partitions.collect(),
        ..Default::default()
    };
    offset_commit::Request { group_id: group.to_owned(), topics: vec![topic], ..Default::default() }
}

async fn commit(client: &mut Client, member: &str, epoch: i32) -> ErrorCode {
    let (member_id, generation_id_or_member_epoch) = (member.to_owned(), epoch);
    let request = offset_commit::Request {
        member_id,
        generation_id_or_member_epoch,
        ..commit_request(GROUP, &[(0, 5)])
    };
    client.call_in(9, &request).await.topics[0].partitions[0].error_code
}

#[tokio::test]
async fn offsets_are_committed_partition_by_partition_and_fetched_in_old_and_new_versions() {
    let running = start().await;
    let mut client = running.connect().await;
    let mut request = commit_request(GROUP, &[(0, 6), (0, 7), (1, -2), (1, 1), (2, 1)]);
    request.topics[0].partitions[3].committed_metadata = Some("x".repeat(5_000));
    let codes =
        Vec::from_iter(client.call_in(2, &request).await.topics[0].partitions.iter().map(|it| it.error_code));
    let refused = [ErrorCode::OFFSET_METADATA_TOO_LARGE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION];
    assert_eq!((&codes[..3], &codes[3..]), (&[ErrorCode::NONE; 3][..], &refused[..]));

    let asked = |name: &str| OffsetFetchRequestTopic { name: name.to_owned(), partition_indexes: vec![0, 1] };
    let old = offset_fetch::Request {
        group_id: GROUP.to_owned(),
        topics: Some(vec![asked("orders"), asked("other")]),
        ..Default::default()
    };
    let found = client.call_in(1, &old).await.topics.into_iter().flat_map(|topic| topic.partitions);
    let found = Vec::from_iter(found.map(|it| (it.committed_offset, it.error_code)));
    assert_eq!(found, [7, -1, -1, -1].map(|offset| (offset, ErrorCode::NONE)));
    let refused = client.call_in(1, &offset_fetch::Request { group_id: String::new(), ..old }).await;
    assert_eq!(
        refused.topics[0].partitions[0].error_code,
        ErrorCode::INVALID_GROUP_ID,
        "not: nothing is committed"
    );

    let groups = vec![OffsetFetchRequestGroup { group_id: GROUP.to_owned(), ..Default::default() }];
    let all =
        client.call(&offset_fetch::Request { groups, ..Default::default() }).await.groups.remove(0).topics;
    assert_eq!((all.len(), all[0].topic_id, all[0].partitions.len()), (1, running.topic_id("orders"), 2));
    // The coordinator has 0 for an unknown epoch, as from gRPC.
    assert_eq!((all[0].partitions[0].committed_offset, all[0].partitions[0].committed_leader_epoch), (7, -1));
}

pub(crate) fn join_request(member: &str) -> join_group::Request {
    let metadata =
        consumer_protocol::Subscription { topics: vec!["orders".to_owned()], ..Default::default() }
            .to_bytes();
    join_group::Request {
        group_id: GROUP.to_owned(),
        session_timeout_ms: 60_000,
        member_id: member.to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".to_owned(), metadata }],
        ..Default::default()
    }
}

fn assignment(partitions: &[i32]) -> Bytes {
    let topic =
        consumer_protocol::TopicPartition { topic: "orders".to_owned(), partitions: partitions.to_vec() };
    consumer_protocol::Assignment { assigned_partitions: vec![topic], user_data: None }.to_bytes()
}

pub(crate) async fn sync(client: &mut Client, joined: &join_group::Response) -> Bytes {
    let assignments = (0..).zip(&joined.members).map(|(partition, member)| SyncGroupRequestAssignment {
        member_id: member.member_id.clone(),
        assignment: assignment(&[partition]),
    });
    let request = sync_group::Request {
        group_id: GROUP.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: assignments.collect(),
        ..Default::default()
    };
    let response = client.call(&request).await;
    assert_eq!(response.error_code, ErrorCode::NONE);
    response.assignment
}

#[tokio::test]
async fn classic_members_join_share_commit_and_leave() {
    let running = start().await;
    let (mut first, mut second) = (running.connect().await, running.connect().await);
    let long_gone = join_request("test-0192a0c8-7000-7000-8000-000000000000");
    assert_eq!(first.call(&long_gone).await.error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    let told = first.call(&join_request("")).await;
    assert_eq!(told.error_code, ErrorCode::MEMBER_ID_REQUIRED);
    let (member_id, group_id) = (told.member_id, GROUP.to_owned());
    let alone = first.call(&join_request(&member_id)).await;
    assert_eq!((&alone.leader, alone.protocol_name.as_deref()), (&member_id, Some("range")));
    assert_eq!(sync(&mut first, &alone).await, assignment(&[0]));
    assert_eq!(commit(&mut first, "", -1).await, ErrorCode::UNKNOWN_MEMBER_ID);

    let joining = second.send(2, &join_request("")).await;
    let beat = heartbeat::Request {
        group_id,
        generation_id: alone.generation_id,
        member_id: member_id.clone(),
        ..Default::default()
    };
    eventually(async || {
        require(
            first.call(&beat).await.error_code == ErrorCode::REBALANCE_IN_PROGRESS,
            "no rebalance has begun",
        )
    })
    .await;
    assert_eq!(commit(&mut first, &member_id, alone.generation_id).await, ErrorCode::NONE);
    let leader = first.call(&join_request(&member_id)).await;
    let follower = second.receive::<join_group::Request>(2, joining).await;
    assert_eq!((leader.members.len(), follower.members.len()), (2, 0));
    let (one, other) = tokio::join!(sync(&mut second, &follower), sync(&mut first, &leader));
    assert_ne!(one, other);
    assert_eq!(commit(&mut first, &member_id, alone.generation_id).await, ErrorCode::ILLEGAL_GENERATION);

    let described =
        running.local().groups().call(Request::Describe(Describe { group: GROUP.to_owned() })).await;
    let Ok(Reply::Group(described)) = described else { panic!("{described:?}") };
    assert!(described.members.iter().all(|member| member.assignment.partitions.len() == 1), "{described:?}");
    let delete = delete_groups::Request { groups_names: vec![GROUP.to_owned()] };
    assert_eq!(first.call(&delete).await.results[0].error_code, ErrorCode::NON_EMPTY_GROUP);
    for member_id in [member_id, follower.member_id] {
        let leave = leave_group::Request { group_id: GROUP.to_owned(), member_id, ..Default::default() };
        assert_eq!(first.call_in(1, &leave).await.error_code, ErrorCode::NONE);
    }
    assert_eq!(commit(&mut first, "", leader.generation_id).await, ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(first.call(&delete).await.results[0].error_code, ErrorCode::NONE);
    let describe = describe_groups::Request { groups: vec![GROUP.to_owned()], ..Default::default() };
    let gone = first.call_in(5, &describe).await.groups.remove(0);
    assert_eq!((gone.error_code, gone.group_state.as_str()), (ErrorCode::NONE, "Dead"));
}

/// A member of KIP-848, which sends only what has changed.
struct Member {
    client: Client,
    id: &'static str,
    epoch: i32,
    partitions: Vec<i32>,
    /// Whether `partitions` is still to be reported.
    has_changed: bool,
}

impl Member {
    fn new(client: Client, id: &'static str) -> Member {
        Member { client, id, epoch: 0, partitions: Vec::new(), has_changed: true }
    }

    async fn beat(&mut self, topic_id: Uuid) {
        let request = beat::Request {
            group_id: GROUP.to_owned(),
            member_id: self.id.to_owned(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: i32::MAX,
            subscribed_topic_names: (self.epoch == 0)
                .then(|| vec!["orders".to_owned(), "no name!".to_owned()]),
            topic_partitions: self
                .has_changed
                .then(|| vec![TopicPartitions { topic_id, partitions: self.partitions.clone() }]),
            ..Default::default()
        };
        let response = self.client.call(&request).await;
        assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
        let told = response
            .assignment
            .map(|it| Vec::from_iter(it.topic_partitions.into_iter().flat_map(|it| it.partitions)));
        (self.epoch, self.has_changed) =
            (response.member_epoch, told.as_ref().is_some_and(|told| *told != self.partitions));
        self.partitions = told.unwrap_or(std::mem::take(&mut self.partitions));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_classic_member_and_one_of_kip_848_share_a_group() {
    let running = start().await;
    let (id, mut old) = (running.topic_id("orders"), running.connect().await);
    let joined = old.call_in(2, &join_request("")).await;
    assert_eq!(sync(&mut old, &joined).await, assignment(&[0]));
    let mut new = Member::new(running.connect().await, "new");
    within(async {
        while new.partitions.is_empty() {
            new.beat(id).await;
        }
    })
    .await;
    assert_eq!(new.partitions, [1]);
    assert_eq!(commit(&mut old, &joined.member_id, joined.generation_id).await, ErrorCode::NONE);
    assert_eq!(commit(&mut old, &joined.member_id, new.epoch).await, ErrorCode::ILLEGAL_GENERATION);
    let request =
        consumer_group_describe::Request { group_ids: vec![GROUP.to_owned()], ..Default::default() };
    let members = old.call(&request).await.groups.remove(0).members;
    let types = Vec::from_iter(members.iter().map(|member| (member.member_id.as_str(), member.member_type)));
    assert_eq!(types, [("new", 1), (joined.member_id.as_str(), 0)]);

    let described =
        running.local().groups().call(Request::Describe(Describe { group: GROUP.to_owned() })).await;
    let Ok(Reply::Group(described)) = described else { panic!("{described:?}") };
    let member = described.members.iter().find(|member| member.id == "new").unwrap();
    assert_eq!(member.profile.rebalance_timeout_ms, i32::MAX.unsigned_abs());
}

#[tokio::test]
async fn a_partition_that_was_assigned_and_revoked_between_two_heartbeats_is_released() {
    let running = start().await;
    let id = running.topic_id("orders");
    let (mut slow, mut other) =
        (Member::new(running.connect().await, "a-slow"), Member::new(running.connect().await, "other"));
    within(async {
        while slow.partitions.len() != 1
            || other.partitions.len() != 1
            || slow.has_changed
            || other.has_changed
        {
            slow.beat(id).await;
            other.beat(id).await;
            assert!(
                slow.partitions.iter().all(|it| !other.partitions.contains(it)),
                "a partition has two owners"
            );
        }
    })
    .await;
    let both = commit_request(GROUP, &[(slow.partitions[0], 1), (other.partitions[0], 1)]);
    let both = offset_commit::Request {
        member_id: slow.id.to_owned(),
        generation_id_or_member_epoch: slow.epoch,
        ..both
    };
    let codes = Vec::from_iter(
        slow.client.call_in(9, &both).await.topics[0].partitions.iter().map(|it| it.error_code),
    );
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::STALE_MEMBER_EPOCH]);
    assert_eq!(commit(&mut slow.client, slow.id, slow.epoch + 100).await, ErrorCode::STALE_MEMBER_EPOCH);
    let worker = join_group::Request { protocol_type: "connect".to_owned(), ..join_request("") };
    assert_eq!(other.client.call_in(2, &worker).await.error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);

    let held_by_slow = async || {
        let described = running.local().groups().describe(GROUP).await.expect("the group exists").group;
        let held = described
            .members
            .into_iter()
            .find(|member| member.id == "a-slow")
            .expect("it is a member")
            .assignment;
        (
            Vec::from_iter(held.partitions.iter().map(|it| it.partition.partition().0 as i32)),
            held.revoking.len(),
        )
    };
    let members = vec![leave_group::MemberIdentity { member_id: other.id.to_owned(), ..Default::default() }];
    let removal = leave_group::Request { group_id: GROUP.to_owned(), members, ..Default::default() };
    assert_eq!(other.client.call(&removal).await.members[0].error_code, ErrorCode::NONE);
    eventually(async || require(held_by_slow().await.0.len() == 2, "it lacks a partition")).await;
    let mut next = Member::new(other.client, "next");
    next.beat(id).await;
    eventually(async || require(held_by_slow().await.1 == 1, "nothing is being revoked")).await;
    assert_eq!(held_by_slow().await.0, slow.partitions, "the slow member is to see no change");
    within(async {
        while next.partitions.is_empty() {
            slow.beat(id).await;
            next.beat(id).await;
        }
    })
    .await;
    next.epoch = -1;
    next.beat(id).await;
    eventually(async || require(held_by_slow().await.0.len() == 2, "it lacks a partition")).await;
}
