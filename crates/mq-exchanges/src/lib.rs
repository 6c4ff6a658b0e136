//! RabbitMQ's model on top of the broker's topics and queues: exchanges, bindings, declarations, and its texts for errors.
//!
//! Every broker runs [`Exchanges`], whether or not it listens for AMQP, because any broker routes dead letters. The
//! exchanges and bindings themselves are in the image.
//!
//! Reading order: `start`, `host` and `exchanges` (what a client can declare), `access`, `arguments`, `publishing`,
//! `routing` and `storing`, `message` (a message as a record), `dead_letters` and `deaths`, `delays`,
//! `owners` (exclusive queues), `server_named`, `replies` and `mailboxes`, `administration` (hosts and policies), `inspection` (what operators see),
//! `taking`, `refusal`.

mod access;
mod administration;
mod arguments;
mod dead_letters;
mod deaths;
mod delays;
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
mod taking;

pub use access::Via;
pub use administration::{Administration, check_policy};
pub use arguments::{QueueDeclaration, canonical};
pub use exchanges::{Destination, check_binding, has_exchange_type};
pub use host::{AmqpQueue, Counts, Declared, VirtualHost};
pub use inspection::{Inspector, TracedMessage, arguments_text};
pub use mailboxes::ReplyAddress;
pub use message::Message;
pub use mq_amqp_wire::{Table, Value};
pub use publishing::{Published, Routed};
pub use replies::REPLY_ADDRESS_PREFIX;
pub use routing::{EXCHANGE_TYPES, Hop, exchange as find_exchange};
pub use start::Exchanges;
pub use taking::{HeldMessages, TakenMessage};

/// The RabbitMQ that mq is compared with. Clients compare the property `version` with RabbitMQ's versions whatever the
/// `product` is: NServiceBus refuses a server below 3.10. It has no suffix, which some parsers would refuse.
pub const RABBITMQ_VERSION: &str = "4.2.0";
