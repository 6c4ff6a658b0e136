//! Direct reply-to: replies go straight to the broker of the client that waits for them, without a queue.
//!
//! An address names that broker, and has a random part that nobody can guess. So knowing it is the permission to reply.
//! As in RabbitMQ, a reply is delivered at most once, and its publisher does not hear whether it was.

use super::{Message, Refusal, VirtualHost, routing};
use crate::api::Error;
use crate::broker::Inner;
use crate::forward::{Leader, Reply, Request, WRONG_REPLY};
use crate::queueing::lock;
use futures::future::{Either, ready};
use mq_amqp_wire::Properties;
use mq_engine::controller::{Feature, Image};
use mq_peer::wire::call::{DirectReply, ReplyMessage};
use mq_types::{BrokerId, Level, Term};
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

const DIRECT_REPLIES: Feature = Feature { name: "direct reply-to without a queue", level: Level::SECOND };
/// What each address begins with. The broker's id, a dot and the random part follow.
pub const REPLY_ADDRESS_PREFIX: &str = "amq.rabbitmq.reply-to.";
/// The replies that may wait for the clients of one broker. Beyond that, the client with the most loses its address.
const WAITING_BYTES_MAX: usize = 128 << 20;
/// About what a reply takes besides its bytes, here and in its frames.
const REPLY_OVERHEAD_BYTES: usize = 256;

/// The replies for the clients of this broker.
#[derive(Default)]
pub(crate) struct Mailboxes(Mutex<State>);

#[derive(Default)]
struct State {
    by_address: HashMap<String, Mailbox>,
    waiting_bytes: usize,
}

struct Mailbox {
    host: String,
    replies: VecDeque<ReplyMessage>,
    waiting_bytes: usize,
    changed: Arc<Notify>,
}

/// Where a client gets its replies. The address ends when this is dropped.
pub struct ReplyAddress {
    inner: Arc<Inner>,
    name: String,
    changed: Arc<Notify>,
}

fn reply_bytes(reply: &ReplyMessage) -> usize {
    REPLY_OVERHEAD_BYTES + reply.routing_key.len() + reply.properties.len() + reply.body.len()
}

impl Mailboxes {
    /// Keeps the call's reply, if it has one. Returns whether the address exists.
    pub(crate) fn deliver(&self, DirectReply { host, address, message }: DirectReply) -> bool {
        let state = &mut *lock(&self.0);
        let Some(mailbox) = state.by_address.get_mut(&address).filter(|it| it.host == host) else {
            return false;
        };
        let Some(reply) = message else { return true };
        mailbox.waiting_bytes += reply_bytes(&reply);
        state.waiting_bytes += reply_bytes(&reply);
        mailbox.replies.push_back(reply);
        mailbox.changed.notify_one();
        while state.waiting_bytes > WAITING_BYTES_MAX {
            let fullest = state.by_address.iter().max_by_key(|(_, mailbox)| mailbox.waiting_bytes);
            let address = fullest.expect("the bytes are in some mailbox").0.clone();
            state.remove(&address);
        }
        true
    }
}

impl State {
    fn remove(&mut self, address: &str) {
        if let Some(mailbox) = self.by_address.remove(address) {
            self.waiting_bytes -= mailbox.waiting_bytes;
            mailbox.changed.notify_one();
        }
    }
}

impl ReplyAddress {
    /// What goes into the `reply_to` of the client's requests.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits for a reply, and returns about how many bytes it has.
    ///
    /// # Errors
    /// The address has ended, because too many replies have waited.
    pub async fn next_size_bytes(&self) -> Result<usize, Error> {
        loop {
            let first = |mailbox: &Mailbox| mailbox.replies.front().map(reply_bytes);
            let found = lock(&self.inner.mailboxes.0).by_address.get(&self.name).map(first);
            match found {
                Some(Some(size_bytes)) => return Ok(size_bytes),
                Some(None) => self.changed.notified().await,
                None => {
                    let problem = format!(
                        "more than {WAITING_BYTES_MAX} bytes of direct replies were waiting, and most for this client, \
                         whose replies are dropped"
                    );
                    return Err(Error::Overloaded { problem, retry_after_ms: 0 });
                }
            }
        }
    }

    /// Takes the oldest replies, as many as fit into `bytes_max`. Returns them, and about how many bytes they have.
    pub fn take(&self, bytes_max: usize) -> (Vec<Message>, usize) {
        let (mut taken, mut taken_bytes) = (Vec::new(), 0);
        let mut guard = lock(&self.inner.mailboxes.0);
        let state = &mut *guard;
        if let Some(mailbox) = state.by_address.get_mut(&self.name) {
            while let Some(size_bytes) = mailbox.replies.front().map(reply_bytes)
                && taken_bytes + size_bytes <= bytes_max
            {
                taken_bytes += size_bytes;
                taken.extend(mailbox.replies.pop_front());
            }
            mailbox.waiting_bytes -= taken_bytes;
            state.waiting_bytes -= taken_bytes;
        }
        drop(guard);
        let message = |ReplyMessage { routing_key, properties, body }| {
            let properties = Properties::read(properties.into()).unwrap_or_default();
            Message { exchange: String::new(), routing_key, properties, body: body.into() }
        };
        (taken.into_iter().map(message).collect(), taken_bytes)
    }
}

impl Drop for ReplyAddress {
    fn drop(&mut self) {
        lock(&self.inner.mailboxes.0).remove(&self.name);
    }
}

/// The broker that an address names.
fn broker_of(address: &str) -> Option<BrokerId> {
    Some(BrokerId(address.strip_prefix(REPLY_ADDRESS_PREFIX)?.split_once('.')?.0.parse().ok()?))
}

/// The addresses among a message's routing keys, with their brokers.
pub(super) fn addresses<'a>(image: &Image, message: &'a Message) -> Vec<(&'a str, BrokerId)> {
    if !message.exchange.is_empty() || !image.has(DIRECT_REPLIES) {
        return Vec::new();
    }
    let mut addresses = Vec::from_iter(routing::keys(message).filter_map(|key| Some((key, broker_of(key)?))));
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

impl VirtualHost {
    /// A new address for replies. `None`: the cluster's level is too low, and replies need a queue.
    pub fn open_reply_address(&self) -> Option<ReplyAddress> {
        if !self.image().has(DIRECT_REPLIES) {
            return None;
        }
        let inner = Arc::clone(self.session.inner());
        let name =
            format!("{REPLY_ADDRESS_PREFIX}{}.{}", inner.meta.broker_id.0, uuid::Uuid::new_v4().simple());
        let changed = Arc::new(Notify::new());
        let mailbox = Mailbox {
            host: self.name.clone(),
            replies: VecDeque::new(),
            waiting_bytes: 0,
            changed: Arc::clone(&changed),
        };
        lock(&inner.mailboxes.0).by_address.insert(name.clone(), mailbox);
        Some(ReplyAddress { inner, name, changed })
    }

    /// Checks that a client waits for replies at this address.
    ///
    /// # Errors
    /// None does, or its broker cannot be reached.
    pub async fn check_reply_address(&self, address: &str) -> Result<(), Refusal> {
        if !self.image().has(DIRECT_REPLIES) {
            self.catch_up().await?;
        }
        let exists = match broker_of(address).filter(|_| self.image().has(DIRECT_REPLIES)) {
            Some(broker) => self.call_address(broker, address, None).await.await.unwrap_or(false),
            None => false,
        };
        if exists { Ok(()) } else { Err(Refusal::not_found(self.named("queue", address))) }
    }

    /// Sends a message to these [`addresses`], behind the replies that were sent before.
    pub(super) async fn send_reply(&self, addresses: &[(&str, BrokerId)], message: &Message) {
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
    ) -> impl Future<Output = Result<bool, Error>> + use<> {
        let inner = self.session.inner();
        let call = DirectReply { host: self.name.clone(), address: address.to_owned(), message };
        let sent = if broker == inner.meta.broker_id {
            Ok(Either::Left(ready(Ok(Reply::HasAddress(inner.mailboxes.deliver(call))))))
        } else {
            let to = Leader { broker, term: Term(0) };
            inner
                .forwarding
                .send(to, self.session.session(), Request::DirectReply(call))
                .await
                .map(Either::Right)
        };
        async move {
            match sent?.await? {
                Reply::HasAddress(exists) => Ok(exists),
                _ => Err(WRONG_REPLY),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_with_the_most_waiting_replies_makes_room_for_the_others() {
        let mailboxes = Mailboxes::default();
        for address in ["deaf", "quick"] {
            let (replies, changed) = Default::default();
            let mailbox = Mailbox { host: "/".to_owned(), replies, waiting_bytes: 0, changed };
            lock(&mailboxes.0).by_address.insert(address.to_owned(), mailbox);
        }
        let deliver = |host: &str, address: &str, size_bytes| {
            let message = Some(ReplyMessage { body: vec![0; size_bytes], ..ReplyMessage::default() });
            mailboxes.deliver(DirectReply { host: host.to_owned(), address: address.to_owned(), message })
        };
        assert!(!deliver("another", "deaf", 0));
        assert!(deliver("/", "deaf", WAITING_BYTES_MAX - REPLY_OVERHEAD_BYTES));
        assert!(deliver("/", "quick", 1));
        assert!(!deliver("/", "deaf", 0));
        assert_eq!(lock(&mailboxes.0).waiting_bytes, 1 + REPLY_OVERHEAD_BYTES);
    }
}
