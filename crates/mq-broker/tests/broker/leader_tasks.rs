//! The tasks that copy a backlog end with their leadership, so a planned change of the leader repeats at most one step.

use crate::cluster::start_three;
use crate::running::{batch, client, partition, read_all, request, resolved, unary, wait_until};
use mq_broker::image::Companion;
use mq_broker::queues::PEEK_ITEMS_MAX;
use mq_broker::{ResolvedPartition, wall_ms};
use mq_testkit::{Cluster, eventually, require};
use mq_types::Offset;
use mq_types::batch::Record;
use std::collections::BTreeSet;

const STEP_COUNT: usize = PEEK_ITEMS_MAX as usize;
const BACKLOG_COUNT: usize = 20 * STEP_COUNT;

/// Moves the leadership of `source` once its first copy is in the topic `target`, and counts the copies at the end.
async fn transfer_while_copying(cluster: &Cluster, source: &ResolvedPartition) {
    let broker = &cluster[cluster.leader(source.quorum).await];
    let view = |quorum| client(broker).view(quorum).expect("every broker has a replica");
    let first_term = view(source.quorum).term;
    let target = resolved(broker, "target", 0).quorum;
    wait_until("the first step is stored", || view(target).high_watermark.0 > 0).await;
    eventually(async || {
        let session = client(broker);
        session.operations().transfer_leader(source, None, false).await.map_err(|error| error.to_string())
    })
    .await;

    let copies_count = eventually(async || {
        let copies = read_all(broker, "target", 0, 0).await;
        let distinct = BTreeSet::from_iter(copies.iter().map(|(_, value)| value));
        require(distinct.len() == BACKLOG_COUNT, "some records have no copy").map(|()| copies.len())
    })
    .await;
    // An overloaded machine may add elections of its own.
    let changes_count = (view(source.quorum).term.0 - first_term.0) as usize;
    assert!(copies_count <= BACKLOG_COUNT + changes_count * STEP_COUNT, "{copies_count} copies");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_repeats_at_most_one_step_of_dead_letters() {
    let cluster = start_three().await;
    tokio::join!(cluster.create("jobs", Some(3)), cluster.create("target", Some(3)));
    let session = client(&cluster[1]);
    let configure = async |key: &str, value: &str| {
        let set = [(key.to_owned(), value.to_owned())].into();
        session.queues().configure("jobs", "workers", set, Vec::new()).await.unwrap().partition(0).unwrap()
    };
    let jobs = configure("ttl.ms", "1").await;
    let values = Vec::from_iter((0..BACKLOG_COUNT).map(|number| number.to_string()));
    for values in values.chunks(STEP_COUNT) {
        unary(&session, request(partition("jobs", 0), batch(values.iter().map(String::as_str))))
            .await
            .unwrap();
    }
    eventually(async || {
        let summary = session.queues().describe(&jobs).await;
        require(summary.is_ok_and(|it| it.dead_count == BACKLOG_COUNT as u64), "some jobs have not expired")
    })
    .await;

    configure("dead.letter.topic", "target").await;
    transfer_while_copying(&cluster, &jobs.resolved()).await;
}

/// Committed half messages are copied by the same task.
#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_repeats_at_most_one_step_of_scheduled_records() {
    let cluster = start_three().await;
    let topic = cluster.create("target", Some(3)).await;
    let session = client(&cluster[1]);
    let to = resolved(&cluster[1], "target", 0);
    // The records become due together, so that they form a backlog.
    let due_ms = wall_ms() + 3_000;
    let mut last = None;
    for number in 0..BACKLOG_COUNT {
        let value = Some(number.to_string().into());
        let record = Record { offset: Offset(0), timestamp_ms: 1, key: None, value, headers: Vec::new() };
        last = Some(session.halves().schedule(&to, record, due_ms).await.unwrap());
    }
    last.unwrap().handle().await.unwrap();

    let image = session.image();
    let companion = image.companion(topic.id, Companion::Scheduled).unwrap();
    transfer_while_copying(&cluster, &ResolvedPartition::of(companion, 0).unwrap()).await;
}
