//! `tx.select`, `tx.commit` and `tx.rollback`.

use crate::client::{Client, ack, consume, declare, publish, qos};
use crate::consuming::{expect, filled};
use crate::running::AmqpPort;
use mq_amqp_wire::{Method, Properties, Table, Value};
use mq_broker::controller::Request;

fn failed(why: &str) -> (u16, String) {
    (406, format!("PRECONDITION_FAILED - {why}"))
}

#[tokio::test]
async fn messages_reach_their_queues_and_come_back_only_with_the_commit() {
    let (running, mut client) = filled(0, &[]).await;
    let headers = Some(Table::from_iter([("n", Value::I32(7))]));
    let properties = Properties { headers, ..Properties::default() };
    client.ok(&Method::TxSelect).await;
    client.publish("q", "rolled back");
    client.send_message(&publish("", "nowhere", true), &properties, b"rolled back");
    client.ok(&Method::TxRollback).await;
    client.send_message(&publish("", "q", true), &properties, b"first");
    client.send_message(&publish("", "late", true), &properties, b"back");
    client.ok(&Method::TxSelect).await;
    client.publish("q", "second");
    client.ok(&declare("late", false, &[])).await;
    assert_eq!(client.count("q").await, 0);
    assert!(matches!(client.call(&Method::TxCommit).await, Method::BasicReturn { code: 312, .. }));
    assert_eq!(client.content().await, (properties.clone(), "back".into()));
    assert_eq!(client.method().await, Method::TxCommitOk);

    let mut other = running.connect().await;
    assert_eq!((other.count("q").await, other.count("late").await), (2, 0));
    assert_eq!(other.get("q", true).await.properties, properties);
    assert_eq!(other.get("q", true).await.body, "second");
}

#[tokio::test]
async fn acks_and_rejections_count_only_with_the_commit() {
    let (_running, mut client) = filled(4, &[]).await;
    client.ok(&Method::TxSelect).await;
    client.ok(&qos(3, false)).await;
    client.ok(&consume("q", false, &[])).await;
    expect(&mut client, &[(1, "0", false), (2, "1", false), (3, "2", false)]).await;
    client.send(&ack(3, true));
    assert_eq!(client.count("q").await, 1);
    client.ok(&Method::TxRollback).await;
    client.ok(&Method::BasicCancel { consumer_tag: "tag".to_owned(), no_wait: false }).await;
    client.send(&Method::BasicReject { delivery_tag: 2, requeue: true });
    client.send(&ack(3, true));
    assert_eq!(client.count("q").await, 1);
    client.ok(&Method::TxCommit).await;
    assert_eq!(client.count("q").await, 2);

    // The end of the channel rolls back.
    let again = client.get("q", false).await;
    client.publish("q", "never");
    client.send(&ack(again.tag, false));
    client.send(&ack(again.tag, false));
    assert_eq!(client.channel_error().await, failed("unknown delivery tag 4"));
    assert_eq!(client.count("q").await, 2);
    assert_eq!(client.get("q", true).await.body, "1");
}

#[tokio::test]
async fn a_commit_whose_message_is_refused_acknowledges_nothing() {
    let (_running, mut client) = filled(1, &[]).await;
    let limited = [("x-max-length", Value::I32(1)), ("x-overflow", "reject-publish".into())];
    client.ok(&declare("full", false, &limited)).await;
    client.publish("full", "fits");
    client.ok(&Method::TxSelect).await;
    let job = client.get("q", false).await;
    client.send(&ack(job.tag, false));
    client.publish("full", "result");
    client.send(&Method::TxCommit);
    // The answer to this one must not pass for that to the first.
    client.send(&Method::TxCommit);
    assert_eq!(client.channel_error().await, failed("partial tx completion"));
    assert_eq!((client.count("q").await, client.count("full").await), (1, 1));
}

#[tokio::test]
async fn a_channel_has_confirms_or_transactions() {
    let (_running, mut client) = filled(0, &[]).await;
    let confirm = Method::ConfirmSelect { no_wait: false };
    for (first, second, why) in [
        (&qos(1, false), &Method::TxCommit, "channel is not transactional"),
        (&confirm, &Method::TxRollback, "channel is not transactional"),
        (&confirm, &Method::TxSelect, "cannot switch from confirm to tx mode"),
        (&Method::TxSelect, &confirm, "cannot switch from tx to confirm mode"),
    ] {
        client.ok(first).await;
        client.send(second);
        assert_eq!(client.channel_error().await, failed(why));
    }
}

async fn publish_mebibytes(client: &mut Client, count: usize) {
    for _ in 0..2 * count {
        client.publish("q", vec![0; 512 << 10]);
        client.flush().await;
    }
}

#[tokio::test]
async fn what_is_too_large_is_refused_before_anything_is_committed() {
    let (running, mut client) = filled(0, &[]).await;
    let set = [("max.message.bytes".to_owned(), "1000000".to_owned())].into();
    let limit = Request::AlterTopicConfigs {
        name: "q".to_owned(),
        topic_id: None,
        set,
        unset: Vec::new(),
        validate_only: false,
    };
    running.local().change_metadata(limit).await.unwrap();
    client.ok(&Method::TxSelect).await;
    client.publish("q", "small");
    client.publish("q", vec![0; 1_000_000]);
    client.send(&Method::TxCommit);
    assert_eq!(client.channel_error().await.0, 406);

    client.ok(&Method::TxSelect).await;
    publish_mebibytes(&mut client, 40).await;
    client.open(2).await;
    client.ok(&Method::TxSelect).await;
    publish_mebibytes(&mut client, 25).await;
    assert!(client.channel_error().await.1.contains("commit more often"));
    client.ok(&Method::TxSelect).await;
    publish_mebibytes(&mut client, 20).await;
    assert_eq!(client.count("q").await, 0);
}
