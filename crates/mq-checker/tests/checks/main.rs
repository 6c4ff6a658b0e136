//! Tests of the checker. For each check there are histories that violate it, and unusual ones that are legal.

mod cluster;
mod compaction;
mod deletion;
mod deliveries;
mod groups;
mod history_builder;
mod liveness;
mod marks;
mod order;
mod raft;
mod records;
mod replicas;
mod retries;
