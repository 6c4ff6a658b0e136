//! The configs of topics and brokers. The expected spellings and codes are those of Kafka 4.3.

use crate::client::{Client, batch, builder, produce_request};
use crate::running::{KafkaPort, start, start_cluster};
use mq_kafka_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use mq_kafka_wire::describe_configs::{DescribeConfigsResource, DescribeConfigsResourceResult as Config};
use mq_kafka_wire::incremental_alter_configs::{self as incremental, AlterConfigsResource, AlterableConfig};
use mq_kafka_wire::{
    ErrorCode, alter_configs, consumer_group_describe, consumer_group_heartbeat, create_topics,
    delete_records, describe_configs,
};
use mq_testkit::{eventually, require};
use mq_types::Compression;

type Resource = (i8, &'static str);

const ORDERS: Resource = (2, "orders");
const BROKER_1: Resource = (4, "1");
const ALL_BROKERS: Resource = (4, "");
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

async fn describe(client: &mut Client, (resource_type, name): Resource) -> Vec<Config> {
    let resources = vec![DescribeConfigsResource {
        resource_type,
        resource_name: name.to_owned(),
        configuration_keys: None,
    }];
    let request = describe_configs::Request { resources, include_synonyms: true, ..Default::default() };
    let result = client.call(&request).await.results.remove(0);
    assert_eq!(result.error_code, ErrorCode::NONE, "{result:?}");
    result.configs
}

async fn config(client: &mut Client, resource: Resource, name: &str) -> Config {
    let found = describe(client, resource).await.into_iter().find(|config| config.name == name);
    found.unwrap_or_else(|| panic!("{name} is not described"))
}

async fn value(client: &mut Client, resource: Resource, name: &str) -> String {
    config(client, resource, name).await.value.expect("it has a value")
}

/// The configs that tools have set on the resource itself.
async fn set_on(client: &mut Client, resource: Resource) -> Vec<String> {
    let set = describe(client, resource).await.into_iter().filter(|config| config.config_source <= 2);
    set.map(|config| format!("{}={}", config.name, config.value.unwrap_or_default())).collect()
}

async fn alter(
    client: &mut Client,
    (resource_type, name): Resource,
    changes: &[(i8, &str, &str)],
) -> ErrorCode {
    let configs = changes.iter().map(|&(config_operation, name, value)| AlterableConfig {
        name: name.to_owned(),
        config_operation,
        value: Some(value.to_owned()),
    });
    let resource =
        AlterConfigsResource { resource_type, resource_name: name.to_owned(), configs: configs.collect() };
    client.call(&incremental::Request { resources: vec![resource], validate_only: false }).await.responses[0]
        .error_code
}

async fn replace(client: &mut Client, (resource_type, resource_name): Resource, name: &str, value: &str) {
    let configs =
        vec![alter_configs::AlterableConfig { name: name.to_owned(), value: Some(value.to_owned()) }];
    let resources = vec![alter_configs::AlterConfigsResource {
        resource_type,
        resource_name: resource_name.to_owned(),
        configs,
    }];
    let response = client.call(&alter_configs::Request { resources, validate_only: false }).await;
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE, "{response:?}");
}

#[tokio::test]
async fn a_topic_is_created_with_all_configs_that_another_shows() {
    let running = start().await;
    let mut client = running.connect().await;
    let shown = describe(&mut client, ORDERS).await;
    assert_eq!(shown.len(), 36, "Kafka's 33, amqp.start, durability and idempotency.window.ms");
    let configs =
        shown.iter().map(|it| CreatableTopicConfig { name: it.name.clone(), value: it.value.clone() });
    let topic = CreatableTopic {
        name: "copy".to_owned(),
        num_partitions: 1,
        replication_factor: -1,
        configs: configs.collect(),
        ..Default::default()
    };
    let created = client.call(&create_topics::Request { topics: vec![topic], ..Default::default() }).await;
    assert_eq!((created.topics[0].error_code, created.topics[0].replication_factor), (ErrorCode::NONE, 1));
    let expected = shown.into_iter().map(|it| format!("{}={}", it.name, it.value.unwrap_or_default()));
    assert_eq!(set_on(&mut client, (2, "copy")).await, Vec::from_iter(expected));
}

#[tokio::test]
async fn values_are_taken_in_any_spelling_and_shown_in_kafkas() {
    let running = start().await;
    let mut client = running.connect().await;
    for (operation, name, asked, shown, config_type) in [
        (APPEND, "cleanup.policy", " compact", "delete,compact", 7),
        (SUBTRACT, "cleanup.policy", "delete", "compact", 7),
        (SUBTRACT, "cleanup.policy", "compact", "", 7),
        (SET, "cleanup.policy", "compact , delete,compact", "compact,delete", 7),
        (DELETE, "cleanup.policy", "", "delete", 7),
        (SET, "compression.type", " uncompressed\t", "uncompressed", 2),
        (SET, "retention.ms", " +007", "7", 5),
        (SET, "retention.bytes", "-5", "-5", 5),
        (SET, "max.message.bytes", "100", "100", 3),
        (SET, "min.cleanable.dirty.ratio", "1", "1.0", 6),
        (SET, "min.cleanable.dirty.ratio", "1e-4d", "1.0E-4", 6),
        (SET, "preallocate", "TRUE", "true", 1),
        (SET, "unclean.leader.election.enable", "False", "false", 1),
        (APPEND, "leader.replication.throttled.replicas", "0:1 , 1:2", "0:1,1:2", 7),
        (SET, "follower.replication.throttled.replicas", "*", "*", 7),
    ] {
        assert_eq!(
            alter(&mut client, ORDERS, &[(operation, name, asked)]).await,
            ErrorCode::NONE,
            "{name}={asked}"
        );
        let found = config(&mut client, ORDERS, name).await;
        assert_eq!((found.value.as_deref(), found.config_type), (Some(shown), config_type), "{name}={asked}");
    }
    replace(&mut client, ORDERS, "flush.ms", "5").await;
    assert_eq!(set_on(&mut client, ORDERS).await, ["flush.ms=5"]);
}

#[tokio::test]
async fn invalid_values_and_promises_that_would_be_broken_are_refused() {
    let running = start().await;
    let mut client = running.connect().await;
    for changes in [
        &[(SET, "cleanup.policy", ",")][..],
        &[(SET, "cleanup.policy", "Compact")],
        &[(APPEND, "retention.ms", "5")],
        &[(SET, "no.such.config", "1")],
        &[(SET, "preallocate", "yes")],
        &[(SET, "leader.replication.throttled.replicas", "*,0:1")],
        &[(SET, "min.compaction.lag.ms", "6"), (SET, "max.compaction.lag.ms", "5")],
        &[(SET, "min.insync.replicas", "3")],
        &[(SET, "remote.storage.enable", "True"), (SET, "cleanup.policy", "compact")],
        &[(SET, "unclean.leader.election.enable", "true")],
    ] {
        assert_eq!(alter(&mut client, ORDERS, changes).await, ErrorCode::INVALID_CONFIG, "{changes:?}");
    }
    assert_eq!(alter(&mut client, ORDERS, &[(SET, "flush.ms", "1"); 2]).await, ErrorCode::INVALID_REQUEST);
    assert_eq!(alter(&mut client, ORDERS, &[(DELETE, "no.such.config", "")]).await, ErrorCode::NONE);
    assert_eq!(set_on(&mut client, ORDERS).await, [""; 0]);
    for (resource, name, value) in [
        (BROKER_1, "num.partitions", "2"),
        (BROKER_1, "num.io.threads", "x"),
        (BROKER_1, "ssl.keystore.location", "a"),
        (ALL_BROKERS, "log.retention.ms", "-2"),
        (ALL_BROKERS, "min.insync.replicas", "3"),
        ((4, "9"), "num.io.threads", "1"),
        ((8, "1"), "root", "DEBUG"),
        ((16, "all"), "interval.ms", "1000"),
    ] {
        assert_eq!(
            alter(&mut client, resource, &[(SET, name, value)]).await,
            ErrorCode::INVALID_REQUEST,
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_broker_shows_the_configs_by_which_programs_decide() {
    let running = start().await;
    let mut client = running.connect().await;
    for (name, expected) in [
        ("min.insync.replicas", "1"),
        ("default.replication.factor", "1"),
        ("offsets.topic.replication.factor", "1"),
        ("message.max.bytes", "1048588"),
        ("num.partitions", "1"),
        ("log.retention.hours", "168"),
        ("log.cleanup.policy", "delete"),
    ] {
        assert_eq!(value(&mut client, BROKER_1, name).await, expected, "{name}");
    }
    assert_eq!(describe(&mut client, ALL_BROKERS).await, []);
}

#[tokio::test]
async fn the_configs_of_brokers_are_set_and_shown_through_any_broker() {
    const RATE: &str = "leader.replication.throttled.rate";
    const FLUSH: &str = "log.flush.interval.ms";
    let brokers = start_cluster(&[1, 1, 1]).await;
    brokers[0].create("orders", 1).await;
    let (mut first, mut third) = (brokers[0].connect().await, brokers[2].connect().await);
    assert_eq!(alter(&mut third, BROKER_1, &[(DELETE, RATE, ""), (DELETE, "a", "")]).await, ErrorCode::NONE);
    assert_eq!(alter(&mut first, ALL_BROKERS, &[(SET, FLUSH, "3")]).await, ErrorCode::NONE);
    assert_eq!(alter(&mut first, BROKER_1, &[(SET, RATE, " 500"), (SET, FLUSH, "2")]).await, ErrorCode::NONE);
    assert_eq!(alter(&mut first, ORDERS, &[(SET, "flush.ms", "1")]).await, ErrorCode::NONE);
    let synonyms = config(&mut first, ORDERS, "flush.ms").await.synonyms.into_iter();
    assert_eq!(
        Vec::from_iter(synonyms.map(|it| format!(
            "{} {}={}",
            it.source,
            it.name,
            it.value.unwrap_or_default()
        ))),
        [
            "1 flush.ms=1".to_owned(),
            format!("2 {FLUSH}=2"),
            format!("3 {FLUSH}=3"),
            format!("5 {FLUSH}={}", i64::MAX)
        ]
    );
    assert_eq!(set_on(&mut first, BROKER_1).await, [format!("{FLUSH}=2"), format!("{RATE}=500")]);
    assert_eq!(describe(&mut first, ALL_BROKERS).await.len(), 1);
    assert_eq!(value(&mut first, ORDERS, "min.insync.replicas").await, "2");

    replace(&mut third, BROKER_1, "num.io.threads", "4").await;
    assert_eq!(set_on(&mut third, BROKER_1).await, ["num.io.threads=4"]);
    assert_eq!(value(&mut third, (4, "3"), FLUSH).await, "3");
}

#[tokio::test]
async fn timestamps_that_are_too_far_from_the_brokers_time_are_refused() {
    const DAY_MS: i64 = 86_400_000;
    let running = start().await;
    let (mut client, now_ms) = (running.connect().await, mq_broker::wall_ms());
    let limits = [
        (SET, "message.timestamp.before.max.ms", "172800000"),
        (SET, "message.timestamp.after.max.ms", "86400000"),
    ];
    assert_eq!(alter(&mut client, ORDERS, &limits).await, ErrorCode::NONE);
    for (timestamps, code) in [
        ([now_ms - DAY_MS, now_ms + DAY_MS / 2], ErrorCode::NONE),
        ([-1, -1], ErrorCode::NONE),
        ([now_ms, now_ms - 3 * DAY_MS], ErrorCode::INVALID_TIMESTAMP),
        ([now_ms, now_ms + 2 * DAY_MS], ErrorCode::INVALID_TIMESTAMP),
    ] {
        let request = produce_request(0, builder(b"x", &timestamps).finish(Compression::Lz4).to_bytes());
        assert_eq!(client.try_produce(&request).await.error_code, code, "{timestamps:?}");
    }
    assert_eq!(
        alter(&mut client, ORDERS, &[(SET, "message.timestamp.type", "LogAppendTime")]).await,
        ErrorCode::NONE
    );
    let produced = client.try_produce(&produce_request(0, batch(b"x").to_bytes())).await;
    assert!((now_ms - 1_000..=mq_broker::wall_ms()).contains(&produced.log_append_time_ms), "{produced:?}");
}

#[tokio::test]
async fn the_records_of_a_topic_that_is_only_compacted_are_not_deleted() {
    let running = start().await;
    let mut client = running.connect().await;
    client.produce(0, &batch(b"x")).await;
    for (policy, expected) in
        [("compact", (ErrorCode::POLICY_VIOLATION, -1)), ("compact,delete", (ErrorCode::NONE, 1))]
    {
        replace(&mut client, ORDERS, "cleanup.policy", policy).await;
        let partitions = vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset: -1 }];
        let topics = vec![delete_records::DeleteRecordsTopic { name: "orders".to_owned(), partitions }];
        let deleted = client.call(&delete_records::Request { topics, timeout_ms: 0 }).await;
        let deleted = &deleted.topics[0].partitions[0];
        assert_eq!((deleted.error_code, deleted.low_watermark), expected, "{policy}");
    }
}

#[tokio::test]
async fn the_default_group_session_timeout_is_described() {
    let running = start().await;
    let mut client = running.connect().await;
    assert_eq!(value(&mut client, BROKER_1, "group.consumer.session.timeout.ms").await, "45000");
}

#[tokio::test]
async fn a_running_member_follows_the_interval_and_session_timeout_of_its_group() {
    const BILLING: Resource = (32, "billing");
    const INTERVAL: &str = "consumer.heartbeat.interval.ms";
    const TIMEOUT: &str = "consumer.session.timeout.ms";
    let running = start().await;
    let mut client = running.connect().await;
    let mut heartbeat = consumer_group_heartbeat::Request {
        group_id: "billing".to_owned(),
        member_id: "ada".to_owned(),
        subscribed_topic_names: Some(vec!["orders".to_owned()]),
        ..Default::default()
    };
    assert_eq!(alter(&mut client, BILLING, &[(SET, INTERVAL, "50000")]).await, ErrorCode::INVALID_CONFIG);

    for (changes, interval_ms) in [
        ([(SET, INTERVAL, "50000"), (SET, TIMEOUT, " 600000")], 50_000),
        ([(SET, INTERVAL, "6000"), (DELETE, TIMEOUT, "")], 6_000),
        ([(DELETE, INTERVAL, ""), (SET, TIMEOUT, "1200")], 200),
    ] {
        assert_eq!(alter(&mut client, BILLING, &changes).await, ErrorCode::NONE);
        eventually(async || {
            let response = client.call(&heartbeat).await;
            heartbeat.member_epoch = response.member_epoch;
            require(response.heartbeat_interval_ms == interval_ms, format!("{response:?}"))
        })
        .await;
    }
    assert_eq!(value(&mut client, BILLING, TIMEOUT).await, "1200");

    let request =
        consumer_group_describe::Request { group_ids: vec!["billing".to_owned()], ..Default::default() };
    eventually(async || {
        require(client.call(&request).await.groups[0].members.is_empty(), "the member has not expired")
    })
    .await;
}

#[tokio::test]
async fn creating_a_topic_with_two_replicas_succeeds_with_a_warning() {
    let brokers = start_cluster(&[1, 1, 1]).await;
    let mut client = brokers[0].connect().await;
    for replication_factor in 1..=3 {
        let name = format!("factor-{replication_factor}");
        let topics =
            vec![CreatableTopic { name, num_partitions: 1, replication_factor, ..Default::default() }];
        let request = create_topics::Request { topics, validate_only: true, ..Default::default() };
        let result = eventually(async || {
            let result = client.call(&request).await.topics.remove(0);
            let is_placed =
                result.error_code == ErrorCode::NONE && result.replication_factor == replication_factor;
            require(is_placed, format!("{result:?}")).map(|()| result)
        })
        .await;
        let warns = result.error_message.is_some_and(|text| text.contains("tolerate no broker failure"));
        assert_eq!(warns, replication_factor == 2);
    }
}
