//! Waits for the outcomes of a connection's messages in their order, and tells the client.
//!
//! A channel is closed only after [`Confirms::until_done`], so no confirm reaches a later channel with its number.

use crate::connection::Client;
use mq_amqp_wire::Method;
use mq_broker::amqp::Published;
use mq_broker::api::Error;
use mq_port::RequestPermit;
use mq_types::ErrorReason;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Messages of one connection whose outcomes are open. Further ones wait in the socket.
const PENDING_MAX_COUNT: usize = 32_768;
/// How often a message that waits is checked for waiting on a full disk.
const BLOCKED_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A message that the broker has taken.
pub(crate) struct Pending {
    pub(crate) published: Published,
    /// The channel, and the message's number there; `None`: the client wants no confirm.
    pub(crate) confirm: Option<(u16, u64)>,
    pub(crate) _permit: RequestPermit,
}

enum Item {
    Message(Pending),
    /// Dropped when all before it is done.
    Mark(oneshot::Sender<()>),
}

/// The dispatcher's side.
pub(crate) struct Confirms {
    queue: mpsc::Sender<Item>,
    has_pending: bool,
    /// Why a message without a confirm was not stored. Closing the connection is the only way to say so.
    failure: watch::Receiver<Option<String>>,
    _task: JoinSet<()>,
}

/// Room for one message.
pub(crate) struct Slot<'a>(mpsc::Permit<'a, Item>);

impl Slot<'_> {
    pub(crate) fn fill(self, pending: Pending) {
        self.0.send(Item::Message(pending));
    }
}

impl Confirms {
    pub(crate) fn start(client: Arc<Client>) -> Confirms {
        let ((queue, items), (failed, failure)) = (mpsc::channel(PENDING_MAX_COUNT), watch::channel(None));
        let mut task = JoinSet::new();
        task.spawn(Confirmer { client, failed, unsent: None, is_blocked: false }.run(items));
        Confirms { queue, has_pending: false, failure, _task: task }
    }

    pub(crate) async fn reserve(&mut self) -> Slot<'_> {
        self.has_pending = true;
        Slot(self.queue.reserve().await.expect("the confirmer lives as long as its queue"))
    }

    /// Waits until the confirms of all messages so far are in the outbox. Returns the same as [`Confirms::failure`].
    pub(crate) async fn until_done(&mut self) -> Option<String> {
        if self.has_pending {
            let (mark, reached) = oneshot::channel();
            let _ = self.queue.send(Item::Mark(mark)).await;
            let _ = reached.await;
            self.has_pending = false;
        }
        self.failure.borrow().clone()
    }

    /// Completes when a message is lost whose client wants no confirms.
    pub(crate) async fn failure(&mut self) -> String {
        let failure = self.failure.wait_for(Option::is_some).await;
        failure.ok().and_then(|why| why.clone()).expect("the confirmer lives as long as its queue")
    }
}

struct Confirmer {
    client: Arc<Client>,
    failed: watch::Sender<Option<String>>,
    /// Stored messages that one ack will confirm: their channel, the last one's number, and whether they are several.
    unsent: Option<(u16, u64, bool)>,
    /// Whether the client was told that the broker is blocked.
    is_blocked: bool,
}

impl Confirmer {
    async fn run(mut self, mut items: mpsc::Receiver<Item>) {
        while let Some(item) = items.recv().await {
            match item {
                Item::Message(pending) => {
                    let outcome = self.outcome(&pending.published).await;
                    self.report(pending.confirm, outcome);
                }
                Item::Mark(mark) => {
                    self.send_ack();
                    drop(mark);
                }
            }
            if items.is_empty() {
                self.send_ack();
            }
        }
    }

    async fn outcome(&mut self, published: &Published) -> Result<(), Error> {
        if published.is_done() && !self.is_blocked {
            return published.outcome().await;
        }
        self.send_ack();
        loop {
            let outcome = timeout(BLOCKED_CHECK_INTERVAL, published.outcome()).await;
            if self.client.terms.hears_blocked && self.client.host.is_blocked() != self.is_blocked {
                self.is_blocked = !self.is_blocked;
                let blocked = Method::ConnectionBlocked { reason: "low on disk".to_owned() };
                self.client
                    .outbox
                    .send(0, if self.is_blocked { &blocked } else { &Method::ConnectionUnblocked });
            }
            if let Ok(outcome) = outcome {
                return outcome;
            }
        }
    }

    fn report(&mut self, confirm: Option<(u16, u64)>, outcome: Result<(), Error>) {
        match (confirm, outcome) {
            (Some((channel, number)), Ok(())) => {
                if self.unsent.is_some_and(|(other, ..)| other != channel) {
                    self.send_ack();
                }
                self.unsent = Some((channel, number, self.unsent.is_some()));
            }
            (Some((channel, delivery_tag)), Err(_)) => {
                self.send_ack();
                let nack = Method::BasicNack { delivery_tag, multiple: false, requeue: false };
                self.client.outbox.send(channel, &nack);
            }
            // A queue that refuses messages when it is full was declared to lose them.
            (None, Err(error)) if error.reason() != ErrorReason::QueueFull => {
                self.failed.send_replace(Some(format!("a message may not have been stored: {error}")));
            }
            (None, _) => {}
        }
    }

    fn send_ack(&mut self) {
        if let Some((channel, delivery_tag, multiple)) = self.unsent.take() {
            self.client.outbox.send(channel, &Method::BasicAck { delivery_tag, multiple });
        }
    }
}
