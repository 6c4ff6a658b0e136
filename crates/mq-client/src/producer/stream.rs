//! A producer's stream to one broker. It has a connection of its own, so that bulk does not delay other calls.
//!
//! Requests can be queued at once, but none is sent before the broker has accepted the stream. So if the stream cannot
//! be opened, all its batches can go to another broker.

use std::task::{Context, Poll, ready};

use futures::{FutureExt, StreamExt, future::BoxFuture};
use mq_proto::v1::{ErrorReason, ProduceStreamResponse};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tonic::{Status, Streaming};

use super::request::{EncodedRequest, RequestBody};
use crate::{
    connection::Connection,
    error::{Attempt, ClientError},
};

/// The most requests in flight.
pub(super) const IN_FLIGHT_REQUESTS_MAX: usize = 4_096;

/// A stream of produce requests. Dropping it discards the requests that are still queued.
pub(super) struct Stream {
    pub(super) broker: Connection,
    pub(super) requests: mpsc::Sender<EncodedRequest>,
    /// When the last response came, or the stream was begun.
    pub(super) heard_at: Instant,
    state: State,
}

enum State {
    Opening(BoxFuture<'static, Result<Streaming<ProduceStreamResponse>, ClientError>>),
    Open(Box<Streaming<ProduceStreamResponse>>),
}

impl Stream {
    pub(super) fn open(broker: Connection, now: Instant) -> Stream {
        let (requests, queue) = mpsc::channel(IN_FLIGHT_REQUESTS_MAX);
        let state = State::Opening(Box::pin(open(broker.clone(), queue)));
        Stream { broker, requests, heard_at: now, state }
    }

    /// The next response. After an error, the stream must be closed.
    pub(super) fn poll_response(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<ProduceStreamResponse, ClientError>> {
        loop {
            match &mut self.state {
                State::Opening(opened) => {
                    self.state = State::Open(Box::new(ready!(opened.poll_unpin(context))?));
                }
                State::Open(responses) => {
                    let next = ready!(responses.poll_next_unpin(context));
                    let next =
                        next.unwrap_or_else(|| Err(Status::unavailable("the broker ended the stream")));
                    return Poll::Ready(next.map_err(|status| self.broker.error(&status)));
                }
            }
        }
    }

    /// Closes the stream because of `error`. Returns the outcome of the batches that have no response.
    pub(super) fn close(self, error: ClientError) -> ClientError {
        use ErrorReason::{NoLeader, SessionExpired, Unauthenticated};
        let unreachable = |endpoint, cause| Attempt { endpoint, cause }.into();
        match (self.state, error) {
            (State::Opening(_), ClientError::Transport { endpoint, message, .. }) => {
                unreachable(endpoint, message)
            }
            (State::Opening(_), ClientError::TimedOut { endpoint, .. }) => {
                unreachable(endpoint, "timed out".to_owned())
            }
            (State::Opening(_), error) => error,
            // A broker that stops ends its streams with NO_LEADER, after it has answered all that it has carried out. So
            // it does with the other two when the login is no longer valid.
            (State::Open(_), error)
                if matches!(error.reason(), NoLeader | SessionExpired | Unauthenticated) =>
            {
                error
            }
            (State::Open(_), mut error) => {
                if let ClientError::Refused(failure) = &mut error {
                    failure.reason = ErrorReason::OutcomeUnknown;
                    failure.retriable = false;
                }
                assert!(
                    error.outcome_unknown(),
                    "a stream that was up leaves an unknown outcome, not: {error}"
                );
                error
            }
        }
    }
}

async fn open(
    broker: Connection,
    queue: mpsc::Receiver<EncodedRequest>,
) -> Result<Streaming<ProduceStreamResponse>, ClientError> {
    let connection = broker.connect_again().await?;
    let (accept, accepted) = oneshot::channel();
    // The generated client makes the call with an empty stream of requests, and `RequestBody` replaces it.
    let mut producer = connection.producer_sending(tonic::body::Body::new(RequestBody::new(queue, accepted)));
    let opened =
        producer.produce_stream(tokio_stream::empty()).await.map_err(|status| broker.error(&status))?;
    // If the body is gone, the stream has broken, and its first response is the error.
    let _ = accept.send(());
    Ok(opened.into_inner())
}
