//! The response half of a stream: a task that fills a bounded queue, and the status with which the stream ends.
//!
//! The status does not go through the queue. So a stream that has failed never looks like one that has ended well, even
//! when its client has left the queue full.

use crate::call::Call;
use crate::status::{Answer, Failure, counted, status};
use futures::stream::{self, BoxStream, StreamExt};
use mq_broker::api::Error;
use mq_port::ResponsePermit;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Responses with records that may wait for the client to receive them.
const LARGE_RESPONSES_WAITING_MAX_COUNT: usize = 2;

pub(crate) type Responses<Message> = BoxStream<'static, Result<Message, Status>>;

/// A stream of the responses that `run` sends. At most `waiting_max` of them wait for the client. When the client
/// cancels the call, `run` is dropped, so it must be safe to end it at every await.
pub(crate) fn stream<Message, Run>(
    call: &Call,
    waiting_max: usize,
    run: impl FnOnce(mpsc::Sender<Message>) -> Run,
) -> Responses<Message>
where
    Message: Send + 'static,
    Run: Future<Output = Answer<()>> + Send + 'static,
{
    let (responses, queue) = mpsc::channel(waiting_max);
    let (client, broker) = (responses.clone(), call.broker.clone());
    let running = run(responses);
    let task = tokio::spawn(async move {
        tokio::select! {
            ended = running => ended.map_err(|failure| failure.into_status(&broker)),
            () = client.closed() => Ok(()),
        }
    });
    let ended = async move {
        match task.await {
            Ok(Ok(())) => None,
            Ok(Err(reason)) => Some(Err(reason)),
            Err(_) => Some(Err(status(&Error::Internal { what: "the stream's task was interrupted" }))),
        }
    };
    let last = stream::once(ended).filter_map(|last| async move { last });
    ReceiverStream::new(queue).map(Ok).chain(last).boxed()
}

/// The same as [`stream()`], for responses with permits for their memory. Each permit goes into the body with its
/// response.
pub(crate) fn stream_with_permits<Message, Run>(
    call: &Call,
    run: impl FnOnce(mpsc::Sender<(Message, ResponsePermit)>) -> Run,
) -> Responses<Message>
where
    Message: Send + 'static,
    Run: Future<Output = Answer<()>> + Send + 'static,
{
    let budget = call.budget.clone();
    let hand_over = move |item: Result<(Message, ResponsePermit), Status>| {
        item.map(|(response, permit)| {
            budget.hand_over(permit);
            response
        })
    };
    stream(call, LARGE_RESPONSES_WAITING_MAX_COUNT, run).map(hand_over).boxed()
}

/// Runs a stream that only reads, and ends it when the broker stops or the client is no longer logged in.
pub(crate) async fn until_stopped<T>(call: Call, run: impl Future<Output = Answer<T>>) -> Answer<T> {
    tokio::select! {
        biased;
        error = call.broker.until_session_ends() => Err(counted(error)),
        ended = call.until_stopping(run) => ended,
    }
}

/// The failure of a stream whose client has cancelled the call.
pub(crate) fn client_gone() -> Failure {
    Failure::Status(Status::cancelled("the client has gone"))
}
