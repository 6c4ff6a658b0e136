//! Tests of engines through their inputs and effects, on a disk in memory.
//!
//! The shell of these tests (`shell.rs`) carries out effects in the order given. A test only decides when writes become
//! durable, when time passes and when a broker crashes.

mod brokers;
mod catch_up;
mod clocks;
mod cluster;
mod control_entries;
mod controller_quorum;
mod damaged;
mod disk;
mod diverged;
mod groups;
mod healing;
mod install_snapshots;
mod keys;
mod lifecycle;
mod lost;
mod lost_majority;
mod many_partitions;
mod members;
mod operations;
mod passes;
mod pressure;
mod produce;
mod producers;
mod queues;
mod real_log;
mod refill;
mod retention;
mod self_raise;
mod shell;
mod stale_metadata;
mod ticks;
