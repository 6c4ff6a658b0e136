//! Holds a message back at an `x-delayed-message` exchange, and routes it from there when it is due.

use crate::message::{DELAY, HiddenHeaders, Message, RecordOptions};
use crate::routing;
use crate::start::Exchanges;
use crate::storing::without_copy;
use mq_amqp_wire::Value;
use mq_broker::amqp::{Delay, DueMessage};
use mq_broker::image::{ActingUser, DELAYED_ROUTING, Image};
use mq_broker::{Receipt, wall_ms};
use mq_types::QuorumId;

/// Whether an exchange that delays would hold this message back. Below the feature's level, the message is routed at once
/// and waits in its queues.
pub(crate) fn is_held(image: &Image, message: &Message) -> bool {
    image.has(DELAYED_ROUTING) && message.delay_ms() > Some(0)
}

/// The exchanges that hold a message back, and for whom.
pub(crate) struct Holders<'a> {
    pub(crate) host: &'a str,
    pub(crate) exchanges: &'a [String],
    pub(crate) user: ActingUser,
    /// The partitions that have the message from an earlier attempt.
    pub(crate) stored_in: &'a [QuorumId],
}

impl Exchanges {
    /// Queues the message once for each exchange that holds it back. The caller waits for the publisher's memory.
    pub(crate) async fn hold(
        &self,
        holders: Holders<'_>,
        message: &Message,
        options: &RecordOptions<'_>,
    ) -> Vec<Receipt> {
        let delayed = self.broker.delayed_messages().await;
        if delayed.quorum().is_some_and(|quorum| holders.stored_in.contains(&quorum)) {
            return Vec::new();
        }
        let due_ms =
            wall_ms().saturating_add(message.delay_ms().expect("only a message with a delay is held"));
        let hold = |exchange: &String| {
            let delay = Delay {
                host: holders.host.to_owned(),
                exchange: exchange.clone(),
                user: holders.user.clone(),
            };
            message.with_record(options, |record| delayed.hold(&delay, record, due_ms))
        };
        holders.exchanges.iter().map(hold).collect()
    }

    /// Queues a copy of a due message for each of its queues that has none yet.
    pub(crate) async fn route_due_message(&self, due: DueMessage<'_>) -> Vec<Receipt> {
        let DueMessage { image, delay, record, stored_in } = due;
        let mut message = Message::of_record_unbounded(record, "", None);
        // As in RabbitMQ, the negative delay tells consumers that the message has waited, and no further exchange delays it.
        if let (Some(delay_ms), Some(headers)) = (message.delay_ms(), &mut message.properties.headers) {
            headers.set(DELAY, Value::I64(delay_ms.saturating_neg()));
        }
        let hidden = HiddenHeaders::of_record(record);
        let mut keys = hidden.visible_keys(&message);
        hidden.add_blind_keys(&mut keys);

        let queues = match image.topology.hosts.get(&delay.host) {
            Some(host) => routing::route_from(host, &delay.exchange, &message, &keys).await.queues,
            None => Vec::new(),
        };
        let permitted =
            queues.iter().filter(|queue| self.broker.may_reach(image, delay, &message.exchange, queue));
        let targets = Vec::from_iter(permitted.filter_map(|queue| self.target(image, &delay.host, queue)));
        if targets.is_empty() {
            self.broker.count_unroutable();
        }

        let (options, mut receipts) =
            (RecordOptions { hidden, moved: Some(record), ..Default::default() }, Vec::new());
        for target in without_copy(&targets, stored_in) {
            self.prepare(target, &message).await;
            receipts.push(self.queue_copy(target, &message, &options));
        }
        receipts
    }
}
