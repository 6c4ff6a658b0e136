//! A fake broker: a real gRPC server on loopback whose responses each test defines. So tests can cause what a real
//! broker does only rarely, e.g. retriable errors and broken streams.

#![allow(dead_code, reason = "each test file uses only a part of this module")]

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use mq_client::{Client, Options, v1};
use mq_proto::v1::{
    admin_service_server::{AdminService, AdminServiceServer},
    cluster_service_server::{ClusterService, ClusterServiceServer},
    consumer_service_server::{ConsumerService, ConsumerServiceServer},
    producer_service_server::{ProducerService, ProducerServiceServer},
};
use mq_types::Batch;
use tokio::sync::mpsc;
use tokio_stream::{
    Stream, StreamExt,
    wrappers::{ReceiverStream, TcpListenerStream},
};
use tonic::{Request, Response, Status, Streaming};

pub(crate) type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The longest time that a test may take.
const DEADLINE: Duration = Duration::from_secs(60);
/// How many streams or responses may wait in a channel.
const WAITING_MAX: usize = 1_024;
/// The largest size of a decompressed batch in these tests, in bytes.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// Runs a test on its own runtime. The test fails if it does not end in time.
pub(crate) fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async { tokio::time::timeout(DEADLINE, test).await.expect("the test ends in time") });
}

/// Responds to a produce request; `Err` ends the stream. A batch in the request is decoded into `records` first.
pub(crate) type OnProduce =
    dyn FnMut(v1::ProduceStreamRequest) -> Result<v1::ProduceStreamResponse, Status> + Send;
/// Responds to the start of a fetch stream. The stream then ends with the status; without one it stays open.
pub(crate) type OnFetch = dyn FnMut(v1::FetchStart) -> (Vec<v1::FetchedPartition>, Option<Status>) + Send;
/// A stream that a test serves itself, request by request. It ends when this is dropped.
pub(crate) struct Call<Request, Response> {
    requests: Streaming<Request>,
    responses: mpsc::Sender<Result<Response, Status>>,
}

pub(crate) type ProduceCall = Call<v1::ProduceStreamRequest, v1::ProduceStreamResponse>;
pub(crate) type FetchCall = Call<v1::FetchStreamRequest, v1::FetchStreamResponse>;

impl<Request, Response> Call<Request, Response> {
    /// The next request.
    pub(crate) async fn next(&mut self) -> Request {
        let next = self.requests.message().await.expect("the stream is not broken");
        next.expect("the client sends another request")
    }

    pub(crate) async fn respond(&self, response: Response) {
        self.responses.send(Ok(response)).await.expect("the client listens");
    }

    /// Ends the stream like a broker that is stopping.
    pub(crate) async fn break_off(self) {
        self.end_with(Status::unavailable("going away")).await;
    }

    pub(crate) async fn end_with(self, status: Status) {
        self.responses.send(Err(status)).await.expect("the client listens");
    }

    /// Waits until the client ends the stream, which must have no more requests.
    pub(crate) async fn ended(mut self) {
        assert!(!matches!(self.requests.message().await, Ok(Some(_))), "the client sent another request");
    }
}

/// Hands a stream over to the test, and returns the responses for the client.
pub(crate) fn hand_over<Request, Response: Send + 'static>(
    calls: &mpsc::Sender<Call<Request, Response>>,
    requests: Streaming<Request>,
) -> Responses<Response> {
    let (responses, stream) = mpsc::channel(WAITING_MAX);
    let handed_over = calls.try_send(Call { requests, responses });
    handed_over.unwrap_or_else(|_| panic!("the test takes all streams"));
    Box::pin(ReceiverStream::new(stream))
}

/// A ProduceMany request that the test responds to. Its stream ends when this is dropped.
pub(crate) struct ManyCall {
    pub(crate) calls: Vec<v1::ProduceOnceRequest>,
    pub(crate) metadata: tonic::metadata::MetadataMap,
    pub(crate) responses: mpsc::Sender<Result<v1::ProduceManyResponse, Status>>,
}

/// Responds to DescribeTopic.
pub(crate) type OnDescribe =
    dyn FnMut(&Request<v1::DescribeTopicRequest>) -> Result<v1::Topic, Status> + Send;

/// The fake broker.
#[derive(Clone)]
pub(crate) struct Peer {
    pub(crate) on_produce: Arc<Mutex<Box<OnProduce>>>,
    pub(crate) on_fetch: Arc<Mutex<Box<OnFetch>>>,
    pub(crate) on_describe: Arc<Mutex<Box<OnDescribe>>>,
    /// If set, the test serves produce streams itself, and `on_produce` is not used.
    pub(crate) produce_calls: Option<mpsc::Sender<ProduceCall>>,
    /// If set, the test serves ProduceMany.
    pub(crate) many_calls: Option<mpsc::Sender<ManyCall>>,
    /// If set, the test serves fetch streams itself, and `on_fetch` is not used.
    pub(crate) fetch_calls: Option<mpsc::Sender<FetchCall>>,
    pub(crate) next_producer_id: Arc<AtomicI64>,
    /// InitProducer does not answer when it would give out a higher id.
    pub(crate) producer_id_max: i64,
    /// The `max.message.bytes` of every topic; `None`: DescribeConfigs is not supported.
    pub(crate) message_bytes_max: Option<usize>,
    /// The next fetch streams are refused, each with one of these.
    pub(crate) fetch_refusals: Arc<Mutex<VecDeque<Status>>>,
    /// The topics that ListTopics returns, one on each page; none: ListTopics is not supported.
    pub(crate) listed_topics: &'static [&'static str],
    /// The response to DescribeCluster, without the topics.
    pub(crate) cluster: v1::DescribeClusterResponse,
}

impl Peer {
    /// A broker on which every topic exists, with one partition, but producing and fetching fail.
    pub(crate) fn new() -> Peer {
        let topic = |request: &Request<v1::DescribeTopicRequest>| {
            let name = request.get_ref().topic.clone();
            let partitions = vec![v1::Partition { leader_id: 1, ..Default::default() }];
            Ok(v1::Topic { name, partition_count: 1, partitions, ..Default::default() })
        };
        Peer {
            on_produce: Arc::new(Mutex::new(Box::new(|_| Err(Status::unimplemented("not in this test"))))),
            on_fetch: Arc::new(Mutex::new(Box::new(|_| {
                (vec![], Some(Status::unimplemented("not in this test")))
            }))),
            on_describe: Arc::new(Mutex::new(Box::new(topic))),
            produce_calls: None,
            many_calls: None,
            fetch_calls: None,
            next_producer_id: Arc::new(AtomicI64::new(1)),
            producer_id_max: i64::MAX,
            message_bytes_max: None,
            fetch_refusals: Arc::default(),
            listed_topics: &[],
            cluster: v1::DescribeClusterResponse { broker_id: 1, ..Default::default() },
        }
    }

    /// A broker whose produce streams the test serves.
    pub(crate) fn with_produce_calls() -> (Peer, mpsc::Receiver<ProduceCall>) {
        let (calls, taken) = mpsc::channel(WAITING_MAX);
        (Peer { produce_calls: Some(calls), ..Peer::new() }, taken)
    }

    /// A broker whose ProduceMany requests the test serves.
    pub(crate) fn with_many_calls() -> (Peer, mpsc::Receiver<ManyCall>) {
        let (calls, taken) = mpsc::channel(WAITING_MAX);
        (Peer { many_calls: Some(calls), ..Peer::new() }, taken)
    }

    /// A broker whose fetch streams the test serves.
    pub(crate) fn with_fetch_calls() -> (Peer, mpsc::Receiver<FetchCall>) {
        let (calls, taken) = mpsc::channel(WAITING_MAX);
        (Peer { fetch_calls: Some(calls), ..Peer::new() }, taken)
    }

    pub(crate) fn on_produce(
        self,
        act: impl FnMut(v1::ProduceStreamRequest) -> Result<v1::ProduceStreamResponse, Status> + Send + 'static,
    ) -> Peer {
        *self.on_produce.lock().expect("no panic while it is held") = Box::new(act);
        self
    }

    pub(crate) fn on_fetch(
        self,
        act: impl FnMut(v1::FetchStart) -> (Vec<v1::FetchedPartition>, Option<Status>) + Send + 'static,
    ) -> Peer {
        *self.on_fetch.lock().expect("no panic while it is held") = Box::new(act);
        self
    }

    pub(crate) fn on_describe(
        self,
        act: impl FnMut(&Request<v1::DescribeTopicRequest>) -> Result<v1::Topic, Status> + Send + 'static,
    ) -> Peer {
        *self.on_describe.lock().expect("no panic while it is held") = Box::new(act);
        self
    }

    /// Starts the broker and connects a client to it.
    pub(crate) async fn connect(self) -> Client {
        self.connect_with(Options::default()).await
    }

    pub(crate) async fn connect_with(self, options: Options) -> Client {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("loopback is there");
        let endpoint = listener.local_addr().expect("it is bound").to_string();
        self.serve(listener);
        let options = Options { client_id: "test".to_owned(), ..options };
        Client::connect([endpoint], options).await.expect("it listens")
    }

    pub(crate) fn serve(self, listener: tokio::net::TcpListener) {
        let server = tonic::transport::Server::builder()
            .add_service(AdminServiceServer::new(self.clone()))
            .add_service(ClusterServiceServer::new(self.clone()))
            .add_service(ProducerServiceServer::new(self.clone()))
            .add_service(ConsumerServiceServer::new(self))
            .serve_with_incoming(TcpListenerStream::new(listener));
        tokio::spawn(server);
    }
}

#[tonic::async_trait]
impl ProducerService for Peer {
    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Responses<v1::ProduceStreamResponse>>, Status> {
        if let Some(calls) = &self.produce_calls {
            return Ok(Response::new(hand_over(calls, request.into_inner())));
        }
        let on_produce = Arc::clone(&self.on_produce);
        let responses = request.into_inner().map(move |request| {
            let mut request = request?;
            let produce = request.request.as_mut().expect("every message has a request");
            if !produce.kafka_batch.is_empty() {
                produce.records = records(&produce.kafka_batch);
            }
            (on_produce.lock().expect("no panic while it is held"))(request)
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn produce_many(
        &self,
        request: Request<v1::ProduceManyRequest>,
    ) -> Result<Response<Responses<v1::ProduceManyResponse>>, Status> {
        let many_calls = self.many_calls.as_ref().ok_or_else(|| Status::unimplemented("not in this test"))?;
        let (responses, stream) = mpsc::channel(WAITING_MAX);
        let (metadata, _, request) = request.into_parts();
        let handed_over = many_calls.try_send(ManyCall { calls: request.calls, metadata, responses });
        handed_over.unwrap_or_else(|_| panic!("the test takes all requests"));
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn init_producer(
        &self,
        _: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        let producer_id = self.next_producer_id.fetch_add(1, Ordering::SeqCst);
        if producer_id > self.producer_id_max {
            return std::future::pending().await;
        }
        Ok(Response::new(v1::InitProducerResponse { producer_id, producer_epoch: 0 }))
    }
}

#[tonic::async_trait]
impl ConsumerService for Peer {
    async fn fetch_stream(
        &self,
        request: Request<Streaming<v1::FetchStreamRequest>>,
    ) -> Result<Response<Responses<v1::FetchStreamResponse>>, Status> {
        if let Some(status) = self.fetch_refusals.lock().expect("no panic while it is held").pop_front() {
            return Err(status);
        }
        if let Some(calls) = &self.fetch_calls {
            return Ok(Response::new(hand_over(calls, request.into_inner())));
        }
        let first = request.into_inner().message().await?.and_then(|request| request.action);
        let Some(v1::fetch_stream_request::Action::Start(start)) = first else {
            return Err(Status::invalid_argument("a fetch stream begins with its start"));
        };
        let (fetched, end) = (self.on_fetch.lock().expect("no panic while it is held"))(start);
        let (responses, stream) = mpsc::channel(fetched.len() + 1);
        for fetched in fetched {
            responses
                .try_send(Ok(v1::FetchStreamResponse { fetched: Some(fetched) }))
                .expect("there is room for all");
        }
        match end {
            Some(status) => responses.try_send(Err(status)).expect("there is room for all"),
            None => drop(tokio::spawn(async move { responses.closed().await })),
        }
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    /// Every partition has the offsets 0 to 2.
    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        let offset_of = |spec: v1::PartitionOffsetSpec| {
            let is_end = spec.spec.and_then(|spec| spec.spec).is_some_and(|spec| {
                matches!(spec, v1::offset_spec::Spec::Anchor(anchor) if anchor == v1::Anchor::Latest as i32)
            });
            let offset = if is_end { 3 } else { 0 };
            v1::PartitionOffset { topic_partition: spec.topic_partition, offset, ..Default::default() }
        };
        let offsets = request.into_inner().partitions.into_iter().map(offset_of).collect();
        Ok(Response::new(v1::ListOffsetsResponse { offsets }))
    }
}

/// Decodes the records of a batch, which must be valid.
pub(crate) fn records(kafka_batch: &bytes::Bytes) -> Vec<v1::Record> {
    let batch = Batch::decode(kafka_batch.clone()).expect("a batch");
    assert!(batch.checksum_matches(), "the checksum is that of the bytes");
    let records = batch.records(BATCH_BYTES_MAX).expect("a known codec");
    let message = |record: mq_types::batch::Record| v1::Record {
        key: record.key,
        value: record.value,
        headers: record
            .headers
            .into_iter()
            .map(|header| v1::Header { key: header.key, value: header.value })
            .collect(),
        timestamp: Some(prost_types::Timestamp {
            seconds: record.timestamp_ms.div_euclid(1_000),
            nanos: (record.timestamp_ms.rem_euclid(1_000) * 1_000_000) as i32, // below a second
        }),
        offset: 0, // records that are produced have no offset yet
    };
    records.map(|record| message(record.expect("every record is sound"))).collect()
}

/// Implements a service: the calls in the braces, and behind them those that no test needs.
macro_rules! service {
    ($service:ident { $($needed:tt)* } $($name:ident($request:ident) -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl $service for Peer {
            $($needed)*

            $(async fn $name(&self, _: Request<v1::$request>) -> Result<Response<v1::$response>, Status> {
                Err(Status::unimplemented("not in this test"))
            })*
        }
    };
}

service! {
    ClusterService {
        async fn describe_cluster(
            &self,
            request: Request<v1::DescribeClusterRequest>,
        ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
            let mut on_describe = self.on_describe.lock().expect("no panic while it is held");
            let describe = |topic| on_describe(&Request::new(v1::DescribeTopicRequest { topic })).ok();
            let topics = request.into_inner().topics.into_iter().filter_map(describe).collect();
            Ok(Response::new(v1::DescribeClusterResponse { topics, ..self.cluster.clone() }))
        }
    }
    check_health(CheckHealthRequest) -> CheckHealthResponse;
    explain(ExplainRequest) -> ExplainResponse;
    list_partitions(ListPartitionsRequest) -> ListPartitionsResponse;
    move_partition(MovePartitionRequest) -> MovePartitionResponse;
    recover_partition(RecoverPartitionRequest) -> RecoverPartitionResponse;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    drain_broker(DrainBrokerRequest) -> DrainBrokerResponse;
    undrain_broker(UndrainBrokerRequest) -> UndrainBrokerResponse;
    remove_broker(RemoveBrokerRequest) -> RemoveBrokerResponse;
    rebalance(RebalanceRequest) -> RebalanceResponse;
    check_stop(CheckStopRequest) -> CheckStopResponse;
    describe_disks(DescribeDisksRequest) -> DescribeDisksResponse;
    list_connections(ListConnectionsRequest) -> ListConnectionsResponse;
    close_connections(CloseConnectionsRequest) -> CloseConnectionsResponse;
    raise_level(RaiseLevelRequest) -> RaiseLevelResponse;
}

service! {
    AdminService {
        async fn describe_topic(
            &self,
            request: Request<v1::DescribeTopicRequest>,
        ) -> Result<Response<v1::DescribeTopicResponse>, Status> {
            let topic = (self.on_describe.lock().expect("no panic while it is held"))(&request)?;
            Ok(Response::new(v1::DescribeTopicResponse { topic: Some(topic) }))
        }

        async fn describe_configs(
            &self,
            _: Request<v1::DescribeConfigsRequest>,
        ) -> Result<Response<v1::DescribeConfigsResponse>, Status> {
            let bytes = self.message_bytes_max.ok_or_else(|| Status::unimplemented("not in this test"))?;
            let (key, value) = ("max.message.bytes".to_owned(), bytes.to_string());
            let configs = vec![v1::Config { key, value, ..Default::default() }];
            Ok(Response::new(v1::DescribeConfigsResponse { configs }))
        }

        async fn list_topics(
            &self,
            request: Request<v1::ListTopicsRequest>,
        ) -> Result<Response<v1::ListTopicsResponse>, Status> {
            let token = request.into_inner().page_token;
            let names = self.listed_topics.iter().map(|&name| name.to_owned());
            let mut names = names.skip_while(|name| *name < token);
            let name = names.next().ok_or_else(|| Status::unimplemented("not in this test"))?;
            let topics = vec![v1::Topic { name, ..Default::default() }];
            let next_page_token = names.next().unwrap_or_default();
            Ok(Response::new(v1::ListTopicsResponse { topics, next_page_token }))
        }
    }
    create_topic(CreateTopicRequest) -> CreateTopicResponse;
    add_partitions(AddPartitionsRequest) -> AddPartitionsResponse;
    delete_topic(DeleteTopicRequest) -> DeleteTopicResponse;
    restore_topic(RestoreTopicRequest) -> RestoreTopicResponse;
    delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse;
    alter_configs(AlterConfigsRequest) -> AlterConfigsResponse;
}
