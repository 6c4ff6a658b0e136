//! Topics whose lists of segments or objects grow until their records are refused.
//!
//! Only the total of all state limits these lists, and filling that alone would take gigabytes of disk for each broker. So other state
//! is added first.

use super::logs::mqctl;
use super::state::{self, GROUP, PARTITIONS_COUNT, channel, configure_queue, drain_exactly};
use super::watch::{restart_when_full, state_bytes};
use futures::future::join_all;
use mq_proto::v1;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_tests::cluster::Cluster;
use mq_wait::require;
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tonic::Code;
use tonic::transport::Channel;

const TOPIC: &str = "listed";
/// The smallest size of a segment and of an object.
const PIECE_BYTES: usize = 64 << 10;
/// The records that each partition gets between two looks at the brokers.
const ROUND_RECORDS: u64 = 32;

/// Stores a numbered record that fills a segment or an object. False: it is refused because the lists are full.
async fn store(channel: &Channel, topic: &str, partition: i32, number: u64) -> bool {
    let (key, value) = (Some(vec![7; PIECE_BYTES].into()), Some(number.to_string().into()));
    let request = v1::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(partition),
        records: vec![v1::Record { key, value, ..Default::default() }],
        ..Default::default()
    };
    while let Err(refused) = ProducerServiceClient::new(channel.clone()).produce(request.clone()).await {
        if refused.message().contains("no memory for more segments") {
            return false;
        }
        assert!([Code::Unavailable, Code::ResourceExhausted].contains(&refused.code()), "{refused}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    true
}

async fn create(cluster: &Cluster, configs: &str) {
    mqctl(cluster, &format!("topic create {TOPIC} -p {PARTITIONS_COUNT} {configs}"));
    mqctl(cluster, "topic create short -p 1");
    assert!(configure_queue(&channel(cluster).await, TOPIC, GROUP, &[]).await);
}

/// Writes until records are refused, restarts the brokers, and consumes all. A record adds `listed_bytes` to the lists.
async fn fill_and_drain(cluster: &mut Cluster, what: &str, listed_bytes: u64) {
    let (before, next, refused) = (channel(cluster).await, Cell::new(0), RefCell::new(Vec::new()));
    while refused.borrow().is_empty() {
        join_all((0..PARTITIONS_COUNT).map(async |partition| {
            for _ in 0..ROUND_RECORDS {
                let number = next.replace(next.get() + 1);
                if !store(&before, TOPIC, partition, number).await {
                    return refused.borrow_mut().push(number);
                }
            }
        }))
        .await;

        // Uploads follow the writes, and only sealed segments are uploaded.
        let listed_count = next.get().saturating_sub(8 * ROUND_RECORDS * PARTITIONS_COUNT as u64);
        cluster.wait_for(|cluster| {
            require(state_bytes(cluster, "segments") >= listed_count * listed_bytes, "the lists lag behind")
        });
    }

    // A topic with short lists still accepts records.
    assert!(store(&before, "short", 0, 0).await);
    let refused = refused.into_inner();
    restart_when_full(cluster, "segments", &format!("{} {what}", next.get() - refused.len() as u64));
    drain_exactly(cluster, TOPIC, (0..next.get()).filter(|number| !refused.contains(number)).collect()).await;
}

pub(super) async fn many_segments(cluster: &mut Cluster) {
    create(cluster, &format!("-c segment.bytes={PIECE_BYTES}")).await;
    state::many_partitions(cluster).await;
    fill_and_drain(cluster, "segments", 2_560).await;
}

pub(super) async fn many_objects(cluster: &mut Cluster) {
    cluster.kill_all();
    cluster.set("MQ__STORE__OBJECT_BYTES", &PIECE_BYTES.to_string());
    cluster.start_all();
    create(cluster, "-c remote.storage.enable=true -c segment.bytes=4000000 -c local.retention.bytes=1")
        .await;
    state::many_groups(cluster).await;
    state::many_partitions(cluster).await;
    fill_and_drain(cluster, "objects", 160).await;
}
