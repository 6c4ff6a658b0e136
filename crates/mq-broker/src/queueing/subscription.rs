//! A consumer of queues, on the broker that its client is connected to.
//!
//! [`Consumer`] has the rules. Here are the calls of its client, and in `shared` its state. A subscriber with one partition
//! waits there itself (`feed`). One with several is a member of each queue's `dispatcher` (`membership`).

mod dispatcher;
mod feed;
mod held_locks;
mod membership;
mod options;
mod shared;
mod shared_credit;

pub(crate) use dispatcher::Dispatchers;
pub(super) use held_locks::HeldLocks;
pub use options::{SubscribeOptions, WorkerOptions};
pub use shared_credit::SharedCredit;

use super::{Credit, LockOrigin, Locked, QueuePartition, ResolvedQueue};
use crate::BrokerSession;
use crate::api::Error;
use mq_model::queues::{Ack, Delivery, LostLock, Role, Token, Verdict};
use mq_node::NO_LEADER;
use mq_queues::client::credit::PULL_BYTES_MAX;
use mq_types::batch::Record;
use parking_lot::Mutex;
use shared::{Shared, State};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

/// A consumer. Dropping it closes it in the background.
pub struct Subscription {
    shared: Arc<Shared>,
}

impl Subscription {
    /// Makes the consumer known to the leaders that can be reached, and starts its feeds.
    pub(crate) async fn start(
        session: BrokerSession,
        queues: &[ResolvedQueue],
        options: SubscribeOptions,
    ) -> Result<Subscription, Error> {
        let consumer = options.consumer();
        let SubscribeOptions { role, label, shared_credit, worker, .. } = options;
        let is_stop_expected =
            consumer.keeps_locks.then(|| session.parts.queues.is_stop_expected.subscribe());
        if is_stop_expected.as_ref().is_some_and(|is_expected| *is_expected.borrow()) {
            return session.count_if_error(Err(NO_LEADER));
        }

        let state = State {
            is_resumable: consumer.session.is_some(),
            consumer,
            shared_credit: shared_credit.clone(),
            feeds: BTreeMap::new(),
            dispatchers: BTreeMap::new(),
            pulled: VecDeque::new(),
            lost: Vec::new(),
            consumer_locks: session.parts.queues.held_locks.as_ref().map(HeldLocks::join),
        };
        let shared = Arc::new(Shared {
            id: session.parts.queues.new_consumer_id(),
            label: super::holder_label(&label, session.session()),
            session,
            runtime: Handle::current(),
            started_at: Instant::now(),
            default_lock_ms: worker.as_ref().map(|worker| worker.default_lock_ms),
            state: Mutex::new(state),
            changed: Notify::new(),
            has_lost: Notify::new(),
            room_order: tokio::sync::Mutex::default(),
            cancelled: CancellationToken::new(),
            closed: CancellationToken::new(),
            is_stop_expected,
        });
        shared_credit.inspect(|credit| credit.join(&shared));
        shared.state.lock().read_shared_limit();
        let subscription = Subscription { shared: Arc::clone(&shared) };
        let partitions_count: usize = queues.iter().map(|queue| queue.topic.partitions.len()).sum();
        if role == Role::Subscriber && partitions_count > 1 {
            for queue in queues {
                shared.join(queue);
            }
        }

        let feeds = shared.add_feeds(queues, worker.as_ref());
        if role != Role::Holder {
            let is_resumed = worker.is_some_and(|worker| worker.stream_number > 1 || !worker.held.is_empty());
            shared.announce_start(&feeds, is_resumed).await?;
        }
        feeds.into_iter().for_each(|feed| feed.spawn(&shared));
        let distinct = BTreeMap::from_iter(queues.iter().map(|queue| (queue.id, queue)));
        distinct.into_values().for_each(|queue| shared.spawn_membership(queue.clone()));
        Ok(subscription)
    }

    /// The next records. Nothing is lost if the future is dropped. After [`Subscription::cancel`] it never completes.
    ///
    /// # Errors
    /// A queue is gone, the client may no longer read it, or the broker stops. No more records will come.
    pub async fn next(&self) -> Result<Locked, Error> {
        self.shared.until_isolation_ends().await;
        let next = |state: &mut State| match state.hand_out(usize::MAX, self.shared.now_ms()) {
            Some(locked) => Some(Ok(locked)),
            None => state.consumer.failure.clone().filter(|_| !self.shared.cancelled.is_cancelled()).map(Err),
        };
        let next = self.shared.wait_for(next).await;
        self.shared.changed.notify_waiters();
        next
    }

    /// Locks one record if any is ready.
    ///
    /// # Errors
    /// As for [`Subscription::next`], or a partition has no leader, or one that cannot tell in time.
    pub async fn get(&self) -> Result<Option<Locked>, Error> {
        for feed in self.shared.feeds() {
            if let Some(locked) = feed.get(&self.shared).await? {
                return Ok(Some(locked));
            }
        }
        Ok(None)
    }

    /// Locks up to so many records of one partition for a holder, and waits for the first until `deadline`. Nothing is
    /// lost if the future is dropped.
    ///
    /// # Errors
    /// As for [`Subscription::next`].
    pub async fn take(&self, count: u64, deadline: Instant) -> Result<Option<Locked>, Error> {
        let shared = &self.shared;
        let credit = Credit { records: count, bytes: PULL_BYTES_MAX };
        let hand_out = |state: &mut State| state.hand_out(count as usize, shared.now_ms());
        if timeout_at(deadline, shared.until_isolation_ends()).await.is_err() {
            return Ok(None);
        }
        if let Some(withheld) = shared.change(hand_out) {
            return Ok(Some(withheld));
        }
        loop {
            // Made before the feeds are looked at, so that no change is missed.
            let changed = shared.changed.notified();
            self.failure().map_or(Ok(()), Err)?;
            let mut feeds = shared.feeds();
            feeds.iter().for_each(|feed| feed.watch(shared, credit));

            feeds.retain(|feed| feed.has_ready());
            if feeds.is_empty() {
                if timeout_at(deadline, changed).await.is_err() {
                    return Ok(None);
                }
                continue;
            }
            match feeds[rand::random_range(0..feeds.len())].take(shared, credit).await {
                Err(error) if !error.reason().is_transient() => return Err(error),
                Ok(()) | Err(_) => {}
            }
            let taken = shared.change(hand_out);
            if taken.is_some() || Instant::now() >= deadline {
                return Ok(taken);
            }
        }
    }

    /// Completes when the broker is about to stop, if the consumer keeps its locks.
    pub async fn until_stop_is_expected(&self) {
        match self.shared.is_stop_expected.clone() {
            Some(mut is_expected) => drop(is_expected.wait_for(|is_expected| *is_expected).await),
            None => std::future::pending().await,
        }
    }

    /// Whether the consumer still holds any of the locks that it has taken over from earlier ones of its session.
    pub fn has_adopted_locks(&self) -> bool {
        self.shared.state.lock().consumer.has_adopted_locks()
    }

    /// Why the consumer has ended, if it has.
    pub fn failure(&self) -> Option<Error> {
        self.shared.state.lock().consumer.failure.clone()
    }

    /// How many records the consumer holds.
    pub fn held_count(&self) -> u64 {
        self.shared.state.lock().consumer.used_count()
    }

    /// Asks the leaders which of the consumer's records were settled without it, as by a client that sends its acks to
    /// other brokers. Those no longer count as held.
    pub async fn forget_settled(&self) {
        let shared = &self.shared;
        for feed in shared.feeds() {
            let acks = shared.state.lock().consumer.holder(feed.id).roll_call(shared.now_ms());
            acks.into_iter().for_each(|ack| drop(feed.acknowledge(shared, ack)));
        }
        shared.flush().await;
    }

    /// Reads locked records. Those that cannot be read are given back, and left out.
    pub async fn read(&self, locked: &Locked) -> Vec<(Delivery, Record)> {
        let (records, unread) = self.shared.session.queues().read_deliveries(locked).await;
        if !unread.is_empty() {
            drop(self.acknowledge(&locked.from, Ack::new(Verdict::Unsent, unread)));
        }
        records
    }

    /// Changes how much the consumer may hold. A pull may still bring as much as was allowed before, until its leader has
    /// heard of the change.
    pub fn set_credit(&self, credit: Credit) {
        if self.shared.state.lock().consumer.credit() != credit {
            self.shared.revise_credit(Some(credit));
        }
    }

    /// Changes [`WorkerOptions::concurrency`].
    pub fn set_concurrency(&self, concurrency: u64) {
        self.shared.change(|state| state.consumer.set_concurrency(concurrency, self.shared.now_ms()));
        self.shared.revise_credit(None);
    }

    /// Adapts the prefetch of a worker, until it should return the records that it has not begun. The future can be dropped
    /// at any time.
    pub async fn until_surplus(&self) {
        let shared = &self.shared;
        loop {
            let review_ms = shared.wait_for(|state| state.consumer.pace_review_ms()).await;
            if shared.now_ms() < review_ms {
                sleep_until(shared.instant(review_ms)).await;
            }

            let before = shared.state.lock().consumer.credit();
            // Records that are sent after the request would overtake the returned ones.
            let has_surplus =
                shared.change(|state| state.consumer.review_pace(shared.now_ms()) && state.pulled.is_empty());
            // A waiting pull still asks for the old credit. Small changes are not worth a request to each leader.
            if shared.state.lock().consumer.credit().records.max(1) <= before.records / 2 {
                shared.revise_credit(None);
            }
            if has_surplus {
                return;
            }
        }
    }

    /// Waits until locks of a worker have ended without an ack. Their records were returned by [`Subscription::next`], or
    /// named when the session was resumed. Nothing is lost if the future is dropped.
    pub async fn until_lost(&self) -> (LockOrigin, Vec<LostLock>) {
        loop {
            if let Some(lost) = self.shared.state.lock().take_lost() {
                return lost;
            }
            self.shared.has_lost.notified().await;
        }
    }

    /// Queues an ack, which is sent in the background, and again to the next leader. The future says when it is durable,
    /// and which locks were lost; it need not be awaited.
    pub fn acknowledge(
        &self,
        of: &QueuePartition,
        mut ack: Ack,
    ) -> impl Future<Output = Result<Vec<Token>, Error>> + Send + use<> {
        // A worker forgets a record that it has answered, which would stay locked if the ack were only refused.
        let allowed = self.shared.session.parts.queues.check_known(&ack);
        if allowed.is_err() {
            ack = Ack::new(Verdict::Return, ack.tokens);
        }

        let feed = self.shared.feed(of.queue.id, of.partition);
        let answer = feed.map(|feed| feed.acknowledge(&self.shared, ack));
        async move {
            let problem = "the consumer does not read this partition".to_owned();
            let answer = answer.ok_or(Error::InvalidRequest { field: "lock_token", problem })?;
            allowed.and(answer.await.unwrap_or(Err(NO_LEADER)))
        }
    }

    /// Waits until all acks so far are answered, or given up.
    pub async fn flush(&self) {
        self.shared.flush().await;
    }

    /// Ends the deliveries. The consumer keeps the records that it has taken. Returns how many subscribers are left.
    pub async fn cancel(&self) -> u32 {
        self.shared.end(Role::Holder).await
    }

    /// The same as [`Subscription::cancel`], but a single consumer's successor waits until this one holds nothing.
    pub async fn finish(&self) {
        self.shared.change(|state| state.consumer.is_finishing = true);
        self.cancel().await;
    }

    /// Makes the consumer's session end with it.
    pub fn end_session_at_close(&self) {
        self.shared.state.lock().is_resumable = false;
    }

    /// Ends the consumer. The records that it still holds are ready again before a successor gets any. They count as
    /// failed, unless the broker stops or their leader was lost. See also [`WorkerOptions::session_name`].
    /// Returns how many subscribers are left.
    pub async fn close(&self) -> u32 {
        // In a task of its own, so that it is finished even if the caller goes away.
        let shared = Arc::clone(&self.shared);
        shared.closed.cancel();
        self.shared.runtime.spawn(async move { shared.end(Role::Gone).await }).await.unwrap_or(u32::MAX)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if !self.shared.closed.is_cancelled() {
            let shared = Arc::clone(&self.shared);
            shared.closed.cancel();
            self.shared.runtime.spawn(async move { shared.end(Role::Gone).await });
        }
    }
}
