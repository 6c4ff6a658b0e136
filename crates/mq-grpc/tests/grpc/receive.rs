//! Receive: the broker commits and hands over for a client that only says what it has processed.

mod batches;
mod manual;

use crate::forward::{create, move_leader};
use crate::keyed::atomic;
use crate::running::{
    Connected, assert_refused, connect, reason, start, start_three, values, with_flags, within,
};
use mq_proto::v1;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_proto::v1::receive_request::Action;
use mq_testkit::{eventually, require};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

struct Member {
    actions: mpsc::Sender<v1::ReceiveRequest>,
    responses: tonic::Streaming<v1::ReceiveResponse>,
}

async fn join(running: &Connected, topic: &str) -> Member {
    join_on(running.channel(), topic, 0).await
}

async fn join_on(channel: Channel, topic: &str, rebalance_timeout_ms: i32) -> Member {
    let start = v1::ReceiveStart {
        group: "g".into(),
        topics: vec![topic.into()],
        rebalance_timeout_ms,
        ..Default::default()
    };
    open(channel, start, &[]).await
}

async fn join_atomic(running: &Connected) -> Member {
    join_with(running, &|start| start.atomic = true).await
}

async fn join_with(running: &Connected, set: &(dyn Fn(&mut v1::ReceiveStart) + Sync)) -> Member {
    let mut start = v1::ReceiveStart { group: "g".into(), topics: vec!["t".into()], ..Default::default() };
    set(&mut start);
    open(running.channel(), start, &[]).await
}

async fn open(channel: Channel, start: v1::ReceiveStart, headers: &[&'static str]) -> Member {
    let (actions, queue) = mpsc::channel(16);
    let request = with_flags(ReceiverStream::new(queue), headers);
    let opened = GroupServiceClient::new(channel).receive(request).await;
    let member = Member { actions, responses: opened.expect("it opens").into_inner() };
    member.send(Action::Start(start)).await;
    member
}

impl Member {
    async fn send(&self, action: Action) {
        within(self.actions.send(v1::ReceiveRequest { action: Some(action) })).await.expect("it is open");
    }

    async fn processed(&self) {
        self.send(Action::Processed(v1::Processed {})).await;
    }

    async fn commit(&self, partition: Option<&v1::TopicPartition>, next_offset: i64) {
        let offset =
            v1::CommittedOffset { topic_partition: partition.cloned(), next_offset, ..Default::default() };
        self.send(Action::Commit(v1::CommitOffsets { correlation_id: next_offset, offsets: vec![offset] }))
            .await;
    }

    async fn response(&mut self) -> v1::ReceiveResponse {
        within(self.responses.message()).await.expect("no failure").expect("a response")
    }

    async fn values(&mut self) -> Vec<String> {
        values(&self.response().await.records)
    }

    async fn failure(mut self) -> Status {
        within(self.responses.message()).await.expect_err("the stream fails")
    }

    async fn leave(mut self) {
        drop(self.actions);
        while within(self.responses.message()).await.expect("it ends well").is_some() {}
    }
}

async fn describe(running: &Connected) -> v1::DescribeGroupResponse {
    let request = v1::DescribeGroupRequest { group: "g".into() };
    GroupServiceClient::new(running.channel()).describe_group(request).await.expect("it exists").into_inner()
}

async fn wait_for_group(running: &Connected, is_reached: impl Fn(&v1::DescribeGroupResponse) -> bool) {
    eventually(async || require(is_reached(&describe(running).await), "the group is in another state")).await;
}

/// A broker with the topic "t", in which each partition has these values.
async fn with_records(partition_count: i32, values: &[&str]) -> Connected {
    let running = start().await;
    running.create("t", partition_count).await;
    for partition in 0..partition_count {
        running.append("t", partition, values).await;
    }
    running
}

#[tokio::test]
async fn only_what_is_processed_is_committed() {
    let running = with_records(1, &["a", "b", "c"]).await;
    let mut member = join(&running, "t").await;
    assert_eq!(member.values().await, ["a"], "a client of unknown speed gets one record");
    member.processed().await;
    assert_eq!(member.values().await, ["b"]);
    member.leave().await;

    let group = describe(&running).await;
    assert_eq!((group.partitions[0].committed_offset, group.members.len()), (1, 0));
    assert_eq!(join(&running, "t").await.values().await, ["b"]);
}

#[tokio::test]
async fn members_that_join_during_a_backlog_share_it_and_repeat_nothing() {
    const RECORD_COUNT: usize = 4 * 1_000;
    let running = start().await;
    running.create("t", 4).await;
    for partition in 0..4 {
        let values = Vec::from_iter((0..1_000).map(|number| format!("{partition}-{number}")));
        running.append("t", partition, &Vec::from_iter(values.iter().map(String::as_str))).await;
    }

    let (done, mut all) = mpsc::channel(2 * RECORD_COUNT);
    let mut processed = Vec::new();
    for number in 0..2 {
        let mut member = join(&running, "t").await;
        let done = done.clone();
        tokio::spawn(async move {
            while let Ok(Some(response)) = member.responses.message().await {
                tokio::time::sleep(Duration::from_millis(response.records.len() as u64)).await;
                for value in values(&response.records) {
                    done.send((number, value)).await.expect("the test listens");
                }
                member.processed().await;
            }
        });
        // The next member joins when this one has records before it.
        while processed.len() < 300 {
            processed.extend(within(all.recv()).await);
        }
    }

    wait_for_group(&running, |group| group.partitions.iter().all(|it| it.committed_offset == 1_000)).await;
    processed.extend(std::iter::from_fn(|| all.try_recv().ok()));
    assert!(processed.iter().any(|(member, _)| *member == 1), "the second member has helped");
    assert_eq!(processed.len(), RECORD_COUNT);

    processed.sort_by(|one, other| one.1.cmp(&other.1));
    processed.dedup_by(|one, other| one.1 == other.1);
    assert_eq!(processed.len(), RECORD_COUNT);
}

#[tokio::test]
async fn a_member_whose_stream_breaks_leaves_at_once() {
    let running = with_records(1, &["a"]).await;
    let address = running.url.clone();
    let killed = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let _member = runtime.block_on(async {
            let mut member = join_on(connect(&address).await, "t", 0).await;
            assert_eq!(member.values().await, ["a"]);
            member
        });
        drop(runtime); // closes the connection, without a half-close of the stream
    };
    tokio::task::spawn_blocking(killed).await.unwrap();

    wait_for_group(&running, |group| {
        assert!(group.members.iter().all(|member| member.silent_ms < 6_000), "it is left to time out");
        group.members.is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_removed_member_joins_again_on_the_same_stream_and_commits_nothing_from_before() {
    let running = with_records(1, &["a", "b"]).await;
    let mut member = join(&running, "t").await;
    assert_eq!(member.values().await, ["a"]);

    let member_id = describe(&running).await.members.remove(0).member_id;
    let remove = v1::RemoveMemberRequest { group: "g".into(), member_id, validate_only: false };
    GroupServiceClient::new(running.channel()).remove_member(remove).await.unwrap();
    member.processed().await;
    assert_eq!(member.values().await, ["a"]);
}

#[tokio::test]
async fn a_member_that_hangs_loses_its_partitions_to_a_new_one_and_does_not_take_them_back() {
    let running = with_records(2, &["a"; 50]).await;
    let mut hanging = join_on(running.channel(), "t", 1_000).await;
    let mut count = 0;
    while count < 100 {
        count += hanging.values().await.len();
        hanging.processed().await;
    }
    for partition in 0..2 {
        running.append("t", partition, &["b"]).await;
        assert_eq!(hanging.values().await, ["b"]);
    }

    let mut other = join(&running, "t").await;
    for _ in 0..2 {
        assert_eq!(other.values().await, ["b"]);
        other.processed().await;
    }

    let failure = hanging.failure().await;
    assert_refused(&failure, Code::Unavailable, "NO_LEADER");
    assert!(failure.message().contains("rebalance_timeout_ms"), "{failure}");
    assert_eq!(describe(&running).await.members.len(), 1);
}

#[tokio::test]
async fn a_topic_that_is_mistyped_or_deleted_is_named() {
    let running = with_records(1, &["a"]).await;
    let mistyped = join(&running, "tt").await.failure().await;
    assert_refused(&mistyped, Code::NotFound, "UNKNOWN_TOPIC");
    assert!(mistyped.message().contains("tt"), "{mistyped}");

    let mut member = join(&running, "t").await;
    member.values().await;
    running.delete("t").await;
    assert_refused(&member.failure().await, Code::NotFound, "UNKNOWN_TOPIC");
}

#[tokio::test]
async fn records_that_were_deleted_unread_end_the_stream() {
    let running = with_records(1, &["a", "b"]).await;
    let mut member = join(&running, "t").await;
    member.values().await;
    member.leave().await;

    running.delete_records("t", 1).await;
    assert_refused(&join(&running, "t").await.failure().await, Code::OutOfRange, "OFFSET_OUT_OF_RANGE");
}

#[tokio::test]
async fn processed_without_a_response_is_refused() {
    let running = start().await;
    running.create("t", 1).await;
    let member = join(&running, "t").await;
    member.processed().await;
    assert_refused(&member.failure().await, Code::InvalidArgument, "INVALID_REQUEST");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_may_not_be_forwarded_ends_when_its_broker_stops_leading() {
    let brokers = start_three().await;
    let (partition, leader) = create(&brokers, "t", 3).await;
    let start = v1::ReceiveStart { group: "g".into(), topics: vec!["t".into()], ..Default::default() };

    let mut member = open(brokers[leader].channel(), start, &["mq-no-forward"]).await;
    assert_eq!(member.values().await, ["a"]);
    member.processed().await;

    move_leader(&brokers[leader], &partition, (leader + 1) % 3).await;
    assert_eq!(reason(&member.failure().await), "NOT_LEADER");
}

/// The call that copies a response to the topic "u". It has no key.
fn copy_of(response: &v1::ReceiveResponse) -> v1::ProduceAtomicRequest {
    let values = values(&response.records);
    let mut request = atomic("", &Vec::from_iter(values.iter().map(|value| ("u", value.as_str()))));
    request.commit.clone_from(&response.commit);
    request
}

#[tokio::test]
async fn an_atomic_member_is_committed_only_by_its_calls_and_is_fenced_when_it_has_gone() {
    let running = with_records(1, &["a", "b", "c"]).await;
    running.create("u", 1).await;
    let mut member = join_atomic(&running).await;

    let first = copy_of(&member.response().await);
    for is_repeat in [false, true] {
        assert_eq!(running.atomic(&first).await.unwrap().is_repeat, is_repeat);
    }
    member.processed().await;

    let late = copy_of(&member.response().await);
    member.processed().await;
    member.leave().await;
    assert_eq!(running.committed().await, [1]);

    let mut successor = join_atomic(&running).await;
    let again = copy_of(&successor.response().await);
    assert_refused(&running.atomic(&late).await.unwrap_err(), Code::FailedPrecondition, "FENCED_EPOCH");
    running.atomic(&again).await.unwrap();
    assert_eq!(running.stored("u").await, ["a", "b"]);
}

#[tokio::test]
async fn an_atomic_member_gets_the_offset_after_an_aborted_transaction_to_commit() {
    let running = with_records(1, &["a"]).await;
    running.create("u", 1).await;
    let mut member = join_atomic(&running).await;
    running.atomic(&copy_of(&member.response().await)).await.unwrap();
    member.processed().await;

    let mut aborted = atomic("k", &[("t", "aborted")]);
    aborted.commit = Some(crate::keyed::offset_of_g(0));
    aborted.commit.as_mut().unwrap().member_id = "gone".into();
    running.atomic(&aborted).await.unwrap_err();

    let mut committed = 1;
    while committed < 3 {
        let empty = member.response().await;
        assert_eq!((empty.records.len(), running.committed().await), (0, vec![committed]));
        running.atomic(&copy_of(&empty)).await.unwrap();
        member.processed().await;
        committed = empty.next_offset;
    }
    assert_eq!(running.committed().await, [3]);
}

#[tokio::test]
async fn responses_of_small_records_grow_though_each_atomic_call_is_slow() {
    const CALL_TIME: Duration = Duration::from_millis(300);
    let running = with_records(1, &["a"; 100]).await;
    let mut member = join_atomic(&running).await;

    let mut counts = Vec::new();
    while counts.last() < Some(&2) {
        assert!(counts.len() < 30, "the responses do not grow: {counts:?}");
        counts.push(member.response().await.records.len());
        tokio::time::sleep(CALL_TIME).await;
        member.processed().await;
    }
}
