//! The clients of HTTP, Kafka, AMQP, RocketMQ and ZeroMQ.

use super::classic_client;
use super::grpc::authorization;
use super::reader::{End, Ended, Output};
use super::scene::{PASSWORD, TOPIC, Target};
use crate::chaos::{amqp_client, kafka_client};
use mq_amqp_wire::Method;
use mq_kafka_wire::offset_for_leader_epoch::{self, OffsetForLeaderPartition, OffsetForLeaderTopic};
use mq_kafka_wire::{ErrorCode, metadata, sasl_authenticate, sasl_handshake};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

impl From<std::io::Error> for End {
    fn from(_: std::io::Error) -> End {
        End::Closed
    }
}

/// Reads pages or events. With HTTP/1.0 the body has no chunks.
pub(super) async fn http(target: Target, output: Output, accepted: &str) -> Ended {
    let mut cursor = String::new();
    loop {
        let mut socket = TcpStream::connect(target.grpc).await?;
        let headers = format!("host: localhost\r\naccept: {accepted}\r\nauthorization: {}", authorization());
        let request =
            format!("GET /v1/topics/{TOPIC}/records?wait_ms=500{cursor} HTTP/1.0\r\n{headers}\r\n\r\n");
        socket.write_all(request.as_bytes()).await?;

        let mut lines = BufReader::new(socket).lines();
        while let Some(line) = lines.next_line().await? {
            if let Some(next) = line.strip_prefix("mq-cursor: ").or(line.strip_prefix("id: ")) {
                cursor = format!("&cursor={next}");
            }
            let Ok(json) = serde_json::from_str::<Value>(line.trim_start_matches("data: ")) else { continue };
            match json["value"].as_str() {
                Some(value) => output.emit(value.as_bytes()).await,
                None => End::of(json["reason"].as_str().unwrap_or(&line)).retry().await?,
            }
        }
    }
}

/// Calls `Search` with JSON. Returns the whole response, with its headers.
pub(super) async fn json_search(target: Target, more_headers: &str, request: &Value) -> String {
    let body = request.to_string();
    let request = format!(
        "POST /mq.v1.SearchService/Search HTTP/1.0\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         content-length: {}\r\nauthorization: {}\r\n{more_headers}\r\n{body}",
        body.len(),
        authorization()
    );
    let mut socket = TcpStream::connect(target.grpc).await.expect("the port is open");
    socket.write_all(request.as_bytes()).await.expect("the broker reads");

    let mut response = String::new();
    socket.read_to_string(&mut response).await.expect("the response is text");
    response
}

/// Fetches by topic id, and validates its position after a leader change as KIP-320 says.
pub(super) async fn kafka(target: Target, output: Output) -> Ended {
    let mut client = kafka_client::Client::connect(target.kafka).await;
    client.call(&sasl_handshake::Request { mechanism: "PLAIN".to_owned() }).await;
    client.call(&sasl_authenticate::Request { auth_bytes: format!("\0ada\0{PASSWORD}").into() }).await;
    let mut request = kafka_client::fetch_request(&[(0, 0)]);
    request.max_wait_ms = 500;
    let topics = client.call(&metadata::Request { topics: None, ..Default::default() }).await.topics;
    request.topics[0].topic_id =
        topics.iter().find(|it| it.name.as_deref() == Some(TOPIC)).expect("it exists").topic_id;

    loop {
        let fetched = client.call(&request).await.responses.remove(0).partitions.remove(0);
        let position = &mut request.topics[0].partitions[0];
        match fetched.error_code {
            ErrorCode::NONE | ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::OFFSET_NOT_AVAILABLE => {}
            ErrorCode::FENCED_LEADER_EPOCH => {
                match epoch_end(&mut client, position.current_leader_epoch).await {
                    Some(end) if end < position.fetch_offset => return Err(End::OutOfRange),
                    Some(_) => position.current_leader_epoch = -1,
                    None => {}
                }
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => return Err(End::OutOfRange),
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => return Err(End::Denied),
            ErrorCode::UNKNOWN_TOPIC_ID => return Err(End::Gone),
            other => return Err(End::Other(format!("{other:?}"))),
        }
        for batch in kafka_client::batches(&fetched) {
            position.current_leader_epoch = batch.leader_epoch();
            for record in batch.records(1 << 24).expect("the batch is well formed") {
                let record = record.expect("the record is well formed");
                position.fetch_offset = record.offset.as_i64() + 1;
                output.emit(&record.value.unwrap_or_default()).await;
            }
        }
    }
}

async fn epoch_end(client: &mut kafka_client::Client, leader_epoch: i32) -> Option<i64> {
    let partitions = vec![OffsetForLeaderPartition { leader_epoch, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopic { topic: TOPIC.to_owned(), partitions }];
    let response = client.call(&offset_for_leader_epoch::Request { topics, ..Default::default() }).await;
    let found = &response.topics[0].partitions[0];
    (found.error_code == ErrorCode::NONE).then_some(found.end_offset)
}

pub(super) async fn open_amqp(target: Target) -> amqp_client::Client {
    let client = amqp_client::Client::connect(target.amqp).await;
    client.log_in("PLAIN", format!("\0ada\0{PASSWORD}").as_bytes()).await.expect("the password is right")
}

pub(super) async fn amqp(target: Target, output: Output) -> Ended {
    let mut client = open_amqp(target).await;
    client.ok(&amqp_client::qos(4, false)).await;
    client.ok(&amqp_client::consume(TOPIC, false, &[("x-stream-offset", "first".into())])).await;
    loop {
        match client.method().await {
            Method::BasicDeliver { delivery_tag, .. } => {
                output.emit(&client.content().await.1).await;
                client.send(&amqp_client::ack(delivery_tag, false));
            }
            Method::BasicCancel { .. } | Method::ChannelClose { .. } => return Err(End::Closed),
            other => return Err(End::Other(format!("{other:?}"))),
        }
    }
}

pub(super) async fn rocketmq(target: Target, output: Output) -> Ended {
    let mut client = classic_client::Client::connect(target.rocketmq, "reader").await;
    client.topic = TOPIC.to_owned();
    client.key = Some(("ada-key", PASSWORD));
    let mut offset = 0;
    loop {
        let response = client.call(client.pull(offset)).await;
        match response.code {
            0 | 19 | 20 => {
                offset = classic_client::field(&response, "nextBeginOffset").parse().expect("it is a number");
            }
            14 => End::Unavailable.retry().await?,
            16 => return Err(End::Denied),
            21 => return Err(End::OutOfRange),
            _ => return Err(End::Other(response.remark)),
        }
        for message in classic_client::messages(&response) {
            output.emit(&message.body).await;
        }
    }
}

/// A SUB socket whose subscription the broker has processed.
pub(super) async fn subscribe(target: Target) -> TcpStream {
    let mut socket = TcpStream::connect(target.zeromq).await.expect("the port is open");
    let mut sent = b"\xff\0\0\0\0\0\0\0\x01\x7f\x03\x01PLAIN".to_vec();
    sent.resize(64, 0);
    let hello = [&b"\x05HELLO\x03ada"[..], &[PASSWORD.len() as u8], PASSWORD.as_bytes()].concat();
    for command in
        [&hello[..], b"\x08INITIATE\x0bSocket-Type\0\0\0\x03SUB", b"\x09SUBSCRIBE", b"\x04PING\0\0"]
    {
        sent.extend([4, command.len() as u8]);
        sent.extend(command);
    }
    socket.write_all(&sent).await.expect("the broker reads");

    socket.read_exact(&mut [0; 64]).await.expect("the broker greets");
    while zeromq_frame(&mut socket).await.expect("the socket is accepted").1 != b"\x04PONG" {}
    socket
}

/// Whether the next frame is the last of a message, and its contents.
async fn zeromq_frame(socket: &mut TcpStream) -> std::io::Result<(bool, Vec<u8>)> {
    const LONG: u8 = 2;
    let flags = socket.read_u8().await?;
    let size_bytes =
        if flags & LONG == 0 { socket.read_u8().await?.into() } else { socket.read_u64().await? };
    let mut contents = vec![0; size_bytes as usize];
    socket.read_exact(&mut contents).await?;
    Ok((flags & !LONG == 0, contents))
}

pub(super) async fn zeromq(mut socket: TcpStream, output: Output) -> Ended {
    loop {
        if let (true, value) = zeromq_frame(&mut socket).await? {
            output.emit(&value).await;
        }
    }
}
