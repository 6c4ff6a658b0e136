//! The direct replies that wait for the clients of this broker.

use crate::message::Message;
use mq_amqp_wire::Properties;
use mq_broker::amqp::{DirectReply, ReplyMessage};
use mq_broker::api::Error;
use mq_broker::memory::{MemoryLimit, shares};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use tokio::sync::Notify;

/// The replies that may wait for the clients of one broker. Beyond that, the client with the most loses its address.
const WAITING_BYTES_MAX: usize = 128 << 20;
/// About what a reply takes besides its bytes, here and in its frames.
const REPLY_OVERHEAD_BYTES: usize = 256;

/// The replies for the clients of this broker.
pub(crate) struct Mailboxes {
    state: Mutex<State>,
    waiting_bytes_max: usize,
}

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
    mailboxes: Arc<Mailboxes>,
    name: String,
    changed: Arc<Notify>,
}

fn reply_bytes(reply: &ReplyMessage) -> usize {
    REPLY_OVERHEAD_BYTES + reply.routing_key.len() + reply.properties.len() + reply.body.len()
}

impl Mailboxes {
    pub(crate) fn new(memory: MemoryLimit) -> Mailboxes {
        Mailboxes {
            state: Mutex::default(),
            waiting_bytes_max: memory.fit(WAITING_BYTES_MAX, shares::DIRECT_REPLIES_DIVISOR),
        }
    }

    pub(crate) fn open(self: &Arc<Self>, host: &str, address: String) -> ReplyAddress {
        let changed = Arc::new(Notify::new());
        let mailbox = Mailbox {
            host: host.to_owned(),
            replies: VecDeque::new(),
            waiting_bytes: 0,
            changed: Arc::clone(&changed),
        };
        self.state.lock().by_address.insert(address.clone(), mailbox);
        ReplyAddress { mailboxes: Arc::clone(self), name: address, changed }
    }

    /// Keeps the call's reply, if it has one. Returns whether the address exists.
    pub(crate) fn deliver(&self, DirectReply { host, address, message }: DirectReply) -> bool {
        let state = &mut *self.state.lock();
        let Some(mailbox) = state.by_address.get_mut(&address).filter(|it| it.host == host) else {
            return false;
        };
        let Some(reply) = message else { return true };
        mailbox.waiting_bytes += reply_bytes(&reply);
        state.waiting_bytes += reply_bytes(&reply);
        mailbox.replies.push_back(reply);
        mailbox.changed.notify_one();
        while state.waiting_bytes > self.waiting_bytes_max {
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
            let found = self.mailboxes.state.lock().by_address.get(&self.name).map(first);
            match found {
                Some(Some(size_bytes)) => return Ok(size_bytes),
                Some(None) => self.changed.notified().await,
                None => {
                    let bytes_max = self.mailboxes.waiting_bytes_max;
                    let problem = format!(
                        "more than {bytes_max} bytes of direct replies were waiting, and most for this client, \
                         whose replies are dropped"
                    );
                    return Err(Error::Overloaded { problem, retry_after_ms: 0 });
                }
            }
        }
    }

    /// Takes the oldest replies, as many as fit into `bytes_max`. Returns them, and about how many bytes they have.
    pub(crate) fn take(&self, bytes_max: usize) -> (Vec<Message>, usize) {
        let (mut taken, mut taken_bytes) = (Vec::new(), 0);
        let mut guard = self.mailboxes.state.lock();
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
        self.mailboxes.state.lock().remove(&self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_with_the_most_waiting_replies_makes_room_for_the_others() {
        let mailboxes = Arc::new(Mailboxes::new(MemoryLimit::default()));
        let _open = ["deaf", "quick"].map(|address| mailboxes.open("/", address.to_owned()));
        let deliver = |host: &str, address: &str, size_bytes| {
            let message = Some(ReplyMessage { body: vec![0; size_bytes], ..ReplyMessage::default() });
            mailboxes.deliver(DirectReply { host: host.to_owned(), address: address.to_owned(), message })
        };
        assert!(!deliver("another", "deaf", 0));
        assert!(deliver("/", "deaf", WAITING_BYTES_MAX - REPLY_OVERHEAD_BYTES));
        assert!(deliver("/", "quick", 1));
        assert!(!deliver("/", "deaf", 0));
        assert_eq!(mailboxes.state.lock().waiting_bytes, 1 + REPLY_OVERHEAD_BYTES);
    }
}
