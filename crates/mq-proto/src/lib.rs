//! The generated code of the public gRPC API: the messages, clients and servers of `proto/mq/v1`.
//!
//! The `.proto` files document the messages. Messages gain fields, so end their literals with `..Default::default()`.
//! Not generated is the codec, which limits the memory that decoding a request takes.

pub mod codec;
mod unary;

/// Package `mq.v1`. `bytes` fields are [`bytes::Bytes`](prost::bytes::Bytes), maps are ordered.
#[allow(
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
