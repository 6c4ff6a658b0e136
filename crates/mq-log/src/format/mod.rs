//! The names and the bytes of a replica's files. docs/internals/formats.md describes them for operators.
//!
//! A segment is a row of `frame`s, of which the first is its `segment_header`. All else that a replica must keep is in its
//! `state_record` or its `snapshot`.

pub(crate) mod frame;
pub(crate) mod gap;
pub(crate) mod paths;
pub(crate) mod salts;
pub(crate) mod segment_header;
pub(crate) mod snapshot;
pub(crate) mod sparse_index;
pub(crate) mod state_record;
