//! Encodes produce requests without copying their records: the fields before the records are encoded into a small
//! buffer, and the records are sent from the memory in which the batch was built.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{BufMut, Bytes, BytesMut};
use http_body::{Body, Frame};
use mq_proto::v1::ProduceRequest;
use mq_types::{Batch, batch::PREFIX_BYTES};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint, encoded_len_varint, int64, key_len},
};
use tokio::sync::{mpsc, oneshot};

/// The field number of `ProduceStreamRequest.correlation_id`.
const CORRELATION_ID: u32 = 1;
/// The field number of `ProduceStreamRequest.request`.
const REQUEST: u32 = 2;
/// The field number of `ProduceRequest.kafka_batch`.
const KAFKA_BATCH: u32 = 5;
/// gRPC's flag and length in front of each message, in bytes.
const PREFACE_BYTES: usize = 5;

/// An encoded `ProduceStreamRequest`, in two parts: `beginning` ends with the first fields of the batch, and `rest` is
/// the rest of the batch.
#[derive(Debug)]
pub(super) struct EncodedRequest {
    beginning: Bytes,
    rest: Bytes,
}

impl EncodedRequest {
    /// Encodes `request`, whose `kafka_batch` must be empty, with `batch`.
    pub(super) fn new(correlation_id: i64, request: &ProduceRequest, batch: &Batch) -> EncodedRequest {
        assert!(request.kafka_batch.is_empty(), "the batch is a parameter of its own");
        let batch_bytes = batch.len_bytes();
        let field_bytes = |tag, bytes: usize| key_len(tag) + encoded_len_varint(bytes as u64) + bytes;
        let request_bytes = request.encoded_len() + field_bytes(KAFKA_BATCH, batch_bytes);
        let message_bytes =
            int64::encoded_len(CORRELATION_ID, &correlation_id) + field_bytes(REQUEST, request_bytes);
        let beginning_bytes = PREFACE_BYTES + message_bytes - batch.rest().len();

        let mut beginning = BytesMut::with_capacity(beginning_bytes);
        beginning.put_u8(0); // not compressed
        beginning.put_u32(u32::try_from(message_bytes).expect("a batch has less than 2 GiB"));
        int64::encode(CORRELATION_ID, &correlation_id, &mut beginning);
        encode_key(REQUEST, WireType::LengthDelimited, &mut beginning);
        encode_varint(request_bytes as u64, &mut beginning);
        request.encode(&mut beginning).expect("the buffer grows");
        encode_key(KAFKA_BATCH, WireType::LengthDelimited, &mut beginning);
        encode_varint(batch_bytes as u64, &mut beginning);
        let prefix: &[u8; PREFIX_BYTES] = batch.prefix();
        beginning.put_slice(prefix);
        assert_eq!(beginning.len(), beginning_bytes, "the request's length was calculated right");
        EncodedRequest { beginning: beginning.freeze(), rest: batch.rest().clone() }
    }
}

/// The body of a `ProduceStream` call. Once the broker has accepted the call, it sends the requests from a queue. It
/// ends as soon as the queue's sender is dropped: a request that was given up must not arrive after later ones.
#[derive(Debug)]
pub(super) struct RequestBody {
    queue: mpsc::Receiver<EncodedRequest>,
    /// `None` once the call is accepted.
    accepted: Option<oneshot::Receiver<()>>,
    /// The second part of the request whose beginning was sent last.
    rest: Option<Bytes>,
}

impl RequestBody {
    pub(super) fn new(queue: mpsc::Receiver<EncodedRequest>, accepted: oneshot::Receiver<()>) -> RequestBody {
        RequestBody { queue, accepted: Some(accepted), rest: None }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if let Some(rest) = self.rest.take() {
            return Poll::Ready(Some(Ok(Frame::data(rest))));
        }
        if let Some(accepted) = &mut self.accepted {
            if ready!(Pin::new(accepted).poll(context)).is_err() {
                self.queue.close();
            }
            self.accepted = None;
        }
        if self.queue.is_closed() {
            return Poll::Ready(None);
        }
        self.queue.poll_recv(context).map(|next| {
            let EncodedRequest { beginning, rest } = next?;
            self.rest = Some(rest);
            Some(Ok(Frame::data(beginning)))
        })
    }
}
