//! Direct reply-to: replies go straight to the broker of the client that waits for them, without a queue.
//!
//! An address names that broker, and has a random part that nobody can guess. So knowing it is the permission to reply.
//! As in RabbitMQ, a reply is delivered at most once, and its publisher does not hear whether it was.

use crate::host::VirtualHost;
use crate::mailboxes::ReplyAddress;
use crate::message::Message;
use crate::refusal::Refusal;
use crate::routing;
use futures::future::{Either, ready};
use mq_broker::amqp::{DirectReply, ReplyMessage};
use mq_broker::auth::Meter;
use mq_types::BrokerId;

/// What each address begins with. The broker's id, a dot and the random part follow.
pub const REPLY_ADDRESS_PREFIX: &str = "amq.rabbitmq.reply-to.";

/// The broker that an address names.
fn broker_of(address: &str) -> Option<BrokerId> {
    Some(BrokerId(address.strip_prefix(REPLY_ADDRESS_PREFIX)?.split_once('.')?.0.parse().ok()?))
}

/// The addresses among a message's routing keys, with their brokers.
pub(crate) fn addresses(message: &Message) -> Vec<(&str, BrokerId)> {
    if !message.exchange.is_empty() {
        return Vec::new();
    }
    let mut addresses = Vec::from_iter(routing::keys(message).filter_map(|key| Some((key, broker_of(key)?))));
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

impl VirtualHost {
    /// A new address for replies.
    pub fn open_reply_address(&self) -> ReplyAddress {
        let (broker, random) = (self.exchanges.broker.id().0, uuid::Uuid::new_v4().simple());
        self.exchanges.mailboxes.open(&self.name, format!("{REPLY_ADDRESS_PREFIX}{broker}.{random}"))
    }

    /// Takes the oldest replies that fit into `bytes_max`, and charges the client's quota. Returns them with their size.
    pub fn take_replies(&self, address: &ReplyAddress, bytes_max: usize) -> (Vec<Message>, usize) {
        let (replies, size_bytes) = address.take(bytes_max);
        self.exchanges.broker.charge(self.session.session(), Meter::BytesOut, size_bytes);
        (replies, size_bytes)
    }

    /// Checks that a client waits for replies at this address.
    ///
    /// # Errors
    /// None does, or its broker cannot be reached.
    pub async fn check_reply_address(&self, address: &str) -> Result<(), Refusal> {
        let exists = match broker_of(address) {
            Some(broker) => self.call_address(broker, address, None).await.await,
            None => false,
        };
        if exists { Ok(()) } else { Err(Refusal::not_found(self.named("queue", address))) }
    }

    /// Sends a message to these [`addresses`], behind the replies that were sent before.
    pub(crate) async fn send_reply(&self, addresses: &[(&str, BrokerId)], message: &Message) {
        let mut visible = message.properties.clone();
        visible.headers.as_mut().and_then(|headers| headers.remove("BCC"));
        let mut properties = Vec::new();
        visible.write(&mut properties);
        for (address, broker) in addresses {
            let (routing_key, body) = (message.routing_key.clone(), message.body.to_vec());
            let reply = ReplyMessage { routing_key, properties: properties.clone(), body };
            drop(self.call_address(*broker, address, Some(reply)).await);
        }
    }

    /// Returns when the call is on its way. The second future says whether the address exists.
    async fn call_address(
        &self,
        broker: BrokerId,
        address: &str,
        message: Option<ReplyMessage>,
    ) -> impl Future<Output = bool> + use<> {
        let reply = DirectReply { host: self.name.clone(), address: address.to_owned(), message };
        if broker == self.exchanges.broker.id() {
            return Either::Left(ready(self.exchanges.mailboxes.deliver(reply)));
        }
        Either::Right(self.exchanges.broker.send_reply(self.session.session(), broker, reply).await)
    }
}
