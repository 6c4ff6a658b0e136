//! A queue consumer's stream, which is opened again when it breaks, on another broker if need be.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use mq_proto::v1::{
    ErrorReason, WorkClose, WorkHeartbeat, WorkRequest, WorkResponse, WorkStart, work_request::Action,
    work_response::Event,
};
use tokio::time::{Instant, sleep_until, timeout};

use super::{
    Locks, QueueOptions,
    state::{duration, milliseconds},
};
use crate::{
    brokers::PROBE_DELAY,
    call::{Call, drain},
    client::Client,
    connection::Connection,
    error::ClientError,
    jitter::jittered,
    reader::RETRY_PAUSE,
};

/// Heartbeats also keep proxies from closing an idle stream.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// With a shorter timeout, a busy machine would interrupt healthy streams.
const HEARTBEAT_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// Silence is counted in ticks of `PROBE_DELAY`, so that a stall of the consumer's own process counts as only one.
const TICKS_PER_SECOND: u32 = (1_000 / PROBE_DELAY.as_millis()) as u32;
/// For how long a busy consumer waits for the answer to a heartbeat, or for a call to open. The other brokers notice a hung
/// one too, and end the session unless it is resumed within 10 s.
const SILENT_TICKS_MAX: u32 = 3 * TICKS_PER_SECOND;

#[derive(Debug)]
pub(super) struct Stream {
    client: Client,
    start: WorkStart,
    options: QueueOptions,
    locks: Locks,
    call: Option<Call<WorkRequest, WorkResponse>>,
    /// Since when the consumer has been trying to start a call.
    starting_since: Option<Instant>,
    retry_at: Instant,
    heartbeat_at: Instant,
    heartbeat_timeout: Duration,
    /// For how long the consumer has been busy without a response.
    silent_ticks: u32,
}

impl Stream {
    pub(super) fn new(
        client: Client,
        group: &str,
        topics: Vec<String>,
        options: &QueueOptions,
        locks: Locks,
    ) -> Stream {
        let mut start = WorkStart {
            group: group.to_owned(),
            topics,
            // 0 would mean the broker's default, or no limit.
            max_outstanding_records: i32::try_from(options.records_max.max(1)).unwrap_or(i32::MAX),
            max_outstanding_bytes: i64::try_from(options.bytes_max.max(1)).unwrap_or(i64::MAX),
            hold_ms: milliseconds(options.hold_max.max(options.lock)),
            ..Default::default()
        };
        if locks == Locks::Durable {
            start.session_id = uuid::Uuid::new_v4().to_string();
        }

        Stream {
            client,
            start,
            options: options.clone(),
            locks,
            call: None,
            starting_since: None,
            retry_at: Instant::now(),
            heartbeat_at: Instant::now(),
            heartbeat_timeout: HEARTBEAT_INTERVAL_MAX * 4,
            silent_ticks: 0,
        }
    }

    pub(super) fn locks(&self) -> Locks {
        self.locks
    }

    pub(super) fn is_open(&self) -> bool {
        self.call.is_some()
    }

    /// Sends the first action of a call. That waits until the call is open, because a broker that wakes up to a call that
    /// was given up would lock records for nobody.
    pub(super) fn start(&mut self, concurrency: i32, held_lock_tokens: Vec<Bytes>) {
        self.start.stream_number = self.start.stream_number.saturating_add(1);
        let mut start = self.start.clone();
        start.concurrency = Some(concurrency);
        start.heartbeat_timeout_ms = milliseconds(self.heartbeat_timeout);
        if self.locks == Locks::Durable {
            start.held_lock_tokens = held_lock_tokens;
        }
        self.send(Action::Start(start));
    }

    /// Sends an action. False if there is no call, or too many actions wait.
    pub(super) fn send(&self, action: Action) -> bool {
        self.call.as_ref().is_some_and(|call| call.actions.try_send(request(action)).is_ok())
    }

    pub(super) fn send_heartbeat_if_due(&mut self, now: Instant) {
        let heartbeat = WorkHeartbeat { timeout_ms: Some(milliseconds(self.heartbeat_timeout)) };
        if now >= self.heartbeat_at && self.send(Action::Heartbeat(heartbeat)) {
            self.heartbeat_at = now + HEARTBEAT_INTERVAL_MAX.min(self.heartbeat_timeout / 4);
        }
    }

    /// Takes one step: opens a call, receives a response, or gives up the call. The future can be dropped at any time.
    ///
    /// A consumer is busy while it has locks to keep or acks without a result.
    pub(super) async fn receive(&mut self, is_busy: bool) -> Result<Option<Event>, ClientError> {
        let Some(call) = &mut self.call else { return self.connect(is_busy).await };
        let broker = call.broker.clone();
        let response = match call.receive(&self.client.brokers).await {
            Ok(None) if is_busy => return self.note_silence(&broker),
            Ok(response) => response,
            Err(error) => return self.failed(&broker, error),
        };
        self.silent_ticks = 0;

        let Some(event) = response.and_then(|response| response.event) else { return Ok(None) };
        if let Some(error) = passing_failure(&event) {
            return self.failed(&broker, error);
        }
        if let Event::Started(started) = &event {
            let lock =
                if self.options.lock.is_zero() { duration(started.queue_lock_ms) } else { self.options.lock };
            self.heartbeat_timeout = lock.max(HEARTBEAT_TIMEOUT_MIN);
            self.heartbeat_at = Instant::now();
            self.send_heartbeat_if_due(self.heartbeat_at);
        }
        self.starting_since = None;
        Ok(Some(event))
    }

    /// Asks for a sign of life after each silent second, and gives up the call if none comes.
    fn note_silence(&mut self, broker: &Connection) -> Result<Option<Event>, ClientError> {
        self.silent_ticks += 1;
        if self.silent_ticks >= TICKS_PER_SECOND + SILENT_TICKS_MAX {
            return self.failed(broker, silence_error(broker));
        }
        if self.silent_ticks.is_multiple_of(TICKS_PER_SECOND) {
            self.send(Action::Heartbeat(WorkHeartbeat::default()));
        }
        Ok(None)
    }

    /// Closes the session, and waits until the broker has released its records, or falls silent.
    pub(super) async fn end(self) {
        let Some(Call { broker, actions, mut responses, .. }) = self.call else { return };
        let half_closed =
            async move { actions.send(request(Action::Close(WorkClose::default()))).await.is_ok() };
        let ended = futures::future::join(half_closed, drain(&self.client.brokers, &broker, &mut responses));
        let _ = timeout(self.client.options().request_timeout, ended).await;
    }

    async fn connect(&mut self, is_busy: bool) -> Result<Option<Event>, ClientError> {
        self.starting_since.get_or_insert_with(Instant::now);
        sleep_until(self.retry_at).await;
        let broker = self.client.brokers.best();
        let work = |broker: Connection, actions| async move { broker.queue().work(actions).await };
        let opening = Call::open(&self.client.brokers, &broker, work);
        let opened = if is_busy { unless_slow(&broker, opening).await } else { opening.await };
        match opened {
            Ok(call) => self.call = Some(call),
            Err(error) => return self.failed(&broker, error),
        }
        Ok(None)
    }

    /// Gives up the call. Returns the error only if another attempt is of no use.
    fn failed(&mut self, broker: &Connection, error: ClientError) -> Result<Option<Event>, ClientError> {
        self.call = None;
        self.silent_ticks = 0;
        self.client.brokers.note_failure(broker, &error);
        // A broker that stops asks for a long pause, which another broker does not need.
        let pause = if error.is_about_leader() { RETRY_PAUSE } else { error.retry_after().max(RETRY_PAUSE) };
        self.retry_at = Instant::now() + jittered(pause);
        let may_retry = error.may_pass() || error.reason() == ErrorReason::ResponsesNotRead;
        if may_retry
            && self.starting_since.map_or(Duration::ZERO, |since| since.elapsed())
                < self.options.reconnect_timeout
        {
            return Ok(None);
        }
        self.starting_since = None;
        Err(error)
    }
}

/// Gives up even if no other broker is known, because a load balancer may lead the next connection to one.
async fn unless_slow<T>(
    broker: &Connection,
    opening: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    let mut opening = pin!(opening);
    for _ in 0..SILENT_TICKS_MAX {
        if let Ok(opened) = timeout(PROBE_DELAY, &mut opening).await {
            return opened;
        }
    }
    Err(silence_error(broker))
}

fn silence_error(broker: &Connection) -> ClientError {
    ClientError::TimedOut { endpoint: broker.endpoint().to_owned(), waited: PROBE_DELAY * SILENT_TICKS_MAX }
}

fn request(action: Action) -> WorkRequest {
    WorkRequest { action: Some(action) }
}

/// The error of an ack that may succeed if it is sent again. A broker reports that only when it stops, or has not
/// reached the partition's leader for long, so the next attempt is better made on another one.
fn passing_failure(event: &Event) -> Option<ClientError> {
    let Event::Acked(result) = event else { return None };
    let errors = result.failures.iter().filter_map(|failure| failure.error.clone());
    errors.map(ClientError::from).find(ClientError::may_pass)
}
