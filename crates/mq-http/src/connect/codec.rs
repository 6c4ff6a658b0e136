//! Converts any message between protobuf's two encodings, and passes it to the services as bytes.

use crate::body::checked_json;
use crate::refusal::Refusal;
use bytes::{Buf, BufMut, Bytes};
use mq_broker::api::Error;
use mq_broker::offload;
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// How a client writes messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Json,
    Proto,
}

impl Encoding {
    /// A request as the services read it. JSON with an unknown field is refused, and an empty body is an empty message.
    pub(super) async fn decode(self, descriptor: MessageDescriptor, body: Bytes) -> Result<Bytes, Refusal> {
        if self == Encoding::Proto || body.is_empty() {
            return Ok(body);
        }
        offload::convert(body.len(), move || from_json(descriptor, &body)).await
    }

    /// A response as the client reads it. JSON has the fields with default values too, or offset 0 would be missing.
    pub(super) async fn encode(
        self,
        descriptor: MessageDescriptor,
        message: Bytes,
    ) -> Result<Vec<u8>, Refusal> {
        if self == Encoding::Proto {
            return Ok(message.into());
        }
        offload::convert(message.len(), move || to_json(descriptor, message)).await
    }
}

fn from_json(descriptor: MessageDescriptor, body: &[u8]) -> Result<Bytes, Refusal> {
    let name = descriptor.name().to_owned();
    let mut json = serde_json::Deserializer::from_slice(checked_json(body)?);
    let message = DynamicMessage::deserialize(descriptor, &mut json)
        .and_then(|message| json.end().map(|()| message))
        .map_err(|error| Refusal::invalid("body", format!("this is not a valid {name}: {error}")))?;
    Ok(message.encode_to_vec().into())
}

fn to_json(descriptor: MessageDescriptor, message: Bytes) -> Result<Vec<u8>, Refusal> {
    let mut json = Vec::new();
    let options = SerializeOptions::new().skip_default_fields(false);
    let decoded = DynamicMessage::decode(descriptor, message).ok();
    let written = decoded
        .and_then(|it| it.serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options).ok());
    written.ok_or(Error::Internal { what: "the response cannot be written as JSON" })?;
    json.push(b'\n');
    Ok(json)
}

/// The codec for messages that are encoded already.
#[derive(Clone)]
pub(super) struct Encoded;

impl Codec for Encoded {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
