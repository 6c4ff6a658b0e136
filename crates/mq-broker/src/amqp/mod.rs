//! RabbitMQ's model on top of topics and queues: exchanges, bindings, declarations, and its texts for errors.
//!
//! This is in the broker, not in the front end, because it decides what a client may do, and because any broker must be
//! able to route dead letters, whether or not it listens for AMQP.
//!
//! Reading order: `host` and `exchanges` (what a client can declare), `arguments`, `publishing`, `routing` and `storing`,
//! `message` (a message as a record), `dead_letters` and `deaths`, `owners` (exclusive queues), `replies`, `streams`,
//! `names` (queues as topics), `server_named`, `user_ids`, `inspection` (what operators see).

mod arguments;
mod dead_letters;
mod deaths;
mod exchanges;
mod host;
mod inspection;
mod message;
mod names;
mod owners;
mod publishing;
mod replies;
mod routing;
mod server_named;
mod storing;
mod streams;
mod user_ids;

pub use arguments::age_ms;
pub(crate) use dead_letters::DeadLetterExchange;
pub use host::VirtualHost;
pub use inspection::{Exchanges, TracedMessage, arguments_text};
pub use message::Message;
pub use mq_amqp_wire::Value;
pub(crate) use owners::Owners;
pub use publishing::{Published, Routed};
pub(crate) use replies::Mailboxes;
pub use replies::{REPLY_ADDRESS_PREFIX, ReplyAddress};
pub use routing::Hop;
pub(crate) use server_named::needs_no_rule;
pub(crate) use storing::ArgumentCache;
pub(crate) use streams::{check_added_partitions, correct_for_stream};
pub(crate) use user_ids::without_unchecked_user_id;

use crate::ResolvedQueue;
use crate::api::Error;
use mq_amqp_wire::Table;
use mq_types::ErrorReason;
use std::fmt::Display;

/// Why a method is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// AMQP's reply code. One from 500 up closes the connection, any other the channel.
    pub code: u16,
    /// The whole text, which begins with the name of the code.
    pub text: String,
}

/// What a client declares an exchange to be.
#[derive(Clone, Debug, Default)]
pub struct ExchangeDeclaration {
    /// Its type.
    pub kind: String,
    /// Only compared: everything is durable.
    pub is_durable: bool,
    /// Whether it ends with its last binding.
    pub is_auto_delete: bool,
    /// Whether only other exchanges may publish to it.
    pub is_internal: bool,
    /// Its arguments.
    pub arguments: Table,
}

/// What a client declares a queue to be.
#[derive(Clone, Debug, Default)]
pub struct QueueDeclaration {
    /// Only compared: everything is durable.
    pub is_durable: bool,
    /// Whether it belongs to this connection, and ends with it.
    pub is_exclusive: bool,
    /// Whether it ends with its last consumer.
    pub is_auto_delete: bool,
    /// Its arguments.
    pub arguments: Table,
}

/// A queue that a client may consume.
#[derive(Clone, Debug)]
pub struct AmqpQueue {
    /// Its name in its virtual host.
    pub name: String,
    /// The queue on its topic.
    pub queue: ResolvedQueue,
    /// Whether its consumers read the topic as a log.
    pub is_stream: bool,
    /// Whether it was declared as a quorum queue.
    pub is_quorum: bool,
    /// Whether it ends with its last consumer.
    pub is_auto_delete: bool,
    /// For [`Message::of_record`].
    pub stamp: Option<i64>,
}

/// What `queue.declare-ok` tells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages that are ready.
    pub messages: u32,
    /// Consumers.
    pub consumers: u32,
}

/// Where a binding leads.
#[derive(Clone, Copy, Debug)]
pub enum Destination<'a> {
    /// To the queue with this name.
    Queue(&'a str),
    /// To the exchange with this name.
    Exchange(&'a str),
}

impl Refusal {
    fn new(code: u16, name: &str, why: impl Display) -> Refusal {
        Refusal { code, text: format!("{name} - {why}") }
    }

    fn access_refused(why: impl Display) -> Refusal {
        Refusal::new(403, "ACCESS_REFUSED", why)
    }

    fn not_found(named: impl Display) -> Refusal {
        Refusal::new(404, "NOT_FOUND", format_args!("no {named}"))
    }

    fn precondition_failed(why: impl Display) -> Refusal {
        Refusal::new(406, "PRECONDITION_FAILED", why)
    }

    fn inequivalent(argument: &str, named: &str, received: impl Display, current: impl Display) -> Refusal {
        let why = format_args!(
            "inequivalent arg '{argument}' for {named}: received {received} but current is {current}"
        );
        Refusal::precondition_failed(why)
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        use ErrorReason::*;
        match error.reason() {
            Unauthenticated | Forbidden | SessionExpired | QueueInUse => Refusal::access_refused(error),
            UnknownTopic | UnknownQueue => Refusal::new(404, "NOT_FOUND", error),
            InvalidRequest | BatchTooLarge | CorruptBatch | TopicExists => {
                Refusal::precondition_failed(error)
            }
            DiskFull | Overloaded => Refusal::new(506, "RESOURCE_ERROR", error),
            _ => Refusal::new(541, "INTERNAL_ERROR", error),
        }
    }
}

/// Arguments that the image holds. They were encoded by a broker.
fn stored(arguments: &bytes::Bytes) -> Table {
    Table::from_bytes(arguments.clone()).unwrap_or_default()
}
