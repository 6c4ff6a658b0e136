//! `x-delayed-message` exchanges, which route a message when it is due.

use crate::client::{Client, declare, publish};
use crate::dead_letters::{bind, full, metric, next, with_headers};
use crate::running::{AmqpPort, start, start_cluster};
use mq_amqp_wire::{Method, Properties, Table, Value};
use mq_broker::ResolvedPartition;
use mq_broker::image::DELAYED_MESSAGES_TOPIC;
use mq_testkit::{Running, eventually};
use mq_types::BrokerId;

/// Long enough for a test to change the bindings first.
pub(crate) const DELAY_MS: i32 = 2_000;
const HOUR_MS: i32 = 3_600_000;

pub(crate) fn exchange(name: &str, kind: &str, arguments: &[(&str, Value)]) -> Method {
    Method::ExchangeDeclare {
        exchange: name.to_owned(),
        kind: kind.to_owned(),
        passive: false,
        durable: true,
        auto_delete: false,
        internal: false,
        no_wait: false,
        arguments: arguments.iter().cloned().collect::<Table>(),
    }
}

pub(crate) fn delaying(name: &str, more: &[(&str, Value)]) -> Method {
    exchange(name, "x-delayed-message", &[&[("x-delayed-type", "direct".into())], more].concat())
}

pub(crate) fn send_delayed(client: &mut Client, exchange: &str, key: &str, delay_ms: i32, body: &str) {
    let properties = with_headers(&[("x-delay", Value::I32(delay_ms))]);
    client.send_message(&publish(exchange, key, false), &properties, body.as_bytes());
}

/// Waits until the exchanges hold back so many messages.
pub(crate) async fn held(brokers: &[Running], count: u64) {
    let series = format!(r#"parked_records{{topic="{DELAYED_MESSAGES_TOPIC}",group="scheduled"}}"#);
    metric(brokers, &series, count).await;
}

/// A client with confirms, the exchange "later", and these queues.
async fn connect(running: &Running, queues: &[&str]) -> Client {
    let mut client = running.connect().await;
    client.ok(&delaying("later", &[])).await;
    for queue in queues {
        client.ok(&declare(queue, false, &[])).await;
    }
    client.ok(&Method::ConfirmSelect { no_wait: false }).await;
    client
}

#[tokio::test]
async fn the_bindings_at_the_due_time_decide() {
    let running = start().await;
    let mut client = connect(&running, &["old"]).await;
    bind(&mut client, "old", "later", "key").await;
    send_delayed(&mut client, "later", "key", DELAY_MS, "bound elsewhere");
    send_delayed(&mut client, "later", "other", DELAY_MS, "not bound");
    client.confirms(0, 2).await;

    let [queue, exchange, routing_key] = ["old", "later", "key"].map(str::to_owned);
    client.ok(&Method::QueueUnbind { queue, exchange, routing_key, arguments: Table::default() }).await;
    client.ok(&declare("new", false, &[])).await;
    for key in ["key", "other"] {
        bind(&mut client, "new", "later", key).await;
    }
    for body in ["bound elsewhere", "not bound"] {
        let got = next(&mut client, "new").await;
        assert_eq!((got.header("x-delay"), got.body), (Some(-i64::from(DELAY_MS)), body.into()));
    }
    assert_eq!(client.count("old").await, 0);
}

#[tokio::test]
async fn a_waiting_message_outlives_a_purge_and_the_deletion_of_its_queue_and_exchange() {
    let running = start().await;
    let mut client = connect(&running, &["q"]).await;
    bind(&mut client, "q", "later", "key").await;
    send_delayed(&mut client, "later", "key", DELAY_MS, "kept");
    client.confirms(0, 1).await;

    let queue = || "q".to_owned();
    client.ok(&Method::QueuePurge { queue: queue(), no_wait: false }).await;
    client
        .ok(&Method::QueueDelete { queue: queue(), if_unused: false, if_empty: true, no_wait: false })
        .await;
    client
        .ok(&Method::ExchangeDelete { exchange: "later".to_owned(), if_unused: false, no_wait: false })
        .await;
    let mut client = connect(&running, &["q"]).await;
    bind(&mut client, "q", "later", "key").await;
    assert_eq!(next(&mut client, "q").await.body, "kept");
}

#[tokio::test]
async fn only_the_part_of_a_route_behind_the_exchange_waits_and_so_does_its_alternate() {
    let brokers = [start().await];
    let mut client = connect(&brokers[0], &["at once", "rest"]).await;
    client.ok(&exchange("alternate", "fanout", &[])).await;
    client.ok(&delaying("inner", &[("alternate-exchange", "alternate".into())])).await;
    let [destination, source, routing_key] = ["inner", "amq.fanout", ""].map(str::to_owned);
    let arguments = Table::default();
    client.ok(&Method::ExchangeBind { destination, source, routing_key, no_wait: false, arguments }).await;
    bind(&mut client, "at once", "amq.fanout", "").await;
    bind(&mut client, "rest", "alternate", "").await;

    send_delayed(&mut client, "amq.fanout", "key", HOUR_MS, "late");
    send_delayed(&mut client, "amq.fanout", "key", 1, "soon");
    client.confirms(0, 2).await;
    assert_eq!(next(&mut client, "rest").await.body, "soon");
    held(&brokers, 1).await;
    assert_eq!((client.count("at once").await, client.count("rest").await), (2, 0));
}

#[tokio::test]
async fn a_mandatory_message_is_returned_only_if_no_queue_is_bound_yet() {
    let brokers = [start().await];
    let mut client = connect(&brokers[0], &["q"]).await;
    bind(&mut client, "q", "later", "key").await;
    let properties = with_headers(&[("x-delay", Value::I32(HOUR_MS))]);
    client.send_message(&publish("later", "key", true), &properties, b"bound");
    client.confirms(0, 1).await;
    client.send_message(&publish("later", "other", true), &properties, b"not bound");
    assert!(matches!(client.method().await, Method::BasicReturn { .. }));
    assert_eq!(client.content().await.1, "not bound");
    client.confirms(1, 2).await;
    held(&brokers, 2).await;
}

#[tokio::test]
async fn a_message_keeps_its_blind_copies_and_its_ttl_begins_when_it_is_due() {
    let running = start().await;
    let mut client = connect(&running, &["blind"]).await;
    client.ok(&declare("full", false, &full("reject-publish", 0))).await;
    bind(&mut client, "blind", "later", "secret").await;
    bind(&mut client, "full", "later", "key").await;
    let headers = [("x-delay", Value::I32(DELAY_MS + 500)), ("BCC", Value::Array(vec!["secret".into()]))];
    let properties = Properties { expiration: Some(DELAY_MS.to_string().into()), ..with_headers(&headers) };
    client.send_message(&publish("later", "key", false), &properties, b"x");
    client.confirms(0, 1).await;

    let got = next(&mut client, "blind").await;
    assert_eq!(got.properties.expiration, properties.expiration);
    assert_eq!(got.properties.headers.unwrap().get("BCC"), None);
    assert_eq!((client.count("blind").await, client.count("full").await), (0, 0));
}

#[tokio::test]
async fn transactions_and_dead_letters_are_held_back_too() {
    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&delaying("later", &[])).await;
    let dying = [("x-message-ttl", Value::I32(0)), ("x-dead-letter-exchange", "later".into())];
    client.ok(&declare("dying", false, &dying)).await;
    client.ok(&declare("q", false, &[])).await;
    client.ok(&Method::TxSelect).await;
    send_delayed(&mut client, "later", "dying", DELAY_MS, "rolled back");
    client.ok(&Method::TxRollback).await;
    send_delayed(&mut client, "later", "dying", DELAY_MS, "committed");
    send_delayed(&mut client, "", "dying", DELAY_MS + 100, "dead");
    client.ok(&Method::TxCommit).await;

    bind(&mut client, "q", "later", "dying").await;
    assert_eq!(next(&mut client, "q").await.body, "committed");
    let dead = next(&mut client, "q").await;
    assert_eq!((dead.header("x-delay"), dead.body), (Some(-i64::from(DELAY_MS + 100)), "dead".into()));
    assert!(dead.properties.headers.unwrap().get("x-death").is_some());
}

#[tokio::test]
async fn waiting_messages_survive_the_stop_of_their_leader() {
    let brokers = start_cluster(3, None).await;
    let mut client = connect(&brokers[0], &["q"]).await;
    send_delayed(&mut client, "later", "key", HOUR_MS, "first");
    client.confirms(0, 1).await;
    let local = brokers[0].local();
    let partition = ResolvedPartition::of(local.image().topic(DELAYED_MESSAGES_TOPIC).unwrap(), 0).unwrap();
    eventually(async || {
        let moved = local.operations().transfer_leader(&partition, Some(BrokerId(3)), false).await;
        moved.map_err(|error| error.to_string())
    })
    .await;
    bind(&mut client, "q", "later", "key").await;
    (0..20).for_each(|number| send_delayed(&mut client, "later", "key", DELAY_MS, &number.to_string()));
    client.confirms(1, 21).await;

    brokers[2].broker.stop(mq_testkit::LONG).await.unwrap();
    for number in 0..20 {
        assert_eq!(next(&mut client, "q").await.body, number.to_string());
    }
    held(&brokers[..2], 1).await;
}
