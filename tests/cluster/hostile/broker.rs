//! A broker with small limits, the bound on its memory, and a well-behaved client.

use bytes::Bytes;
use mq_proto::v1;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_tests::process::Mqd;
use std::time::{Duration, Instant};
use tonic::transport::Channel;

pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const KIB: u64 = 1 << 10;
pub(crate) const REQUEST_BYTES_MAX: u64 = 4 * MIB;
pub(crate) const DECOMPRESSED_BYTES_MAX: u64 = 16 * MIB;
pub(crate) const CONNECTIONS_MAX: u64 = 100;
pub(crate) const CALLS_MAX: u64 = 1_000;
pub(crate) const FOLLOWED_PARTITIONS_MAX: u64 = 10_000;
const PRODUCE_BYTES_MAX: u64 = 32 * MIB;
const RESPONSES_BYTES_MAX: u64 = 32 * MIB;
const WINDOWS_BYTES_MAX: u64 = 32 * MIB;
pub(crate) const LIMITS: [(&str, u64); 8] = [
    ("limits.request_bytes_max", REQUEST_BYTES_MAX),
    ("limits.decompressed_bytes_max", DECOMPRESSED_BYTES_MAX),
    ("limits.produce_inflight_bytes_max", PRODUCE_BYTES_MAX),
    ("limits.responses_bytes_max", RESPONSES_BYTES_MAX),
    ("limits.windows_bytes_max", WINDOWS_BYTES_MAX),
    ("limits.connections_max", CONNECTIONS_MAX),
    ("limits.calls_max", CALLS_MAX),
    ("limits.followed_partitions_max", FOLLOWED_PARTITIONS_MAX),
];
/// Records that the topic has at the beginning.
pub(crate) const LOG_RECORDS: u8 = 16;
/// How long a well-behaved client may wait for a response during an attack. After 30 s, attackers that read nothing can
/// lose their connections in any case, and a response would prove nothing.
const ANSWERED_WITHIN: Duration = Duration::from_secs(25);

/// The part of the bound in `super::bound` that gRPC's producers and readers can use.
fn bound_bytes() -> u64 {
    let threads = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    128 * MIB
        + 18 * REQUEST_BYTES_MAX
        + PRODUCE_BYTES_MAX
        + RESPONSES_BYTES_MAX
        + WINDOWS_BYTES_MAX
        + CONNECTIONS_MAX * 256 * KIB
        + (CALLS_MAX + 4 * CONNECTIONS_MAX) * 64 * KIB
        + FOLLOWED_PARTITIONS_MAX * 2 * KIB
        + 2 * DECOMPRESSED_BYTES_MAX
        + threads * (DECOMPRESSED_BYTES_MAX + REQUEST_BYTES_MAX + 64 * MIB)
}

/// The broker, and the well-behaved client.
pub(crate) struct Broker {
    pub(crate) mqd: Mqd,
    pub(crate) channel: Channel,
    produced: i64,
    bound_bytes: u64,
}

impl Broker {
    /// Starts a broker whose topic "t" has 8 MiB of records.
    pub(crate) async fn start() -> Broker {
        Broker::start_with(&LIMITS, bound_bytes(), &[("MQ__LIMITS__HANDSHAKE_TIMEOUT", "4s")]).await
    }

    /// As [`Broker::start`], with other limits, their bound, and further variables. Of two limits the later one holds.
    pub(crate) async fn start_with(
        limits: &[(&str, u64)],
        bound_bytes: u64,
        variables: &[(&str, &str)],
    ) -> Broker {
        let variable = |key: &str| format!("MQ__{}", key.replace('.', "__").to_uppercase());
        let limits = Vec::from_iter(limits.iter().map(|(key, value)| (variable(key), value.to_string())));
        let limits = limits.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mqd = Mqd::fresh(&Vec::from_iter(limits.chain(variables.iter().copied())));

        let channel = mqd.channel().await;
        let mut broker = Broker { mqd, channel, produced: 0, bound_bytes };
        broker.create_topic("t", 1).await;
        for _ in 0..LOG_RECORDS {
            broker.produce(vec![7; 512 << 10]).await;
        }
        broker
    }

    pub(crate) async fn create_topic(&self, topic: &str, partition_count: i32) {
        let request =
            v1::CreateTopicRequest { topic: topic.to_owned(), partition_count, ..Default::default() };
        AdminServiceClient::new(self.channel.clone())
            .create_topic(request)
            .await
            .expect("the topic is created");
    }

    pub(crate) fn producer(&self) -> ProducerServiceClient<Channel> {
        ProducerServiceClient::new(self.channel.clone())
    }

    pub(crate) async fn produce(&mut self, value: Vec<u8>) {
        let record = v1::Record { value: Some(value.into()), ..Default::default() };
        let response = self.answer(self.producer().produce(produce(vec![record]))).await;
        assert_eq!(response.expect("it is appended").into_inner().partitions[0].base_offset, self.produced);
        self.produced += 1;
    }

    async fn fetch_last(&self) -> v1::Record {
        let request =
            v1::FetchRequest { partitions: vec![from_offset(self.produced - 1)], ..Default::default() };
        match self.answer(ConsumerServiceClient::new(self.channel.clone()).fetch(request)).await {
            Ok(fetched) => fetched.into_inner().partitions.remove(0).records.remove(0),
            Err(refused) => panic!("a good client is refused: {refused}; log:\n{}", self.mqd.log()),
        }
    }

    async fn answer<T>(&self, call: impl Future<Output = T>) -> T {
        let answer = tokio::time::timeout(ANSWERED_WITHIN, call).await;
        answer.unwrap_or_else(|_| panic!("a good client gets no answer; log:\n{}", self.mqd.log()))
    }

    /// Notes that another client has appended so many records.
    pub(crate) fn skip(&mut self, records: i64) {
        self.produced += records;
    }

    /// Checks that the well-behaved client is served, and that the broker's memory is below its bound.
    pub(crate) async fn check_serves(&mut self, attack: &str) {
        let begun = Instant::now();
        self.produce(b"good".to_vec()).await;
        assert_eq!(self.fetch_last().await.value(), b"good", "{attack}");
        let (peak, bound) = (self.mqd.memory_peak_bytes(), self.bound_bytes);
        mq_tests::print_always(&format!(
            "{attack}: peak {} MiB of {} MiB, a good client waited {} ms",
            peak / MIB,
            bound / MIB,
            begun.elapsed().as_millis()
        ));
        assert!(peak <= bound, "{attack}: {} MiB, and {} are the bound", peak / MIB, bound / MIB);
        assert!(self.mqd.is_running(), "{attack}: the broker ended; log:\n{}", self.mqd.log());
    }
}

pub(crate) fn produce(records: Vec<v1::Record>) -> v1::ProduceRequest {
    v1::ProduceRequest { topic: "t".to_owned(), partition: Some(0), records, ..Default::default() }
}

pub(crate) fn produce_batch(batch: Bytes) -> v1::ProduceRequest {
    v1::ProduceRequest { kafka_batch: batch, ..produce(Vec::new()) }
}

pub(crate) fn from_offset(offset: i64) -> v1::FetchPartition {
    let at = v1::TopicPartition { topic: "t".to_owned(), ..Default::default() };
    let spec = v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(offset)) };
    v1::FetchPartition { topic_partition: Some(at), start: Some(spec), ..Default::default() }
}
