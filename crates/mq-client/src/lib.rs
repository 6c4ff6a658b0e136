//! The Rust client of mq: a [`Client`] for unary calls, a [`Producer`] that batches and pipelines records, and a
//! [`Reader`] that reads many partitions and reconnects after a lost connection.
//!
//! Requests and responses are the messages of `mq_proto::v1`, re-exported as [`v1`]. This crate adds the connection,
//! batching, partitioning, credit, retries of requests that were certainly not carried out, and errors that say what a
//! caller can do next ([`ClientError`]). There are no consumer groups. Every call goes to the broker that the client is
//! connected to, which forwards it to the leader.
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
mod client;
mod error;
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
