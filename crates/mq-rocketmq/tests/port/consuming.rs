//! When a lock ends, and what its receipt handle is worth then.

use crate::client::{Client, connect, named, seconds, start, system};
use mq_rocketmq::wire::{Code, ReceiveMessageRequest, SystemProperties, TelemetryCommand};

fn push(client: &Client, attempt_id: &str) -> ReceiveMessageRequest {
    ReceiveMessageRequest {
        auto_renew: true,
        invisible_duration: None,
        attempt_id: attempt_id.to_owned(),
        ..client.poll()
    }
}

#[tokio::test]
async fn every_lasting_failure_of_an_ack_has_the_code_that_ends_its_retries() {
    let (server, client) = start().await;
    client.send("a", Default::default()).await;
    let first = client.receive(client.poll()).await;
    assert_eq!(client.change_duration(system(&first).receipt_handle(), seconds(0)).await, Code::Ok);
    let second = client.receive(client.poll()).await;
    let (expired, held) = (system(&first).receipt_handle(), system(&second).receipt_handle());
    assert_eq!(system(&second).delivery_attempt(), 2);
    let other = Client { group: named("other"), ..client.clone() };
    other.receive(other.poll()).await;
    assert_eq!(
        [client.ack(expired).await, client.ack("00-0").await, other.ack(held).await],
        [Code::InvalidReceiptHandle; 3]
    );
    assert_eq!([client.ack(held).await, client.ack(held).await], [Code::Ok; 2]);
    let administrator = server.local();
    administrator.queues().delete(&administrator.queues().find("t", "g").unwrap()).await.unwrap();
    assert_eq!(client.ack(held).await, Code::InvalidReceiptHandle);
}

#[tokio::test]
async fn a_push_consumer_that_repeats_a_poll_gets_its_messages_again() {
    let (_server, client) = start().await;
    client.send("a", Default::default()).await;
    client.receive(push(&client, "lost")).await;
    let again = client.receive(push(&client, "lost")).await;
    assert_eq!((&again.body[..], system(&again).delivery_attempt()), (&b"a"[..], 1));
    client.send("b", Default::default()).await;
    assert_eq!(client.receive(push(&client, "next")).await.body, "b");
}

#[tokio::test]
async fn a_message_that_a_push_consumer_cannot_take_holds_back_no_other() {
    let (_server, client) = start().await;
    client.send("undecodable", Default::default()).await;
    client.send("good", Default::default()).await;
    let poll = |attempt_id| ReceiveMessageRequest { batch_size: 32, ..push(&client, attempt_id) };
    assert_eq!(client.receive_all(poll("same")).await.len(), 2);
    let alone = client.receive(poll("same")).await;
    assert_eq!((&alone.body[..], system(&alone).delivery_attempt()), (&b"undecodable"[..], 1));
    assert_eq!(client.receive(poll("same")).await.body, "good");
    assert_eq!(system(&client.receive(poll("next")).await).delivery_attempt(), 2);
}

#[tokio::test]
async fn a_push_consumer_is_its_client_id_on_whichever_connection() {
    let (server, client) = start().await;
    let connect =
        async || Client { headers: vec![("x-mq-client-id", "one".into())], ..connect(&server).await };
    client.send("a", Default::default()).await;
    connect().await.receive(push(&client, "")).await;
    let brief = ReceiveMessageRequest { long_polling_timeout: seconds(2), ..client.poll() };
    assert_eq!(client.receive_all(brief).await, []);
    connect().await.status("NotifyClientTermination", ()).await;
    assert_eq!(system(&client.receive(client.poll()).await).delivery_attempt(), 2);
}

#[tokio::test]
async fn the_locks_of_a_push_consumer_end_soon_when_its_only_connection_does() {
    let (server, client) = start().await;
    client.send("a", Default::default()).await;
    let dying = connect(&server).await;
    let (commands, unsent) = futures::channel::mpsc::channel::<TelemetryCommand>(0);
    let stream = dying.open::<TelemetryCommand>("Telemetry", unsent).await;
    dying.receive(push(&dying, "")).await;
    drop((commands, stream, dying));
    assert_eq!(system(&client.receive(client.poll()).await).delivery_attempt(), 2);
}

#[tokio::test]
async fn a_push_consumer_that_stops_polling_keeps_what_it_has_and_holds_up_nothing_else() {
    let (server, client) = start().await;
    client.send("held", Default::default()).await;
    client.send("not asked for", Default::default()).await;
    let busy = connect(&server).await;
    let held = busy.receive(push(&busy, "")).await;
    let other =
        client.receive(ReceiveMessageRequest { long_polling_timeout: seconds(0), ..client.poll() }).await;
    assert_eq!((&other.body[..], system(&other).delivery_attempt()), (&b"not asked for"[..], 1));
    assert_eq!(busy.change_duration(system(&held).receipt_handle(), None).await, Code::Ok);
    assert_eq!(busy.receive(push(&busy, "")).await.body, "held");
}

#[tokio::test]
async fn a_dead_letter_waits_until_somebody_asks_and_keeps_its_fields() {
    let (_server, client) = start().await;
    client.send("poison", SystemProperties { tag: Some("air".into()), ..Default::default() }).await;
    assert_eq!(client.reject(system(&client.receive(client.poll()).await).receipt_handle()).await, Code::Ok);
    let inspector = Client { topic: named("%DLQ%g"), group: named("inspectors"), ..client };
    assert_eq!(inspector.route().await, Code::Ok);
    let dead = inspector.receive(inspector.poll()).await;
    let origin = system(&dead).dead_letter_queue.as_ref().unwrap();
    assert_eq!([system(&dead).tag(), &origin.topic, &origin.message_id], ["air", "t", "ID"]);
}

#[tokio::test]
async fn a_message_group_keeps_its_order_in_a_queue_that_an_operator_has_created() {
    for (config, expected_count) in
        [(("attempts.max", "3"), 1), (("key.order", "false"), 2), (("priority.max", "9"), 2)]
    {
        let (server, client) = start().await;
        let set = [(config.0.to_owned(), config.1.to_owned())].into();
        server.local().queues().configure("t", "g", set, Vec::new()).await.unwrap();
        for body in ["first", "second"] {
            let in_group = SystemProperties { message_group: Some("order-7".into()), ..Default::default() };
            client.send(body, in_group).await;
        }

        assert_eq!(client.receive(client.poll()).await.body, "first");
        let brief = ReceiveMessageRequest { long_polling_timeout: seconds(1), ..client.poll() };
        let poll = if expected_count == 1 { brief } else { client.poll() };
        assert_eq!(1 + client.receive_all(poll).await.len(), expected_count, "{config:?}");
    }
}
