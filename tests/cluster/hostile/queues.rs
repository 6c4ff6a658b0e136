//! Clients that make queues keep much: locks, delayed records, priorities, and receivers that wait.

use super::all_ports::{Load, Target};
use mq_proto::v1;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_proto::v1::queue_service_client::QueueServiceClient;
use mq_proto::v1::work_request::Action;
use prost::Message;
use tokio_stream::StreamExt;
use tonic::Code;

const GROUP: &str = "workers";
/// Records at scale 1. Every second one is delayed, so that no two neighbours have the same state.
const RECORDS: i64 = 20_000;
const BATCH_RECORDS: i64 = 2_000;
/// How many records of a partition may be locked.
const LOCKS_MAX: i64 = 262_144;
const YEAR_2100_MS: i64 = 4_102_444_800_000;

fn records_count(target: &Target<'_>) -> i64 {
    RECORDS * i64::from(target.scale)
}

fn record(number: i64) -> v1::Record {
    let header =
        |key: &str, value: i64| v1::Header { key: key.to_owned(), value: Some(value.to_string().into()) };
    let mut headers = vec![header("mq-priority", number % 9)];
    headers.extend((number % 2 == 1).then(|| header("mq-deliver-at", YEAR_2100_MS + number * 1_000)));
    v1::Record { headers, value: Some("job".into()), ..Default::default() }
}

/// Fills a queue with records of many priorities and times, and locks all that can be locked.
pub(crate) async fn locks_and_delays(target: &Target<'_>) -> Load {
    target.broker.create_topic("jobs", 1).await;
    let channel = target.broker.mqd.channel().await;
    let (mut producer, mut worker) =
        (ProducerServiceClient::new(channel.clone()), QueueServiceClient::new(channel));
    let set = [("priority.max", "9"), ("lock.ms", "3600000")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let (topic, group) = ("jobs".to_owned(), GROUP.to_owned());
    let request = v1::ConfigureQueueRequest {
        topic: topic.clone(),
        group: group.clone(),
        set: set.into(),
        ..Default::default()
    };
    worker.configure_queue(request).await.expect("the queue is created");
    let mut sent_bytes = 0;
    for first in (0..records_count(target)).step_by(BATCH_RECORDS as usize) {
        let records = (first..first + BATCH_RECORDS).map(record).collect();
        let request =
            v1::ProduceRequest { topic: topic.clone(), partition: Some(0), records, ..Default::default() };
        sent_bytes += request.encoded_len() as u64;
        producer.produce(request).await.expect("the records are appended");
    }
    let request = v1::PullRequest { group, topics: vec![topic], max_records: 4_096, ..Default::default() };
    let mut pull = async || match worker.pull(request.clone()).await {
        Ok(pulled) => {
            pulled.get_ref().locked.iter().map(|locked| locked.deliveries.len() as i64).sum::<i64>()
        }
        Err(refused) if refused.code() == Code::ResourceExhausted => 0,
        Err(refused) => panic!("{refused}"),
    };
    let (mut locked_count, lockable_count) = (0, LOCKS_MAX.min(records_count(target) / 2));
    while locked_count < lockable_count {
        locked_count += pull().await;
    }
    assert_eq!(locked_count + pull().await, lockable_count);
    Load::new(
        &format!("queues: {locked_count} locks, {} delayed records", records_count(target) / 2),
        sent_bytes,
        (),
    )
}

/// Streams that wait at an empty queue, until no more calls may be open.
pub(crate) async fn waiting_receivers(target: &Target<'_>) -> Load {
    /// The calls that are given back for the other loads.
    const SPARED_CALLS: usize = 100;
    target.broker.create_topic("empty", 1).await;
    let start =
        v1::WorkStart { group: GROUP.to_owned(), topics: vec!["empty".to_owned()], ..Default::default() };
    let start = v1::WorkRequest { action: Some(Action::Start(start)) };
    let mut streams = Vec::new();
    let refused = 'refused: loop {
        let mut worker = QueueServiceClient::new(target.broker.mqd.channel().await);
        for _ in 0..200 {
            match worker.work(tokio_stream::once(start.clone()).chain(tokio_stream::pending())).await {
                Ok(mut stream) => {
                    stream.get_mut().message().await.expect("the stream starts");
                    streams.push(stream);
                }
                Err(refused) => break 'refused refused,
            }
        }
        assert!((streams.len() as u64) < 2 * target.caps.calls_max, "{} calls are open", streams.len());
    };
    assert!(refused.message().contains("limits.calls_max"), "{refused}");
    let reached = format!("queues: {} waiting receivers, then {:?}", streams.len(), refused.message());
    streams.truncate(streams.len() - SPARED_CALLS);
    Load::new(&reached, 0, streams)
}

/// Checks that the queue still has all its records.
pub(crate) async fn check_kept(target: &Target<'_>) {
    let request = v1::DescribeQueueRequest { topic: "jobs".to_owned(), group: GROUP.to_owned() };
    let described = QueueServiceClient::new(target.broker.channel.clone()).describe_queue(request).await;
    let queue = described.expect("the queue is described").into_inner().partitions.remove(0);
    assert_eq!(
        queue.ready_count + queue.locked_count + queue.parked_count,
        records_count(target),
        "{queue:?}"
    );
}
