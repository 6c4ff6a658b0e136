//! Creating, listing and deleting topics.

use crate::running::{KafkaPort, start};
use mq_broker::api::Acks;
use mq_broker::controller::Request;
use mq_broker::{Produce, TopicPartition, WhenFull};
use mq_exchanges::{QueueDeclaration, VirtualHost};
use mq_kafka_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use mq_kafka_wire::metadata::MetadataRequestTopic;
use mq_kafka_wire::{ErrorCode, Uuid, create_partitions, create_topics, delete_topics};
use mq_kafka_wire::{delete_groups, describe_topic_partitions as pages, metadata};
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord};
use std::time::Duration;

#[tokio::test]
async fn metadata_creates_a_topic_only_if_it_may() {
    let running = start().await;
    let mut client = running.connect().await;
    for (name, allow_auto_topic_creation, code, partition_count) in [
        ("new", false, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, 0),
        ("new", true, ErrorCode::NONE, 1),
        ("new", false, ErrorCode::NONE, 1),
        ("not a name", true, ErrorCode::INVALID_TOPIC_EXCEPTION, 0),
    ] {
        let topics =
            Some(vec![MetadataRequestTopic { name: Some(name.to_owned()), topic_id: Uuid::ZERO }; 2]);
        let found = client
            .call(&metadata::Request { topics, allow_auto_topic_creation, ..Default::default() })
            .await
            .topics;
        assert_eq!(
            (found.len(), found[0].error_code, found[0].partitions.len()),
            (1, code, partition_count),
            "{name}"
        );
        assert!(
            found[0].partitions.iter().all(|it| (it.leader_id, &it.isr_nodes[..]) == (1, &[1][..])),
            "{found:?}"
        );
    }
    let empty = metadata::Request { topics: Some(Vec::new()), ..Default::default() };
    assert_eq!(
        [client.call_in(0, &empty).await.topics.len(), client.call_in(1, &empty).await.topics.len()],
        [2, 0]
    );
}

#[tokio::test]
async fn topics_are_created_grown_and_deleted_with_kafkas_codes() {
    let running = start().await;
    let mut client = running.connect().await;
    for (name, num_partitions, replication_factor, config, code) in [
        ("orders", 1, 1, None, ErrorCode::TOPIC_ALREADY_EXISTS),
        ("orders", 1, 1, Some(("retention.mx", "1")), ErrorCode::TOPIC_ALREADY_EXISTS),
        ("a/b", 1, 1, None, ErrorCode::INVALID_TOPIC_EXCEPTION),
        ("new", -2, 1, None, ErrorCode::INVALID_PARTITIONS),
        ("new", 1, 2, None, ErrorCode::INVALID_REPLICATION_FACTOR),
        ("new", 1, 1, Some(("retention.mx", "1")), ErrorCode::INVALID_CONFIG),
        ("new", 1, -1, Some(("min.insync.replicas", "3")), ErrorCode::INVALID_CONFIG),
        ("new", -1, -1, Some(("min.insync.replicas", "2")), ErrorCode::NONE),
    ] {
        let config = config.map(|(name, value)| CreatableTopicConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        });
        let configs = Vec::from_iter(config);
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions,
            replication_factor,
            configs,
            ..Default::default()
        };
        let result = client
            .call(&create_topics::Request { topics: vec![topic], ..Default::default() })
            .await
            .topics
            .remove(0);
        assert_eq!(result.error_code, code, "{result:?}");
    }
    for (count, code) in
        [(3, ErrorCode::NONE), (3, ErrorCode::INVALID_PARTITIONS), (2, ErrorCode::INVALID_PARTITIONS)]
    {
        let topics = vec![create_partitions::CreatePartitionsTopic {
            name: "new".to_owned(),
            count,
            assignments: None,
        }];
        assert_eq!(
            client.call(&create_partitions::Request { topics, ..Default::default() }).await.results[0]
                .error_code,
            code
        );
    }
    let topics = vec![delete_topics::DeleteTopicState { name: None, topic_id: running.topic_id("new") }];
    let by_id = delete_topics::Request { topics, ..Default::default() };
    assert_eq!(client.call(&by_id).await.responses[0].name.as_deref(), Some("new"));
    assert_eq!(client.call(&by_id).await.responses[0].error_code, ErrorCode::UNKNOWN_TOPIC_ID);
    assert_eq!(running.local().image().topics.len(), 2, "the topic is in the trash");
}

#[tokio::test]
async fn pages_of_any_size_have_each_partition_once() {
    let running = start().await;
    running.create("prices", 3).await;
    let mut client = running.connect().await;
    for response_partition_limit in 1..=6 {
        let (mut request, mut seen) =
            (pages::Request { response_partition_limit, ..Default::default() }, Vec::new());
        for _ in 0..5 {
            let page = client.call(&request).await;
            seen.extend(page.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.partition_index));
            request.cursor = page.next_cursor;
            if request.cursor.is_none() {
                break;
            }
        }
        assert_eq!((seen, request.cursor), (vec![0, 1, 0, 1, 2], None), "{response_partition_limit}");
    }
}

#[tokio::test]
async fn the_topic_of_an_exclusive_queue_is_not_listed() {
    let running = start().await;
    let (mut client, host) =
        (running.connect().await, VirtualHost::open(running.exchanges(), &running.local(), "/"));
    for (name, is_exclusive) in [("private", true), ("public", false)] {
        let declared = QueueDeclaration {
            is_durable: false,
            is_exclusive,
            is_auto_delete: false,
            arguments: Default::default(),
        };
        assert!(host.declare_queue(name, Some(declared)).await.is_ok());
    }
    let topics = client.call(&metadata::Request::default()).await.topics;
    assert_eq!(Vec::from_iter(topics.iter().flat_map(|topic| topic.name.as_deref())), ["orders", "public"]);
    let deleting = delete_groups::Request { groups_names: vec!["amqp".to_owned()] };
    assert_eq!(
        client.call(&deleting).await.results[0].error_code,
        ErrorCode::GROUP_ID_NOT_FOUND,
        "it is no share group"
    );
    assert_eq!(running.local().queues().list().len(), 2);
}

#[tokio::test]
async fn partitions_are_added_to_a_compacted_topic_but_not_under_a_queue_with_key_order() {
    let running = start().await;
    running.create("t", 1).await;
    let session = running.local();
    let mut client = running.connect().await;
    let set = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
    let compact = Request::AlterTopicConfigs {
        name: "t".to_owned(),
        topic_id: None,
        set,
        unset: Vec::new(),
        validate_only: false,
    };
    session.change_metadata(compact).await.unwrap();

    let mut builder = BatchBuilder::new();
    builder.push(&NewRecord { key: Some(b"key"), ..NewRecord::default() }).unwrap();
    let produce = Produce {
        to: TopicPartition { topic: "t".to_owned(), partition: 0, topic_id: None },
        batch: builder.finish(Compression::None),
        acks: Acks::Majority,
        expected_next_offset: None,
        timeout: Duration::from_secs(60),
    };
    session.produce(produce, WhenFull::Wait).await.unwrap().outcome().await.unwrap();

    for (order, count, code) in [("false", 2, ErrorCode::NONE), ("true", 3, ErrorCode::INVALID_PARTITIONS)] {
        let set = [("key.order".to_owned(), order.to_owned())].into();
        session.queues().configure("t", "g", set, Vec::new()).await.unwrap();
        let topics =
            vec![create_partitions::CreatePartitionsTopic { name: "t".to_owned(), count, assignments: None }];
        let response = client.call(&create_partitions::Request { topics, ..Default::default() }).await;
        assert_eq!(response.results[0].error_code, code, "{response:?}");
    }
}
