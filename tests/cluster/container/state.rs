//! gRPC clients that make queues and coordinators keep state, until it levels off or they are refused.

use super::logs::mqctl;
use super::watch::{limit_bytes, restart_when_full, state_bytes};
use futures::{StreamExt, stream};
use mq_proto::v1;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_proto::v1::queue_service_client::QueueServiceClient;
use mq_tests::cluster::Cluster;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(super) const GROUP: &str = "workers";
pub(super) const PARTITIONS_COUNT: i32 = 16;
const BATCH_RECORDS: u64 = 2_000;

pub(super) async fn channel(cluster: &Cluster) -> Channel {
    cluster.process(0).channel().await
}

/// Repeats a call until it has an answer that does not come from a leader change. `None`: it is refused for lack of room.
pub(super) async fn answer<T>(
    mut call: impl AsyncFnMut() -> Result<tonic::Response<T>, Status>,
) -> Option<T> {
    loop {
        match call().await {
            Ok(response) => return Some(response.into_inner()),
            Err(refused) if refused.code() == Code::ResourceExhausted => return None,
            Err(refused) if refused.message().contains("limits.memory_bytes_max") => return None,
            Err(refused) => assert_eq!(refused.code(), Code::Unavailable, "{refused}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(super) async fn configure_queue(
    channel: &Channel,
    topic: &str,
    group: &str,
    configs: &[(&str, &str)],
) -> bool {
    let request = config_change(topic, group, configs);
    answer(async || QueueServiceClient::new(channel.clone()).configure_queue(request.clone()).await)
        .await
        .is_some()
}

pub(super) fn config_change(topic: &str, group: &str, configs: &[(&str, &str)]) -> v1::ConfigureQueueRequest {
    let set = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    v1::ConfigureQueueRequest { topic: topic.to_owned(), group: group.to_owned(), set, ..Default::default() }
}

/// Fills a new queue with numbered records, of which no two neighbours have the same priority. Returns how many are stored.
pub(super) async fn fill_queue(
    cluster: &Cluster,
    topic: &str,
    configs: &[(&str, &str)],
    wanted_count: u64,
) -> u64 {
    mqctl(cluster, &format!("topic create {topic} -p {PARTITIONS_COUNT}"));
    let channel = channel(cluster).await;
    assert!(configure_queue(&channel, topic, GROUP, configs).await);
    let record = |number: u64| v1::Record {
        headers: vec![v1::Header {
            key: "mq-priority".to_owned(),
            value: Some((number % 2).to_string().into()),
        }],
        value: Some(number.to_string().into()),
        ..Default::default()
    };
    let mut stored_count = 0;
    for partition in (0..PARTITIONS_COUNT).cycle().take((wanted_count / BATCH_RECORDS) as usize) {
        let records = (stored_count..stored_count + BATCH_RECORDS).map(record).collect();
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            partition: Some(partition),
            records,
            ..Default::default()
        };
        let produced =
            answer(async || ProducerServiceClient::new(channel.clone()).produce(request.clone()).await);
        stored_count += produced.await.map_or(0, |_| BATCH_RECORDS);
    }
    stored_count
}

async fn pull(channel: &Channel, topic: &str) -> Vec<v1::Delivery> {
    let (group, topics) = (GROUP.to_owned(), vec![topic.to_owned()]);
    let request =
        v1::PullRequest { group, topics, max_records: 4_096, max_wait_ms: Some(2_000), ..Default::default() };
    let mut client = QueueServiceClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let pulled = answer(async || client.pull(request.clone()).await).await;
    pulled.unwrap_or_default().locked.into_iter().flat_map(|locked| locked.deliveries).collect()
}

/// Accepts records until each has arrived.
pub(super) async fn drain(cluster: &Cluster, topic: &str, stored_count: u64) {
    drain_exactly(cluster, topic, (0..stored_count).collect()).await;
}

/// Accepts records until those with these numbers have arrived, and checks that no other has.
pub(super) async fn drain_exactly(cluster: &Cluster, topic: &str, stored: BTreeSet<u64>) {
    let (channel, mut received) = (channel(cluster).await, BTreeSet::new());
    while received.len() < stored.len() {
        let deliveries = pull(&channel, topic).await;
        let number =
            |record: &v1::Record| String::from_utf8_lossy(record.value()).parse::<u64>().expect("a number");
        received.extend(deliveries.iter().filter_map(|delivery| delivery.record.as_ref()).map(number));

        let lock_tokens = deliveries.into_iter().map(|delivery| delivery.lock_token).collect();
        let ack = v1::Ack { lock_tokens, action: v1::AckAction::Accept.into(), ..Default::default() };
        if !ack.lock_tokens.is_empty() {
            let request = v1::AcknowledgeRequest { group: GROUP.to_owned(), acks: vec![ack] };
            answer(async || QueueServiceClient::new(channel.clone()).acknowledge(request.clone()).await)
                .await;
        }
    }
    assert_eq!(received.difference(&stored).next(), None);
}

/// Each partition stays far below its own limit, but if all records were sorted, their runs would take half of the memory.
pub(super) async fn backlogs_with_priorities(cluster: &mut Cluster) {
    let limit_bytes = limit_bytes(cluster);
    let stored_count = fill_queue(cluster, "ranked", &[("priority.max", "9")], limit_bytes / 2 / 128).await;
    assert!(state_bytes(cluster, "backlogs") < limit_bytes / 4);

    restart_when_full(cluster, "backlogs", &format!("{stored_count} records with priorities"));
    drain(cluster, "ranked", stored_count).await;
}

/// A worker takes records and acknowledges none. The locks for all records would take the whole memory.
pub(super) async fn hoarded_locks(cluster: &mut Cluster) {
    let wanted_count = limit_bytes(cluster) / 400;
    let stored_count = fill_queue(cluster, "hoarded", &[("lock.ms", "3600000")], wanted_count).await;
    let (channel, mut locked_count) = (channel(cluster).await, 0);
    while let count @ 1.. = pull(&channel, "hoarded").await.len() {
        locked_count += count as u64;
    }
    assert!((1..stored_count).contains(&locked_count), "{locked_count} of {stored_count}");

    restart_when_full(cluster, "deliveries", &format!("{locked_count} locks"));
    drain(cluster, "hoarded", stored_count).await;
}

/// Every second record is delayed and then recalled, until recalls are refused. A queue then delivers the other records.
///
/// Each recall is a call of its own, and filling the limit of backlogs with them alone would take too long. So a backlog with
/// priorities takes most of that limit first.
pub(super) async fn many_recalls(cluster: &mut Cluster) {
    const RECALL_BYTES: u64 = 48;
    /// Each recall reads the batch of its record, so large batches would make the workload slow.
    const BATCH_PAIRS: u64 = 100;
    let ranked_count =
        fill_queue(cluster, "ranked", &[("priority.max", "9")], limit_bytes(cluster) / 8 / 128).await;
    mqctl(cluster, &format!("topic create reminders -p {PARTITIONS_COUNT}"));
    let before = channel(cluster).await;
    let due_ms = (SystemTime::now() + Duration::from_secs(86_400))
        .duration_since(UNIX_EPOCH)
        .expect("a time after 1970")
        .as_millis();
    let delay = v1::Header { key: "mq-deliver-at".to_owned(), value: Some(due_ms.to_string().into()) };
    let delayed = v1::Record { headers: vec![delay], ..Default::default() };

    // If all of these recalls were stored, they would take a twentieth of the memory.
    let rounds_count = limit_bytes(cluster) / 20 / RECALL_BYTES / BATCH_PAIRS / PARTITIONS_COUNT as u64;
    let mut stored_count = 0;
    for partition in (0..rounds_count).flat_map(|_| 0..PARTITIONS_COUNT) {
        let numbers = stored_count..stored_count + BATCH_PAIRS;
        let ready = |number: u64| v1::Record { value: Some(number.to_string().into()), ..Default::default() };
        let request = v1::ProduceRequest {
            topic: "reminders".to_owned(),
            partition: Some(partition),
            records: numbers.flat_map(|number| [delayed.clone(), ready(number)]).collect(),
            ..Default::default()
        };
        let mut client = ProducerServiceClient::new(before.clone());
        answer(async || client.produce(request.clone()).await).await.expect("the topic has no queue yet");
        stored_count += BATCH_PAIRS;
    }

    let recall = async |channel: &Channel, number: u64| {
        let (pair, partition) = (number / PARTITIONS_COUNT as u64, number as i32 % PARTITIONS_COUNT);
        let topic_partition =
            Some(v1::TopicPartition { topic: "reminders".to_owned(), partition, ..Default::default() });
        let request = v1::RecallRequest { topic_partition, offset: 2 * pair as i64 };
        answer(async || ProducerServiceClient::new(channel.clone()).recall(request.clone()).await).await
    };
    let calls = stream::iter(0..stored_count).map(|number| recall(&before, number)).buffered(200);
    let recalled_count = calls.take_while(|answer| std::future::ready(answer.is_some())).count().await as u64;
    assert!((stored_count / 4..stored_count).contains(&recalled_count), "{recalled_count} of {stored_count}");

    restart_when_full(cluster, "backlogs", &format!("{recalled_count} recalls"));
    let after = channel(cluster).await;
    recall(&after, recalled_count - 1).await.expect("a recall that is stored needs no room");
    assert!(configure_queue(&after, "reminders", GROUP, &[]).await);
    drain(cluster, "reminders", stored_count).await;
    drain(cluster, "ranked", ranked_count).await;
}

/// Groups commit offsets with large metadata, until every coordinator refuses.
pub(super) async fn many_groups(cluster: &mut Cluster) {
    const REFUSALS_COUNT: usize = 100;
    mqctl(cluster, &format!("topic create read -p {PARTITIONS_COUNT}"));
    let offsets = Vec::from_iter((0..PARTITIONS_COUNT).map(|partition| v1::CommittedOffset {
        topic_partition: Some(v1::TopicPartition {
            topic: "read".to_owned(),
            partition,
            ..Default::default()
        }),
        metadata: "m".repeat(1_000),
        ..Default::default()
    }));
    let mut client = GroupServiceClient::new(channel(cluster).await);
    let (mut stored, mut refused_count) = (Vec::new(), 0);
    while refused_count < REFUSALS_COUNT {
        let group = format!("group-{}", stored.len() + refused_count);
        let request =
            v1::CommitOffsetsRequest { group: group.clone(), offsets: offsets.clone(), ..Default::default() };
        match answer(async || client.commit_offsets(request.clone()).await).await {
            Some(_) => stored.push(group),
            None => refused_count += 1,
        }
    }

    restart_when_full(cluster, "groups", &format!("{} groups", stored.len()));
    let mut client = GroupServiceClient::new(channel(cluster).await);
    for group in stored {
        let request = v1::FetchOffsetsRequest { group, ..Default::default() };
        let fetched =
            answer(async || client.fetch_offsets(request.clone()).await).await.expect("a read needs no room");
        assert_eq!(fetched.offsets.len(), offsets.len());
    }
}

/// Calls with idempotency keys, until they are throttled.
pub(super) async fn many_keys(cluster: &mut Cluster) {
    /// A debug build is too slow to be throttled.
    const CALLS_MAX_COUNT: u64 = 200_000;
    mqctl(cluster, "topic create keyed -p 1");
    let produce = async |channel: &Channel, number: u64| {
        let mut request =
            v1::ProduceOnceRequest { idempotency_key: format!("{number:0>255}"), ..Default::default() };
        "keyed".clone_into(&mut request.topic);
        request.records = vec![v1::Record { value: Some("x".into()), ..Default::default() }];
        answer(async || ProducerServiceClient::new(channel.clone()).produce_once(request.clone()).await).await
    };
    let before = channel(cluster).await;
    let first = produce(&before, 0).await.expect("the table is empty");
    let calls = stream::iter(1..CALLS_MAX_COUNT).map(|number| produce(&before, number)).buffered(200);
    let stored_count = calls.take_while(|answer| std::future::ready(answer.is_some())).count().await;

    restart_when_full(cluster, "keys", &format!("{stored_count} idempotency keys"));
    let repeated = produce(&channel(cluster).await, 0).await.expect("a repeat needs no room");
    assert_eq!((repeated.offsets, repeated.is_repeat), (first.offsets, true));
}

/// Topics with a queue each, until either is refused. The first topic has a backlog.
pub(super) async fn many_partitions(cluster: &mut Cluster) {
    const TOPIC_PARTITIONS: i32 = 250;
    let stored_count = fill_queue(cluster, "first", &[], 4 * BATCH_RECORDS).await;
    let (channel, mut topics_count) = (channel(cluster).await, 0);
    loop {
        let topic = format!("wide-{topics_count}");
        let request = v1::CreateTopicRequest {
            topic: topic.clone(),
            partition_count: TOPIC_PARTITIONS,
            ..Default::default()
        };
        let created =
            answer(async || AdminServiceClient::new(channel.clone()).create_topic(request.clone()).await)
                .await;
        if created.is_none() || !configure_queue(&channel, &topic, GROUP, &[]).await {
            break;
        }
        topics_count += 1;
    }

    restart_when_full(
        cluster,
        "partitions",
        &format!("{} partitions with queues", topics_count * TOPIC_PARTITIONS),
    );
    drain(cluster, "first", stored_count).await;
}
