//! A shard's inbox: all threads put requests and inputs into it, and the shard's thread takes everything at once.
//!
//! Pushing never blocks. Two shards that send each other images and commands can therefore never wait for one another.
//! The inbox is bounded all the same. Each client request holds one of `requests_max` permits until the engine replies.
//! A new tick or image replaces the previous one. Offered inputs are dropped when many inputs wait, and only the first
//! few corrupt ranges of a log are reported. Messages of peers hold permits for their bytes.
//! All other inputs are results of what the engine has asked for.

use crate::memory::Permit;
use mq_engine::{Input, PeerMessage};
use mq_model::api;
use mq_model::image::Image;
use mq_types::{QuorumId, ShardRule};
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// `Inbox::offer` drops its input when this many offered ones wait.
const OFFER_WAITING_INPUTS_MAX: usize = 4096;

thread_local! {
    /// Whether this thread is within a poll of [`Inboxes::gather`].
    static IS_GATHERING: Cell<bool> = const { Cell::new(false) };
}

/// A client's request, and the channel for its outcome.
pub(crate) struct ClientRequest {
    pub(crate) request: api::Request,
    pub(crate) reply_to: oneshot::Sender<api::Outcome>,
    pub(crate) permits: Permits,
    pub(crate) submitted_at: Instant,
}

/// The permits that a request holds until the engine has replied and its batch has had a round of writes.
pub(crate) struct Permits {
    /// `None` for requests of groups and queues, which a full shard must not keep out.
    pub(crate) _request: Option<OwnedSemaphorePermit>,
    pub(crate) _bytes: Option<Permit>,
}

/// How a shard stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopMode {
    /// Finish the requests in flight first, but stop at this moment at the latest.
    Drain(Instant),
    /// Stop at once.
    Now,
}

/// Everything that a shard takes out of its inbox at once.
#[derive(Default)]
pub(crate) struct InboxContents {
    pub(crate) inputs: Vec<Input>,
    pub(crate) requests: Vec<ClientRequest>,
    /// The room that the messages of peers among the inputs take.
    pub(crate) received: Vec<Permit>,
    /// To be dropped when the engine has handed over its leaderships.
    pub(crate) hand_over: Option<oneshot::Sender<()>>,
    pub(crate) stop: Option<StopMode>,
}

/// The inboxes of all shards, by the shard's number.
#[derive(Clone)]
pub(crate) struct Inboxes {
    all: Arc<[Arc<Inbox>]>,
    /// Set before the engines start. A new broker must first ask its peers for the cluster's level.
    rule: Arc<OnceLock<ShardRule>>,
}

impl Inboxes {
    pub(crate) fn new(shard_count: usize, requests_max: usize) -> Inboxes {
        let all = (0..shard_count).map(|_| Arc::new(Inbox::new(requests_max))).collect();
        Inboxes { all, rule: Arc::default() }
    }

    pub(crate) fn set_rule(&self, rule: ShardRule) {
        self.rule.set(rule).expect("a replica stays on its shard while the broker runs");
    }

    pub(crate) fn rule(&self) -> ShardRule {
        *self.rule.get().expect("nothing is sent to a quorum before the engines start")
    }

    pub(crate) fn shard_count(&self) -> u16 {
        u16::try_from(self.all.len()).expect("options allow no more shards")
    }

    /// The number of the shard that runs a quorum.
    pub(crate) fn shard_of(&self, quorum: QuorumId) -> usize {
        usize::from(self.rule().shard(quorum, self.shard_count()).0)
    }

    /// The inbox of the shard that runs a quorum.
    pub(crate) fn of(&self, quorum: QuorumId) -> &Inbox {
        &self.all[self.shard_of(quorum)]
    }

    /// Runs `submit`, and wakes the shards for its requests only when it ends or has to wait. Otherwise a shard would begin a
    /// round with the first request, and all others would wait for the next one.
    pub(crate) async fn gather<T>(&self, submit: impl Future<Output = T>) -> T {
        let mut submit = pin!(submit);
        poll_fn(|context| {
            let _gathering = Gathering::begin(self);
            submit.as_mut().poll(context)
        })
        .await
    }
}

/// Wakes the shards when it is dropped, even by a panic.
struct Gathering<'a>(&'a Inboxes);

impl Gathering<'_> {
    fn begin(inboxes: &Inboxes) -> Gathering<'_> {
        IS_GATHERING.set(true);
        Gathering(inboxes)
    }
}

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        IS_GATHERING.set(false);
        self.0.iter().for_each(|inbox| inbox.update(|_| {}));
    }
}

impl std::ops::Deref for Inboxes {
    type Target = [Arc<Inbox>];

    fn deref(&self) -> &[Arc<Inbox>] {
        &self.all
    }
}

/// The inbox of one shard.
pub(crate) struct Inbox {
    state: Mutex<State>,
    filled: Condvar,
    /// One permit for each client request that may be in flight in the shard.
    pub(crate) request_permits: Arc<Semaphore>,
}

/// The waiting inputs and requests, and whether the shard's thread sleeps or has ended.
#[derive(Default)]
struct State {
    waiting: InboxContents,
    offered_count: usize,
    /// Ticks since the shard last took its inputs. The shard gets one for all of them.
    ticks: u32,
    image: Option<Arc<Image>>,
    /// The shard's thread sleeps and must be notified.
    is_asleep: bool,
    /// The shard has ended. Whatever is added is dropped.
    is_closed: bool,
}

impl Inbox {
    pub(crate) fn new(requests_max: usize) -> Inbox {
        assert!(requests_max > 0, "a shard takes at least one request at a time");
        Inbox {
            state: Mutex::default(),
            filled: Condvar::new(),
            request_permits: Arc::new(Semaphore::new(requests_max)),
        }
    }

    /// Adds a client's request. If the shard has ended, the request and its channel are dropped, which the client
    /// notices.
    pub(crate) fn push_request(&self, request: ClientRequest) {
        self.update(|state| state.waiting.requests.push(request));
    }

    /// Adds inputs that must not be lost.
    pub(crate) fn push(&self, inputs: impl IntoIterator<Item = Input>) {
        self.update(|state| state.waiting.inputs.extend(inputs));
    }

    /// Adds an input that may be lost.
    pub(crate) fn offer(&self, input: Input) {
        self.update(|state| {
            if state.offered_count < OFFER_WAITING_INPUTS_MAX {
                state.offered_count += 1;
                state.waiting.inputs.push(input);
            }
        });
    }

    /// Adds messages of a peer, with the room that they take.
    pub(crate) fn push_received(&self, messages: Vec<PeerMessage>, room: Permit) {
        self.update(|state| {
            state.waiting.inputs.extend(messages.into_iter().map(Input::Peer));
            state.waiting.received.push(room);
        });
    }

    /// Tells the engine that time has passed. Returns for how many ticks the shard has not taken its inputs.
    pub(crate) fn tick(&self) -> u32 {
        self.update(|state| state.ticks = state.ticks.saturating_add(1));
        self.waiting_ticks()
    }

    /// For how many ticks the shard has not taken its inputs.
    pub(crate) fn waiting_ticks(&self) -> u32 {
        self.lock().ticks
    }

    /// Tells the engine to give its leaderships to other brokers. The channel closes when it has.
    pub(crate) fn hand_over(&self) -> oneshot::Receiver<()> {
        let (sender, done) = oneshot::channel();
        self.update(|state| {
            state.waiting.inputs.push(Input::HandOver);
            state.waiting.hand_over = Some(sender);
        });
        done
    }

    /// Hands over a new image. An older one that the shard has not taken yet is dropped.
    pub(crate) fn image(&self, image: Arc<Image>) {
        self.update(|state| state.image = Some(image));
    }

    /// Tells the shard to stop.
    pub(crate) fn stop(&self, stop: StopMode) {
        self.update(|state| state.waiting.stop = Some(stop));
    }

    /// Waits until the inbox is not empty, and takes everything. A closed inbox returns [`StopMode::Now`].
    pub(crate) fn take(&self) -> InboxContents {
        let mut state = self.lock();
        while state.is_empty() {
            state.is_asleep = true;
            state = self.filled.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        Inbox::take_all(state)
    }

    /// Takes everything that waits now, possibly nothing.
    pub(crate) fn take_now(&self) -> InboxContents {
        Inbox::take_all(self.lock())
    }

    fn take_all(mut state: MutexGuard<'_, State>) -> InboxContents {
        (state.is_asleep, state.offered_count) = (false, 0);
        let mut taken = std::mem::take(&mut state.waiting);
        let (image, tick) = (state.image.take(), std::mem::take(&mut state.ticks) > 0);
        drop(state);
        taken.inputs.extend(image.map(Input::Image));
        taken.inputs.extend(tick.then_some(Input::Tick));
        taken
    }

    /// Closes the inbox: drops everything that waits or is added later, and stops the shard if it still runs.
    pub(crate) fn close(&self) {
        self.update(|state| {
            *state = State { is_closed: true, is_asleep: state.is_asleep, ..State::default() };
            state.waiting.stop = Some(StopMode::Now);
        });
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        if state.is_closed {
            return;
        }
        change(&mut state);
        // Waking a thread costs a system call, so it is done only when the thread sleeps.
        let wake = state.is_asleep && !state.is_empty() && !IS_GATHERING.get();
        state.is_asleep &= !wake;
        drop(state);
        if wake {
            self.filled.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Each statement leaves the state complete, so it can still be used after a panic under the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Closes the inbox when its shard ends, even by a panic. Otherwise clients would wait for answers that cannot come.
pub(crate) struct CloseOnDrop(pub(crate) Arc<Inbox>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl State {
    fn is_empty(&self) -> bool {
        let InboxContents { inputs, requests, stop, .. } = &self.waiting;
        inputs.is_empty() && requests.is_empty() && stop.is_none() && self.ticks == 0 && self.image.is_none()
    }
}

#[cfg(test)]
mod tests;
