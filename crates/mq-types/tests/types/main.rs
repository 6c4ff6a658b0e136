//! The tests of batches, codecs, names and writes, in one program.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

mod batch_golden;
mod batch_roundtrip;
mod compression;
mod forge;
mod invalid_batches;
mod numbers;
mod pem;
mod shard_rule;
mod sip_hash;
mod term_history;
mod text;
mod writes;
