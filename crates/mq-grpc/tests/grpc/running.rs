//! A broker with a front end on a port of its own, and short forms of the requests that the tests send.

use futures::future::join_all;
use mq_broker::{Broker, BrokerSession, Session};
use mq_exchanges::Exchanges;
use mq_grpc::Grpc;
use mq_port::Pool;
use mq_proto::v1;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use mq_proto::v1::cluster_service_client::ClusterServiceClient;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_testkit::Started;
use std::collections::BTreeMap;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

pub(crate) use mq_testkit::{LONG, within};

/// A broker that serves on a loopback port.
pub(crate) struct Running {
    pub(crate) broker: Broker,
    pub(crate) exchanges: Arc<Exchanges>,
    pub(crate) address: String,
    stop: Option<oneshot::Sender<()>>,
    served: JoinHandle<()>,
    channel: Channel,
    _directory: TempDir,
}

pub(crate) async fn start() -> Running {
    start_with(mq_port::Limits::default()).await
}

pub(crate) async fn start_with(port: mq_port::Limits) -> Running {
    start_on(port, 2, mq_broker::Limits::default()).await
}

pub(crate) async fn start_on(port: mq_port::Limits, shards: u16, limits: mq_broker::Limits) -> Running {
    let started = start_broker(shards, limits).await;
    serve(started, port).await
}

pub(crate) async fn start_as(grpc: Grpc) -> Running {
    let started = start_broker(2, mq_broker::Limits::default()).await;
    serve_as(grpc, started, mq_port::Limits::default()).await
}

async fn start_broker(shards: u16, limits: mq_broker::Limits) -> Started {
    mq_testkit::start(|broker| {
        broker.shards = shards;
        broker.limits = mq_testkit::patient(limits);
        broker.grpc_endpoint = "advertised.example:9650".to_owned();
        broker.rack = "here".to_owned();
    })
    .await
}

/// A cluster of the brokers 1 to 3, all of which vote in quorum 0.
pub(crate) async fn start_three() -> Vec<Running> {
    let brokers = mq_testkit::start_cluster(3, &|options| {
        options.shards = 2;
        options.grpc_endpoint = format!("broker-{}:9650", options.broker_id);
        options.retention_interval_ms = 100;
    })
    .await;
    join_all(brokers.into_iter().map(|started| serve(started, Default::default()))).await
}

pub(crate) async fn serve(started: Started, port: mq_port::Limits) -> Running {
    serve_as(Grpc::default(), started, port).await
}

async fn serve_as(grpc: Grpc, started: Started, port: mq_port::Limits) -> Running {
    let Started { broker, exchanges, directory } = started;
    let (listener, address) = mq_testkit::listen().await;
    let address = format!("http://{address}");
    let (stop, stopped) = oneshot::channel();
    let pool = Pool::new(broker.clone(), port);
    let served = tokio::spawn(mq_port::serve(Box::new(grpc), pool, vec![listener], stopped));
    let channel = connect(&address).await;
    Running { broker, exchanges, address, stop: Some(stop), served, channel, _directory: directory }
}

pub(crate) async fn connect(address: &str) -> Channel {
    let endpoint = Endpoint::from_shared(address.to_owned()).expect("an address");
    endpoint.connect().await.expect("the server accepts")
}

/// Calls a method with one message, whether it is a stream or not, and reads all responses.
pub(crate) async fn call(
    channel: Channel,
    path: String,
    message: impl prost::Message + 'static,
) -> Result<(), Status> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("the server accepts");
    let codec = tonic_prost::ProstCodec::<_, ()>::default();
    let path = path.parse().expect("a path");
    let messages = tonic::Request::new(tokio_stream::once(message));
    let mut responses = client.streaming(messages, path, codec).await?.into_inner();
    while within(responses.message()).await?.is_some() {}
    Ok(())
}

impl Running {
    pub(crate) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// The broker as an anonymous client in this process calls it, without gRPC.
    pub(crate) fn local(&self) -> BrokerSession {
        self.broker.with_session(Session::anonymous(([127, 0, 0, 1], 9).into(), "test"))
    }

    pub(crate) fn producer(&self) -> ProducerServiceClient<Channel> {
        ProducerServiceClient::new(self.channel())
    }

    pub(crate) fn consumer(&self) -> ConsumerServiceClient<Channel> {
        ConsumerServiceClient::new(self.channel())
    }

    pub(crate) fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel())
    }

    pub(crate) fn cluster(&self) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.channel())
    }

    /// The values of `mq_errors_total`, by reason.
    pub(crate) fn errors(&self) -> BTreeMap<String, u64> {
        let text = self.broker.metrics().encode();
        let lines = text
            .lines()
            .filter_map(|line| line.strip_prefix("mq_errors_total{reason=\"")?.split_once("\"} "));
        lines.map(|(reason, count)| (reason.to_owned(), count.parse().expect("a number"))).collect()
    }

    /// Begins to stop as after a signal: first the front end. [`Running::stopped`] stops the broker.
    pub(crate) fn begin_stop(&mut self) {
        let stop = self.stop.take().expect("it is stopped once");
        stop.send(()).expect("the server is running");
    }

    /// Waits until the last connection has ended. This test's own one counts too.
    pub(crate) async fn stopped(self) {
        drop(self.channel);
        within(self.served).await.expect("the server did not panic");
        self.broker.stop(LONG).await.expect("the broker stops");
    }

    pub(crate) async fn stop(mut self) {
        self.begin_stop();
        self.stopped().await;
    }

    pub(crate) async fn create(&self, topic: &str, partition_count: i32) -> v1::Topic {
        self.create_with(topic, partition_count, &[]).await
    }

    pub(crate) async fn create_with(
        &self,
        topic: &str,
        partition_count: i32,
        configs: &[(&str, &str)],
    ) -> v1::Topic {
        let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let request = v1::CreateTopicRequest {
            topic: topic.to_owned(),
            partition_count,
            configs: configs.collect(),
            ..Default::default()
        };
        let created = self.admin().create_topic(request).await.expect("the topic is created");
        created.into_inner().topic.expect("the topic is described")
    }

    pub(crate) async fn delete(&self, topic: &str) {
        let request = v1::DeleteTopicRequest { topic: topic.to_owned(), ..Default::default() };
        self.admin().delete_topic(request).await.expect("the topic is deleted");
    }

    /// Appends these values to a partition, in one batch.
    pub(crate) async fn append(&self, topic: &str, partition: i32, values: &[&str]) -> v1::ProducedPartition {
        let produced = self.producer().produce(to_partition(topic, partition, values)).await;
        let mut partitions = produced.expect("the records are appended").into_inner().partitions;
        assert_eq!(partitions.len(), 1, "one partition was named");
        partitions.remove(0)
    }

    pub(crate) async fn delete_records(&self, topic: &str, before: i64) {
        let at = v1::PartitionOffsetSpec {
            topic_partition: Some(partition_of(topic, 0)),
            spec: Some(at_offset(before)),
        };
        let request = v1::DeleteRecordsRequest { partitions: vec![at], validate_only: false };
        let deleted = self.admin().delete_records(request).await.expect("answered").into_inner();
        assert_eq!(deleted.partitions[0].error, None);
        assert_eq!(deleted.partitions[0].log_start_offset, before);
    }
}

pub(crate) fn record(key: Option<&str>, value: &str) -> v1::Record {
    v1::Record {
        key: key.map(|key| key.as_bytes().to_vec().into()),
        value: Some(value.as_bytes().to_vec().into()),
        ..Default::default()
    }
}

pub(crate) fn to_partition(topic: &str, partition: i32, values: &[&str]) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(partition),
        records: values.iter().map(|value| record(None, value)).collect(),
        ..Default::default()
    }
}

pub(crate) fn partition_of(topic: &str, partition: i32) -> v1::TopicPartition {
    v1::TopicPartition { topic: topic.to_owned(), partition, ..Default::default() }
}

pub(crate) fn at_offset(offset: i64) -> v1::OffsetSpec {
    v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(offset)) }
}

pub(crate) fn at_anchor(anchor: v1::Anchor) -> v1::OffsetSpec {
    v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Anchor(anchor.into())) }
}

pub(crate) fn at_time(seconds: i64) -> v1::OffsetSpec {
    let time = prost_types::Timestamp { seconds, nanos: 0 };
    v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Time(time)) }
}

pub(crate) fn from(topic: &str, partition: i32, start: v1::OffsetSpec) -> v1::FetchPartition {
    v1::FetchPartition {
        topic_partition: Some(partition_of(topic, partition)),
        start: Some(start),
        ..Default::default()
    }
}

pub(crate) fn values(records: &[v1::Record]) -> Vec<String> {
    let text = |record: &v1::Record| {
        let value = record.value.as_ref().expect("every record has a value");
        String::from_utf8(value.to_vec()).expect("values are text")
    };
    records.iter().map(text).collect()
}

/// The reason in the trailers of a failed call.
pub(crate) fn reason(status: &Status) -> &str {
    let reason = status.metadata().get("mq-reason");
    let reason = reason.unwrap_or_else(|| panic!("a failure without a reason: {status:?}"));
    reason.to_str().expect("reasons are ASCII")
}

pub(crate) fn assert_refused(status: &Status, code: Code, expected: &str) {
    assert_eq!((status.code(), reason(status)), (code, expected), "{status:?}");
}

pub(crate) fn item_reason(error: Option<&v1::ItemError>) -> v1::ErrorReason {
    error.expect("an error is expected").reason()
}
