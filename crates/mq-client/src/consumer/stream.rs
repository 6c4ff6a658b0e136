//! A consumer's stream, which is opened again with the same member id when it breaks, on another broker if need be.

use std::time::Duration;

use mq_proto::v1::{
    CommittedOffset, ConsumeRequest, ConsumeResponse, ErrorReason, FetchedPartition, Subscribe,
    consume_request::Action, consume_response::Event,
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tonic::{Request, metadata::MetadataValue};

use crate::{
    call::{Call, drain},
    client::Client,
    connection::Connection,
    error::ClientError,
    jitter::jittered,
    reader::RETRY_PAUSE,
};

/// The longest pause between two attempts to join. A static member's predecessor may leave long before its lease ends.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Stream {
    client: Client,
    subscribe: Subscribe,
    reconnect_timeout: Duration,
    call: Option<Call<ConsumeRequest, ConsumeResponse>>,
    /// Whether `call` has joined the group.
    has_joined: bool,
    membership: Membership,
    /// The last call that had joined, until the next one has fenced it. Dropping a call half-closes it, and then its
    /// broker, which may only have been slow, would take the member out of the group.
    abandoned: Option<Call<ConsumeRequest, ConsumeResponse>>,
    /// Since when the consumer has been trying to join.
    joining_since: Option<Instant>,
    retry_at: Instant,
}

/// The consumer's place in its group, according to the last response.
#[derive(Debug, PartialEq)]
enum Membership {
    New,
    Member,
    Removed,
}

pub(super) enum Received {
    /// A new call has joined the group. The member has these partitions, and no others.
    Joined(Vec<CommittedOffset>),
    /// The same for a member that was removed. Its positions are void, because a log may have been truncated.
    Rejoined(Vec<CommittedOffset>),
    Event(Event),
    /// The group has removed the member for being too slow. The next call joins again.
    Evicted(ClientError),
    Nothing,
}

impl Stream {
    pub(super) fn new(client: Client, subscribe: Subscribe, reconnect_timeout: Duration) -> Stream {
        Stream {
            client,
            subscribe,
            reconnect_timeout,
            call: None,
            has_joined: false,
            membership: Membership::New,
            abandoned: None,
            joining_since: None,
            retry_at: Instant::now(),
        }
    }

    pub(super) fn member_id(&self) -> &str {
        &self.subscribe.member_id
    }

    pub(super) fn group(&self) -> &str {
        &self.subscribe.group
    }

    pub(super) fn topics(&self) -> &[String] {
        &self.subscribe.topics
    }

    pub(super) fn has_joined(&self) -> bool {
        self.has_joined
    }

    /// Sends an action, if there is one. It is lost if the call has ended, and [`Stream::receive`] then says why. If
    /// the broker does not take the actions, the call is given up.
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
        let (brokers, broker) = (&self.client.brokers, call.broker.clone());
        let event = match call.receive(brokers).await {
            Ok(response) => response.and_then(|response| response.event),
            Err(error) => return self.failed(&broker, error),
        };
        match event {
            Some(Event::Assigned(assigned)) if !self.has_joined => {
                self.has_joined = true;
                self.subscribe.member_id = assigned.member_id;
                (self.abandoned, self.joining_since) = (None, None);
                match std::mem::replace(&mut self.membership, Membership::Member) {
                    Membership::New | Membership::Member => Ok(Received::Joined(assigned.added)),
                    Membership::Removed => Ok(Received::Rejoined(assigned.added)),
                }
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
        drain(&self.client.brokers, broker, responses).await;
    }

    async fn connect(&mut self) -> Result<Received, ClientError> {
        sleep_until(self.retry_at).await;
        let broker = self.client.brokers.best();
        let is_resuming = self.membership == Membership::Member;
        let begin = move |broker: Connection, actions| async move {
            let mut request = Request::new(actions);
            if is_resuming {
                request.metadata_mut().insert("mq-resume-member", MetadataValue::from_static("true"));
            }
            broker.group().consume(request).await
        };
        match Call::open(&self.client.brokers, &broker, begin).await {
            Ok(call) => self.call = Some(call),
            Err(error) => return self.failed(&broker, error),
        }
        self.subscribe.stream_number += 1;
        // Sent only now: a broker that wakes up to a call that was given up would join with it.
        self.send(Some(Action::Subscribe(self.subscribe.clone())));
        Ok(Received::Nothing)
    }

    /// Gives up the call. Returns the error only if another attempt is of no use.
    fn failed(&mut self, broker: &Connection, error: ClientError) -> Result<Received, ClientError> {
        self.abandon();
        if error.reason() == ErrorReason::UnknownMember && self.membership == Membership::Member {
            self.membership = Membership::Removed;
        }
        self.client.brokers.note_failure(broker, &error);
        // A broker that stops asks for a long pause, which another broker does not need.
        let pause = if error.is_about_leader() {
            RETRY_PAUSE
        } else {
            error.retry_after().clamp(RETRY_PAUSE, RETRY_PAUSE_MAX)
        };
        self.retry_at = Instant::now() + jittered(pause);
        let may_retry = match error.reason() {
            ErrorReason::UnknownMember | ErrorReason::ResponsesNotRead | ErrorReason::InstanceInUse => true,
            // Only this consumer uses its member id, so a call that it has given up has joined late, as level 1 allows.
            ErrorReason::FencedEpoch => true,
            _ => error.may_pass(),
        };
        if may_retry && self.joining_since.get_or_insert_with(Instant::now).elapsed() < self.reconnect_timeout
        {
            return Ok(if error.is_eviction() { Received::Evicted(error) } else { Received::Nothing });
        }
        self.joining_since = None;
        Err(error)
    }

    fn abandon(&mut self) {
        let call = self.call.take();
        if std::mem::take(&mut self.has_joined) {
            self.abandoned = call;
        }
    }
}
