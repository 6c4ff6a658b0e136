//! The in-sync replicas (ISR) that Metadata lists.

use crate::client::{batch, produce_request};
use crate::running::KafkaPort;
use mq_kafka_wire::{ErrorCode, metadata};
use mq_port::Limits;
use mq_testkit::{Cluster, Running, eventually, require};
use mq_types::BrokerId;

async fn start(cluster: &mut Cluster, ids: &[u32]) {
    cluster.start(ids).await;
    for id in ids {
        let running = cluster.running.get_mut(id).expect("it has started");
        running
            .serve(Box::<mq_kafka::Kafka>::default(), Limits { threads_count: 0, ..Limits::default() })
            .await;
    }
    cluster.wait_for_connections().await;
}

/// Waits until the broker lists these replicas as in sync, and none as offline.
async fn wait_for_isr(running: &Running, expected: &[i32]) {
    let mut client = running.connect().await;
    eventually(async || {
        let mut found =
            client.call(&metadata::Request::default()).await.topics.remove(0).partitions.remove(0);
        found.isr_nodes.sort_unstable();
        require(found.isr_nodes == expected && found.offline_replicas.is_empty(), format!("{found:?}"))
    })
    .await;
}

#[tokio::test]
async fn no_broker_lists_a_running_replica_that_lags() {
    let mut cluster = Cluster::new(|options| options.limits.disk_ballast_bytes = 4_096);
    start(&mut cluster, &[1, 2, 3]).await;
    cluster.wait_for_voters(mq_types::QuorumId::CONTROLLER, 3).await;
    cluster.create("orders", Some(3)).await;
    for running in cluster.running.values() {
        wait_for_isr(running, &[1, 2, 3]).await;
    }

    cluster.stop(3).await;
    let mut client = cluster[1].connect().await;
    eventually(async || {
        let code = client.try_produce(&produce_request(0, batch(b"x").to_bytes())).await.error_code;
        require(code == ErrorCode::NONE, format!("{code:?}"))
    })
    .await;

    // A new leader has never seen broker 3 in sync, so the test need not wait for the allowed lag to pass.
    let partition = cluster[1].partition(0);
    for to in [1, 2] {
        eventually(async || {
            let _ =
                cluster[1].local().operations().transfer_leader(&partition, Some(BrokerId(to)), false).await;
            require(cluster.leader(partition.quorum).await == to, "the leader has not changed")
        })
        .await;
    }

    // A dangling link keeps the ballast from being created, as a full disk would, so broker 3 cannot catch up.
    let ballast = cluster.files(3).join("ballast");
    std::fs::remove_file(&ballast).expect("the broker made it");
    std::os::unix::fs::symlink("nowhere", &ballast).expect("it is writable");
    start(&mut cluster, &[3]).await;

    // Broker 3 can still catch up before its leader hears of the full disk. Further records make it lag again.
    let producing = async {
        let mut ticks = tokio::time::interval(std::time::Duration::from_millis(200));
        loop {
            ticks.tick().await;
            client.try_produce(&produce_request(0, batch(b"y").to_bytes())).await;
        }
    };
    let checking = async {
        for running in cluster.running.values() {
            wait_for_isr(running, &[1, 2]).await;
        }
    };
    tokio::select! {
        () = producing => unreachable!("the loop has no end"),
        () = checking => {}
    }
}
