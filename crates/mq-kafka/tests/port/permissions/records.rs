//! The requests of producers and consumers about topics, records and transactions.

use super::scene::{Scene, with};
use crate::client::{batch, builder, fetch_request, produce_request};
use crate::transactions::init_request;
use mq_kafka_wire::add_partitions_to_txn::{self as add_partitions, AddPartitionsToTxnTopic};
use mq_kafka_wire::delete_records::{self, DeleteRecordsPartition, DeleteRecordsTopic};
use mq_kafka_wire::list_offsets::{self, ListOffsetsPartition, ListOffsetsTopic};
use mq_kafka_wire::offset_for_leader_epoch::{self as epochs, OffsetForLeaderTopic};
use mq_kafka_wire::txn_offset_commit::{self, TxnOffsetCommitRequestTopic};
use mq_kafka_wire::write_txn_markers::{self, WritableTxnMarker, WritableTxnMarkerTopic};
use mq_kafka_wire::{add_offsets_to_txn, describe_producers, describe_topic_partitions as pages};
use mq_kafka_wire::{describe_transactions, end_txn, find_coordinator, init_producer_id};
use mq_kafka_wire::{list_transactions, metadata, produce};
use mq_types::Compression;
use mq_types::batch::{ProducerIdentity, TransactionPart};

/// Long enough that no transaction ends by itself.
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;

/// Returns whether the case is one of this module.
pub(super) async fn attempt(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    about_topics(scene, api, when).await
        || about_records(scene, api, when).await
        || in_transactions(scene, api, when).await
        || about_transactions(scene, api, when).await
}

async fn about_topics(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    let metadata_of = |name| {
        let topic = with!(metadata::MetadataRequestTopic { name: Some(name) });
        with!(metadata::Request { topics: Some(vec![topic]) })
    };
    match (api, when) {
        ("Metadata", "of all topics") => {
            scene.topic().await;
            scene.ask(&metadata::Request::default()).await;
        }
        ("Metadata", "of a topic") => scene.ask(&metadata_of(scene.topic().await)).await,
        ("Metadata", "that creates its topic") => scene.change(&metadata_of(scene.trial.name("TOPIC"))).await,
        ("DescribeTopicPartitions", "of all topics") => {
            scene.topic().await;
            scene.ask(&pages::Request::default()).await;
        }
        ("DescribeTopicPartitions", "of a topic") => {
            let topic = pages::TopicRequest { name: scene.topic().await };
            scene.ask(&with!(pages::Request { topics: vec![topic] })).await;
        }
        _ => return false,
    }
    true
}

async fn about_records(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    match (api, when) {
        ("Produce", "") => {
            let mut request = produce_request(0, batch(b"x").to_bytes());
            request.topic_data[0].topic_id = scene.topic_id().await;
            scene.change(&request).await;
        }
        ("Fetch", "") => {
            scene.append().await;
            let mut request = fetch_request(&[(0, 0)]);
            request.topics[0].topic_id = scene.topic_id().await;
            scene.ask(&request).await;
        }
        ("ListOffsets", "") => {
            let partitions = vec![with!(ListOffsetsPartition { timestamp: -1 })];
            let topic = ListOffsetsTopic { name: scene.topic().await, partitions };
            scene.ask(&with!(list_offsets::Request { topics: vec![topic] })).await;
        }
        ("OffsetForLeaderEpoch", "") => {
            let topic =
                OffsetForLeaderTopic { topic: scene.topic().await, partitions: vec![Default::default()] };
            scene.ask(&with!(epochs::Request { topics: vec![topic] })).await;
        }
        ("DeleteRecords", "") => {
            scene.append().await;
            let partitions = vec![with!(DeleteRecordsPartition { offset: 1 })];
            let topic = DeleteRecordsTopic { name: scene.topic().await, partitions };
            scene.change(&with!(delete_records::Request { topics: vec![topic] })).await;
        }
        ("DescribeProducers", "") => {
            let topic =
                describe_producers::TopicRequest { name: scene.topic().await, partition_indexes: vec![0] };
            scene.ask(&describe_producers::Request { topics: vec![topic] }).await;
        }
        ("InitProducerId", "") => scene.ask(&init_producer_id::Request::default()).await,
        _ => return false,
    }
    true
}

async fn in_transactions(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    let (transactional_id, group_id) = (scene.transactional_id(), scene.group());
    match (api, when) {
        ("InitProducerId", "of a transactional id") => {
            scene.change(&init_request(&transactional_id, TRANSACTION_TIMEOUT_MS)).await;
        }
        ("Produce", "in a transaction") => {
            let producer = init(scene).await;
            scene.change(&produce_as(scene, producer).await).await;
        }
        ("AddPartitionsToTxn", "") => {
            let (producer_id, producer_epoch) = init(scene).await;
            let topic = AddPartitionsToTxnTopic { name: scene.topic().await, partitions: vec![0] };
            let request = add_partitions::Request {
                v3_and_below_transactional_id: transactional_id,
                v3_and_below_producer_id: producer_id,
                v3_and_below_producer_epoch: producer_epoch,
                v3_and_below_topics: vec![topic],
            };
            scene.change(&request).await;
        }
        ("AddOffsetsToTxn", "") => {
            let (producer_id, producer_epoch) = init(scene).await;
            let request =
                add_offsets_to_txn::Request { transactional_id, producer_id, producer_epoch, group_id };
            scene.change(&request).await;
        }
        ("TxnOffsetCommit", "") => {
            let (producer_id, producer_epoch) = init(scene).await;
            let partitions = vec![Default::default()];
            let request = txn_offset_commit::Request {
                transactional_id,
                group_id,
                producer_id,
                producer_epoch,
                topics: vec![TxnOffsetCommitRequestTopic { name: scene.topic().await, partitions }],
                ..Default::default()
            };
            scene.change(&request).await;
        }
        ("EndTxn", "") => {
            let (producer_id, producer_epoch) = begin(scene).await;
            let request = end_txn::Request { transactional_id, producer_id, producer_epoch, committed: true };
            scene.change(&request).await;
        }
        _ => return false,
    }
    true
}

async fn about_transactions(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    let ids = vec![scene.transactional_id()];
    match (api, when) {
        ("FindCoordinator", "of a transactional id") => {
            scene.ask(&with!(find_coordinator::Request { key_type: 1, coordinator_keys: ids })).await;
        }
        ("ListTransactions", "") => {
            init(scene).await;
            scene.ask(&list_transactions::Request::default()).await;
        }
        ("DescribeTransactions", "") => {
            begin(scene).await;
            scene.ask(&describe_transactions::Request { transactional_ids: ids }).await;
        }
        ("WriteTxnMarkers", "") => {
            let (producer_id, producer_epoch) = begin(scene).await;
            let topics =
                vec![WritableTxnMarkerTopic { name: scene.topic().await, partition_indexes: vec![0] }];
            let marker = WritableTxnMarker { producer_id, producer_epoch, topics, ..Default::default() };
            scene.change(&write_txn_markers::Request { markers: vec![marker] }).await;
        }
        _ => return false,
    }
    true
}

/// Returns the id and the epoch of the transactional id's new producer.
async fn init(scene: &mut Scene<'_>) -> (i64, i16) {
    let given = scene.prepare(&init_request(&scene.transactional_id(), TRANSACTION_TIMEOUT_MS)).await;
    (given.producer_id, given.producer_epoch)
}

/// Opens a transaction with one record.
async fn begin(scene: &mut Scene<'_>) -> (i64, i16) {
    let producer = init(scene).await;
    scene.prepare(&produce_as(scene, producer).await).await;
    producer
}

async fn produce_as(scene: &Scene<'_>, (id, epoch): (i64, i16)) -> produce::Request {
    let identity = ProducerIdentity { id, epoch, base_sequence: 0 };
    let batch = builder(b"x", &[1]).finish_as(Some(identity), Compression::None);
    let mut request = produce_request(0, batch.into_part(TransactionPart::Records).to_bytes());
    request.topic_data[0].topic_id = scene.topic_id().await;
    produce::Request { transactional_id: Some(scene.transactional_id()), ..request }
}
