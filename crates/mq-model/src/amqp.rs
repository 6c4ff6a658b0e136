//! What RabbitMQ's arguments and policies mean for a queue.
//!
//! The controller uses this when it applies a command, so all brokers must get the same result. A new key, or a new
//! meaning of one, waits for a level.

mod arguments;
mod configs;
mod policy;

pub use arguments::{
    ALTERNATE_EXCHANGE, CONSUMER_TIMEOUT, DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, DEAD_LETTER_STRATEGY,
    DELIVERY_LIMIT, MAX_PRIORITY, OVERFLOW, QUEUE_TYPE, QueueType, age_ms, stored,
};
pub use configs::{CONSUMER_TIMEOUT_MS, DerivedConfigs};
pub use policy::{PolicyKey, PolicyTarget};

/// AMQP's limit for the name of a virtual host, a queue or an exchange, and for a routing key.
pub const NAME_BYTES_MAX: usize = 255;
/// How many bytes of a name or a virtual host go into the name of a topic.
pub const NAME_PART_BYTES_MAX: usize = 110;

/// A host or a name as it appears in the name of a topic.
pub fn in_topic_name(text: &str) -> impl Iterator<Item = char> {
    let legal = |it: u8| if it.is_ascii_alphanumeric() || b".-".contains(&it) { char::from(it) } else { '_' };
    text.bytes().take(NAME_PART_BYTES_MAX).map(legal)
}
