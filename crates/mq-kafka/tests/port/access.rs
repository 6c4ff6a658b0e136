//! Kafka's usual ACLs, the tools for access on an open cluster, and logins that end during a request.

use crate::client::{Client, batch};
use crate::groups::{GROUP, join_request, sync};
use crate::logins::{READ, WRITE, allow_on, set_keys, start_secured};
use crate::running::{KafkaPort, start};
use mq_kafka_wire::create_acls::AclCreation;
use mq_kafka_wire::create_topics::CreatableTopic;
use mq_kafka_wire::describe_configs::DescribeConfigsResource;
use mq_kafka_wire::incremental_alter_configs::{self as incremental, AlterConfigsResource};
use mq_kafka_wire::{ErrorCode, create_acls, create_topics, describe_acls, describe_client_quotas};
use mq_kafka_wire::{describe_configs, describe_user_scram_credentials, heartbeat, init_producer_id};
use mq_testkit::{eventually, require};

// Kafka's numbers of resources, operations and permissions.
const TOPIC: (i8, &str) = (2, "orders");
const THE_GROUP: (i8, &str) = (3, GROUP);
const CLUSTER: (i8, &str) = (4, "kafka-cluster");
const CREATE: i8 = 5;
const ALTER: i8 = 7;
const CLUSTER_ACTION: i8 = 9;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Gives "ada" an ACL.
async fn add(client: &mut Client, permission_type: i8, operation: i8, resource: (i8, &str)) -> ErrorCode {
    let acl = AclCreation {
        resource_type: resource.0,
        resource_name: resource.1.to_owned(),
        resource_pattern_type: 3,
        principal: "User:ada".to_owned(),
        host: "*".to_owned(),
        operation,
        permission_type,
    };
    client.call(&create_acls::Request { creations: vec![acl] }).await.results[0].error_code
}

pub(crate) fn all_acls() -> describe_acls::Request {
    describe_acls::Request {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    }
}

async fn create_topic(client: &mut Client, name: &str) -> ErrorCode {
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    client.call(&create_topics::Request { topics: vec![topic], ..Default::default() }).await.topics[0]
        .error_code
}

pub(crate) async fn describe_configs(client: &mut Client, resource_type: i8, name: &str) -> ErrorCode {
    let resource =
        DescribeConfigsResource { resource_type, resource_name: name.to_owned(), ..Default::default() };
    let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
    client.call(&request).await.results[0].error_code
}

#[tokio::test]
async fn an_open_cluster_has_no_users_and_no_quotas_and_says_that_it_has_no_acls() {
    let running = start().await;
    let mut client = running.connect().await;
    assert_eq!(client.call(&all_acls()).await.error_code, ErrorCode::SECURITY_DISABLED);
    assert_eq!(add(&mut client, ALLOW, READ, TOPIC).await, ErrorCode::SECURITY_DISABLED);
    let users = client.call(&describe_user_scram_credentials::Request::default()).await;
    assert_eq!((users.error_code, users.results.len()), (ErrorCode::NONE, 0));
    let quotas = client.call(&describe_client_quotas::Request::default()).await;
    assert_eq!((quotas.error_code, quotas.entries), (ErrorCode::NONE, Some(Vec::new())));
}

#[tokio::test]
async fn acls_on_the_cluster_are_taken_honoured_and_listed() {
    let (_running, mut admin, mut ada) = start_secured().await;
    assert_eq!(create_topic(&mut ada, "new").await, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let operations = [CREATE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE];
    for operation in operations {
        assert_eq!(add(&mut admin, ALLOW, operation, CLUSTER).await, ErrorCode::NONE, "{operation}");
    }
    let found = admin.call(&all_acls()).await.resources.remove(0);
    let mut listed = Vec::from_iter(found.acls.iter().map(|acl| acl.operation));
    listed.sort_unstable();
    assert_eq!((found.resource_name.as_str(), &listed[..]), (CLUSTER.1, &operations[..]));

    assert_eq!(ada.call(&init_producer_id::Request::default()).await.error_code, ErrorCode::NONE);
    assert_eq!(create_topic(&mut ada, "new").await, ErrorCode::NONE);
    add(&mut admin, DENY, CREATE, (TOPIC.0, "secret")).await;
    assert_eq!(create_topic(&mut ada, "secret").await, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
}

#[tokio::test]
async fn configuring_brokers_takes_alter_configs_on_the_cluster() {
    let (_running, mut admin, mut ada) = start_secured().await;
    let broker =
        AlterConfigsResource { resource_type: 4, resource_name: "1".to_owned(), configs: Vec::new() };
    let request = incremental::Request { resources: vec![broker], validate_only: false };
    for (permission, operation, code) in [
        (ALLOW, DESCRIBE_CONFIGS, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        (ALLOW, ALTER, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
        (ALLOW, ALTER_CONFIGS, ErrorCode::NONE),
        (DENY, ALTER_CONFIGS, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
    ] {
        assert_eq!(add(&mut admin, permission, operation, CLUSTER).await, ErrorCode::NONE);
        assert_eq!(ada.call(&request).await.responses[0].error_code, code, "{permission} {operation}");
    }
}

#[tokio::test]
async fn denying_describe_configs_hides_the_configs_and_nothing_else() {
    let (_running, mut admin, mut ada) = start_secured().await;
    for (operation, resource) in [(WRITE, TOPIC), (ALTER_CONFIGS, TOPIC), (ALTER_CONFIGS, THE_GROUP)] {
        add(&mut admin, ALLOW, operation, resource).await;
    }
    assert_eq!(describe_configs(&mut ada, 32, GROUP).await, ErrorCode::NONE);
    for resource in [TOPIC, THE_GROUP] {
        assert_eq!(add(&mut admin, DENY, DESCRIBE_CONFIGS, resource).await, ErrorCode::NONE);
    }
    assert_eq!(describe_configs(&mut ada, 32, GROUP).await, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert_eq!(describe_configs(&mut ada, TOPIC.0, TOPIC.1).await, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(ada.produce(0, &batch(b"x")).await, 0);
}

#[tokio::test]
async fn a_login_that_ends_during_a_join_ends_the_connection_and_is_no_failed_authorisation() {
    let (_running, mut admin, mut ada) = start_secured().await;
    allow_on(&mut admin, READ, THE_GROUP.0, GROUP).await;
    let joined = admin.call_in(2, &join_request("")).await;
    sync(&mut admin, &joined).await;
    ada.send(2, &join_request("")).await;
    let beat = heartbeat::Request {
        group_id: GROUP.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        ..Default::default()
    };
    eventually(async || {
        require(
            admin.call(&beat).await.error_code == ErrorCode::REBALANCE_IN_PROGRESS,
            "no rebalance has begun",
        )
    })
    .await;
    set_keys(&mut admin, "ada", 1, b"pepper", vec![1; 32]).await;
    assert_eq!(ada.frame().await, None);
}
