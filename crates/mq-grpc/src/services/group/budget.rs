//! The memory of the calls of groups and queues. They may wait for seconds, and a small request can ask for megabytes.

use crate::status::rejection_status;
use crate::transport::calls::Call;
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_port::{COPIES, CallBudget, RETRY_AFTER_MS, ResponsePermit};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Response, Status};

/// A request or response of up to this many bytes is part of the memory of its call. So ordinary heartbeats and commits
/// go on while the budgets are used up.
pub(crate) const SMALL_BYTES: usize = 16 << 10;
/// The memory that is reserved for a response before its size is known, in bytes.
pub(crate) const RESPONSE_ESTIMATE_BYTES: usize = 1 << 20;
/// The memory of all larger requests that wait for their answers, in bytes.
const REQUESTS_BYTES_MAX: usize = 128 << 20;
/// Each layer that may repeat a request keeps a copy.
const REQUEST_COPIES: usize = 3;
/// The memory of a decoded partition or name, besides its texts, in bytes.
const ITEM_BYTES: usize = 64;

/// The memory of requests that have arrived. The transport counts them only until then.
#[derive(Clone)]
pub(crate) struct WaitingRequests(Arc<Semaphore>);

impl Default for WaitingRequests {
    fn default() -> WaitingRequests {
        WaitingRequests(Arc::new(Semaphore::new(REQUESTS_BYTES_MAX)))
    }
}

impl WaitingRequests {
    /// Takes the memory for a request with this many partitions and names, or refuses the request.
    pub(crate) fn admit(
        &self,
        request: &Request<impl prost::Message>,
        item_count: usize,
    ) -> Result<OwnedSemaphorePermit, Status> {
        let taken = self.take_for(request.get_ref(), item_count);
        taken.map_err(|error| rejection_status(&Call::of(request.extensions()).broker, &error))
    }

    /// The same as [`WaitingRequests::admit`], for a message of a stream.
    pub(crate) fn take_for(
        &self,
        message: &impl prost::Message,
        item_count: usize,
    ) -> Result<OwnedSemaphorePermit, Error> {
        let bytes = (message.encoded_len() + item_count * ITEM_BYTES) * REQUEST_COPIES;
        self.take(bytes.saturating_sub(SMALL_BYTES))
    }

    /// Takes this much memory, or refuses the request that needs it.
    pub(crate) fn take(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Error> {
        Arc::clone(&self.0).try_acquire_many_owned(bytes.min(REQUESTS_BYTES_MAX) as u32).map_err(|_| {
            let problem = format!("no more than {REQUESTS_BYTES_MAX} bytes of requests of groups may wait");
            Error::Overloaded { problem, retry_after_ms: RETRY_AFTER_MS }
        })
    }
}

/// Answers a call that may be repeated within the memory for responses.
pub(crate) async fn within_budget<
    Message: prost::Message,
    Answer: Future<Output = Result<Message, Status>>,
>(
    broker: &BrokerSession,
    budget: &CallBudget,
    estimate_bytes: usize,
    answer: impl FnMut() -> Answer,
) -> Result<Response<Message>, Status> {
    let (message, permit) = with_permit(broker, budget, estimate_bytes, answer).await?;
    Ok(respond(message, permit, budget))
}

/// Answers a call that must not be repeated. A dry run, `answer(true)`, shows how much memory its response needs.
pub(super) async fn once_within_budget<
    Message: prost::Message,
    Answer: Future<Output = Result<Message, Status>>,
>(
    broker: &BrokerSession,
    budget: &CallBudget,
    validate_only: bool,
    answer: impl Fn(bool) -> Answer,
) -> Result<Response<Message>, Status> {
    let (message, permit) = with_permit(broker, budget, RESPONSE_ESTIMATE_BYTES, || answer(true)).await?;
    if validate_only {
        return Ok(respond(message, permit, budget));
    }
    drop(message);
    let message = answer(false).await?;
    if !permit.fits(charged_bytes(&message), budget) {
        let why = "the group grew during the call, and there was no memory for the response";
        return Err(rejection_status(broker, &Error::OutcomeUnknown { why }));
    }
    Ok(respond(message, permit, budget))
}

/// A response that is larger than expected is dropped, and made again when there is room for it.
async fn with_permit<Message: prost::Message, Answer: Future<Output = Result<Message, Status>>>(
    broker: &BrokerSession,
    budget: &CallBudget,
    mut reserved_bytes: usize,
    mut answer: impl FnMut() -> Answer,
) -> Result<(Message, ResponsePermit), Status> {
    loop {
        let permit =
            budget.acquire_in_time(reserved_bytes).await.map_err(|error| rejection_status(broker, &error))?;
        let message = answer().await?;
        let bytes = charged_bytes(&message);
        if permit.fits(bytes, budget) {
            return Ok((message, permit));
        }
        reserved_bytes = 2 * bytes;
    }
}

fn charged_bytes(message: &impl prost::Message) -> usize {
    (message.encoded_len() * COPIES).saturating_sub(SMALL_BYTES)
}

fn respond<Message: prost::Message>(
    message: Message,
    mut permit: ResponsePermit,
    budget: &CallBudget,
) -> Response<Message> {
    permit.shrink(charged_bytes(&message));
    budget.hand_over(permit);
    Response::new(message)
}
