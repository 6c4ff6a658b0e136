//! No way into a queue forges the property `user_id`.

use crate::client::{Client, consume, declare};
use crate::logins::start_secured;
use mq_amqp_wire::Properties;
use mq_broker::access::{Change, Operation, Resource, ResourceType, Rule, Rules};
use mq_broker::api::{Acks, Error};
use mq_broker::auth::Credentials;
use mq_broker::controller::Request;
use mq_broker::{BrokerSession, Produce, Session, TopicPartition, WhenFull};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::{Compression, ErrorReason};
use std::time::Duration;

async fn claim(producer: &BrokerSession, topic: &str, user_id: &'static str) -> Result<(), Error> {
    let mut header = vec![0];
    Properties { user_id: Some(user_id.into()), app_id: Some("app".into()), ..Properties::default() }
        .write(&mut header);
    produce(producer, topic, &NewRecord { headers: &[("mq-amqp", Some(&header))], ..NewRecord::default() })
        .await
}

/// Appends a record as the other ports do.
pub(crate) async fn produce(
    producer: &BrokerSession,
    topic: &str,
    record: &NewRecord<'_>,
) -> Result<(), Error> {
    let mut builder = BatchBuilder::new();
    builder.push(record).unwrap();
    let produce = Produce {
        to: TopicPartition { topic: topic.to_owned(), partition: 0, topic_id: None },
        batch: builder.finish(Compression::Lz4),
        acks: Acks::Majority,
        expected_next_offset: None,
        timeout: Duration::from_secs(60),
    };
    producer.produce(produce, WhenFull::Wait).await?.outcome().await.map(drop)
}

#[tokio::test]
async fn only_an_administrator_produces_another_users_id() {
    let running = start_secured(None).await;
    let local = running.local();
    let mut consumer =
        Client::connect(running.address).await.log_in("PLAIN", b"\0admin\0correct horse").await.unwrap();
    consumer.ok(&declare("q", false, &[])).await;
    let resource = Resource { kind: ResourceType::Topic.into(), name: "q".to_owned(), is_prefix: true };
    let rule = Rule {
        subject: "ada".to_owned(),
        resource,
        operation: Operation::Write.into(),
        ..Default::default()
    };
    local.change_access(Change::AddRules(Rules { rules: vec![rule] }), false).await.unwrap();
    let log_in = async |user| {
        let (session, credentials) =
            (Session::anonymous(running.address, "test"), Credentials::from_password(user, "correct horse"));
        running.broker.with_session(running.broker.authority().log_in(&session, credentials).await)
    };
    let (ada, admin) = (log_in("ada").await, log_in("admin").await);
    assert_eq!(
        claim(&ada, "q", "admin").await.map_err(|error| error.reason()),
        Err(ErrorReason::InvalidRequest)
    );
    for producer in [&ada, &admin] {
        claim(producer, "q", "ada").await.unwrap();
        assert_eq!(consumer.get("q", true).await.properties.user_id, Some("ada".into()));
    }

    // A topic without an AMQP queue takes any header. Its dead letters lose the claim.
    let create = Request::CreateTopic {
        name: "q2".to_owned(),
        topic_id: local.new_topic_id(),
        partition_count: Some(1),
        replication_factor: None,
        configs: Default::default(),
        validate_only: false,
    };
    local.change_metadata(create).await.unwrap();
    let set = [("dead.letter.topic", "q"), ("length.max", "0")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    local.configure_queue("q2", "workers", set.into(), Vec::new()).await.unwrap();
    claim(&ada, "q2", "admin").await.unwrap();
    consumer.ok(&consume("q", true, &[])).await;
    let properties = consumer.delivery().await.properties;
    assert_eq!((properties.user_id, properties.app_id), (None, Some("app".into())));
}
