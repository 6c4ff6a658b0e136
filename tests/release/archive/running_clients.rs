//! Clients that keep running while a standby takes over, with the positions, epochs and topic ids of the old primary.

use crate::fixtures::brokers::{Clients, cluster_in, wait_until};
use crate::fixtures::clients::Kafka;
use crate::fixtures::subjects::transactions::Producer;
use bytes::Bytes;
use mq_client::{Client, Options, ProducerOptions, ProducerRecord};
use mq_kafka_wire::fetch::{self, FetchPartition, FetchTopic};
use mq_kafka_wire::offset_for_leader_epoch::{
    self as epochs, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use mq_kafka_wire::{ErrorCode, metadata};
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::scratch;
use mq_types::Batch;
use std::fs;
use std::path::Path;

/// Two single brokers with one store. The first has the topic `t` with one record.
fn sites(dir: &Path) -> [Cluster; 2] {
    let sites = ["east", "west"].map(|name| {
        fs::create_dir(dir.join(name)).expect("the directory is writable");
        let mut brokers = cluster_in(&dir.join(name), 1);
        brokers.set("MQ__STORE__URL", &dir.join("store").to_string_lossy());
        brokers.start_all();
        brokers
    });
    sites[0].ok("topic create t -p 1");
    sites[0].ok("produce t first");
    sites
}

fn follow(primary: &Cluster, standby: &Cluster) {
    primary.ok("backup create");
    let status: serde_json::Value =
        serde_json::from_str(&primary.ok("backup status -o json")).expect("it is JSON");
    let archive = status["archive_id"].as_str().expect("it is text");
    standby.ok(&format!("standby start --archive {archive} --replace --yes"));
}

fn connect(brokers: &Cluster) -> Kafka {
    Kafka::anonymous(brokers.addresses(Port::Kafka)[0])
}

fn described_epoch(kafka: &mut Kafka) -> i32 {
    let topic = metadata::MetadataRequestTopic { name: Some("t".to_owned()), ..Default::default() };
    let request = metadata::Request { topics: Some(vec![topic]), ..Default::default() };
    let response = kafka.call(12, &request, |response| response.topics[0].partitions[0].error_code);
    response.topics[0].partitions[0].leader_epoch
}

/// The epoch of the batch at offset 1.
fn fetched_epoch(kafka: &mut Kafka, current_leader_epoch: i32) -> Result<i32, ErrorCode> {
    let partition = FetchPartition {
        current_leader_epoch,
        fetch_offset: 1,
        partition_max_bytes: 1,
        ..Default::default()
    };
    let topics =
        vec![FetchTopic { topic: "t".to_owned(), partitions: vec![partition], ..Default::default() }];
    let request = fetch::Request { topics, ..Default::default() };
    let (code, response) =
        kafka.try_call(12, &request, |response| response.responses[0].partitions[0].error_code);
    if code != ErrorCode::NONE {
        return Err(code);
    }
    let records = response.responses[0].partitions[0].records.as_ref().expect("there are records");
    Ok(Batch::decode(Bytes::from(records.0.concat())).expect("it is one batch").leader_epoch())
}

fn end_of_epoch(kafka: &mut Kafka, leader_epoch: i32) -> i64 {
    let partitions = vec![OffsetForLeaderPartition { leader_epoch, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopic { topic: "t".to_owned(), partitions }];
    let request = epochs::Request { topics, ..Default::default() };
    let response = kafka.call(4, &request, |response| response.topics[0].partitions[0].error_code);
    response.topics[0].partitions[0].end_offset
}

#[test]
fn a_kafka_consumer_learns_which_offsets_a_failover_has_reused() {
    let dir = scratch();
    let [mut east, west] = sites(dir.path());
    follow(&east, &west);
    east.ok("produce t lost");
    let old_epoch = described_epoch(&mut connect(&east));
    east.kill_all();
    west.ok("standby promote --fence");
    west.ok("produce t new");

    let kafka = &mut connect(&west);
    assert_eq!(end_of_epoch(kafka, old_epoch), 1, "a consumer at offset 2 would skip the new record");
    assert_eq!(fetched_epoch(kafka, old_epoch), Err(ErrorCode::FENCED_LEADER_EPOCH));

    let epoch = described_epoch(kafka);
    assert!(epoch > old_epoch, "clients ignore metadata whose epoch has fallen from {old_epoch} to {epoch}");
    assert_eq!(end_of_epoch(kafka, epoch), 2);
    assert_eq!(fetched_epoch(kafka, epoch), Ok(epoch));

    // The epochs also rise on the way back.
    east.start_all();
    follow(&west, &east);
    drop(west);
    east.ok("standby promote --fence");
    let kafka = &mut connect(&east);
    assert!(described_epoch(kafka) > epoch);
    assert_eq!(end_of_epoch(kafka, epoch), 2);
}

#[test]
fn a_rust_producer_continues_with_the_promoted_topic() {
    let dir = scratch();
    let [mut east, mut west] = sites(dir.path());
    let endpoints = [east.endpoints(Port::Grpc), west.endpoints(Port::Grpc)].concat();
    // The client takes the first cluster that answers for its own.
    west.kill_all();
    let runtime = tokio::runtime::Runtime::new().expect("the system gives threads");
    let producer = runtime.block_on(async {
        let client = Client::connect(endpoints, Options::default()).await.expect("it listens");
        client.producer("t", ProducerOptions::default()).await.expect("the topic exists")
    });
    let send = |value: &'static str| {
        let sent = runtime.block_on(async { producer.send(ProducerRecord::value(value)).await.await });
        sent.expect("the record is appended");
    };
    send("second");

    west.start_all();
    follow(&east, &west);
    east.kill_all();
    west.ok("standby promote --fence");

    send("third");
    send("fourth");
    assert_eq!(west.ok("consume t -o start:end -f %v,"), "first,second,third,fourth,");
}

#[test]
fn a_former_primary_forgets_the_transactional_ids_that_would_fence_their_producers() {
    let dir = scratch();
    let [east, west] = sites(dir.path());
    let kafka = &mut connect(&east);
    Producer::start(kafka, "stale-idle".to_owned());
    Producer::start(kafka, "stale-open".to_owned()).write(kafka, "t", "uncommitted");
    let count = || east.ok("transaction list").matches("stale-").count();
    assert_eq!(count(), 2);

    follow(&east, &west);
    west.ok("standby promote --fence");
    follow(&west, &east);
    wait_until(count, |count| *count == 0);
}
