//! Consume: where a member begins, what it may commit, and how partitions pass from one member to another.

use crate::running::{
    Connected, at_anchor, at_offset, from, partition_of, reason, start, start_three, start_with, values,
    with_flags, within,
};
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::consume_response::Event;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_proto::v1::{self, Anchor, ErrorReason, Subscribe};
use mq_testkit::{eventually, require};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};

/// The next event of a member, which must be of this kind.
macro_rules! next {
    ($member:expr, $kind:ident) => {
        match $member.event().await {
            Event::$kind(event) => event,
            other => panic!("expected {}: {other:?}", stringify!($kind)),
        }
    };
}

pub(crate) struct Member {
    actions: mpsc::Sender<v1::ConsumeRequest>,
    responses: tonic::Streaming<v1::ConsumeResponse>,
}

/// To the topic "t" in the group "g". No member times out during a test.
pub(crate) fn subscribe() -> Subscribe {
    Subscribe {
        group: "g".into(),
        topics: vec!["t".into()],
        session_timeout_ms: 600_000,
        ..Default::default()
    }
}

pub(crate) async fn join(running: &Connected, subscribe: Subscribe) -> Member {
    join_on(running.channel(), subscribe).await
}

async fn join_on(channel: Channel, subscribe: Subscribe) -> Member {
    join_with(channel, subscribe, &[]).await
}

async fn join_with(channel: Channel, subscribe: Subscribe, headers: &[&'static str]) -> Member {
    let (actions, queue) = mpsc::channel(16);
    let opened =
        GroupServiceClient::new(channel).consume(with_flags(ReceiverStream::new(queue), headers)).await;
    let member = Member { actions, responses: opened.expect("it opens").into_inner() };
    member.send(Action::Subscribe(subscribe)).await;
    member
}

/// A member whose stream is blocked by 1 KiB that it has not received.
async fn join_with_small_window(running: &Connected) -> Member {
    let endpoint = Endpoint::from_shared(running.url.clone()).expect("an address");
    join_on(endpoint.initial_stream_window_size(1 << 10).connect_lazy(), subscribe()).await
}

fn commit(correlation_id: i64, partition: v1::TopicPartition, next_offset: i64) -> Action {
    let offsets =
        vec![v1::CommittedOffset { topic_partition: Some(partition), next_offset, ..Default::default() }];
    Action::Commit(v1::CommitOffsets { correlation_id, offsets })
}

fn numbers(offsets: Vec<v1::CommittedOffset>) -> Vec<(i32, i64)> {
    offsets
        .into_iter()
        .map(|offset| (offset.topic_partition.expect("it is named").partition, offset.next_offset))
        .collect()
}

async fn committed(running: &Connected) -> Vec<(i32, i64)> {
    let request = v1::FetchOffsetsRequest { group: "g".into(), ..Default::default() };
    let fetched = GroupServiceClient::new(running.channel()).fetch_offsets(request).await;
    numbers(fetched.expect("it is answered").into_inner().offsets)
}

async fn describe(running: &Connected) -> v1::DescribeGroupResponse {
    let request = v1::DescribeGroupRequest { group: "g".into() };
    GroupServiceClient::new(running.channel()).describe_group(request).await.expect("it exists").into_inner()
}

impl Member {
    async fn send(&self, action: Action) {
        within(self.actions.send(v1::ConsumeRequest { action: Some(action) }))
            .await
            .expect("the stream is open");
    }

    async fn event(&mut self) -> Event {
        let response = within(self.responses.message()).await.expect("no failure");
        response.and_then(|response| response.event).expect("an event")
    }

    /// The next `count` partitions that the member gets, with their offsets.
    async fn assigned(&mut self, count: usize) -> Vec<(i32, i64)> {
        let mut added = Vec::new();
        while added.len() < count {
            added.extend(numbers(next!(self, Assigned).added));
        }
        added
    }

    async fn values(&mut self) -> Vec<String> {
        values(&next!(self, Fetched).records)
    }

    async fn commit(&mut self, partition: v1::TopicPartition, next_offset: i64) -> Option<ErrorReason> {
        self.send(commit(0, partition, next_offset)).await;
        next!(self, Committed).error.map(|error| error.reason())
    }

    /// The reason with which the stream ends, without another event.
    async fn failure(mut self) -> String {
        reason(&within(self.responses.message()).await.expect_err("the stream fails")).to_owned()
    }

    /// Half-closes the stream, and returns the remaining results of commits.
    async fn leave(mut self) -> Vec<(i64, Option<ErrorReason>)> {
        drop(self.actions);
        let mut results = Vec::new();
        while let Some(response) = within(self.responses.message()).await.expect("it ends well") {
            if let Some(Event::Committed(result)) = response.event {
                results.push((result.correlation_id, result.error.map(|error| error.reason())));
            }
        }
        results
    }
}

async fn with_topic(partition_count: i32) -> Connected {
    let running = start().await;
    running.create("t", partition_count).await;
    running
}

#[tokio::test]
async fn commits_are_answered_in_order_before_the_member_leaves_and_a_bad_one_fails_alone() {
    let running = with_topic(1).await;
    running.append("t", 0, &["a", "b", "c"]).await;
    let mut first = join(&running, subscribe()).await;
    assert_eq!(first.assigned(1).await, [(0, 0)]);
    assert_eq!(first.values().await, ["a", "b", "c"]);
    assert!(running.broker.metrics().encode().contains("\nmq_delivery_seconds_count 1\n"));
    for (id, partition, offset) in [(5, 0, 3), (4, 7, 1), (3, 0, -1), (2, 0, 2)] {
        first.send(commit(id, partition_of("t", partition), offset)).await;
    }
    let expected =
        [(5, None), (4, Some(ErrorReason::FencedEpoch)), (3, Some(ErrorReason::InvalidRequest)), (2, None)];
    assert_eq!(first.leave().await, expected);
    let mut second = join(&running, subscribe()).await;
    assert_eq!(second.assigned(1).await, [(0, 2)]);
    assert_eq!(second.values().await, ["c"]);
}

#[tokio::test]
async fn a_revoked_partition_can_be_committed_until_it_is_released() {
    let running = with_topic(2).await;
    let mut first = join(&running, Subscribe { explicit_release: true, ..subscribe() }).await;
    first.assigned(2).await;
    let mut second = join(&running, subscribe()).await;
    let moved = next!(first, Revoked).partitions.remove(0);
    running.append("t", moved.partition, &["a", "b", "c"]).await;
    running.append("t", 1 - moved.partition, &["kept"]).await;
    assert_eq!(first.values().await, ["kept"]);
    assert_eq!(first.commit(moved.clone(), 1).await, None);
    first.send(commit(0, moved.clone(), 2)).await;
    first.send(Action::Release(v1::Release { partitions: vec![moved.clone()] })).await;
    assert_eq!(second.assigned(1).await, [(moved.partition, 2)]);
    assert_eq!(second.values().await, ["c"]);
    assert_eq!(next!(first, Committed).error, None);
    assert_eq!(first.commit(moved, 3).await, Some(ErrorReason::FencedEpoch));
}

#[tokio::test]
async fn a_late_commit_does_not_take_back_what_another_member_has_committed_meanwhile() {
    let running = with_topic(2).await;
    let mut first = join(&running, subscribe()).await;
    first.assigned(2).await;
    let mut second = join(&running, subscribe()).await;
    let moved = next!(first, Revoked).partitions.remove(0);
    running.append("t", moved.partition, &["a", "b"]).await;
    second.assigned(1).await;
    second.send(commit(0, moved.clone(), 2)).await;
    second.leave().await;
    assert_eq!(first.assigned(1).await, [(moved.partition, 2)]);
    assert_eq!(first.commit(moved, 1).await, Some(ErrorReason::FencedEpoch));
}

#[tokio::test]
async fn a_partition_that_is_given_back_before_its_release_is_assigned_again() {
    let running = with_topic(2).await;
    let mut first = join(&running, Subscribe { explicit_release: true, ..subscribe() }).await;
    first.assigned(2).await;
    let second = join(&running, subscribe()).await;
    let moved = next!(first, Revoked).partitions.remove(0);
    second.leave().await;
    eventually(async || {
        let state = describe(&running).await.summary.expect("a summary").state();
        require(state == v1::GroupState::Stable, format!("the group is {state:?}"))
    })
    .await;
    first.send(Action::Release(v1::Release { partitions: vec![moved.clone()] })).await;
    assert_eq!(first.assigned(1).await, [(moved.partition, 0)]);
}

#[tokio::test]
async fn a_client_that_does_not_receive_still_commits_and_holds_up_no_rebalance() {
    let running = with_topic(2).await;
    let mut stuck = join_with_small_window(&running).await;
    stuck.assigned(2).await;
    for partition in [0, 1].repeat(4) {
        running.append("t", partition, &[&"x".repeat(600_000)]).await;
    }
    for offset in [1; 500].into_iter().chain([3]) {
        stuck.send(commit(0, partition_of("t", 0), offset)).await;
        stuck.send(commit(0, partition_of("t", 1), offset)).await;
    }
    eventually(async || require(committed(&running).await == [(0, 3), (1, 3)], "not all is committed")).await;
    assert_eq!(join(&running, subscribe()).await.assigned(1).await[0].1, 3);
}

#[tokio::test]
async fn a_client_that_only_sends_commits_is_ended() {
    let limits = mq_port::Limits {
        responses_unread_ms_max: 100,
        request_bytes_max: 16 << 10,
        responses_bytes_max: 0,
        ..Default::default()
    };
    let running = start_with(limits).await;
    let member = join_with_small_window(&running).await;
    within(async {
        while !running.errors().contains_key("RESPONSES_NOT_READ") {
            while member
                .actions
                .try_send(v1::ConsumeRequest { action: Some(commit(0, partition_of("t", 0), 0)) })
                .is_ok()
            {}
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn latest_is_found_once_and_later_partitions_are_read_from_their_beginning() {
    let running = with_topic(1).await;
    running.append("t", 0, &["old"]).await;
    let latest = Subscribe { start: Some(at_anchor(Anchor::Latest)), ..subscribe() };
    let mut first = join(&running, latest.clone()).await;
    assert_eq!(first.assigned(1).await, [(0, 1)]);
    first.leave().await;
    let request = v1::AddPartitionsRequest { topic: "t".into(), partition_count: 2, ..Default::default() };
    running.admin().add_partitions(request).await.unwrap();
    running.append("t", 0, &["a"]).await;
    running.append("t", 1, &["b"]).await;
    assert_eq!(join(&running, latest).await.assigned(2).await, [(0, 1), (1, 0)]);
}

#[tokio::test]
async fn an_offset_out_of_range_is_an_error_until_a_seek_unless_a_reset_was_asked_for() {
    let running = with_topic(1).await;
    let mut first = join(&running, subscribe()).await;
    first.assigned(1).await;
    first.leave().await;
    running.append("t", 0, &["a", "b", "c"]).await;
    running.delete_records("t", 1).await;
    let mut strict = join(&running, subscribe()).await;
    assert_eq!(strict.assigned(1).await, [(0, 0)]);
    assert_eq!(next!(strict, Fetched).error.unwrap().reason(), ErrorReason::OffsetOutOfRange);
    let partitions = vec![from("t", 0, at_offset(2)), from("other", 0, at_offset(0))];
    strict.send(Action::Seek(v1::Seek { correlation_id: 9, partitions })).await;
    let fetched = next!(strict, Fetched);
    assert_eq!((fetched.correlation_id, fetched.records[0].offset), (9, 2));
    strict.leave().await;
    let mut lenient =
        join(&running, Subscribe { out_of_range: Anchor::Earliest.into(), ..subscribe() }).await;
    lenient.assigned(1).await;
    let reset = next!(lenient, OffsetReset);
    assert_eq!((reset.from_offset, reset.to_offset, committed(&running).await), (0, 1, vec![(0, 1)]));
    assert_eq!(lenient.values().await, ["b", "c"]);
}

#[tokio::test]
async fn a_commit_for_a_deleted_topic_does_not_land_on_the_next_one_of_its_name() {
    let running = with_topic(1).await;
    let mut member = join(&running, subscribe()).await;
    member.assigned(1).await;
    running.delete("t").await;
    let old = next!(member, Revoked).partitions.remove(0);
    running.create("t", 1).await;
    assert_eq!(member.assigned(1).await, [(0, 0)]);
    assert_eq!(member.commit(old, 5).await, Some(ErrorReason::FencedEpoch));
    assert_eq!(member.commit(partition_of("t", 0), 5).await, Some(ErrorReason::FencedEpoch));
    running.append("t", 0, &["new"]).await;
    let new = next!(member, Fetched).topic_partition.unwrap();
    assert_eq!(member.commit(new, 1).await, None);
}

#[tokio::test]
async fn a_later_subscribe_changes_the_topics_unless_it_is_too_large() {
    let running = with_topic(1).await;
    running.create("u1", 1).await;
    let mut member = join(&running, subscribe()).await;
    member.assigned(1).await;
    member.send(Action::Subscribe(Subscribe { topic_pattern: "u.".into(), ..Default::default() })).await;
    assert_eq!(next!(member, Revoked).partitions[0].topic, "t");
    assert_eq!(next!(member, Assigned).added[0].topic_partition.as_ref().unwrap().topic, "u1");
    member.send(Action::Subscribe(Subscribe { topics: vec!["t".into(); 700], ..subscribe() })).await;
    assert_eq!(member.failure().await, "INVALID_REQUEST");
}

#[tokio::test]
async fn a_new_stream_keeps_the_partitions_and_fences_the_old_one_and_a_removed_member_is_told() {
    let running = with_topic(1).await;
    let named = Subscribe { member_id: "m".into(), ..subscribe() };
    let mut old = join(&running, named.clone()).await;
    old.assigned(1).await;
    let mut new = join(&running, named).await;
    assert_eq!(numbers(next!(new, Assigned).added), [(0, 0)]);
    assert_eq!(old.failure().await, "FENCED_EPOCH");
    let request = v1::RemoveMemberRequest { group: "g".into(), member_id: "m".into(), ..Default::default() };
    GroupServiceClient::new(running.channel()).remove_member(request).await.unwrap();
    assert_eq!(new.failure().await, "UNKNOWN_MEMBER");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_outlasts_its_broker_and_its_coordinator() {
    let mut brokers = start_three().await;
    brokers[0].create("t", 1).await;
    let named = Subscribe { member_id: "m".into(), ..subscribe() };
    let mut reading = join(&brokers[0], named.clone()).await;
    reading.assigned(1).await;
    let mut coordinator = brokers.remove(describe(&brokers[0]).await.coordinator_id as usize - 1);
    let mut there = join(&coordinator, named.clone()).await;
    there.assigned(1).await;
    assert_eq!(reading.failure().await, "FENCED_EPOCH");
    coordinator.port.begin_close();
    assert_eq!(there.failure().await, "NO_LEADER");
    let mut member = join(&brokers[0], named).await;
    assert_eq!(numbers(next!(member, Assigned).added), [(0, 0)]);
    coordinator.stop().await;
    brokers[1].append("t", 0, &["a"]).await;
    assert_eq!(member.values().await, ["a"]);
    assert_eq!(member.commit(partition_of("t", 0), 1).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_without_a_coordinator_sends_no_records_after_the_lease() {
    let mut brokers = start_three().await;
    let request = v1::CreateTopicRequest {
        topic: "t".into(),
        partition_count: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let topic = brokers[0].admin().create_topic(request).await.unwrap().into_inner().topic.unwrap();
    let leader = brokers.remove(topic.partitions[0].leader_id as usize - 1);
    let mut member = join(&leader, Subscribe { session_timeout_ms: 3_000, ..subscribe() }).await;
    member.assigned(1).await;
    futures::future::join_all(brokers.into_iter().map(Connected::stop)).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    leader.append("t", 0, &["a"]).await;
    assert_eq!(member.failure().await, "NO_LEADER");
}

#[tokio::test]
async fn a_member_begins_only_when_no_transaction_has_staged_its_offset() {
    use mq_broker::groups::{Commit, Enlist, Participants, PartitionOffset, TopicPartition};
    let running = with_topic(2).await;
    running.append("t", 0, &["a", "b", "c"]).await;
    let broker = running.local();
    let producer = broker.transactions().init("job", 600_000, None).await.unwrap();
    let participants = Participants { partitions: Vec::new(), groups: vec!["g".into()] };
    let enlisted = broker
        .transactions()
        .enlist("job", Enlist { producer, participants, verify_only: false })
        .await
        .unwrap();
    let partition = TopicPartition::new(broker.topic("t").unwrap().id, mq_types::PartitionId(0));
    let offsets = vec![PartitionOffset { partition, offset: 2, ..Default::default() }];
    broker
        .transactions()
        .stage_offsets(&enlisted, Commit { group: "g".into(), offsets, ..Default::default() })
        .await
        .unwrap();

    let mut member = join(&running, subscribe()).await;
    assert_eq!(member.assigned(1).await, [(1, 0)]);
    let described = describe(&running).await.members.remove(0);
    let request = v1::FetchOffsetsRequest {
        group: "g".into(),
        partitions: vec![partition_of("t", 0)],
        member_id: described.member_id,
        member_epoch: described.member_epoch,
    };
    let refused = GroupServiceClient::new(running.channel()).fetch_offsets(request).await.unwrap_err();
    assert_eq!(reason(&refused), "OVERLOADED");
    broker.transactions().end("job", producer, true, false).await.unwrap();
    assert_eq!(member.assigned(1).await, [(0, 2)]);
    assert_eq!(member.values().await, ["c"]);
}

#[tokio::test]
async fn a_stream_with_a_lower_number_leaves_its_successor_alone() {
    let running = with_topic(1).await;
    let numbered = |stream_number| Subscribe { member_id: "m".into(), stream_number, ..subscribe() };
    let mut successor = join(&running, numbered(2)).await;
    successor.assigned(1).await;
    let late = join(&running, numbered(1)).await;
    assert_eq!(late.failure().await, "FENCED_EPOCH");
    running.append("t", 0, &["a"]).await;
    assert_eq!(successor.values().await, ["a"]);
}

#[tokio::test]
async fn only_a_member_that_is_in_its_group_can_be_resumed() {
    const RESUME: &[&str] = &["mq-resume-member"];
    let running = with_topic(1).await;
    let numbered = |stream_number| Subscribe { member_id: "m".into(), stream_number, ..subscribe() };
    let unknown = join_with(running.channel(), numbered(1), RESUME).await;
    assert_eq!(unknown.failure().await, "UNKNOWN_MEMBER");

    let mut member = join(&running, numbered(2)).await;
    member.assigned(1).await;
    let mut resumed = join_with(running.channel(), numbered(3), RESUME).await;
    assert_eq!(resumed.assigned(1).await, [(0, 0)]);
}

#[tokio::test]
async fn a_member_can_ask_to_leave_when_its_stream_breaks_and_still_stays_when_the_broker_stops() {
    const LEAVE: &[&str] = &["mq-leave-on-disconnect"];
    let mut running = with_topic(1).await;
    let mut member = join_with(running.channel(), subscribe(), LEAVE).await;
    member.assigned(1).await;
    member.send(Action::Credit(v1::Credit { bytes: -1 })).await;
    assert_eq!(member.failure().await, "INVALID_REQUEST");

    let mut successor = join_with(running.channel(), subscribe(), LEAVE).await;
    successor.assigned(1).await;
    running.port.begin_close();
    assert_eq!(successor.failure().await, "NO_LEADER");

    let describe = mq_broker::groups::Request::Describe(mq_broker::groups::Describe { group: "g".into() });
    let reply = running.anonymous().groups().call(describe).await.unwrap();
    let group = <mq_broker::groups::Describe as mq_broker::api::GroupCall>::open(reply).unwrap();
    assert_eq!(group.members.len(), 1);
}
