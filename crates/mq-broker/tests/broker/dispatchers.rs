//! Subscribers with several partitions, for which their broker's dispatcher waits.

use crate::cluster::start_three;
use crate::queues::queue;
use crate::running::{LONG, client, create, produce, start};
use futures::future::select_all;
use mq_broker::queues::{Ack, Role, Verdict};
use mq_broker::{Broker, Credit, Locked, QueuePartition, SubscribeOptions, Subscription};
use mq_model::controller::Request;
use mq_testkit::{eventually, require};
use mq_types::ErrorReason;
use std::collections::BTreeSet;
use tokio::time::timeout;

fn options(records: u64) -> SubscribeOptions {
    SubscribeOptions {
        credit: Credit { records, bytes: u64::MAX },
        lock_ms: 600_000,
        ..SubscribeOptions::default()
    }
}

async fn subscribe(broker: &Broker, of: &QueuePartition, options: SubscribeOptions) -> Subscription {
    client(broker).queues().subscribe(vec![of.queue.clone()], options).await.expect("a subscription")
}

async fn subscribe_many(broker: &Broker, of: &QueuePartition, count: usize) -> Vec<Subscription> {
    futures::future::join_all((0..count).map(|_| subscribe(broker, of, options(1)))).await
}

async fn grow_to_three(broker: &Broker) {
    let grow = Request::AddPartitions {
        name: "jobs".to_owned(),
        topic_id: None,
        partition_count: 3,
        validate_only: false,
    };
    client(broker).change_metadata(grow).await.expect("more partitions");
}

/// The next delivery to any of these, and who has got it.
async fn next_of(workers: &[Subscription]) -> (usize, Locked) {
    let any = select_all(workers.iter().map(|worker| Box::pin(worker.next())));
    let (locked, index, _) = timeout(LONG, any).await.expect("a record comes");
    (index, locked.expect("a record"))
}

async fn answer(worker: &Subscription, locked: &Locked, verdict: Verdict) {
    let tokens = locked.deliveries.iter().map(|delivery| delivery.token).collect();
    assert_eq!(worker.acknowledge(&locked.from, Ack::new(verdict, tokens)).await, Ok(Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_workers_are_counted_but_known_only_to_the_first_partition() {
    let broker = start().await;
    create(&broker, "jobs", 4).await;
    let jobs = queue(&broker, "jobs", &[]).await;
    let mut workers = subscribe_many(&broker, &jobs, 5).await;

    for of in jobs.queue.partitions() {
        let summary = client(&broker).queues().describe(&of).await.unwrap();
        assert_eq!(summary.subscribers_count, 5);
        assert_eq!(summary.consumers.len(), if of.partition == 0 { 5 } else { 0 });
    }
    let exclusive = SubscribeOptions { role: Role::Exclusive, ..options(1) };
    let refused = client(&broker).queues().subscribe(vec![jobs.queue.clone()], exclusive.clone()).await;
    assert_eq!(refused.err().map(|error| error.reason()), Some(ErrorReason::QueueInUse));

    while let Some(worker) = workers.pop() {
        assert_eq!(worker.close().await as usize, workers.len());
    }
    let _only = subscribe(&broker, &jobs, exclusive).await;
    let refused = client(&broker).queues().subscribe(vec![jobs.queue.clone()], options(1)).await;
    assert_eq!(refused.err().map(|error| error.reason()), Some(ErrorReason::QueueInUse));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_is_divided_and_no_worker_exceeds_its_prefetch() {
    let broker = start().await;
    create(&broker, "jobs", 3).await;
    let jobs = queue(&broker, "jobs", &[]).await;
    let workers = subscribe_many(&broker, &jobs, 6).await;
    produce(&broker, "jobs", 1, &["a", "b", "c", "d"]).await;
    produce(&broker, "jobs", 2, &["e", "f", "g"]).await;

    let mut held = Vec::new();
    for _ in &workers {
        held.push(next_of(&workers).await);
    }
    assert_eq!(BTreeSet::from_iter(held.iter().map(|(index, _)| *index)).len(), 6);
    assert!(held.iter().all(|(_, locked)| locked.deliveries.len() == 1));

    let (index, locked) = &held[3];
    answer(&workers[*index], locked, Verdict::Accept).await;
    assert_eq!(next_of(&workers).await.0, *index);
}

#[tokio::test]
async fn the_backlog_of_one_queue_does_not_starve_a_workers_other_queue() {
    let broker = start().await;
    let mut queues = Vec::new();
    for topic in ["first", "second"] {
        create(&broker, topic, 1).await;
        queues.push(queue(&broker, topic, &[]).await.queue);
        produce(&broker, topic, 0, &["job"; 40]).await;
    }
    let workers = [client(&broker).queues().subscribe(queues, options(1)).await.unwrap()];

    let mut first_count = 0;
    for _ in 0..40 {
        let (_, locked) = next_of(&workers).await;
        first_count += usize::from(locked.from.queue.topic.name == "first");
        answer(&workers[0], &locked, Verdict::Accept).await;
    }
    assert!((10..=30).contains(&first_count), "{first_count} of 40 jobs are of the first queue");
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_follow_new_partitions_a_single_consumer_and_the_end_of_their_queue() {
    let broker = start().await;
    create(&broker, "jobs", 2).await;
    let jobs = queue(&broker, "jobs", &[]).await;
    let workers = subscribe_many(&broker, &jobs, 2).await;
    grow_to_three(&broker).await;
    produce(&broker, "jobs", 2, &["new"]).await;
    let (index, locked) = next_of(&workers).await;
    answer(&workers[index], &locked, Verdict::Accept).await;

    queue(&broker, "jobs", &[("single.consumer", "true")]).await;
    let mut receivers = BTreeSet::new();
    for _ in 0..4 {
        produce(&broker, "jobs", 1, &["ordered"]).await;
        let (index, locked) = next_of(&workers).await;
        answer(&workers[index], &locked, Verdict::Accept).await;
        receivers.insert(index);
    }
    assert_eq!(receivers.len(), 1);

    create(&broker, "others", 2).await;
    let others = queue(&broker, "others", &[]).await;
    let paused = subscribe(&broker, &others, options(0)).await;
    client(&broker).queues().delete(&others.queue).await.unwrap();
    let ended = timeout(LONG, paused.next()).await.expect("the worker is told");
    assert_eq!(ended.unwrap_err().reason(), ErrorReason::UnknownQueue);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_broker_leaves_records_to_another_and_both_outlast_a_leader() {
    let mut cluster = start_three().await;
    cluster.create("jobs", Some(3)).await;
    grow_to_three(&cluster[1]).await;
    let jobs = queue(&cluster[1], "jobs", &[]).await;
    for broker in [2, 3] {
        eventually(async || {
            require(client(&cluster[broker]).queues().find("jobs", "workers").is_ok(), "no queue")
        })
        .await;
    }
    let workers =
        [subscribe(&cluster[1], &jobs, options(1)).await, subscribe(&cluster[2], &jobs, options(1)).await];
    produce(&cluster[1], "jobs", 0, &["slow"]).await;
    let (busy, slow) = next_of(&workers).await;

    for partition in 0..3 {
        produce(&cluster[1], "jobs", partition, &["quick"]).await;
        let (index, locked) = next_of(&workers).await;
        assert_ne!(index, busy);
        answer(&workers[index], &locked, Verdict::Accept).await;
    }

    cluster.kill(3).await;
    answer(&workers[busy], &slow, Verdict::Accept).await;
    for partition in 0..3 {
        let of = jobs.queue.partition(partition).unwrap();
        eventually(async || {
            let summary = client(&cluster[1]).queues().describe(&of).await;
            require(
                summary.is_ok_and(|summary| summary.subscribers_count == 2),
                "the workers are not counted",
            )
        })
        .await;
    }
}
