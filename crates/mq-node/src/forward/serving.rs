//! The serving end of a connection: carries out the requests of another broker.
//!
//! A stopping broker says so, and keeps the connection open until the caller says that it has all responses. Simply
//! closing it would leave the outcome of calls on the way unknown, and could destroy the last responses.

use super::call::WireRequest;
use super::calls::{
    AwaitRevision, ChangeMetadata, DeleteRecords, Fetch, FindLeader, FindOffset, GetBounds, Group, Mark,
    MeasureDisk, Queue, ReadCopy, Tails, TransferLeader,
};
use super::codec::{decode_call, encode_response, unknown_call};
use super::windows::{CALLS_MAX_COUNT, Windows};
use super::{Call, FRAMES_PER_WRITE_MAX_COUNT, Router};
use crate::append::Append;
use crate::local::ReportRequest;
use crate::partition::ResolvedPartition;
use crate::peers::{Connection, FrameReader, FrameWriter, PeerError};
use mq_auth::Session;
use mq_engine::api::Error;
use mq_peer::wire::call::{Connections, DirectReply};
use mq_peer::{FRAME_BYTES_MAX, Frame, wire};
use mq_types::{Batch, BrokerId, Term};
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
    fn spawn<C: Call>(
        self,
        tasks: &mut JoinSet<()>,
        outcome: impl Future<Output = Result<C::Reply, Error>> + Send + 'static,
    ) {
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            let mut permits = [Some(self.permit), None];
            let outcome = outcome.await.and_then(|reply| {
                if let Some(bytes) = C::reply_bytes(&reply) {
                    permits[1] = Some(self.windows.admit_reply(bytes, self.is_repeatable)?);
                }
                let mut batches = Vec::new();
                Ok((C::encode_reply(reply, &mut batches), batches))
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
        let Frame { head, batches } = frame;
        let (id, term, tasks) = (head.id, Term(head.term), &mut tasks);
        let started = match decode_call(head, &router.local.replicas.images.current()) {
            Ok((session, partition, request)) => {
                let connection = Serving { node: router, windows: &windows, pipeline, responses };
                Received { connection, id, term, session, partition, batches }.start(request, tasks).await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = started {
            let refusal = (encode_response(id, Err(error)), [None, None]);
            responses.send(refusal).await.map_err(|_| PeerError::Closed)?;
        }
    }
}

/// What the calls of one connection share.
#[derive(Clone, Copy)]
struct Serving<'a> {
    node: &'a Arc<Router>,
    windows: &'a Arc<Windows>,
    pipeline: &'a mpsc::Sender<(Append, Term, Responder)>,
    responses: &'a mpsc::Sender<Unwritten>,
}

/// All of a call but its request.
struct Received<'a> {
    connection: Serving<'a>,
    id: u64,
    term: Term,
    session: Session,
    partition: Option<ResolvedPartition>,
    batches: Vec<Batch>,
}

impl Received<'_> {
    /// Begins to carry out the request.
    ///
    /// # Errors
    /// This broker does not understand the request.
    async fn start(self, request: WireRequest, tasks: &mut JoinSet<()>) -> Result<(), Error> {
        match request {
            WireRequest::Produce(message) => self.append(message, tasks).await,
            WireRequest::DirectReply(message) => self.serve_in_order::<DirectReply>(message, tasks).await,
            WireRequest::Fetch(message) => self.spawn::<Fetch>(message, tasks).await,
            WireRequest::GetBounds(message) => self.spawn::<GetBounds>(message, tasks).await,
            WireRequest::FindOffset(message) => self.spawn::<FindOffset>(message, tasks).await,
            WireRequest::ReadCopy(message) => self.spawn::<ReadCopy>(message, tasks).await,
            WireRequest::DeleteRecords(message) => self.spawn::<DeleteRecords>(message, tasks).await,
            WireRequest::TransferLeader(message) => self.spawn::<TransferLeader>(message, tasks).await,
            WireRequest::ChangeMetadata(message) => self.spawn::<ChangeMetadata>(message, tasks).await,
            WireRequest::AwaitRevision(message) => self.spawn::<AwaitRevision>(message, tasks).await,
            WireRequest::FindLeader(message) => self.spawn::<FindLeader>(message, tasks).await,
            WireRequest::Report(message) => self.spawn::<ReportRequest>(message, tasks).await,
            WireRequest::Group(message) => self.spawn::<Group>(message, tasks).await,
            WireRequest::Tails(message) => self.spawn::<Tails>(message, tasks).await,
            WireRequest::Mark(message) => self.spawn::<Mark>(message, tasks).await,
            WireRequest::Queue(message) => self.spawn::<Queue>(message, tasks).await,
            WireRequest::Connections(message) => self.spawn::<Connections>(message, tasks).await,
            WireRequest::DiskUse(message) => self.spawn::<MeasureDisk>(message, tasks).await,
        }
    }

    /// Decodes the request, and takes its room.
    async fn admit<C: Call>(self, message: C::Message) -> Result<(C, Responder), Error> {
        let Received { connection, id, session, partition, batches, .. } = self;
        let request = C::decode(message, partition, batches).ok_or_else(unknown_call)?;
        let (windows, responses) = (Arc::clone(connection.windows), connection.responses.clone());
        // Only a caller that ignores its own windows has to wait here.
        let permit = windows.acquire(request.window()).await;
        let is_repeatable = request.is_repeatable();
        Ok((request, Responder { id, session, permit, windows, is_repeatable, responses }))
    }

    async fn spawn<C: Call>(self, message: C::Message, tasks: &mut JoinSet<()>) -> Result<(), Error> {
        let (node, term) = (Arc::clone(self.connection.node), self.term);
        let (request, responder) = self.admit::<C>(message).await?;
        responder.spawn::<C>(tasks, async move { request.serve(&node.local, term).await });
        Ok(())
    }

    /// Serves a request before the next one is read. In a task of its own, it could overtake the one before it.
    async fn serve_in_order<C: Call>(
        self,
        message: C::Message,
        tasks: &mut JoinSet<()>,
    ) -> Result<(), Error> {
        let (node, term) = (self.connection.node, self.term);
        let (request, responder) = self.admit::<C>(message).await?;
        let outcome = request.serve(&node.local, term).await;
        responder.spawn::<C>(tasks, std::future::ready(outcome));
        Ok(())
    }

    async fn append(self, message: wire::call::Produce, tasks: &mut JoinSet<()>) -> Result<(), Error> {
        if !message.pipelined {
            return self.spawn::<Append>(message, tasks).await;
        }
        let (pipeline, term) = (self.connection.pipeline, self.term);
        let (append, responder) = self.admit::<Append>(message).await?;
        let _ = pipeline.send((append, term, responder)).await; // the pipeline ends only with the connection
        Ok(())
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
