//! Frees the buffers of a stream that waits for its next message.
//!
//! tonic's decoder keeps its buffers for the life of a stream, as large as its largest message. That memory outlives the
//! message's permit, so every idle producer would hold a batch outside the pool. A decoder that waits between two messages has
//! no other state, and is replaced by a new one on the same body.

use super::stream_encoding::PREFIX_BYTES;
use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt};
use http_body::Frame;
use mq_proto::codec::BoundedCodec;
use parking_lot::Mutex;
use prost::{Message, Name};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::body::Body;
use tonic::codec::{Codec, CompressionEncoding, Decoder};
use tonic::{Status, Streaming};

/// A decoder is kept until it has read this much, so that small messages do not each pay for a new one.
const RENEWAL_BYTES: usize = 16 << 10;

/// The body of a request or response, which one decoder after another reads.
#[derive(Clone)]
pub(crate) struct SharedBody {
    reading: Arc<Mutex<Reading>>,
    encoding: Option<CompressionEncoding>,
    message_bytes_max: usize,
}

struct Reading {
    body: Body,
    progress: Progress,
}

/// The input that the present decoder has read.
#[derive(Default)]
struct Progress {
    read_bytes: usize,
    /// Even a few compressed bytes can fill a large buffer.
    has_compressed: bool,
    /// The part of the next message's prefix that was read.
    prefix: Vec<u8>,
    /// The bytes of the present message that are still to come.
    left_bytes: usize,
}

impl SharedBody {
    fn new(body: Body, encoding: Option<CompressionEncoding>, message_bytes_max: usize) -> SharedBody {
        let reading = Arc::new(Mutex::new(Reading { body, progress: Progress::default() }));
        SharedBody { reading, encoding, message_bytes_max }
    }
}

/// Puts a [`SharedBody`] into the request's extensions.
pub(crate) fn share_request(request: http::Request<Body>, message_bytes_max: usize) -> http::Request<Body> {
    let (mut parts, body) = request.into_parts();
    // The generated server refuses other encodings.
    let is_gzip = parts.headers.get("grpc-encoding").is_some_and(|name| name == "gzip");
    let shared = SharedBody::new(body, is_gzip.then_some(CompressionEncoding::Gzip), message_bytes_max);
    parts.extensions.insert(shared.clone());
    http::Request::from_parts(parts, Body::new(shared))
}

/// Puts a [`SharedBody`] into the extensions of a response for the gateway.
pub(crate) fn share_response(response: http::Response<Body>) -> http::Response<Body> {
    let (mut parts, body) = response.into_parts();
    let shared = SharedBody::new(body, None, usize::MAX);
    parts.extensions.insert(shared.clone());
    http::Response::from_parts(parts, Body::new(shared))
}

/// The requests of a stream. `body` is the one that `first` reads; `None`: the call comes from the gateway, and is short.
pub(crate) fn decode_requests<M: Message + Name + Default + 'static>(
    first: Streaming<M>,
    body: Option<SharedBody>,
) -> impl Stream<Item = Result<M, Status>> {
    renewing(first, body, |body| {
        let codec = BoundedCodec::<M, M>::default().decoder();
        Streaming::new_request(codec, body.clone(), body.encoding, Some(body.message_bytes_max))
    })
}

/// The messages of a response from [`Services`](crate::Services), without the buffers that tonic would keep between them.
pub fn decode_responses<D: Decoder<Error = Status> + Clone + Send + 'static>(
    response: tonic::Response<Streaming<D::Item>>,
    codec: D,
) -> impl Stream<Item = Result<D::Item, Status>> {
    let (_, first, mut extensions) = response.into_parts();
    renewing(first, extensions.remove(), move |body| {
        let bytes_max = Some(body.message_bytes_max);
        Streaming::new_response(codec.clone(), body.clone(), http::StatusCode::OK, body.encoding, bytes_max)
    })
}

fn renewing<M>(
    mut decoder: Streaming<M>,
    body: Option<SharedBody>,
    new_decoder: impl Fn(&SharedBody) -> Streaming<M>,
) -> impl Stream<Item = Result<M, Status>> {
    stream::poll_fn(move |context| {
        let polled = decoder.poll_next_unpin(context);
        // A decoder waits only after it has returned all complete messages.
        if polled.is_pending()
            && let Some(body) = &body
            && body.reading.lock().progress.reset_if_due()
        {
            decoder = new_decoder(body);
        }
        polled
    })
}

impl Progress {
    fn advance(&mut self, mut data: &[u8]) {
        self.read_bytes = self.read_bytes.saturating_add(data.len());
        while !data.is_empty() {
            let (of_message, rest) = data.split_at(self.left_bytes.min(data.len()));
            self.left_bytes -= of_message.len();

            let (of_prefix, rest) = rest.split_at((PREFIX_BYTES - self.prefix.len()).min(rest.len()));
            self.prefix.extend_from_slice(of_prefix);
            if let [flag, a, b, c, d] = self.prefix[..] {
                self.has_compressed |= flag != 0;
                self.left_bytes = u32::from_be_bytes([a, b, c, d]) as usize;
                self.prefix.clear();
            }
            data = rest;
        }
    }

    /// Begins anew if the decoder may have large buffers, and no part of a message in them.
    fn reset_if_due(&mut self) -> bool {
        let is_between_messages = self.left_bytes == 0 && self.prefix.is_empty();
        let is_due = is_between_messages && (self.has_compressed || self.read_bytes >= RENEWAL_BYTES);
        if is_due {
            *self = Progress::default();
        }
        is_due
    }
}

impl http_body::Body for SharedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut reading = self.reading.lock();
        let frame = ready!(Pin::new(&mut reading.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            reading.progress.advance(data);
        }
        Poll::Ready(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use futures::channel::mpsc;
    use http_body_util::StreamBody;

    #[test]
    fn a_waiting_stream_keeps_no_buffer_and_loses_no_request_however_its_data_is_cut() {
        let sent =
            [RENEWAL_BYTES, 0, 1, RENEWAL_BYTES, 3, 2 * RENEWAL_BYTES].map(|size| Bytes::from(vec![7; size]));
        let mut wire = Vec::new();
        for message in sent.iter().map(Message::encode_to_vec) {
            wire.extend([&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat());
        }

        for piece_bytes in (RENEWAL_BYTES..RENEWAL_BYTES + 32).chain([3, wire.len()]) {
            let (mut pieces, arriving) = mpsc::channel::<Result<Frame<Bytes>, Status>>(1);
            let request = http::Request::new(Body::new(StreamBody::new(arriving)));
            let (mut parts, body) = share_request(request, usize::MAX).into_parts();
            let decoder =
                Streaming::new_request(BoundedCodec::<(), Bytes>::default().decoder(), body, None, None);
            let mut requests = decode_requests(decoder, parts.extensions.remove());

            let mut received = Vec::new();
            for piece in wire.chunks(piece_bytes) {
                pieces.try_send(Ok(Frame::data(Bytes::copy_from_slice(piece)))).unwrap();
                while let Some(request) = requests.next().now_or_never() {
                    received.push(request.unwrap().unwrap());
                }
            }
            assert!(received == sent, "pieces of {piece_bytes} bytes");
            let last = received.pop().unwrap();
            drop(received);
            assert!(last.is_unique(), "pieces of {piece_bytes} bytes");
        }
    }
}
