//! Topic configs that change in Kafka after the copy was created.

use mq_kafka_wire::ErrorCode;
use serde_json::{Value, json};

use super::{problems::wait_for_group, values};
use crate::{
    broker::broker_after,
    kafka::{Kafka, State, batch},
    program::{Mqctl, assert_fields, json_of},
};

async fn configs(mqctl: &Mqctl) -> Value {
    mqctl.json("topic list").await[0]["configs"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_reported_by_every_run_and_copied_on_request() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let first = vec![("retention.ms", "3600000"), ("compression.type", "zstd")];
    let kafka = Kafka::start(State { configs: first, ..State::default() }).await;
    mqctl.ok(&kafka.mirror("")).await;

    // One override is changed, one is added, and one is deleted.
    kafka.state().configs = vec![("retention.ms", "-1"), ("segment.ms", "60000")];
    kafka.state().default_configs = vec![("compression.type", "producer"), ("segment.bytes", "100000")];
    let differing = json!([
        "retention.ms=-1 in Kafka, 3600000 in mq",
        "segment.ms=60000 in Kafka, 604800000 in mq",
        "compression.type=producer in Kafka, zstd in mq"
    ]);
    for options in ["", "--verify", "--dry-run"] {
        assert_eq!(
            mqctl.json(&kafka.mirror(&format!("{options} --without retention"))).await["topics"][0]["configs_differing"],
            differing
        );
    }
    assert!(mqctl.says(&kafka.mirror("-q --without retention")).await.contains("retention.ms=-1 in Kafka"));
    mqctl.fails(1, &kafka.mirror("--verify --configs")).await;
    mqctl.ok(&kafka.mirror("--dry-run --configs")).await;
    assert_eq!(configs(&mqctl).await["retention.ms"], "3600000");

    mqctl.ok(&kafka.mirror("--configs")).await;
    let expected = json!({"retention.ms": "-1", "segment.ms": "60000", "compression.type": "producer"});
    assert_eq!(configs(&mqctl).await, expected);
    mqctl.ok(&kafka.mirror("--verify --configs")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_could_lose_records_is_only_reported_and_holds_up_no_other() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(State { configs: vec![("retention.ms", "-1")], ..State::default() }).await;
    mqctl.ok(&kafka.mirror("")).await;

    kafka.state().configs =
        vec![("retention.ms", "1"), ("cleanup.policy", "compact"), ("segment.ms", "60000")];
    kafka.state().batches = vec![batch(0, "a")];
    let said = mqctl.fails(1, &kafka.mirror("--configs")).await;
    assert!(said.contains("retention.ms=1 in Kafka, -1 in mq; cleanup.policy=compact in Kafka"), "{said}");
    assert_eq!(configs(&mqctl).await, json!({"retention.ms": "-1", "segment.ms": "60000"}));
    assert_eq!(values(&mqctl, "t").await, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_mq_spells_differently_or_does_not_support_is_no_difference() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let configs = vec![
        ("segment.bytes", "100"),
        ("retention.ms", "-5"),
        ("compression.type", "uncompressed"),
        ("cleanup.policy", "delete, compact"),
        ("min.cleanable.dirty.ratio", "1.0"),
        ("retention.bytes", "1"),
        ("confluent.tier.enable", "true"),
    ];
    let kafka = Kafka::start(State { configs, ..State::default() }).await;
    let mut expected = mqctl.json(&kafka.mirror("")).await["topics"][0].clone();
    expected["created"] = json!(false);
    assert_eq!(mqctl.json(&kafka.mirror("--configs")).await["topics"][0], expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_configs_of_a_foreign_topic_are_not_altered() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1", "produce t foreign"]).await;
    let kafka = Kafka::start(State { configs: vec![("retention.ms", "-1")], ..State::default() }).await;
    assert!(mqctl.fails(1, &kafka.mirror("--configs")).await.contains("somebody else has written"));
    assert_eq!(configs(&mqctl).await, json!({}));
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_configs_prevent_only_the_creation_of_a_topic() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let configs_error = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    let kafka = Kafka::start(State { batches: vec![batch(0, "a")], configs_error, ..State::default() }).await;
    assert!(mqctl.fails(1, &kafka.mirror("")).await.contains("DescribeConfigs"));
    assert_eq!(mqctl.json("topic list").await, json!([]));

    mqctl.ok("topic create t -p 1").await;
    assert!(mqctl.fails(1, &kafka.mirror("")).await.contains("mq may delete records that Kafka keeps"));
    assert!(
        mqctl.says(&kafka.mirror("-q --without retention")).await.contains("could not compare the configs")
    );
    assert_eq!(values(&mqctl, "t").await, "a");
    mqctl.fails(1, &kafka.mirror("--configs --without retention")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_follows_notices_a_change() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
    let kafka = Kafka::start(State { groups: vec![("g", 0)], ..State::default() }).await;
    let mut following = mqctl.start(&kafka.mirror("--follow --configs -o json"));
    wait_for_group(&mqctl, "g").await;

    kafka.state().configs = vec![("retention.ms", "-1"), ("delete.retention.ms", "0")];
    following.said_until("t: configs differ: delete.retention.ms=0 in Kafka").await;
    assert_eq!(configs(&mqctl).await, json!({"retention.ms": "-1"}));
    following.interrupt();
    let report = json_of(&following.finish().await);
    assert_fields(&report["topics"][0], &json!({"configs_updated": ["retention.ms=-1"]}));
}
