//! Brokers with a Kafka port, in this process.

use crate::client::Client;
use futures::future::join_all;
use mq_broker::controller::Request;
use mq_broker::{Options, TopicPartition};
use mq_kafka_wire::Uuid;
use mq_port::{ENVELOPE_BYTES, Limits};
use mq_testkit::{Running, listen};

pub(crate) const REQUEST_BYTES_MAX: usize = 4 << 20;

/// A single broker, with the topic "orders" of two partitions.
pub(crate) async fn start() -> Running {
    let running = start_cluster(&[1]).await.remove(0);
    running.create("orders", 2).await;
    running
}

/// A broker for each of these numbers of listeners. Broker 1 is in the rack `rack-1`, and so on.
pub(crate) async fn start_cluster(listener_counts: &[usize]) -> Vec<Running> {
    start_cluster_with(listener_counts, &|_| {}).await
}

/// The same, after `adjust` has changed the options of each broker.
pub(crate) async fn start_cluster_with(
    listener_counts: &[usize],
    adjust: &dyn Fn(&mut Options),
) -> Vec<Running> {
    let ports = join_all(listener_counts.iter().map(|count| join_all((0..*count).map(|_| listen())))).await;
    let mut brokers = mq_testkit::start_cluster(ports.len(), &|options| {
        let own = &ports[options.broker_id.0 as usize - 1];
        options.kafka_endpoints = own.iter().map(|(_, address)| address.to_string()).collect();
        options.rack = format!("rack-{}", options.broker_id);
        options.limits = mq_testkit::patient(options.limits);
        adjust(options);
    })
    .await;
    for (running, ports) in brokers.iter_mut().zip(ports) {
        let listeners = ports.into_iter().map(|(listener, _)| listener).collect();
        let limits = Limits {
            request_bytes_max: REQUEST_BYTES_MAX - ENVELOPE_BYTES,
            responses_bytes_max: 64 << 20,
            followed_partitions_max_count: 0,
            connections_max_count: 100,
            threads_count: 0,
            ..Limits::default()
        };
        running.serve_on(Box::<mq_kafka::Kafka>::default(), limits, listeners);
    }
    brokers
}

/// Connects to a broker's Kafka port, and prepares its topics.
pub(crate) trait KafkaPort {
    async fn connect(&self) -> Client;
    async fn create(&self, name: &str, partition_count: u32);
    fn topic_id(&self, name: &str) -> Uuid;
    fn partition(&self, partition: i64) -> mq_broker::ResolvedPartition;
}

impl KafkaPort for Running {
    async fn connect(&self) -> Client {
        Client::connect(self.address()).await
    }

    async fn create(&self, name: &str, partition_count: u32) {
        let request = Request::CreateTopic {
            name: name.to_owned(),
            topic_id: self.local().new_topic_id(),
            partition_count: Some(partition_count),
            replication_factor: None,
            configs: Default::default(),
            validate_only: false,
        };
        self.local().change_metadata(request).await.expect("the topic is created");
    }

    fn topic_id(&self, name: &str) -> Uuid {
        Uuid(self.local().topic(name).expect("the topic exists").id.0)
    }

    fn partition(&self, partition: i64) -> mq_broker::ResolvedPartition {
        let named = TopicPartition { topic: "orders".to_owned(), partition, topic_id: None };
        self.local().resolve(&named).expect("the partition exists")
    }
}
