//! The Rust client of mq: a [`Client`] for unary calls, a [`Producer`] that batches and pipelines records, a
//! [`Consumer`] that reads as a member of a group, a [`Reader`] that reads the partitions that it is told to, a
//! [`QueueConsumer`] that acknowledges record by record, and a [`Processor`] whose results are stored exactly once.
//! [`Client::work`], [`Consumer::run`] and [`Processor::run`] call a handler instead of returning records.
//!
//! Requests and responses are the messages of `mq_proto::v1`, re-exported as [`v1`]. This crate adds the connection,
//! batching, partitioning, credit, retries of requests that were certainly not carried out, and errors that say what a
//! caller can do next ([`ClientError`]).
//!
//! One endpoint of a cluster is enough. The client learns the other brokers, sends records straight to their leaders
//! where it can reach them, and turns to another broker when one stops, dies or falls silent.
//!
//! # Logging in
//!
//! ```no_run
//! use mq_client::{Client, Credentials, Options, Tls};
//!
//! # async fn connect(password: &str) -> Result<(), Box<dyn std::error::Error>> {
//! let options = Options {
//!     tls: Some(Tls::default().with_ca_file("certs/ca.crt")?),
//!     credentials: Some(Credentials::password("billing", password)),
//!     ..Options::default()
//! };
//! let client = Client::connect(["mq1:9650"], options).await?;
//! # Ok(()) }
//! ```
//!
//! # Producing
//!
//! ```
//! use mq_client::{Client, Options, ProducerOptions, ProducerRecord};
//!
//! # mod broker { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/example_broker.rs.in")); }
//! # broker::with_orders(&[], async |endpoint| {
//! let client = Client::connect([endpoint], Options::default()).await?;
//! let producer = client.producer("orders", ProducerOptions::default()).await?;
//! let delivery = producer.send(ProducerRecord::value("one order")).await;
//! assert_eq!(delivery.await?.offset, 0);
//! # Ok(()) });
//! ```
//!
//! # Consuming in a group
//!
//! ```
//! use mq_client::{Client, ConsumerOptions, Options};
//!
//! # mod broker { include!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/example_broker.rs.in")); }
//! # broker::with_orders(&["tea", "rice"], async |endpoint| {
//! let client = Client::connect([endpoint], Options::default()).await?;
//! let mut consumer = client.consumer("billing", ["orders"], ConsumerOptions::default()).await?;
//! let mut orders = Vec::new();
//! while orders.len() < 2 {
//!     // Asking for more says that the records before are processed. Only those are committed.
//!     let fetched = consumer.next().await?;
//!     orders.extend(fetched.records.into_iter().filter_map(|record| record.value));
//! }
//! assert_eq!(orders, ["tea", "rice"]);
//! consumer.commit().await?; // the last records are processed too
//! consumer.close().await?;
//! # Ok(()) });
//! ```
//!
//! # Processing exactly once
//!
//! ```no_run
//! use mq_client::{Client, ClientError, ProducerRecord};
//!
//! # async fn copy(client: Client) -> Result<(), ClientError> {
//! let mut processor = client.processor("copiers", ["orders"]);
//! loop {
//!     let values = processor.next().await?.records.into_iter().filter_map(|record| record.value);
//!     processor.finish(values.map(|value| ("copies", ProducerRecord::value(value)))).await?;
//! }
//! # }
//! ```
//!
//! # Working on a queue
//!
//! ```no_run
//! use mq_client::{Client, ClientError, WorkOptions, reject};
//!
//! # async fn send_mail(_: &str) -> std::io::Result<()> { Ok(()) }
//! # async fn work(client: Client) -> Result<(), ClientError> {
//! let options = WorkOptions { concurrency: 8, ..WorkOptions::default() };
//! client.work("mailers", ["mails"], options, tokio::signal::ctrl_c(), async |job| {
//!     let address = str::from_utf8(job.record.value()).map_err(reject)?;
//!     tokio::select! {
//!         sent = send_mail(address) => Ok(sent?),
//!         cause = job.signal.raised() => Err(cause.into()),
//!     }
//! }).await
//! # }
//! ```
//!
//! A [`QueueConsumer`] leaves the acks to the application:
//!
//! ```no_run
//! use mq_client::{Client, ClientError, QueueOptions};
//!
//! # async fn work(client: Client) -> Result<(), ClientError> {
//! let mut worker = client.queue_consumer("mailers", ["mails"], QueueOptions::default()).await?;
//! for delivery in worker.next().await?.deliveries {
//!     println!("attempt {} for {:?}", delivery.attempt, delivery.record);
//!     worker.accept([delivery.lock_token]);
//! }
//! worker.close().await?; // waits until the acks are durable
//! # Ok(()) }
//! ```
//!
//! # Unique jobs and results
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use mq_client::{Client, EnqueueOptions, JobError, ProducerRecord};
//!
//! # async fn remind(client: Client, image: Vec<u8>) -> Result<(), JobError> {
//! let reminder = ProducerRecord::value("pay").with_delay(Duration::from_secs(3600));
//! client.enqueue("reminders", reminder, EnqueueOptions::default().with_id("invoice:42")).await?;
//! client.job("reminders", "invoice:42").reschedule(Duration::from_secs(60)).await?;
//!
//! // The handler passes the thumbnail to `job.set_result`.
//! let image = ProducerRecord::value(image);
//! let thumbnail = client.call("resize", image, EnqueueOptions::default(), Duration::from_secs(30)).await?;
//! # Ok(()) }
//! ```

#[macro_use]
mod client;

mod access;
mod admin;
mod backups;
mod brokers;
mod call;
mod client_connections;
mod connection;
mod consumer;
mod decisions;
mod environment;
mod error;
mod exchanges;
mod groups;
mod handler;
mod hooks;
mod jitter;
mod jobs;
mod keyed;
mod metadata;
mod operations;
mod options;
pub mod partitioner;
mod processor;
mod producer;
mod queue_consumer;
mod queues;
mod reader;
mod schedules;
mod search;
mod security;
mod shared_calls;
mod stats;
mod steering;
mod testing;
mod transactions;
mod worker;

pub use backups::Verification;
pub use client::Client;
pub use consumer::{Consumer, ConsumerEvent, ConsumerOptions, ErrorHandler, Recovery};
pub use decisions::UnresolvedHalves;
pub use environment::{endpoints_from_env, env_variable, parse_endpoint};
pub use error::{Attempt, ClientError, Failure};
pub use handler::{HandlerError, ReceivedRecord, RunError};
pub use hooks::{HandlerHook, Handling, Outgoing, SendHook};
pub use jobs::{EnqueueOptions, JobError, JobHandle};
pub use keyed::{KeyedOptions, Stored};
pub use mq_proto::v1;
pub use mq_types::batch::{BatchBuilder, NewRecord};
pub use options::{DEFAULT_ENDPOINT, Options};
pub use processor::Processor;
pub use producer::{Ack, BatchAck, BatchDelivery, Delivery, Producer, ProducerOptions, ProducerRecord};
pub use queue_consumer::{JobSignal, Locks, QueueConsumer, QueueEvent, QueueOptions, SignalCause};
pub use reader::{Reader, ReaderOptions};
pub use search::Search;
pub use security::{Credentials, Tls};
pub use testing::TestBroker;
pub use worker::{FencingToken, Job, WorkOptions, postpone, reject, retry_after};
