//! What all virtual hosts of a broker share, and how it is attached to the broker.

use crate::dead_letters;
use crate::mailboxes::Mailboxes;
use crate::owners::Owners;
use crate::server_named::QueuesWithoutRule;
use crate::storing::ArgumentCache;
use futures::future::{BoxFuture, select};
use mq_broker::amqp::{
    DeadLetter, DeadLetterExchange, DirectReply, DueMessage, ExchangeCalls, QueuedCopies, TrustedBroker,
};
use mq_broker::api::Error;
use mq_broker::image::Image;
use mq_broker::queues::ConsumerId;
use mq_broker::{Broker, BrokerSession, Receipt, WhenFull};
use std::fmt;
use std::pin::pin;
use std::sync::Arc;

/// When a client of a broker that stops should try again, in ms.
const RETRY_STOPPING_MS: u32 = 1_000;

/// The exchanges of one broker. A connection uses them through a [`VirtualHost`](crate::VirtualHost).
pub struct Exchanges {
    pub(crate) broker: TrustedBroker,
    pub(crate) owners: Owners,
    pub(crate) arguments: ArgumentCache,
    pub(crate) mailboxes: Arc<Mailboxes>,
    pub(crate) without_rule: QueuesWithoutRule,
}

impl Exchanges {
    /// Routes the broker's dead letters, and deletes the exclusive queues of ended connections, until the broker stops.
    /// Before this call, dead letters wait in their queues.
    ///
    /// # Panics
    /// The broker has exchanges already.
    pub fn start(broker: &Broker) -> Arc<Exchanges> {
        let mailboxes = Arc::new(Mailboxes::new(broker.memory().limit()));
        let exchanges = broker.attach_exchanges(|broker| Exchanges {
            owners: Owners::new(broker.clone()),
            broker,
            arguments: ArgumentCache::default(),
            mailboxes,
            without_rule: QueuesWithoutRule::default(),
        });
        // The broker's own reference is weak, so this task keeps the exchanges alive.
        let (running, stopping) = (Arc::clone(&exchanges), broker.stopping());
        tokio::spawn(async move {
            select(stopping, pin!(running.owners.sweep())).await;
        });
        exchanges
    }

    /// The exchanges of this client's broker.
    ///
    /// # Errors
    /// The broker has none, because it stops.
    pub fn of(client: &BrokerSession) -> Result<Arc<Exchanges>, Error> {
        client.exchanges().ok_or(Error::NoLeader { retry_after_ms: RETRY_STOPPING_MS })
    }
}

impl fmt::Debug for Exchanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exchanges").finish_non_exhaustive()
    }
}

impl ExchangeCalls for Exchanges {
    fn republish<'a>(&'a self, letter: DeadLetter<'a>, when_full: WhenFull) -> BoxFuture<'a, QueuedCopies> {
        Box::pin(dead_letters::republish(self, letter, when_full))
    }

    fn routes_all<'a>(&'a self, image: &'a Image, from: &'a DeadLetterExchange) -> BoxFuture<'a, bool> {
        Box::pin(dead_letters::routes_all(self, image, from))
    }

    fn route_due<'a>(&'a self, message: DueMessage<'a>) -> BoxFuture<'a, Vec<Receipt>> {
        Box::pin(self.route_due_message(message))
    }

    fn has_ended(&self, owner: ConsumerId) -> bool {
        self.owners.has_ended(owner)
    }

    fn deliver_reply(&self, reply: DirectReply) -> bool {
        self.mailboxes.deliver(reply)
    }
}
