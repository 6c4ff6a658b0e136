//! What only Kafka's command line tools ask for: chosen brokers, internal topics, directories, and the state of brokers.

use crate::client::Client;
use crate::running::{KafkaPort, start, start_cluster};
use mq_kafka_wire::alter_client_quotas::{self, EntityData, EntryData};
use mq_kafka_wire::alter_replica_log_dirs::{self, AlterReplicaLogDir, AlterReplicaLogDirTopic};
use mq_kafka_wire::create_partitions::{self, CreatePartitionsAssignment, CreatePartitionsTopic};
use mq_kafka_wire::create_topics::{self, CreatableReplicaAssignment, CreatableTopic};
use mq_kafka_wire::describe_quorum::{self, PartitionData, TopicData};
use mq_kafka_wire::metadata::{self, MetadataRequestTopic};
use mq_kafka_wire::{ErrorCode, Uuid, describe_cluster, describe_log_dirs};
use mq_testkit::{Running, eventually, require};

/// Creates a topic whose partitions have these numbers and brokers.
async fn create(client: &mut Client, name: &str, partitions: &[(i32, &[i32])]) -> ErrorCode {
    let assignments = partitions.iter().map(|&(partition_index, brokers)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: brokers.to_vec(),
    });
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        configs: Vec::new(),
    };
    client.call(&create_topics::Request { topics: vec![topic], ..Default::default() }).await.topics[0]
        .error_code
}

fn brokers_of(running: &Running, topic: &str) -> Vec<Vec<u32>> {
    let topic = running.local().topic(topic).expect("the topic exists");
    let brokers = topic.partitions.iter().map(|partition| partition.assignment.brokers());
    brokers.map(|brokers| brokers.iter().map(|broker| broker.0).collect()).collect()
}

#[tokio::test]
async fn new_partitions_are_placed_on_the_brokers_that_the_client_names() {
    let brokers = start_cluster(&[1, 1, 1]).await;
    let mut client = brokers[1].connect().await;
    for partitions in [
        &[(1, &[1][..])][..],
        &[(0, &[1]), (0, &[2])],
        &[(0, &[1, 1])],
        &[(0, &[9])],
        &[(0, &[-1])],
        &[(0, &[])],
        &[(0, &[1]), (1, &[1, 2])],
    ] {
        assert_eq!(
            create(&mut client, "a", partitions).await,
            ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            "{partitions:?}"
        );
    }
    assert_eq!(create(&mut client, "a", &[(1, &[1, 3]), (0, &[3, 2])]).await, ErrorCode::NONE);
    for (added, code) in [
        (&[&[1, 2][..], &[2, 1]][..], ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (&[&[1]], ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (&[&[3, 1]], ErrorCode::NONE),
    ] {
        let assignments =
            added.iter().map(|brokers| CreatePartitionsAssignment { broker_ids: brokers.to_vec() });
        let topics = vec![CreatePartitionsTopic {
            name: "a".to_owned(),
            count: 3,
            assignments: Some(assignments.collect()),
        }];
        let response = client.call(&create_partitions::Request { topics, ..Default::default() }).await;
        assert_eq!(response.results[0].error_code, code, "{added:?}");
    }
    assert_eq!(brokers_of(&brokers[1], "a"), [[3, 2], [1, 3], [3, 1]]);
}

#[tokio::test]
async fn kafkas_internal_topics_are_never_created_but_one_that_exists_is_served() {
    let running = start().await;
    let mut client = running.connect().await;
    running.create("__transaction_state", 1).await;
    for (name, created, found) in [
        ("__consumer_offsets", ErrorCode::INVALID_TOPIC_EXCEPTION, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        ("__share_group_state", ErrorCode::INVALID_TOPIC_EXCEPTION, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        ("__cluster_metadata", ErrorCode::INVALID_TOPIC_EXCEPTION, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        ("__transaction_state", ErrorCode::TOPIC_ALREADY_EXISTS, ErrorCode::NONE),
    ] {
        assert_eq!(create(&mut client, name, &[]).await, created, "{name}");
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.to_owned()), topic_id: Uuid::ZERO }]);
        let request = metadata::Request { topics, allow_auto_topic_creation: true, ..Default::default() };
        assert_eq!(client.call(&request).await.topics[0].error_code, found, "{name}");
    }
}

#[tokio::test]
async fn every_broker_describes_the_quorum_of_the_metadata() {
    let brokers = start_cluster(&[1, 1, 1]).await;
    let topic =
        TopicData { topic_name: "__cluster_metadata".to_owned(), partitions: vec![PartitionData::default()] };
    let request = describe_quorum::Request { topics: vec![topic] };
    for running in &brokers {
        let mut client = running.connect().await;
        let quorum = eventually(async || {
            let quorum = client.call(&request).await.topics.remove(0).partitions.remove(0);
            let current =
                quorum.current_voters.iter().filter(|voter| voter.log_end_offset == quorum.high_watermark);
            require(current.count() == 3, format!("a voter lags: {quorum:?}"))?;
            Ok(quorum)
        })
        .await;
        assert!((1..=3).contains(&quorum.leader_id) && quorum.high_watermark > 3, "{quorum:?}");
    }
}

#[tokio::test]
async fn a_replica_may_be_sent_to_the_directory_that_it_is_in_and_to_no_other() {
    let running = start().await;
    let mut client = running.connect().await;
    let own = client.call(&describe_log_dirs::Request::default()).await.results.remove(0).log_dir;
    for (path, code) in [(own, ErrorCode::NONE), ("/other".to_owned(), ErrorCode::LOG_DIR_NOT_FOUND)] {
        let topics = vec![AlterReplicaLogDirTopic { name: "orders".to_owned(), partitions: vec![0] }];
        let response = client
            .call(&alter_replica_log_dirs::Request { dirs: vec![AlterReplicaLogDir { path, topics }] })
            .await;
        assert_eq!(response.results[0].partitions[0].error_code, code);
    }
}

#[tokio::test]
async fn the_log_directory_has_the_size_of_its_disk() {
    let running = start().await;
    let mut client = running.connect().await;
    // The sizes are unknown if the measurement times out.
    eventually(async || {
        let directory = client.call(&describe_log_dirs::Request::default()).await.results.remove(0);
        require((1..directory.total_bytes).contains(&directory.usable_bytes), format!("{directory:?}"))
    })
    .await;
}

#[tokio::test]
async fn an_open_cluster_says_that_an_address_has_no_quota() {
    let running = start().await;
    let entity = vec![EntityData { entity_type: "ip".to_owned(), entity_name: Some("127.0.0.1".to_owned()) }];
    let request = alter_client_quotas::Request {
        entries: vec![EntryData { entity, ops: Vec::new() }],
        validate_only: false,
    };
    assert_eq!(
        running.connect().await.call(&request).await.entries[0].error_code,
        ErrorCode::INVALID_REQUEST
    );
}

#[tokio::test]
async fn a_broker_that_is_down_is_listed_as_fenced_if_the_client_asks_for_such() {
    let brokers = start_cluster(&[1, 1, 1]).await;
    brokers[2].broker.stop(mq_testkit::LONG).await.expect("it stops");
    let mut client = brokers[0].connect().await;
    for (include_fenced_brokers, expected) in
        [(false, &[(1, false), (2, false)][..]), (true, &[(1, false), (2, false), (3, true)])]
    {
        let request = describe_cluster::Request { include_fenced_brokers, ..Default::default() };
        eventually(async || {
            let listed = client.call(&request).await.brokers;
            let states = listed.iter().map(|it| (it.broker_id, it.is_fenced));
            require(states.eq(expected.iter().copied()), format!("{listed:?}"))
        })
        .await;
    }
}
