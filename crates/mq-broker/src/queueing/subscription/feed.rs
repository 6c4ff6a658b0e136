//! One partition of a consumer: its pulls, one at a time, and its acks, which share a request while another is in flight.

use super::{Shared, State};
use crate::api::Error;
use crate::broker::NO_LEADER;
use crate::queueing::{Credit, Locked, PULL_BYTES_MAX, QueuePartition, ResolvedQueue, is_passing, lock};
use mq_engine::queues::{
    Ack, Holder, LEASE_MS, Operation, PREFETCH_CHANGES, PULL_WAIT_MS_MAX, PrefetchChange,
};
use mq_engine::queues::{Presence, Pull, Pulled, Role, Token, Verdict};
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// How often a get asks a leader that cannot tell yet whether its queue is empty. Each pull waits 1.5 s for that.
const GET_PULLS_MAX_COUNT: usize = 20;
/// How often a consumer that asks for nothing renews its lease.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(PULL_WAIT_MS_MAX as u64);
/// After this long without a reply a pull is given up, in time to keep the lease at another leader.
const PULL_TIME_MAX: Duration = Duration::from_millis(LEASE_MS * 6 / 10);
/// For how long acks are repeated while their partition has no leader. Then their records come again.
const ACK_TIME_MAX: Duration = Duration::from_secs(30);
/// The pause after a request that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How many partitions of one consumer may be asked for records at the same time.
const TAKING_MAX_COUNT: usize = 4;

/// The tokens whose locks are lost.
type Answer = Result<Vec<Token>, Error>;
type WaitingAck = (Ack, oneshot::Sender<Answer>);

pub(super) struct Feed {
    of: QueuePartition,
    holder: Mutex<Holder>,
    /// Held during a pull.
    pulling: tokio::sync::Mutex<()>,
    /// Whether the last pull has failed or was dropped. It may have locked records, which only the next one frees.
    is_unanswered: AtomicBool,
    /// Whether a task tells the leader of a new prefetch.
    is_telling_prefetch: AtomicBool,
    /// The acks that wait for the request in flight; `None`: there is no such request.
    acks: Mutex<Option<Vec<WaitingAck>>>,
    /// How many unanswered acks make records ready at once. No pull is sent meanwhile: it could get there first, and
    /// bring later records.
    returning_count: AtomicUsize,
    has_backoff: bool,
}

/// Credit that is set aside for a pull. Dropping it gives it back.
struct Reserved<'a> {
    shared: &'a Shared,
    credit: Credit,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.shared.change(|state| {
            state.change_use((self.credit.records, self.credit.bytes), (0, 0));
            state.asked_at_ms = self.shared.now_ms();
            state.taking_count -= 1;
        });
    }
}

impl Feed {
    pub(super) fn new(of: QueuePartition, shared: &Shared) -> Feed {
        let holder = Mutex::new(Holder::new(shared.id, shared.label.clone()));
        Feed {
            has_backoff: of.queue.config().backoff_ms_first > 0,
            returning_count: AtomicUsize::new(0),
            of,
            holder,
            pulling: tokio::sync::Mutex::default(),
            is_unanswered: AtomicBool::new(false),
            is_telling_prefetch: AtomicBool::new(false),
            acks: Mutex::default(),
        }
    }

    pub(super) fn has_pulled(&self) -> bool {
        lock(&self.holder).has_pulled()
    }

    /// Changes the holder, and keeps the consumer's use of credit in step.
    fn change_holder(&self, state: &mut State, change: impl FnOnce(&mut Holder)) {
        let mut holder = lock(&self.holder);
        let before = holder.credit_used();
        change(&mut holder);
        state.change_use(before, holder.credit_used());
    }

    pub(super) fn spawn(self: Arc<Self>, shared: &Arc<Shared>) {
        let (shared, runtime) = (Arc::clone(shared), &shared.runtime);
        runtime.spawn(async move {
            // Pinned here and in `run`: `run_until_cancelled` takes twice the memory of the future that it is given.
            let run = pin!(async {
                let error = self.run(&shared).await;
                shared.change(|state| _ = state.failure.get_or_insert(error));
            });
            shared.closed.run_until_cancelled(run).await;
        });
    }

    async fn run(&self, shared: &Arc<Shared>) -> Error {
        let mut has_more = true;
        loop {
            let pulled = match shared.cancelled.is_cancelled() {
                true => self.keep_lease(shared).await,
                false => {
                    let step = pin!(self.step(shared, has_more));
                    shared.cancelled.run_until_cancelled(step).await.unwrap_or(Ok(None))
                }
            };
            match pulled {
                Ok(told) => has_more = told.unwrap_or(has_more),
                Err(error) if is_passing(&error) && shared.session.inner().check_running().is_ok() => {
                    sleep(RETRY_PAUSE).await;
                }
                Err(error) => return error,
            }
            if self.of.partition == 0 {
                self.follow_partitions(shared);
            }
        }
    }

    /// Pulls once. Returns whether the partition has more records, if the pull has told that.
    async fn step(&self, shared: &Shared, has_more: bool) -> Result<Option<bool>, Error> {
        let demand = async {
            loop {
                let shared_credit =
                    shared.wait_for(|state| self.has_room(state).then(|| state.shared_credit.clone())).await;
                let _wakeup = match &shared_credit {
                    Some(credit) => credit.until_room().await,
                    None => None,
                };
                if let Some(demanded) = self.demand(shared, has_more) {
                    return demanded;
                }
            }
        };
        let (pull, _reserved) = tokio::select! {
            biased;
            demanded = demand => demanded,
            () = self.until_lease_is_due(shared) => return Box::pin(self.renew_lease(shared)).await,
        };
        Ok(Some(self.pull(shared, &pull, true).await?.has_more))
    }

    /// Whether the consumer could take records of this partition, if its shared limit allows.
    fn has_room(&self, state: &State) -> bool {
        state.role != Role::Holder
            && state.pulled.is_empty()
            && state.taking_count < TAKING_MAX_COUNT
            && self.returning_count.load(Ordering::Relaxed) == 0
            && state.credit.less(state.used) != Credit::NONE
    }

    /// The next pull, with the credit that is set aside for it; `None`: another feed has taken the room.
    fn demand<'a>(&self, shared: &'a Shared, has_more: bool) -> Option<(Pull, Option<Reserved<'a>>)> {
        let mut state = lock(&shared.state);
        if !self.has_room(&state) {
            return None;
        }
        let is_alone = state.feeds.len() == 1 && state.shared_records_max().is_none();
        // Credit that waits at an empty partition would be missing at the others, so there the pull only asks.
        let asks_first = !is_alone && !has_more;
        let credit =
            if asks_first { state.has_credit().then_some(Credit::NONE)? } else { state.reserve()? };
        state.taking_count += usize::from(!asks_first);
        let wait_ms = if is_alone || asks_first { PULL_WAIT_MS_MAX } else { 0 };
        let pull = Pull { prefetch: Some(state.prefetch()), ..credit.pull(wait_ms, shared.lock_ms) };
        Some((pull, (!asks_first).then(|| Reserved { shared, credit })))
    }

    async fn keep_lease(&self, shared: &Shared) -> Result<Option<bool>, Error> {
        self.until_lease_is_due(shared).await;
        Box::pin(self.renew_lease(shared)).await
    }

    /// Waits until the leader should hear of the consumer, or a lock expires and frees credit.
    async fn until_lease_is_due(&self, shared: &Shared) {
        let expires_in_ms = lock(&self.holder).next_expiry_ms().saturating_sub(shared.now_ms());
        let changed = shared.session.inner().views.leader_changed(self.of.resolved().quorum);
        let _ = timeout(KEEPALIVE_INTERVAL.min(Duration::from_millis(expires_in_ms)), changed).await;
    }

    async fn renew_lease(&self, shared: &Shared) -> Result<Option<bool>, Error> {
        let is_needed = shared.change(|state| {
            self.change_holder(state, |holder| holder.expire(shared.now_ms()));
            state.role != Role::Holder
                || !lock(&self.holder).is_empty()
                || self.is_unanswered.load(Ordering::Relaxed)
        });
        // Until it has succeeded: a new leader waits only briefly for the locks of its predecessor.
        while is_needed && let Err(error) = self.announce(shared).await {
            if !is_passing(&error) || shared.session.inner().check_running().is_err() {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(None)
    }

    /// Tells the leader the consumer's role, and asks for nothing.
    pub(super) async fn announce(&self, shared: &Shared) -> Result<Pulled, Error> {
        let pull = Pull { prefetch: Some(shared.idle_prefetch()), ..Credit::NONE.pull(0, shared.lock_ms) };
        self.pull(shared, &pull, false).await
    }

    /// Tells the leader a new prefetch in the background. If that fails, the next pull tells it. One request is in flight
    /// at a time, or a client could fill the memory by changing its prefetch.
    pub(super) fn tell_prefetch(self: Arc<Self>, shared: &Arc<Shared>) {
        if !shared.cancelled.is_cancelled()
            && shared.session.inner().images.current().has(PREFETCH_CHANGES)
            && !self.is_telling_prefetch.swap(true, Ordering::Relaxed)
        {
            shared.runtime.spawn(self.send_prefetches(Arc::clone(shared)));
        }
    }

    async fn send_prefetches(self: Arc<Self>, shared: Arc<Shared>) {
        loop {
            let prefetch = lock(&shared.state).prefetch();
            let change = PrefetchChange { consumer: shared.id, prefetch };
            drop(shared.session.queues().call(&self.of, Operation::SetPrefetch(change)).await);
            // Locked until the flag is cleared, so that a later change starts a task of its own.
            let state = lock(&shared.state);
            if state.revision == prefetch.revision || shared.cancelled.is_cancelled() {
                self.is_telling_prefetch.store(false, Ordering::Relaxed);
                return;
            }
        }
    }

    pub(super) async fn get(&self, shared: &Shared) -> Result<Option<Locked>, Error> {
        let one = Credit { records: 1, bytes: PULL_BYTES_MAX };
        for _ in 0..GET_PULLS_MAX_COUNT {
            let pulled = self.pull(shared, &one.pull(0, shared.lock_ms), false).await?;
            if !pulled.is_inconclusive {
                return Ok(Locked::new(&self.of, pulled));
            }
        }
        let problem = "the queue's leader has not found out in time whether a record is ready".to_owned();
        Err(Error::Overloaded { problem, retry_after_ms: 0 })
    }

    /// With `queues_records`, the records go to those who call [`Subscription::next`](super::Subscription::next). If the
    /// future is dropped, the next pull makes the leader take them back.
    async fn pull(&self, shared: &Shared, pull: &Pull, queues_records: bool) -> Result<Pulled, Error> {
        let _pulling = self.pulling.lock().await;
        // A leader that does not know the consumer is told its locks by the second pull.
        for _ in 0..3 {
            let State { role, is_finishing, .. } = *lock(&shared.state);
            self.is_unanswered.store(true, Ordering::Relaxed);
            let is_interrupted = role == Role::Gone && shared.is_interrupted();
            let presence = Presence {
                priority: shared.priority,
                is_interrupted,
                is_finishing,
                ..lock(&self.holder).presence(role)
            };
            let pull = Pull { presence: Some(presence), ..pull.clone() };
            let pulled = timeout(PULL_TIME_MAX, shared.session.queues().pull_for(&self.of, pull, role)).await;
            let mut pulled = pulled.unwrap_or(Err(NO_LEADER))?;
            shared.change(|state| {
                // Nobody would take the records any more, so the reply counts as lost.
                if queues_records && shared.cancelled.is_cancelled() {
                    return;
                }
                self.is_unanswered.store(pulled.is_unknown, Ordering::Relaxed);
                self.change_holder(state, |holder| {
                    holder.expire(shared.now_ms());
                    holder.pulled(&pulled, shared.now_ms());
                });
                let deliveries =
                    if queues_records { std::mem::take(&mut pulled.deliveries) } else { Vec::new() };
                state.pulled.extend(Locked::new(&self.of, Pulled { deliveries, ..pulled }));
            });
            if !pulled.is_unknown {
                return Ok(pulled);
            }
        }
        Err(NO_LEADER)
    }

    /// Starts feeds for the partitions that the topic has got since.
    fn follow_partitions(&self, shared: &Arc<Shared>) {
        let (image, known) = (shared.session.inner().images.current(), &self.of.queue);
        let topic = image
            .topics
            .get(&known.topic.id)
            .filter(|topic| topic.partitions.len() > known.topic.partitions.len());
        let Some(queue) = topic.map(|topic| ResolvedQueue { topic: Arc::clone(topic), ..known.clone() })
        else {
            return;
        };
        if !lock(&shared.state).feeds.contains_key(&(known.id, queue.topic.partitions.len() as u32 - 1)) {
            queue.partitions().filter_map(|of| shared.add_feed(of)).for_each(|feed| feed.spawn(shared));
        }
    }

    pub(super) fn is_acknowledging(&self) -> bool {
        lock(&self.acks).is_some()
    }

    fn makes_ready(&self, ack: &Ack) -> bool {
        match ack.verdict() {
            Verdict::Return | Verdict::Unsent => true,
            Verdict::Release => ack.delay_ms.map_or(!self.has_backoff, |delay_ms| delay_ms == 0),
            Verdict::Renew | Verdict::Accept | Verdict::Reject => false,
        }
    }

    pub(super) fn acknowledge(self: &Arc<Self>, shared: &Arc<Shared>, ack: Ack) -> oneshot::Receiver<Answer> {
        self.returning_count.fetch_add(self.makes_ready(&ack).into(), Ordering::Relaxed);
        shared
            .change(|state| self.change_holder(state, |holder| holder.acknowledging(&ack, shared.now_ms())));
        let (sender, answer) = oneshot::channel();
        let mut acks = lock(&self.acks);
        if acks.is_none() {
            shared.runtime.spawn(Arc::clone(self).send_acks(Arc::clone(shared)));
        }
        acks.get_or_insert_default().push((ack, sender));
        answer
    }

    async fn send_acks(self: Arc<Self>, shared: Arc<Shared>) {
        while let Some(waiting) = self.take_acks() {
            let acks = Vec::from_iter(
                waiting.iter().map(|(ack, _)| ack).filter(|ack| !ack.tokens.is_empty()).cloned(),
            );
            let lost = if acks.is_empty() { Ok(Vec::new()) } else { self.send(&shared, &acks).await };
            let returned_count = waiting.iter().filter(|(ack, _)| self.makes_ready(ack)).count();
            shared.change(|state| {
                self.returning_count.fetch_sub(returned_count, Ordering::Relaxed);
                // The leader may keep these locks for as long as the consumer lives, so the consumer must end.
                state.failure = state.failure.take().or(lost.as_ref().err().cloned());
                self.change_holder(state, |holder| {
                    acks.iter()
                        .filter(|ack| ack.verdict() != Verdict::Renew)
                        .for_each(|ack| holder.forget(&ack.tokens));
                    holder.forget(lost.as_deref().unwrap_or_default());
                });
            });
            let lost = lost.map(BTreeSet::from_iter);
            for (mut ack, sender) in waiting {
                ack.tokens.retain(|token| lost.as_ref().is_ok_and(|lost| lost.contains(token)));
                let _ = sender.send(lost.as_ref().map(|_| ack.tokens).map_err(Error::clone));
            }
        }
    }

    fn take_acks(&self) -> Option<Vec<WaitingAck>> {
        let mut acks = lock(&self.acks);
        acks.take_if(|waiting| waiting.is_empty());
        acks.as_mut().map(std::mem::take)
    }

    async fn send(&self, shared: &Shared, acks: &[Ack]) -> Answer {
        let deadline = Instant::now() + ACK_TIME_MAX;
        loop {
            match shared.session.queues().acknowledge(&self.of, acks.to_vec()).await {
                Err(error)
                    if is_passing(&error)
                        && Instant::now() < deadline
                        && shared.session.inner().check_running().is_ok() =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                answer => return answer,
            }
        }
    }
}
