//! Retention and cleanup: a reader's progress, or the lack of it, costs no other reader a record.

use crate::cluster::new_cluster;
use crate::groups::commit;
use crate::queues::{ack, pull, queue};
use crate::running::{
    self, client, create_with, findings, produce, read_all, resolved, start_with, wait_until,
};
use mq_broker::queues::{DELIVER_AT_HEADER, Verdict};
use mq_broker::{Broker, QueueDefaults, wall_ms};
use mq_exchanges::{Exchanges, QueueDeclaration, VirtualHost};
use mq_testkit::Running;
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::{Compression, Offset, QuorumId};

const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "65536");

/// Starts a broker whose built-in retention has expired for every record.
async fn start_expiring_at_once() -> Running {
    start_with(&|options| {
        options.retention_interval_ms = 100;
        options.retention_ms_default = 1;
    })
    .await
}

fn log_start(broker: &Broker, topic: &str) -> u64 {
    client(broker).view(resolved(broker, topic, 0).quorum).expect("it is here").log_start.0
}

/// Appends records of which each second one begins a segment.
async fn fill(broker: &Broker, topic: &str, count: usize) {
    let value = "x".repeat(30_000);
    for _ in 0..count {
        produce(broker, topic, 0, &[&value]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_reminder_is_carried_forward_unseen_and_can_still_be_recalled() {
    let broker = start_expiring_at_once().await;
    create_with(&broker, "jobs", 1, &[SMALL_SEGMENTS]).await.unwrap();
    let jobs = queue(&broker, "jobs", &[]).await;
    let due_ms = (wall_ms() + 30 * 86_400_000).to_string();
    let mut builder = BatchBuilder::new();
    let headers = &[(DELIVER_AT_HEADER, Some(due_ms.as_bytes()))];
    builder.push(&NewRecord { value: Some(b"reminder"), headers, ..NewRecord::default() }).unwrap();
    let reminder = running::request(running::partition("jobs", 0), builder.finish(Compression::None));
    running::unary(&client(&broker), reminder).await.unwrap();

    fill(&broker, "jobs", 8).await;
    ack(&broker, &jobs, Verdict::Accept, &pull(&broker, &jobs, 8).await).await;
    wait_until("the original is deleted", || log_start(&broker, "jobs") > 0).await;
    assert_eq!(client(&broker).queues().describe(&jobs).await.unwrap().parked_count, 1);
    produce(&broker, "jobs", 0, &["new"]).await;
    let read = read_all(&broker, "jobs", 0, 9).await;
    assert!(matches!(&read[..], [(10.., value)] if value == "new"), "{read:?}");

    client(&broker).publishing().recall(&resolved(&broker, "jobs", 0), Offset(0), |_| true).await.unwrap();
    assert_eq!(client(&broker).queues().describe(&jobs).await.unwrap().parked_count, 0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_group_and_a_stream_keep_no_expired_record() {
    let broker = start_expiring_at_once().await;
    let host = VirtualHost::open(&Exchanges::start(&broker), &client(&broker), "/");
    for topic in ["shared", "streamed", "queued"] {
        create_with(&broker, topic, 1, &[]).await.unwrap();
    }
    client(&broker).queues().open("shared", "workers", QueueDefaults::ShareGroup).await.unwrap();
    let arguments = [("x-queue-type", "stream".into())].into_iter().collect();
    let stream = QueueDeclaration { is_durable: true, arguments, ..QueueDeclaration::default() };
    host.declare_queue("streamed", Some(stream)).await.unwrap();
    host.declare_queue("queued", Some(QueueDeclaration::default())).await.unwrap();

    for topic in ["queued", "shared", "streamed"] {
        produce(&broker, topic, 0, &["a"]).await;
    }
    for topic in ["shared", "streamed"] {
        wait_until("the record is deleted", || log_start(&broker, topic) == 1).await;
    }
    assert_eq!(log_start(&broker, "queued"), 0);
    assert_eq!(findings(&broker), [""; 0], "a new backlog is not abandoned");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acked_cleanup_follows_the_slowest_group_of_all_coordinators() {
    let mut cluster = new_cluster();
    let options = [1, 2, 3].map(|id| {
        let mut options = cluster.options(id);
        options.retention_interval_ms = 100;
        options
    });
    cluster.start_with(options.into()).await;
    cluster.wait_for_voters(QuorumId::CONTROLLER, 3).await;
    let broker = &cluster[1];
    create_with(broker, "jobs", 1, &[SMALL_SEGMENTS, ("cleanup.policy", "acked")]).await.unwrap();
    let jobs = queue(broker, "jobs", &[]).await;
    let groups = ["analytics", "billing", "search"];
    for group in groups {
        commit(broker, group, "jobs", 0).await;
    }

    fill(broker, "jobs", 12).await;
    ack(broker, &jobs, Verdict::Accept, &pull(broker, &jobs, 12).await).await;
    for (group, offset) in groups.into_iter().zip([12, 4, 8]) {
        commit(broker, group, "jobs", offset).await;
    }
    let quorum = resolved(broker, "jobs", 0).quorum;
    let leader = &cluster[cluster.leader(quorum).await];
    for (group, offset) in [("billing", 4), ("search", 8)] {
        wait_until("the log is trimmed", || log_start(leader, "jobs") + 2 > offset).await;
        assert_eq!(read_all(broker, "jobs", 0, offset as i64).await.len() as u64, 12 - offset);
        commit(broker, group, "jobs", 12).await;
    }
    wait_until("the log is empty", || log_start(leader, "jobs") == 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_of_a_group_outlives_its_virtual_host() {
    let broker = start_with(&|_| {}).await;
    let host = VirtualHost::open(&Exchanges::start(&broker), &client(&broker), "shop");
    host.administration().set_host(Default::default(), false).await.unwrap();
    let mut topics = Vec::new();
    for name in ["own", "read"] {
        host.declare_queue(name, Some(QueueDeclaration::default())).await.unwrap();
        let image = client(&broker).image();
        let id = image.topology.queue("shop", name).expect("it is declared").topic();
        topics.push(image.topics.get(&id).expect("it has a topic").name.clone());
    }
    commit(&broker, "analytics", &topics[1], 0).await;

    host.administration().delete_host(false).await.unwrap();
    assert!(client(&broker).topic(&topics[0]).is_err());
    assert!(client(&broker).topic(&topics[1]).is_ok());
    broker.stop().await;
}
