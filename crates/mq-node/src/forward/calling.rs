//! The calling end of a connection: sends requests, and hands each response to whoever waits for it.
//!
//! A request that was never written to the socket is certainly refused. Once its first byte may have left, a missing
//! response means that its outcome is unknown.

use super::codec::{WireOutcome, decode_response, encode_call};
use super::leader::Leader;
use super::windows::{CALLS_MAX_COUNT, Windows};
use super::{Call, FRAMES_PER_WRITE_MAX_COUNT, Forwarding, Router};
use crate::peers::{Connection, FrameReader, FrameWriter, PeerError};
use crate::reads::fetch::POLL_WAIT;
use crate::refusals::{NO_LEADER, RETRY_SOON_MS};
use futures::stream::{FuturesUnordered, Stream, StreamExt};
use mq_auth::Session;
use mq_model::api::Error;
use mq_peer::{DecodeError, FRAME_BYTES_MAX, Frame, wire};
use mq_types::{BrokerId, Term};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// The way to one connection.
pub(super) struct Line {
    windows: Windows,
    calls: mpsc::Sender<(Frame<wire::Call>, Waiter)>,
    /// How long the answer to the last ping has taken.
    round_trip: Mutex<Duration>,
}

/// Who waits for the outcome of a call. Dropping it says that the outcome is unknown.
struct Waiter {
    reply_to: oneshot::Sender<WireOutcome>,
    /// Held until the response, even if nobody waits any more: the other broker still works on the call.
    _permit: OwnedSemaphorePermit,
}

/// Calls that are not written yet, and are refused when the connection ends.
struct Unsent(mpsc::Receiver<(Frame<wire::Call>, Waiter)>);

impl Drop for Unsent {
    fn drop(&mut self) {
        self.0.close();
        while let Ok((_, waiter)) = self.0.try_recv() {
            let _ = waiter.reply_to.send(Err(NO_LEADER));
        }
    }
}

/// Calls without a response, by their ids.
type Sent = Mutex<HashMap<u64, Waiter>>;

impl Forwarding {
    fn line(&self, broker: BrokerId) -> Option<Arc<Line>> {
        self.lines.lock().get(&broker).filter(|line| !line.calls.is_closed()).cloned()
    }

    /// Whether this broker can be called now.
    pub fn is_connected(&self, broker: BrokerId) -> bool {
        self.line(broker).is_some()
    }

    /// How long a message to this broker and its answer are on their way. A short wait for an answer must add that, or
    /// no answer of a distant broker would ever count.
    pub fn round_trip(&self, broker: BrokerId) -> Duration {
        self.line(broker).map_or(Duration::ZERO, |line| *line.round_trip.lock())
    }

    pub(crate) fn set_round_trip(&self, broker: BrokerId, round_trip: Duration) {
        if let Some(line) = self.line(broker) {
            *line.round_trip.lock() = round_trip;
        }
    }

    /// The other brokers that can be called now.
    pub fn connected(&self) -> Vec<BrokerId> {
        self.lines
            .lock()
            .iter()
            .filter(|(_, line)| !line.calls.is_closed())
            .map(|(broker, _)| *broker)
            .collect()
    }

    /// Waits for room, queues a request behind all earlier ones, and returns the future of its outcome.
    ///
    /// # Errors
    /// The request was not sent.
    pub async fn send<C: Call>(
        &self,
        Leader { broker, term }: Leader,
        session: &Session,
        request: C,
    ) -> Result<impl Future<Output = Result<C::Reply, Error>> + use<C>, Error> {
        let deadline = request
            .reply_deadline()
            .unwrap_or_else(|| Instant::now() + self.limits.request_timeout() + POLL_WAIT);
        let line = self.line(broker).ok_or(NO_LEADER)?;
        let permit = timeout_at(deadline, line.windows.acquire(request.window())).await.map_err(|_| {
            let problem = format!("too many calls are waiting for the leader, broker {broker}");
            Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS }
        })?;
        let (is_repeatable, (reply_to, outcome)) = (request.is_repeatable(), oneshot::channel());
        let call = encode_call(session, term, request);
        // The queue holds all that fits into the windows, so this fails only if the connection has ended.
        line.calls.try_send((call, Waiter { reply_to, _permit: permit })).map_err(|_| NO_LEADER)?;
        Ok(async move {
            let why = match timeout_at(deadline, outcome).await {
                Ok(Ok(outcome)) => match outcome.map(|(reply, attached)| C::decode_reply(reply, attached))? {
                    Some(reply) => return Ok(reply),
                    None => "the leader's reply could not be decoded",
                },
                Ok(Err(_)) => "the connection to the leader was lost after the request was sent",
                Err(_) => "the leader did not answer before the timeout",
            };
            Err(if is_repeatable { NO_LEADER } else { Error::OutcomeUnknown { why } })
        })
    }

    /// Sends a request that needs no leader to those of `brokers` that are connected. Yields the replies that come
    /// within `wait` and their round trip, and leaves out errors.
    pub fn ask<C: Call>(
        &self,
        brokers: Vec<BrokerId>,
        session: &Session,
        request: &C,
        wait: Duration,
    ) -> impl Stream<Item = (BrokerId, C::Reply)> + Send {
        let ask_one = |broker| async move {
            let to = Leader { broker, term: Term(0) };
            let answered = async { self.send(to, session, request.clone()).await?.await };
            let outcome = timeout(wait + self.round_trip(broker), answered).await.ok()?;
            Some((broker, outcome.ok()?))
        };
        let replies: FuturesUnordered<_> = brokers.into_iter().map(ask_one).collect();
        replies.filter_map(std::future::ready)
    }
}

/// Sends calls to `peer` until the connection fails.
pub(crate) async fn call(router: Arc<Router>, peer: BrokerId, connection: Connection) -> PeerError {
    run(&router.forwarding, peer, connection, router.local.replicas.stopping.child_token()).await
}

async fn run(
    forwarding: &Forwarding,
    peer: BrokerId,
    Connection { mut reader, mut writer }: Connection,
    either_stops: CancellationToken,
) -> PeerError {
    let unfinished = forwarding.unfinished.subscribe();
    let (calls, queue) = mpsc::channel(CALLS_MAX_COUNT);
    let (unsent, sent) = (Unsent(queue), Sent::default());
    let line = Arc::new(Line { windows: Windows::new(), calls, round_trip: Mutex::default() });
    forwarding.lines.lock().insert(peer, Arc::clone(&line));
    let sending = async {
        send_calls(&mut writer, unsent, &sent, &either_stops).await?;
        line.windows.changes_answered().await;
        writer.write(&Frame::new(wire::Call { finished: true, ..wire::Call::default() }).encode()).await?;
        drop(unfinished);
        std::future::pending().await
    };
    let Err(error) = tokio::select! {
        biased; // responses that have arrived count, even if the next write fails
        failed = receive_responses(&mut reader, &sent, &either_stops) => failed,
        failed = sending => failed,
    };
    error
}

async fn send_calls(
    writer: &mut FrameWriter,
    mut unsent: Unsent,
    sent: &Sent,
    either_stops: &CancellationToken,
) -> Result<(), PeerError> {
    let (mut id, mut calls) = (0, Vec::new());
    loop {
        tokio::select! {
            count = unsent.0.recv_many(&mut calls, FRAMES_PER_WRITE_MAX_COUNT) => if count == 0 {
                return Ok(());
            },
            // What is queued was accepted, and is still sent.
            () = either_stops.cancelled(), if !unsent.0.is_closed() => unsent.0.close(),
        }
        let mut parts = Vec::new();
        for (mut call, waiter) in calls.drain(..) {
            id += 1;
            call.head.id = id;
            sent.lock().insert(id, waiter);
            parts.extend(call.encode());
        }
        writer.write(&parts).await?;
    }
}

async fn receive_responses(
    reader: &mut FrameReader,
    sent: &Sent,
    either_stops: &CancellationToken,
) -> Result<Infallible, PeerError> {
    loop {
        let frame: Frame<wire::Response> = reader.read(FRAME_BYTES_MAX).await?;
        if frame.head.stopping {
            either_stops.cancel();
            continue;
        }
        let waiter =
            sent.lock().remove(&frame.head.id).ok_or(DecodeError::Invalid("the id of a response"))?;
        let outcome = decode_response(frame).ok_or(DecodeError::Invalid("the outcome of a call"))?;
        let _ = waiter.reply_to.send(outcome); // the client may have gone
    }
}

#[cfg(test)]
mod tests;
