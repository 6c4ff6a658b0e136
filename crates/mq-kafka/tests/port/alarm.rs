//! Producers during the memory alarm of any broker of their partition.

use crate::client::{base_offsets, batch, fetch_request, produce_request};
use crate::running::{KafkaPort, start_cluster_with};
use mq_broker::memory::{Footprint, MemoryLimit};
use mq_kafka_wire::{ErrorCode, metadata, produce};
use mq_testkit::{eventually, require};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

#[tokio::test]
async fn records_with_acks_0_wait_for_the_alarm_of_any_replica() {
    let alarmed_id = Arc::new(AtomicU32::new(0));
    let brokers = start_cluster_with(&[1, 1, 1], &|options| {
        let (alarmed_id, id) = (Arc::clone(&alarmed_id), options.broker_id.0);
        let measure = move || {
            let heap_mib = if alarmed_id.load(Ordering::Relaxed) == id { 250 } else { 50 };
            Some(Footprint { heap_bytes: heap_mib << 20, socket_bytes: 0 })
        };
        options.limits.memory = MemoryLimit::new(256 << 20);
        options.memory_probe = Some(Arc::new(measure));
    })
    .await;
    brokers[0].create("orders", 1).await;
    let request = |acks| produce::Request { acks, ..produce_request(0, batch(b"x").to_bytes()) };
    let mut observer = brokers[0].connect().await;
    let leader_id = eventually(async || {
        let found = observer.call(&metadata::Request::default()).await.topics.remove(0).partitions.remove(0);
        require(found.leader_id > 0, "there is no leader").map(|()| found.leader_id)
    })
    .await;
    let mut observer = brokers[leader_id as usize - 1].connect().await;
    let mut stored_count = 0;

    for id in 1..=3 {
        alarmed_id.store(id, Ordering::Relaxed);
        let mut is_refused = async || {
            let code = observer.try_produce(&request(-1)).await.error_code;
            stored_count += u64::from(code == ErrorCode::NONE);
            require(code == ErrorCode::NOT_ENOUGH_REPLICAS, format!("{code:?}"))
        };
        eventually(&mut is_refused).await;

        // Each broker gets a record, so two of them are forwarded.
        let mut producers = Vec::new();
        for broker in &brokers {
            let mut producer = broker.connect().await;
            producer.send(9, &request(0)).await;
            producers.push(producer);
        }
        for _ in 0..20 {
            is_refused().await.expect("the alarm lasts");
        }
        alarmed_id.store(0, Ordering::Relaxed);

        stored_count += producers.len() as u64;
        eventually(async || {
            let fetched = observer.fetch(&fetch_request(&[(0, 0)])).await;
            let offsets = base_offsets(&fetched[0]);
            require(offsets.len() as u64 == stored_count, format!("{offsets:?}, expected {stored_count}"))
        })
        .await;
    }
}
