//! The bytes from an AMQP client, after the protocol's header.
//!
//! Reading them must not panic, nor allocate what they claim. A method or properties that were read can be written, and
//! what was written is read and written again without a change.

use bytes::{Bytes, BytesMut};
use mq_amqp_wire::{
    Frame, Method, Payload, Properties, Table, Value, write_content, write_heartbeat, write_method,
};

const FRAME_BYTES_MAX: u32 = 128 << 10;

/// Checks what holds for any bytes.
pub fn check(data: &[u8]) {
    let mut input = BytesMut::from(data);
    while let Ok(Some(frame)) = Frame::take(&mut input, FRAME_BYTES_MAX) {
        let Some(written) = write(frame) else { continue };
        let again = Frame::take(&mut written.clone(), u32::MAX).expect("what was written can be read");
        // Bytes are compared, because a table with a NaN in it does not equal itself.
        assert_eq!(again.and_then(write), Some(written));
    }
}

/// The first inputs: every method with fields of zeros, and a message with nested headers.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (class, number) in
        (10..=90).step_by(5).flat_map(|class| (10..=120).map(move |number| (class, number)))
    {
        let frame = |zeros: u8| {
            [&[1, 0, 1, 0, 0, 0, 4 + zeros, 0, class, 0, number][..], &vec![0; zeros.into()], &[0xce]]
                .concat()
        };
        let is_read = |bytes: &Vec<u8>| Frame::take(&mut bytes[..].into(), FRAME_BYTES_MAX).is_ok();
        seeds.extend((0..20).map(frame).find(is_read));
    }
    let inner =
        Table::from_iter([("bytes", Value::Bytes(Bytes::from_static(b"x"))), ("half", Value::F64(0.5))]);
    let headers =
        Table::from_iter([("all", Value::Array(vec![Value::Table(inner), Value::I32(1), "text".into()]))]);
    let properties =
        Properties { headers: Some(headers), expiration: Some("60000".into()), ..Properties::default() };
    let (exchange, routing_key) = ("logs".to_owned(), "a.b".to_owned());
    let mut message = BytesMut::new();
    write_method(
        &mut message,
        1,
        &Method::BasicPublish { exchange, routing_key, mandatory: true, immediate: false },
    );
    write_content(&mut message, 1, &properties, b"body", FRAME_BYTES_MAX);
    write_heartbeat(&mut message);
    seeds.push(message.to_vec());
    seeds
}

fn write(Frame { channel, payload }: Frame) -> Option<BytesMut> {
    let mut out = BytesMut::new();
    match payload {
        Payload::Method(method) => write_method(&mut out, channel, &method),
        Payload::Header { properties, .. } => {
            write_content(&mut out, channel, &Properties::read(properties).ok()?, &[], FRAME_BYTES_MAX);
        }
        Payload::Body(_) | Payload::Heartbeat => return None,
    }
    Some(out)
}
