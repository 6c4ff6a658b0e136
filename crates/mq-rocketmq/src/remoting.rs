//! The front end for RocketMQ's classic clients, which speak its *remoting* protocol. One port is name server and broker.
//! A message queue is a partition, and a consumer group is a self-assigned group.
//!
//! Reading order: `server`, `connection`, `requests` (lists them), `call`; then `route`, `send`, `transactions`; then
//! `heartbeat`, `consumer`, `pull`, `offsets`, `locks`, `retries`, `repeats`. The formats are in [`frame`], [`packed`] and
//! `properties`.

mod call;
mod connection;
mod consumer;
mod delivery;
pub mod frame;
mod heartbeat;
mod known_logs;
mod local_groups;
mod locks;
mod names;
mod offsets;
pub mod packed;
mod properties;
mod pull;
mod repeats;
mod reply;
mod requests;
mod retries;
mod route;
mod send;
mod server;
mod settings;
mod subscription;
mod transactions;

pub use properties::PROPERTIES_BYTES_MAX;
pub use settings::Remoting;
