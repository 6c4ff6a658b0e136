//! The bytes from a ZeroMQ socket, after its greeting.
//!
//! Reading them must not panic, nor allocate what they claim. The result does not depend on the pieces in which they
//! arrive, and what was read is written and read again without a change.

use bytes::BytesMut;
use mq_zmtp::frames::{BadFrame, Decoder, Traffic, property, put_command, put_message};

const MESSAGE_BYTES_MAX: usize = 1 << 10;

fn read(data: &[u8], piece_bytes: usize) -> (Vec<Traffic>, Option<BadFrame>) {
    let (mut decoder, mut input, mut all) = (Decoder::default(), BytesMut::new(), Vec::new());
    for piece in data.chunks(piece_bytes) {
        input.extend_from_slice(piece);
        while let Some(next) = decoder.decode(&mut input, MESSAGE_BYTES_MAX).transpose() {
            match next {
                Ok(traffic) => all.push(traffic),
                Err(bad) => return (all, Some(bad)),
            }
        }
        assert!(decoder.held_bytes() <= MESSAGE_BYTES_MAX);
    }
    (all, None)
}

/// Checks what holds for any bytes.
pub fn check(data: &[u8]) {
    let (whole, mut written) = (read(data, usize::MAX), BytesMut::new());
    assert_eq!(read(data, 3), whole);
    for traffic in &whole.0 {
        match traffic {
            Traffic::Message(frames) => put_message(&mut written, frames.iter().map(|frame| &frame[..])),
            Traffic::Command(name, data) => {
                assert!(property(data.clone(), "Socket-Type").is_none_or(|value| value.len() < data.len()));
                put_command(&mut written, name, data);
            }
        }
    }
    assert_eq!(read(&written, usize::MAX), (whole.0, None));
}

/// The first input: a handshake, and a message with a long frame.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut bytes = BytesMut::new();
    put_command(&mut bytes, b"READY", b"\x08Identity\0\0\0\0\x0bSocket-Type\0\0\0\x04PUSH");
    put_message(&mut bytes, [&b"key"[..], &[], &[7; 300]]);
    vec![bytes.to_vec()]
}
