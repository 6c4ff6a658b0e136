//! A real broker in the process of the test, and calls for its topic "t".

use std::time::Duration;

use mq_client::{
    Client, ClientError, Options, Producer, ProducerOptions, ProducerRecord, Reader, ReaderOptions,
    v1::{
        AddPartitionsRequest, AlterConfigsRequest, ConfigScope, CreateTopicRequest, DeleteTopicRequest, Topic,
    },
};
use mq_testkit::Running;

use crate::messages::at;

/// How often the clients in these tests refresh their metadata.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// A client, with the broker that it is connected to.
pub(crate) struct Connected {
    pub(crate) client: Client,
    pub(crate) server: Running,
}

pub(crate) async fn start() -> Connected {
    let mut server = mq_testkit::start(&|_| {}).await;
    let address = server.serve(Box::<mq_grpc::Grpc>::default(), mq_port::Limits::default()).await;
    let options = Options { metadata_refresh_interval: REFRESH_INTERVAL, ..Options::default() };
    let client = Client::connect([address.to_string()], options).await.expect("it listens");
    Connected { client, server }
}

impl Connected {
    pub(crate) async fn create(&self, partition_count: i32) -> Topic {
        let request = CreateTopicRequest { topic: "t".to_owned(), partition_count, ..Default::default() };
        self.client.create_topic(request).await.expect("it is created")
    }

    pub(crate) async fn delete(&self) {
        let request = DeleteTopicRequest { topic: "t".to_owned(), ..Default::default() };
        self.client.delete_topic(request).await.expect("it is deleted");
    }

    pub(crate) async fn add_partitions(&self, partition_count: i32) {
        let request = AddPartitionsRequest { topic: "t".to_owned(), partition_count, ..Default::default() };
        self.client.add_partitions(request).await.expect("they are added");
    }

    pub(crate) async fn set_message_bytes_max(&self, value: &str) {
        let request = AlterConfigsRequest {
            scope: ConfigScope::Topic.into(),
            name: "t".to_owned(),
            set: [("max.message.bytes".to_owned(), value.to_owned())].into(),
            ..Default::default()
        };
        let altered = self.client.alter_configs(request).await.expect("it is altered").configs;
        assert_eq!((altered[0].key.as_str(), altered[0].value.as_str()), ("max.message.bytes", value));
    }

    pub(crate) async fn producer(&self) -> Producer {
        let options = ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() };
        self.client.producer("t", options).await.expect("the topic is there")
    }

    /// Reads partition 0 from its beginning. The request has no topic id.
    pub(crate) async fn reader(&self) -> Reader {
        self.client.reader(vec![at(0, 0)], ReaderOptions::default()).await.expect("the topic is there")
    }
}

pub(crate) async fn send(
    producer: &Producer,
    partition: Option<i32>,
    value: &'static str,
) -> Result<i32, ClientError> {
    let record = ProducerRecord { partition, ..ProducerRecord::value(value) };
    producer.send(record).await.await.map(|ack| ack.partition)
}
