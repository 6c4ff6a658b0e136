//! A member of a group against a real broker: what is committed, and when.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

use std::time::Duration;

use mq_client::{Client, Consumer, ConsumerEvent, ConsumerOptions, Options, v1};
use mq_testkit::{eventually, require, within};
use tokio::time::sleep;

use crate::broker::{Connected, send, start};

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(600);

/// With credit for one response at a time.
async fn join(client: &Client, commit_interval: Option<Duration>) -> Consumer {
    let options =
        ConsumerOptions { commit_interval, session_timeout: LONG, credit_bytes: 1, ..Default::default() };
    client.consumer("g", ["t"], options).await.unwrap()
}

/// Appends a record, and returns the offsets that the consumer gets next.
async fn pass(running: &Connected, consumer: &mut Consumer, partition: i32) -> Vec<i64> {
    send(&running.producer().await, Some(partition), "a").await.unwrap();
    within(consumer.next()).await.unwrap().records.iter().map(|record| record.offset).collect()
}

async fn committed(running: &Connected) -> Vec<i64> {
    let described = running.client.describe_group("g").await.unwrap();
    described.partitions.iter().map(|lag| lag.committed_offset).collect()
}

#[tokio::test]
async fn records_are_committed_only_after_the_application_has_processed_them() {
    let running = start().await;
    running.create(1).await;
    let mut closing = join(&running.client, Some(LONG)).await;
    assert_eq!(
        (pass(&running, &mut closing, 0).await, pass(&running, &mut closing, 0).await),
        (vec![0], vec![1])
    );
    closing.close().await.unwrap();
    assert_eq!(committed(&running).await, [1]);

    let mut manual = join(&running.client, None).await;
    assert_eq!(within(manual.next()).await.unwrap().next_offset, 2);
    manual.commit().await.unwrap();
    assert_eq!(pass(&running, &mut manual, 0).await, [2]);
    manual.mark_processed();
    manual.close().await.unwrap();
    assert_eq!(committed(&running).await, [2]);

    let mut periodic = join(&running.client, Some(Duration::ZERO)).await;
    assert_eq!(within(periodic.next()).await.unwrap().next_offset, 3);
    sleep(Duration::from_millis(50)).await;
    assert_eq!(committed(&running).await, [2]);
    tokio::select! {
        more = periodic.next() => panic!("{more:?}"),
        () = eventually(async || require(committed(&running).await == [3], "it is not committed")) => {}
    }
    assert!(periodic.seek("t", 0, 1) && !periodic.seek("t", 1, 0));
    assert_eq!(within(periodic.next()).await.unwrap().records[0].offset, 1);
}

#[tokio::test]
async fn a_partition_is_committed_before_it_goes_to_another_member() {
    let running = start().await;
    running.create(2).await;
    let mut first = join(&running.client, Some(LONG)).await;
    pass(&running, &mut first, 0).await;
    pass(&running, &mut first, 1).await;
    let mut second = join(&running.client, Some(LONG)).await;
    let event = within(first.next_event()).await;
    let Ok(ConsumerEvent::Revoked(moved)) = event else { panic!("{event:?}") };
    tokio::select! {
        more = first.next_event() => panic!("{more:?}"),
        offsets = pass(&running, &mut second, moved[0].partition) => assert_eq!(offsets, [1]),
    }
}

#[tokio::test]
async fn a_consumer_continues_on_another_endpoint_without_getting_uncommitted_records_again() {
    let running = start().await;
    running.create(1).await;
    let port = running.server.serve_separately(Box::<mq_grpc::Grpc>::default(), Default::default()).await;
    let endpoints = [port.address.to_string(), running.client.endpoint()];
    let mut consumer = join(&Client::connect(endpoints, Options::default()).await.unwrap(), None).await;
    assert_eq!(pass(&running, &mut consumer, 0).await, [0]);
    port.close().await;
    assert_eq!((pass(&running, &mut consumer, 0).await, committed(&running).await), (vec![1], vec![0]));
}

#[tokio::test]
async fn a_removed_member_cannot_commit_and_joins_again_at_the_offset_of_the_group() {
    let running = start().await;
    running.create(1).await;
    let mut consumer = join(&running.client, None).await;
    for _ in 0..3 {
        pass(&running, &mut consumer, 0).await;
    }
    let (group, member_id) = ("g".to_owned(), consumer.member_id().to_owned());
    running
        .client
        .remove_member(v1::RemoveMemberRequest { group: group.clone(), member_id, ..Default::default() })
        .await
        .unwrap();
    let partitions = vec![crate::messages::at(0, 1)];
    running
        .client
        .seek_group(v1::SeekGroupRequest { group, partitions, ..Default::default() })
        .await
        .unwrap();
    assert_eq!(consumer.commit().await.unwrap_err().name(), "UNKNOWN_MEMBER");
    assert_eq!(within(consumer.next()).await.unwrap().records[0].offset, 1);
}

#[tokio::test]
async fn closing_does_not_take_back_a_reset_that_the_application_was_told_of() {
    let running = start().await;
    running.create(1).await;
    let mut first = join(&running.client, None).await;
    pass(&running, &mut first, 0).await;
    first.close().await.unwrap();
    let trim = v1::DeleteRecordsRequest { partitions: vec![crate::messages::at(0, 1)], validate_only: false };
    running.client.delete_records(trim).await.unwrap();
    let options = ConsumerOptions { out_of_range: Some(v1::Anchor::Latest), ..Default::default() };
    let mut second = running.client.consumer("g", ["t"], options).await.unwrap();
    while !matches!(within(second.next_event()).await.unwrap(), ConsumerEvent::Reset(_)) {}
    second.close().await.unwrap();
    assert_eq!(committed(&running).await, [1]);
}

async fn append(running: &Connected, partition: i32, count: usize) {
    let producer = running.producer().await;
    let sent = futures::future::join_all((0..count).map(|_| send(&producer, Some(partition), "a"))).await;
    assert!(sent.iter().all(Result::is_ok));
}

async fn join_with_batches(client: &Client, records_max: usize, wait_max: Duration) -> Consumer {
    let options = ConsumerOptions { session_timeout: LONG, ..Default::default() };
    client.consumer("g", ["t"], options).await.unwrap().with_batches(records_max, wait_max)
}

async fn next_offsets(consumer: &mut Consumer) -> Vec<i64> {
    within(consumer.next()).await.unwrap().records.iter().map(|record| record.offset).collect()
}

#[tokio::test]
async fn responses_are_split_and_joined_into_batches_and_only_returned_records_are_committed() {
    let running = start().await;
    running.create(2).await;
    append(&running, 0, 1).await;
    append(&running, 1, 5).await;
    let mut consumer = join_with_batches(&running.client, 3, LONG).await;
    assert_eq!(next_offsets(&mut consumer).await, [0, 1, 2]);
    consumer.commit().await.unwrap();
    assert_eq!(committed(&running).await, [0, 3]);
    assert_eq!(pass(&running, &mut consumer, 1).await, [3, 4, 5]);

    let mut impatient = consumer.with_batches(3, Duration::from_millis(50));
    assert_eq!(next_offsets(&mut impatient).await, [0]);
    assert_eq!(pass(&running, &mut impatient, 1).await, [6]);
}

#[tokio::test]
async fn a_batch_does_not_wait_for_records_that_the_credit_has_no_room_for() {
    let running = start().await;
    running.create(1).await;
    let mut consumer = join(&running.client, None).await.with_batches(3, LONG);
    assert_eq!(pass(&running, &mut consumer, 0).await, [0]);
    assert_eq!(pass(&running, &mut consumer, 0).await, [1]);
}

#[tokio::test]
async fn the_next_member_begins_after_the_committed_part_of_a_batch() {
    let running = start().await;
    running.create(1).await;
    append(&running, 0, 8).await;
    let mut first = join_with_batches(&running.client, 3, LONG).await;
    assert_eq!(next_offsets(&mut first).await, [0, 1, 2]);
    first.commit_through(0).await.unwrap();
    assert_eq!(committed(&running).await, [1]);

    assert_eq!(next_offsets(&mut first).await, [3, 4, 5]);
    for outside in [1, 6] {
        assert_eq!(first.commit_through(outside).await.unwrap_err().name(), "INVALID_REQUEST");
    }
    first.commit_through(4).await.unwrap();
    first.close().await.unwrap();

    let mut second = join_with_batches(&running.client, 3, LONG).await;
    assert_eq!(next_offsets(&mut second).await, [5, 6, 7]);
}

#[tokio::test]
async fn a_member_that_was_too_slow_is_told_which_setting_to_raise() {
    let running = start().await;
    running.create(2).await;
    let options = ConsumerOptions { rebalance_timeout: Duration::from_secs(1), ..Default::default() };
    let mut slow = running.client.consumer("g", ["t"], options).await.unwrap();
    pass(&running, &mut slow, 0).await;

    let _waiting = join(&running.client, None).await;
    eventually(async || {
        let members = running.client.describe_group("g").await.unwrap().members;
        require(members.len() == 1, "the slow member is still there")
    })
    .await;
    let error = within(slow.next()).await.unwrap_err();
    assert!(error.to_string().contains("rebalance_timeout_ms"), "{error}");
}
