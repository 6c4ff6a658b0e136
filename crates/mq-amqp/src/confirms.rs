//! Waits for the outcomes of each channel's messages in their order, and tells the client.
//!
//! A channel is closed only after [`Confirms::until_done`], so no confirm reaches a later channel with its number.

use crate::client::Client;
use crate::memory::CONFIRMER_BYTES;
use crate::refusal::{BASIC_PUBLISH, Ending};
use mq_amqp_wire::Method;
use mq_broker::api::Error;
use mq_broker::memory::WaitingMemory;
use mq_exchanges::Published;
use mq_exchanges::refusal::{INTERNAL_ERROR, Refusal};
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

/// A message that is on its way into its queues.
pub(crate) struct Unconfirmed {
    pub(crate) published: Published,
    /// The message's number in its channel; `None`: the client wants no confirm.
    pub(crate) confirm: Option<u64>,
    /// `None`: the budget had no room, so the dispatcher waits for this message before it reads on.
    pub(crate) memory: Option<StatePermit>,
    pub(crate) _permit: RequestPermit,
    /// `None`: publishers were not blocked when the message was queued. Only few such messages are unconfirmed at once.
    pub(crate) _waiting: Option<WaitingMemory>,
}

enum Item {
    Message(Unconfirmed),
    /// The sender is dropped when the confirms of all earlier messages are in the outbox.
    Flush(oneshot::Sender<()>),
}

/// The confirmers of a connection: one task for each channel that publishes.
pub(crate) struct Confirms {
    client: Arc<Client>,
    /// By channel. Each channel has its own confirmer, so a queue without a leader delays no other channel.
    confirmers: BTreeMap<u16, Handle>,
    has_pending: bool,
    /// Why a message without a confirm was not stored. Closing the connection is the only way to say so.
    failure: watch::Sender<Option<Refusal>>,
}

struct Handle {
    queue: mpsc::Sender<Item>,
    has_pending: bool,
    /// The messages that the confirmer has not finished with.
    open_count: Arc<AtomicUsize>,
    /// `None`: the budget had no room, so the confirmer ends after its first message.
    memory: Option<StatePermit>,
    _task: JoinSet<()>,
}

/// A reserved place in the queue of a channel's confirmer.
pub(crate) struct Slot<'a> {
    permit: mpsc::Permit<'a, Item>,
    handle: &'a Handle,
}

impl Slot<'_> {
    /// Whether the budget had room for the channel's confirmer.
    pub(crate) fn has_memory(&self) -> bool {
        self.handle.memory.is_some()
    }

    pub(crate) fn fill(self, pending: Unconfirmed) {
        self.handle.open_count.fetch_add(1, Ordering::Relaxed);
        self.permit.send(Item::Message(pending));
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
            let confirmer = Confirmer { client, channel, failure, unsent: None, memory: None };
            task.spawn(confirmer.run(items, Arc::clone(&open_count)));
            let memory = self.client.memory.for_unconfirmed(CONFIRMER_BYTES);
            Handle { queue, has_pending: false, open_count, memory, _task: task }
        });
        self.has_pending = true;
        handle.has_pending = true;
        let permit = handle.queue.reserve().await.expect("the confirmer lives as long as its queue");
        Slot { permit, handle }
    }

    /// Ends the confirmers that have nothing to do. Each takes several times the memory of its channel.
    pub(crate) fn end_idle(&mut self) {
        self.confirmers.retain(|_, handle| handle.open_count.load(Ordering::Acquire) > 0);
    }

    /// Waits for the outcomes of all messages, and ends the confirmers. [`Confirms::failure`] reports a lost message.
    pub(crate) async fn free_memory(&mut self) {
        let _ = self.until_done().await;
        self.confirmers.clear();
    }

    /// Waits until the confirms of all messages so far are in the outbox. Fails as [`Confirms::failure`] does.
    pub(crate) async fn until_done(&mut self) -> Result<(), Ending> {
        if self.has_pending {
            for handle in self.confirmers.values_mut().filter(|handle| handle.has_pending) {
                let (flushed, reached) = oneshot::channel();
                let _ = handle.queue.send(Item::Flush(flushed)).await;
                let _ = reached.await;
                handle.has_pending = false;
            }
            self.has_pending = false;
        }
        self.failure.borrow().clone().map_or(Ok(()), |refusal| Err(Ending::Refused(refusal, BASIC_PUBLISH)))
    }

    /// Ends the confirmer of a channel that is closed.
    pub(crate) fn forget(&mut self, channel: u16) {
        let handle = self.confirmers.remove(&channel);
        assert!(handle.is_none_or(|it| !it.has_pending), "a channel is closed after its last confirm");
    }

    /// Completes when a message is lost whose client wants no confirms.
    pub(crate) async fn failure(&self) -> Ending {
        let mut failure = self.failure.subscribe();
        let failure = failure.wait_for(Option::is_some).await;
        Ending::Refused(failure.ok().and_then(|why| why.clone()).expect("`self` has a sender"), BASIC_PUBLISH)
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
            let blocked =
                Method::ConnectionBlocked { reason: format!("low on {}", self.host.scarce_resource()) };
            self.outbox.send(0, if is_blocked { &blocked } else { &Method::ConnectionUnblocked });
        }
    }
}

/// Sends a channel's confirms in order. One `basic.ack` confirms all messages that were stored together.
struct Confirmer {
    client: Arc<Client>,
    channel: u16,
    failure: watch::Sender<Option<Refusal>>,
    /// The ack for the stored messages that are not confirmed yet.
    unsent: Option<Method>,
    /// The memory of the last message that `unsent` confirms.
    memory: Option<StatePermit>,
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
                Item::Flush(flushed) => {
                    self.send_ack();
                    drop(flushed);
                }
            }
        }
    }

    fn report(&mut self, Unconfirmed { confirm, memory, .. }: Unconfirmed, outcome: Result<(), Error>) {
        match (confirm, outcome) {
            (Some(delivery_tag), Ok(())) => {
                self.unsent = Some(Method::BasicAck { delivery_tag, multiple: self.unsent.is_some() });
                self.memory = memory;
            }
            (Some(delivery_tag), Err(_)) => {
                self.send_ack();
                let nack = Method::BasicNack { delivery_tag, multiple: false, requeue: false };
                self.client.outbox.send_confirm(self.channel, &nack, memory);
            }
            // A queue that refuses messages when it is full was declared to lose them.
            (None, Err(error)) if error.reason() != ErrorReason::QueueFull => {
                let why = format!("a message may not have been stored: {error}");
                self.failure.send_replace(Some(INTERNAL_ERROR.because(why)));
            }
            (None, _) => {}
        }
    }

    fn send_ack(&mut self) {
        if let Some(ack) = self.unsent.take() {
            self.client.outbox.send_confirm(self.channel, &ack, self.memory.take());
        }
    }
}
