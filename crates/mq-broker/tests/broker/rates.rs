//! Pulls without a consumer from queues with a rate, as share groups, HTTP workers and RocketMQ's clients make them.

use crate::queues::queue;
use crate::running::{LONG, client, create, produce, start};
use mq_broker::{Broker, Credit, QueuePartition};
use mq_testkit::{eventually, require};
use std::time::Duration;

/// A queue with these configs on a new topic, which has so many records in each partition.
async fn filled(
    broker: &Broker,
    topic: &str,
    counts: &[usize],
    configs: &[(&str, &str)],
) -> Vec<QueuePartition> {
    create(broker, topic, counts.len() as u32).await;
    for (partition, count) in counts.iter().enumerate().filter(|(_, count)| **count > 0) {
        produce(broker, topic, partition as i64, &vec!["job"; *count]).await;
    }
    queue(broker, topic, configs).await.queue.partitions().collect()
}

/// The topic and the partition of the next record.
async fn pull_one(broker: &Broker, from: &[QueuePartition], wait: Duration) -> Option<(String, u32)> {
    let credit = Credit { records: 1, bytes: u64::MAX };
    let locked =
        client(broker).queues().pull(from, credit, wait, 0).await.expect("there is a leader").pop()?;
    Some((locked.from.queue.topic.name.clone(), locked.from.partition))
}

/// Each change of the partition leaves one in line for a permit that nobody uses.
#[tokio::test(flavor = "multi_thread")]
async fn pulls_stay_with_one_partition_for_a_while_and_reach_all() {
    let broker = start().await;
    let from = filled(&broker, "t", &[16; 4], &[("rate.max", "200/1s")]).await;
    let mut partitions = Vec::new();
    for _ in 0..64 {
        partitions.push(pull_one(&broker, &from, LONG).await.expect("records are left").1);
    }
    // The first pulls may come before the partitions have read their records.
    let turns_count = partitions.chunk_by(|one, next| one == next).count();
    assert!((4..=12).contains(&turns_count), "{partitions:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_is_empty_or_at_another_limit_holds_up_no_other() {
    let broker = start().await;
    let from = filled(&broker, "t", &[5, 0, 5], &[("rate.max", "20/1s"), ("locks.max", "1")]).await;
    let mut partitions = Vec::new();
    for _ in 0..2 {
        partitions.push(pull_one(&broker, &from, LONG).await.expect("a partition has no lock").1);
    }
    partitions.sort_unstable();
    assert_eq!(partitions, [0, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_queue_holds_up_no_other_topic() {
    let broker = start().await;
    let mut from = filled(&broker, "slow", &[5, 5], &[("rate.max", "1/1h")]).await;
    pull_one(&broker, &from, Duration::from_millis(200)).await;
    from.extend(filled(&broker, "fast", &[0, 0], &[]).await);

    let (pulled, _) = tokio::join!(pull_one(&broker, &from, LONG), produce(&broker, "fast", 1, &["job"]));
    assert_eq!(pulled, Some(("fast".to_owned(), 1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_waits_briefly_only_where_it_would_miss_throttled_records() {
    let broker = start().await;
    let from = filled(&broker, "t", &[0, 5], &[("rate.max", "1/1h")]).await;
    let session = client(&broker);
    let wait = eventually(async || {
        pull_one(&broker, &from, Duration::ZERO).await;
        session
            .queues()
            .wait_beside_throttled(&from[..1])
            .await
            .ok_or_else(|| "nothing is throttled".to_owned())
    })
    .await;
    assert_eq!(wait, Duration::from_mins(30));
    assert_eq!(session.queues().wait_beside_throttled(&from[1..]).await, None);
    assert_eq!(session.queues().wait_beside_throttled(&from).await, None);

    queue(&broker, "t", &[("paused", "true")]).await;
    eventually(async || {
        require(session.queues().wait_beside_throttled(&from[..1]).await.is_none(), "it is throttled")
    })
    .await;
}
