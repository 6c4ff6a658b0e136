//! Badly behaved clients of the AMQP port.

use super::all_ports::{Load, Target, pause};
use super::attacker::Attacker;
use super::broker::MIB;
use crate::chaos::amqp_client::{Client, FRAME_BYTES_MAX, consume, declare, publish, qos};
use bytes::BytesMut;
use mq_amqp_wire::{Method, PROTOCOL_HEADER, Properties, Table, Value, write_content, write_method};
use std::iter::repeat_n;
use std::net::SocketAddr;

const RESOURCE_ERROR: u16 = 506;
const LARGE_BYTES: u64 = MIB / 2;
const STREAM_MESSAGES: u64 = 16;
/// Messages that are never acknowledged, at scale 1.
const UNACKED_MESSAGES: u32 = 2_000;
const CHANNELS: u16 = 2_000;
/// Connections whose channels together need more than the 256 MiB that the broker has for them.
const BEGUN_CONNECTIONS_MAX: usize = 70;

/// What a client sends up to its login.
fn login(properties: Table) -> BytesMut {
    let mut bytes = BytesMut::from(&PROTOCOL_HEADER[..]);
    let (mechanism, response, locale) = ("PLAIN".to_owned(), "\0guest\0guest".into(), "en_US".to_owned());
    write_method(&mut bytes, 0, &Method::ConnectionStartOk { properties, mechanism, response, locale });
    bytes
}

/// A whole handshake, for as many channels as the broker allows.
pub(crate) fn handshake() -> BytesMut {
    let mut bytes = login(Table(Vec::new()));
    write_method(
        &mut bytes,
        0,
        &Method::ConnectionTuneOk { channel_max: 0, frame_max: FRAME_BYTES_MAX, heartbeat: 0 },
    );
    write_method(&mut bytes, 0, &Method::ConnectionOpen { virtual_host: "/".to_owned() });
    bytes
}

/// Opens a connection and its channel 1.
pub(crate) async fn open(address: SocketAddr) -> Client {
    let mut client = Client::connect(address).await;
    client.output = handshake();
    while client.method().await != Method::ConnectionOpenOk {}
    client.open(1).await;
    client
}

/// Sends bytes on a new connection, and reads nothing.
async fn send_blindly(target: &Target<'_>, bytes: &[u8]) -> Attacker {
    let mut client = Attacker::connect(target.amqp).await;
    client.send(bytes).await;
    client
}

/// The text with which the broker closes a channel or a connection for lack of resources. `None`: any other answer.
fn refusal(answer: Method) -> Option<String> {
    match answer {
        Method::ConnectionClose { code, text, .. } | Method::ChannelClose { code, text, .. } => {
            assert_eq!(code, RESOURCE_ERROR, "{text}");
            Some(text)
        }
        _ => None,
    }
}

/// Publishes the messages that [`unread_deliveries`] asks for.
pub(crate) async fn fill_stream(client: &mut Client) {
    client.ok(&declare("stream", false, &[("x-queue-type", "stream".into())])).await;
    client.ok(&Method::ConfirmSelect { no_wait: false }).await;
    for _ in 0..STREAM_MESSAGES {
        client.publish("stream", vec![7; LARGE_BYTES as usize]);
    }
    client.confirms(0, STREAM_MESSAGES).await;
}

/// Idle consumers, each on a channel of its own, until one is refused.
pub(crate) async fn many_consumers(target: &Target<'_>) -> Load {
    let (mut clients, mut count) = (Vec::new(), 0);
    loop {
        let mut client = open(target.amqp).await;
        let queue = format!("idle-{}", clients.len());
        client.ok(&declare(&queue, false, &[])).await;
        for channel in 2..200 {
            client.open(channel).await;
            if let Some(text) = refusal(client.call(&consume(&queue, false, &[])).await) {
                return Load::new(&format!("AMQP: {count} consumers, then {text:?}"), 0, clients);
            }
            count += 1;
        }
        clients.push(client);
        assert!(count < 2 * target.caps.followed_partitions_max, "{count} consumers are taken");
    }
}

fn unacked_count(target: &Target<'_>) -> u32 {
    (UNACKED_MESSAGES * target.scale).min(u16::MAX.into())
}

pub(crate) async fn unacknowledged_deliveries(target: &Target<'_>) -> Load {
    let (mut client, count) = (open(target.amqp).await, unacked_count(target));
    client.ok(&declare("unacked", false, &[])).await;
    client.ok(&Method::ConfirmSelect { no_wait: false }).await;
    for confirmed in (0..count).step_by(500) {
        let last = count.min(confirmed + 500);
        (confirmed..last).for_each(|_| client.publish("unacked", [7; 1 << 10]));
        client.confirms(confirmed.into(), last.into()).await;
    }
    client.ok(&consume("unacked", false, &[])).await;
    for _ in 0..count {
        client.delivery().await;
    }
    Load::new(
        &format!("AMQP: {count} deliveries that are never acknowledged"),
        u64::from(count) << 10,
        client,
    )
}

/// Transactions that are never committed, each below the limit of its connection, until a message is refused.
pub(crate) async fn open_transactions(target: &Target<'_>) -> Load {
    let (body, mut clients, mut sent_bytes) = (vec![7; LARGE_BYTES as usize], Vec::new(), 0);
    loop {
        let mut client = open(target.amqp).await;
        client.ok(&Method::TxSelect).await;
        for _ in 0..44 * MIB / LARGE_BYTES {
            client.publish("unacked", &body);
            sent_bytes += LARGE_BYTES;
            if let Some(text) = refusal(client.call(&qos(0, false)).await) {
                return Load::new(&format!("AMQP: open transactions, then {text:?}"), sent_bytes, clients);
            }
        }
        clients.push(client);
    }
}

/// Opens a channel, and sends a message's header without its body.
fn begin_message(bytes: &mut BytesMut, channel: u16, body_bytes: u64) {
    /// Where a header's frame has the size of the body.
    const SIZE_AT: usize = 11;
    write_method(bytes, channel, &Method::ChannelOpen);
    // With longer keys on all its channels, the broker would close the connection, which then holds nothing.
    write_method(bytes, channel, &publish("", &"k".repeat(64), false));
    let header_at = bytes.len();
    write_content(bytes, channel, &Properties::default(), &[], FRAME_BYTES_MAX);
    bytes[header_at + SIZE_AT..][..8].copy_from_slice(&body_bytes.to_be_bytes());
}

/// Large messages that are begun on one channel after the other, until that is refused.
pub(crate) async fn announced_messages(target: &Target<'_>) -> Load {
    const CHANNELS: u16 = 100;
    let mut client = open(target.amqp).await;
    (2..=CHANNELS).for_each(|channel| begin_message(&mut client.output, channel, MIB));
    loop {
        if let Some(text) = refusal(client.method().await) {
            return Load::new(
                &format!("AMQP: begun messages, then {text:?}"),
                u64::from(CHANNELS - 1) * MIB,
                (),
            );
        }
    }
}

pub(crate) async fn unread_deliveries(target: &Target<'_>) -> Load {
    const CONNECTIONS: u64 = 24;
    /// So many are allowed on each connection, even if no more partitions may be followed.
    const CONSUMERS: u16 = 16;
    let (mut bytes, mut clients) = (handshake(), Vec::new());
    for channel in 1..=CONSUMERS {
        let consume = consume("stream", false, &[("x-stream-offset", "first".into())]);
        for method in [Method::ChannelOpen, qos(1_000, false), consume] {
            write_method(&mut bytes, channel, &method);
        }
    }
    for _ in 0..CONNECTIONS {
        clients.push(send_blindly(target, &bytes).await);
    }
    let offered_bytes = CONNECTIONS * u64::from(CONSUMERS) * STREAM_MESSAGES * LARGE_BYTES;
    Load::new("AMQP: deliveries that are never read", offered_bytes, clients)
}

/// Handshakes that stop after a table of many empty fields, and connections with a small message begun on each channel.
pub(crate) async fn unfinished_handshakes_and_messages(target: &Target<'_>) -> Load {
    let large_table = login(Table(vec![(String::new(), Value::Void); 15_000]));
    let mut begun = handshake();
    (1..=CHANNELS).for_each(|channel| begin_message(&mut begun, channel, 50));
    let (mut clients, mut sent_bytes) = (Vec::new(), 0);
    let begun_count = BEGUN_CONNECTIONS_MAX.min(4 * target.scale as usize);
    for bytes in repeat_n(&large_table, 16).chain(repeat_n(&begun, begun_count)) {
        clients.push(send_blindly(target, bytes).await);
        sent_bytes += bytes.len() as u64;
    }
    Load::new("AMQP: handshakes and messages that never end", sent_bytes, clients)
}

/// Checks that the unacknowledged messages are back and the uncommitted ones are not there, and passes a new message.
pub(crate) async fn check_kept(target: &Target<'_>, client: &mut Client) {
    while client.count("unacked").await < unacked_count(target) {
        pause().await;
    }
    assert_eq!(client.count("unacked").await, unacked_count(target));
    client.ok(&declare("good", false, &[])).await;
    client.publish("good", "afterwards");
    client.confirms(STREAM_MESSAGES, STREAM_MESSAGES + 1).await;
    assert_eq!(client.get("good", true).await.body, "afterwards");
}
