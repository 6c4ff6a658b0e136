//! Waits for the outcomes of each channel's messages in their order, and tells the client.
//!
//! A channel is closed only after [`Confirms::until_done`], so no confirm reaches a later channel with its number.

use crate::client::Client;
use crate::memory::CONFIRMER_BYTES;
use mq_amqp_wire::Method;
use mq_broker::api::Error;
use mq_exchanges::Published;
use mq_port::{RequestPermit, StatePermit};
use mq_types::ErrorReason;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Messages of one channel whose outcomes are open. Further ones wait in the socket. Those of all channels together
/// are bounded by their permits.
const PENDING_MAX_COUNT: usize = 32_768;
/// How often a message that waits is checked for waiting on a full disk.
const BLOCKED_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A message that the broker has taken.
pub(crate) struct Pending {
    pub(crate) published: Published,
    /// The message's number in its channel; `None`: the client wants no confirm.
    pub(crate) confirm: Option<u64>,
    /// `None`: there was none, and the dispatcher waits for this message.
    pub(crate) memory: Option<StatePermit>,
    pub(crate) _permit: RequestPermit,
}

enum Item {
    Message(Pending),
    /// Dropped when all before it is done.
    Mark(oneshot::Sender<()>),
}

/// The dispatcher's side.
pub(crate) struct Confirms {
    client: Arc<Client>,
    /// Of the channels that have published lately. Each has its own, so a queue without a leader delays no other channel.
    confirmers: BTreeMap<u16, Handle>,
    has_pending: bool,
    /// Why a message without a confirm was not stored. Closing the connection is the only way to say so.
    failure: watch::Sender<Option<String>>,
}

struct Handle {
    queue: mpsc::Sender<Item>,
    has_pending: bool,
    /// The messages that the confirmer has not finished with.
    open_count: Arc<AtomicUsize>,
    /// `None`: there was none, and the confirmer ends after its first message.
    memory: Option<StatePermit>,
    _task: JoinSet<()>,
}

/// Room for one message.
pub(crate) struct Slot<'a> {
    place: mpsc::Permit<'a, Item>,
    handle: &'a Handle,
}

impl Slot<'_> {
    /// Whether the memory of the channel's confirmer is counted.
    pub(crate) fn is_counted(&self) -> bool {
        self.handle.memory.is_some()
    }

    pub(crate) fn fill(self, pending: Pending) {
        self.handle.open_count.fetch_add(1, Ordering::Relaxed);
        self.place.send(Item::Message(pending));
    }
}

impl Confirms {
    pub(crate) fn new(client: Arc<Client>) -> Confirms {
        Confirms {
            client,
            confirmers: BTreeMap::new(),
            has_pending: false,
            failure: watch::Sender::new(None),
        }
    }

    pub(crate) async fn reserve(&mut self, channel: u16) -> Slot<'_> {
        let handle = self.confirmers.entry(channel).or_insert_with(|| {
            let (queue, items) = mpsc::channel(PENDING_MAX_COUNT);
            let (client, failure) = (Arc::clone(&self.client), self.failure.clone());
            let (mut task, open_count) = (JoinSet::new(), Arc::<AtomicUsize>::default());
            let confirmer = Confirmer { client, channel, failure, unsent: None };
            task.spawn(confirmer.run(items, Arc::clone(&open_count)));
            let memory = self.client.memory.for_unconfirmed(CONFIRMER_BYTES);
            Handle { queue, has_pending: false, open_count, memory, _task: task }
        });
        self.has_pending = true;
        handle.has_pending = true;
        let handle = &*handle;
        Slot {
            place: handle.queue.reserve().await.expect("the confirmer lives as long as its queue"),
            handle,
        }
    }

    /// Ends the confirmers that have nothing to do. Each takes several times the memory of its channel.
    pub(crate) fn end_idle(&mut self) {
        self.confirmers.retain(|_, handle| handle.open_count.load(Ordering::Acquire) > 0);
    }

    /// Waits for the outcomes of all messages, and ends the confirmers. [`Confirms::failure`] reports a lost message.
    pub(crate) async fn free_memory(&mut self) {
        self.until_done().await;
        self.confirmers.clear();
    }

    /// Waits until the confirms of all messages so far are in the outbox. Returns the same as [`Confirms::failure`].
    pub(crate) async fn until_done(&mut self) -> Option<String> {
        if self.has_pending {
            for handle in self.confirmers.values_mut().filter(|handle| handle.has_pending) {
                let (mark, reached) = oneshot::channel();
                let _ = handle.queue.send(Item::Mark(mark)).await;
                let _ = reached.await;
                handle.has_pending = false;
            }
            self.has_pending = false;
        }
        self.failure.borrow().clone()
    }

    /// Ends the confirmer of a channel that is closed.
    pub(crate) fn forget(&mut self, channel: u16) {
        let handle = self.confirmers.remove(&channel);
        assert!(handle.is_none_or(|it| !it.has_pending), "a channel is closed after its last confirm");
    }

    /// Completes when a message is lost whose client wants no confirms.
    pub(crate) async fn failure(&self) -> String {
        let mut failure = self.failure.subscribe();
        let failure = failure.wait_for(Option::is_some).await;
        failure.ok().and_then(|why| why.clone()).expect("`self` has a sender")
    }
}

impl Client {
    /// Waits for the outcome of a message, and tells the client if it waits for room on a disk.
    pub(crate) async fn outcome(&self, published: &Published) -> Result<(), Error> {
        if published.is_done() && !self.is_told_blocked.load(Ordering::Relaxed) {
            return published.outcome().await;
        }
        loop {
            let outcome = timeout(BLOCKED_CHECK_INTERVAL, published.outcome()).await;
            self.tell_blocked();
            if let Ok(outcome) = outcome {
                return outcome;
            }
        }
    }

    /// Sends `connection.blocked` or `connection.unblocked` if the broker's state is not what the client has heard.
    pub(crate) fn tell_blocked(&self) {
        let is_blocked = self.negotiated.accepts_blocked && self.host.is_blocked();
        if self.is_told_blocked.swap(is_blocked, Ordering::Relaxed) != is_blocked {
            let blocked = Method::ConnectionBlocked { reason: "low on disk".to_owned() };
            self.outbox.send(0, if is_blocked { &blocked } else { &Method::ConnectionUnblocked });
        }
    }
}

struct Confirmer {
    client: Arc<Client>,
    channel: u16,
    failure: watch::Sender<Option<String>>,
    /// The ack for the stored messages that are not confirmed yet, and the memory of the last.
    unsent: Option<(Method, Option<StatePermit>)>,
}

impl Confirmer {
    async fn run(mut self, mut items: mpsc::Receiver<Item>, open_count: Arc<AtomicUsize>) {
        while let Some(item) = items.recv().await {
            match item {
                Item::Message(pending) => {
                    if !pending.published.is_done() {
                        self.send_ack();
                    }
                    let outcome = self.client.outcome(&pending.published).await;
                    if outcome.is_err() && pending.confirm.is_none() {
                        self.client.host.count_refused(&pending.published);
                    }
                    self.report(pending, outcome);
                    if items.is_empty() {
                        self.send_ack();
                    }
                    // After the ack: a confirmer without open messages may be ended.
                    open_count.fetch_sub(1, Ordering::Release);
                }
                Item::Mark(mark) => {
                    self.send_ack();
                    drop(mark);
                }
            }
        }
    }

    fn report(&mut self, Pending { confirm, memory, .. }: Pending, outcome: Result<(), Error>) {
        match (confirm, outcome) {
            (Some(delivery_tag), Ok(())) => {
                let ack = Method::BasicAck { delivery_tag, multiple: self.unsent.is_some() };
                self.unsent = Some((ack, memory));
            }
            (Some(delivery_tag), Err(_)) => {
                self.send_ack();
                let nack = Method::BasicNack { delivery_tag, multiple: false, requeue: false };
                self.client.outbox.send_confirm(self.channel, &nack, memory);
            }
            // A queue that refuses messages when it is full was declared to lose them.
            (None, Err(error)) if error.reason() != ErrorReason::QueueFull => {
                self.failure.send_replace(Some(format!("a message may not have been stored: {error}")));
            }
            (None, _) => {}
        }
    }

    fn send_ack(&mut self) {
        if let Some((ack, memory)) = self.unsent.take() {
            self.client.outbox.send_confirm(self.channel, &ack, memory);
        }
    }
}
