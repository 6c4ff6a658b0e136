//! The writer of a shard: makes the writes of an engine durable, round by round, and decides what happens when the disk
//! is full.
//!
//! `mq-node` uses it on a real disk and `mq-sim` on a simulated one, so the simulator tests the code that is shipped.
//! It is a crate of its own because it joins the engine and the log, which do not know each other. The shell decides
//! when a round begins, tells the time and measures free space: like the engine, the writer has no clock and no thread.

#[cfg(mq_planted)]
#[macro_use]
#[path = "../../mq-types/src/no_asserts.rs"]
mod no_asserts;

mod ballast;
mod queue;
mod reserve;
mod shard_writer;

pub use queue::QueuedWrite;
pub use reserve::DiskReserve;
pub use shard_writer::{DiskSpace, PersistedRound, ShardWriter};
