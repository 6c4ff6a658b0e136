//! The frames of RocketMQ's classic clients, with a target for each codec of the header.
//!
//! Reading a frame must not panic, nor allocate what it claims. What was read is written and read again without a change. Its
//! body is also taken for a batch, and for a compressed message.

use bytes::Bytes;
use mq_rocketmq::remoting::frame::{Codec, Frame};
use mq_rocketmq::remoting::packed::{inflate, split_batch};

const INFLATED_BYTES_MAX: usize = 4 << 10;

/// A frame's bytes behind its length.
fn encode(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame.encode_head(&mut bytes);
    bytes.extend_from_slice(&frame.body);
    assert_eq!(bytes[..4], (bytes.len() as u32 - 4).to_be_bytes());
    bytes.split_off(4)
}

fn check(bytes: Vec<u8>) {
    let Ok(frame) = Frame::decode(bytes.into()) else { return };
    assert_eq!(Frame::decode(encode(&frame).into()).expect("mq has written it"), frame);
    if let Ok(all) = split_batch(frame.body.clone()) {
        assert_eq!(
            all.iter().map(|sent| 22 + sent.body.len() + sent.properties.len()).sum::<usize>(),
            frame.body.len()
        );
    }
    if let Ok(body) = inflate(&frame.body, frame.opaque | 1, INFLATED_BYTES_MAX) {
        assert!(body.len() <= INFLATED_BYTES_MAX);
    }
}

/// Checks any bytes as a header in JSON.
pub fn check_json(data: &[u8]) {
    check([&(data.len() as u32).to_be_bytes(), data].concat());
}

/// Checks any bytes as a frame with a binary header, from the length of that header on.
pub fn check_binary(data: &[u8]) {
    check([&[Codec::Binary as u8], data].concat());
}

/// The first inputs: a send, and a header with the values that other languages write.
pub fn json_seeds() -> Vec<Vec<u8>> {
    vec![
        br#"{"code":310,"extFields":{"b":"t","i":"TAGS\u0001red\u0002"},"flag":2,"language":"JAVA","opaque":7}"#.to_vec(),
        br#"{"code":11,"extFields":{"queueId":3,"batch":false,"x":null},"language":1,"remark":"\ud83d\ude00"}"#.to_vec(),
    ]
}

/// The first inputs: a batch, and an empty body in zlib, LZ4 and zstd.
pub fn binary_seeds() -> Vec<Vec<u8>> {
    let bodies: [(i32, &[u8]); 4] = [
        (0, b"\0\0\0\x1a\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01a\0\x03k\x01v"),
        (0x300, b"\x78\x9c\x03\0\0\0\0\x01"),
        (0x100, b"\x04\x22\x4d\x18\x60\x40\x82\0\0\0\0"),
        (0x200, b"\x28\xb5\x2f\xfd\x20\0\x01\0\0"),
    ];
    let seed = |(opaque, body)| {
        let mut frame = Frame {
            codec: Codec::Binary,
            code: 320,
            opaque,
            body: Bytes::from_static(body),
            ..Frame::default()
        };
        frame.fields.push("b", &"t");
        encode(&frame).split_off(1)
    };
    bodies.map(seed).into()
}
