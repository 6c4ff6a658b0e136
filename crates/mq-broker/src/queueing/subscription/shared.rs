//! The state that the tasks of a consumer share, and the steps that concern all of its feeds.

use super::dispatcher::Dispatcher;
use super::feed::Feed;
use super::held_locks::ConsumerLocks;
use super::options::WorkerOptions;
use super::shared_credit::SharedCredit;
use crate::BrokerSession;
use crate::api::Error;
use crate::queueing::{Credit, LockOrigin, Locked, QueuePartition, ResolvedQueue};
use futures::future::join_all;
use mq_model::queues::{Ack, ConsumerId, LostLock, Role, Verdict};
use mq_queues::client::consumer::{AckResult, Consumer};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Duration, Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// How long a session that resumes with running jobs waits for the leaders before it starts. A leader may be frozen, and the
/// worker would give up this broker too.
const RESUME_WAIT: Duration = Duration::from_secs(1);

pub(super) struct Shared {
    pub(super) session: BrokerSession,
    pub(super) id: ConsumerId,
    pub(super) label: String,
    pub(super) runtime: Handle,
    pub(super) started_at: Instant,
    /// See [`WorkerOptions::default_lock_ms`].
    pub(super) default_lock_ms: Option<u32>,
    pub(super) state: Mutex<State>,
    /// Wakes all who wait for the state to change.
    pub(super) changed: Notify,
    /// Wakes [`Subscription::until_lost`], which most changes do not concern.
    pub(super) has_lost: Notify,
    /// Held by the task that gets the consumer's next room, so that a busy queue does not starve its other ones.
    pub(super) room_order: tokio::sync::Mutex<()>,
    /// Ends the pulls for records.
    pub(super) cancelled: CancellationToken,
    /// Ends the tasks of the feeds.
    pub(super) closed: CancellationToken,
    /// Only for a consumer that keeps its locks. A broker that stops waits until this is dropped.
    pub(super) is_stop_expected: Option<watch::Receiver<bool>>,
}

pub(super) struct State {
    pub(super) consumer: Consumer<oneshot::Sender<AckResult>>,
    /// `None` also when the consumer has ended.
    pub(super) shared_credit: Option<SharedCredit>,
    /// By the queue's id and the partition.
    pub(super) feeds: BTreeMap<(u64, u32), Arc<Feed>>,
    /// By the queue's id.
    pub(super) dispatchers: BTreeMap<u64, Arc<Dispatcher>>,
    pub(super) pulled: VecDeque<Locked>,
    /// The lost locks that a worker has not been told of, as the leaders have listed them. No list is empty.
    pub(super) lost: Vec<(LockOrigin, Vec<LostLock>)>,
    /// Whether a session outlives the consumer.
    pub(super) is_resumable: bool,
    /// `None` if memory is ample.
    pub(super) consumer_locks: Option<ConsumerLocks>,
}

impl State {
    /// Whether the client has taken all that was pulled, and the shared limit has room.
    pub(super) fn can_take(&self) -> bool {
        self.pulled.is_empty() && !self.shared_credit.as_ref().is_some_and(SharedCredit::is_used_up)
    }

    /// Up to `count_max` of the pulled records, as far as they may go to the client now.
    pub(super) fn hand_out(&mut self, count_max: usize, now_ms: u64) -> Option<Locked> {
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
    pub(super) fn take_lost(&mut self) -> Option<(LockOrigin, Vec<LostLock>)> {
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

    pub(super) fn count_locks(&mut self) {
        if let Some(locks) = &mut self.consumer_locks {
            locks.set(self.consumer.used_count());
        }
    }

    pub(super) fn read_shared_limit(&mut self) {
        self.consumer.shared_records_max = self.shared_credit.as_ref().and_then(SharedCredit::records_max);
    }
}

impl Shared {
    pub(super) fn now_ms(&self) -> u64 {
        self.started_at.elapsed().as_millis() as u64
    }

    pub(super) fn instant(&self, at_ms: u64) -> Instant {
        self.started_at + Duration::from_millis(at_ms)
    }

    /// Runs a task of the consumer, whose error ends the consumer.
    pub(super) fn spawn_until_closed(
        self: &Arc<Self>,
        task: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) {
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
    pub(super) fn add_feeds(
        &self,
        queues: &[ResolvedQueue],
        worker: Option<&WorkerOptions>,
    ) -> Vec<Arc<Feed>> {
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
    pub(super) async fn announce_start(&self, feeds: &[Arc<Feed>], is_resumed: bool) -> Result<(), Error> {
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
    pub(super) async fn until_isolation_ends(&self) {
        while self.state.lock().consumer.is_isolating() {
            let Some(ends_ms) = self.change(|state| state.consumer.isolation_ends_ms(self.now_ms())) else {
                return;
            };
            let answered = self.wait_for(|state| (!state.consumer.is_isolating()).then_some(()));
            // Boxed, so that an idle consumer does not keep the memory for a timer.
            _ = Box::pin(timeout_at(self.instant(ends_ms), answered)).await;
        }
    }

    pub(super) fn feeds(&self) -> Vec<Arc<Feed>> {
        self.state.lock().feeds.values().cloned().collect()
    }

    pub(super) fn feed(&self, queue: u64, partition: u32) -> Option<Arc<Feed>> {
        self.state.lock().feeds.get(&(queue, partition)).cloned()
    }

    /// `None`: the consumer has this feed already.
    pub(super) fn add_feed(&self, of: QueuePartition) -> Option<Arc<Feed>> {
        let key = (of.queue.id, of.partition);
        let mut state = self.state.lock();
        if state.feeds.contains_key(&key) {
            return None;
        }
        let id = state.consumer.add_feed(self.id, self.label.clone(), of.queue.config().backoff_ms_first > 0);
        let dispatcher = state.dispatchers.get(&of.queue.id).map(|dispatcher| dispatcher.id);
        state.consumer.set_dispatcher(id, dispatcher);
        Some(Arc::clone(state.feeds.entry(key).or_insert(Arc::new(Feed::new(of, id)))))
    }

    /// Changes the state, keeps the shared limit in step, and wakes those who wait.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let before = state.consumer.used_count();
        let result = change(&mut state);
        let after = state.consumer.used_count();
        if before != after
            && let Some(shared) = &state.shared_credit
        {
            shared.change_use(before, after);
        }
        state.count_locks();
        drop(state);
        self.changed.notify_waiters();
        result
    }

    /// Tells the leaders of a new credit, or with `None` of a new shared limit.
    pub(super) fn revise_credit(self: &Arc<Self>, credit: Option<Credit>) {
        self.change(|state| {
            state.read_shared_limit();
            state.consumer.revise_credit(credit.unwrap_or(state.consumer.credit()), self.now_ms());
        });
        self.feeds().into_iter().for_each(|feed| feed.tell_prefetch(self));
    }

    /// Waits until `take` finds something in the state.
    pub(super) async fn wait_for<T>(&self, mut take: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            // Made before the state is looked at, so that no change is missed.
            let changed = self.changed.notified();

            if let Some(found) = take(&mut self.state.lock()) {
                return found;
            }
            changed.await;
        }
    }

    pub(super) async fn flush(self: &Arc<Self>) {
        let busy =
            self.feeds().into_iter().filter(|feed| self.state.lock().consumer.is_acknowledging(feed.id));
        join_all(busy.map(|feed| feed.acknowledge(self, Ack::default()))).await;
    }

    /// Gives back what the client has not taken, and tells the leaders the new role. Returns how many subscribers are
    /// left; `u32::MAX` if a leader does not say.
    pub(super) async fn end(self: &Arc<Self>, role: Role) -> u32 {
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
