//! Lets concurrent calls with an idempotency key share `ProduceMany` requests.
//!
//! A request for each call would cost both sides more than storing its record. So the calls for a broker wait while two of its
//! requests are *unreceived*, which means that they have had no response yet, and then leave together. A broker responds within
//! 50 ms even if no call has an outcome, so an unavailable partition holds up no other. Each caller retries by itself.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mq_proto::v1::{CallOutcome, ErrorReason, ProduceManyRequest, ProduceOnceRequest, ProduceOnceResponse};
use prost::Message;
use tokio::{
    runtime::Handle,
    sync::oneshot,
    time::{Instant, timeout},
};
use tonic::{Request, Status};

use crate::{connection::Connection, error::ClientError};

/// Calls of this size together fill a request. It leaves at once, since waiting could not make it larger.
const REQUEST_BYTES_MAX: usize = 256 << 10;
const REQUEST_CALLS_MAX: usize = 4_096;
const UNRECEIVED_REQUESTS_MAX: usize = 2;
/// A broker allows 256 streams on a connection, which the client's other calls need too.
const OPEN_REQUESTS_MAX: usize = 192;
/// When this many requests are received and still open, further ones that are not full get [`CROWDED_TIMEOUT`]. Otherwise
/// the calls to an unavailable partition would occupy all streams.
const CROWDED_REQUESTS_MIN: usize = 64;
const CROWDED_TIMEOUT: Duration = Duration::from_millis(500);
/// A call that is about to time out does not shorten the time of the others in its request below this.
const SHARED_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// How long after a request's timeout its last response may arrive. Only that response proves that nothing was stored.
const RESPONSE_GRACE: Duration = Duration::from_secs(2);

/// The calls and requests of one connection.
#[derive(Debug)]
pub(crate) struct SharedCalls {
    /// The runtime of the connection. That of one caller could end while a request has the calls of others.
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Each call has a caller that awaits it, so the callers limit the length.
    waiting: VecDeque<Waiting>,
    waiting_bytes: usize,
    /// Falls below [`REQUEST_BYTES_MAX`] if the broker has a lower limit.
    request_bytes_max: usize,
    /// True while a task has been spawned, and has not taken its calls yet.
    is_gathering: bool,
    unreceived_count: usize,
    /// Includes the unreceived requests.
    open_count: usize,
}

#[derive(Debug)]
struct Waiting {
    call: ProduceOnceRequest,
    size_bytes: usize,
    deadline: Instant,
    reply: oneshot::Sender<Outcome>,
}

#[derive(Debug)]
enum Outcome {
    Ended(Result<ProduceOnceResponse, ClientError>),
    /// The call was not carried out because its request was too large. It must join a smaller one.
    CrowdedOut,
}

impl SharedCalls {
    pub(crate) fn new() -> SharedCalls {
        let state = State {
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            request_bytes_max: REQUEST_BYTES_MAX,
            is_gathering: false,
            unreceived_count: 0,
            open_count: 0,
        };
        SharedCalls { runtime: Handle::current(), state: Mutex::new(state) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Makes one attempt of a call. If the future is dropped, the call may still be carried out.
pub(crate) async fn send(
    broker: &Connection,
    call: &ProduceOnceRequest,
    time_left: Duration,
) -> Result<ProduceOnceResponse, ClientError> {
    let deadline = Instant::now() + time_left;
    loop {
        let (reply, outcome) = oneshot::channel();
        let waiting = Waiting { call: call.clone(), size_bytes: call.encoded_len(), deadline, reply };
        change(broker, |state| {
            state.waiting_bytes += waiting.size_bytes;
            state.waiting.push_back(waiting);
        });

        match outcome.await {
            Ok(Outcome::Ended(result)) => return result,
            Ok(Outcome::CrowdedOut) => {}
            Err(_) => return Err(broker.error(&Status::cancelled("the task of the request has ended"))),
        }
    }
}

/// Changes the state, and begins a request if one may leave afterwards.
fn change<T>(broker: &Connection, change: impl FnOnce(&mut State) -> T) -> T {
    let shared = broker.shared_calls();
    let mut state = shared.lock();
    let result = change(&mut state);

    if state.may_begin_request() {
        state.is_gathering = true;
        drop(state);
        shared.runtime.spawn(run_request(broker.clone()));
    }
    result
}

impl State {
    fn is_request_full(&self) -> bool {
        self.waiting_bytes >= self.request_bytes_max || self.waiting.len() >= REQUEST_CALLS_MAX
    }

    fn may_begin_request(&self) -> bool {
        !self.is_gathering
            && !self.waiting.is_empty()
            && self.open_count < OPEN_REQUESTS_MAX
            && (self.unreceived_count < UNRECEIVED_REQUESTS_MAX || self.is_request_full())
    }

    /// Opens a request, and returns its calls and its timeout. There are no calls if all of their callers have gone.
    fn open_request(&mut self) -> (Vec<Waiting>, Duration) {
        let is_crowded =
            self.open_count - self.unreceived_count >= CROWDED_REQUESTS_MIN && !self.is_request_full();
        self.is_gathering = false;
        self.unreceived_count += 1;
        self.open_count += 1;

        let mut calls = Vec::new();
        let mut size_bytes = 0;
        while let Some(next) = self.waiting.pop_front() {
            let fits =
                size_bytes + next.size_bytes <= self.request_bytes_max && calls.len() < REQUEST_CALLS_MAX;
            if !fits && !calls.is_empty() {
                self.waiting.push_front(next);
                break;
            }
            self.waiting_bytes -= next.size_bytes;
            if !next.reply.is_closed() {
                size_bytes += next.size_bytes;
                calls.push(next);
            }
        }

        let now = Instant::now();
        let times_left = calls.iter().map(|call| call.deadline.saturating_duration_since(now));
        let shortest = times_left.clone().min().unwrap_or_default();
        let longest = times_left.max().unwrap_or_default();
        let time_limit = shortest.max(longest.min(SHARED_TIMEOUT_MIN));
        (calls, if is_crowded { time_limit.min(CROWDED_TIMEOUT) } else { time_limit })
    }
}

/// A request that counts as open until this is dropped.
struct OpenRequest {
    broker: Connection,
    /// By the index of the call. `None`: the call has its outcome.
    replies: Vec<Option<oneshot::Sender<Outcome>>>,
    is_received: bool,
}

async fn run_request(broker: Connection) {
    // The callers that one response has woken queue their next calls first. No time passes if there are none.
    tokio::task::yield_now().await;
    let (waiting, time_limit) = change(&broker, State::open_request);
    let size_bytes: usize = waiting.iter().map(|call| call.size_bytes).sum();
    let (calls, replies): (Vec<_>, Vec<_>) = waiting.into_iter().map(|it| (it.call, Some(it.reply))).unzip();
    let mut open = OpenRequest { broker, replies, is_received: false };
    if calls.is_empty() {
        return;
    }

    let mut request = Request::new(ProduceManyRequest { calls, ..Default::default() });
    request.set_timeout(time_limit);
    let error = match timeout(time_limit + RESPONSE_GRACE, open.exchange(request)).await {
        Ok(Ok(())) => ClientError::UnexpectedAnswer {
            endpoint: open.broker.endpoint().to_owned(),
            what: "ProduceMany without the outcome of a call",
        },
        // A reason that follows a response says nothing about the calls without an outcome.
        Ok(Err(status)) if open.is_received => {
            open.broker.error(&Status::new(status.code(), status.message()))
        }
        Ok(Err(status)) => open.broker.error(&status),
        Err(_) => ClientError::TimedOut { endpoint: open.broker.endpoint().to_owned(), waited: time_limit },
    };

    let must_split = error.reason() == ErrorReason::BatchTooLarge && open.replies.len() > 1;
    if must_split {
        change(&open.broker, |state| state.request_bytes_max = state.request_bytes_max.min(size_bytes / 2));
    }
    for reply in open.replies.drain(..).flatten() {
        let _ = reply.send(if must_split { Outcome::CrowdedOut } else { Outcome::Ended(Err(error.clone())) });
    }
}

impl OpenRequest {
    /// Sends the request, and hands each outcome to its caller as it arrives.
    async fn exchange(&mut self, request: Request<ProduceManyRequest>) -> Result<(), Status> {
        let mut responses = self.broker.producer().produce_many(request).await?.into_inner();
        while let Some(response) = responses.message().await? {
            for outcome in response.calls {
                self.reply(outcome);
            }
            if !self.is_received {
                self.is_received = true;
                change(&self.broker, |state| state.unreceived_count -= 1);
            }
        }
        Ok(())
    }

    /// Ignores an outcome that is not valid. Its call then fails at the end of the request.
    fn reply(&mut self, CallOutcome { index, error, response }: CallOutcome) {
        let result = match (error, response) {
            (Some(error), _) => Err(error.into()),
            (None, Some(response)) => Ok(response),
            (None, None) => return,
        };
        let slot = usize::try_from(index).ok().and_then(|index| self.replies.get_mut(index));
        if let Some(reply) = slot.and_then(Option::take) {
            let _ = reply.send(Outcome::Ended(result)); // the caller may have gone
        }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        change(&self.broker, |state| {
            state.open_count -= 1;
            state.unreceived_count -= usize::from(!self.is_received);
        });
    }
}
