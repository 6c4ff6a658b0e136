//! Keeps the member of a Consume stream in its group.
//!
//! One heartbeat is always on its way. The coordinator holds it until the member's partitions change, so a rebalance
//! waits for no interval. Each answer renews the *lease*: the time for which no other member can get the partitions.

use crate::services::group::messages::not_negative;
use crate::status::rejected;
use futures::future::BoxFuture;
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_broker::cursor::RETRY_PAUSE;
use mq_broker::groups::{
    Assignment, Heartbeat, HeartbeatReply, Leave, Owned, Profile, Reply, Request, Subscription,
    TopicPartition,
};
use mq_proto::v1;
use mq_types::ErrorReason;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use uuid::Uuid;

/// How long joining may take. The first group of a cluster waits until the coordinators are created.
const JOIN_WAIT_MAX: Duration = Duration::from_secs(20);
/// For how long a coordinator that is missing or overloaded is hidden from the client. Longer than a failover.
const STALL_MAX: Duration = Duration::from_secs(5);
/// The least time between two heartbeats without a change. A busy coordinator may answer without holding them.
const HEARTBEAT_PAUSE_MIN: Duration = Duration::from_millis(100);
pub(super) const WRONG_REPLY: Error =
    Error::Internal { what: "the coordinator has answered another request" };

/// A member as it calls its coordinator.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) broker: BrokerSession,
    pub(super) group: String,
    pub(super) id: String,
    /// 0 while the member is not in the group.
    pub(super) epoch: i32,
}

impl Member {
    /// Repeats a request until a coordinator answers it. If none does, the heartbeats end the stream.
    pub(super) async fn call(&self, request: Request) -> Result<Reply, Error> {
        let begun = Instant::now();
        let mut unknown = None;
        loop {
            let error = match self.broker.waiting_for_leaders(STALL_MAX).groups().call(request.clone()).await
            {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            match error.reason() {
                // A later refusal must not make the client think that nothing was committed.
                ErrorReason::OutcomeUnknown if matches!(request, Request::Commit(_)) => unknown = Some(error),
                ErrorReason::OutcomeUnknown | ErrorReason::NoLeader | ErrorReason::NotLeader => {}
                ErrorReason::Overloaded if begun.elapsed() < STALL_MAX => {}
                _ => return Err(unknown.unwrap_or(error)),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn until_refused(self, subscription: Subscription) -> Error {
        self.broker.groups().until_member_is_refused(&self.group, &subscription).await
    }

    async fn heartbeat(self, heartbeat: Heartbeat, wait: Duration) -> Result<HeartbeatReply, Error> {
        let answered = timeout(wait, self.call(Request::Heartbeat(heartbeat))).await;
        match answered.map_err(|_| rejected(&self.broker, Error::NoLeader { retry_after_ms: 0 }))?? {
            Reply::Heartbeat(reply) => Ok(reply),
            _ => Err(WRONG_REPLY),
        }
    }
}

/// A heartbeat that is on its way.
struct InFlight {
    reply: BoxFuture<'static, Result<HeartbeatReply, Error>>,
    sent_at: Instant,
    subscription: Option<Subscription>,
}

pub(super) struct Membership {
    member: Member,
    session: u64,
    profile: Profile,
    /// The subscription, until the coordinator has confirmed it.
    subscription: Option<Subscription>,
    /// Completes when the client may no longer read what it has subscribed to.
    refusal: BoxFuture<'static, Error>,
    assignment: Assignment,
    in_flight: Option<InFlight>,
    next_at: Instant,
    lease_ends_at: Instant,
    hold_ms: u32,
}

impl Membership {
    pub(super) fn new(
        broker: &BrokerSession,
        subscribe: v1::Subscribe,
        client_id: String,
    ) -> Result<Membership, Error> {
        let profile = Profile {
            instance: subscribe.instance_id,
            client_id,
            address: broker.session().address.to_string(),
            rack: subscribe.rack,
            session_timeout_ms: not_negative("session_timeout_ms", subscribe.session_timeout_ms)?,
            rebalance_timeout_ms: not_negative("rebalance_timeout_ms", subscribe.rebalance_timeout_ms)?,
            session_number: not_negative("stream_number", subscribe.stream_number)?,
            ..Profile::default()
        };
        let id =
            if subscribe.member_id.is_empty() { Uuid::new_v4().to_string() } else { subscribe.member_id };
        let member = Member { broker: broker.clone(), group: subscribe.group, id, epoch: 0 };
        let subscription = subscription(subscribe.topics, subscribe.topic_pattern);
        Ok(Membership {
            refusal: Box::pin(member.clone().until_refused(subscription.clone())),
            member,
            session: Uuid::new_v4().as_u64_pair().1,
            profile,
            subscription: Some(subscription),
            assignment: Assignment::default(),
            in_flight: None,
            next_at: Instant::now(),
            lease_ends_at: Instant::now(),
            hold_ms: 0,
        })
    }

    pub(super) fn member(&self) -> &Member {
        &self.member
    }

    pub(super) fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    /// Whether records may be sent. A broker that is cut off cannot know that another member has the partitions.
    pub(super) fn has_lease(&self) -> bool {
        Instant::now() < self.lease_ends_at
    }

    /// Changes the subscription with the next heartbeat.
    pub(super) fn subscribe(&mut self, subscription: Subscription) {
        self.refusal = Box::pin(self.member.clone().until_refused(subscription.clone()));
        self.subscription = Some(subscription);
    }

    /// Replaces the held heartbeat, so that the coordinator hears of a release at once.
    pub(super) fn beat_now(&mut self) {
        (self.in_flight, self.next_at) = (None, Instant::now());
    }

    /// Waits for the answer to a heartbeat. If the future is dropped, the next call waits for the same one.
    ///
    /// # Errors
    /// The member is not in the group, its client is no longer allowed to be, or the coordinator cannot be reached from
    /// here. A third of the session timeout is left after the lease, in which the client can reach it through another
    /// broker.
    pub(super) async fn answered(
        &mut self,
        owned: impl FnOnce() -> Vec<TopicPartition>,
    ) -> Result<(), Error> {
        if self.in_flight.is_none() {
            sleep_until(self.next_at).await;
            self.in_flight = Some(self.send(owned));
        }
        let reply = tokio::select! {
            biased;
            error = &mut self.refusal => Err(error),
            reply = &mut self.in_flight.as_mut().expect("a heartbeat was sent").reply => reply,
        };
        let InFlight { sent_at, subscription, .. } = self.in_flight.take().expect("a heartbeat was sent");
        if self.member.epoch != 0
            && reply.as_ref().is_err_and(|error| error.reason() == ErrorReason::Forbidden)
        {
            tokio::spawn(self.leave(false)); // its partitions would lie idle until its session expires
        }
        let reply = reply?;
        self.subscription.take_if(|wanted| subscription.as_ref() == Some(wanted));
        self.next_at = if reply.epoch == self.member.epoch { sent_at + HEARTBEAT_PAUSE_MIN } else { sent_at };
        self.member.epoch = reply.epoch;
        self.lease_ends_at = sent_at + Duration::from_millis(reply.lease_ms.into());
        self.hold_ms = reply.interval_ms;
        if let Some(assignment) = reply.assignment {
            self.assignment = assignment;
        }
        Ok(())
    }

    fn send(&self, owned: impl FnOnce() -> Vec<TopicPartition>) -> InFlight {
        let sent_at = Instant::now();
        let lease_left = self.lease_ends_at.saturating_duration_since(sent_at);
        // After a late answer, as in a failover, holding this heartbeat too would pause the records.
        let may_hold = lease_left > Duration::from_millis(self.hold_ms.into()) * 2;
        let heartbeat = Heartbeat {
            subscription: self.subscription.clone(),
            owned: (!self.assignment.revoking.is_empty()).then(|| Owned { partitions: owned() }),
            max_wait_ms: if may_hold { self.hold_ms } else { 0 },
            ..self.heartbeat()
        };
        let wait = if self.member.epoch == 0 { JOIN_WAIT_MAX } else { lease_left.max(STALL_MAX) };
        let reply = Box::pin(self.member.clone().heartbeat(heartbeat, wait));
        InFlight { reply, sent_at, subscription: self.subscription.clone() }
    }

    /// Leaves the group. No heartbeat may follow: it would join again.
    pub(super) fn leave(&mut self, coming_back: bool) -> impl Future<Output = Result<(), Error>> + use<> {
        let heartbeat = Heartbeat { leave: Some(Leave { coming_back }), ..self.heartbeat() };
        (self.in_flight, self.member.epoch) = (None, 0);
        let member = self.member.clone();
        async move { member.heartbeat(heartbeat, STALL_MAX).await.map(drop) }
    }

    fn heartbeat(&self) -> Heartbeat {
        Heartbeat {
            group: self.member.group.clone(),
            member: self.member.id.clone(),
            epoch: self.member.epoch,
            session: self.session,
            profile: self.profile.clone(),
            ..Heartbeat::default()
        }
    }
}

/// A static member whose stream has broken keeps its partitions, but gives up its lease. Otherwise the same instance
/// would have to wait for that after a restart.
impl Drop for Membership {
    fn drop(&mut self) {
        if self.member.epoch != 0
            && !self.profile.instance.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(self.leave(true));
        }
    }
}

pub(super) fn subscription(topics: Vec<String>, pattern: String) -> Subscription {
    Subscription { topics, pattern, assignor: String::new() }
}
