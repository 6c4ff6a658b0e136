//! The serving end of a connection: carries out the requests of another broker.
//!
//! A stopping broker says so, and keeps the connection open until the caller says that it has all responses. Simply
//! closing it would leave the outcome of calls on the way unknown, and could destroy the last responses.

use super::call::{Attached, Codec, Receiver, WireReply, WireRequest};
use super::calls::dispatch;
use super::codec::{decode_call, encode_response, unknown_call};
use super::windows::{CALLS_MAX_COUNT, Windows};
use super::{Call, FRAMES_PER_WRITE_MAX_COUNT, Router};
use crate::local::Local;
use crate::peers::{Connection, FrameReader, FrameWriter, PeerError};
use crate::replicas::append::Append;
use futures::future::BoxFuture;
use mq_auth::Session;
use mq_model::api::Error;
use mq_peer::{FRAME_BYTES_MAX, Frame, wire};
use mq_types::{BrokerId, Term};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::JoinSet;

/// A response that waits for the socket, and the room that its call and its reply have taken.
type Unwritten = (Frame<wire::Response>, [Option<OwnedSemaphorePermit>; 2]);

/// A call, and the connection that it has come on.
struct Received {
    id: u64,
    session: Session,
    windows: Arc<Windows>,
    responses: mpsc::Sender<Unwritten>,
}

impl Received {
    /// Takes the request's room. Only a caller that ignores its own windows has to wait here.
    async fn admit(self, request: &impl Call) -> Responder {
        let permit = self.windows.acquire(request.window()).await;
        Responder { call: self, permit, is_repeatable: request.is_repeatable() }
    }
}

/// A reply in its wire form, and the room that it has taken.
struct EncodedReply {
    reply: WireReply,
    attached: Attached,
    permit: Option<OwnedSemaphorePermit>,
}

/// What is needed to respond to one call.
struct Responder {
    call: Received,
    permit: OwnedSemaphorePermit,
    is_repeatable: bool,
}

impl Responder {
    /// Responds from a task that ends with `tasks`.
    fn spawn<C: Call>(
        self,
        tasks: &mut JoinSet<()>,
        outcome: impl Future<Output = Result<C::Reply, Error>> + Send + 'static,
    ) {
        let windows = Arc::clone(&self.call.windows);
        let is_repeatable = self.is_repeatable;
        let encoded = async move {
            let reply = outcome.await?;
            let admitted = C::reply_bytes(&reply).map(|bytes| windows.admit_reply(bytes, is_repeatable));
            let permit = admitted.transpose()?;
            let mut attached = Attached::default();
            let reply = C::encode_reply(reply, &mut attached);
            Ok(EncodedReply { reply, attached, permit })
        };
        self.spawn_boxed(tasks, Box::pin(encoded));
    }

    /// Not generic, so that tokio's code for a task is compiled once and not for each kind of call.
    fn spawn_boxed(self, tasks: &mut JoinSet<()>, outcome: BoxFuture<'static, Result<EncodedReply, Error>>) {
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            let Received { id, session, responses, .. } = self.call;
            let mut permits = [Some(self.permit), None];
            let outcome = outcome.await.map(|EncodedReply { reply, attached, permit }| {
                permits[1] = permit;
                (reply, attached)
            });
            // Errors are counted only by the broker that tells the client.
            let outcome = outcome.inspect_err(|error| {
                tracing::debug!(client = %session, error = error.to_string(), "a forwarded call failed");
            });
            let _ = responses.send((encode_response(id, outcome), permits)).await;
        });
    }
}

/// Answers the calls of `peer` until the connection fails.
pub(crate) async fn serve(router: Arc<Router>, peer: BrokerId, connection: Connection) -> PeerError {
    let Connection { mut reader, mut writer } = connection;
    let served = Arc::clone(router.forwarding.served.lock().entry(peer).or_default());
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
    router: &Router,
    reader: &mut FrameReader,
    pipeline: &mpsc::Sender<(Append, Term, Responder)>,
    responses: &mpsc::Sender<Unwritten>,
) -> Result<Infallible, PeerError> {
    let (local, unfinished) = (&router.local, router.forwarding.unfinished.subscribe());
    let (windows, mut tasks) = (Arc::new(Windows::new()), JoinSet::new());
    loop {
        let frame: Frame<wire::Call> = reader.read(FRAME_BYTES_MAX).await?;
        if frame.head.finished {
            drop(unfinished);
            return Err(reader.closed().await);
        }
        let Frame { head, batches } = frame;
        let (id, term) = (head.id, Term(head.term));
        let started = async {
            let (session, partition, request) = decode_call(head, &local.replicas.images.current())?;
            let call = Received { id, session, windows: Arc::clone(&windows), responses: responses.clone() };
            let attached = Attached { partition, batches };
            match request {
                WireRequest::Produce(message) if message.pipelined => {
                    let append = Append::from_wire(message, attached).ok_or_else(unknown_call)?;
                    let responder = call.admit(&append).await;
                    let _ = pipeline.send((append, term, responder)).await; // it ends only with the connection
                    Ok(())
                }
                request => {
                    let starter = Starter { call, term, local, tasks: &mut tasks };
                    dispatch(request, attached, starter).await.ok_or_else(unknown_call)
                }
            }
        };
        if let Err(error) = started.await {
            let refusal = (encode_response(id, Err(error)), [None, None]);
            responses.send(refusal).await.map_err(|_| PeerError::Closed)?;
        }
    }
}

/// Begins to carry out a request that is not pipelined.
struct Starter<'a> {
    call: Received,
    term: Term,
    local: &'a Arc<Local>,
    tasks: &'a mut JoinSet<()>,
}

impl Receiver for Starter<'_> {
    async fn start<C: Call>(self, request: C) {
        let Starter { call, term, local, tasks } = self;
        let (responder, local) = (call.admit(&request).await, Arc::clone(local));
        if C::IS_SERVED_IN_ORDER {
            responder.spawn::<C>(tasks, std::future::ready(request.serve(&local, term).await));
        } else {
            responder.spawn::<C>(tasks, async move { request.serve(&local, term).await });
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
        let submitted = router.local.replicas.append_here(append, term).await;
        responder.spawn::<Append>(&mut tasks, async move { submitted?.await });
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
