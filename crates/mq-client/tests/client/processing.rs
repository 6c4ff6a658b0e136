//! A processor against a real broker: which records come again, and what is stored.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

use std::time::Duration;

use mq_client::{Processor, ProducerRecord, v1};
use mq_testkit::{eventually, require, within};

use crate::broker::{Connected, send, start};

/// A broker whose topic "t" has two records, and a processor that has got the first.
async fn with_first_record() -> (Connected, Processor) {
    let running = start().await;
    running.create(1).await;
    let results = v1::CreateTopicRequest { topic: "u".to_owned(), partition_count: 1, ..Default::default() };
    running.client.create_topic(results).await.unwrap();
    for value in ["a", "b"] {
        send(&running.producer().await, None, value).await.unwrap();
    }

    let mut processor = running.client.processor("g", ["t"]);
    assert_eq!(next_offset(&mut processor).await, 0);
    (running, processor)
}

async fn next_offset(processor: &mut Processor) -> i64 {
    within(processor.next()).await.unwrap().records[0].offset
}

async fn finish(processor: &mut Processor) -> bool {
    processor.finish([("u", ProducerRecord::value("result"))]).await.unwrap()
}

#[tokio::test]
async fn records_come_again_until_they_are_finished() {
    let (_running, mut processor) = with_first_record().await;
    assert_eq!(next_offset(&mut processor).await, 0);

    assert!(finish(&mut processor).await);
    assert_eq!(next_offset(&mut processor).await, 1);
}

#[tokio::test]
async fn a_processor_that_has_lost_its_partition_stores_nothing_and_goes_on() {
    let (running, mut processor) = with_first_record().await;
    let member_id = running.client.describe_group("g").await.unwrap().members.remove(0).member_id;
    let remove = v1::RemoveMemberRequest { group: "g".to_owned(), member_id, validate_only: false };
    running.client.remove_member(remove).await.unwrap();

    assert!(!finish(&mut processor).await);
    assert_eq!(next_offset(&mut processor).await, 0);
    assert!(finish(&mut processor).await);
}

#[tokio::test]
async fn only_the_unfinished_part_of_a_batch_comes_again() {
    let (running, first) = with_first_record().await;
    drop(first);
    send(&running.producer().await, None, "c").await.unwrap();
    let mut processor = running.client.processor("h", ["t"]).with_batches(2, Duration::from_secs(30));
    assert_eq!(within(processor.next()).await.unwrap().records.len(), 2);
    assert!(processor.finish_through(0, [("u", ProducerRecord::value("part"))]).await.unwrap());
    assert_eq!(next_offset(&mut processor).await, 1);

    let failed = processor.finish_through(1, [("missing", ProducerRecord::value("part"))]).await;
    assert_eq!(failed.unwrap_err().name(), "UNKNOWN_TOPIC");
    assert_eq!(next_offset(&mut processor).await, 1);

    assert!(processor.finish_through(1, [("u", ProducerRecord::value("part"))]).await.unwrap());
    assert!(finish(&mut processor).await);
}

#[tokio::test]
async fn a_batch_can_be_finished_entirely_in_parts() {
    let (_running, mut processor) = with_first_record().await;
    assert!(processor.finish_through(0, [("u", ProducerRecord::value("part"))]).await.unwrap());
    assert!(processor.finish(None::<(&str, ProducerRecord)>).await.unwrap());
    assert_eq!(next_offset(&mut processor).await, 1);
}

#[tokio::test]
async fn a_processor_that_was_too_slow_is_told_which_setting_to_raise() {
    let running = start().await;
    running.create(2).await;
    // A member gives up its last partition first.
    send(&running.producer().await, Some(1), "a").await.unwrap();
    let mut slow = running.client.processor("g", ["t"]).with_rebalance_timeout(Duration::from_secs(1));
    assert_eq!(next_offset(&mut slow).await, 0);

    let _waiting = running.client.consumer("g", ["t"], Default::default()).await.unwrap();
    eventually(async || {
        let members = running.client.describe_group("g").await.unwrap().members;
        require(members.len() == 1, "the slow member is still there")
    })
    .await;
    let error = slow.finish([("t", ProducerRecord::value("late"))]).await.unwrap_err();
    assert!(error.to_string().contains("rebalance_timeout_ms"), "{error}");
}
