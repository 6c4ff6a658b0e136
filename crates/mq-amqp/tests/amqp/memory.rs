//! What clients make a broker hold is counted. Most brokers here have nothing but the reserve of each connection.

use crate::client::{Client, ack, consume, declare, publish};
use crate::running::{AmqpPort, REQUEST_BYTES_MAX, start, start_with, start_with_memory};
use mq_amqp_wire::{Method, Properties, Table, Value};
use mq_testkit::Running;

/// The unacknowledged deliveries that fit into a connection's reserve.
const RESERVED_DELIVERIES_COUNT: u64 = 85;

async fn start_with_reserves_only() -> Running {
    start_with(mq_amqp::Amqp { state_bytes_max: 0, ..mq_amqp::Amqp::default() }).await
}

async fn expect_refusal(client: Client, reason: &str) {
    let (code, text) = client.connection_error().await;
    assert!(code == 506 && text.contains(reason), "{code} {text}");
}

fn consume_as(tag: u32) -> Method {
    let mut method = consume("q", false, &[]);
    if let Method::BasicConsume { consumer_tag, .. } = &mut method {
        *consumer_tag = tag.to_string();
    }
    method
}

async fn fill(client: &mut Client, queue: &str, arguments: &[(&str, Value)], count: u64) {
    client.ok(&declare(queue, false, arguments)).await;
    (1..=count).for_each(|number| client.publish(queue, number.to_string()));
    client.count(queue).await;
}

#[tokio::test]
async fn channels_are_counted_until_they_are_closed() {
    let running = start_with_reserves_only().await;
    let mut client = running.connect().await;
    for channel in 2..=32 {
        client.open(channel).await;
    }
    client.ok(&Method::ChannelClose { code: 200, text: String::new(), class: 0, method: 0 }).await;
    client.open(33).await;
    running.connect().await.open(2).await;
    client.channel = 34;
    client.send(&Method::ChannelOpen);
    expect_refusal(client, "no memory for a channel").await;
}

#[tokio::test]
async fn consumers_are_counted_until_they_are_cancelled() {
    let running = start_with_reserves_only().await;
    let mut client = running.connect().await;
    client.ok(&declare("q", false, &[])).await;
    for tag in 0..7 {
        client.ok(&consume_as(tag)).await;
    }
    client.ok(&Method::BasicCancel { consumer_tag: "0".to_owned(), no_wait: false }).await;
    client.ok(&consume_as(7)).await;
    client.send(&consume_as(8));
    expect_refusal(client, "no memory for a consumer").await;
}

#[tokio::test]
async fn a_consumer_without_memory_for_deliveries_waits_for_acks_and_skips_nothing() {
    let running = start_with_reserves_only().await;
    let stream = [("x-queue-type", Value::from("stream"))];
    let from_first = [("x-stream-offset", Value::from("first"))];
    for (queue, declared, consumed) in [("q", &[][..], &[][..]), ("s", &stream[..], &from_first[..])] {
        let mut client = running.connect().await;
        fill(&mut client, queue, declared, 2 * RESERVED_DELIVERIES_COUNT).await;
        client.ok(&consume(queue, false, consumed)).await;
        for number in 1..=2 * RESERVED_DELIVERIES_COUNT {
            assert_eq!(client.delivery().await.body, number.to_string());
            if number == RESERVED_DELIVERIES_COUNT {
                // No delivery precedes the answer, and the client can still publish.
                fill(&mut client, "results", &[], 1).await;
                client.send(&ack(number, true));
            }
        }
    }
}

#[tokio::test]
async fn a_get_without_memory_for_its_delivery_is_refused() {
    let running = start_with_reserves_only().await;
    let mut client = running.connect().await;
    fill(&mut client, "q", &[], 100).await;
    for _ in 0..RESERVED_DELIVERIES_COUNT {
        client.get("q", false).await;
    }
    client.get("q", true).await;
    client.send(&ack(1, false));
    client.get("q", false).await;
    client.send(&Method::BasicGet { queue: "q".to_owned(), no_ack: false });
    expect_refusal(client, "the unacknowledged deliveries").await;
}

#[tokio::test]
async fn publishers_without_memory_for_unconfirmed_messages_get_all_confirms() {
    let running = start_with_reserves_only().await;
    let mut client = running.connect().await;
    client.ok(&declare("q", false, &[])).await;
    for channel in 2..10 {
        client.open(channel).await;
        client.ok(&Method::ConfirmSelect { no_wait: false }).await;
        let count = if channel == 9 { 300 } else { 1 };
        (0..count).for_each(|_| client.publish("q", "x"));
        client.confirms(0, count).await;
    }
    assert_eq!(client.count("q").await, 307);
}

#[tokio::test]
async fn a_table_counts_as_large_as_it_is_decoded() {
    let voids = Value::Array(vec![Value::Void; 4_000]);
    let headers = Some(Table::from_iter([("voids", voids.clone())]));
    let properties = Properties { headers, ..Properties::default() };
    let declaration = declare("q", false, &[("voids", voids)]);

    let running = start_with_reserves_only().await;
    let mut client = running.connect().await;
    client.send(&declaration);
    expect_refusal(client, "no memory for a large table").await;
    let mut client = running.connect().await;
    client.send_message(&publish("", "q", false), &properties, b"");
    expect_refusal(client, "no memory for a large table").await;

    let running = start().await;
    let mut client = running.connect().await;
    client.ok(&declaration).await;
    client.send_message(&publish("", "q", false), &properties, b"");
    assert_eq!(client.get("q", true).await.properties, properties);
}

#[tokio::test]
async fn every_channel_may_begin_a_message_unless_the_names_are_long() {
    let running = start().await;
    for (key, is_refused) in [("k".repeat(128), false), ("k".repeat(129), true)] {
        let mut client = Client::connect(running.address()).await;
        client.channels_max = 2_047;
        let mut client = client.log_in("PLAIN", b"\0guest\0guest").await.unwrap();
        for channel in 2..=2_047 {
            client.open(channel).await;
        }
        for channel in 2..=2_047 {
            client.channel = channel;
            client.send(&publish("", &key, false));
        }
        client.channel = 1;
        match is_refused {
            true => expect_refusal(client, "routing keys of unfinished messages").await,
            false => client.ok(&Method::BasicRecover { requeue: true }).await,
        }
    }
}

#[tokio::test]
async fn a_message_is_no_larger_than_the_largest_request() {
    let running = start().await;
    let mut client = running.connect().await;
    let bytes_max = REQUEST_BYTES_MAX - mq_port::ENVELOPE_BYTES;
    client.publish("nowhere", vec![0; bytes_max + 1]);
    let (code, text) = client.channel_error().await;
    assert!(code == 406 && text.ends_with(&format!("max size {bytes_max}")), "{code} {text}");
}

#[tokio::test]
async fn frames_of_all_sizes_arrive_without_memory_for_reading_ahead() {
    let running = start_with_memory(256 << 10).await;
    let mut client = running.connect().await;
    client.ok(&declare("q", false, &[])).await;

    let body = |size_bytes: usize| Vec::from_iter((0..size_bytes).map(|at| (at % 251) as u8));
    let bodies = [100_000, 1, 20_000, 300_000, 0, 4_090, 131_064, 7].map(body);
    for body in &bodies {
        client.publish("q", body);
    }
    assert_eq!(client.count("q").await, 8);
    for body in bodies {
        assert!(client.get("q", true).await.body == body, "the message of {} bytes differs", body.len());
    }
}

#[tokio::test]
async fn with_little_memory_a_blocked_consumer_locks_few_records_beyond_its_deliveries() {
    const MESSAGES_COUNT: u64 = 400;
    let running = start_with_memory(256 << 10).await;
    let (mut worker, mut observer) = (running.connect().await, running.connect().await);
    fill(&mut worker, "q", &[], MESSAGES_COUNT).await;
    worker.ok(&consume("q", false, &[])).await;

    for number in 1..=MESSAGES_COUNT {
        assert_eq!(worker.delivery().await.body, number.to_string());
        if number == 1 {
            assert!(u64::from(observer.count("q").await) > MESSAGES_COUNT / 2);
        }
        worker.send(&ack(number, false));
    }
}
