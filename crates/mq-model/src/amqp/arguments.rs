//! The names of arguments, and the types of queues.

use bytes::Bytes;
use mq_amqp_wire::{Table, Value};

/// Names the exchange that routes the queue's dead letters.
pub const DEAD_LETTER_EXCHANGE: &str = "x-dead-letter-exchange";
/// Replaces the routing keys of each dead letter.
pub const DEAD_LETTER_KEY: &str = "x-dead-letter-routing-key";
/// Says whether a dead letter may be discarded.
pub const DEAD_LETTER_STRATEGY: &str = "x-dead-letter-strategy";
/// Names the exchange that gets the messages for which an exchange has no binding.
pub const ALTERNATE_EXCHANGE: &str = "alternate-exchange";
/// Says how long a consumer may hold a message, in ms.
pub const CONSUMER_TIMEOUT: &str = "x-consumer-timeout";
/// Says how often a message is delivered again.
pub const DELIVERY_LIMIT: &str = "x-delivery-limit";
/// Gives the highest priority that counts.
pub const MAX_PRIORITY: &str = "x-max-priority";
/// Says what a full queue does.
pub const OVERFLOW: &str = "x-overflow";
/// Names the [`QueueType`].
pub const QUEUE_TYPE: &str = "x-queue-type";

/// RabbitMQ's types of queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueType {
    /// The default.
    Classic,
    /// A queue with a delivery limit.
    Quorum,
    /// A log, whose consumers settle nothing.
    Stream,
}

impl QueueType {
    /// The type of a queue with these arguments.
    pub fn of(arguments: &Table) -> QueueType {
        match arguments.get(QUEUE_TYPE).and_then(Value::as_str) {
            Some("quorum") => QueueType::Quorum,
            Some("stream") => QueueType::Stream,
            _ => QueueType::Classic,
        }
    }

    /// The value of `x-queue-type` for this type.
    pub fn name(self) -> &'static str {
        match self {
            QueueType::Classic => "classic",
            QueueType::Quorum => "quorum",
            QueueType::Stream => "stream",
        }
    }
}

/// Decodes arguments that the image holds. A broker has encoded them.
pub fn stored(arguments: &Bytes) -> Table {
    Table::from_bytes(arguments.clone()).unwrap_or_default()
}

/// Parses an age as RabbitMQ writes it, such as `7D`: a number from 1 up, and one of the units `Y`, `M`, `D`, `h`, `m`
/// and `s`.
#[must_use]
pub fn age_ms(text: &str) -> Option<i64> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let units = [("Y", 365 * 86_400), ("M", 30 * 86_400), ("D", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];
    let seconds: i64 = units.iter().find(|known| known.0 == unit)?.1;
    let number = number.parse::<i64>().ok().filter(|it| *it > 0 && !text.starts_with('+'))?;
    Some(number.saturating_mul(seconds * 1_000))
}
