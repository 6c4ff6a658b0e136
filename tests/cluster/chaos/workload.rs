//! The clients of gRPC. Each partition has three producers (unary calls, a stream, `mq-client`), a consumer, and a client that
//! asks for the end of the log. All but `mq-client` call brokers at random, whoever leads.
//!
//! Clients do not wait for a response before they send the next request. So a broker that wakes up finds requests that
//! were sent long after it was deposed.

use super::history::{Failure, History, PARTITIONS, Sent, Via, quorum};
use mq_checker::history::{CallId, Fact, StreamId};
use mq_client::{BatchBuilder, Client, ClientError, NewRecord, ProducerOptions};
use mq_proto::v1;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::offset_spec::Spec;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_tests::cluster::BROKERS;
use mq_types::Offset;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

pub(crate) const TOPIC: &str = "chaos";
/// The longest pause of a client between two requests, outside of a burst and in one.
const PAUSE_MS_MAX: u64 = 500;
const BURST_PAUSE_MS_MAX: u64 = 25;
/// After so many batches a stream is closed, and the next one goes to another broker.
const STREAM_BATCHES_MAX: usize = 40;

pub(crate) struct Workload {
    /// The connection to each broker. Its timeout bounds the number of calls in flight.
    pub(crate) channels: [Channel; BROKERS],
    history: Mutex<History>,
    burst_end: watch::Sender<Instant>,
}

impl Workload {
    pub(crate) fn new(channels: [Channel; BROKERS]) -> Arc<Workload> {
        let burst_end = watch::Sender::new(Instant::now());
        Arc::new(Workload { channels, history: Mutex::new(History::new()), burst_end })
    }

    /// Starts the clients, which run until they are aborted.
    pub(crate) async fn start(self: &Arc<Self>, client: &Client) -> JoinSet<()> {
        let producer =
            Arc::new(client.producer(TOPIC, ProducerOptions::default()).await.expect("the topic exists"));
        let mut clients = JoinSet::new();
        for partition in 0..PARTITIONS {
            clients.spawn(self.clone().repeat(move |workload| workload.produce_unary(partition)));
            clients.spawn(self.clone().repeat(move |workload| workload.ask_latest(partition)));
            clients.spawn(self.clone().produce_on_streams(partition));
            clients.spawn(self.clone().produce_with_library(partition, producer.clone()));
            clients.spawn(self.clone().consume(partition));
        }
        clients
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes all clients send much faster for this time.
    pub(crate) fn burst(&self, duration: Duration) {
        self.burst_end.send_replace(Instant::now() + duration);
    }

    pub(crate) async fn pause(&self) {
        let mut burst_end = self.burst_end.subscribe();
        let longest_ms = if Instant::now() < *burst_end.borrow() { BURST_PAUSE_MS_MAX } else { PAUSE_MS_MAX };
        let pause = Duration::from_millis(rand::random_range(0..longest_ms));
        let _ = tokio::time::timeout(pause, burst_end.changed()).await;
    }

    fn any_channel(&self) -> Channel {
        self.channels[rand::random_range(0..BROKERS)].clone()
    }

    async fn repeat<F: Future<Output = ()> + Send + 'static>(self: Arc<Self>, call: impl Fn(Arc<Self>) -> F) {
        let mut calls = JoinSet::new();
        loop {
            self.pause().await;
            calls.spawn(call(self.clone()));
            reap(&mut calls);
        }
    }

    async fn produce_unary(self: Arc<Self>, partition: usize) {
        let (sent, values) = self.history().send(partition, Via::Unary, None);
        let response =
            ProducerServiceClient::new(self.any_channel()).produce(request(partition, values)).await;
        self.history()
            .end(&sent, response.map(|response| base_offset(response.get_ref())).map_err(Failure::from));
    }

    async fn produce_on_streams(self: Arc<Self>, partition: usize) {
        loop {
            self.pause().await;
            let mut in_flight = BTreeMap::new();
            let ended = self.produce_on_stream(partition, &mut in_flight).await;
            for sent in in_flight.values() {
                let message =
                    ended.as_ref().expect_err("a stream ends with OK after all responses").to_string();
                self.history().end(sent, Err(Failure { reason: None, is_certain: false, message }));
            }
        }
    }

    async fn produce_on_stream(
        &self,
        partition: usize,
        in_flight: &mut BTreeMap<i64, Sent>,
    ) -> Result<(), Status> {
        let (requests, outgoing) = mpsc::channel(STREAM_BATCHES_MAX);
        let mut client = ProducerServiceClient::new(self.any_channel());
        let mut responses = client.produce_stream(ReceiverStream::new(outgoing)).await?.into_inner();
        let stream = StreamId(self.history().new_id());
        let mut batches = 0;
        while batches < STREAM_BATCHES_MAX || !in_flight.is_empty() {
            tokio::select! {
                () = self.pause(), if batches < STREAM_BATCHES_MAX => {
                    let (sent, values) = self.history().send(partition, Via::Stream, Some(stream));
                    let (correlation_id, request) = (sent.call.0 as i64, Some(request(partition, values)));
                    in_flight.insert(correlation_id, sent);
                    batches += 1;
                    // If the stream has ended, the responses say why.
                    let _ = requests.try_send(v1::ProduceStreamRequest { correlation_id, request });
                }
                response = responses.message() => {
                    let response = response?.ok_or_else(|| Status::unknown("the stream has ended"))?;
                    let sent = in_flight.remove(&response.correlation_id).expect("a request has one response");
                    let result = match response.error {
                        Some(error) => Err(error.into()),
                        None => Ok(base_offset(&response.response.expect("there is no error"))),
                    };
                    self.history().end(&sent, result);
                }
            }
        }
        Ok(())
    }

    async fn produce_with_library(self: Arc<Self>, partition: usize, producer: Arc<mq_client::Producer>) {
        let mut deliveries = JoinSet::new();
        loop {
            self.pause().await;
            let (sent, values) = self.history().send(partition, Via::Library, None);
            let mut batch = BatchBuilder::new();
            for value in &values {
                batch
                    .push(&NewRecord { value: Some(value), ..NewRecord::default() })
                    .expect("the batch is small");
            }
            let (delivery, workload) = (producer.send_batch(partition as i32, batch).await, self.clone());
            deliveries.spawn(async move {
                let result = delivery.await.map(|ack| ack.base_offset).map_err(Failure::from);
                workload.history().end(&sent, result);
            });
            reap(&mut deliveries);
        }
    }

    async fn consume(self: Arc<Self>, partition: usize) {
        loop {
            self.pause().await;
            let broker = rand::random_range(0..BROKERS);
            let (call, offset) = self.history().ask_fetch(partition, broker);
            let request = fetch_request(partition, offset);
            let response = ConsumerServiceClient::new(self.channels[broker].clone()).fetch(request).await;
            let fetched =
                self.answer(response.map(|response| response.into_inner().partitions), |item| &item.error);
            self.history().answer_fetch(call, partition, fetched);
        }
    }

    async fn ask_latest(self: Arc<Self>, partition: usize) {
        let call = CallId(self.history().new_id().into());
        self.history().record(Fact::LatestAsked { call, quorum: quorum(partition) });
        let (topic_partition, spec) = point(partition, Spec::Anchor(v1::Anchor::Latest.into()));
        let partitions = vec![v1::PartitionOffsetSpec { topic_partition, spec }];
        let request = v1::ListOffsetsRequest { partitions, ..Default::default() };
        let response = ConsumerServiceClient::new(self.any_channel()).list_offsets(request).await;
        if let Some(found) =
            self.answer(response.map(|response| response.into_inner().offsets), |item| &item.error)
        {
            self.history().record(Fact::LatestAnswered { call, latest: Offset(found.offset as u64) });
        }
    }

    /// The only item of a response, unless the call or the item has failed.
    pub(crate) fn answer<T>(
        &self,
        items: Result<Vec<T>, Status>,
        error: fn(&T) -> &Option<v1::ItemError>,
    ) -> Option<T> {
        let failure = match items {
            Ok(mut items) => match error(items.last()?) {
                None => return items.pop(),
                Some(error) => error.clone().into(),
            },
            Err(status) => status.into(),
        };
        self.history().check_reason(&failure);
        None
    }
}

/// Removes the tasks that have ended, and passes their panics on.
pub(crate) fn reap(tasks: &mut JoinSet<()>) {
    while let Some(ended) = tasks.try_join_next() {
        ended.expect("no client panics");
    }
}

fn request(partition: usize, values: Vec<Vec<u8>>) -> v1::ProduceRequest {
    let record = |value: Vec<u8>| v1::Record { value: Some(value.into()), ..Default::default() };
    let records = values.into_iter().map(record).collect();
    v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        partition: Some(partition as i32),
        records,
        ..Default::default()
    }
}

pub(crate) fn fetch_request(partition: usize, offset: i64) -> v1::FetchRequest {
    let (topic_partition, start) = point(partition, Spec::Offset(offset));
    let partitions = vec![v1::FetchPartition { topic_partition, start, ..Default::default() }];
    v1::FetchRequest { partitions, ..Default::default() }
}

fn base_offset(response: &v1::ProduceResponse) -> i64 {
    assert_eq!(response.partitions[0].durability(), v1::Durability::MajorityFsync);
    response.partitions[0].base_offset
}

fn point(partition: usize, spec: Spec) -> (Option<v1::TopicPartition>, Option<v1::OffsetSpec>) {
    let partition =
        v1::TopicPartition { topic: TOPIC.to_owned(), partition: partition as i32, ..Default::default() };
    (Some(partition), Some(v1::OffsetSpec { spec: Some(spec) }))
}

impl Failure {
    fn new(reason: Option<v1::ErrorReason>, message: String) -> Failure {
        let is_certain = reason.is_some_and(|reason| reason != v1::ErrorReason::OutcomeUnknown);
        Failure { reason, is_certain, message }
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Failure {
        let name = format!("ERROR_REASON_{}", mq_tests::recorded::reason(&status));
        Failure::new(v1::ErrorReason::from_str_name(&name), status.message().to_owned())
    }
}

impl From<v1::ItemError> for Failure {
    fn from(error: v1::ItemError) -> Failure {
        Failure::new(Some(error.reason()), error.message)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let reason = error.failure().map(|failure| failure.reason);
        Failure { reason, is_certain: !error.outcome_unknown(), message: error.to_string() }
    }
}
