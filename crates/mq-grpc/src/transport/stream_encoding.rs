//! Encodes the responses of a stream into buffers that are freed once they are sent.
//!
//! tonic keeps one buffer for the life of a stream, as large as its largest response. That memory outlives the response's permit,
//! so every idle consumer would hold a megabyte outside the pool. The generated servers accept no other body, so ours passes
//! them in an extension: [`encode`] puts it there, and [`attach`] takes it out.

use crate::status::status;
use bytes::{BufMut, Bytes, BytesMut};
use futures::stream::{self, BoxStream, StreamExt};
use http::HeaderMap;
use http_body::Frame;
use mq_broker::api::Error;
use parking_lot::Mutex;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;

/// Flag and length in front of each message, in bytes.
pub(super) const PREFIX_BYTES: usize = 5;
/// Responses that are ready together share a buffer until it has this size.
const PIECE_BYTES: usize = 32 << 10;

type Messages<M> = BoxStream<'static, Result<M, Status>>;

#[derive(Clone)]
struct Detached(Arc<Mutex<Body>>);

/// Moves the messages of a response into a body for [`attach`].
pub(crate) fn encode<M: Message + 'static>(
    mut response: tonic::Response<Messages<M>>,
) -> tonic::Response<Messages<M>> {
    let unattached = async { Err(status(&Error::Internal { what: "a stream has no body" })) };
    let messages = std::mem::replace(response.get_mut(), stream::once(unattached).boxed());
    let body = Body::new(Encoded { messages, state: State::Open });
    response.extensions_mut().insert(Detached(Arc::new(Mutex::new(body))));
    response
}

/// Gives the response of a stream its body. Other responses are unchanged.
pub(crate) fn attach(mut response: http::Response<Body>) -> http::Response<Body> {
    if let Some(Detached(body)) = response.extensions_mut().remove() {
        *response.body_mut() = std::mem::take(&mut *body.lock());
    }
    response
}

struct Encoded<M> {
    messages: Messages<M>,
    state: State,
}

enum State {
    Open,
    /// The messages have ended with this status, which is not sent yet.
    Closing(Status),
    Closed,
}

impl<M: Message> http_body::Body for Encoded<M> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut piece = BytesMut::new();
        while matches!(self.state, State::Open) && piece.len() < PIECE_BYTES {
            match self.messages.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(message))) => append(&mut piece, &message),
                Poll::Ready(Some(Err(status))) => self.state = State::Closing(status),
                Poll::Ready(None) => self.state = State::Closing(Status::ok("")),
                Poll::Pending => break,
            }
        }
        if !piece.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(piece.freeze()))));
        }

        match &self.state {
            State::Open => Poll::Pending,
            State::Closing(status) => {
                let mut trailers = HeaderMap::new();
                let added = status.add_header(&mut trailers);
                self.state = State::Closed;
                Poll::Ready(Some(added.map(|()| Frame::trailers(trailers))))
            }
            State::Closed => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.state, State::Closed)
    }
}

fn append(piece: &mut BytesMut, message: &impl Message) {
    let size_bytes = message.encoded_len();
    piece.reserve(PREFIX_BYTES + size_bytes);
    piece.put_u8(0); // not compressed
    piece.put_u32(u32::try_from(size_bytes).expect("even a record has less than 2 GiB"));
    message.encode_raw(piece);
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;

    #[tokio::test]
    async fn a_stream_keeps_no_sent_buffer_and_ends_with_its_first_error() {
        let items =
            [Ok(vec![7_u8; PIECE_BYTES]), Ok(vec![8]), Ok(vec![]), Err(Status::aborted("")), Ok(vec![9])];
        let mut body = Encoded { messages: stream::iter(items).boxed(), state: State::Open };
        let mut next = async || body.frame().await.map(Result::unwrap);

        assert!(next().await.unwrap().into_data().unwrap().is_unique());
        assert_eq!(next().await.unwrap().into_data().unwrap()[..], [0, 0, 0, 0, 3, 10, 1, 8, 0, 0, 0, 0, 0]);
        assert_eq!(next().await.unwrap().into_trailers().unwrap()["grpc-status"], "10");
        assert!(next().await.is_none());
    }
}
