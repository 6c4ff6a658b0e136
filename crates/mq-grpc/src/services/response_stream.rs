//! The response half of a stream: a task that fills a bounded queue, and the status with which the stream ends.
//!
//! The status does not go through the queue. So a stream that has failed never looks like one that has ended well, even
//! when its client has left the queue full.

use crate::status::status;
use futures::stream::{self, BoxStream, StreamExt};
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_port::{CallBudget, ResponsePermit};
use std::future::Future;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// A stream of the responses that `run` sends. At most `waiting_max` of them wait for the client. When the client
/// cancels the call, `run` is dropped, so it must be safe to end it at every await.
pub(crate) fn stream<Message, Run>(
    waiting_max: usize,
    run: impl FnOnce(mpsc::Sender<Message>) -> Run,
) -> BoxStream<'static, Result<Message, Status>>
where
    Message: Send + 'static,
    Run: Future<Output = Result<(), Status>> + Send + 'static,
{
    let (responses, queue) = mpsc::channel(waiting_max);
    let client = responses.clone();
    let running = run(responses);
    let task = tokio::spawn(async move {
        tokio::select! {
            ended = running => ended,
            () = client.closed() => Ok(()),
        }
    });
    let ended = async move {
        match task.await {
            Ok(Ok(())) => None,
            Ok(Err(reason)) => Some(Err(reason)),
            Err(_) => Some(Err(status(&Error::Internal { what: "the stream's task was broken off" }))),
        }
    };
    let last = stream::once(ended).filter_map(|last| async move { last });
    ReceiverStream::new(queue).map(Ok).chain(last).boxed()
}

/// The same as [`stream()`], for responses with permits for their memory. Each permit goes into the body with its
/// response.
pub(crate) fn stream_with_permits<Message, Run>(
    waiting_max: usize,
    budget: CallBudget,
    run: impl FnOnce(mpsc::Sender<(Message, ResponsePermit)>) -> Run,
) -> BoxStream<'static, Result<Message, Status>>
where
    Message: Send + 'static,
    Run: Future<Output = Result<(), Status>> + Send + 'static,
{
    let hand_over = move |item: Result<(Message, ResponsePermit), Status>| {
        item.map(|(response, permit)| {
            budget.hand_over(permit);
            response
        })
    };
    stream(waiting_max, run).map(hand_over).boxed()
}

/// Runs a stream that only reads, and ends it when the broker stops or the client is no longer logged in.
pub(crate) async fn until_stopped(
    stopping: CancellationToken,
    broker: BrokerSession,
    run: impl Future<Output = Result<(), Status>>,
) -> Result<(), Status> {
    tokio::select! {
        biased;
        error = broker.until_session_ends() => Err(status(&error)),
        ended = stopping.run_until_cancelled(run) => ended.unwrap_or_else(|| Err(crate::status::stopping())),
    }
}
