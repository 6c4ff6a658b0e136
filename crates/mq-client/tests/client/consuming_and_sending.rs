//! A consumer whose client also sends: how failed sends and unavailable partitions affect its commits and its start.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

use std::time::Duration;

use mq_client::{
    Client, Consumer, ConsumerEvent, ConsumerOptions, Options, Producer, ProducerOptions, ProducerRecord, v1,
};
use mq_testkit::{Running, eventually, require, within};
use tokio::time::{sleep, timeout};

use crate::broker::{REFRESH_INTERVAL, send, start};

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(600);
/// After this pause, the next automatic commit of a consumer from [`join`] is due.
const COMMIT_DUE: Duration = Duration::from_millis(30);
/// How long a test watches for something that must not happen.
const QUIET: Duration = Duration::from_millis(200);

async fn join(client: &Client) -> Consumer {
    let options = ConsumerOptions { commit_interval: Some(Duration::ZERO), ..Default::default() };
    client.consumer("g", ["t"], options).await.unwrap().with_batches(1, Duration::ZERO)
}

async fn next_offset(consumer: &mut Consumer) -> i64 {
    within(consumer.next()).await.unwrap().records[0].offset
}

async fn committed(client: &Client) -> Vec<i64> {
    let described = client.describe_group("g").await.unwrap();
    described.partitions.iter().map(|lag| lag.committed_offset).collect()
}

/// Polls the consumer, which must return no records, until the group has these offsets.
async fn wait_for_commit(client: &Client, consumer: &mut Consumer, offsets: &[i64]) {
    tokio::select! {
        more = consumer.next() => panic!("{more:?}"),
        () = eventually(async || require(committed(client).await == offsets, "it is not committed")) => {}
    }
}

async fn fail_unobserved(producer: &Producer) {
    drop(producer.send_encoded_batch(0, "not a batch".into()).await);
    sleep(COMMIT_DUE).await;
}

#[tokio::test]
async fn a_failed_send_does_not_undo_a_seek() {
    let running = start().await;
    running.create(1).await;
    let producer = running.producer().await;
    let mut consumer = join(&running.client).await;
    for offset in 0..3 {
        send(&producer, Some(0), "a").await.unwrap();
        assert_eq!(next_offset(&mut consumer).await, offset);
    }
    consumer.commit().await.unwrap();
    send(&producer, Some(0), "a").await.unwrap();

    assert!(consumer.seek("t", 0, 1));
    fail_unobserved(&producer).await;
    assert_eq!(within(consumer.next()).await.unwrap_err().name(), "CORRUPT_BATCH");
    assert_eq!(next_offset(&mut consumer).await, 1);
}

#[tokio::test]
async fn a_failed_send_concerns_a_consumer_only_while_it_has_uncommitted_records() {
    let running = start().await;
    running.create(1).await;
    let producer = running.producer().await;
    let mut consumer = join(&running.client).await;
    send(&producer, Some(0), "a").await.unwrap();

    fail_unobserved(&producer).await;
    assert_eq!(next_offset(&mut consumer).await, 0);

    fail_unobserved(&producer).await;
    assert_eq!(within(consumer.next()).await.unwrap_err().name(), "CORRUPT_BATCH");
    assert_eq!(committed(&running.client).await, [0]);
    assert_eq!(next_offset(&mut consumer).await, 0);
}

#[tokio::test]
async fn an_automatic_commit_ends_the_linger_of_earlier_sends() {
    let running = start().await;
    running.create(1).await;
    let out = v1::CreateTopicRequest { topic: "out".to_owned(), partition_count: 1, ..Default::default() };
    running.client.create_topic(out).await.unwrap();
    let options = ProducerOptions { linger: LONG, ..Default::default() };
    let lingering = running.client.producer("out", options).await.unwrap();
    let mut consumer = join(&running.client).await;
    send(&running.producer().await, Some(0), "a").await.unwrap();

    assert_eq!(next_offset(&mut consumer).await, 0);
    drop(lingering.send(ProducerRecord::value("result")).await);
    wait_for_commit(&running.client, &mut consumer, &[1]).await;
}

/// Two of three brokers. The topic "t" has two partitions of two records each. The only replica of the topic "out" is on the
/// third broker.
struct Outage {
    client: Client,
    /// Was created while "out" was available.
    out: Producer,
    brokers: Vec<Running>,
}

async fn outage() -> Outage {
    let mut brokers = mq_testkit::start_cluster(3, &|_| {}).await;
    let mut endpoints = Vec::new();
    for broker in &mut brokers {
        let address = broker.serve(Box::<mq_grpc::Grpc>::default(), mq_port::Limits::default()).await;
        endpoints.push(address.to_string());
    }
    let options = Options { metadata_refresh_interval: REFRESH_INTERVAL, ..Options::default() };
    let client = Client::connect(endpoints, options).await.unwrap();
    for (topic, partition_count, replication_factor) in [("t", 2, 3), ("out", 1, 1)] {
        let topic = topic.to_owned();
        let request =
            v1::CreateTopicRequest { topic, partition_count, replication_factor, ..Default::default() };
        client.create_topic(request).await.unwrap();
    }

    let options = ProducerOptions { delivery_timeout: LONG, ..Default::default() };
    let out = client.producer("out", options).await.unwrap();
    let input = client.producer("t", ProducerOptions::default()).await.unwrap();
    for partition in [0, 0, 1, 1] {
        send(&input, Some(partition), "a").await.unwrap();
    }

    let holder_id = client.describe_topic("out").await.unwrap().partitions[0].replicas[0].broker_id;
    brokers.remove(holder_id as usize - 1).stop_and_drain().await;
    Outage { client, out, brokers }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unavailable_partition_postpones_commits_and_releases_but_not_consumption() {
    let Outage { client, out, brokers: _running } = outage().await;
    let mut first = join(&client).await;
    let mut deliveries = Vec::new();
    for _ in 0..4 {
        next_offset(&mut first).await;
        deliveries.push(out.send(ProducerRecord::value("result")).await.into_future());
        sleep(COMMIT_DUE).await;
    }

    let mut second = join(&client).await;
    while !matches!(within(first.next_event()).await.unwrap(), ConsumerEvent::Revoked(_)) {}
    let either = futures::future::select(Box::pin(first.next()), Box::pin(second.next()));
    assert!(timeout(QUIET, either).await.is_err(), "the partition was released before its commit");
    assert_eq!(committed(&client).await, [0, 0]);

    // This settles the sends. The test sees their failures, which therefore do not prevent the commit.
    client
        .delete_topic(v1::DeleteTopicRequest { topic: "out".to_owned(), ..Default::default() })
        .await
        .unwrap();
    assert!(within(futures::future::join_all(deliveries)).await.iter().all(Result::is_err));
    wait_for_commit(&client, &mut first, &[2, 2]).await;
    while !matches!(within(second.next_event()).await.unwrap(), ConsumerEvent::Assigned(added) if !added.is_empty())
    {
    }
}

/// On one thread, the producer cannot send between the start of the first commit and the return of the second record.
#[tokio::test]
async fn a_postponed_commit_leaves_out_the_records_that_were_processed_meanwhile() {
    let running = start().await;
    running.create(1).await;
    let producer = running.producer().await;
    for sent in futures::future::join_all([(); 2].map(|()| send(&producer, Some(0), "a"))).await {
        sent.unwrap();
    }
    let out = v1::CreateTopicRequest { topic: "out".to_owned(), partition_count: 1, ..Default::default() };
    running.client.create_topic(out).await.unwrap();
    let options = ProducerOptions { linger: LONG, ..Default::default() };
    let out = running.client.producer("out", options).await.unwrap();
    let mut consumer = join(&running.client).await;

    assert_eq!(next_offset(&mut consumer).await, 0);
    drop(out.send(ProducerRecord::value("result")).await);
    sleep(COMMIT_DUE).await;
    assert_eq!(next_offset(&mut consumer).await, 1);
    fail_unobserved(&out).await;
    out.flush().await.unwrap_err();

    assert_eq!(within(consumer.next()).await.unwrap_err().name(), "CORRUPT_BATCH");
    assert_eq!(next_offset(&mut consumer).await, 1);
    eventually(async || require(committed(&running.client).await == [1], "it is not committed")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_cannot_fix_its_position_at_the_end_fails_with_the_reason() {
    let outage = outage().await;
    let second = Duration::from_secs(1);
    let options = Options { connect_timeout: second, request_timeout: second, ..Options::default() };
    let client = Client::connect([outage.brokers[0].address().to_string()], options).await.unwrap();
    let start = v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Anchor(v1::Anchor::Latest.into())) };
    let options = ConsumerOptions { start, ..Default::default() };

    // A topic that does not exist yet is read from its beginning, so it needs no position.
    outage.client.consumer("g", ["later", "t"], options.clone()).await.unwrap();
    let error = client.consumer("g", ["later", "out"], options).await.map(drop).unwrap_err();
    assert!(error.to_string().contains("no position in some partitions of out"), "{error}");
}
