//! Brokers whose process is paused: what becomes of the requests in their sockets, and what the other brokers report.
//!
//! The value of each record names its client. The tests of `mqd` cover RocketMQ's classic port.

use crate::chaos::{amqp_client, kafka_client};
use crate::hostile::attacker::{Attacker as RawClient, RST_STREAM, frame};
use mq_amqp_wire::Method;
use mq_client::{Client, v1};
use mq_kafka_wire::{ErrorCode, metadata, produce};
use mq_rocketmq::wire;
use mq_tests::cluster::{Cluster, Host, Port};
use mq_tests::process::{Mqd, scratch};
use mq_tests::secured::{mqctl, stdout};
use mq_tests::stored::records;
use mq_wait::{eventually, require, wait_for, within};
use rustix::process::Signal;
use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The shortest pause after which a broker fences requests.
const PAUSE: Duration = Duration::from_secs(3);
/// HTTP/2's error code for a call that its client has cancelled, or whose deadline has passed.
const CANCEL: u32 = 8;

fn pause(mqd: &Mqd) {
    mqd.signal(Signal::STOP);
    wait_for(|| require(mqd.is_paused(), "the process still runs"));
}

fn resume_later(mqd: &Mqd) {
    let end = Instant::now() + PAUSE;
    wait_for(|| require(Instant::now() > end, "the pause is too short"));
    mqd.signal(Signal::CONT);
}

/// A single broker with a topic of one partition.
fn start(dir: &std::path::Path, ports: &[Port], topic: &str) -> Cluster {
    let mut cluster = Cluster::of(dir, 1);
    cluster.listen(ports);
    cluster.start_all();
    stdout(&mqctl(&format!("--brokers {} topic create {topic} -p 1", cluster.hosts[0].grpc)));
    cluster
}

async fn wait_for_values(host: &Host, topic: &str, expected: &[&str]) {
    let client = Client::connect([host.grpc.to_string()], Default::default()).await.expect("it is ready");
    eventually(async || {
        let stored = records(&client, topic, 0).await;
        let mut values = Vec::from_iter(stored.iter().map(|record| String::from_utf8_lossy(record.value())));
        values.sort_unstable();
        assert!(values.iter().all(|value| expected.contains(&&**value)), "{topic} has {values:?}");
        require(values == expected, format!("{topic} has {values:?}"))
    })
    .await;
}

fn kafka_request(value: &str, acks: i16, timeout_ms: i32) -> produce::Request {
    let batch = kafka_client::batch(value.as_bytes()).to_bytes();
    produce::Request { acks, timeout_ms, ..kafka_client::produce_request(0, batch) }
}

#[tokio::test]
async fn kafka_stores_what_is_awaited_or_needs_no_response() {
    let dir = scratch();
    let cluster = start(dir.path(), &[Port::Kafka], "orders");
    let connect = async || {
        let mut client = kafka_client::Client::connect(cluster.hosts[0].address(Port::Kafka)).await;
        within(client.call(&metadata::Request::default())).await;
        client
    };
    let mut closed = connect().await;
    let mut expired = connect().await;
    let mut waiting = connect().await;

    pause(cluster.process(0));
    closed.send(12, &kafka_request("closed", -1, i32::MAX)).await;
    closed.send(12, &kafka_request("no acks", 0, 1_000)).await;
    closed.stop_sending().await;
    expired.send(12, &kafka_request("expired", 1, 1_000)).await;
    waiting.send(12, &kafka_request("waiting", -1, i32::MAX)).await;
    resume_later(cluster.process(0));

    for refused in [&mut closed, &mut expired] {
        let response = within(refused.receive::<produce::Request>(12, 2)).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    }
    expired.send(12, &kafka_request("retry", 1, 3_000)).await;
    wait_for_values(&cluster.hosts[0], "orders", &["no acks", "retry", "waiting"]).await;
}

#[tokio::test]
async fn amqp_stores_what_is_awaited_or_needs_no_confirm() {
    let dir = scratch();
    let cluster = start(dir.path(), &[Port::Amqp], "orders");
    let prepare = async |mode: Method, value: &str| {
        let client = amqp_client::Client::connect(cluster.hosts[0].address(Port::Amqp)).await;
        let mut client = within(client.log_in("PLAIN", b"\0guest\0guest")).await.unwrap();
        within(client.ok(&mode)).await;
        client.publish("jobs", value);
        client
    };
    let plain = prepare(amqp_client::declare("jobs", false, &[]), "no confirm").await;
    let confirming = prepare(Method::ConfirmSelect { no_wait: false }, "confirming").await;
    let mut committing = prepare(Method::TxSelect, "committing").await;
    committing.send(&Method::TxCommit);
    let mut waiting = prepare(Method::ConfirmSelect { no_wait: false }, "waiting").await;

    pause(cluster.process(0));
    for mut leaving in [plain, confirming, committing] {
        leaving.flush().await;
    }
    waiting.flush().await;
    resume_later(cluster.process(0));

    assert_eq!(within(waiting.method()).await, amqp_client::ack(1, false));
    wait_for_values(&cluster.hosts[0], "jobs", &["no confirm", "waiting"]).await;
}

async fn call(host: &Host, port: Port, path: &str, request: &impl prost::Message) -> RawClient {
    let mut client = RawClient::connect_http2(host.address(port), 1 << 16).await;
    assert!(client.send_request(path, request).await);
    client
}

/// Sends the value once with each kind of call, on a connection each.
async fn send_by_grpc(host: &Host, value: &'static str) -> [RawClient; 4] {
    let records = vec![v1::Record { value: Some(value.into()), ..Default::default() }];
    let plain =
        v1::ProduceRequest { topic: "orders".to_owned(), records: records.clone(), ..Default::default() };
    let streamed = v1::ProduceStreamRequest { request: Some(plain.clone()), ..Default::default() };
    let once = v1::ProduceOnceRequest {
        topic: "orders".to_owned(),
        idempotency_key: format!("the-key-of-the-{value}-client"),
        records,
        ..Default::default()
    };
    let messages = vec![wire::Message {
        topic: Some(wire::Resource { name: "orders".to_owned(), ..Default::default() }),
        body: value.into(),
        system_properties: Some(wire::SystemProperties { message_id: "ID".to_owned(), ..Default::default() }),
        ..Default::default()
    }];
    let send = wire::SendMessageRequest { messages };
    [
        call(host, Port::Grpc, "/mq.v1.ProducerService/Produce", &plain).await,
        call(host, Port::Grpc, "/mq.v1.ProducerService/ProduceStream", &streamed).await,
        call(host, Port::Grpc, "/mq.v1.ProducerService/ProduceOnce", &once).await,
        call(host, Port::RocketMq, "/apache.rocketmq.v2.MessagingService/SendMessage", &send).await,
    ]
}

async fn post(host: &Host, value: &str) -> RawClient {
    let mut client = RawClient::connect(host.grpc).await;
    let head = "POST /v1/topics/orders/records HTTP/1.1\r\nhost: localhost\r\ncontent-length";
    assert!(client.send(format!("{head}: {}\r\n\r\n{value}", value.len()).as_bytes()).await);
    client
}

#[tokio::test]
async fn grpc_http_and_rocketmq_store_only_what_is_awaited() {
    let dir = scratch();
    let cluster = start(dir.path(), &[Port::RocketMq], "orders");
    let host = &cluster.hosts[0];

    pause(cluster.process(0));
    let mut cancelled = send_by_grpc(host, "cancelled").await;
    for client in &mut cancelled {
        assert!(client.send(&frame(RST_STREAM, 0, 1, &CANCEL.to_be_bytes())).await);
    }
    drop(send_by_grpc(host, "closed").await);
    drop(post(host, "closed post").await);
    let _calls = send_by_grpc(host, "waiting").await;
    let _post = post(host, "waiting").await;
    resume_later(cluster.process(0));

    wait_for_values(host, "orders", &["waiting"; 5]).await;
}

#[tokio::test]
async fn zeromq_stores_the_send_of_a_client_that_has_left() {
    let dir = scratch();
    let cluster = start(dir.path(), &[Port::ZeroMq], "zeromq");
    let mut client = TcpStream::connect(cluster.hosts[0].address(Port::ZeroMq)).unwrap();
    // As in libzmq. Otherwise the last send can wait for an ack, and closing with unread input discards it.
    client.set_nodelay(true).unwrap();
    let mut handshake = b"\xff\0\0\0\0\0\0\0\0\x7f\x03\0NULL".to_vec();
    handshake.resize(64, 0);
    handshake.extend(b"\x04\x1a\x05READY\x0bSocket-Type\0\0\0\x04PUSH");
    client.write_all(&handshake).unwrap();
    client.write_all(b"\0\x06before").unwrap();
    wait_for_values(&cluster.hosts[0], "zeromq", &["before"]).await;

    pause(cluster.process(0));
    client.write_all(b"\0\x06during").unwrap();
    drop(client);
    resume_later(cluster.process(0));

    wait_for_values(&cluster.hosts[0], "zeromq", &["before", "during"]).await;
}

/// The leader resumes only after the response. A request that waited for its connection to time out would not list it.
#[tokio::test]
async fn a_hung_leader_does_not_stall_kafka_metadata() {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    cluster.listen(&[Port::Kafka]);
    cluster.start_all();
    stdout(&mqctl(&format!("--brokers {} topic create orders -p 1", cluster.hosts[0].grpc)));
    let describe = async |broker: usize| {
        let mut client = kafka_client::Client::connect(cluster.hosts[broker].address(Port::Kafka)).await;
        let topic = within(client.call(&metadata::Request::default())).await.topics.pop();
        topic.map(|mut topic| topic.partitions.remove(0)).ok_or_else(|| "the topic is unknown".to_owned())
    };

    // An attempt is repeated if the followers elect another leader before the request arrives.
    eventually(async || {
        let before = describe(0).await?;
        require(before.isr_nodes.len() == 3, format!("{before:?}"))?;
        let leader = before.leader_id as usize - 1;

        pause(cluster.process(leader));
        let during = describe((leader + 1) % 3).await;
        cluster.process(leader).signal(Signal::CONT);
        let during = during?;
        require(during.isr_nodes == [before.leader_id], format!("{during:?}"))
    })
    .await;
}
