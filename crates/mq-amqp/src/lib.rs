//! The AMQP 0-9-1 front end: translates frames into calls of the broker, so that RabbitMQ's clients work unmodified.
//!
//! Exchanges, bindings and queues are in `mq-exchanges`. Here is only what a connection remembers. Each has these
//! tasks, all on one thread:
//!
//! ```text
//! socket --> dispatcher --publishes--> confirmers ----> outbox --> writer --> socket
//!               |  '--starts--> consumers --> deliveries --^
//!               '--acks, by delivery tag-----------^
//! ```
//!
//! Only the writer waits for the client to read, so a client that is behind with its deliveries is still heard.
//!
//! Reading order: `server`, `connection` (from the first byte to the last), `handshake`, `client`, `input`, `outbox`, `dispatcher`
//! (which function handles which method), `channel`, `declarations`, `assembler` and `publishing` and `confirms` (messages
//! in), `consuming` and `consumer` and `stream` and `replies` (messages out), `prefetch`, `deliveries` and `acks`, `transaction`,
//! `memory` (what all this may hold), `refusal`.

mod acks;
mod assembler;
mod channel;
mod client;
mod confirms;
mod connection;
mod consumer;
mod consuming;
mod declarations;
mod deliveries;
mod dispatcher;
mod handshake;
mod input;
mod listing;
mod memory;
mod outbox;
mod prefetch;
mod publishing;
mod refusal;
mod replies;
mod running_clock;
mod server;
mod stream;
mod transaction;

pub use handshake::{CHANNELS_MAX, FRAME_BYTES_MAX};
pub use input::FIRST_FRAME_BYTES_MAX;
pub use server::Amqp;
