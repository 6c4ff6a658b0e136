//! The serving end of a connection: carries out the requests of another broker.
//!
//! A stopping broker says so, and keeps the connection open until the caller says that it has all responses. Simply
//! closing it would leave the outcome of calls on the way unknown, and could destroy the last responses.

use super::codec::{decode_call, encode_response};
use super::windows::{CALLS_MAX_COUNT, Windows};
use super::{Call, FRAMES_PER_WRITE_MAX_COUNT, Outcome, Reply, Request, Router, lock};
use crate::append::Append;
use crate::partition::WhenFull;
use crate::peers::{Connection, FrameReader, FrameWriter, PeerError};
use mq_auth::Session;
use mq_peer::{FRAME_BYTES_MAX, Frame, wire};
use mq_types::{BrokerId, Term};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::JoinSet;

/// A response that waits for the socket, and the room that its call and its reply have taken.
type Unwritten = (Frame<wire::Response>, [Option<OwnedSemaphorePermit>; 2]);

/// What is needed to respond to one call.
struct Responder {
    id: u64,
    session: Session,
    permit: OwnedSemaphorePermit,
    windows: Arc<Windows>,
    is_repeatable: bool,
    responses: mpsc::Sender<Unwritten>,
}

impl Responder {
    /// Responds from a task that ends with `tasks`.
    fn spawn(self, tasks: &mut JoinSet<()>, outcome: impl Future<Output = Outcome> + Send + 'static) {
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            let mut permits = [Some(self.permit), None];
            let outcome = outcome.await.and_then(|reply| {
                permits[1] = self.windows.admit_reply(&reply, self.is_repeatable)?;
                Ok(reply)
            });
            // Errors are counted only by the broker that tells the client.
            let outcome = outcome.inspect_err(|error| {
                tracing::debug!(client = %self.session, error = error.to_string(), "a forwarded call failed");
            });
            let _ = self.responses.send((encode_response(self.id, outcome), permits)).await;
        });
    }
}

/// Answers the calls of `peer` until the connection fails.
pub(crate) async fn serve(router: Arc<Router>, peer: BrokerId, connection: Connection) -> PeerError {
    let Connection { mut reader, mut writer } = connection;
    let served = Arc::clone(lock(&router.forwarding.served).entry(peer).or_default());
    let _served = served.lock().await;
    let (responses, unwritten) = mpsc::channel(FRAMES_PER_WRITE_MAX_COUNT);
    let (pipeline, batches) = mpsc::channel(CALLS_MAX_COUNT);
    let Err(error) = tokio::select! {
        failed = receive_calls(&router, &mut reader, &pipeline, &responses) => failed,
        failed = append_pipelined(&router, batches) => failed,
        failed = send_responses(&router, &mut writer, unwritten) => failed,
    };
    error
}

async fn receive_calls(
    router: &Arc<Router>,
    reader: &mut FrameReader,
    pipeline: &mpsc::Sender<(Append, Term, Responder)>,
    responses: &mpsc::Sender<Unwritten>,
) -> Result<Infallible, PeerError> {
    let unfinished = router.forwarding.unfinished.subscribe();
    let (windows, mut tasks) = (Arc::new(Windows::new()), JoinSet::new());
    loop {
        let frame: Frame<wire::Call> = reader.read(FRAME_BYTES_MAX).await?;
        if frame.head.finished {
            drop(unfinished);
            return Err(reader.closed().await);
        }
        let id = frame.head.id;
        let Call { session, term, request } =
            match decode_call(frame, &router.local.replicas.images.current()) {
                Ok(call) => call,
                Err(error) => {
                    responses
                        .send((encode_response(id, Err(error)), [None, None]))
                        .await
                        .map_err(|_| PeerError::Closed)?;
                    continue;
                }
            };
        // Only a caller that ignores its own windows has to wait here.
        let permit = windows.acquire(&request).await;
        let (windows, is_repeatable) = (Arc::clone(&windows), request.is_repeatable());
        let responder =
            Responder { id, session, permit, windows, is_repeatable, responses: responses.clone() };
        match request {
            Request::Produce(append) if append.when_full == WhenFull::Wait => {
                pipeline.send((append, term, responder)).await.map_err(|_| PeerError::Closed)?;
            }
            // Not in a task of its own, where it could overtake the reply before it.
            request @ Request::DirectReply(_) => {
                let outcome = Box::pin(router.local.execute(request, term)).await;
                responder.spawn(&mut tasks, std::future::ready(outcome));
            }
            request => {
                let router = Arc::clone(router);
                responder.spawn(&mut tasks, async move { router.local.execute(request, term).await });
            }
        }
    }
}

/// Hands batches to their shards in the order of their calls. While one waits for room, other calls are still read.
async fn append_pipelined(
    router: &Router,
    mut batches: mpsc::Receiver<(Append, Term, Responder)>,
) -> Result<Infallible, PeerError> {
    let mut tasks = JoinSet::new();
    loop {
        let (append, term, responder) = batches.recv().await.ok_or(PeerError::Closed)?;
        let submitted = router.local.appends.append(append, term).await;
        responder.spawn(&mut tasks, async move { submitted?.await.map(Reply::Produced) });
    }
}

async fn send_responses(
    router: &Router,
    writer: &mut FrameWriter,
    mut unwritten: mpsc::Receiver<Unwritten>,
) -> Result<Infallible, PeerError> {
    let (mut responses, mut has_said_stopping) = (Vec::new(), false);
    loop {
        tokio::select! {
            _ = unwritten.recv_many(&mut responses, FRAMES_PER_WRITE_MAX_COUNT) => {}
            () = router.local.replicas.stopping.cancelled(), if !has_said_stopping => {
                has_said_stopping = true;
                responses.push((Frame::new(wire::Response { stopping: true, ..wire::Response::default() }), [None, None]));
            }
        }
        let parts: Vec<_> = responses.iter().flat_map(|(frame, _)| frame.encode()).collect();
        writer.write(&parts).await?;
        responses.clear();
    }
}
