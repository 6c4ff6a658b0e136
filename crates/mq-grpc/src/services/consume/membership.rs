//! Sends the heartbeats of the member of a Consume stream. [`rules::Membership`] says what they say, and when.

use crate::call::Call;
use crate::services::group::messages::not_negative;
use crate::status::rejected;
use futures::future::BoxFuture;
use mq_broker::api::Error;
use mq_broker::groups::{
    Assignment, Heartbeat, HeartbeatReply, Profile, Reply, Request, Subscription, TopicPartition,
};
use mq_broker::reader::RETRY_PAUSE;
use mq_broker::{BrokerSession, jittered, membership as rules};
use mq_proto::v1;
use mq_types::ErrorReason;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use uuid::Uuid;

const STALL_MAX: Duration = Duration::from_millis(rules::STALL_MS_MAX);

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
            sleep(jittered(RETRY_PAUSE)).await;
        }
    }

    async fn until_refused(self, subscription: Subscription) -> Error {
        self.broker.groups().until_member_is_refused(&self.group, &subscription).await
    }

    async fn heartbeat(self, heartbeat: Heartbeat, wait: Duration) -> Result<HeartbeatReply, Error> {
        let answered = timeout(wait, self.call(Request::Heartbeat(heartbeat))).await;
        answered.map_err(|_| rejected(&self.broker, Error::NoLeader { retry_after_ms: 0 }))??.try_into()
    }
}

pub(super) struct Membership {
    member: Member,
    rules: rules::Membership,
    /// The time 0 of `rules`.
    started_at: Instant,
    /// Completes when the client may no longer read what it has subscribed to.
    refusal: BoxFuture<'static, Error>,
    in_flight: Option<BoxFuture<'static, Result<HeartbeatReply, Error>>>,
    /// Frees the member's partitions as soon as its stream ends, instead of after the session timeout.
    pub(super) leaves_when_dropped: bool,
}

impl Membership {
    pub(super) fn new(call: &Call, subscribe: v1::Subscribe, client_id: String) -> Result<Membership, Error> {
        let broker = &call.broker;
        let is_resuming = call.flags.resumes_member && !subscribe.member_id.is_empty();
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
        let join = Heartbeat {
            group: member.group.clone(),
            member: member.id.clone(),
            session: Uuid::new_v4().as_u64_pair().1,
            profile,
            subscription: Some(subscription.clone()),
            is_resuming,
            ..Heartbeat::default()
        };
        Ok(Membership {
            refusal: Box::pin(member.clone().until_refused(subscription)),
            member,
            rules: rules::Membership::new(join),
            started_at: Instant::now(),
            in_flight: None,
            leaves_when_dropped: false,
        })
    }

    fn now_ms(&self) -> u64 {
        self.started_at.elapsed().as_millis() as u64
    }

    pub(super) fn member(&self) -> &Member {
        &self.member
    }

    pub(super) fn assignment(&self) -> &Assignment {
        self.rules.assignment()
    }

    pub(super) fn has_lease(&self) -> bool {
        self.rules.has_lease(self.now_ms())
    }

    /// Changes the subscription with the next heartbeat.
    pub(super) fn subscribe(&mut self, subscription: Subscription) {
        self.refusal = Box::pin(self.member.clone().until_refused(subscription.clone()));
        self.rules.subscribe(subscription);
    }

    /// Restarts the rebalance timeout with the next heartbeat.
    pub(super) fn note_progress(&mut self) {
        self.rules.note_progress();
    }

    /// Replaces the held heartbeat, so that the coordinator hears of a release at once.
    pub(super) fn beat_now(&mut self) {
        self.in_flight = None;
        self.rules.beat_now();
    }

    /// Waits for the answer to a heartbeat. If the future is dropped, the next call waits for the same one.
    ///
    /// # Errors
    /// The member is not in the group, its client is no longer allowed to be, or the coordinator cannot be reached from
    /// here.
    pub(super) async fn answered(
        &mut self,
        owned: impl FnOnce() -> Vec<TopicPartition>,
    ) -> Result<(), Error> {
        if self.in_flight.is_none() {
            sleep_until(self.started_at + Duration::from_millis(self.rules.next_heartbeat_ms())).await;
            let now_ms = self.now_ms();
            let heartbeat = self.rules.heartbeat(now_ms, owned);
            let wait = Duration::from_millis(self.rules.gives_up_at_ms() - now_ms);
            self.in_flight = Some(Box::pin(self.member.clone().heartbeat(heartbeat, wait)));
        }
        let reply = tokio::select! {
            biased;
            error = &mut self.refusal => Err(error),
            reply = self.in_flight.as_mut().expect("a heartbeat was sent") => reply,
        };
        self.in_flight = None;
        if self.member.epoch != 0
            && reply.as_ref().is_err_and(|error| error.reason() == ErrorReason::Forbidden)
        {
            tokio::spawn(self.leave(false)); // its partitions would lie idle until its session expires
        }
        self.rules.answered(reply?);
        self.member.epoch = self.rules.epoch();
        Ok(())
    }

    /// Leaves the group. No heartbeat may follow: it would join again.
    pub(super) fn leave(&mut self, coming_back: bool) -> impl Future<Output = Result<(), Error>> + use<> {
        let heartbeat = self.rules.leave(coming_back);
        (self.in_flight, self.member.epoch) = (None, 0);
        let member = self.member.clone();
        async move { member.heartbeat(heartbeat, STALL_MAX).await.map(drop) }
    }
}

/// A static member whose stream has broken keeps its partitions, but gives up its lease. Otherwise the same instance
/// would have to wait for that after a restart.
impl Drop for Membership {
    fn drop(&mut self) {
        let is_static = self.rules.is_static();
        if self.member.epoch != 0
            && (is_static || self.leaves_when_dropped)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(self.leave(is_static));
        }
    }
}

pub(super) fn subscription(topics: Vec<String>, pattern: String) -> Subscription {
    Subscription { topics, pattern, ..Subscription::default() }
}
