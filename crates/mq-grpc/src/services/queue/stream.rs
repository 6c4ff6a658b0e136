//! Work: the broker subscribes to queues on behalf of its client, and pushes what the subscription locks.
//!
//! Each stream has one task, in which reading records, taking acks and sending go on side by side, so that none can
//! hold up another. However the task ends, the subscription is dropped, which releases its records unless they
//! belong to a session.

use super::messages::{held_bytes, locked_records};
use super::notices::Notices;
use super::pull::open_queues;
use super::results::Results;
use super::start::options;
use crate::call::Call;
use crate::services::group::messages::not_negative;
use crate::services::paced_requests::PacedRequests;
use crate::services::response_stream::{Responses, client_gone, stream_with_permits};
use crate::status::{Answer, Failure, counted, stopping};
use futures::future::{BoxFuture, OptionFuture};
use futures::{FutureExt, StreamExt, TryStreamExt};
use mq_broker::api::{Error, invalid};
use mq_broker::auth::Meter;
use mq_broker::memory::Permit;
use mq_broker::queues::{Ack, Token, Verdict};
use mq_broker::{Credit, Locked, QueuePartition, Subscription};
use mq_port::{FollowedPartitions, ResponsePermit};
use mq_proto::v1;
use mq_proto::v1::work_request::Action;
use mq_proto::v1::work_response::Event;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::{Status, Streaming};

/// How long the last acks and their results may take when the broker stops.
const STOPPING_PATIENCE: Duration = Duration::from_millis(500);
/// Once requests with so many lock tokens are joined, no further one is added.
const JOINED_TOKENS_MAX_COUNT: usize = 256;
/// Workers that hold records send heartbeats this often, and give up a broker that answers none of three.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

type Response = (Event, ResponsePermit);
type Requests = PacedRequests<v1::WorkRequest>;

/// Records that were taken from the subscription and are not sent yet. Dropping this gives them back without an attempt.
struct InHand {
    subscription: Arc<Subscription>,
    from: QueuePartition,
    tokens: Vec<Token>,
}

impl Drop for InHand {
    fn drop(&mut self) {
        if !self.tokens.is_empty() {
            let tokens = std::mem::take(&mut self.tokens);
            drop(self.subscription.acknowledge(&self.from, Ack::new(Verdict::Unsent, tokens)));
        }
    }
}

struct Stream {
    call: Call,
    group: String,
    subscription: Arc<Subscription>,
    requests: Requests,
    responses: mpsc::Sender<Response>,
    results: Results,
    notices: Notices,
    /// Tells the leaders of a `stop`. That takes long while a leader is unavailable, and heartbeats must not wait for it.
    finishing: Option<BoxFuture<'static, ()>>,
    /// Whether the client waits for `stopped`.
    owes_stopped: bool,
    /// Waits for the quota and for memory, and reads the records of the next response.
    reading: Option<BoxFuture<'static, Option<Response>>>,
    /// The next response other than a result.
    unsent: Option<Response>,
    in_hand: Option<InHand>,
    phase: Phase,
    /// Whether the limit is 0.
    is_paused: bool,
    /// Zero: the client sends no heartbeats.
    heartbeat_timeout: Duration,
    heard_at: Instant,
    /// When the last response was sent.
    sent_at: Instant,
    /// When the last heartbeat has arrived.
    heartbeat_at: Option<Instant>,
    /// The memory of `start`, for as long as the subscription holds any lock that it has named.
    start_memory: Option<Permit>,
    _followed: FollowedPartitions,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Delivering,
    /// The client wants no more records. Those that were taken from the subscription are still sent.
    Stopping,
    /// No more requests are taken, and only results are sent.
    Ending,
}

pub(super) async fn work(
    call: &Call,
    requests: Streaming<v1::WorkRequest>,
    client_id: String,
) -> Answer<Responses<v1::WorkResponse>> {
    let requests = PacedRequests::new(requests);
    let events = stream_with_permits(call, |responses| serve(call.clone(), requests, client_id, responses));
    Ok(events.map_ok(|event| v1::WorkResponse { event: Some(event) }).boxed())
}

/// Serves one stream until the client ends it, one of its queues is deleted, or the broker stops.
async fn serve(
    call: Call,
    requests: Requests,
    client_id: String,
    responses: mpsc::Sender<Response>,
) -> Answer<()> {
    let mut stream = call.until_stopping(Stream::open(call.clone(), requests, client_id, responses)).await?;
    let stop = &call.shared.stopping;
    let subscription = Arc::clone(&stream.subscription);
    tokio::select! {
        biased;
        error = call.broker.until_session_ends() => return Err(counted(error)),
        () = subscription.until_stop_is_expected() => {}
        Some(ended) = stop.run_until_cancelled(stream.run()) => return ended,
        () = stop.cancelled() => {}
    }
    stream.end();
    if let Ok(Err(failure)) = timeout(STOPPING_PATIENCE, stream.run()).await {
        failure.count(&call.broker);
    }
    Err(stopping())
}

impl Stream {
    async fn open(
        call: Call,
        mut requests: Requests,
        client_id: String,
        responses: mpsc::Sender<Response>,
    ) -> Answer<Stream> {
        let Some(Action::Start(start)) = requests.message().await?.and_then(|request| request.action) else {
            return Err(invalid("action", "the first message of Work must be `start`").into());
        };
        let start_memory =
            call.shared.waiting.admit(&start, start.topics.len() + start.held_lock_tokens.len())?;
        let heartbeat_timeout =
            Duration::from_millis(not_negative("heartbeat_timeout_ms", start.heartbeat_timeout_ms)?);
        let mut options = options(&start)?;
        options.label = client_id;

        let filter = start.filter.as_deref();
        let (queues, followed) = open_queues(&call, &start.group, start.topics, filter).await?;
        let started = v1::WorkStarted {
            queue_lock_ms: queues.iter().map(|queue| queue.config().lock_ms).min().unwrap_or(0).cast_signed(),
        };
        let subscription = call.broker.queues().subscribe(queues, options).await.map_err(counted)?;
        Ok(Stream {
            group: start.group,
            subscription: Arc::new(subscription),
            requests,
            responses,
            results: Results::default(),
            notices: Notices::default(),
            finishing: None,
            owes_stopped: false,
            reading: None,
            in_hand: None,
            unsent: Some(without_records(&call, Event::Started(started))),
            phase: Phase::Delivering,
            is_paused: start.concurrency == Some(0),
            heartbeat_timeout,
            heard_at: Instant::now(),
            sent_at: Instant::now(),
            heartbeat_at: None,
            start_memory: Some(start_memory),
            _followed: followed,
            call,
        })
    }

    async fn run(&mut self) -> Answer<()> {
        while self.phase != Phase::Ending
            || self.results.waiting_count() > 0
            || self.unsent.is_some()
            || self.owes_stopped
        {
            self.step().await?;
        }
        self.subscription.close().await;
        Ok(())
    }

    /// Waits for one thing to happen, and handles it.
    async fn step(&mut self) -> Answer<()> {
        self.start_memory.take_if(|_| !self.subscription.has_adopted_locks());
        if self.owes_stopped && self.finishing.is_none() && self.is_idle() {
            self.unsent = Some(without_records(&self.call, Event::Stopped(v1::StreamingPullStopped {})));
            self.owes_stopped = false;
        }
        let wants_records = self.phase == Phase::Delivering && self.is_idle();
        let (has_room, has_result) = (self.results.has_room(), self.results.has_unsent());
        let takes_requests = self.phase != Phase::Ending && has_room;
        // A loss must not overtake the delivery of its record.
        let wants_losses = self.is_idle() && !self.notices.has_lost();
        // Heartbeats that the quota keeps unread must not make the worker give up this broker.
        let alive_at = self.sent_at + HEARTBEAT_INTERVAL;
        let is_held_up =
            !self.notices.owes_alive && self.requests.paused_until().is_some_and(|until| alive_at < until);
        let is_hoarding = self.results.holds_shared_memory();
        let waited_ms = self.call.shared.limits.responses_unread_ms_max;
        let unread_until =
            self.results.failed_since.unwrap_or_else(Instant::now) + Duration::from_millis(waited_ms);
        tokio::select! {
            slot = self.responses.clone().reserve_owned(), if has_result || self.unsent.is_some() || self.notices.has_unsent() => {
                let slot = slot.map_err(|_| client_gone())?;
                let response = self.next_response();
                if let (Event::Locked(_), Some(in_hand)) = (&response.0, &mut self.in_hand) {
                    in_hand.tokens.clear();
                }
                slot.send(response);
                self.sent_at = Instant::now();
            }
            request = next_request(&mut self.requests, self.heard_at, self.heartbeat_timeout), if takes_requests => {
                self.handle_arrived(request?)?;
                self.heard_at = Instant::now();
            }
            () = self.results.collect() => {}
            locked = self.subscription.next(), if wants_records => self.begin_reading(locked.map_err(counted)?),
            (origin, lost) = self.subscription.until_lost(), if wants_losses => self.notices.add_lost(origin, &lost),
            () = sleep_until(alive_at), if is_held_up => self.notices.owes_alive = true,
            Some(()) = OptionFuture::from(self.finishing.as_mut()) => self.finishing = None,
            () = self.subscription.until_surplus(), if wants_records => {
                self.unsent = Some(without_records(&self.call, Event::Reclaim(v1::WorkReclaim::default())));
            }
            Some(response) = OptionFuture::from(self.reading.as_mut()) => {
                (self.reading, self.unsent) = (None, response);
            }
            // The client may be blocked sending, and would be so for ever.
            () = sleep_until(unread_until), if has_result && (!has_room || is_hoarding) => {
                return Err(Error::ResponsesNotRead { waiting: self.results.waiting_count(), waited_ms }.into());
            }
        }
        Ok(())
    }

    fn begin_reading(&mut self, locked: Locked) {
        let tokens = locked.deliveries.iter().map(|delivery| delivery.token).collect();
        let subscription = Arc::clone(&self.subscription);
        self.in_hand = Some(InHand { subscription, from: locked.from.clone(), tokens });
        self.reading = Some(Box::pin(read(self.call.clone(), Arc::clone(&self.subscription), locked)));
        if self.is_paused {
            self.take_back_unsent();
        }
    }

    fn is_idle(&self) -> bool {
        self.reading.is_none() && self.unsent.is_none()
    }

    /// Notices and results go before records, which may never run out, but not before `started`.
    fn next_response(&mut self) -> Response {
        let started = self.unsent.take_if(|(event, _)| matches!(event, Event::Started(_)));
        let small = || {
            let event =
                self.notices.take_unsent().or_else(|| self.results.take_unsent().map(Event::Acked))?;
            Some(without_records(&self.call, event))
        };
        started.or_else(small).or_else(|| self.unsent.take()).expect("a response waits")
    }

    /// Handles a request of the client, or the end of its requests. Acks that have arrived together share their work.
    fn handle_arrived(&mut self, first: Option<v1::WorkRequest>) -> Answer<()> {
        let (mut acks, mut tokens_count) = (Vec::new(), 0);
        let mut next = Some(Ok(first));
        while let Some(Ok(Some(v1::WorkRequest { action: Some(Action::Ack(ack)), .. }))) = next {
            self.requests.charge(&self.call.broker);
            tokens_count += ack.acks.iter().map(|ack| ack.lock_tokens.len()).sum::<usize>().max(1);
            acks.push(ack);
            next = (tokens_count < JOINED_TOKENS_MAX_COUNT)
                .then(|| self.requests.message().now_or_never())
                .flatten();
        }
        self.results.submit(&self.call, &self.group, &self.subscription, &acks)?;

        match next.transpose()? {
            Some(Some(request)) => self.handle(&request)?,
            Some(None) => self.end(),
            None => {}
        }
        Ok(())
    }

    /// Whether a request is a heartbeat at the usual pace. Those of a user's busy workers would use up its request quota.
    fn is_free(&mut self, request: &v1::WorkRequest) -> bool {
        let now = Instant::now();
        matches!(request.action, Some(Action::Heartbeat(_)))
            && self.heartbeat_at.replace(now).is_none_or(|last| now >= last + HEARTBEAT_INTERVAL / 2)
    }

    fn handle(&mut self, request: &v1::WorkRequest) -> Result<(), Error> {
        if !self.is_free(request) {
            self.requests.charge(&self.call.broker);
        }
        match &request.action {
            Some(Action::Stop(_)) => {
                if self.phase == Phase::Delivering {
                    self.phase = Phase::Stopping;
                    self.owes_stopped = true;
                    let subscription = Arc::clone(&self.subscription);
                    self.finishing = Some(Box::pin(async move { subscription.finish().await }));
                }
                Ok(())
            }
            Some(Action::Limit(limit)) => {
                self.subscription.set_concurrency(not_negative("concurrency", limit.concurrency)?);
                self.is_paused = limit.concurrency == 0;
                if self.is_paused {
                    self.take_back_unsent();
                }
                Ok(())
            }
            Some(Action::Close(_)) => {
                self.subscription.end_session_at_close();
                self.end();
                Ok(())
            }
            Some(Action::Heartbeat(heartbeat)) => {
                self.notices.owes_alive = true;
                if let Some(timeout_ms) = heartbeat.timeout_ms {
                    self.heartbeat_timeout = Duration::from_millis(not_negative("timeout_ms", timeout_ms)?);
                }
                Ok(())
            }
            Some(Action::Start(_)) => Err(invalid("action", "`start` comes once")),
            _ => Err(Error::Unimplemented { what: "this action of Work".to_owned() }),
        }
    }

    fn end(&mut self) {
        self.subscription.set_credit(Credit::NONE);
        self.take_back_unsent();
        self.phase = Phase::Ending;
    }

    /// A client that pauses may return what it has prefetched. Records that were sent after that would overtake them.
    fn take_back_unsent(&mut self) {
        self.unsent.take_if(|(event, _)| matches!(event, Event::Locked(_)));
        self.reading = None;
        self.in_hand = None;
    }
}

/// The next request. Fails if a client that has promised heartbeats stays silent.
async fn next_request(
    requests: &mut Requests,
    heard_at: Instant,
    heartbeat_timeout: Duration,
) -> Answer<Option<v1::WorkRequest>> {
    if heartbeat_timeout.is_zero() {
        return requests.message().await;
    }
    // Requests that a quota keeps unread are no silence.
    let silent_from = requests.paused_until().map_or(heard_at, |until| until.max(heard_at));
    timeout_at(silent_from + heartbeat_timeout, requests.message()).await.unwrap_or_else(|_| {
        let timeout_ms = heartbeat_timeout.as_millis();
        let problem = format!(
            "the worker has sent nothing for {timeout_ms} ms (heartbeat_timeout_ms); open a new stream"
        );
        Err(Failure::Status(Status::unavailable(problem)))
    })
}

/// The response with these records; `None` if none of them could be read.
async fn read(call: Call, subscription: Arc<Subscription>, locked: Locked) -> Option<Response> {
    call.broker.wait_for_quota(Meter::BytesOut).await;
    let mut permit = call.budget.acquire(held_bytes(&locked)).await;
    let records = locked_records(&locked, permit.while_reading(subscription.read(&locked)).await);
    let has_records = !records.deliveries.is_empty();
    has_records.then_some((Event::Locked(records), permit))
}

/// Events never wait for the memory that other streams need for records.
fn without_records(call: &Call, event: Event) -> Response {
    let permit = call.budget.try_acquire(0).expect("an empty permit is always free");
    (event, permit)
}
