//! A client that sends exactly the requests that a test gives it, and the most frequent of them.

use bytes::{Buf, Bytes};
use mq_kafka_wire::fetch::{FetchPartition, FetchTopic, PartitionData};
use mq_kafka_wire::produce::{PartitionProduceData, PartitionProduceResponse, TopicProduceData};
use mq_kafka_wire::{ErrorCode, Records, Request, fetch, produce, read_response, write_request};
use mq_types::Compression;
use mq_types::batch::{Batch, BatchBuilder, NewRecord, next_batch};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

// The chaos tests include this file too, and have their own bound for waits.
pub(crate) use super::within;

pub(crate) struct Client {
    socket: TcpStream,
    sent_count: i32,
}

impl Client {
    pub(crate) async fn connect(address: SocketAddr) -> Client {
        Client::try_connect(address).await.expect("the port is open")
    }

    pub(crate) async fn try_connect(address: SocketAddr) -> Option<Client> {
        let socket = TcpStream::connect(address).await.ok()?;
        socket.set_nodelay(true).ok()?;
        Some(Client { socket, sent_count: 0 })
    }

    pub(crate) async fn send_bytes(&mut self, mut bytes: impl Buf) {
        within(self.socket.write_all_buf(&mut bytes)).await.expect("the connection is open");
    }

    /// Returns the correlation id.
    pub(crate) async fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        self.sent_count += 1;
        self.send_bytes(write_request(version, self.sent_count, "test", request)).await;
        self.sent_count
    }

    /// Closes the connection for requests. Responses can still be read.
    pub(crate) async fn stop_sending(&mut self) {
        self.socket.shutdown().await.expect("the connection is open");
    }

    /// `None`: the broker has closed the connection.
    pub(crate) async fn frame(&mut self) -> Option<Bytes> {
        let mut frame = vec![0; within(self.socket.read_u32()).await.ok()? as usize];
        within(self.socket.read_exact(&mut frame)).await.ok()?;
        Some(frame.into())
    }

    pub(crate) async fn receive<R: Request>(&mut self, version: i16, correlation_id: i32) -> R::Response {
        let frame = self.frame().await.unwrap_or_else(|| panic!("{} {version} is not answered", R::API.name));
        Client::response::<R>(version, correlation_id, frame)
    }

    fn response<R: Request>(version: i16, correlation_id: i32, frame: Bytes) -> R::Response {
        let (answered_id, response) =
            read_response::<R>(version, frame).expect("the response is well formed");
        assert_eq!(answered_id, correlation_id);
        response
    }

    pub(crate) async fn call_in<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let response = self.try_call_in(version, request).await;
        response.unwrap_or_else(|| panic!("{} {version} is not answered", R::API.name))
    }

    /// `None`: the connection has ended.
    pub(crate) async fn try_call_in<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        self.sent_count += 1;
        let mut frame = write_request(version, self.sent_count, "test", request);
        within(self.socket.write_all_buf(&mut frame)).await.ok()?;
        let frame = self.frame().await?;
        Some(Client::response::<R>(version, self.sent_count, frame))
    }

    /// Calls in the newest version.
    pub(crate) async fn call<R: Request>(&mut self, request: &R) -> R::Response {
        self.call_in(*R::API.versions.end(), request).await
    }

    /// Produces in the last version that names topics.
    pub(crate) async fn try_produce(&mut self, request: &produce::Request) -> PartitionProduceResponse {
        self.call_in(12, request).await.responses.remove(0).partition_responses.remove(0)
    }

    /// Appends to "orders", and returns the offset.
    pub(crate) async fn produce(&mut self, partition: i32, batch: &Batch) -> i64 {
        let response = self.try_produce(&produce_request(partition, batch.to_bytes())).await;
        assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
        response.base_offset
    }

    /// Fetches in the last version that names topics.
    pub(crate) async fn fetch(&mut self, request: &fetch::Request) -> Vec<PartitionData> {
        self.call_in(12, request).await.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }
}

/// A batch with a record of this value for each timestamp.
pub(crate) fn builder(value: &[u8], timestamps_ms: &[i64]) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    for &timestamp_ms in timestamps_ms {
        builder.push(&NewRecord { timestamp_ms, value: Some(value), ..Default::default() }).expect("it fits");
    }
    builder
}

pub(crate) fn batch(value: &[u8]) -> Batch {
    builder(value, &[1]).finish(Compression::None)
}

pub(crate) fn produce_request(index: i32, records: Bytes) -> produce::Request {
    let partition_data = vec![PartitionProduceData { index, records: Some(Records(vec![records])) }];
    let topic = TopicProduceData { name: "orders".to_owned(), partition_data, ..Default::default() };
    produce::Request { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

/// A fetch of these partitions of "orders" from these offsets, which does not wait.
pub(crate) fn fetch_request(offsets: &[(i32, i64)]) -> fetch::Request {
    let partitions = offsets.iter().map(|&(partition, fetch_offset)| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    });
    let topic =
        FetchTopic { topic: "orders".to_owned(), partitions: partitions.collect(), ..Default::default() };
    fetch::Request { min_bytes: 1, topics: vec![topic], ..Default::default() }
}

pub(crate) fn batches(data: &PartitionData) -> Vec<Batch> {
    let Records(parts) = data.records.as_ref().expect("some clients cannot read null");
    let mut bytes = Bytes::from(parts.concat());
    std::iter::from_fn(|| next_batch(&mut bytes).expect("batches are whole")).collect()
}

pub(crate) fn base_offsets(data: &PartitionData) -> Vec<u64> {
    batches(data).iter().map(|batch| batch.base_offset().0).collect()
}
