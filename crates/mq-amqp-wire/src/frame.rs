//! Frames: a type, a channel, a length, the payload, and a byte that marks the end.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::field::{DecodeError, Reader};
use crate::method::Method;
use crate::properties::Properties;

/// What a client sends first, and what a server answers to anything else before it closes.
pub const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\x00\x00\x09\x01";
/// What a frame has besides its payload.
pub const FRAME_OVERHEAD_BYTES: usize = FRONT_BYTES + 1;
/// Everybody must take frames of this size.
pub const FRAME_BYTES_MIN: u32 = 4096;

const FRONT_BYTES: usize = 7;
const END: u8 = 0xce;
const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
const HEARTBEAT: u8 = 8;
/// The only class that has content.
const CLASS_BASIC: u16 = 60;

/// A frame that has been read.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// 0 is the connection itself.
    pub channel: u16,
    /// What the frame carries.
    pub payload: Payload,
}

/// What a frame carries. A message is a method, a header, and as many pieces of the body as it takes.
#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// A request, an answer or a notice.
    Method(Method),
    /// The beginning of a message's content.
    Header {
        /// The size of all pieces of the body together.
        body_bytes: u64,
        /// For [`Properties::read`].
        properties: Bytes,
    },
    /// A piece of the body.
    Body(Bytes),
    /// The sender is alive.
    Heartbeat,
}

impl Frame {
    /// Takes the first frame out of `input`, if all of it has arrived.
    ///
    /// As with RabbitMQ, the payload alone may have `limit_bytes`: some clients forget the overhead.
    pub fn take(input: &mut BytesMut, limit_bytes: u32) -> Result<Option<Frame>, DecodeError> {
        let Some(mut front) = input.get(..FRONT_BYTES) else { return Ok(None) };
        let (kind, channel, length) = (front.get_u8(), front.get_u16(), front.get_u32());
        if !matches!(kind, METHOD | HEADER | BODY | HEARTBEAT) {
            return Err(DecodeError::UnknownFrame(kind));
        }
        if length > limit_bytes {
            let size_bytes = u64::from(length) + FRAME_OVERHEAD_BYTES as u64;
            return Err(DecodeError::FrameTooLarge { size_bytes, limit_bytes });
        }
        match input.get(FRONT_BYTES + length as usize) {
            None => return Ok(None),
            Some(&END) => {}
            Some(&other) => return Err(DecodeError::FrameEnd(other)),
        }
        input.advance(FRONT_BYTES);
        let mut bytes = input.split_to(length as usize).freeze();
        input.advance(1);
        let payload = match kind {
            METHOD => Payload::Method(Method::read(bytes)?),
            HEADER => {
                let properties = bytes.split_off(bytes.len().min(12));
                let mut reader = Reader::new(bytes);
                let (class, _weight, body_bytes) = (reader.read()?, reader.read::<u16>()?, reader.read()?);
                if class != CLASS_BASIC {
                    return Err(DecodeError::UnknownContent(class));
                }
                Payload::Header { body_bytes, properties }
            }
            BODY => Payload::Body(bytes),
            _ => Payload::Heartbeat,
        };
        Ok(Some(Frame { channel, payload }))
    }
}

/// Appends a method's frame.
pub fn write_method(out: &mut BytesMut, channel: u16, method: &Method) {
    write_frame(out, METHOD, channel, |out| method.write(out));
}

/// Appends the frames that follow a method with content. `limit_bytes` is the agreed size of frames.
pub fn write_content(
    out: &mut BytesMut,
    channel: u16,
    properties: &Properties,
    body: &[u8],
    limit_bytes: u32,
) {
    write_frame(out, HEADER, channel, |out| {
        out.put_u16(CLASS_BASIC);
        out.put_u16(0);
        out.put_u64(body.len() as u64);
        properties.write(out);
    });
    for piece in body.chunks(limit_bytes.max(FRAME_BYTES_MIN) as usize - FRAME_OVERHEAD_BYTES) {
        write_frame(out, BODY, channel, |out| out.put_slice(piece));
    }
}

/// Appends a heartbeat.
pub fn write_heartbeat(out: &mut BytesMut) {
    write_frame(out, HEARTBEAT, 0, |_| {});
}

fn write_frame(out: &mut BytesMut, kind: u8, channel: u16, write: impl FnOnce(&mut BytesMut)) {
    let [high, low] = channel.to_be_bytes();
    out.put_slice(&[kind, high, low, 0, 0, 0, 0]);
    let start = out.len();
    write(out);
    let length = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    out.put_u8(END);
}
