//! Kafka's wire protocol, for brokers and clients: tables of its messages, and one reader and one writer for all.
//!
//! Each API is a module with a `Request` and a `Response`. Structs and fields have the names and the meaning that
//! they have in Kafka's protocol guide, except that `type` is `kind`. One struct serves all versions: a field that a
//! version lacks is left out when writing, and has its default after reading.
//!
//! ```
//! use bytes::Buf;
//! use mq_kafka_wire::{RequestHeader, heartbeat, read_request, write_request};
//!
//! let sent = heartbeat::Request { group_id: "billing".to_owned(), ..Default::default() };
//! let mut wire = write_request(4, 1, "example", &sent);
//!
//! let size_bytes = wire.get_u32() as usize;
//! let mut frame = wire.copy_to_bytes(size_bytes);
//! let header = RequestHeader::read(&mut frame)?;
//! assert_eq!(header.key, heartbeat::KEY);
//! assert_eq!(read_request::<heartbeat::Request>(header.version, frame, 1000)?, sent);
//! # Ok::<(), mq_kafka_wire::DecodeError>(())
//! ```
//!
//! Reading order: `table` (the notation), `messages/heartbeat` (a small table), `value` (the types of fields),
//! `reader`, `writer`, `header` (whole requests and responses).

mod api;
pub mod consumer_protocol;
mod error_code;
mod frame;
mod header;
mod messages;
mod reader;
mod table;
#[cfg(test)]
mod tests;
mod value;
mod writer;

pub use api::{Api, Message, Request};
pub use error_code::ErrorCode;
pub use frame::Frame;
pub use header::{RequestHeader, read_request, read_response, write_bare, write_request, write_response};
pub use messages::*;
pub use reader::{DecodeError, Reader};
pub use value::{Records, Uuid};
pub use writer::Writer;
