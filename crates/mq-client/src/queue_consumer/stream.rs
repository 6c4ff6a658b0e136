//! A queue consumer's stream, which is opened again when it breaks, on another broker if need be.

use std::time::Duration;

use mq_proto::v1::{
    ErrorReason, StreamingPullRequest, StreamingPullResponse, StreamingPullStart,
    streaming_pull_request::Action, streaming_pull_response::Event,
};
use tokio::time::{Instant, sleep_until};
use tonic::{Request, metadata::MetadataValue};

use super::Locks;
use crate::{
    call::{Call, drain},
    client::Client,
    connection::Connection,
    error::ClientError,
    reader::RETRY_PAUSE,
};

#[derive(Debug)]
pub(super) struct Stream {
    client: Client,
    start: StreamingPullStart,
    locks: Locks,
    reconnect_timeout: Duration,
    call: Option<Call<StreamingPullRequest, StreamingPullResponse>>,
    /// Since when the consumer has been trying to start a call.
    starting_since: Option<Instant>,
    retry_at: Instant,
}

impl Stream {
    pub(super) fn new(
        client: Client,
        start: StreamingPullStart,
        locks: Locks,
        reconnect_timeout: Duration,
    ) -> Stream {
        Stream {
            client,
            start,
            locks,
            reconnect_timeout,
            call: None,
            starting_since: None,
            retry_at: Instant::now(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.call.is_some()
    }

    /// Sets how many records the next call may lock before it has sent a limit.
    pub(super) fn set_first_limit(&mut self, records_max: i32) {
        self.start.first_limit = Some(records_max);
    }

    /// Sends an action. False if there is no call, or too many actions wait.
    pub(super) fn send(&self, action: Action) -> bool {
        let slot = self.call.as_ref().and_then(|call| call.actions.try_reserve().ok());
        slot.map(|slot| slot.send(StreamingPullRequest { action: Some(action) })).is_some()
    }

    /// Takes one step: opens a call, receives a response, or gives up the call. The future can be dropped at any time.
    pub(super) async fn receive(&mut self) -> Result<Option<Event>, ClientError> {
        let Some(call) = &mut self.call else { return self.connect().await };
        let broker = call.broker.clone();
        let response = match call.receive(&self.client.brokers).await {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(None),
            Err(error) => return self.failed(&broker, error),
        };
        if let Some(error) = passing_failure(&response) {
            return self.failed(&broker, error);
        }
        self.starting_since = None;
        Ok(response.event)
    }

    /// Half-closes the call, and waits until the broker has released its records, or falls silent.
    pub(super) async fn end(&mut self) {
        let Some(Call { broker, actions, mut responses, .. }) = self.call.take() else { return };
        drop(actions);
        drain(&self.client.brokers, &broker, &mut responses).await;
    }

    async fn connect(&mut self) -> Result<Option<Event>, ClientError> {
        self.starting_since.get_or_insert_with(Instant::now);
        sleep_until(self.retry_at).await;
        let broker = self.client.brokers.best();
        let locks = self.locks;
        let begin = move |broker: Connection, actions| async move {
            let mut request = Request::new(actions);
            if locks == Locks::Durable {
                request.metadata_mut().insert("mq-keep-locks", MetadataValue::from_static("true"));
            }
            broker.queue().streaming_pull(request).await
        };
        match Call::open(&self.client.brokers, &broker, begin).await {
            Ok(call) => self.call = Some(call),
            Err(error) => return self.failed(&broker, error),
        }
        // Sent only now: a broker that wakes up to a call that was given up would lock records for nobody.
        self.send(Action::Start(self.start.clone()));
        Ok(None)
    }

    /// Gives up the call. Returns the error only if another attempt is of no use.
    fn failed(&mut self, broker: &Connection, error: ClientError) -> Result<Option<Event>, ClientError> {
        self.call = None;
        self.client.brokers.note_failure(broker, &error);
        // A broker that stops asks for a long pause, which another broker does not need.
        let pause = if error.is_about_leader() { RETRY_PAUSE } else { error.retry_after().max(RETRY_PAUSE) };
        self.retry_at = Instant::now() + pause;
        let may_retry = error.may_pass() || error.reason() == ErrorReason::ResponsesNotRead;
        if may_retry
            && self.starting_since.map_or(Duration::ZERO, |since| since.elapsed()) < self.reconnect_timeout
        {
            return Ok(None);
        }
        self.starting_since = None;
        Err(error)
    }
}

/// The error of an ack that may succeed if it is sent again. A broker reports that only when it stops, or has not
/// reached the partition's leader for long, so the next attempt is better made on another one.
fn passing_failure(response: &StreamingPullResponse) -> Option<ClientError> {
    let Some(Event::Acked(result)) = &response.event else { return None };
    let errors = result.failures.iter().filter_map(|failure| failure.error.clone());
    errors.map(ClientError::from).find(ClientError::may_pass)
}
