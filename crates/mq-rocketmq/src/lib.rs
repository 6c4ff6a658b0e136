//! The front end for RocketMQ 5's clients, which speak gRPC. A consumer group on a topic is that group's queue.
//!
//! Reading order: `server` (admits and lists the calls), `call`, `route`, `send`, `receive` with `push`, `acks`,
//! `telemetry`. They translate with `message`, `names`, `handles` and `status`.

mod acks;
mod call;
mod codec;
mod handles;
mod message;
mod names;
mod push;
mod receive;
mod route;
mod send;
mod server;
mod status;
mod telemetry;

pub use codec::DESCRIPTORS;
pub use handles::{RecallHandle, ReceiptHandle};
pub use server::RocketMq;

/// The messages on the wire.
#[allow(missing_docs, clippy::large_enum_variant, reason = "generated")]
pub mod wire {
    include!(concat!(env!("OUT_DIR"), "/apache.rocketmq.v2.rs"));
}
