//! The Rust client of mq: a [`Client`] for unary calls, a [`Producer`] that batches and pipelines records, and a
//! [`Reader`] that reads many partitions and reconnects after a lost connection.
//!
//! Requests and responses are the messages of `mq_proto::v1`, re-exported as [`v1`]. This crate adds the connection,
//! batching, partitioning, credit, retries of requests that were certainly not carried out, and errors that say what a
//! caller can do next ([`ClientError`]). There are no consumer groups.
//!
//! One endpoint of a cluster is enough. The client learns the other brokers, sends records straight to their leaders
//! where it can reach them, and turns to another broker when one stops, dies or falls silent.
//!
//! ```no_run
//! # async fn example() -> Result<(), mq_client::ClientError> {
//! use mq_client::{Client, Options, ProducerOptions, ProducerRecord};
//!
//! let client = Client::connect(["127.0.0.1:9650"], Options::default()).await?;
//! let producer = client.producer("orders", ProducerOptions::default()).await?;
//! let delivery = producer.send(ProducerRecord::value("one order")).await;
//! println!("stored at offset {}", delivery.await?.offset);
//! # Ok(()) }
//! ```

mod admin;
mod brokers;
mod client;
mod connection;
mod error;
mod groups;
mod metadata;
mod operations;
mod options;
pub mod partitioner;
mod producer;
mod reader;

pub use client::Client;
pub use error::{Attempt, ClientError, Failure};
pub use mq_proto::v1;
pub use mq_types::batch::{BatchBuilder, NewRecord};
pub use options::{DEFAULT_ENDPOINT, Options};
pub use producer::{Ack, BatchAck, BatchDelivery, Delivery, Producer, ProducerOptions, ProducerRecord};
pub use reader::{Reader, ReaderOptions};
