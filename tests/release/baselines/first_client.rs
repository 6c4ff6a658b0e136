//! A program that was written for the first release of `mq-client` still compiles, and works against this broker.

#![expect(deprecated, reason = "the program uses the former names")]

use mq_client::v1::{self, Acks, BrokerState, Durability, ErrorReason, offset_spec::Spec};
use mq_client::{Client, ClientError, Options, ProducerOptions, ProducerRecord, ReaderOptions};
use mq_tests::process::{Mqd, scratch};

/// Starts a broker, and creates the topic "orders" as the first release allowed.
async fn broker_with_orders(dir: &std::path::Path) -> (Mqd, Client) {
    let mqd = Mqd::start(&dir.join("data"));
    let client = Client::connect([mqd.grpc.to_string()], Options::default()).await.expect("it listens");
    let configs = [("durability".to_owned(), "quorum_fsync".to_owned())].into();
    let create = v1::CreateTopicRequest {
        topic: "orders".to_owned(),
        partition_count: 1,
        configs,
        ..Default::default()
    };
    client.create_topic(create).await.expect("the former name of the durability is accepted");
    (mqd, client)
}

async fn read_values(client: &Client, count: usize) -> Vec<bytes::Bytes> {
    let start = v1::PartitionOffsetSpec {
        topic_partition: Some(v1::TopicPartition { topic: "orders".to_owned(), ..Default::default() }),
        spec: Some(v1::OffsetSpec { spec: Some(Spec::Offset(0)) }),
    };
    let mut reader = client.reader(vec![start], ReaderOptions::default()).await.expect("the topic exists");
    let mut values = Vec::new();
    while values.len() < count {
        let fetched = reader.next().await.expect("there are records");
        values.extend(fetched.records.into_iter().filter_map(|record| record.value));
    }
    assert_eq!(reader.position("orders", 0), Some(count as i64));
    values
}

#[tokio::test]
async fn a_program_of_the_first_release_produces_reads_and_tells_errors_apart() {
    let dir = scratch();
    let (mqd, client) = broker_with_orders(dir.path()).await;
    let options = ProducerOptions { acks: Acks::Quorum, ..ProducerOptions::default() };
    let producer = client.producer("orders", options).await.unwrap();
    let ack = producer.send(ProducerRecord::value("one order")).await.await.unwrap();
    assert!(matches!(ack.durability, Durability::QuorumFsync), "{ack:?}");
    assert_eq!(read_values(&client, 1).await, ["one order"]);

    assert_eq!(client.describe_topic("nothing").await.unwrap_err().word(), "UNKNOWN_TOPIC");
    let state = client.describe_cluster(&[]).await.unwrap().brokers[0].state();
    assert!(!matches!(state, BrokerState::Draining | BrokerState::Drained | BrokerState::Down), "{state:?}");

    // The former name of the limit is in force: the configs of a topic are longer than this.
    let options = Options { answer_bytes_max: 500, ..Options::default() };
    let limited = Client::connect([mqd.grpc.to_string()], options).await.unwrap();
    let request = v1::DescribeConfigsRequest {
        scope: v1::ConfigScope::Topic.into(),
        name: "orders".to_owned(),
        ..Default::default()
    };
    let error = limited.describe_configs(request).await.unwrap_err();
    assert!(error.to_string().contains("the limit is: 500 bytes"), "{error}");
}

/// The first release took encoded batches in `send_batch`, which takes a `BatchBuilder` since the second.
#[tokio::test]
async fn an_encoded_batch_is_stored_in_turn_and_a_damaged_one_is_refused() {
    let dir = scratch();
    let (_mqd, client) = broker_with_orders(dir.path()).await;
    let producer = client.producer("orders", ProducerOptions::default()).await.unwrap();
    let mut builder = mq_client::BatchBuilder::new();
    builder.push(&mq_client::NewRecord { value: Some(b"encoded"), ..Default::default() }).unwrap();
    let batch = builder.finish(mq_types::Compression::None).to_bytes();

    let mut damaged = batch.to_vec();
    damaged[batch.len() - 3] ^= 1;
    for bad in [damaged.into(), batch.slice(..20)] {
        let refused = producer.send_encoded_batch(0, bad).await.await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::CorruptBatch, "{refused}");
    }
    let first = producer.send(ProducerRecord::value("before")).await;
    for offset in [1, 2] {
        assert_eq!(producer.send_encoded_batch(0, batch.clone()).await.await.unwrap().base_offset, offset);
    }
    first.await.unwrap();
    assert_eq!(read_values(&client, 3).await, ["before", "encoded", "encoded"]);
}

#[test]
fn the_former_names_of_enum_values_are_parsed() {
    assert_eq!(Acks::from_str_name("ACKS_QUORUM"), Some(Acks::Quorum));
    assert_eq!(Durability::from_str_name("DURABILITY_QUORUM_MEMORY"), Some(Durability::QuorumMemory));
    assert_eq!(
        ErrorReason::from_str_name("ERROR_REASON_ANSWERS_NOT_READ"),
        Some(ErrorReason::AnswersNotRead)
    );
}

/// Programs move these between tasks. A private field can end that, and no baseline would show it.
const _: () = {
    const fn is_send<T: Send + 'static>() {}
    const fn is_shared<T: Send + Sync + 'static>() {}
    is_shared::<(Client, Options, ClientError, mq_client::Producer, mq_client::BatchBuilder)>();
    is_shared::<(mq_client::Delivery, mq_client::BatchDelivery, mq_client::partitioner::Partitioner)>();
    is_send::<(mq_client::Reader, mq_client::Consumer, mq_client::QueueConsumer)>();
};
