//! RabbitMQ's model on top of the broker's topics and queues: exchanges, bindings, declarations, and its texts for errors.
//!
//! Every broker runs [`Exchanges`], whether or not it listens for AMQP, because any broker routes dead letters. The
//! exchanges and bindings themselves are in the image.
//!
//! Reading order: `start`, `host` and `exchanges` (what a client can declare), `arguments`, `publishing`, `routing` and
//! `storing`, `message` (a message as a record), `dead_letters` and `deaths`, `owners` (exclusive queues), `server_named`,
//! `replies` and `mailboxes`, `inspection` (what operators see), `refusal`.

mod arguments;
mod dead_letters;
mod deaths;
mod exchanges;
mod host;
mod inspection;
mod mailboxes;
mod message;
mod owners;
mod publishing;
pub mod refusal;
mod replies;
mod routing;
mod server_named;
mod start;
mod storing;

pub use arguments::{QueueDeclaration, age_ms};
pub use exchanges::Destination;
pub use host::{AmqpQueue, Counts, VirtualHost};
pub use inspection::{Inspector, TracedMessage, arguments_text};
pub use mailboxes::ReplyAddress;
pub use message::Message;
pub use mq_amqp_wire::{Table, Value};
pub use publishing::{Published, Routed};
pub use replies::REPLY_ADDRESS_PREFIX;
pub use routing::Hop;
pub use start::Exchanges;
