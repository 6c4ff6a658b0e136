//! Attacks from outside. Whatever a client sends or refuses to receive, the broker's memory stays below the sum of its
//! caps (`bound`), and a well-behaved client is served.
//!
//! The tests in this file are for gRPC's transport, produce and fetch. `all_ports` adds the other ports, groups and queues.

mod all_ports;
pub(crate) mod amqp;
pub(crate) mod attacker;
mod bound;
mod broker;
mod groups;
mod http;
pub(crate) mod kafka;
mod payloads;
mod queues;
pub(crate) mod rocketmq;
pub(crate) mod zeromq;

use attacker::{
    Attacker, CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, PING, PREFACE, RST_STREAM, SETTINGS,
    WINDOW_UPDATE, field, frame, grpc, header_block, message_prefix,
};
use broker::{
    Broker, CALLS_MAX, CONNECTIONS_MAX, FOLLOWED_PARTITIONS_MAX, LOG_RECORDS, REQUEST_BYTES_MAX, from_offset,
    produce_batch,
};
use mq_proto::v1;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const PRODUCE: &str = "/mq.v1.ProducerService/Produce";
const PRODUCE_STREAM: &str = "/mq.v1.ProducerService/ProduceStream";
const FETCH: &str = "/mq.v1.ConsumerService/Fetch";
const FETCH_STREAM: &str = "/mq.v1.ConsumerService/FetchStream";
pub(crate) const READ: &str = "/mq.v1.ConsumerService/Read";
/// Longer than the broker takes to close a connection, and shorter than the 30 s after which it closes one that accepts no data.
const LONG: Duration = Duration::from_secs(20);

/// Sends the frames that `make` returns until the broker accepts no more, at most `count` times. Returns how often they
/// were accepted.
async fn flood(
    attacker: &mut Attacker,
    count: usize,
    reads: bool,
    mut make: impl FnMut(&mut Attacker) -> Vec<u8>,
) -> usize {
    const BATCH: usize = 100;
    for sent in (0..count).step_by(BATCH) {
        let mut frames = Vec::new();
        for _ in 0..BATCH {
            frames.extend(make(attacker));
        }
        if !attacker.send(&frames).await || (reads && !attacker.drain().await) {
            return sent;
        }
    }
    count
}

/// Whether the broker stops reading a [`flood`], or closes the connection. That all frames were accepted says nothing: the
/// kernel may have room for them, and a broker that has closed its side discards them for a while.
async fn is_flood_ended(
    attacker: &mut Attacker,
    reads: bool,
    make: impl FnMut(&mut Attacker) -> Vec<u8>,
) -> bool {
    const MOST: usize = 100_000;
    flood(attacker, MOST, reads, make).await < MOST || attacker.closed_within(LONG).await
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_streams_and_resets_close_the_attackers_connection() {
    let mut broker = Broker::start().await;
    let address = broker.mqd.grpc;
    for reads in [true, false] {
        let mut open = Attacker::connect_http2(address, 0).await;
        let is_ended = is_flood_ended(&mut open, reads, |attacker| attacker.call(PRODUCE).1).await;
        assert!(is_ended, "100,000 open streams were taken");
        broker.check_serves("100,000 streams").await;

        let mut resets = Attacker::connect_http2(address, 0).await;
        // A batch must have far more resets than the 512 that may wait, or a fast broker keeps up with them.
        let reset = |attacker: &mut Attacker| {
            let mut frames = Vec::new();
            for _ in 0..50 {
                let (id, call) = attacker.call(PRODUCE);
                frames.extend(call);
                frames.extend(frame(RST_STREAM, 0, id, &[0, 0, 0, 8]));
            }
            frames
        };
        assert!(is_flood_ended(&mut resets, reads, reset).await, "resets without end were taken");
        broker.check_serves("resets").await;

        // The broker must reset each of these streams.
        let mut provoked = Attacker::connect_http2(address, 0).await;
        let provoke = |attacker: &mut Attacker| {
            let (id, mut frames) = attacker.call(PRODUCE);
            frames.extend(frame(WINDOW_UPDATE, 0, id, &[0; 4]));
            frames
        };
        assert!(is_flood_ended(&mut provoked, reads, provoke).await, "100,000 provoked resets were taken");
        broker.check_serves("provoked resets").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_headers_and_floods_of_small_frames_do_no_harm() {
    let mut broker = Broker::start().await;
    let address = broker.mqd.grpc;
    let mut endless = Attacker::connect_http2(address, 0).await;
    let id = 1;
    assert!(endless.send(&frame(HEADERS, 0, id, &header_block(PRODUCE))).await, "it is the first frame");
    let more: Vec<u8> = (0..1_000).flat_map(|_| field("x", "y")).collect();
    let go_on = |_: &mut Attacker| frame(CONTINUATION, 0, id, &more[..16_000.min(more.len())]);
    assert!(is_flood_ended(&mut endless, true, go_on).await, "headers for ever were taken");
    broker.check_serves("headers without end").await;

    for reads in [true, false] {
        let mut large = Attacker::connect_http2(address, 0).await;
        let lists = |attacker: &mut Attacker| {
            let (id, _) = attacker.call(PRODUCE);
            let many: Vec<u8> = (0..1_000).flat_map(|_| field("name", "value")).collect();
            frame(HEADERS, END_HEADERS | END_STREAM, id, &[header_block(PRODUCE), many].concat())
        };
        flood(&mut large, 200, reads, lists).await;
        broker.check_serves("large header lists").await;
        let mut pings = Attacker::connect_http2(address, 0).await;
        flood(&mut pings, 200_000, reads, |_| frame(PING, 0, 0, &[1; 8])).await;
        let mut settings = Attacker::connect_http2(address, 0).await;
        flood(&mut settings, 200_000, reads, |_| frame(SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 1])).await;
        let mut empty = Attacker::connect_http2(address, 0).await;
        let (id, call) = empty.call(PRODUCE);
        empty.send(&call).await;
        flood(&mut empty, 200_000, reads, |_| frame(DATA, 0, id, &[])).await;
        broker.check_serves("floods of pings, settings and nothing").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_are_closed_and_the_number_of_connections_is_limited() {
    let mut broker = Broker::start().await;
    let address = broker.mqd.grpc;
    let mut silent = Attacker::connect(address).await;
    let mut half = Attacker::connect(address).await;
    assert!(half.send(&PREFACE[..10]).await);
    let mut http1 = Attacker::connect(address).await;
    assert!(http1.send(b"POST /mq.v1.ProducerService/Produce HTTP/1.1\r\nhost: x\r\nx: ").await);
    for (what, attacker) in
        [("silent", &mut silent), ("half a preface", &mut half), ("half a request", &mut http1)]
    {
        assert!(attacker.closed_within(LONG).await, "{what}: still open");
    }
    // The well-behaved client has one of the connections.
    let mut open = Vec::new();
    for _ in 1..CONNECTIONS_MAX {
        open.push(take_a_place(address).await);
    }
    // Further ones get the few places of operators, each from the oldest, and no data.
    let mut oldest = take_a_place(address).await;
    for _ in 0..50 {
        open.push(take_a_place(address).await);
    }
    assert!(oldest.closed_within(LONG).await, "no more than there are places");
    let of_operator = broker.mqd.channel().await;
    let refused = ProducerServiceClient::new(of_operator.clone()).produce(broker::produce(Vec::new())).await;
    assert!(refused.expect_err("it has no place").message().contains("limits.connections_max"));
    let mut admin = v1::admin_service_client::AdminServiceClient::new(of_operator);
    admin.list_topics(v1::ListTopicsRequest::default()).await.expect("an operator gets in");
    broker.check_serves("connections").await;
    drop(open);
    take_a_place(address).await;
    broker.check_serves("connections that went").await;
}

/// Connects until the broker answers. The place of a connection is free only a moment after its socket is closed.
async fn take_a_place(address: SocketAddr) -> Attacker {
    let taking = async {
        loop {
            let mut attacker = Attacker::connect_http2(address, 0).await;
            if attacker.is_answered().await {
                return attacker;
            }
        }
    };
    tokio::time::timeout(LONG, taking).await.expect("there is room")
}

/// Begins calls of every kind that reads, and receives nothing.
async fn read_nothing(address: SocketAddr, window_bytes: u32, calls: usize) -> Attacker {
    let mut attacker = Attacker::connect_http2(address, window_bytes).await;
    for number in 0..calls {
        let partitions = vec![from_offset(0)];
        match number % 3 {
            0 => {
                let request = v1::FetchRequest { partitions, max_bytes: 64 << 20, ..Default::default() };
                attacker.send_request(FETCH, &request).await
            }
            1 => {
                let start = v1::FetchStart { partitions, credit_bytes: i64::MAX, ..Default::default() };
                let action = Some(v1::fetch_stream_request::Action::Start(start));
                attacker.send_open_request(FETCH_STREAM, &v1::FetchStreamRequest { action }).await
            }
            _ => {
                let request = v1::ReadRequest { topic: "t".to_owned(), ..Default::default() };
                attacker.send_request(READ, &request).await
            }
        };
    }
    attacker
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_take_bounded_memory_and_other_clients_are_served() {
    let mut broker = Broker::start().await;
    let mut readers = Vec::new();
    for number in 0..20 {
        // No window at all, a window of one byte, or the largest window and a socket that is never read.
        let window_bytes = [0, 1, (1 << 31) - 1][number % 3];
        readers.push(read_nothing(broker.mqd.grpc, window_bytes, 60).await);
        if number % 5 == 0 {
            broker.check_serves("responses not read").await;
        }
    }
    for _ in 0..3 {
        broker.check_serves("responses not read").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_that_stop_within_large_batches_take_bounded_memory() {
    const RECORDS: i64 = 15_000;
    let mut broker = Broker::start().await;
    let mut builder = BatchBuilder::new();
    for _ in 0..RECORDS {
        builder.push(&NewRecord { value: Some(&[0; 1_000]), ..NewRecord::default() }).expect("it fits");
    }
    let batch = produce_batch(builder.finish(Compression::Zstd).to_bytes());
    broker.producer().produce(batch).await.expect("15 MB are allowed");
    broker.skip(RECORDS);
    // Each of these readers leaves 15 MB that the broker might keep for its next call.
    let mut consumer = ConsumerServiceClient::new(broker.channel.clone());
    for reader in 0..100 {
        let partitions = vec![from_offset(i64::from(LOG_RECORDS) + reader)];
        let request = v1::FetchRequest { partitions, max_bytes: 1, ..Default::default() };
        let response = consumer.fetch(request).await.expect("it is answered").into_inner();
        assert_eq!(response.partitions[0].records.len(), 1);
    }
    broker.check_serves("readers that stop within a large batch").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_polls_of_very_many_partitions_take_bounded_memory() {
    let mut broker = Broker::start().await;
    let mut readers = Vec::new();
    for _ in 0..4 {
        let mut attacker = Attacker::connect_http2(broker.mqd.grpc, 1 << 20).await;
        for _ in 0..60 {
            // No records come at this offset, so each read waits until its time is over.
            let partitions =
                vec![from_offset(i64::from(broker::LOG_RECORDS)); FOLLOWED_PARTITIONS_MAX as usize / 3];
            let request = v1::FetchRequest { partitions, max_wait_ms: Some(60_000), ..Default::default() };
            attacker.send_request(FETCH, &request).await;
        }
        readers.push(attacker);
    }
    broker.check_serves("reads of everything").await;
}

/// Sends the beginnings of large requests, and nothing more.
async fn write_slowly(address: SocketAddr, calls: usize) -> Attacker {
    let mut attacker = Attacker::connect_http2(address, 0).await;
    for number in 0..calls {
        let path = if number % 2 == 0 { PRODUCE } else { PRODUCE_STREAM };
        let (id, mut frames) = attacker.call(path);
        frames.extend(frame(DATA, 0, id, &message_prefix(REQUEST_BYTES_MAX as usize)));
        frames.extend(frame(DATA, 0, id, &vec![0; 16_000]));
        attacker.send(&frames).await;
    }
    attacker
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_request_bodies_take_bounded_memory() {
    let mut broker = Broker::start().await;
    let address = broker.mqd.grpc;
    let mut writers = Vec::new();
    for _ in 0..20 {
        writers.push(write_slowly(address, 60).await);
    }
    broker.check_serves("bodies that dribble").await;
    // The body is shorter than its length says. The call fails, and its memory is free again.
    let mut short = Attacker::connect_http2(address, 65_535).await;
    let (id, mut frames) = short.call(PRODUCE);
    frames.extend(frame(DATA, END_STREAM, id, &[message_prefix(1_000_000), vec![0; 100]].concat()));
    assert!(short.send(&frames).await);
    // A message whose length is above the limit is refused at once.
    let (id, mut frames) = short.call(PRODUCE);
    frames.extend(frame(DATA, 0, id, &message_prefix(u32::MAX as usize)));
    assert!(short.send(&frames).await && short.drain().await, "a refusal is no reason to go");
    broker.check_serves("bodies that fall short").await;
    // As many bytes as the windows allow, on many connections, for a call that reads none of them.
    let junk = grpc(&vec![0xff; 1 << 20]);
    for attacker in &mut writers {
        let (id, call) = attacker.call(FETCH_STREAM);
        attacker.send(&call).await;
        for piece in junk.chunks(16_000) {
            attacker.send(&frame(DATA, 0, id, piece)).await;
        }
    }
    broker.check_serves("windows full of junk").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn decompression_bombs_and_huge_lists_are_refused_with_a_reason() {
    let mut broker = Broker::start().await;
    for (what, request, expected) in payloads::bombs() {
        let refused = broker.producer().produce(request).await.expect_err(what);
        assert_eq!(payloads::reason(&refused), expected, "{what}: {refused}");
        broker.check_serves(what).await;
    }
    // The same requests again, many at the same time.
    let mut calls = tokio::task::JoinSet::new();
    for (_, request, _) in payloads::bombs().into_iter().cycle().take(64) {
        let mut producer = broker.producer();
        calls.spawn(async move { producer.produce(request).await.map(drop) });
    }
    while let Some(ended) = calls.join_next().await {
        ended.expect("no panic").expect_err("a bomb is never taken");
    }
    broker.check_serves("all bombs at once").await;
    let metrics = broker.mqd.admin_get("/metrics").1;
    for refused in ["INVALID_REQUEST", "CORRUPT_BATCH", "BATCH_TOO_LARGE"] {
        let counter = format!("mq_errors_total{{reason=\"{refused}\"}}");
        assert!(metrics.contains(&counter), "{refused} is not counted:\n{metrics}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_beyond_the_limit_ends_a_produce_stream_with_a_reason_and_those_before_it_are_answered() {
    let mut broker = Broker::start().await;
    let small = broker::produce(vec![v1::Record { value: Some("small".into()), ..Default::default() }]);
    let value = Some(vec![0; REQUEST_BYTES_MAX as usize + (64 << 10)].into());
    let large = broker::produce(vec![v1::Record { value, ..Default::default() }]);
    let messages =
        [small, large].map(|request| v1::ProduceStreamRequest { correlation_id: 1, request: Some(request) });
    let mut responses = broker
        .producer()
        .produce_stream(tokio_stream::iter(messages))
        .await
        .expect("the stream begins")
        .into_inner();
    let response = responses.message().await.expect("the first is answered").expect("a response");
    assert!(response.error.is_none(), "{response:?}");
    let refused = responses.message().await.expect_err("the second is too large");
    assert_eq!(payloads::reason(&refused), "BATCH_TOO_LARGE", "{refused}");
    drop(responses);
    broker.skip(1);
    broker.check_serves("a message beyond the limit").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_on_every_port_does_no_harm() {
    let mut broker = Broker::start().await;
    for address in [broker.mqd.grpc, broker.mqd.admin] {
        for bytes in payloads::garbage() {
            let mut stream = TcpStream::connect(address).expect("the port is open");
            stream.set_read_timeout(Some(Duration::from_millis(20))).expect("a timeout can be set");
            let _ = stream.write_all(&bytes);
            let _ = stream.read(&mut [0; 1024]);
        }
    }
    broker.check_serves("garbage").await;
    assert!(broker.mqd.admin_get("/livez").0.contains("200"));
}

#[tokio::test(flavor = "multi_thread")]
async fn all_attacks_together_stay_below_the_bound_and_a_good_client_is_served() {
    let mut broker = Broker::start().await;
    let address = broker.mqd.grpc;
    let mut attackers = Vec::new();
    for number in 0..20 {
        attackers.push(read_nothing(address, [0, 1, (1 << 31) - 1][number % 3], 40).await);
        attackers.push(write_slowly(address, 40).await);
        let mut open = Attacker::connect_http2(address, 0).await;
        flood(&mut open, CALLS_MAX as usize, false, |attacker| attacker.call(PRODUCE_STREAM).1).await;
        attackers.push(open);
    }
    let mut bombs = tokio::task::JoinSet::new();
    // On the well-behaved client's connection, the bombs would take the calls that are reserved for it.
    let bomber = ProducerServiceClient::new(broker.mqd.channel().await);
    for (_, request, _) in payloads::bombs().into_iter().cycle().take(32) {
        let mut producer = bomber.clone();
        bombs.spawn(async move { producer.produce(request).await.map(drop) });
    }
    for _ in 0..3 {
        broker.check_serves("all attacks together").await;
    }
    while bombs.join_next().await.is_some() {}
    drop(attackers);
    broker.check_serves("after all attacks").await;
}
