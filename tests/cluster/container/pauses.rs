//! Clients that stop reading their sockets for a while.

use super::logs::mqctl;
use super::watch::check_within_limit;
use crate::chaos::amqp_client::{Client, ack, consume, declare, qos};
use crate::chaos::kafka_client::{self, fetch_request};
use crate::hostile::amqp::open;
use futures::future::join_all;
use mq_amqp_wire::Method;
use mq_tests::cluster::{Cluster, Port};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Longer than a broker waits before it closes a connection whose memory others need.
const PAUSE: Duration = Duration::from_secs(6);

/// Workers that do not read while they work, like those of pika, with a prefetch that is larger than the broker's memory.
pub(super) async fn busy_workers(cluster: &Cluster, count: usize, job_bytes: usize) {
    let jobs_count = ((300 << 20) / job_bytes as u64).next_multiple_of(10);
    let connect = |number: usize| open(cluster.hosts[number % cluster.count()].address(Port::Amqp));
    let (queue, body) = (format!("jobs-{job_bytes}"), vec![7; job_bytes]);
    let mut publisher = connect(0).await;
    publisher.ok(&declare(&queue, false, &[])).await;
    publisher.ok(&Method::ConfirmSelect { no_wait: false }).await;
    for sent_count in (0..jobs_count).step_by(10) {
        (0..10).for_each(|_| publisher.publish(&queue, &body));
        publisher.confirms(sent_count, sent_count + 10).await;
    }

    // Each worker may hold its part of all jobs, and does the first one slowly.
    let done_count = watch::Sender::new(0);
    let work = async |number| {
        let mut worker = connect(number).await;
        worker.ok(&qos((jobs_count / count as u64) as u16, false)).await;
        worker.ok(&consume(&queue, false, &[])).await;
        for own_count in 0.. {
            let job = worker.delivery().await;
            assert!(!job.is_redelivered && job.body == body, "a worker was disconnected");
            if own_count == 0 {
                sleep(PAUSE).await;
            }
            worker.send(&ack(job.tag, false));
            done_count.send_modify(|count| *count += 1);
        }
    };
    let check = async {
        sleep(PAUSE).await;
        check_within_limit(cluster, &format!("{count} busy workers with jobs of {job_bytes} bytes"));
        _ = done_count.subscribe().wait_for(|count| *count >= jobs_count).await;
    };
    tokio::select! {
        _ = join_all((0..count).map(work)) => {}
        () = check => {}
    }
}

/// Kafka consumers with a backlog that pause in the middle of a fetch, and then continue.
pub(super) async fn paused_consumers(cluster: &Cluster) {
    const CONSUMERS_COUNT: usize = 250;
    mqctl(cluster, "topic create orders -p 4");
    mqctl(cluster, "bench produce orders -n 2000 --record-size 10KiB --batch-size 100KiB");

    let request = fetch_request(&[(0, 0), (1, 0), (2, 0), (3, 0)]);
    let request = mq_kafka_wire::fetch::Request { max_bytes: 50 << 20, ..request };
    let mut consumers = Vec::new();
    for address in cluster.addresses(Port::Kafka).into_iter().cycle().take(CONSUMERS_COUNT) {
        let mut consumer = kafka_client::Client::connect(address).await;
        consumer.send(12, &request).await;
        consumers.push(consumer);
    }
    sleep(PAUSE).await;
    check_within_limit(cluster, &format!("{CONSUMERS_COUNT} paused consumers"));

    let answered = join_all(consumers.iter_mut().map(kafka_client::Client::frame)).await;
    assert_eq!(answered.iter().flatten().count(), CONSUMERS_COUNT, "consumers were disconnected");
}

/// Connections that have logged in and do nothing, until the broker closes new ones.
pub(super) async fn idle_connections(cluster: &Cluster) {
    let address = cluster.hosts[0].address(Port::Amqp);
    let mut clients = Vec::new();
    while let Ok(client) = Client::connect(address).await.log_in("PLAIN", b"\0guest\0guest").await {
        clients.push(client);
    }
    check_within_limit(cluster, &format!("{} connections", clients.len()));

    clients[0].ok(&declare("reachable", false, &[])).await;
}
