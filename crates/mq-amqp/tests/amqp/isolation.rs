//! Equal names give RabbitMQ's users and the clients of topics no access to each other's data.

use crate::acting_users::{change, paused};
use crate::client::{Client, declare, publish};
use crate::dead_letters::next;
use crate::delays::{DELAY_MS, delaying, send_delayed};
use crate::logins::start_secured;
use crate::rules::{connect_as, session_of, set_rules};
use crate::user_ids::{create_topic, produce};
use mq_amqp_wire::{Method, Properties, Table, Value};
use mq_broker::access::{
    Change, HostPermission, Operation, Origin, PutUser, Resource, Rule, Rules, SetPermission,
};
use mq_broker::controller::Request;
use mq_broker::image::{DELAYED_MESSAGES_TOPIC, Exchange, Image, Policy, Topic};
use mq_broker::queues::Peek;
use mq_broker::{BrokerSession, ResolvedQueue, groups};
use mq_exchanges::VirtualHost;
use mq_testkit::Running;
use mq_types::batch::NewRecord;
use mq_types::{ErrorReason, PartitionId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A broker on which the RabbitMQ user "shop" may do everything in `/`, and a connection of that user.
async fn start() -> (Running, Client) {
    let running = start_secured(None).await;
    let password = running.local().access().all().unwrap().users["ada"].password.clone();
    let user = PutUser {
        name: "shop".to_owned(),
        password,
        tags: vec!["policymaker".to_owned()],
        ..PutUser::default()
    };
    change(&running, Change::PutUser(user.into())).await;
    let [configure, write, read] = [".*"; 3].map(str::to_owned);
    let permission = Some(HostPermission { configure, write, read });
    let set = SetPermission { user: "shop".to_owned(), host: "/".to_owned(), permission };
    change(&running, Change::SetPermission(set.into())).await;
    let shop = connect_as(&running, "shop").await;
    (running, shop)
}

async fn create_orders(running: &Running) {
    create_topic(&running.local(), "orders", 1).await;
    let record = NewRecord { value: Some(b"record"), ..NewRecord::default() };
    produce(&running.local(), "orders", &record).await.unwrap();
}

/// Declares a queue on the topic "orders", and binds it to `amq.fanout`. Returns the administrator's connection.
async fn adopt_orders(running: &Running) -> Client {
    create_orders(running).await;
    let mut admin = connect_as(running, "admin").await;
    admin.ok(&declare("orders", false, &[])).await;
    admin.ok(&bind("orders", "amq.fanout")).await;
    admin
}

async fn host_of(running: &Running, user: &str) -> VirtualHost {
    VirtualHost::open(running.exchanges(), &session_of(running, user).await, "/")
}

fn bind(queue: &str, exchange: &str) -> Method {
    let (queue, exchange) = (queue.to_owned(), exchange.to_owned());
    Method::QueueBind {
        queue,
        exchange,
        routing_key: String::new(),
        no_wait: false,
        arguments: Table::default(),
    }
}

/// A policy that dead-letters every message of a queue.
fn diverting(queue: &str, exchange: &str) -> Policy {
    let definition = Table::from_iter([
        ("max-length", Value::I32(0)),
        ("dead-letter-exchange", exchange.into()),
        ("dead-letter-routing-key", "dead".into()),
    ]);
    Policy {
        pattern: queue.to_owned(),
        apply_to: "queues".to_owned(),
        definition: definition.to_bytes(),
        ..Policy::default()
    }
}

#[tokio::test]
async fn a_queue_and_a_topic_of_one_name_stay_apart_whichever_is_first() {
    for is_topic_first in [true, false] {
        let (running, mut shop) = start().await;
        if is_topic_first {
            create_orders(&running).await;
        }
        shop.ok(&declare("orders", false, &[])).await;
        if !is_topic_first {
            create_orders(&running).await;
        }
        shop.publish("orders", "message");
        assert_eq!(next(&mut shop, "orders").await.body, "message");
        assert_eq!(shop.count("orders").await, 0);
        assert!(running.local().topic("orders").unwrap().queues.is_empty());
        assert!(session_of(&running, "shop").await.topic("orders").is_err());
    }
}

#[tokio::test]
async fn only_a_rule_that_means_an_isolated_queue_or_exchange_allows_it() {
    let (running, mut shop) = start().await;
    shop.ok(&declare("orders", false, &[])).await;
    let fanout = Exchange { kind: "fanout".to_owned(), ..Exchange::default() };
    host_of(&running, "shop").await.declare_exchange("orders", Some(fanout)).await.unwrap();
    let topic = running.local().queues().list()[0].topic.name.clone();
    let ada = host_of(&running, "ada").await;
    for (rules, is_allowed) in [
        ("allow all topic:orders", false),
        ("allow all topic:ord*", false),
        ("allow all topic:_*", false),
        ("allow read topic:/orders", true),
        ("allow read topic:*", true),
        (&format!("allow read topic:{topic}"), true),
        ("allow read topic:/orders, deny all topic:orders", false),
    ] {
        set_rules(&running, rules).await;
        assert_eq!(ada.queue("orders").await.is_ok(), is_allowed, "{rules}");
        assert_eq!(ada.declare_exchange("orders", None).await.is_ok(), is_allowed, "{rules}");
        assert_eq!(ada.session().topic(&topic).is_ok(), is_allowed, "{rules}");
    }
}

#[tokio::test]
async fn an_administrator_can_declare_an_isolated_queue_again_on_its_old_topic() {
    let (running, mut shop) = start().await;
    let topic = mq_broker::amqp::isolated_topic_name("/", "orders");
    create_topic(&running.local(), &topic, 1).await;
    let record = NewRecord { value: Some(b"backlog"), ..NewRecord::default() };
    produce(&running.local(), &topic, &record).await.unwrap();

    connect_as(&running, "admin").await.ok(&declare("orders", false, &[])).await;
    assert_eq!(shop.get("orders", true).await.body, "backlog");
    set_rules(&running, "allow all topic:orders").await;
    assert!(host_of(&running, "ada").await.queue("orders").await.is_err());
}

#[tokio::test]
async fn a_topic_stays_isolated_after_its_queue_is_deleted() {
    let (running, mut shop) = start().await;
    shop.ok(&declare("orders eu", false, &[])).await;
    let topic = running.local().queues().list()[0].topic.name.clone();
    produce(&running.local(), &topic, &NewRecord::default()).await.unwrap();
    host_of(&running, "shop").await.delete_queue("orders eu", false, false).await.unwrap();

    let ada = session_of(&running, "ada").await;
    for (rules, is_allowed) in [("allow read topic:orders*", false), ("allow read topic:/orders*", true)] {
        set_rules(&running, rules).await;
        assert_eq!(ada.topic(&topic).is_ok(), is_allowed, "{rules}");
    }
    let restored = Image::decode(&running.local().image().encode()).unwrap();
    assert_eq!(restored.topic(&topic).unwrap().isolated_for.as_ref().unwrap().name, "orders eu");
}

async fn commit_first_offset(running: &Running, topic: &Topic) {
    let partition = groups::TopicPartition::new(topic.id, PartitionId(0));
    let offsets = vec![groups::PartitionOffset { partition, ..Default::default() }];
    let commit = groups::Commit { group: "readers".to_owned(), offsets, ..Default::default() };
    running.local().groups().call(groups::Request::Commit(commit)).await.unwrap();
}

async fn shown_offsets_count(session: &BrokerSession) -> usize {
    let fetch = groups::FetchOffsets { group: "readers".to_owned(), ..Default::default() };
    match session.groups().call(groups::Request::FetchOffsets(fetch)).await.unwrap() {
        groups::Reply::Offsets(found) => found.offsets.len(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_topic_stays_isolated_in_the_trash() {
    let (running, mut shop) = start().await;
    shop.ok(&declare("orders eu", false, &[])).await;
    let topic = Arc::clone(&running.local().queues().list()[0].topic);
    let delete = |name: &str, purge| Request::DeleteTopic {
        name: name.to_owned(),
        topic_id: Some(topic.id),
        purge,
        validate_only: false,
    };
    commit_first_offset(&running, &topic).await;
    running.local().change_metadata(delete(&topic.name, false)).await.unwrap();

    let ada = session_of(&running, "ada").await;
    set_rules(&running, "allow all topic:orders*, allow all group:readers").await;
    assert!(ada.image().topics.get(&topic.id).is_none());
    assert_eq!(shown_offsets_count(&ada).await, 0);
    for request in [delete("", true), Request::RestoreTopic { topic_id: topic.id }] {
        assert_eq!(ada.change_metadata(request).await.unwrap_err().reason(), ErrorReason::UnknownTopic);
    }

    set_rules(&running, "allow all topic:/orders*, allow all group:readers").await;
    assert!(ada.image().topics.get(&topic.id).is_some());
    assert_eq!(shown_offsets_count(&ada).await, 1);
    ada.change_metadata(delete("", true)).await.unwrap();
}

#[tokio::test]
async fn a_shared_queue_is_open_to_a_rule_of_mq_but_not_to_a_kafka_acl() {
    let (running, mut shop) = start().await;
    connect_as(&running, "admin").await.ok(&declare("jobs", false, &[])).await;
    let ada = session_of(&running, "ada").await;
    let record = NewRecord { value: Some(b"job"), ..NewRecord::default() };
    for origin in [Origin::Kafka, Origin::Native] {
        let rule = Rule {
            subject: "ada".to_owned(),
            resource: Resource { name: "jobs".to_owned(), ..Resource::default() },
            operation: Operation::Write.into(),
            origin: origin.into(),
            ..Rule::default()
        };
        change(&running, Change::AddRules(Rules { rules: vec![rule] })).await;
        assert_eq!(produce(&ada, "jobs", &record).await.is_ok(), origin == Origin::Native);
    }
    assert_eq!(next(&mut shop, "jobs").await.body, "job");
}

#[tokio::test]
async fn a_permission_does_not_reach_an_adopted_topic() {
    let (running, mut shop) = start().await;
    let mut admin = adopt_orders(&running).await;
    let queue = || "orders".to_owned();
    for method in [
        declare("orders", true, &[]),
        bind("orders", "amq.direct"),
        Method::BasicGet { queue: queue(), no_ack: true },
        Method::QueuePurge { queue: queue(), no_wait: false },
        Method::QueueDelete { queue: queue(), if_unused: false, if_empty: false, no_wait: false },
    ] {
        shop.send(&method);
        assert_eq!(shop.channel_error().await.0, 403, "{method:?}");
    }
    for exchange in ["", "amq.fanout"] {
        shop.send_message(&publish(exchange, "orders", false), &Properties::default(), b"of shop");
        assert_eq!(shop.channel_error().await.0, 403, "{exchange:?}");
    }
    let refused = host_of(&running, "shop")
        .await
        .administration()
        .set_policy("p", diverting("orders", ""), false)
        .await;
    assert_eq!(refused.unwrap_err().reason(), ErrorReason::Forbidden);

    set_rules(&running, "allow write topic:amq.fanout").await;
    let mut ada = connect_as(&running, "ada").await;
    ada.send_message(&publish("amq.fanout", "", false), &Properties::default(), b"of ada");
    ada.flush().await;
    for body in ["record", "of ada"] {
        assert_eq!(next(&mut admin, "orders").await.body, body);
    }
}

#[tokio::test]
async fn a_delayed_message_enters_an_adopted_topic_only_for_a_publisher_with_a_rule() {
    let (running, mut shop) = start().await;
    let mut admin = adopt_orders(&running).await;
    admin.ok(&delaying("later", &[])).await;
    set_rules(&running, "allow write topic:later").await;
    let mut ada = connect_as(&running, "ada").await;
    for (client, body) in [(&mut shop, "of shop"), (&mut ada, "of ada")] {
        client.ok(&Method::ConfirmSelect { no_wait: false }).await;
        send_delayed(client, "later", "", DELAY_MS, body);
        client.confirms(0, 1).await;
    }
    admin.ok(&bind("orders", "later")).await;
    for body in ["record", "of ada"] {
        assert_eq!(next(&mut admin, "orders").await.body, body);
    }

    send_delayed(&mut shop, "later", "", DELAY_MS, "refused at once");
    assert_eq!(shop.channel_error().await.0, 403);

    set_rules(&running, "allow read topic:*, allow read group:*").await;
    let image = running.local().image();
    let queue = ResolvedQueue::of(image.topic(DELAYED_MESSAGES_TOPIC).unwrap(), "scheduled").unwrap();
    let peeked =
        session_of(&running, "ada").await.queues().peek(&queue.partition(0).unwrap(), Peek::default()).await;
    assert_eq!(peeked.unwrap_err().reason(), ErrorReason::Forbidden);
}

#[tokio::test]
async fn dead_letters_leave_or_enter_an_adopted_topic_only_for_a_user_with_a_rule() {
    for (source, exchange, right, target, count) in
        [("orders", "", "read", "dead", 0), ("own", "amq.fanout", "write", "orders", 1)]
    {
        let (running, mut shop) = start().await;
        let host = host_of(&running, "shop").await;
        host.administration().set_policy("p", diverting(source, exchange), false).await.unwrap();
        for queue in ["own", "dead"] {
            shop.ok(&declare(queue, false, &[])).await;
        }
        let mut admin = adopt_orders(&running).await;
        admin.publish(source, "message");
        admin.flush().await;
        let why = paused(&running).await;
        assert!(why.contains(&format!("needs a user who may {right} topic:orders")), "{why}");
        assert_eq!(admin.count(target).await, count);

        let host = host_of(&running, "admin").await;
        let queue = host.queue(source).await.unwrap().queue;
        host.session().queues().take_over(&queue, BTreeMap::new(), Vec::new()).await.unwrap();
        for body in ["record", "message"] {
            assert_eq!(next(&mut admin, target).await.body, body);
        }
    }
}
