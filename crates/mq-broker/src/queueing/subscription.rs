//! A consumer of queues, on the broker that its client is connected to.
//!
//! [`Consumer`] has the rules. Here are its tasks, and the records that wait for the client. A subscriber with one partition
//! waits there itself (`feed`). One with several is a member of each queue's `dispatcher` (`membership`).

mod dispatcher;
mod feed;
mod held_locks;
mod membership;
mod options;
mod shared_credit;

pub(crate) use dispatcher::Dispatchers;
pub(super) use held_locks::HeldLocks;
pub use options::{SubscribeOptions, WorkerOptions};
pub use shared_credit::SharedCredit;

use super::{Credit, LockOrigin, Locked, QueuePartition, ResolvedQueue};
use crate::BrokerSession;
use crate::api::Error;
use dispatcher::Dispatcher;
use feed::Feed;
use futures::future::join_all;
use held_locks::ConsumerLocks;
use mq_model::queues::{Ack, ConsumerId, Delivery, LostLock, Role, Token, Verdict};
use mq_node::NO_LEADER;
use mq_queues::client::consumer::{AckResult, Consumer};
use mq_queues::client::credit::PULL_BYTES_MAX;
use mq_types::batch::Record;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Duration, Instant, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// How long a session that resumes with running jobs waits for the leaders before it starts. A leader may be frozen, and the
/// worker would give up this broker too.
const RESUME_WAIT: Duration = Duration::from_secs(1);

/// A consumer. Dropping it closes it in the background.
pub struct Subscription {
    shared: Arc<Shared>,
}

struct Shared {
    session: BrokerSession,
    id: ConsumerId,
    label: String,
    runtime: Handle,
    started_at: Instant,
    /// See [`WorkerOptions::default_lock_ms`].
    default_lock_ms: Option<u32>,
    state: Mutex<State>,
    /// Wakes all who wait for the state to change.
    changed: Notify,
    /// Wakes [`Subscription::until_lost`], which most changes do not concern.
    has_lost: Notify,
    /// Held by the task that gets the consumer's next room, so that a busy queue does not starve its other ones.
    room_order: tokio::sync::Mutex<()>,
    /// Ends the pulls for records.
    cancelled: CancellationToken,
    /// Ends the tasks of the feeds.
    closed: CancellationToken,
    /// Only for a consumer that keeps its locks. A broker that stops waits until this is dropped.
    is_stop_expected: Option<watch::Receiver<bool>>,
}

struct State {
    consumer: Consumer<oneshot::Sender<AckResult>>,
    /// `None` also when the consumer has ended.
    shared_credit: Option<SharedCredit>,
    /// By the queue's id and the partition.
    feeds: BTreeMap<(u64, u32), Arc<Feed>>,
    /// By the queue's id.
    dispatchers: BTreeMap<u64, Arc<Dispatcher>>,
    pulled: VecDeque<Locked>,
    /// The lost locks that a worker has not been told of, as the leaders have listed them. No list is empty.
    lost: Vec<(LockOrigin, Vec<LostLock>)>,
    /// Whether a session outlives the consumer.
    is_resumable: bool,
    /// `None` if memory is ample.
    consumer_locks: Option<ConsumerLocks>,
}

impl State {
    /// Whether the client has taken all that was pulled, and the shared limit has room.
    fn can_take(&self) -> bool {
        self.pulled.is_empty() && !self.shared_credit.as_ref().is_some_and(SharedCredit::is_used_up)
    }

    /// Up to `count_max` of the pulled records, as far as they may go to the client now.
    fn hand_out(&mut self, count_max: usize, now_ms: u64) -> Option<Locked> {
        let first = self.pulled.front_mut()?;
        let feed = self.feeds[&(first.from.queue.id, first.from.partition)].id;
        let count = self.consumer.hand_out(feed, &first.deliveries, first.lock_ms, now_ms).min(count_max);
        if count == first.deliveries.len() {
            return self.pulled.pop_front();
        }

        let deliveries = Vec::from_iter(first.deliveries.drain(..count));
        (count > 0).then(|| Locked { from: first.from.clone(), deliveries, ..*first })
    }

    /// Some lost locks of one partition. Those of records that the client has yet to take wait for that.
    fn take_lost(&mut self) -> Option<(LockOrigin, Vec<LostLock>)> {
        let pulled = &self.pulled;
        let taken = self.lost.iter_mut().find_map(|(origin, lost)| {
            let of_origin = pulled.iter().filter(|locked| LockOrigin::of(&locked.from) == *origin);
            let untaken =
                BTreeSet::from_iter(of_origin.flat_map(|locked| &locked.deliveries).map(|it| it.token));
            let taken = Vec::from_iter(lost.extract_if(.., |lost| !untaken.contains(&lost.token)));
            (!taken.is_empty()).then_some((*origin, taken))
        });
        self.lost.retain(|(_, lost)| !lost.is_empty());
        taken
    }

    fn count_locks(&mut self) {
        if let Some(locks) = &mut self.consumer_locks {
            locks.set(self.consumer.used_count());
        }
    }

    fn read_shared_limit(&mut self) {
        self.consumer.shared_records_max = self.shared_credit.as_ref().and_then(SharedCredit::records_max);
    }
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
        let label = String::from_iter(label.chars().filter(|it| !it.is_control()).take(100));
        let shared = Arc::new(Shared {
            id: session.parts.queues.new_consumer_id(),
            label: format!("{label} {}", session.session()).trim().to_owned(),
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

impl Shared {
    fn now_ms(&self) -> u64 {
        self.started_at.elapsed().as_millis() as u64
    }

    fn instant(&self, at_ms: u64) -> Instant {
        self.started_at + Duration::from_millis(at_ms)
    }

    /// Runs a task of the consumer, whose error ends the consumer.
    fn spawn_until_closed(self: &Arc<Self>, task: impl Future<Output = Result<(), Error>> + Send + 'static) {
        let shared = Arc::clone(self);
        // Boxed, because `run_until_cancelled` takes twice the memory of the future that it is given.
        let task = Box::pin(task);
        self.runtime.spawn(async move {
            if let Some(Err(error)) = shared.closed.run_until_cancelled(task).await {
                shared.change(|state| _ = state.consumer.failure.get_or_insert(error));
            }
        });
    }

    /// Adds the feeds of a new consumer, with the locks that it takes over.
    fn add_feeds(&self, queues: &[ResolvedQueue], worker: Option<&WorkerOptions>) -> Vec<Arc<Feed>> {
        let partitions = queues.iter().flat_map(ResolvedQueue::partitions);
        let feeds = Vec::from_iter(partitions.filter_map(|of| self.add_feed(of)));
        for feed in &feeds {
            if let Some(tokens) = worker.and_then(|worker| worker.held.get(&LockOrigin::of(&feed.of))) {
                self.change(|state| state.consumer.adopt(feed.id, tokens));
            }
        }
        feeds
    }

    /// Makes a new consumer known to its leaders. The feeds try again where that fails or takes too long.
    ///
    /// A member tells only each queue's first partition, which checks its session. If it resumes that session, it tells all,
    /// because any of them may have locks of the earlier stream.
    async fn announce_start(&self, feeds: &[Arc<Feed>], is_resumed: bool) -> Result<(), Error> {
        let has_running_jobs = self.state.lock().consumer.has_adopted_locks();
        let wait = if has_running_jobs { RESUME_WAIT } else { Duration::MAX };
        let dispatchers = self.state.lock().dispatchers.clone();
        let told = feeds.iter().filter(|feed| {
            is_resumed || feed.of.partition == 0 || !dispatchers.contains_key(&feed.of.queue.id)
        });
        let (by_feeds, by_dispatchers) = tokio::join!(
            join_all(Vec::from_iter(told.map(|feed| timeout(wait, feed.announce(self))))),
            join_all(Vec::from_iter(
                dispatchers.values().map(|dispatcher| timeout(wait, dispatcher.announce()))
            )),
        );

        let of_feeds = by_feeds.into_iter().flatten().filter_map(Result::err);
        let mut errors = of_feeds.chain(by_dispatchers.into_iter().flatten().filter_map(Result::err));
        errors.find(|error| !error.reason().is_transient()).map_or(Ok(()), Err)
    }

    /// Waits until the client has answered the suspect that it holds alone, or the time for that is up.
    async fn until_isolation_ends(&self) {
        while self.state.lock().consumer.is_isolating() {
            let Some(ends_ms) = self.change(|state| state.consumer.isolation_ends_ms(self.now_ms())) else {
                return;
            };
            let answered = self.wait_for(|state| (!state.consumer.is_isolating()).then_some(()));
            // Boxed, so that an idle consumer does not keep the memory for a timer.
            _ = Box::pin(timeout_at(self.instant(ends_ms), answered)).await;
        }
    }

    fn feeds(&self) -> Vec<Arc<Feed>> {
        self.state.lock().feeds.values().cloned().collect()
    }

    fn feed(&self, queue: u64, partition: u32) -> Option<Arc<Feed>> {
        self.state.lock().feeds.get(&(queue, partition)).cloned()
    }

    /// `None`: the consumer has this feed already.
    fn add_feed(&self, of: QueuePartition) -> Option<Arc<Feed>> {
        let (key, mut state) = ((of.queue.id, of.partition), self.state.lock());
        if state.feeds.contains_key(&key) {
            return None;
        }
        let id = state.consumer.add_feed(self.id, self.label.clone(), of.queue.config().backoff_ms_first > 0);
        let dispatcher = state.dispatchers.get(&of.queue.id).map(|dispatcher| dispatcher.id);
        state.consumer.set_dispatcher(id, dispatcher);
        Some(Arc::clone(state.feeds.entry(key).or_insert(Arc::new(Feed::new(of, id)))))
    }

    /// Changes the state, keeps the shared limit in step, and wakes those who wait.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let before = state.consumer.used_count();
        let result = change(&mut state);
        let after = state.consumer.used_count();
        if let Some(shared) = state.shared_credit.as_ref().filter(|_| before != after) {
            shared.change_use(before, after);
        }
        state.count_locks();
        drop(state);
        self.changed.notify_waiters();
        result
    }

    /// Tells the leaders of a new credit, or with `None` of a new shared limit.
    fn revise_credit(self: &Arc<Self>, credit: Option<Credit>) {
        self.change(|state| {
            state.read_shared_limit();
            state.consumer.revise_credit(credit.unwrap_or(state.consumer.credit()), self.now_ms());
        });
        self.feeds().into_iter().for_each(|feed| feed.tell_prefetch(self));
    }

    /// Waits until `take` finds something in the state.
    async fn wait_for<T>(&self, mut take: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            // Made before the state is looked at, so that no change is missed.
            let changed = self.changed.notified();

            if let Some(found) = take(&mut self.state.lock()) {
                return found;
            }
            changed.await;
        }
    }

    async fn flush(self: &Arc<Self>) {
        let busy =
            self.feeds().into_iter().filter(|feed| self.state.lock().consumer.is_acknowledging(feed.id));
        join_all(busy.map(|feed| feed.acknowledge(self, Ack::default()))).await;
    }

    /// Gives back what the client has not taken, and tells the leaders the new role. Returns how many subscribers are
    /// left; `u32::MAX` if a leader does not say.
    async fn end(self: &Arc<Self>, role: Role) -> u32 {
        self.cancelled.cancel();
        let (feeds, untaken) = self.change(|state| (state.feeds.clone(), std::mem::take(&mut state.pulled)));
        for Locked { from, deliveries, .. } in untaken {
            let tokens = deliveries.iter().map(|delivery| delivery.token).collect();
            drop(
                feeds[&(from.queue.id, from.partition)].acknowledge(self, Ack::new(Verdict::Unsent, tokens)),
            );
        }
        // An ack that came after the end would find its record released. And a leader that heard of the new role before
        // would let a single consumer's successor overtake the records that are given back.
        self.flush().await;
        self.change(|state| {
            let consumer = &mut state.consumer;
            consumer.is_detached |= role == Role::Gone && state.is_resumable;
            if consumer.role != Role::Gone {
                consumer.role = if consumer.is_detached { Role::Holder } else { role };
            }
            if consumer.role == Role::Gone {
                // A worker that has gone by itself will not settle its records.
                consumer.keeps_locks &=
                    consumer.session.is_none() && *self.session.parts.queues.is_stop_expected.borrow();
            }
            if let Some(shared) = state.shared_credit.take_if(|_| role == Role::Gone) {
                shared.leave(self.id, state.consumer.used_count());
            }
        });
        let known = feeds.values().filter(|feed| self.state.lock().consumer.holder(feed.id).has_pulled());
        let queues = Vec::from_iter(self.state.lock().dispatchers.keys().copied());
        let (by_feeds, by_dispatchers) = tokio::join!(
            join_all(Vec::from_iter(known.map(|feed| feed.announce(self)))),
            join_all(Vec::from_iter(queues.into_iter().map(|queue| self.leave(queue)))),
        );

        // A leader counts a member until its dispatcher has told it.
        let of_feeds = by_feeds.into_iter().map(|pulled| pulled.map_or(u32::MAX, |it| it.subscribers_count));
        by_dispatchers.into_iter().max().or(of_feeds.max()).unwrap_or(0)
    }
}
