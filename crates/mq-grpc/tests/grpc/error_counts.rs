//! `mq_errors_total`: each refusal is counted exactly once, whether the front end or the broker has made it.

use crate::running::{
    Connected, assert_refused, at_offset, call, from, partition_of, reason, start_with, to_partition, within,
};
use futures::future::BoxFuture;
use mq_port::Limits;
use mq_proto::v1;
use mq_proto::v1::fetch_stream_request::Action;
use std::collections::BTreeMap;
use tonic::transport::Channel;
use tonic::{Code, Status};

const TOPIC: i32 = v1::ConfigScope::Topic as i32;

/// A call that is still to be made.
struct Case {
    name: String,
    run: Box<dyn FnOnce(Channel) -> BoxFuture<'static, Result<(), Status>>>,
}

#[track_caller]
fn case(method: &str, message: impl prost::Message + 'static) -> Case {
    let (name, path) =
        (format!("{method} at {}", std::panic::Location::caller()), format!("/mq.v1.{method}"));
    Case { name, run: Box::new(|channel| Box::pin(call(channel, path, message))) }
}

/// A case whose request has these fields and no others.
macro_rules! case {
    ($method:literal, $request:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        #[allow(clippy::needless_update, reason = "some requests have no other fields")]
        let request = v1::$request { $($field: $value,)* ..Default::default() };
        case($method, request)
    }};
}

fn offset_of(topic: &str, offset: i64) -> Vec<v1::PartitionOffsetSpec> {
    vec![v1::PartitionOffsetSpec {
        topic_partition: Some(partition_of(topic, 0)),
        spec: Some(at_offset(offset)),
    }]
}

/// A broker with small limits, and one record in "orders".
async fn prepared() -> Connected {
    let running = start_with(Limits {
        request_bytes_max: 1_000,
        request_partitions_max_count: 20,
        followed_partitions_max_count: 0,
        ..Limits::default()
    })
    .await;
    running.create("orders", 1).await;
    running.append("orders", 0, &["a"]).await;
    assert_eq!(running.errors(), BTreeMap::new(), "calls that succeed are not counted");
    running
}

/// Makes a call, which must add one to the count of this reason and nothing to the others.
async fn counted_once(running: &Connected, expected: &str, case: Case) -> Result<(), Status> {
    let mut counts = running.errors();
    *counts.entry(expected.to_owned()).or_default() += 1;
    let outcome = within((case.run)(running.channel())).await;
    assert_eq!(running.errors(), counts, "{}: {outcome:?}", case.name);
    outcome
}

async fn assert_refused_and_counted(
    running: &Connected,
    expected: &str,
    cases: impl IntoIterator<Item = Case>,
) {
    for case in cases {
        let name = case.name.clone();
        let refused = counted_once(running, expected, case).await.expect_err(&name);
        assert_eq!(reason(&refused), expected, "{name}");
    }
}

#[tokio::test]
async fn an_invalid_request_is_counted_once() {
    let running = prepared().await;
    let short_id = || vec![7].into();
    let in_debt = Action::Start(v1::FetchStart { credit_bytes: -1, ..Default::default() });
    let cases = [
        case!("AdminService/CreateTopic", CreateTopicRequest { partition_count: -1 }),
        case!("AdminService/CreateTopic", CreateTopicRequest { replication_factor: -1 }),
        case!("AdminService/CreateTopic", CreateTopicRequest { topic: "a/b".into() }),
        case!("AdminService/ListTopics", ListTopicsRequest { page_size: -1 }),
        case!("AdminService/ListTopics", ListTopicsRequest { name_pattern: "(".into() }),
        case!("AdminService/ListTopics", ListTopicsRequest { name_pattern: "a".repeat(1_025) }),
        case("AdminService/AddPartitions", ()),
        case!(
            "AdminService/AddPartitions",
            AddPartitionsRequest { partition_count: 2, topic_id: short_id() }
        ),
        case!("AdminService/DeleteTopic", DeleteTopicRequest { topic_id: short_id() }),
        case("AdminService/RestoreTopic", ()),
        case!("AdminService/RestoreTopic", RestoreTopicRequest { topic_id: short_id() }),
        case("AdminService/DeleteRecords", ()),
        case!("AdminService/DeleteRecords", DeleteRecordsRequest { partitions: vec![Default::default()] }),
        case("AdminService/DescribeConfigs", ()),
        case!(
            "AdminService/DescribeConfigs",
            DescribeConfigsRequest { scope: TOPIC, name: "orders".into(), keys: vec!["nope".into()] }
        ),
        case("AdminService/AlterConfigs", ()),
        case!("ClusterService/DescribeCluster", DescribeClusterRequest { topics: vec!["a".into(); 21] }),
        case("ClusterService/Explain", ()),
        case("ClusterService/MovePartition", ()),
        case("ClusterService/TransferLeader", ()),
        case("ClusterService/RecoverPartition", ()),
        case!("ClusterService/RaiseLevel", RaiseLevelRequest { level: -1 }),
        case!("ClusterService/RemoveBroker", RemoveBrokerRequest { broker_id: 1 }),
        case!("ClusterService/ListPartitions", ListPartitionsRequest { page_token: "nope".into() }),
        case!("ConsumerService/Read", ReadRequest { isolation_level: 9 }),
        case!("ConsumerService/Read", ReadRequest { stop: Some(at_offset(-1)) }),
        case!("ConsumerService/Read", ReadRequest { partitions: vec![0; 21] }),
        case("ConsumerService/Fetch", ()),
        case("ConsumerService/FetchStream", ()),
        case!("ConsumerService/FetchStream", FetchStreamRequest { action: Some(in_debt) }),
        case("ConsumerService/ListOffsets", ()),
        case!("ConsumerService/ListOffsets", ListOffsetsRequest { partitions: vec![Default::default()] }),
        case("ProducerService/Produce", ()),
        // These cannot be decoded: their first field has another type than the request's.
        case("AdminService/DescribeTopic", 1_u64),
        case("ConsumerService/FetchStream", 1_u64),
        case("ProducerService/ProduceStream", 1_f32),
    ];
    assert_refused_and_counted(&running, "INVALID_REQUEST", cases).await;
    running.stop().await;
}

#[tokio::test]
async fn a_call_that_is_not_built_is_counted_once() {
    let running = prepared().await;
    let cases = [
        case("AdminService/Newer", ()),
        case!(
            "AdminService/DescribeConfigs",
            DescribeConfigsRequest { scope: v1::ConfigScope::Group.into() }
        ),
        case!("ProducerService/InitProducer", InitProducerRequest { transactional_id: "t".into() }),
    ];
    assert_refused_and_counted(&running, "UNIMPLEMENTED", cases).await;
    running.stop().await;
}

#[tokio::test]
async fn a_call_for_an_unknown_topic_is_counted_once() {
    let running = prepared().await;
    let cases = [
        case!("AdminService/DescribeTopic", DescribeTopicRequest { topic: "nope".into() }),
        case!(
            "AdminService/AddPartitions",
            AddPartitionsRequest { topic: "nope".into(), partition_count: 2 }
        ),
        case!("AdminService/DeleteTopic", DeleteTopicRequest { topic: "nope".into() }),
        case!("AdminService/DescribeConfigs", DescribeConfigsRequest { scope: TOPIC, name: "nope".into() }),
        case!(
            "AdminService/AlterConfigs",
            AlterConfigsRequest { scope: TOPIC, name: "nope".into(), unset: vec!["retention.ms".into()] }
        ),
        case!("ConsumerService/Read", ReadRequest { topic: "nope".into() }),
        case("ProducerService/Produce", to_partition("nope", 0, &["a"])),
    ];
    assert_refused_and_counted(&running, "UNKNOWN_TOPIC", cases).await;
    running.stop().await;
}

#[tokio::test]
async fn a_call_that_does_not_fit_its_topic_is_counted_once() {
    let running = prepared().await;
    let orders = || "orders".to_owned();
    let good = || to_partition("orders", 0, &["a"]);
    let produce = |request: v1::ProduceRequest| case("ProducerService/Produce", request);
    let cases = [
        ("TOPIC_EXISTS", case!("AdminService/CreateTopic", CreateTopicRequest { topic: orders() })),
        (
            "UNKNOWN_PARTITION",
            case!("ConsumerService/Read", ReadRequest { topic: orders(), partitions: vec![0, 9] }),
        ),
        (
            "OFFSET_OUT_OF_RANGE",
            case!("ConsumerService/Read", ReadRequest { topic: orders(), start: Some(at_offset(9)) }),
        ),
        ("UNKNOWN_PARTITION", produce(to_partition("orders", 9, &["a"]))),
        ("TOPIC_ID_MISMATCH", produce(v1::ProduceRequest { topic_id: vec![7; 16].into(), ..good() })),
        ("UNEXPECTED_NEXT_OFFSET", produce(v1::ProduceRequest { expected_next_offset: Some(9), ..good() })),
        ("CORRUPT_BATCH", produce(v1::ProduceRequest { records: vec![], kafka_batch: "x".into(), ..good() })),
    ];
    for (expected, case) in cases {
        assert_refused_and_counted(&running, expected, [case]).await;
    }
    running.stop().await;
}

#[tokio::test]
async fn a_call_beyond_a_limit_is_counted_once() {
    let running = prepared().await;
    let large = to_partition("orders", 0, &[&"x".repeat(70_000)]);
    let too_large = [
        case("ProducerService/Produce", large.clone()),
        case!("ProducerService/ProduceStream", ProduceStreamRequest { request: Some(large) }),
    ];
    assert_refused_and_counted(&running, "BATCH_TOO_LARGE", too_large).await;
    running.create("wide", 17).await;
    let all = || (0..17).map(|partition| from("wide", partition, at_offset(0))).collect();
    let start = Action::Start(v1::FetchStart { partitions: all(), ..Default::default() });
    let too_wide = [
        case!("ConsumerService/Read", ReadRequest { topic: "wide".into() }),
        case!("ConsumerService/Fetch", FetchRequest { partitions: all() }),
        case!("ConsumerService/FetchStream", FetchStreamRequest { action: Some(start) }),
    ];
    assert_refused_and_counted(&running, "OVERLOADED", too_wide).await;
    running.stop().await;
}

#[tokio::test]
async fn a_refused_item_of_a_call_that_succeeds_is_counted_once() {
    let running = prepared().await;
    let unknown = Some(to_partition("nope", 0, &["a"]));
    let mut cases = vec![
        ("INVALID_REQUEST", case("ProducerService/ProduceStream", ())),
        ("UNKNOWN_TOPIC", case!("ProducerService/ProduceStream", ProduceStreamRequest { request: unknown })),
    ];
    for (expected, topic) in [("UNKNOWN_TOPIC", "nope"), ("OFFSET_OUT_OF_RANGE", "orders")] {
        let items = [
            case!("AdminService/DeleteRecords", DeleteRecordsRequest { partitions: offset_of(topic, 9) }),
            case!("ConsumerService/ListOffsets", ListOffsetsRequest { partitions: offset_of(topic, 9) }),
            case!("ConsumerService/Fetch", FetchRequest { partitions: vec![from(topic, 0, at_offset(9))] }),
        ];
        cases.extend(items.map(|case| (expected, case)));
    }
    for (expected, case) in cases {
        counted_once(&running, expected, case).await.expect("only the item has failed");
    }
    running.stop().await;
}

#[tokio::test]
async fn a_message_above_the_4_mib_of_the_grpc_library_is_counted_once_and_has_a_reason() {
    let running = start_with(Limits::default()).await;
    for method in ["GroupService/DescribeGroup", "ConsumerService/FetchStream"] {
        let outcome = counted_once(&running, "INVALID_REQUEST", case(method, "x".repeat(4 << 20))).await;
        let refused = outcome.expect_err("it is too large");
        assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
        assert!(refused.message().contains("4194304"), "it says the limit: {refused}");
    }
    running.stop().await;
}
