//! Records that cross between ports, and input that no library lets through.

use super::Both;
use super::client::{field, messages, request, with};
use crate::client::system;
use flate2::write::ZlibEncoder;
use mq_rocketmq::remoting::frame::{Codec, Frame, Kind};
use mq_rocketmq::remoting::{PROPERTIES_BYTES_MAX, Remoting};
use mq_types::Compression;
use std::io::Write;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

fn zlib(body: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(body).expect("a vector takes it");
    encoder.finish().expect("a vector takes it")
}

#[tokio::test]
async fn the_grpc_port_reads_what_a_classic_client_has_sent() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    let sent = client.send("", "UNIQ_KEY=ID,TAGS=red,KEYS=a b,WAIT=true,note=hello,mq-ttl-ms=1");
    client.ok(Frame { body: zlib(b"text").into(), codec: Codec::Binary, ..with(sent, &[("f", &1)]) }).await;
    assert_eq!(messages(&client.ok(client.pull(0)).await)[0].properties["mq-ttl-ms"], "1");

    let got = both.grpc.receive(both.grpc.poll()).await;
    assert_eq!(got.body, "text");
    assert_eq!((system(&got).message_id.as_str(), system(&got).tag()), ("ID", "red"));
    assert_eq!(system(&got).keys, ["a", "b"]);
    assert_eq!(Vec::from_iter(got.user_properties.keys()), ["note"]);
}

#[tokio::test]
async fn any_record_that_fits_is_delivered_and_can_become_a_dead_letter() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    client.topic = "long".repeat(50);
    client.ok(client.about_queue(105)).await;
    let odd: [(&str, &[u8]); 7] = [
        ("binary", b"\xff"),
        ("kept", b"yes"),
        ("large", &[b'x'; 40_000]),
        ("separated", b"a\x02TAGS\x01forged"),
        ("RETRY_TOPIC", b"other"),
        ("UNIQ_KEY", b"other"),
        ("mq-message-id", b"\x01"),
    ];
    both.append(&client.topic, None, &odd).await;
    both.append(&client.topic, Some(zlib(b"packed")), &[("mq-body-encoding", b"gzip")]).await;
    both.append(&client.topic, Some(b"\x78\x9c!".to_vec()), &[("mq-body-encoding", b"gzip")]).await;

    let mut all = Vec::new();
    while all.len() < 3 {
        all.extend(messages(&client.ok(client.pull(all.len() as i64)).await));
    }
    let bodies = Vec::from_iter(all.iter().map(|it| &it.body[..]));
    assert_eq!(bodies, [&b""[..], b"packed", b"\x78\x9c!"]);
    assert_eq!(Vec::from_iter(all[0].properties.keys()), ["UNIQ_KEY", "kept"]);

    for message in &all {
        client.ok(client.send_back(message, -1)).await;
    }
    client.topic = "%DLQ%g".to_owned();
    let dead = messages(&client.ok(client.pull(0)).await);
    assert_eq!(Vec::from_iter(dead.iter().map(|it| &it.body[..])), bodies);
    assert!(dead.iter().all(|it| it.retries_count == 1));
}

#[tokio::test]
async fn a_pull_stops_at_a_body_that_the_client_cannot_hold() {
    let huge = vec![0; (16 << 20) - 200];
    for (value, headers) in [(zlib(&huge), &[("mq-body-encoding", &b"gzip"[..])][..]), (huge, &[])] {
        let both = Both::start().await;
        let mut client = both.connect("a").await;
        client.topic = "large".to_owned();
        client.ok(client.about_queue(105)).await;
        both.append(&client.topic, Some(b"before".to_vec()), &[]).await;
        both.append(&client.topic, Some(value), headers).await;
        both.append(&client.topic, Some(b"after".to_vec()), &[]).await;

        let before = client.ok(client.pull(0)).await;
        assert_eq!((messages(&before).len(), before.fields.get("nextBeginOffset")), (1, Some("1")));
        let refusal = client.call(client.pull(1)).await;
        assert_eq!(refusal.code, 1);
        assert!(refusal.remark.contains("offset 1") && refusal.remark.contains("rocketmq.body_bytes_max"));
        assert_eq!(messages(&client.ok(client.pull(2)).await)[0].body, "after");
    }
}

#[tokio::test]
async fn compressed_bodies_are_inflated_within_a_limit() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    for (flags, compression) in
        [(0x101, Some(Compression::Lz4)), (0x201, Some(Compression::Zstd)), (0x301, None)]
    {
        for (plain, code) in [(b"text".to_vec(), 0), (vec![0; 17 << 20], 13)] {
            let body = compression.map_or_else(|| zlib(&plain), |it| it.compress(&plain).unwrap());
            let sent = Frame { body: body.into(), ..with(client.send("", ""), &[("f", &flags)]) };
            assert_eq!(client.call(sent).await.code, code, "{compression:?}");
        }
    }
    assert_eq!(client.bodies_from(0).await, ["text"; 3]);
}

#[tokio::test]
async fn a_request_that_cannot_be_honoured_is_refused_with_the_reason() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    let longest = format!("UNIQ_KEY=1,k={}", "v".repeat(PROPERTIES_BYTES_MAX - 13));
    for (request, code, words) in [
        (client.send(&"x".repeat((4 << 20) + 1), ""), 13, "rocketmq.body_bytes_max"),
        (client.send("a", &format!("{longest}v")), 13, "32767 at most"),
        (client.send("a", "DELAY=soon"), 13, "not an integer"),
        (client.send("a", "TIMER_DELAY_SEC=9223372036854775807"), 13, "days at most"),
        (client.send("a", "TRAN_MSG=true"), 13, "PGROUP"),
        (client.send("a", "TRAN_MSG=true,PGROUP=p,DELAY=1"), 13, "cannot be delayed"),
        (client.send("a", "REPLY_TO_CLIENT=me"), 3, "request-reply"),
        (with(client.send("plain", ""), &[("f", &1)]), 13, "cannot be decompressed"),
        (with(client.send(&"~".repeat(24), ""), &[("m", &true)]), 13, "only 4 are left"),
        (with(client.send("", ""), &[("m", &true)]), 13, "a batch has"),
        (with(client.send("a", ""), &[("e", &7)]), 1, "partition"),
        (with(client.send("a", ""), &[("b", &"retry%g")]), 1, "reserved"),
        (with(client.pull(0), &[("topic", &"t~due")]), 1, "a topic name"),
        (with(client.pull(0), &[("queueOffset", &"x")]), 1, "queueOffset"),
        (request(34, &[]), 1, "malformed"),
        (request(17, &[]), 3, "mqadmin"),
        (request(200_050, &[]), 3, "pop"),
    ] {
        let refusal = client.call(request).await;
        assert!(refusal.code == code && refusal.remark.contains(words), "{words}: {refusal:?}");
    }
    assert_eq!(field(&client.ok(client.send("a", &longest)).await, "queueOffset"), "0");
    assert_eq!(messages(&client.ok(client.pull(0)).await)[0].properties.len(), 2);
}

#[tokio::test]
async fn bytes_that_are_no_frame_end_their_connection() {
    let both = Both::start().await;
    for bytes in
        [&b"PRI * HTTP/2.0\r\n"[..], b"\0\0\0\0", b"\0\0\0\x04\0\xff\xff\xff", b"\0\0\0\x06\0\0\0\x02{}"]
    {
        let mut socket = both.connect("a").await.socket;
        socket.write_all(bytes).await.unwrap();
        assert!(mq_testkit::within(socket.read_u8()).await.is_err());
    }
}

#[tokio::test]
async fn one_way_sends_are_stored_in_order_although_their_client_closes_at_once() {
    let both = Both::start().await;
    let mut sender = both.connect("a").await;
    let sent = Vec::from_iter((0..3_000).map(|number| number.to_string()));
    for body in &sent {
        sender.post(Frame { kind: Kind::OneWay, ..sender.send(body, "") }).await;
    }
    drop(sender);

    let mut reader = both.connect("b").await;
    let mut got = Vec::new();
    while got.len() < sent.len() {
        got.extend(reader.bodies_from(got.len() as i64).await);
    }
    assert_eq!(got, sent);
}

#[tokio::test]
async fn without_automatic_creation_only_the_topics_of_groups_are_created() {
    let both = Both::start_with(Remoting { auto_create_topics: false, ..Remoting::default() }).await;
    let mut client = both.connect("a").await;
    for (named, code) in [("new", 17), ("TBW102", 0), ("%RETRY%eu%a|b", 0)] {
        assert_eq!(client.call(request(105, &[("topic", &named)])).await.code, code);
    }
    assert_eq!(Vec::from_iter(both.server.local().image().names.keys()), ["retry.eu.a.-.b", "t"]);
}

#[tokio::test]
async fn java_gets_the_address_of_its_name_server_in_another_spelling() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    let route: serde_json::Value =
        serde_json::from_slice(&client.ok(client.about_queue(105)).await.body).unwrap();
    let address = route["brokerDatas"][0]["brokerAddrs"]["0"].as_str().unwrap();
    assert_ne!(address, both.address.to_string());
    assert_eq!(address.parse(), Ok(both.address));
}
