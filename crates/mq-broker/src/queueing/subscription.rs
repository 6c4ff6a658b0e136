//! A consumer of queues, on the broker that its client is connected to.
//!
//! Each partition has a *feed*, whose task pulls while the consumer has credit and takes what was pulled. Otherwise the
//! task only keeps the consumer's lease, and names its locks to a new leader. So a client may be as slow as its locks
//! allow.

mod feed;
mod shared_credit;

pub use shared_credit::SharedCredit;

use super::{Credit, Locked, PULL_BYTES_MAX, QueuePartition, ResolvedQueue, is_passing, lock};
use crate::BrokerSession;
use crate::api::Error;
use crate::broker::NO_LEADER;
use feed::Feed;
use futures::future::join_all;
use mq_engine::queues::{Ack, ConsumerId, Delivery, Prefetch, Role, Token, Verdict};
use mq_types::batch::Record;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// By how many records a consumer without acks may lag before limits of length and time apply to those that wait.
const AUTO_ACK_PREFETCH: Credit = Credit { records: 65_536, ..Credit::UNLIMITED };
/// A consumer that has not asked for records for so long is stalled, in ms. It is shorter than the time between two
/// renewals of a lease, so the first renewal says it.
const STALL_MS: u64 = 2_500;

/// How a consumer takes part in its queues.
#[derive(Clone, Debug)]
pub struct SubscribeOptions {
    /// How much it may hold, in all partitions together.
    pub credit: Credit,
    /// How long its locks last. 0: as the queues' configs say.
    pub lock_ms: u32,
    /// A subscriber is sent records; a holder asks for each with [`Subscription::get`].
    pub role: Role,
    /// Who it is, for operators. Its user and address are added.
    pub label: String,
    /// Consumers of lower priority get only the records for which this one has no credit.
    pub priority: i32,
    /// Whether its records are accepted as soon as they are sent. Then its client can take any number, and `credit`
    /// only limits how many are on their way.
    pub is_auto_ack: bool,
    /// A limit that it shares with other consumers.
    pub shared_credit: Option<SharedCredit>,
}

/// A subscriber without credit.
impl Default for SubscribeOptions {
    fn default() -> SubscribeOptions {
        SubscribeOptions {
            credit: Credit::NONE,
            lock_ms: 0,
            role: Role::Subscriber,
            label: String::new(),
            priority: 0,
            is_auto_ack: false,
            shared_credit: None,
        }
    }
}

/// A consumer. Dropping it closes it in the background.
pub struct Subscription {
    shared: Arc<Shared>,
}

struct Shared {
    session: BrokerSession,
    id: ConsumerId,
    label: String,
    lock_ms: u32,
    priority: i32,
    runtime: Handle,
    started_at: Instant,
    state: Mutex<State>,
    /// Wakes all who wait for the state to change.
    changed: Notify,
    /// Ends the pulls for records.
    cancelled: CancellationToken,
    /// Ends the tasks of the feeds.
    closed: CancellationToken,
}

struct State {
    role: Role,
    credit: Credit,
    /// How often `credit` or the shared limit has changed.
    revision: u64,
    is_auto_ack: bool,
    is_finishing: bool,
    /// `None` also when the consumer has ended.
    shared_credit: Option<SharedCredit>,
    /// When a pull for records has last ended, or the credit has changed.
    asked_at_ms: u64,
    /// The records and bytes that are held, or that pulls in flight may bring.
    used: (u64, u64),
    /// How many pulls for records are in flight.
    taking_count: usize,
    /// By the queue's id and the partition.
    feeds: BTreeMap<(u64, u32), Arc<Feed>>,
    pulled: VecDeque<Locked>,
    failure: Option<Error>,
}

impl State {
    fn shared_records_max(&self) -> Option<u64> {
        self.shared_credit.as_ref().and_then(SharedCredit::records_max)
    }

    /// What the leaders are told.
    fn prefetch(&self) -> Prefetch {
        let credit =
            if self.is_auto_ack && self.credit != Credit::NONE { AUTO_ACK_PREFETCH } else { self.credit };
        let records = credit.records.min(self.shared_records_max().unwrap_or(u64::MAX));
        Prefetch { records, bytes: credit.bytes, revision: self.revision, is_stalled: false }
    }

    fn has_credit(&self) -> bool {
        self.credit.less(self.used) != Credit::NONE
            && !self.shared_credit.as_ref().is_some_and(SharedCredit::is_used_up)
    }

    /// Sets aside the credit for one pull; `None`: there is none.
    fn reserve(&mut self) -> Option<Credit> {
        let left = self.credit.less(self.used);
        let wanted_count = left.records.min(PULL_BYTES_MAX);
        let records = self.shared_credit.as_ref().map_or(wanted_count, |shared| shared.reserve(wanted_count));
        let credit = (records > 0).then_some(Credit { records, bytes: left.bytes.min(PULL_BYTES_MAX) })?;
        self.used = (self.used.0 + credit.records, self.used.1 + credit.bytes);
        Some(credit)
    }

    /// A part of the consumer that has used so many records and bytes of the credit uses `after`.
    fn change_use(&mut self, before: (u64, u64), after: (u64, u64)) {
        self.used = (self.used.0 + after.0 - before.0, self.used.1 + after.1 - before.1);
        if let Some(shared) = self.shared_credit.as_ref().filter(|_| before.0 != after.0) {
            shared.change_use(before.0, after.0);
        }
    }
}

impl Subscription {
    /// Makes the consumer known to the leaders that can be reached, and starts its feeds.
    pub(crate) async fn start(
        session: BrokerSession,
        queues: &[ResolvedQueue],
        options: SubscribeOptions,
    ) -> Result<Subscription, Error> {
        let SubscribeOptions { credit, lock_ms, role, label, priority, is_auto_ack, shared_credit } = options;
        let state = State {
            role,
            credit,
            revision: 0,
            is_auto_ack,
            is_finishing: false,
            shared_credit: shared_credit.clone(),
            asked_at_ms: 0,
            used: (0, 0),
            taking_count: 0,
            feeds: BTreeMap::new(),
            pulled: VecDeque::new(),
            failure: None,
        };
        let label = String::from_iter(label.chars().filter(|it| !it.is_control()).take(100));
        let shared = Arc::new(Shared {
            id: session.inner().new_consumer_id(),
            label: format!("{label} {}", session.session()).trim().to_owned(),
            session,
            lock_ms,
            priority,
            runtime: Handle::current(),
            started_at: Instant::now(),
            state: Mutex::new(state),
            changed: Notify::new(),
            cancelled: CancellationToken::new(),
            closed: CancellationToken::new(),
        });
        shared_credit.inspect(|credit| credit.join(&shared));
        let subscription = Subscription { shared: Arc::clone(&shared) };
        let feeds = Vec::from_iter(
            queues.iter().flat_map(ResolvedQueue::partitions).filter_map(|of| shared.add_feed(of)),
        );
        if role != Role::Holder {
            let greeted = join_all(feeds.iter().map(|feed| feed.announce(&shared))).await;
            greeted
                .into_iter()
                .filter_map(Result::err)
                .find(|error| !is_passing(error))
                .map_or(Ok(()), Err)?;
        }
        feeds.into_iter().for_each(|feed| feed.spawn(&shared));
        Ok(subscription)
    }

    /// The next records. Nothing is lost if the future is dropped. After [`Subscription::cancel`] it never completes.
    ///
    /// # Errors
    /// A queue is gone, the client may no longer read it, or the broker stops. No more records will come.
    pub async fn next(&self) -> Result<Locked, Error> {
        let next = |state: &mut State| match state.pulled.pop_front() {
            Some(locked) => Some(Ok(locked)),
            None => state.failure.clone().filter(|_| !self.shared.cancelled.is_cancelled()).map(Err),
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
        if lock(&self.shared.state).credit != credit {
            self.shared.revise_credit(|state| state.credit = credit);
        }
    }

    /// Queues an ack, which is sent in the background, and again to the next leader. The future says when it is durable,
    /// and which locks were lost; it need not be awaited.
    pub fn acknowledge(
        &self,
        of: &QueuePartition,
        ack: Ack,
    ) -> impl Future<Output = Result<Vec<Token>, Error>> + Send + use<> {
        let feed = lock(&self.shared.state).feeds.get(&(of.queue.id, of.partition)).cloned();
        let answer = feed.map(|feed| feed.acknowledge(&self.shared, ack));
        async move {
            let problem = "the consumer does not read this partition".to_owned();
            answer
                .ok_or(Error::InvalidRequest { field: "lock_token", problem })?
                .await
                .unwrap_or(Err(NO_LEADER))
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
        self.shared.change(|state| state.is_finishing = true);
        self.cancel().await;
    }

    /// Ends the consumer. The records that it still holds are ready again before a successor gets any. They count as
    /// failed, unless the broker stops or their leader was lost. Returns how many subscribers are left.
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

    fn feeds(&self) -> Vec<Arc<Feed>> {
        lock(&self.state).feeds.values().cloned().collect()
    }

    /// `None`: the consumer has this feed already.
    fn add_feed(&self, of: QueuePartition) -> Option<Arc<Feed>> {
        let (key, mut state) = ((of.queue.id, of.partition), lock(&self.state));
        let feed = (!state.feeds.contains_key(&key)).then(|| Arc::new(Feed::new(of, self)))?;
        state.feeds.insert(key, Arc::clone(&feed));
        Some(feed)
    }

    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut lock(&self.state));
        self.changed.notify_waiters();
        result
    }

    /// Changes the credit, and tells the leaders.
    fn revise_credit(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        self.change(|state| {
            change(state);
            state.revision += 1;
            state.asked_at_ms = self.now_ms();
        });
        self.feeds().into_iter().for_each(|feed| feed.tell_prefetch(self));
    }

    /// What a pull that asks for nothing tells the leaders.
    fn idle_prefetch(&self) -> Prefetch {
        let state = lock(&self.state);
        let has_room = state.pulled.is_empty() && state.has_credit();
        Prefetch {
            is_stalled: !has_room && self.now_ms() >= state.asked_at_ms + STALL_MS,
            ..state.prefetch()
        }
    }

    /// Whether the consumer ends through no fault of its client.
    fn is_interrupted(&self) -> bool {
        self.session.inner().is_stop_expected() || lock(&self.state).failure.as_ref().is_some_and(is_passing)
    }

    /// Waits until `take` finds something in the state.
    async fn wait_for<T>(&self, mut take: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            // Made before the state is looked at, so that no change is missed.
            let changed = self.changed.notified();

            if let Some(found) = take(&mut lock(&self.state)) {
                return found;
            }
            changed.await;
        }
    }

    async fn flush(self: &Arc<Self>) {
        let busy = self.feeds().into_iter().filter(|feed| feed.is_acknowledging());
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
            state.role = if state.role == Role::Gone { Role::Gone } else { role };
            if let Some(shared) = state.shared_credit.take_if(|_| role == Role::Gone) {
                shared.leave(self.id, state.used.0);
            }
        });
        let left =
            join_all(feeds.values().filter(|feed| feed.has_pulled()).map(|feed| feed.announce(self))).await;
        left.into_iter()
            .map(|pulled| pulled.map_or(u32::MAX, |pulled| pulled.subscribers_count))
            .max()
            .unwrap_or(0)
    }
}
