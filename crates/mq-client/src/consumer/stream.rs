//! A consumer's stream, which is opened again with the same member id when it breaks, on another broker if need be.

use std::time::Duration;

use mq_proto::v1::{
    CommittedOffset, ConsumeRequest, ConsumeResponse, ErrorReason, FetchedPartition, Subscribe,
    consume_request::Action, consume_response::Event,
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::{
    brokers::PROBE_DELAY, client::Client, connection::Connection, error::ClientError, reader::RETRY_PAUSE,
};

/// The most actions that wait to be sent. If a broker does not receive them, the consumer opens a new stream.
const ACTIONS_MAX: usize = 1_024;
/// The longest pause between two attempts to join. A static member's predecessor may leave long before its lease ends.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Stream {
    client: Client,
    subscribe: Subscribe,
    reconnect_timeout: Duration,
    call: Option<Call>,
    /// The last call that had joined, until the next one has fenced it. Dropping a call half-closes it, and then its
    /// broker, which may only have been slow, would take the member out of the group.
    abandoned: Option<Call>,
    /// Since when the consumer has been trying to join.
    joining_since: Option<Instant>,
    retry_at: Instant,
}

#[derive(Debug)]
struct Call {
    broker: Connection,
    actions: mpsc::Sender<ConsumeRequest>,
    responses: Streaming<ConsumeResponse>,
    has_joined: bool,
    /// When to find out whether the broker hangs, if no response comes.
    check_at: Instant,
}

#[expect(clippy::large_enum_variant, reason = "it is never stored, and the large variant is the usual one")]
pub(super) enum Received {
    /// A new call has joined the group. The member has these partitions, and no others.
    Joined(Vec<CommittedOffset>),
    Event(Event),
    Nothing,
}

impl Stream {
    pub(super) fn new(client: Client, subscribe: Subscribe, reconnect_timeout: Duration) -> Stream {
        Stream {
            client,
            subscribe,
            reconnect_timeout,
            call: None,
            abandoned: None,
            joining_since: None,
            retry_at: Instant::now(),
        }
    }

    pub(super) fn member_id(&self) -> &str {
        &self.subscribe.member_id
    }

    pub(super) fn has_joined(&self) -> bool {
        self.call.as_ref().is_some_and(|call| call.has_joined)
    }

    /// Sends an action, if there is one. It is lost if the call has ended, and [`Stream::receive`] then says why.
    pub(super) fn send(&mut self, action: Option<Action>) {
        if action.is_some()
            && let Some(call) = &self.call
            && let Err(mpsc::error::TrySendError::Full(_)) = call.actions.try_send(ConsumeRequest { action })
        {
            self.abandon();
        }
    }

    /// Takes one step: opens a call, or receives a response. The future can be dropped at any time.
    pub(super) async fn receive(&mut self) -> Result<Received, ClientError> {
        let Some(call) = &mut self.call else { return self.connect().await };
        let response = timeout_at(call.check_at, call.responses.message()).await;
        call.check_at = Instant::now() + PROBE_DELAY;
        let (brokers, broker) = (&self.client.brokers, call.broker.clone());
        let event = match response {
            Ok(Ok(Some(response))) => response.event,
            Ok(Ok(None)) => {
                return self.failed(&broker, broker.error(&Status::unavailable("the stream has ended")));
            }
            Ok(Err(status)) => return self.failed(&broker, broker.error(&status)),
            Err(_) if brokers.is_silent(&broker) => {
                let (endpoint, waited) =
                    (broker.endpoint().to_owned(), self.client.options().silence_timeout);
                return self.failed(&broker, ClientError::TimedOut { endpoint, waited });
            }
            Err(_) => {
                brokers.suspect(&broker);
                None
            }
        };
        match event {
            Some(Event::Assigned(assigned)) if !call.has_joined => {
                call.has_joined = true;
                self.subscribe.member_id = assigned.member_id;
                (self.abandoned, self.joining_since) = (None, None);
                Ok(Received::Joined(assigned.added))
            }
            // The broker keeps trying by itself, but it may be cut off from the partition's leader.
            Some(Event::Fetched(FetchedPartition { error: Some(error), .. })) if error.retriable => {
                match error.reason() == ErrorReason::NoLeader && brokers.has_other_than(&broker) {
                    true => self.failed(&broker, error.into()),
                    false => Ok(Received::Nothing),
                }
            }
            event => Ok(event.map_or(Received::Nothing, Received::Event)),
        }
    }

    /// Waits until the broker ends the call, or falls silent.
    pub(super) async fn ended(&mut self) {
        let Some(Call { broker, responses, .. }) = &mut self.call else { return };
        let drained = async {
            while let Ok(Some(_)) = responses.message().await {}
            Ok(())
        };
        let _ = self.client.brokers.unless_silent(broker, drained).await;
    }

    async fn connect(&mut self) -> Result<Received, ClientError> {
        sleep_until(self.retry_at).await;
        let broker = self.client.brokers.best();
        let (actions, queue) = mpsc::channel(ACTIONS_MAX);
        let opened = async {
            let mut group = broker.connect_again().await?.group();
            group.consume(ReceiverStream::new(queue)).await.map_err(|status| broker.error(&status))
        };
        let responses = match self.client.brokers.unless_silent(&broker, opened).await {
            Ok(responses) => responses.into_inner(),
            Err(error) => return self.failed(&broker, error),
        };
        let check_at = Instant::now() + PROBE_DELAY;
        self.call = Some(Call { broker, actions, responses, has_joined: false, check_at });
        self.subscribe.stream_number += 1;
        // Sent only now: a broker that wakes up to a call that was given up would join with it.
        self.send(Some(Action::Subscribe(self.subscribe.clone())));
        Ok(Received::Nothing)
    }

    /// Gives up the call. Returns the error only if another attempt is of no use.
    fn failed(&mut self, broker: &Connection, error: ClientError) -> Result<Received, ClientError> {
        self.abandon();
        self.client.brokers.note_failure(broker, &error);
        // A broker that stops asks for a long pause, which another broker does not need.
        let pause = if error.is_about_leader() {
            RETRY_PAUSE
        } else {
            error.retry_after().clamp(RETRY_PAUSE, RETRY_PAUSE_MAX)
        };
        self.retry_at = Instant::now() + pause;
        let may_retry = match error.reason() {
            ErrorReason::UnknownMember | ErrorReason::ResponsesNotRead | ErrorReason::InstanceInUse => true,
            // Only this consumer uses its member id, so a call that it has given up has joined late, as level 1 allows.
            ErrorReason::FencedEpoch => true,
            _ => error.may_pass(),
        };
        if may_retry && self.joining_since.get_or_insert_with(Instant::now).elapsed() < self.reconnect_timeout
        {
            return Ok(Received::Nothing);
        }
        self.joining_since = None;
        Err(error)
    }

    fn abandon(&mut self) {
        if let Some(call) = self.call.take().filter(|call| call.has_joined) {
            self.abandoned = Some(call);
        }
    }
}
