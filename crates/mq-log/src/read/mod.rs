//! Reads logs while they are written. A `reader` takes batches from the `memory_tail`, or does a `walk` over a segment.

pub(crate) mod durable_log;
pub(crate) mod memory_tail;
pub(crate) mod producer_replay;
pub(crate) mod reader;
pub(crate) mod replay;
pub(crate) mod walk;
