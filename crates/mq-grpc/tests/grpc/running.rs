//! A broker with a front end on a port of its own, and short forms of the requests that the tests send.

use futures::future::join_all;
use mq_grpc::Grpc;
use mq_proto::v1;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use mq_proto::v1::cluster_service_client::ClusterServiceClient;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_testkit::{Port, Running};
use std::collections::BTreeMap;
use std::ops::Deref;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

pub(crate) use mq_testkit::{LONG, within};

/// The connection that a test's calls share, with the port and the broker behind it.
pub(crate) struct Connected {
    pub(crate) url: String,
    pub(crate) port: Port,
    channel: Channel,
    running: Running,
}

impl Deref for Connected {
    type Target = Running;

    fn deref(&self) -> &Running {
        &self.running
    }
}

pub(crate) async fn start() -> Connected {
    start_with(mq_port::Limits::default()).await
}

pub(crate) async fn start_with(port: mq_port::Limits) -> Connected {
    start_on(port, 2, mq_broker::Limits::default()).await
}

pub(crate) async fn start_on(port: mq_port::Limits, shards: u16, limits: mq_broker::Limits) -> Connected {
    let running = start_broker(shards, limits).await;
    serve(running, port).await
}

pub(crate) async fn start_as(grpc: Grpc) -> Connected {
    let running = start_broker(2, mq_broker::Limits::default()).await;
    serve_as(grpc, running, mq_port::Limits::default()).await
}

async fn start_broker(shards: u16, limits: mq_broker::Limits) -> Running {
    mq_testkit::start(&|broker| {
        broker.shards = shards;
        broker.limits = mq_testkit::patient(limits);
        broker.grpc_endpoint = "advertised.example:9650".to_owned();
        broker.rack = "here".to_owned();
    })
    .await
}

/// A cluster of the brokers 1 to 3, all of which vote in quorum 0.
pub(crate) async fn start_three() -> Vec<Connected> {
    let brokers = mq_testkit::start_cluster(3, &|options| {
        options.shards = 2;
        options.grpc_endpoint = format!("broker-{}:9650", options.broker_id);
        options.retention_interval_ms = 100;
    })
    .await;
    join_all(brokers.into_iter().map(|running| serve(running, Default::default()))).await
}

pub(crate) async fn serve(running: Running, port: mq_port::Limits) -> Connected {
    serve_as(Grpc::default(), running, port).await
}

async fn serve_as(grpc: Grpc, running: Running, port: mq_port::Limits) -> Connected {
    let port = running.serve_separately(Box::new(grpc), port).await;
    let url = format!("http://{}", port.address);
    let channel = connect(&url).await;
    Connected { url, port, channel, running }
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

impl Connected {
    pub(crate) fn channel(&self) -> Channel {
        self.channel.clone()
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

    /// Stops as after a signal: first the port, then the broker. The port would wait for this connection too.
    pub(crate) async fn stop(mut self) {
        self.port.begin_close();
        drop(self.channel);
        self.port.close().await;
        self.running.stop().await;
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

/// A request that has each of these headers, with the value 1.
pub(crate) fn with_flags<T>(message: T, headers: &[&'static str]) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    for header in headers {
        request.metadata_mut().insert(*header, 1.into());
    }
    request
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
