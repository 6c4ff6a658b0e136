//! Measures a cluster of three brokers on this machine: what replication costs, and how long clients wait when a broker
//! fails or returns.
//!
//! The README of the benchmarks explains the figures.

mod catch_up;
mod failover;
mod healing;
mod sleep;
mod topics;
mod writing;

use anyhow::Result;
use mq_benches::bench;
use mq_benches::cluster::{BROKERS, Measure, measure_each};

/// The allocator of the broker. That of glibc is several times slower with large messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const MEASUREMENTS: [(&str, Measure); 11] = [
    ("throughput of three brokers", writing::throughput),
    ("latency of three brokers", writing::latency),
    ("failover after kill -9", failover::kill),
    ("failover after SIGTERM", failover::terminate),
    ("failover after a pause", failover::pause),
    ("creation of a topic", topics::creation),
    ("idle with 1,000 partitions × 3", |run, cluster, entry| topics::idle(run, cluster, entry, 1)),
    ("idle with 10,000 partitions × 3", |run, cluster, entry| topics::idle(run, cluster, entry, 10)),
    ("sleep of 100,000 partitions × 3", sleep::measure),
    ("catch-up of a broker", catch_up::measure),
    ("healing of one frame", healing::measure),
];

fn main() -> Result<()> {
    bench::main("replicate", |run| measure_each(run, BROKERS, &MEASUREMENTS))
}
