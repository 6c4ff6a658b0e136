//! The Kafka front end: translates Kafka's requests into calls of the broker, so that Kafka's clients work unmodified.
//!
//! Reading order: `front_end`, `connection` (requests in, responses out, in order), `frames`, `login` (SASL),
//! `apis` (which function answers which request), `call` (what such a function gets), `refusal` (Kafka's error codes),
//! `fault` (why a connection is closed).
//!
//! Stored batches have Kafka's format, so records pass through as they are, except to share groups. Nothing is kept here
//! but what a connection remembers, and a client can go on with a new connection to any broker.

mod apis;
mod brokers;
mod call;
mod connection;
mod fault;
mod frames;
mod front_end;
mod login;
mod refusal;
mod refused_batches;
mod server;

pub use apis::config_values::stored_topic_config;
pub use apis::{broker_config_table, served_apis};
pub use call::ELEMENTS_MAX_COUNT;
pub use frames::{FRAME_BEFORE_LOGIN_BYTES_MAX, PRODUCE_REQUEST_FACTOR};
pub use server::Kafka;
