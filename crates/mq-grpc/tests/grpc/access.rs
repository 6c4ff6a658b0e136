//! What users see, what happens to open streams when their rights change, quotas, and strangers at the port.

use crate::running::{
    Connected, at_anchor, at_offset, connect, from, item_reason, partition_of, start, start_three,
    start_with, to_partition, within,
};
use crate::users::{PASSWORD, next, of};
use futures::{StreamExt, stream};
use mq_broker::access::{Change, Quota, SetQuota};
use mq_broker::auth::{Credentials, Meter};
use mq_proto::v1;
use mq_proto::v1::access_service_client::AccessServiceClient;
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::consume_response::Event;
use mq_testkit::{eventually, require};
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Sends one message, and keeps the stream open.
async fn open<Response: prost::Message + Default + 'static>(
    running: &Connected,
    call: &str,
    first: impl prost::Message + 'static,
) -> Streaming<Response> {
    running.open("u", call, stream::iter([first]).chain(stream::pending())).await.expect("it is allowed")
}

fn subscribe(topics: &[&str], topic_pattern: &str) -> v1::ConsumeRequest {
    let topics = topics.iter().map(|&topic| topic.to_owned()).collect();
    let subscribe = v1::Subscribe {
        group: "g".into(),
        topics,
        topic_pattern: topic_pattern.into(),
        ..Default::default()
    };
    v1::ConsumeRequest { action: Some(Action::Subscribe(subscribe)) }
}

fn fetch_start(topic: &str) -> v1::FetchStreamRequest {
    let start = v1::FetchStart { partitions: vec![from(topic, 0, at_offset(0))], ..Default::default() };
    v1::FetchStreamRequest { action: Some(v1::fetch_stream_request::Action::Start(start)) }
}

/// The four kinds of streams of the user `u` on the topic `t`, which has one record. All have had their first response.
struct Streams {
    read: Streaming<v1::ReadResponse>,
    fetch: Streaming<v1::FetchStreamResponse>,
    consume: Streaming<v1::ConsumeResponse>,
    requests: mpsc::Sender<v1::ProduceStreamRequest>,
    produce: Streaming<v1::ProduceStreamResponse>,
}

impl Streams {
    async fn open(running: &Connected) -> Streams {
        let (requests, queue) = mpsc::channel(1);
        let read = tokio_stream::once(v1::ReadRequest { topic: "t".into(), ..Default::default() });
        let mut streams = Streams {
            read: running.open("u", "ConsumerService/Read", read).await.expect("it is allowed"),
            fetch: open(running, "ConsumerService/FetchStream", fetch_start("t")).await,
            consume: open(running, "GroupService/Consume", subscribe(&["t"], "")).await,
            requests,
            produce: running
                .open("u", "ProducerService/ProduceStream", ReceiverStream::new(queue))
                .await
                .expect("it is allowed"),
        };
        assert_eq!(next(&mut streams.read).await.expect("a record").records.len(), 1);
        assert_eq!(
            next(&mut streams.fetch).await.expect("a record").fetched.expect("it is set").records.len(),
            1
        );
        assert!(matches!(
            next(&mut streams.consume).await.expect("it joins").event,
            Some(Event::Assigned(_))
        ));
        streams
    }

    /// The reason with which the member's stream ends. Partitions may come and go until then.
    async fn consume_ends(&mut self) -> String {
        loop {
            if let Err(reason) = next(&mut self.consume).await {
                return reason;
            }
        }
    }
}

async fn with_user(running: &Connected, permissions: &[&str]) {
    running.create("t", 1).await;
    running.append("t", 0, &["first"]).await;
    running.enforce().await;
    running.create_user("u", &[]).await;
    running.allow("u", permissions).await;
}

#[tokio::test]
async fn a_rule_that_is_removed_stops_open_streams_on_every_broker() {
    let cluster = start_three().await;
    with_user(&cluster[0], &["read topic:t", "write topic:t", "read group:g", "describe topic:t"]).await;
    let mut all = futures::future::join_all(cluster.iter().map(Streams::open)).await;
    cluster[1].disallow("u", &["read topic:t", "write topic:t"]).await;
    for streams in &mut all {
        // No record has come, so the readers were woken by the change itself.
        assert_eq!(next(&mut streams.read).await, Err("FORBIDDEN".to_owned()));
        let fetched = next(&mut streams.fetch).await.expect("the stream stays").fetched.expect("it is set");
        assert_eq!(fetched.error.expect("it is refused").reason(), v1::ErrorReason::Forbidden);
        assert_eq!(streams.consume_ends().await, "FORBIDDEN");
        let request = Some(to_partition("t", 0, &["second"]));
        streams
            .requests
            .send(v1::ProduceStreamRequest { correlation_id: 1, request })
            .await
            .expect("it is open");
        let refused =
            next(&mut streams.produce).await.expect("the stream stays").error.expect("it is refused");
        assert_eq!(
            (refused.reason(), &*refused.metadata["permission"]),
            (v1::ErrorReason::Forbidden, "write topic:t")
        );
    }
    drop(all);
    futures::future::join_all(cluster.into_iter().map(Connected::stop)).await;
}

#[tokio::test]
async fn idle_streams_end_with_their_user() {
    let running = start().await;
    with_user(&running, &["all topic:t", "read group:g"]).await;
    let mut streams = Streams::open(&running).await;
    running.change_access(Change::DeleteUser("u".to_owned())).await;
    assert_eq!(next(&mut streams.read).await, Err("SESSION_EXPIRED".to_owned()));
    // The reader of the partition may notice a moment before the stream does.
    let mut ended = next(&mut streams.fetch).await;
    if let Ok(v1::FetchStreamResponse { fetched: Some(fetched) }) = &ended {
        assert_eq!(item_reason(fetched.error.as_ref()), v1::ErrorReason::SessionExpired);
        ended = next(&mut streams.fetch).await;
    }
    assert_eq!(ended, Err("SESSION_EXPIRED".to_owned()));
    assert_eq!(next(&mut streams.produce).await, Err("SESSION_EXPIRED".to_owned()));
    assert_eq!(streams.consume_ends().await, "SESSION_EXPIRED");
    drop(streams);
    running.stop().await;
}

#[tokio::test]
async fn a_hidden_topic_is_answered_for_like_one_that_does_not_exist() {
    let running = start().await;
    let hidden_id = running.create("hidden", 1).await.topic_id;
    with_user(&running, &["all topic:t", "all group:g"]).await;
    for (topic, topic_id) in [("hidden", hidden_id), ("absent", vec![1; 16].into())] {
        let unknown = Err("UNKNOWN_TOPIC".to_owned());
        let named = [
            (topic, 0, Default::default()),
            (topic, 9, Default::default()),
            (topic, 0, vec![2; 16].into()),
            ("", 0, topic_id.clone()),
        ];
        for (topic, partition, topic_id) in named {
            let request = v1::ProduceRequest { topic_id, ..to_partition(topic, partition, &["a"]) };
            assert_eq!(running.ask::<()>("u", "ProducerService/Produce", request).await, unknown);
        }
        let delete = v1::DeleteTopicRequest { topic_id: topic_id.clone(), ..Default::default() };
        assert_eq!(running.ask::<()>("u", "AdminService/DeleteTopic", delete).await, unknown);
        let topic_partition = Some(v1::TopicPartition { topic_id, ..partition_of("t", 0) });
        let offsets = vec![v1::CommittedOffset { topic_partition, ..Default::default() }];
        let commit = v1::CommitOffsetsRequest { group: "g".into(), offsets, ..Default::default() };
        assert_eq!(
            running.ask::<()>("u", "GroupService/CommitOffsets", commit).await,
            unknown,
            "the id counts, not the name"
        );
        let fetched: v1::FetchStreamResponse =
            running.ask("u", "ConsumerService/FetchStream", fetch_start(topic)).await.expect("an item");
        assert_eq!(
            fetched.fetched.expect("it is set").topic_partition,
            Some(partition_of(topic, 0)),
            "no id is told"
        );
    }
    for pattern in ["hid.*", "abs.*", ".*"] {
        assert_eq!(
            running.ask::<()>("u", "GroupService/Consume", subscribe(&[], pattern)).await,
            Err("FORBIDDEN".to_owned())
        );
    }
    running.stop().await;
}

#[tokio::test]
async fn lists_and_groups_show_nothing_that_is_hidden() {
    let running = start().await;
    running.create("hidden", 1).await;
    with_user(&running, &["read topic:t", "describe group:g"]).await;
    for group in ["a-hidden", "b-hidden", "g", "z-hidden"] {
        let at_start = |topic| v1::PartitionOffsetSpec {
            topic_partition: Some(partition_of(topic, 0)),
            spec: Some(at_anchor(v1::Anchor::Earliest)),
        };
        let seek = v1::SeekGroupRequest {
            group: group.into(),
            partitions: vec![at_start("t"), at_start("hidden")],
            validate_only: false,
        };
        running.ask::<()>("admin", "GroupService/SeekGroup", seek).await.expect("it is allowed");
    }
    let topics: v1::ListTopicsResponse =
        running.ask("u", "AdminService/ListTopics", ()).await.expect("a list");
    let partitions: v1::ListPartitionsResponse =
        running.ask("u", "ClusterService/ListPartitions", ()).await.expect("a list");
    let both = v1::DescribeClusterRequest { topics: vec!["t".into(), "hidden".into()], omit_replicas: false };
    let cluster: v1::DescribeClusterResponse =
        running.ask("u", "ClusterService/DescribeCluster", both).await.expect("a list");
    let one = v1::ListGroupsRequest { page_size: 1, ..Default::default() };
    let groups: v1::ListGroupsResponse =
        running.ask("u", "GroupService/ListGroups", one).await.expect("a list");
    let g = || v1::DescribeGroupRequest { group: "g".into() };
    let group: v1::DescribeGroupResponse =
        running.ask("u", "GroupService/DescribeGroup", g()).await.expect("a group");
    let offsets: v1::FetchOffsetsResponse =
        running.ask("u", "GroupService/FetchOffsets", g()).await.expect("offsets");
    let history: v1::ListGroupHistoryResponse =
        running.ask("u", "GroupService/ListGroupHistory", g()).await.expect("changes");
    let counts =
        [topics.topics.len(), partitions.partitions.len(), cluster.topics.len(), groups.groups.len()];
    assert_eq!(
        (counts, [group.partitions.len(), offsets.offsets.len(), history.changes.len()]),
        ([1; 4], [1; 3])
    );
    let shown = format!("{topics:?} {partitions:?} {cluster:?} {groups:?} {group:?} {offsets:?} {history:?}");
    assert!(!shown.contains("hidden"), "{shown}");
    running.stop().await;
}

/// Only lower bounds are asserted, which no load on the machine can break.
#[tokio::test]
async fn a_user_over_its_quota_is_slowed_down_and_never_refused() {
    let running = start().await;
    with_user(&running, &["all topic:t"]).await;
    let set = async |quota| {
        running.change_access(Change::SetQuota(SetQuota { user: "u".to_owned(), quota: Some(quota) })).await;
    };
    let at_least_half_a_second =
        |began: Instant, what| assert!(began.elapsed() >= Duration::from_millis(500), "{what}");
    let large = to_partition("t", 0, &["x".repeat(150_000).as_str()]);

    set(Quota { bytes_in_per_second: 100_000, bytes_out_per_second: 100_000, ..Quota::default() }).await;
    let began = Instant::now();
    for request in [large.clone(), to_partition("t", 0, &["small"])] {
        running.ask::<()>("u", "ProducerService/Produce", request).await.expect("it is not refused");
    }
    at_least_half_a_second(began, "Produce");
    let (began, request) =
        (Instant::now(), v1::ProduceStreamRequest { correlation_id: 1, request: Some(large) });
    let opened =
        running.open("u", "ProducerService/ProduceStream", stream::iter([request.clone(), request])).await;
    let responses: Vec<Result<v1::ProduceStreamResponse, _>> = opened.expect("it is allowed").collect().await;
    assert!(matches!(&responses[..], [Ok(one), Ok(other)] if one.error.is_none() && other.error.is_none()));
    at_least_half_a_second(began, "ProduceStream");

    let began = Instant::now();
    for offset in [1, 2] {
        let fetch = v1::FetchRequest {
            partitions: vec![from("t", 0, at_offset(offset))],
            max_bytes: 1,
            ..Default::default()
        };
        running.ask::<()>("u", "ConsumerService/Fetch", fetch).await.expect("it is not refused");
    }
    at_least_half_a_second(began, "Fetch");

    for quota in [
        Quota { requests_per_second: 4, ..Quota::default() },
        Quota { connections_per_second: 4, ..Quota::default() },
    ] {
        set(quota).await;
        let began = Instant::now();
        for _ in 0..8 {
            let mut client = AccessServiceClient::new(connect(&running.url).await);
            client.describe_session(of("u", v1::DescribeSessionRequest {})).await.expect("it is not refused");
        }
        at_least_half_a_second(began, "requests and connections");
    }
    running.stop().await;
}

#[tokio::test]
async fn records_that_the_broker_compresses_or_refuses_count_as_they_were_sent() {
    let running = start().await;
    with_user(&running, &["all topic:t"]).await;
    let quota = Some(Quota { bytes_in_per_second: 1, ..Quota::default() });
    let large = "x".repeat(100_000);
    for (user, partition) in [("compressed", 0), ("refused", 7)] {
        running.create_user(user, &[]).await;
        running.allow(user, &["all topic:t"]).await;
        running.change_access(Change::SetQuota(SetQuota { user: user.to_owned(), quota })).await;
        let compression = v1::Compression::Zstd.into();
        let request = v1::ProduceRequest { compression, ..to_partition("t", partition, &[&large]) };
        let outcome = running.ask::<()>(user, "ProducerService/Produce", request).await;
        assert_eq!(outcome.is_ok(), partition == 0, "{outcome:?}");
        let (stranger, credentials) = (running.anonymous(), Credentials::from_password(user, PASSWORD));
        let session = stranger.authority().log_in(stranger.session(), credentials).await;
        let pause = running.broker.with_session(session).quota_pause(Meter::BytesIn);
        assert!((90_000..100_100).contains(&pause.as_secs()), "{user}: {pause:?}");
    }
    running.stop().await;
}

#[tokio::test]
async fn a_stream_of_records_waits_for_its_quota() {
    let running = start().await;
    with_user(&running, &["all topic:t"]).await;
    let quota = Some(Quota { bytes_out_per_second: 1, ..Quota::default() });
    running.change_access(Change::SetQuota(SetQuota { user: "u".to_owned(), quota })).await;
    let append = || {
        running.ask::<()>("u", "ProducerService/Produce", to_partition("t", 0, &["x".repeat(1_000).as_str()]))
    };
    append().await.expect("it is allowed");
    let mut fetch: Streaming<v1::FetchStreamResponse> =
        open(&running, "ConsumerService/FetchStream", fetch_start("t")).await;
    next(&mut fetch).await.expect("the first response is not held back");
    append().await.expect("it is allowed");
    let request = tokio_stream::once(v1::ReadRequest { topic: "t".into(), ..Default::default() });
    let mut read: Streaming<v1::ReadResponse> =
        running.open("u", "ConsumerService/Read", request).await.expect("it is allowed");
    tokio::select! {
        response = fetch.message() => panic!("{response:?}"),
        response = read.message() => panic!("{response:?}"),
        () = tokio::time::sleep(Duration::from_millis(300)) => {}
    }
    running.change_access(Change::SetQuota(SetQuota { user: "u".to_owned(), quota: None })).await;
    next(&mut fetch).await.and(next(&mut read).await).expect("both go on");
    drop((fetch, read));
    running.stop().await;
}

#[tokio::test]
async fn strangers_who_take_all_connections_keep_no_user_out_and_throw_none_out() {
    // A new connection waits only briefly for the place of a stranger, so no other thread must be needed to free it.
    let limits = mq_port::Limits { connections_max_count: 4, threads_count: 0, ..Default::default() };
    let running = start_with(limits).await;
    with_user(&running, &["read topic:t"]).await;
    let mut fetch: Streaming<v1::FetchStreamResponse> =
        open(&running, "ConsumerService/FetchStream", fetch_start("t")).await;
    next(&mut fetch).await.expect("a record");
    let mut strangers = Vec::new();
    for _ in 0..20 {
        strangers
            .push(TcpStream::connect(running.url.trim_start_matches("http://")).await.expect("it listens"));
    }
    let mut client = AccessServiceClient::new(connect(&running.url).await);
    let session = client.describe_session(of("u", v1::DescribeSessionRequest {})).await.expect("it gets in");
    assert_eq!(session.into_inner().user, "u");
    assert_eq!(within(strangers[0].read(&mut [0])).await.ok(), Some(0), "the oldest stranger has gone");
    running
        .ask::<()>("admin", "ProducerService/Produce", to_partition("t", 0, &["second"]))
        .await
        .expect("it may");
    next(&mut fetch).await.expect("the stream is still open");
    drop((fetch, client, strangers));
    running.stop().await;
}

#[tokio::test]
async fn public_health_checks_open_nothing_else() {
    let running =
        crate::running::start_as(mq_grpc::Grpc { public_health_checks: true, ..Default::default() }).await;
    running.enforce().await;
    assert_eq!(running.ask("", "/grpc.health.v1.Health/Check", ()).await, Ok(()));
    for call in ["/grpc.health.v1.Health/Watch", "ClusterService/CheckHealth"] {
        assert_eq!(running.ask::<()>("", call, ()).await, Err("UNAUTHENTICATED".to_owned()));
    }
    running.stop().await;
}

#[tokio::test]
async fn no_user_can_act_as_the_member_of_another() {
    let running = start().await;
    running.create("t", 1).await;
    running.enforce().await;
    running.create_user("ada", &["reader"]).await;
    running.create_user("eve", &["reader"]).await;
    let join = async |user, member: &str, leave: Option<v1::Leave>| {
        let subscribe = v1::Subscribe {
            member_id: member.into(),
            instance_id: "i".into(),
            ..crate::consume::subscribe()
        };
        let actions = [Some(Action::Subscribe(subscribe)), leave.map(Action::Leave)].into_iter().flatten();
        let requests = stream::iter(actions.map(|action| v1::ConsumeRequest { action: Some(action) }));
        let opened = running.open(user, "GroupService/Consume", requests.chain(stream::pending())).await;
        let mut responses: Streaming<v1::ConsumeResponse> = opened.expect("it is allowed");
        next(&mut responses).await?;

        // The stream ends when the member has left.
        while leave.is_some() && next(&mut responses).await.is_ok() {}
        Ok::<(), String>(())
    };
    let away = Some(v1::Leave { coming_back: true });
    assert_eq!(join("ada", "m", None).await, Ok(()));
    assert_eq!(join("eve", "m", None).await.unwrap_err(), "FENCED_EPOCH");
    assert_eq!(join("eve", "m", away).await.unwrap_err(), "FENCED_EPOCH");
    assert_eq!(join("ada", "m", away).await, Ok(()));
    assert_eq!(join("eve", "n", None).await.unwrap_err(), "INSTANCE_IN_USE");
    assert_eq!(join("ada", "n", None).await, Ok(()));
    running.stop().await;
}

#[tokio::test]
async fn commits_on_a_stream_count_as_requests() {
    let running = start().await;
    with_user(&running, &["read topic:t", "read group:g"]).await;
    let quota = Some(Quota { requests_per_second: 8, ..Quota::default() });
    running.change_access(Change::SetQuota(SetQuota { user: "u".to_owned(), quota })).await;
    let commit = v1::ConsumeRequest { action: Some(Action::Commit(Default::default())) };
    let requests = stream::iter([subscribe(&["t"], "")].into_iter().chain(vec![commit; 16]));
    let (began, mut answered) = (Instant::now(), 0);
    let opened = running.open("u", "GroupService/Consume", requests.chain(stream::pending())).await;
    let mut responses: Streaming<v1::ConsumeResponse> = opened.expect("it is allowed");
    while answered < 16 {
        let event = next(&mut responses).await.expect("it is not refused").event;
        answered += usize::from(matches!(event, Some(Event::Committed(_))));
    }
    assert!(began.elapsed() >= Duration::from_millis(500));
    drop(responses);
    running.stop().await;
}

#[tokio::test]
async fn a_member_whose_rule_is_removed_leaves_its_group_even_if_it_never_waits_for_a_response() {
    let running = start().await;
    with_user(&running, &["read topic:t", "read group:g"]).await;
    let session_timeout_ms = 600_000;
    let on_stream = v1::Subscribe {
        group: "g".into(),
        topics: vec!["t".into()],
        session_timeout_ms,
        ..Default::default()
    };
    let action = Some(Action::Subscribe(on_stream));
    let mut stream: Streaming<v1::ConsumeResponse> =
        open(&running, "GroupService/Consume", v1::ConsumeRequest { action }).await;
    next(&mut stream).await.expect("it joins");

    running.disallow("u", &["read topic:t"]).await;
    let is_empty =
        async || running.local().groups().describe("g").await.expect("it exists").group.members.is_empty();
    eventually(async || require(is_empty().await, "the member is still in its group")).await;
    drop(stream);
    running.stop().await;
}
