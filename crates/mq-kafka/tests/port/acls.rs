//! The meaning of a rule by its origin, and patterns that match forbidden topics. tests/originals/acls.py compares
//! every request with Kafka.

use crate::access::{all_acls, describe_configs};
use crate::client::Client;
use crate::groups::{GROUP, commit_request};
use crate::logins::{READ, allow_on, start_secured};
use crate::running::KafkaPort;
use mq_broker::access::{Change, Operation, Resource, ResourceType, Rule, Rules};
use mq_broker::controller::Request;
use mq_kafka_wire::alter_client_quotas::{self, EntityData, EntryData, OpData};
use mq_kafka_wire::consumer_group_heartbeat as heartbeat;
use mq_kafka_wire::{
    ErrorCode, describe_client_quotas, describe_log_dirs, describe_user_scram_credentials, list_groups,
};
use mq_testkit::{Running, eventually, require};
use std::collections::BTreeSet;

// Kafka's numbers of resources.
const ON_TOPIC: i8 = 2;
const ON_GROUP: i8 = 3;

/// A rule for "ada", on the cluster or on a prefix.
fn rule(operation: Operation, kind: ResourceType, prefix: &str) -> Rules {
    let resource = Resource { kind: kind.into(), name: prefix.to_owned(), is_prefix: !prefix.is_empty() };
    Rules {
        rules: vec![Rule {
            subject: "ada".to_owned(),
            resource,
            operation: operation.into(),
            ..Rule::default()
        }],
    }
}

/// Stores rules without an origin, as a cluster below level 14 does.
async fn add_before_upgrade(running: &Running, rules: Rules) {
    let request = Request::ChangeAccess { change: Change::AddRules(rules), validate_only: false };
    Box::pin(running.local().change_metadata(request)).await.expect("the rules are valid");
}

async fn change(running: &Running, change: Change) {
    Box::pin(running.local().access().change(change, false)).await.expect("the change is valid");
}

/// Whether the client is shown groups, the sizes of topics, ACLs, users and quotas.
async fn monitored(client: &mut Client) -> [bool; 5] {
    [
        !client.call(&list_groups::Request::default()).await.groups.is_empty(),
        client
            .call(&describe_log_dirs::Request::default())
            .await
            .results
            .iter()
            .any(|dir| !dir.topics.is_empty()),
        !client.call(&all_acls()).await.resources.is_empty(),
        !client.call(&describe_user_scram_credentials::Request::default()).await.results.is_empty(),
        client.call(&describe_client_quotas::Request::default()).await.error_code == ErrorCode::NONE,
    ]
}

#[tokio::test]
async fn describe_on_the_cluster_serves_a_monitor_unless_it_was_stored_before_the_upgrade() {
    let (running, mut admin, mut ada) = start_secured().await;
    admin.call_in(9, &commit_request(GROUP, &[(0, 0)])).await;
    let describe = || rule(Operation::Describe, ResourceType::Cluster, "");

    add_before_upgrade(&running, describe()).await;
    assert_eq!(monitored(&mut ada).await, [false; 5]);

    change(&running, Change::AddRules(describe())).await;
    assert_eq!(monitored(&mut ada).await, [true; 5]);
    assert_eq!(ada.call(&all_acls()).await.resources[0].acls.len(), 1, "both origins are listed as one rule");

    change(&running, Change::RemoveRules(describe())).await;
    assert_eq!(monitored(&mut ada).await, [false; 5]);
    assert_eq!(admin.call(&all_acls()).await.resources, []);
}

#[tokio::test]
async fn read_shows_configs_unless_it_is_a_kafka_acl() {
    let (running, mut admin, mut ada) = start_secured().await;
    allow_on(&mut admin, READ, ON_TOPIC, "ord").await;
    assert_eq!(describe_configs(&mut ada, ON_TOPIC, "orders").await, ErrorCode::TOPIC_AUTHORIZATION_FAILED);

    add_before_upgrade(&running, rule(Operation::Read, ResourceType::Topic, "ord")).await;
    allow_on(&mut admin, READ, ON_TOPIC, "ord").await;
    assert_eq!(describe_configs(&mut ada, ON_TOPIC, "orders").await, ErrorCode::NONE);
}

#[tokio::test]
async fn a_quota_may_name_an_unknown_principal() {
    let (_running, mut admin, _) = start_secured().await;
    for (remove, expected_count) in [(false, 1), (true, 0), (true, 0)] {
        let entity = vec![EntityData {
            entity_type: "user".to_owned(),
            entity_name: Some("CN=etl,O=shop".to_owned()),
        }];
        let ops = vec![OpData { key: "producer_byte_rate".to_owned(), value: 100.0, remove }];
        let request =
            alter_client_quotas::Request { entries: vec![EntryData { entity, ops }], validate_only: false };
        assert_eq!(admin.call(&request).await.entries[0].error_code, ErrorCode::NONE);

        let listed = admin.call(&describe_client_quotas::Request::default()).await.entries;
        assert_eq!(listed.map(|entries| entries.len()), Some(expected_count));
    }
}

/// A member that subscribes to `shop.*`, and sends the pattern only when it joins.
struct Member {
    client: Client,
    next: heartbeat::Request,
}

impl Member {
    fn new(client: Client, id: &str) -> Member {
        let next = heartbeat::Request {
            group_id: GROUP.to_owned(),
            member_id: id.to_owned(),
            rebalance_timeout_ms: 600_000,
            subscribed_topic_regex: Some("shop.*".to_owned()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        Member { client, next }
    }

    /// Sends a heartbeat, and returns whether the member now holds exactly these topics.
    async fn holds(&mut self, running: &Running, topics: &[&str]) -> bool {
        let response = self.client.call(&self.next).await;
        assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
        self.next.member_epoch = response.member_epoch;
        self.next.subscribed_topic_regex = None;
        if let Some(assignment) = response.assignment {
            self.next.topic_partitions = Some(assignment.topic_partitions);
        }

        let held =
            BTreeSet::from_iter(self.next.topic_partitions.iter().flatten().map(|topic| topic.topic_id));
        held == topics.iter().map(|name| running.topic_id(name)).collect()
    }
}

#[tokio::test]
async fn a_pattern_follows_topics_and_acls_and_leaves_forbidden_topics_to_other_members() {
    let (running, mut admin, ada) = start_secured().await;
    for name in ["shop.eu", "shop.secret"] {
        running.create(name, 1).await;
    }
    for (kind, prefix) in [(ON_GROUP, GROUP), (ON_TOPIC, "shop.eu"), (ON_TOPIC, "shop.us")] {
        allow_on(&mut admin, READ, kind, prefix).await;
    }
    let mut ada = Member::new(ada, "ada");
    let mut wait_for = async |topics: &[&str]| {
        eventually(async || require(ada.holds(&running, topics).await, format!("expected {topics:?}"))).await;
    };
    wait_for(&["shop.eu"]).await;

    running.create("shop.us", 1).await;
    wait_for(&["shop.eu", "shop.us"]).await;

    change(&running, Change::RemoveRules(rule(Operation::Read, ResourceType::Topic, "shop.eu"))).await;
    wait_for(&["shop.us"]).await;

    let mut other = Member::new(admin, "other");
    eventually(async || {
        assert!(ada.holds(&running, &["shop.us"]).await);
        require(other.holds(&running, &["shop.eu", "shop.secret"]).await, "a forbidden topic is withheld")
    })
    .await;
}
