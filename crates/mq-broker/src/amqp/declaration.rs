//! The arguments of a declared queue that the broker reads itself.

use bytes::Bytes;
use mq_amqp_wire::{Table, Value};

/// Names the exchange that routes the queue's dead letters.
pub const DEAD_LETTER_EXCHANGE: &str = "x-dead-letter-exchange";
/// Replaces the routing keys of each dead letter.
pub const DEAD_LETTER_KEY: &str = "x-dead-letter-routing-key";
/// Says whether a dead letter may be discarded.
pub const DEAD_LETTER_STRATEGY: &str = "x-dead-letter-strategy";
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
}

/// Decodes arguments that the image holds. A broker has encoded them.
pub fn stored(arguments: &Bytes) -> Table {
    Table::from_bytes(arguments.clone()).unwrap_or_default()
}
