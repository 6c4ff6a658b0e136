//! The clients of Kafka's transactions: a producer that writes each one to all partitions of a topic, and a reader of
//! committed records for each partition.
//!
//! The producer follows KIP-890. With KIP-98 a request that a paused broker has kept could get into a later transaction.

use super::judged::{Failed, Judged, answer};
use super::kafka_client::{Client, builder, fetch_request, produce_request};
use mq_checker::deliveries::Fact;
use mq_kafka_wire::{ErrorCode, Request, end_txn, fetch, init_producer_id, produce};
use mq_tests::cluster::BROKERS;
use mq_types::Compression;
use mq_types::batch::{ProducerIdentity, TransactionPart};
use mqctl::kafka::Chunk;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

pub(crate) const PRODUCER: &str = "the transactional producer";
/// The topic of the requests that `kafka_client` makes.
pub(crate) const TOPIC: &str = "orders";
pub(crate) const PARTITIONS: usize = 2;
const TRANSACTIONAL_ID: &str = "chaos";
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// The last versions of Produce and Fetch that name topics, and those of InitProducerId and EndTxn for KIP-890.
const RECORDS_VERSION: i16 = 12;
const TRANSACTION_VERSION: i16 = 5;
/// How often a request is sent before its client starts anew.
const ATTEMPTS_MAX: u32 = 12;
/// The pause after each round of the brokers.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(crate) fn start(judged: &Arc<Judged>, clients: &mut JoinSet<()>) {
    let mut brokers = Brokers::new(judged);
    clients.spawn(async move {
        while !brokers.judged.has_ended(PRODUCER) {
            let ended = write(&mut brokers).await;
            brokers.judged.note(PRODUCER, ended);
        }
    });
    for partition in 0..PARTITIONS as i32 {
        let mut brokers = Brokers::new(judged);
        clients.spawn(async move {
            let mut offset = 0;
            loop {
                let ended = read(&mut brokers, partition, &mut offset).await;
                brokers.judged.note("a reader", ended);
            }
        });
    }
}

/// A client's connections.
struct Brokers {
    judged: Arc<Judged>,
    clients: [Option<Client>; BROKERS],
    current: usize,
}

impl Brokers {
    fn new(judged: &Arc<Judged>) -> Brokers {
        Brokers {
            judged: judged.clone(),
            clients: Default::default(),
            current: rand::random_range(0..BROKERS),
        }
    }

    /// Sends the same request to one broker after the other, until one carries it out.
    async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        error_of: fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, Failed> {
        let mut problem = Failed::new();
        for attempt in 1..=ATTEMPTS_MAX {
            let (address, client) = (self.judged.addresses[self.current], self.clients[self.current].take());
            let answered = answer(async move {
                let mut client = match client {
                    Some(client) => client,
                    None => Client::try_connect(address).await?,
                };
                Some((client.try_call_in(version, request).await?, client))
            });
            problem = match answered.await {
                Ok((response, client)) => {
                    self.clients[self.current] = Some(client);
                    match error_of(&response) {
                        ErrorCode::NONE => return Ok(response),
                        code => code.to_string(),
                    }
                }
                Err(failed) => failed,
            };
            self.current = (self.current + 1) % BROKERS;
            if attempt.is_multiple_of(BROKERS as u32) {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        Err(format!("{}: {problem}", R::API.name))
    }
}

/// One life of the producer, whose start aborts what the last one has left open.
async fn write(brokers: &mut Brokers) -> Result<(), Failed> {
    let judged = brokers.judged.clone();
    let transactional_id = TRANSACTIONAL_ID.to_owned();
    let init = init_producer_id::Request {
        transactional_id: Some(transactional_id.clone()),
        transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
        ..Default::default()
    };
    let given = brokers.call(TRANSACTION_VERSION, &init, |response| response.error_code).await?;
    let mut producer =
        ProducerIdentity { id: given.producer_id, epoch: given.producer_epoch, base_sequence: 0 };
    while !judged.has_ended(PRODUCER) {
        judged.workload.pause().await;
        let batch = judged.begin(PARTITIONS);
        for partition in 0..PARTITIONS {
            let records =
                builder(batch.body(partition).as_bytes(), &[1]).finish_as(Some(producer), Compression::None);
            let request = produce::Request {
                transactional_id: Some(transactional_id.clone()),
                ..produce_request(partition as i32, records.into_part(TransactionPart::Records).to_bytes())
            };
            brokers
                .call(RECORDS_VERSION, &request, |it| it.responses[0].partition_responses[0].error_code)
                .await?;
        }
        let committed = match rand::random_range(0..10) {
            0 => return Ok(()),
            1 | 2 => false,
            _ => true,
        };
        if committed {
            judged.record(Fact::Committing { batch: batch.number });
        }
        let end = end_txn::Request {
            transactional_id: transactional_id.clone(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        let ended = brokers.call(TRANSACTION_VERSION, &end, |response| response.error_code).await?;
        producer = ProducerIdentity { id: ended.producer_id, epoch: ended.producer_epoch, base_sequence: 0 };
        if committed {
            judged.committed(PRODUCER, &batch);
        }
    }
    Ok(())
}

/// Fetches once.
async fn read(brokers: &mut Brokers, partition: i32, offset: &mut i64) -> Result<(), Failed> {
    brokers.judged.workload.pause().await;
    let request = fetch::Request { isolation_level: 1, ..fetch_request(&[(partition, *offset)]) };
    let error_of =
        |it: &fetch::Response| it.responses.first().map_or(it.error_code, |it| it.partitions[0].error_code);
    let response = brokers.call(RECORDS_VERSION, &request, error_of).await?;
    for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
        let batches = data.records.map(|records| records.0.concat()).unwrap_or_default();
        let chunk =
            Chunk::decode(batches.into(), data.aborted_transactions.unwrap_or_default(), *offset..i64::MAX);
        let chunk = chunk.expect("the batches are valid");
        for record in chunk.records {
            let message = brokers.judged.delivered(&record.value.unwrap_or_default(), false);
            assert_eq!(message.index, partition as usize);
            brokers.judged.record(Fact::Acknowledging(message));
        }
        *offset = chunk.next_offset;
    }
    Ok(())
}
