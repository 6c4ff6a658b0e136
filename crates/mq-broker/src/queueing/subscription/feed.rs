//! The tasks of one partition of a consumer: one pulls, and one sends acks while there are any. A feed with a dispatcher has no
//! task that pulls, and one that keeps its lease while it holds locks.

use super::held_locks::ConsumerLocks;
use super::shared::{Shared, State};
use crate::api::Error;
use crate::queueing::{Credit, LockOrigin, Locked, PULL_TIME_MAX, QueuePartition};
use mq_model::config::QueueConfig;
use mq_model::queues::{Ack, Operation, PrefetchChange, Pull, Pulled, Verdict};
use mq_node::{NO_LEADER, RETRY_PAUSE, jittered};
use mq_queues::client::consumer::{AckResult, FeedId};
use mq_queues::client::credit::PULL_BYTES_MAX;
use mq_queues::client::dispatcher::Grant;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// How often a get asks a leader that cannot tell yet whether its queue is empty. Each pull waits 1.5 s for that.
const GET_PULLS_MAX_COUNT: usize = 20;

pub(super) struct Feed {
    pub(super) id: FeedId,
    pub(super) of: QueuePartition,
    /// Held during a pull.
    pulling: tokio::sync::Mutex<()>,
    /// Whether a task tells the leader of a new prefetch.
    is_telling_prefetch: AtomicBool,
    /// For a holder: whether the leader has last said that records are ready, and whether a task waits for it to say so.
    has_ready: AtomicBool,
    is_watching: AtomicBool,
    /// For a feed with a dispatcher: whether a task keeps its lease.
    is_leased: AtomicBool,
}

/// Credit that is set aside for a pull. Dropping it gives it back.
struct Reserved<'a>(&'a Shared, FeedId);

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        let Reserved(shared, feed) = *self;
        shared.change(|state| state.consumer.free_reserved(feed, shared.now_ms()));
    }
}

impl Feed {
    pub(super) fn new(of: QueuePartition, id: FeedId) -> Feed {
        Feed {
            id,
            of,
            pulling: tokio::sync::Mutex::default(),
            is_telling_prefetch: AtomicBool::new(false),
            has_ready: AtomicBool::new(false),
            is_watching: AtomicBool::new(false),
            is_leased: AtomicBool::new(false),
        }
    }

    pub(super) fn spawn(self: Arc<Self>, shared: &Arc<Shared>) {
        if shared.state.lock().consumer.is_dispatched(self.id) {
            return self.lease_while_needed(shared, true);
        }
        let own = Arc::clone(shared);
        shared.spawn_until_closed(async move { Err(self.run(&own).await) });
    }

    /// Whether a feed with a dispatcher must keep its leader informed.
    fn needs_member_lease(&self, state: &mut State, now_ms: u64) -> bool {
        state.consumer.is_dispatched(self.id) && state.consumer.needs_lease(self.id, now_ms)
    }

    /// Starts the task that keeps the lease of a feed with a dispatcher. With `is_unsure`, the last pull may have had no reply,
    /// and only another one makes the leader take its records back.
    fn lease_while_needed(self: &Arc<Self>, shared: &Arc<Shared>, is_unsure: bool) {
        let is_needed = self.needs_member_lease(&mut shared.state.lock(), shared.now_ms());
        if !is_needed || self.is_leased.swap(true, Ordering::Relaxed) {
            return;
        }

        let feed = Arc::clone(self);
        let own = Arc::clone(shared);
        shared.spawn_until_closed(async move {
            if is_unsure {
                Box::pin(feed.renew_lease(&own)).await?;
            }
            loop {
                feed.keep_lease(&own).await?;
                // Locked until the flag is cleared, so that a later pull starts a task of its own.
                let mut state = own.state.lock();
                if !feed.needs_member_lease(&mut state, own.now_ms()) {
                    feed.is_leased.store(false, Ordering::Relaxed);
                    return Ok(());
                }
            }
        });
    }

    /// Pulls what the feed's dispatcher has granted; `None`: the consumer has no room any more.
    pub(super) async fn pull_granted(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
        grant: &Grant,
    ) -> Option<Result<Pulled, Error>> {
        let pull = self.demand(&mut shared.state.lock(), Some(grant))?;
        let _reserved = Reserved(shared, self.id);
        let pulled = self.pull(shared, &pull, true).await;
        self.lease_while_needed(shared, pulled.is_err());
        Some(pulled)
    }

    async fn run(&self, shared: &Arc<Shared>) -> Error {
        loop {
            let pulled = match shared.cancelled.is_cancelled() {
                true => self.keep_lease(shared).await,
                false => {
                    let step = pin!(self.step(shared));
                    shared.cancelled.run_until_cancelled(step).await.unwrap_or(Ok(()))
                }
            };
            match pulled {
                Ok(()) => {}
                Err(error) if shared.session.parts.queues.may_retry(&error) => {
                    sleep(jittered(RETRY_PAUSE)).await;
                }
                Err(error) => return error,
            }
        }
    }

    /// Pulls once: for records, or to renew the lease.
    async fn step(&self, shared: &Shared) -> Result<(), Error> {
        let demand = async {
            loop {
                let with_room = |state: &mut State| {
                    (state.pulled.is_empty() && state.consumer.has_room(self.id))
                        .then(|| state.shared_credit.clone())
                };
                let shared_credit = shared.wait_for(with_room).await;
                let _wakeup = match &shared_credit {
                    Some(credit) => credit.until_room().await,
                    None => None,
                };
                if let Some(pull) = self.demand(&mut shared.state.lock(), None) {
                    return pull;
                }
            }
        };
        let pull = tokio::select! {
            biased;
            pull = demand => pull,
            () = self.until_lease_is_due(shared) => return Box::pin(self.renew_lease(shared)).await,
        };
        let _reserved = (pull.records_max > 0).then(|| Reserved(shared, self.id));
        self.pull(shared, &pull, true).await.map(drop)
    }

    /// The next pull for records; `None`: another feed has taken the room.
    fn demand(&self, state: &mut State, grant: Option<&Grant>) -> Option<Pull> {
        if !state.can_take() {
            return None;
        }
        let count_max = state.consumer_locks.as_ref().map_or(u64::MAX, ConsumerLocks::pull_records_max);
        let reserve = |count| state.shared_credit.as_ref().map_or(count, |shared| shared.reserve(count));
        let reserve = |count: u64| reserve(count.min(count_max));
        let pull = match grant {
            Some(grant) => state.consumer.pull_granted(self.id, grant, reserve),
            None => state.consumer.pull_records(self.id, reserve),
        };
        state.count_locks();
        pull
    }

    async fn keep_lease(&self, shared: &Shared) -> Result<(), Error> {
        self.until_lease_is_due(shared).await;
        Box::pin(self.renew_lease(shared)).await
    }

    async fn until_lease_is_due(&self, shared: &Shared) {
        let idle_ms = shared.state.lock().consumer.idle_ms_max(self.id, shared.now_ms());
        let changed = shared.session.node().views.leader_changed(self.of.resolved().quorum);
        let _ = timeout(Duration::from_millis(idle_ms), changed).await;
    }

    async fn renew_lease(&self, shared: &Shared) -> Result<(), Error> {
        let is_needed = shared.change(|state| state.consumer.needs_lease(self.id, shared.now_ms()));
        // Until it has succeeded: a new leader waits only briefly for the locks of its predecessor.
        while is_needed && let Err(error) = self.announce(shared).await {
            if !shared.session.parts.queues.may_retry(&error) {
                return Err(error);
            }
            sleep(jittered(RETRY_PAUSE)).await;
        }
        Ok(())
    }

    /// Tells the leader the consumer's role, and asks for nothing.
    pub(super) async fn announce(&self, shared: &Shared) -> Result<Pulled, Error> {
        let pull = {
            let state = shared.state.lock();
            state.consumer.pull_nothing(state.can_take(), shared.now_ms())
        };
        self.pull(shared, &pull, false).await
    }

    /// Tells the leader a new prefetch in the background. If that fails, the next pull tells it. One request is in flight
    /// at a time, or a client could fill the memory by changing its prefetch.
    pub(super) fn tell_prefetch(self: Arc<Self>, shared: &Arc<Shared>) {
        let is_known =
            !shared.state.lock().consumer.is_dispatched(self.id) || self.is_leased.load(Ordering::Relaxed);
        if is_known
            && !shared.cancelled.is_cancelled()
            && !self.is_telling_prefetch.swap(true, Ordering::Relaxed)
        {
            shared.runtime.spawn(self.send_prefetches(Arc::clone(shared)));
        }
    }

    async fn send_prefetches(self: Arc<Self>, shared: Arc<Shared>) {
        loop {
            let prefetch = shared.state.lock().consumer.prefetch();
            let change = PrefetchChange { consumer: shared.id, prefetch };
            drop(shared.session.queues().call(&self.of, Operation::SetPrefetch(change)).await);
            // Locked until the flag is cleared, so that a later change starts a task of its own.
            let state = shared.state.lock();
            if state.consumer.prefetch().revision == prefetch.revision || shared.cancelled.is_cancelled() {
                self.is_telling_prefetch.store(false, Ordering::Relaxed);
                return;
            }
        }
    }

    pub(super) async fn get(&self, shared: &Shared) -> Result<Option<Locked>, Error> {
        let one = Credit { records: 1, bytes: PULL_BYTES_MAX }.pull(0, shared.state.lock().consumer.lock_ms);
        for _ in 0..GET_PULLS_MAX_COUNT {
            match self.pull(shared, &one, false).await {
                Ok(pulled) if !pulled.is_inconclusive => return Ok(Locked::new(&self.of, pulled)),
                // After a lost reply, as at a leader change, the next pull makes the leader take its record back.
                Ok(_) | Err(Error::OutcomeUnknown { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let problem = "the queue's leader timed out checking for ready records".to_owned();
        Err(Error::Overloaded { problem, retry_after_ms: 0 })
    }

    pub(super) fn has_ready(&self) -> bool {
        self.has_ready.load(Ordering::Acquire)
    }

    /// Waits in the background for records to be ready, and locks none. The wait outlasts the call that has begun it, so a
    /// record in one partition makes no other be asked again.
    pub(super) fn watch(self: &Arc<Self>, shared: &Arc<Shared>, credit: Credit) {
        if self.has_ready() || self.is_watching.swap(true, Ordering::AcqRel) {
            return;
        }
        let (feed, shared, runtime) = (Arc::clone(self), Arc::clone(shared), &shared.runtime);
        runtime.spawn(async move {
            let until = Instant::now() + PULL_TIME_MAX;
            let ready = shared.session.queues().until_ready(&[&feed.of], credit, until).await;
            feed.has_ready.store(matches!(ready, Ok(Some(_))), Ordering::Release);
            shared.change(|state| {
                state.consumer.failure = state.consumer.failure.take().or(ready.err());
                feed.is_watching.store(false, Ordering::Release);
            });
        });
    }

    /// Locks what is ready now.
    pub(super) async fn take(&self, shared: &Shared, credit: Credit) -> Result<(), Error> {
        let pull = credit.pull(0, shared.state.lock().consumer.lock_ms);
        let pulled = self.pull(shared, &pull, true).await;
        self.has_ready.store(pulled.as_ref().is_ok_and(|pulled| pulled.has_more), Ordering::Release);
        pulled.map(drop)
    }

    /// How long a worker's locks last; `None`: the consumer is no worker, or the queue's `lock.ms` applies.
    fn hold_ms(&self, shared: &Shared) -> Option<u32> {
        let default_ms = shared.default_lock_ms?;
        if let own_ms @ 1.. = shared.state.lock().consumer.lock_ms {
            return Some(own_ms);
        }
        let image = shared.session.node().images.current();
        let info = image.topics.get(&self.of.queue.topic.id)?.queues.get(&self.of.queue.group)?;
        (!info.configs.contains_key(QueueConfig::LOCK_MS)).then_some(default_ms)
    }

    /// With `queues_records`, the records go to those who call [`Subscription::next`](super::Subscription::next). If the
    /// future is dropped, the next pull makes the leader take them back.
    async fn pull(&self, shared: &Shared, pull: &Pull, queues_records: bool) -> Result<Pulled, Error> {
        let _pulling = self.pulling.lock().await;
        // A leader that does not know the consumer is told its locks by the second pull.
        for _ in 0..3 {
            // In a block, or an idle consumer's task would keep the memory for one more copy of its pull.
            let reply = {
                let is_stopping = shared.session.parts.queues.interrupts_consumers();
                let mut pull = shared.state.lock().consumer.sending(self.id, pull, is_stopping);
                pull.lock_ms = self.hold_ms(shared).unwrap_or(pull.lock_ms);
                let patience = shared.session.parts.queues.limit_wait(&self.of, &mut pull);
                timeout(patience, shared.session.queues().pull_for(&self.of, pull))
            };
            let pulled = reply.await;
            let mut pulled = pulled.unwrap_or(Err(NO_LEADER))?;
            shared.change(|state| {
                // Nobody would take the records any more, so the reply counts as lost.
                if queues_records && shared.cancelled.is_cancelled() {
                    return;
                }
                state.consumer.pulled(self.id, &pulled, shared.now_ms());
                let lost = state.consumer.lose(self.id, std::mem::take(&mut pulled.lost));
                if !lost.is_empty() {
                    state.lost.push((LockOrigin::of(&self.of), lost));
                    shared.has_lost.notify_one();
                }

                let deliveries =
                    if queues_records { std::mem::take(&mut pulled.deliveries) } else { Vec::new() };
                state.pulled.extend(Locked::new(&self.of, Pulled { deliveries, lost: Vec::new(), ..pulled }));
            });
            if !pulled.is_unknown {
                return Ok(pulled);
            }
        }
        Err(NO_LEADER)
    }

    pub(super) fn acknowledge(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
        mut ack: Ack,
    ) -> oneshot::Receiver<AckResult> {
        if ack.verdict() == Verdict::Renew {
            ack.delay_ms = ack.delay_ms.or_else(|| self.hold_ms(shared));
        }

        let (sender, result) = oneshot::channel();
        if shared.change(|state| state.consumer.acknowledge(self.id, ack, sender, shared.now_ms())) {
            shared.runtime.spawn(Arc::clone(self).send_acks(Arc::clone(shared)));
        }
        result
    }

    async fn send_acks(self: Arc<Self>, shared: Arc<Shared>) {
        loop {
            let Some(acks) = shared.state.lock().consumer.next_acks(self.id, shared.now_ms()) else { return };
            let lost = match acks.is_empty() {
                true => Ok(Vec::new()),
                false => shared.session.queues().acknowledge(&self.of, acks).await,
            };
            let may_repeat = lost.is_err() && shared.session.node().check_running().is_ok();
            match shared
                .change(|state| state.consumer.acks_answered(self.id, lost, may_repeat, shared.now_ms()))
            {
                Some(results) => results.for_each(|(sender, result)| drop(sender.send(result))),
                None => sleep(jittered(RETRY_PAUSE)).await,
            }
        }
    }
}
