//! What the mirror reports when Kafka loses records, deletes a topic or is unreachable.

use mq_testkit::within;
use mq_types::{Offset, Term};

use super::{groups, source, values};
use crate::{
    broker::broker_after,
    kafka::{Kafka, State, batch},
    program::{Mqctl, json_of, text},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_cannot_be_continued_says_why() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(State { topic_id: 1, batches: vec![batch(0, "abc")], ..State::default() }).await;
    let mirror = kafka.mirror("");
    mqctl.ok(&mirror).await;
    assert!(mqctl.fails(1, &kafka.mirror("typo")).await.contains("no topic \"typo\""));
    assert!(mqctl.fails(2, "mirror --from kafkas://host:9093").await.contains("TLS"));

    kafka.state().topic_id = 2;
    assert!(mqctl.fails(1, &mirror).await.contains("created again"));
    kafka.state().topic_id = 1;
    kafka.state().batches = vec![batch(0, "a")];
    assert!(mqctl.fails(1, &mirror).await.contains("now ends at 1"));

    kafka.state().batches = vec![batch(0, "aXYZ")];
    kafka.state().epoch_end = Some(1);
    assert!(mqctl.fails(1, &mirror).await.contains("replaced its records from 1 on"));
    kafka.state().epoch_end = None;

    kafka.state().batches = vec![batch(5, "f")];
    kafka.state().log_start = 5;
    assert!(mqctl.fails(1, &mirror).await.contains("deleted the offsets 3 to 4"));
    mqctl.ok(&kafka.mirror("--skip-deleted")).await;
    assert_eq!(values(&mqctl, "t").await, "abcf");

    mqctl.ok("produce t stranger").await;
    assert!(mqctl.fails(1, &mirror).await.contains("somebody else has written"));
    mqctl.ok("topic delete t --yes").await;
    mqctl.ok(&mirror).await;
    assert_eq!(values(&mqctl, "t").await, "f");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_succeeds_only_if_nothing_is_missing() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(State::default()).await;
    let mirror = kafka.mirror("");
    mqctl.ok(&mirror).await;
    kafka.state().batches = vec![batch(2, "ab"), batch(4, "c")];
    kafka.state().log_start = 2;
    assert!(
        mqctl.fails(1, &mirror).await.contains("deleted the offsets 0 to 1"),
        "the partition was empty before"
    );

    kafka.state().open_from = Some(4);
    assert!(mqctl.fails(1, &kafka.mirror("--skip-deleted")).await.contains("open from offset 4"));
    kafka.state().open_from = None;
    kafka.state().groups = vec![(" spaced ", 3)];
    assert!(mqctl.fails(1, &mirror).await.contains("is not set"));

    kafka.state().groups = vec![("late", 3)];
    kafka.state().leaderless_count = 4;
    assert_eq!(groups(&mqctl.json(&mirror).await), ["late 3 set"]);
    assert_eq!(values(&mqctl, "t").await, "abc");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_topic_is_copied_with_its_keyless_records_and_missed_tombstones_are_noticed() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let configs = |retention_ms| vec![("cleanup.policy", "compact"), ("delete.retention.ms", retention_ms)];
    let batches = vec![batch(0, "ab"), batch(5, "c")];
    let kafka = Kafka::start(State { topic_id: 1, batches, configs: configs("0"), ..State::default() }).await;
    let mirror = kafka.mirror("");
    mqctl.ok(&mirror).await;
    assert!(mqctl.fails(1, "produce t keyless").await.contains("no key"));
    kafka.state().batches.push(batch(6, "d"));
    mqctl.ok(&mirror).await;

    kafka.state().batches.push(batch(9, "e"));
    assert!(mqctl.fails(1, &mirror).await.contains("cleaned away 2 of the offsets 7 to 9"));
    assert!(mqctl.says(&kafka.mirror("--skip-deleted")).await.contains("may stay in mq"));
    kafka.state().batches.push(batch(12, "f"));
    kafka.state().configs = configs("86400000");
    mqctl.ok(&mirror).await;
    assert_eq!(values(&mqctl, "t").await, "abcdef");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_replaced_and_grows_back_is_noticed() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(State { batches: vec![batch(0, "abc")], ..State::default() }).await;
    let mirror = kafka.mirror("");
    mqctl.ok(&mirror).await;
    kafka.state().batches = vec![batch(0, "WXYZ")];
    assert!(mqctl.fails(1, &mirror).await.contains("another record at offset 2"), "the topic has no id");

    kafka.state().topic_id = 1;
    kafka.state().batches = vec![batch(0, "abcd")];
    mqctl.ok("topic delete t --yes").await;
    mqctl.ok(&mirror).await;
    let mut replacement = batch(1, "WXYZ");
    replacement.stamp(Offset(1), Term(2));
    kafka.state().batches.push(batch(4, "e"));
    kafka.state().election = Some((vec![batch(0, "a"), replacement], 1));
    assert!(mqctl.fails(1, &mirror).await.contains("replaced its records from 1 on"));
    assert_eq!(values(&mqctl, "t").await, "abcd");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_problem_stops_only_its_topic_and_a_purge_of_processed_records_is_none() {
    let (source, _source, mirror) = source().await;
    let (target, _broker) = broker_after(&[]).await;
    source.ok("topic create app-a-repartition app-b-repartition app-events orders -p 1").await;
    target.ok(&mirror).await;
    for (topic, processed) in [("app-a-repartition", 2), ("app-b-repartition", 1), ("app-events", 2)] {
        source.ok(&format!("produce {topic} a b c")).await;
        source.ok(&format!("group seek app -t {topic} --to {processed}")).await;
        source.ok(&format!("topic trim {topic} --to 2 --yes")).await;
    }
    source.ok("topic alter orders --partitions 2").await;
    source.ok("produce orders -p 1 late").await;

    let ran = target.run(&format!("{mirror} -o json")).await;
    assert_eq!(ran.status.code(), Some(1));
    assert!(text(&ran.stderr).contains("app-events/0: Kafka has deleted the offsets 0 to 1"));
    let report = json_of(&ran);
    let failed = Vec::from_iter(report["problems"].as_array().unwrap().iter().map(|one| &one["topic"]));
    assert_eq!(failed, ["app-b-repartition", "app-events"]);
    assert_eq!(report["reason"], "FAILED");
    assert_eq!(target.ok("consume app-a-repartition -o start:end -f %o%v").await, "2c");
    assert_eq!(values(&target, "orders").await, "late");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_deleted_while_its_copy_lags_fails_the_run() {
    for is_behind in [true, false] {
        let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
        let kafka =
            Kafka::start(State { batches: vec![batch(0, "ab")], groups: vec![("g", 1)], ..State::default() })
                .await;
        let mut following = mqctl.start(&kafka.mirror("--follow -o json"));
        // A group's offset is set only when the mirror knows that the records are in mq.
        wait_for_group(&mqctl, "g").await;

        if is_behind {
            kafka.state().deletes_at_fetch = true;
            kafka.state().batches.push(batch(2, "c"));
        } else {
            kafka.state().is_deleted = true;
        }
        following.said_until("t is gone from Kafka").await;
        following.interrupt();

        let ran = following.finish().await;
        assert_eq!(ran.status.code(), Some(i32::from(is_behind)), "{ran:?}");
        let problems = json_of(&ran)["problems"].to_string();
        assert_eq!(
            problems.contains("deleted in Kafka before the records from offset 2"),
            is_behind,
            "{problems}"
        );
    }
}

pub(super) async fn wait_for_group(mqctl: &Mqctl, group: &str) {
    let describe = format!("group describe {group}");
    within(async { while !mqctl.run(&describe).await.status.success() {} }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lag_is_unknown_while_kafka_is_down() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
    let kafka = Kafka::start(State { batches: vec![batch(0, "ab")], ..State::default() }).await;
    let mut following = mqctl.start(&kafka.mirror("--follow"));
    mqctl.ok("consume t -o start -n 2").await;

    kafka.state().is_down = true;
    following.said_until("copied 2 records; the lag is unknown").await;
    kafka.state().batches.push(batch(2, "c"));
    kafka.state().is_down = false;
    following.said_until("copied 3 records; 0 offsets behind Kafka").await;
}
