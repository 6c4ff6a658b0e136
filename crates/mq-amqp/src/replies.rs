//! Direct reply-to: a client consumes replies without declaring a queue.

use crate::channel::Channel;
use crate::consumer::Task;
use crate::deliveries::{DeliveryKind, Outgoing};
use crate::outbox::Permits;
use mq_broker::api::Error;
use mq_exchanges::ReplyAddress;
use mq_exchanges::refusal::{PRECONDITION_FAILED, Refusal};
use mq_port::COPIES;

/// The name under which a client consumes replies. Its address replaces this name in the `reply_to` of its messages.
pub(crate) const DIRECT_REPLY_TO: &str = "amq.rabbitmq.reply-to";
/// How much is sent at once, unless one reply is larger.
const SEND_BYTES: usize = 64 << 10;

impl Channel {
    /// The address behind [`DIRECT_REPLY_TO`].
    pub(crate) fn reply_address(&self) -> Option<&str> {
        let requested = &self.consumers.get(self.reply_tag.as_ref()?)?.requested;
        requested.is_for_replies.then_some(requested.queue.as_str())
    }

    /// Checks that the channel may begin to consume replies.
    pub(crate) fn check_reply_consumer(&self, no_ack: bool) -> Result<(), Refusal> {
        if !no_ack {
            return Err(PRECONDITION_FAILED.because("reply consumer cannot acknowledge"));
        }
        if self.reply_address().is_some() {
            return Err(PRECONDITION_FAILED.because("reply consumer already set"));
        }
        Ok(())
    }
}

impl Task {
    /// Delivers replies until their address ends.
    pub(crate) async fn deliver_replies(&self, address: &ReplyAddress) -> Error {
        loop {
            let turn = self.next_turn().await;
            let size_bytes = match address.next_size_bytes().await {
                Ok(size_bytes) => size_bytes.max(SEND_BYTES),
                Err(error) => return error,
            };
            self.deliveries.until_flowing().await;
            let client = &self.deliveries.client;
            let mut memory = client.budget.acquire(size_bytes * COPIES).await;
            let (replies, size_bytes) = client.host.take_replies(address, size_bytes);
            memory.shrink(size_bytes);
            let outgoing =
                replies.into_iter().map(|message| Outgoing { message, is_redelivered: false, held: None });
            let permits = Permits { _memory: memory, _turn: Some(turn) };
            self.deliveries.send(
                DeliveryKind::Consumer(&self.requested.tag),
                outgoing,
                size_bytes,
                None,
                permits,
            );
        }
    }
}
