//! Kafka producers that make the partitions of a wide topic keep state, until they are refused.

use super::logs::mqctl;
use super::watch::{limit_bytes, restart_when_full, state_bytes};
use crate::chaos::kafka_client::{Client, builder};
use mq_kafka_wire::add_partitions_to_txn::{self, AddPartitionsToTxnTopic};
use mq_kafka_wire::produce::{self, PartitionProduceData, TopicProduceData};
use mq_kafka_wire::{ErrorCode, Records, end_txn, init_producer_id};
use mq_tests::cluster::{Cluster, Port};
use mq_types::Compression;
use mq_types::batch::{Batch, ProducerIdentity, TransactionPart};
use std::time::Duration;

const PARTITIONS_COUNT: i32 = 400;
/// The last version in which a transaction names its partitions first.
const PRODUCE_VERSION: i16 = 11;

/// Sends one batch to each partition of a topic.
struct Sender {
    topic: &'static str,
    clients: Vec<Client>,
    transactional_id: Option<String>,
}

async fn pause() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}

impl Sender {
    async fn connect(cluster: &Cluster, topic: &'static str, transactional_id: Option<&str>) -> Sender {
        let mut clients = Vec::new();
        for address in cluster.addresses(Port::Kafka) {
            clients.push(Client::connect(address).await);
        }
        Sender { topic, clients, transactional_id: transactional_id.map(str::to_owned) }
    }

    async fn new_producer(&mut self) -> ProducerIdentity {
        let transactional_id = self.transactional_id.clone();
        let request = init_producer_id::Request {
            transactional_id,
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        loop {
            let given = self.clients[0].call(&request).await;
            if given.error_code == ErrorCode::NONE {
                return ProducerIdentity {
                    id: given.producer_id,
                    epoch: given.producer_epoch,
                    base_sequence: 0,
                };
            }
            pause().await;
        }
    }

    /// Returns the offset of the batch in each partition; `None`: it was refused for lack of memory.
    async fn send(&mut self, batch: &Batch) -> Vec<Option<i64>> {
        let mut offsets = vec![None; PARTITIONS_COUNT as usize];
        let mut open = Vec::from_iter(0..PARTITIONS_COUNT);
        for broker in (0..self.clients.len()).cycle() {
            let data =
                |&index| PartitionProduceData { index, records: Some(Records(vec![batch.to_bytes()])) };
            let partition_data = open.iter().map(data).collect();
            let topic =
                TopicProduceData { name: self.topic.to_owned(), partition_data, ..Default::default() };
            let transactional_id = self.transactional_id.clone();
            let request =
                produce::Request { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], transactional_id };

            open.clear();
            let response = self.clients[broker].call_in(PRODUCE_VERSION, &request).await;
            for answer in &response.responses[0].partition_responses {
                let is_memory_full =
                    answer.error_message.as_ref().is_some_and(|text| text.contains("memory"));
                match answer.error_code {
                    ErrorCode::NONE => offsets[answer.index as usize] = Some(answer.base_offset),
                    ErrorCode::NOT_ENOUGH_REPLICAS if is_memory_full => {}
                    ErrorCode::NOT_LEADER_OR_FOLLOWER
                    | ErrorCode::NOT_ENOUGH_REPLICAS
                    | ErrorCode::REQUEST_TIMED_OUT => open.push(answer.index),
                    _ => panic!("{answer:?}"),
                }
            }
            if open.is_empty() {
                break;
            }
        }
        offsets
    }

    async fn begin(&mut self, producer: ProducerIdentity) {
        let topic = AddPartitionsToTxnTopic {
            name: self.topic.to_owned(),
            partitions: (0..PARTITIONS_COUNT).collect(),
        };
        let request = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: self.transactional_id.clone().expect("the sender has one"),
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: vec![topic],
        };
        loop {
            let topic = self.clients[0].call(&request).await.results_by_topic_v3_and_below.remove(0);
            if topic.results_by_partition.iter().all(|it| it.partition_error_code == ErrorCode::NONE) {
                return;
            }
            pause().await;
        }
    }

    async fn abort(&mut self, producer: ProducerIdentity) {
        let request = end_txn::Request {
            transactional_id: self.transactional_id.clone().expect("the sender has one"),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed: false,
        };
        while self.clients[0].call_in(4, &request).await.error_code != ErrorCode::NONE {
            pause().await;
        }
    }
}

fn batch_of(producer: Option<ProducerIdentity>) -> Batch {
    builder(b"x", &[1]).finish_as(producer, Compression::None)
}

/// How many committed records a topic has, by reading them.
fn consumed_count(cluster: &Cluster, topic: &str) -> usize {
    mqctl(cluster, &format!("consume {topic} -o start:end")).len() / "x\n".len()
}

/// Each producer writes one record to every partition, as the pods of a deployment do that restarts often.
pub(super) async fn short_lived_producers(cluster: &mut Cluster) {
    mqctl(cluster, &format!("topic create events -p {PARTITIONS_COUNT}"));
    let mut sender = Sender::connect(cluster, "events", None).await;
    let first = batch_of(Some(sender.new_producer().await));
    let first_offsets = sender.send(&first).await;
    let mut stored_count = first_offsets.iter().flatten().count();
    loop {
        let batch = batch_of(Some(sender.new_producer().await));
        match sender.send(&batch).await.iter().flatten().count() {
            0 => break,
            count => stored_count += count,
        }
    }
    assert!(state_bytes(cluster, "producers") < limit_bytes(cluster) / 7);

    restart_when_full(cluster, "producers", &format!("{stored_count} producers of partitions"));
    let mut sender = Sender::connect(cluster, "events", None).await;
    assert_eq!(sender.send(&first).await, first_offsets, "a retry is not stored again");
    assert_eq!(consumed_count(cluster, "events"), stored_count);
}

/// One producer aborts transactions that span all partitions.
pub(super) async fn aborted_transactions(cluster: &mut Cluster) {
    mqctl(cluster, &format!("topic create aborts -p {PARTITIONS_COUNT}"));
    let mut sender = Sender::connect(cluster, "aborts", Some("undecided")).await;
    let (mut producer, mut aborted_count) = (sender.new_producer().await, 0);
    loop {
        sender.begin(producer).await;
        let offsets = sender.send(&batch_of(Some(producer)).into_part(TransactionPart::Records)).await;
        sender.abort(producer).await;
        aborted_count += offsets.iter().flatten().count();
        if offsets.contains(&None) {
            break;
        }
        producer.base_sequence += 1;
    }

    restart_when_full(cluster, "aborts", &format!("{aborted_count} aborted transactions"));
    let offsets = Sender::connect(cluster, "aborts", None).await.send(&batch_of(None)).await;
    assert_eq!(consumed_count(cluster, "aborts"), offsets.iter().flatten().count());
}
