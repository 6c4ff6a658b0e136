//! The front end for RocketMQ 5's clients, which speak gRPC. A consumer group on a topic is that group's queue.
//!
//! Reading order: `server` (admits and lists the calls), `call`, `route`, `send`, `receive` with `push` and
//! `presence`, `acks`, `telemetry`. They translate with `message`, `names`, `handles` and `status`.
//!
//! [`remoting`] is the front end for the classic clients. Both store a message as `content` says.

mod acks;
mod call;
mod codec;
mod content;
mod handles;
mod message;
mod names;
mod presence;
mod push;
mod receive;
pub mod remoting;
mod retries;
mod route;
mod send;
mod server;
mod status;
mod telemetry;

pub use codec::DESCRIPTORS;
pub use handles::{RecallHandle, ReceiptHandle, ScheduledHandle};
pub use message::{GROUP_BYTES_MAX, PROPERTIES_BYTES_MAX, PROPERTIES_MAX_COUNT};
pub use receive::INVISIBLE_TIME_MAX;
pub use server::RocketMq;

/// The messages on the wire.
#[allow(missing_docs, clippy::large_enum_variant, reason = "generated")]
pub mod wire {
    include!(concat!(env!("OUT_DIR"), "/apache.rocketmq.v2.rs"));
}
