//! Shared types: ids, record batches, log entries, and the durable state of replicas.
//!
//! `docs/glossary.md` and `docs/internals/glossary.md` explain the terms.
//!
//! Index, offset, position and term have a type each, so that they cannot be confused. This crate does no I/O and has
//! neither clocks nor randomness.

pub mod append_times;
pub mod backoff;
pub mod batch;
pub mod compaction;
pub mod compression;
pub mod crc32c;
pub mod entry;
pub mod error_reason;
pub mod finding_code;
pub mod healing;
pub mod ids;
pub mod level;
pub mod message;
pub mod mix;
pub mod name;
pub mod outcomes;
pub mod partitioner;
pub mod pem;
pub mod persist;
pub mod planted;
pub mod printable;
pub mod queue_header;
pub mod shard_rule;
pub mod sip_hash;
pub mod store;
pub mod term_history;
pub mod text;
pub mod timestamp;

pub use append_times::AppendTimes;
pub use backoff::Backoff;
pub use batch::{Batch, BatchError};
pub use compression::Compression;
pub use entry::{Body, Entry, EntryKind, EntryMeta};
pub use error_reason::ErrorReason;
pub use finding_code::FindingCode;
pub use ids::{
    BrokerId, DirectoryId, Index, Offset, PartitionId, Position, QuorumId, ReplicaId, SegmentNumber, ShardId,
    Term, TopicId,
};
pub use level::{Level, Levels};
pub use message::Message;
pub use shard_rule::ShardRule;
pub use term_history::TermHistory;

/// The socket in a data directory on which its broker serves the gRPC API to an administrator, without a login.
pub const SOCKET_FILE: &str = "admin.sock";
