//! The generated code of the public gRPC API: the messages, clients and servers of `proto/mq/v1`.
//!
//! The `.proto` files document the messages. Not generated are the former names of enum values, and the codec, which
//! limits the memory that decoding a request takes.

mod aliases;
pub mod codec;
mod unary;

/// Package `mq.v1`. `bytes` fields are [`bytes::Bytes`](prost::bytes::Bytes), maps are ordered.
#[allow(
    deprecated,
    missing_docs,
    unreachable_pub,
    rustdoc::all,
    clippy::all,
    clippy::pedantic,
    reason = "generated code"
)]
pub mod v1 {
    tonic::include_proto!("mq.v1");
}

/// The encoded `FileDescriptorSet` of the API and its imports, with the comments of the `.proto` files. Server
/// reflection serves it.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The Rust code of [`v1`], for the test that compares the public items with their baseline.
#[doc(hidden)]
pub const GENERATED_CODE: &str = include_str!(concat!(env!("OUT_DIR"), "/mq.v1.rs"));
