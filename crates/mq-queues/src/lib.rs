//! Queues: a group consumes a topic by record instead of by position. Each record is locked by one consumer, and
//! acknowledged alone.
//!
//! ```text
//! parked --due--> ready --pull--> locked --accept--> settled
//!   ^              ^  ^              |  '--reject, attempts used up--> dead --redrive--.
//!   '--backoff-----'--|--release, lock expired, consumer gone                          |
//!                     '----------------------------------------------------------------'
//! ```
//!
//! The image says which queues a topic has. What has become of each record is part of its partition's state machine,
//! and changes by *commands* in the partition's log. Locks are only in the leader's memory, unless a pull asks to keep them.
//!
//! - `backlog` and `state` are what every replica keeps, and `command` is how the leader changes that.
//! - `leader` has the rules. `leader/pulls` and `leader/deliveries` deliver, `leader/acks` settles, and `leader/leases` follows
//!   consumers and sessions.
//! - `job_table` and `state/jobs` keep the names and outcomes of jobs. `leader/naming` and `leader/job_*` decide and answer.
//! - `failures` decides when a record is given up, and `isolation` separates poison records from others.
//! - Both shells read records ahead of their delivery by `scan`.
//!
//! Nothing here knows Raft. The engine proposes the commands, and confirms the leadership before a pull is served.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

mod backlog;
pub mod client;
mod command;
mod discards;
mod failures;
mod isolation;
mod job_table;
mod key_rests;
mod leader;
mod listing;
mod offset_map;
mod scan;
mod state;
mod ttl;

pub use backlog::Transition;
pub use command::announce_copies;
pub use isolation::ISOLATION_MS;
pub use leader::Leader;
pub use leader::context::{Borrowing, Limits, Output, PartitionTurn};
pub use listing::{Listing, QueueOfTopic};
pub use scan::{RecordInfo, Scan, Scanned};
pub use state::{QueuePatch, QueueState, Transitions};
