//! Large messages on topics that no RocketMQ client has created.

use super::Both;
use super::client::{commit_half, messages};
use crate::client::{Client, named};
use mq_broker::ResolvedPartition;
use mq_rocketmq::wire::{Code, SystemProperties};
use mq_types::batch::Record;
use mq_types::{ErrorReason, Offset};

const LIMIT: &str = "max.message.bytes";

async fn create(both: &Both, topic: &str, limit: Option<&str>) {
    let configs = limit.map(|limit| (LIMIT.to_owned(), limit.to_owned())).into_iter().collect();
    both.server.local().publishing().open_topic(topic, Some(1), configs).await.expect("it is valid");
}

fn has_limit(both: &Both, topic: &str) -> bool {
    both.server.local().topic(topic).expect("it exists").configs.contains_key(LIMIT)
}

#[tokio::test]
async fn a_topic_without_a_limit_takes_the_largest_message_of_each_kind() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    let largest = "x".repeat(4 << 20);
    for (topic, properties) in [("half", "TRAN_MSG=true,PGROUP=p"), ("delayed", "DELAY=9"), ("plain", "")] {
        create(&both, topic, None).await;
        topic.clone_into(&mut client.topic);
        client.ok(client.send("small", properties)).await;
        client.ok(client.send(&largest, properties)).await;
        assert!(!has_limit(&both, topic));
    }

    let failed = messages(&client.ok(client.pull(1)).await).remove(0);
    for (topic, level) in [("retry.g", 9), ("dlq.g", -1)] {
        create(&both, topic, None).await;
        client.ok(client.send_back(&failed, level)).await;
    }
}

#[tokio::test]
async fn only_an_explicit_limit_refuses_a_large_message_on_either_port() {
    let both = Both::start().await;
    let mut classic = both.connect("a").await;
    let largest = "x".repeat(4 << 20);
    for (topic, limit) in [("limited", Some("1048588")), ("open", None)] {
        create(&both, topic, limit).await;
        let grpc = Client { topic: named(topic), ..both.grpc.clone() };
        let code = grpc.try_send(vec![grpc.message(&largest, SystemProperties::default())]).await;
        assert_eq!(code == Code::Ok, limit.is_none(), "{code:?}");

        topic.clone_into(&mut classic.topic);
        assert_eq!(classic.call(classic.send(&largest, "")).await.code, if limit.is_some() { 13 } else { 0 });
    }
}

#[tokio::test]
async fn a_large_half_message_reaches_its_topic_and_other_protocols_keep_the_default() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    client.topic = "planned".to_owned();
    create(&both, "planned", None).await;
    let mut incompressible = vec![0_u8; 1_100_000];
    rand::fill(incompressible.as_mut_slice());
    let mut half = client.prepare("", "p");
    half.body = incompressible.into();

    let stored = client.ok(half.clone()).await;
    client.ok(commit_half(&stored)).await;
    assert!(client.bodies_from(0).await == [half.body.clone()]);

    let other = both.server.local();
    let to = ResolvedPartition::of(&other.topic("planned").unwrap(), 0).unwrap();
    let record =
        Record { offset: Offset(0), timestamp_ms: 1, key: None, value: Some(half.body), headers: Vec::new() };
    let prepared = other.halves().prepare("planned", record.clone(), None).await;
    assert_eq!(prepared.unwrap_err().reason(), ErrorReason::BatchTooLarge);
    let published = other.publishing().store_in_order(&to, &[record]).await;
    assert_eq!(published.unwrap().expect("it is skipped").reason(), ErrorReason::BatchTooLarge);
}
