//! What the broker asks of `mq-exchanges`, which lies above it and is attached after the start.

use super::dead_letter_exchange::DeadLetterExchange;
use super::delay::Delay;
use crate::{Receipt, WhenFull};
use futures::future::BoxFuture;
use mq_model::image::Image;
use mq_model::queues::{ConsumerId, Death, DiscardCause};
use mq_peer::wire::call::DirectReply;
use mq_types::QuorumId;
use mq_types::batch::Record;
use std::any::Any;
use std::sync::{Arc, Weak};
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;

/// A record that has died in a queue with a dead-letter exchange. The rights for its move are checked.
#[derive(Clone, Copy)]
pub struct DeadLetter<'a> {
    /// The image to route by, which has caught up with the controller.
    pub image: &'a Image,
    /// The queue, and its exchange.
    pub from: &'a DeadLetterExchange,
    /// Why and when the record died.
    pub death: &'a Death,
    /// The record.
    pub record: &'a Record,
    /// The partitions that have a copy from an earlier attempt. Their queues get no other.
    pub stored_in: &'a [QuorumId],
}

/// A message that an exchange has held back, and that is due.
#[derive(Clone, Copy)]
pub struct DueMessage<'a> {
    /// The image to route by, which has caught up with the controller.
    pub image: &'a Image,
    /// Where its route continues.
    pub delay: &'a Delay,
    /// The message.
    pub record: &'a Record,
    /// The partitions that have a copy from an earlier attempt. Their queues get no other.
    pub stored_in: &'a [QuorumId],
}

/// A receipt for each copy of a dead letter, or why no queue gets one. `None`: there was no memory for that copy.
pub type QueuedCopies = Result<Vec<Option<Receipt>>, DiscardCause>;

/// The calls of the broker into its exchanges.
pub trait ExchangeCalls: Any + Send + Sync {
    /// Queues a copy of a dead letter for each queue of its route. With [`WhenFull::Refuse`] the call waits for no other write.
    fn republish<'a>(&'a self, letter: DeadLetter<'a>, when_full: WhenFull) -> BoxFuture<'a, QueuedCopies>;

    /// Whether each dead letter of a queue would reach another queue, whatever its routing key and headers are.
    fn routes_all<'a>(&'a self, image: &'a Image, from: &'a DeadLetterExchange) -> BoxFuture<'a, bool>;

    /// Queues a copy of a due message for each queue of its route.
    fn route_due<'a>(&'a self, message: DueMessage<'a>) -> BoxFuture<'a, Vec<Receipt>>;

    /// Whether the owner of an exclusive queue has ended, as far as this broker can tell.
    fn has_ended(&self, owner: ConsumerId) -> bool;

    /// Keeps a direct reply for the client that waits for it. Returns whether the address exists.
    fn deliver_reply(&self, reply: DirectReply) -> bool;
}

/// The exchanges of a broker. The reference is weak, since the exchanges hold the broker.
#[derive(Default)]
pub(crate) struct AttachedExchanges(SetOnce<Weak<dyn ExchangeCalls>>);

impl AttachedExchanges {
    pub(super) fn attach(&self, exchanges: Weak<dyn ExchangeCalls>) {
        assert!(self.0.set(exchanges).is_ok(), "a broker's exchanges are started once");
    }

    /// `None`: no AMQP client can be connected to this broker.
    pub(crate) fn get(&self) -> Option<Arc<dyn ExchangeCalls>> {
        self.0.get()?.upgrade()
    }

    /// Waits until the exchanges are attached. `None`: the broker stops, and dead letters must stay where they are.
    pub(crate) async fn wait(&self, stopping: &CancellationToken) -> Option<Arc<dyn ExchangeCalls>> {
        if !self.0.initialized() {
            stopping.run_until_cancelled(self.0.wait()).await;
        }
        self.get()
    }
}
