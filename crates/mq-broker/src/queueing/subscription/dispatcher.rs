//! The dispatchers of a broker, with one task for each partition. [`Rules`] decides who pulls where.

use crate::api::Error;
use crate::queueing::{QueuePartition, Queues, ResolvedQueue};
use futures::future::join_all;
use mq_auth::Session;
use mq_model::queues::{ConsumerId, IDLE_WAIT_MS_MAX, PULL_WAIT_MS_MAX, Prefetch, Pulled};
use mq_node::forward::Caller;
use mq_node::{NO_LEADER, RETRY_PAUSE, jittered};
use mq_queues::client::dispatcher::{self, Grant, available_count};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// For how long records wait for a busy member before their leader hears that it should offer them to other brokers.
const HAND_OFF_WAIT: Duration = Duration::from_millis(5);
/// How often a lease is renewed while members are pulling, and how often a leader is told their names.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(PULL_WAIT_MS_MAX as u64);

type Rules = dispatcher::Dispatcher<oneshot::Sender<Turn>>;

/// The dispatchers of a broker, by the id of the queue and the priority. Each one that is listed has members.
#[derive(Default)]
pub(crate) struct Dispatchers(Mutex<BTreeMap<(u64, i32), Weak<Dispatcher>>>);

pub(super) struct Dispatcher {
    pub(super) id: ConsumerId,
    key: (u64, i32),
    queues: Arc<Queues>,
    listed_in: Arc<Dispatchers>,
    /// Members are authorized when they pull. A watch reveals nothing to a client.
    caller: Caller,
    /// Locked after [`Dispatchers`], never before.
    state: Mutex<State>,
    /// The last [`State::revision`] that the leaders were told, and their answer. Locked while they are told.
    announced: tokio::sync::Mutex<(u64, Result<u32, Error>)>,
    failure: OnceLock<Error>,
    /// Ends the watches, at a failure or when the last member leaves.
    ended: CancellationToken,
}

struct State {
    rules: Rules,
    partitions: Vec<Arc<Watched>>,
    /// How often members have joined or left.
    revision: u64,
}

struct Watched {
    of: QueuePartition,
    /// Wakes the partition's task when it needs a watch again.
    drained: Notify,
}

/// A member's turn to pull. Dropping it ends the grant.
pub(super) struct Turn {
    /// `None`: the grant has ended.
    dispatcher: Option<Arc<Dispatcher>>,
    pub(super) grant: Grant,
    /// See [`Rules::end_grant`].
    pub(super) available_count: Option<u64>,
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(dispatcher) = self.dispatcher.take() {
            dispatcher.change(|state| state.end_grant(&self.grant, self.available_count));
        }
    }
}

impl State {
    fn end_grant(&mut self, grant: &Grant, available_count: Option<u64>) {
        self.rules.end_grant(grant, available_count);
        if self.rules.needs_watch(grant.partition) {
            self.partitions[grant.partition as usize].drained.notify_one();
        }
    }
}

/// A subscriber that joins a dispatcher.
pub(super) struct Joiner {
    pub(super) id: ConsumerId,
    pub(super) label: String,
    pub(super) priority: i32,
    pub(super) prefetch: Prefetch,
}

impl Dispatchers {
    /// Adds a member to the queue's dispatcher, which is started if there is none. The leaders hear of it with the next
    /// [`Dispatcher::announce`].
    pub(super) fn join(
        self: &Arc<Self>,
        queues: &Arc<Queues>,
        queue: &ResolvedQueue,
        joiner: Joiner,
    ) -> Arc<Dispatcher> {
        let key = (queue.id, joiner.priority);
        let mut all = self.0.lock();
        let running = all.get(&key).and_then(Weak::upgrade).filter(|found| !found.ended.is_cancelled());
        let dispatcher = running.unwrap_or_else(|| Dispatcher::new(self, queues, key));
        all.insert(key, Arc::downgrade(&dispatcher));

        let mut state = dispatcher.state.lock();
        state.rules.join(joiner.id, joiner.label, joiner.prefetch);
        state.revision += 1;
        drop(state);
        drop(all);

        dispatcher.follow_partitions(queue);
        dispatcher
    }
}

impl Dispatcher {
    fn new(listed_in: &Arc<Dispatchers>, queues: &Arc<Queues>, key: (u64, i32)) -> Arc<Dispatcher> {
        let id = queues.new_consumer_id();
        Arc::new(Dispatcher {
            id,
            key,
            queues: Arc::clone(queues),
            listed_in: Arc::clone(listed_in),
            caller: Caller::new(Session::local("queues")),
            state: Mutex::new(State { rules: Rules::new(id, key.1), partitions: Vec::new(), revision: 0 }),
            announced: tokio::sync::Mutex::new((0, Ok(0))),
            failure: OnceLock::new(),
            ended: CancellationToken::new(),
        })
    }

    /// Removes a member. The leaders hear of that with the next [`Dispatcher::announce`].
    pub(super) fn leave(self: &Arc<Self>, member: ConsumerId) {
        let mut all = self.listed_in.0.lock();
        let mut state = self.state.lock();
        state.rules.leave(member);
        state.revision += 1;
        if state.rules.members_count() > 0 {
            return;
        }

        self.ended.cancel();
        if all.get(&self.key).is_some_and(|listed| listed.ptr_eq(&Arc::downgrade(self))) {
            all.remove(&self.key);
        }
    }

    /// Starts to watch the partitions that are new.
    pub(super) fn follow_partitions(self: &Arc<Self>, queue: &ResolvedQueue) {
        let mut state = self.state.lock();
        for of in queue.partitions().skip(state.partitions.len()) {
            let watched = Arc::new(Watched { of, drained: Notify::new() });
            state.rules.add_partition();
            state.partitions.push(Arc::clone(&watched));

            // The members on other threads would wait for ever if this task ended with its runtime.
            let ends_all = self.ended.clone().drop_guard();
            let dispatcher = Arc::clone(self);
            tokio::spawn(async move {
                let watching = std::pin::pin!(dispatcher.watch(&watched));
                if let Some(error) = dispatcher.ended.run_until_cancelled(watching).await {
                    _ = dispatcher.failure.set(error);
                }
                drop(ends_all);
            });
        }
    }

    /// Tells the leaders who the members are. Members that join or leave together share the requests. Returns how many
    /// subscribers the queue has; `u32::MAX` if a leader does not say.
    pub(super) async fn announce(&self) -> Result<u32, Error> {
        let needed = self.state.lock().revision;
        let mut announced = self.announced.lock().await;
        if announced.0 < needed {
            let revision = self.state.lock().revision;
            let partitions = self.state.lock().partitions.clone();
            let replies = join_all(partitions.iter().map(|watched| self.pull(&watched.of, 0, true))).await;
            let highest = replies.into_iter().try_fold(0, |highest, reply| match reply {
                Ok(pulled) => Ok(pulled.subscribers_count.max(highest)),
                Err(error) if error.reason().is_transient() => Ok(u32::MAX),
                Err(error) => Err(error),
            });
            *announced = (revision, highest);
        }
        announced.1.clone()
    }

    /// Lets a member wait for its turn. The channel closes if the member leaves, and may be dropped.
    pub(super) fn next_turn(
        self: &Arc<Self>,
        member: ConsumerId,
        room_count: u64,
        prefetch: Prefetch,
    ) -> oneshot::Receiver<Turn> {
        let (sender, turn) = oneshot::channel();
        self.change(|state| state.rules.wait(member, room_count, prefetch, sender));
        turn
    }

    /// Completes when the members can get no more records.
    pub(super) async fn until_failed(&self) -> Error {
        self.ended.cancelled().await;
        self.failure.get().cloned().unwrap_or(NO_LEADER)
    }

    /// Changes the state, and gives members the turns that are due.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        while let Some((member, grant)) = state.rules.next_grant() {
            // A turn that is dropped locks the state.
            drop(state);
            let sent = member.send(Turn { dispatcher: Some(Arc::clone(self)), grant, available_count: None });
            state = self.state.lock();
            if let Err(mut unused) = sent {
                unused.dispatcher = None;
                state.end_grant(&unused.grant, None);
            }
        }
    }

    /// Keeps a watch in a partition while it has no records, and otherwise only the lease.
    async fn watch(self: &Arc<Self>, Watched { of, drained }: &Watched) -> Error {
        let mut named_at: Option<Instant> = None;
        let mut renewal_wait = RENEWAL_INTERVAL;
        loop {
            let is_watch = self.state.lock().rules.needs_watch(of.partition);
            if !is_watch {
                let replaced = self.queues.node.views.leader_changed(of.resolved().quorum);
                tokio::select! {
                    biased;
                    () = drained.notified() => continue,
                    _ = timeout(renewal_wait, replaced) => {}
                }
            }

            let names_members =
                of.partition == 0 && named_at.is_none_or(|at| at.elapsed() >= RENEWAL_INTERVAL);
            if names_members {
                named_at = Some(Instant::now());
            }
            renewal_wait = RENEWAL_INTERVAL;
            match self.pull(of, if is_watch { IDLE_WAIT_MS_MAX } else { 0 }, names_members).await {
                Ok(pulled) if is_watch => {
                    self.change(|state| state.rules.note_available(of.partition, available_count(&pulled)));
                    if !self.state.lock().rules.has_granted(of.partition) {
                        renewal_wait = HAND_OFF_WAIT;
                    }
                }
                Ok(_) => {}
                Err(error) if self.queues.may_retry(&error) => {
                    named_at = None;
                    renewal_wait = Duration::ZERO;
                    sleep(jittered(RETRY_PAUSE)).await;
                }
                Err(error) => return error,
            }
        }
    }

    /// Only the first partition's leader is told the members' names, which it lists for operators.
    async fn pull(&self, of: &QueuePartition, wait_ms: u32, names_members: bool) -> Result<Pulled, Error> {
        let mut pull =
            self.state.lock().rules.pull(of.partition, wait_ms, names_members && of.partition == 0);
        let patience = self.queues.limit_wait(of, &mut pull);
        timeout(patience, self.queues.pull(&self.caller, of, pull)).await.unwrap_or(Err(NO_LEADER))
    }
}
