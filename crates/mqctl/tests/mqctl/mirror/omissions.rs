//! A run does not succeed if mq would delete or skip records because of something that it has not copied.

use std::time::Duration;

use mq_kafka_wire::ErrorCode;
use mq_testkit::within;
use serde_json::json;

use super::{groups, values};
use crate::{
    broker::broker_after,
    kafka::{Kafka, State, batch},
    program::json_of,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_retention_is_copied_without_being_asked_for() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let keys = ["retention.ms", "delete.retention.ms", "min.compaction.lag.ms"];
    let kafka =
        Kafka::start(State { configs: keys.map(|key| (key, "60000")).into(), ..State::default() }).await;
    mqctl.ok(&kafka.mirror("")).await;

    for key in keys {
        kafka.state().configs = vec![(key, "90000")];
        assert!(
            mqctl.fails(1, &kafka.mirror("--verify")).await.contains("would delete records that Kafka keeps")
        );
        mqctl.ok(&kafka.mirror("--dry-run")).await;
        assert_eq!(mqctl.json("topic list").await[0]["configs"][key], "60000");

        assert_eq!(
            mqctl.json(&kafka.mirror("")).await["topics"][0]["configs_updated"],
            json!([format!("{key}=90000")])
        );
        mqctl.ok(&kafka.mirror("--verify")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cleanup_policy_that_cannot_be_copied_safely_fails_the_run() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(State { configs: vec![("cleanup.policy", "delete")], ..State::default() }).await;
    mqctl.ok(&kafka.mirror("")).await;

    kafka.state().configs = vec![("cleanup.policy", "compact")];
    assert!(mqctl.fails(1, &kafka.mirror("")).await.contains("--without retention"));
    mqctl.ok(&kafka.mirror("--without retention")).await;
    assert_eq!(mqctl.json("topic list").await[0]["configs"]["cleanup.policy"], "delete");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_of_a_share_group_fails_the_run() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let state = State { batches: vec![batch(0, "abc")], groups: vec![("shared", 1)], ..State::default() };
    let kafka = Kafka::start(state).await;
    let said = mqctl.fails(1, &kafka.mirror("")).await;
    assert!(said.contains("backlog of up to 2 records from offset 1"), "{said}");
    assert_eq!(values(&mqctl, "t").await, "abc");
    assert!(mqctl.says(&kafka.mirror("--dry-run -q")).await.contains("backlog"));
    mqctl.ok(&kafka.mirror("--without share-groups")).await;

    kafka.state().groups = vec![("shared", 3)];
    mqctl.ok(&kafka.mirror("")).await;

    kafka.state().group_errors = vec![("shared", ErrorCode::UNSUPPORTED_VERSION, ErrorCode::NONE)];
    assert!(mqctl.fails(1, &kafka.mirror("")).await.contains("may have a backlog"));
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_metadata_that_does_not_fit_fails_the_run() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let noting = (0..25).map(|number| (&*format!("noting-{number}").leak(), 1)).collect();
    let kafka =
        Kafka::start(State { batches: vec![batch(0, "abc")], groups: noting, ..State::default() }).await;
    assert!(mqctl.fails(1, &kafka.mirror("")).await.contains("--without commit-metadata"));
    mqctl.ok(&kafka.mirror("--without commit-metadata")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a minute: cargo xtask ci"]
async fn a_coordinator_that_stays_down_affects_only_its_own_groups() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(State {
        batches: vec![batch(0, "abc")],
        groups: vec![("a", 1), ("b", 2), ("c", 3)],
        group_errors: vec![("b", ErrorCode::COORDINATOR_NOT_AVAILABLE, ErrorCode::NONE)],
        ..State::default()
    })
    .await;
    let running = mqctl.start(&kafka.mirror("-o json"));
    // The mirror retries for a minute, and each wait has a limit of its own.
    within(async {
        while kafka.state().seen.requests.len() < 150 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    let ran = running.finish().await;
    assert_eq!(ran.status.code(), Some(1));
    assert_eq!(groups(&json_of(&ran)), ["a 1 set", "c 3 set"]);
}
