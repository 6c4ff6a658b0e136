//! The threads that run the engines. Requests wait in an `inbox`, a `shard` gives them to its engine in one turn, and its
//! `writer` makes the turn's writes durable.

mod catch_up_rate;
pub(crate) mod checkpoints;
pub(crate) mod events;
pub(crate) mod inbox;
mod loans;
pub(crate) mod read_pacer;
mod round_pacer;
pub(crate) mod shard;
pub(crate) mod ticker;
pub(crate) mod unused_files;
pub(crate) mod writer;
