//! Shared code of the benchmarks: starting processes, running interleaved rounds, measuring CPU time and memory, and
//! printing medians.
//!
//! The figures are printed, never asserted.

pub mod amqp_client;
pub mod arguments;
pub mod bench;
pub mod client;
pub mod cluster;
pub mod figures;
pub mod helper;
pub mod machine;
pub mod measurement;
pub mod meter;
pub mod mqd;
pub mod payload;
pub mod report;
pub mod schedule;
pub mod spread;
pub mod stand_in;
pub mod task;
pub mod testbed;
