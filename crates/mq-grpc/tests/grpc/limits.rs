//! The limits of the front end that other tests do not cover.

use crate::running::{
    Connected, LONG, assert_refused, at_offset, from, partition_of, start_with, to_partition, within,
};
use mq_port::Limits;
use mq_proto::v1;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Status};

/// Less than the default timeouts, and far more than the timeouts that are set here.
const SOON: Duration = Duration::from_secs(8);
const PREFACE_AND_EMPTY_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// A long poll that names an empty partition so many times.
async fn wait_at_the_end(running: &Connected, count: usize) -> Result<v1::FetchResponse, Status> {
    let partitions = vec![from("orders", 0, at_offset(0)); count];
    let request = v1::FetchRequest { partitions, max_wait_ms: Some(i32::MAX), ..Default::default() };
    running.consumer().fetch(request).await.map(tonic::Response::into_inner)
}

#[tokio::test]
async fn the_size_of_responses_and_the_partitions_of_a_request_are_limited() {
    let running = start_with(Limits {
        response_bytes_max: 2_000,
        request_partitions_max_count: 2,
        ..Limits::default()
    })
    .await;
    running.create("orders", 1).await;
    for _ in 0..3 {
        running.append("orders", 0, &["x".repeat(600).as_str()]).await;
    }
    let asked = |count| v1::FetchRequest {
        partitions: vec![from("orders", 0, at_offset(0)); count],
        max_bytes: 1 << 20,
        ..Default::default()
    };
    let response = within(running.consumer().fetch(asked(1))).await.expect("the call is good").into_inner();
    assert_eq!(response.partitions[0].records.len(), 2, "a third one would be too much");
    let refused = within(running.consumer().fetch(asked(3))).await.expect_err("they are too many");
    assert_refused(&refused, Code::InvalidArgument, "INVALID_REQUEST");
    assert!(
        refused.message().contains("3 are named; expected 1 to 2 (limits.request_partitions_max)"),
        "{refused}"
    );
    running.stop().await;
}

#[tokio::test]
async fn a_fetch_waits_no_longer_than_the_broker_allows() {
    let running = start_with(Limits { fetch_wait_ms_max: 10, ..Limits::default() }).await;
    running.create("orders", 1).await;
    let response = tokio::time::timeout(LONG / 2, wait_at_the_end(&running, 1)).await;
    assert_eq!(response.expect("it asked for weeks").expect("the call is good").partitions, []);
    running.stop().await;
}

#[tokio::test]
async fn a_produce_waits_no_longer_than_the_broker_allows() {
    let running = start_with(Limits { produce_timeout_ms_max: 0, ..Limits::default() }).await;
    running.create("orders", 1).await;
    let request = v1::ProduceRequest { timeout_ms: i32::MAX, ..to_partition("orders", 0, &["a"]) };
    // A response that is ready at once counts as in time, but no disk is always that fast.
    let mut responses = Vec::new();
    while responses.len() < 1_000 && responses.iter().all(Result::is_ok) {
        responses.push(within(running.producer().produce(request.clone())).await.map(drop));
    }
    let refused = responses.pop().expect("there was one").expect_err("no disk syncs in no time");
    assert_refused(&refused, Code::Unknown, "OUTCOME_UNKNOWN");
    running.stop().await;
}

#[tokio::test]
async fn calls_and_followed_partitions_beyond_the_limit_are_refused() {
    let running =
        start_with(Limits { calls_max_count: 1, followed_partitions_max_count: 1, ..Limits::default() })
            .await;
    running.create("orders", 1).await;
    let refused = within(wait_at_the_end(&running, 17)).await.expect_err("sixteen are its own, and one more");
    assert_refused(&refused, Code::ResourceExhausted, "OVERLOADED");
    assert!(refused.message().contains("may follow no more than 1 partitions"), "{refused}");
    // Four calls are reserved for the connection. The fifth takes the only one that all connections share.
    let six = async {
        tokio::select! {
            ended = wait_at_the_end(&running, 1) => ended,
            ended = wait_at_the_end(&running, 1) => ended,
            ended = wait_at_the_end(&running, 1) => ended,
            ended = wait_at_the_end(&running, 1) => ended,
            ended = wait_at_the_end(&running, 1) => ended,
            ended = wait_at_the_end(&running, 1) => ended,
        }
    };
    let refused = tokio::time::timeout(LONG / 2, six).await.expect("one has no place").expect_err("no place");
    assert_refused(&refused, Code::ResourceExhausted, "OVERLOADED");
    assert!(refused.message().contains("no more than 1 calls may be open (limits.calls_max)"), "{refused}");
    assert_eq!(running.errors(), [("OVERLOADED".to_owned(), 2)].into(), "each is counted once");
    running.stop().await;
}

/// The HTTP/2 settings that the server sends on a new connection, by their number.
async fn settings(running: &Connected) -> BTreeMap<u16, u32> {
    let mut stream = connect(running).await;
    stream.write_all(PREFACE_AND_EMPTY_SETTINGS).await.expect("it is open");
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.expect("the server speaks first");
    assert_eq!(head[3], 4, "a frame of settings");
    let mut body = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
    stream.read_exact(&mut body).await.expect("all of it comes");
    let setting =
        |s: &[u8; 6]| (u16::from_be_bytes([s[0], s[1]]), u32::from_be_bytes([s[2], s[3], s[4], s[5]]));
    body.as_chunks().0.iter().map(setting).collect()
}

async fn connect(running: &Connected) -> TcpStream {
    let address = running.url.strip_prefix("http://").expect("it begins so");
    TcpStream::connect(address).await.expect("the server accepts")
}

#[tokio::test]
async fn a_connection_learns_its_limits_for_streams_and_windows() {
    const MAX_CONCURRENT_STREAMS: u16 = 3;
    const INITIAL_WINDOW_SIZE: u16 = 4;
    let limits = Limits { connection_streams_max_count: 7, windows_bytes_max: 1 << 20, ..Limits::default() };
    let running = start_with(limits).await;
    let told = within(settings(&running)).await;
    assert_eq!(told[&MAX_CONCURRENT_STREAMS], 7, "{told:?}");
    // The first connection has taken an eighth of the budget, and this one gets an eighth of the rest.
    assert_eq!(told[&INITIAL_WINDOW_SIZE], (1 << 20) * 7 / 8 / 8, "{told:?}");
    running.stop().await;
}

#[tokio::test]
async fn a_connection_that_says_nothing_is_closed() {
    let running = start_with(Limits { handshake_ms_max: 10, ..Limits::default() }).await;
    let mut silent = connect(&running).await;
    let read = tokio::time::timeout(SOON, silent.read(&mut [0])).await.expect("it is closed soon");
    assert!(matches!(read, Ok(0) | Err(_)), "nothing is said to it: {read:?}");
    running.stop().await;
}

#[tokio::test]
async fn a_request_may_name_as_many_partitions_or_topics_as_the_limit_and_no_more() {
    let running = start_with(Limits { request_partitions_max_count: 2, ..Limits::default() }).await;
    let item = v1::PartitionOffsetSpec {
        topic_partition: Some(partition_of("orders", 0)),
        spec: Some(at_offset(0)),
    };
    for (count, expected) in [(2, None), (3, Some(Code::InvalidArgument))] {
        let delete = v1::DeleteRecordsRequest { partitions: vec![item.clone(); count], validate_only: true };
        let describe =
            v1::DescribeClusterRequest { topics: vec!["orders".to_owned(); count], omit_replicas: false };
        let refusals = [
            running.admin().delete_records(delete).await.err(),
            running.cluster().describe_cluster(describe).await.err(),
        ];
        assert_eq!(refusals.map(|refused| refused.as_ref().map(Status::code)), [expected; 2], "{count}");
    }
    running.stop().await;
}

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// `POST http /` in HPACK.
const REQUEST: [u8; 3] = [0x83, 0x86, 0x84];

fn frame(kind: u8, flags: u8, id: u32, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8, kind, flags][..], &id.to_be_bytes(), payload].concat()
}

/// Reads frames up to the headers of this stream's response. The connection must stay open.
async fn until_answered(stream: &mut TcpStream, id: u32) {
    loop {
        let mut head = [0; 9];
        within(stream.read_exact(&mut head)).await.expect("the connection stays open");
        let mut body = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        within(stream.read_exact(&mut body)).await.expect("all of it comes");
        assert_ne!(head[3], GOAWAY, "{}", String::from_utf8_lossy(&body));
        if head[3] == HEADERS && head[5..] == id.to_be_bytes() {
            return;
        }
    }
}

#[tokio::test]
async fn calls_whose_deadlines_pass_in_a_stall_leave_their_connection_open() {
    const CANCEL: [u8; 4] = [0, 0, 0, 8];
    // All frames come in one write, so the broker finds them together, as it does after a stall.
    let mut frames = PREFACE_AND_EMPTY_SETTINGS.to_vec();
    let last_id = 2 * 512 + 1;
    for id in (1..last_id).step_by(2) {
        frames.extend(frame(HEADERS, END_STREAM | END_HEADERS, id, &REQUEST));
        frames.extend(frame(RST_STREAM, 0, id, &CANCEL));
    }
    frames.extend(frame(HEADERS, END_STREAM | END_HEADERS, last_id, &REQUEST));
    let running = start_with(Limits::default()).await;
    let mut stream = connect(&running).await;
    stream.write_all(&frames).await.expect("it is open");
    until_answered(&mut stream, last_id).await;
    drop(stream);
    running.stop().await;
}

#[tokio::test]
async fn requests_that_are_refused_before_their_bodies_arrive_leave_their_connection_open() {
    let running = start_with(Limits::default()).await;
    let mut stream = connect(&running).await;
    let mut frames = PREFACE_AND_EMPTY_SETTINGS.to_vec();
    for id in (1..600).step_by(2) {
        frames.extend(frame(HEADERS, END_HEADERS, id, &REQUEST));
        stream.write_all(&frames).await.expect("it is open");
        until_answered(&mut stream, id).await;
        frames = frame(DATA, END_STREAM, id, b"late");
    }
    drop(stream);
    running.stop().await;
}
