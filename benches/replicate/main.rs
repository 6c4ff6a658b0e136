//! Measures a cluster of three brokers on this machine: what replication costs, and how long clients wait when a broker
//! fails or returns.
//!
//! The README of the benchmarks explains the figures.

mod catch_up;
mod cluster;
mod failover;
mod topics;
mod writing;

use anyhow::{Context, Result};
use cluster::Cluster;
use mq_benches::bench::{self, Run};
use mq_benches::report::Entry;

/// The allocator of the broker. That of glibc is several times slower with large messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures something with a new cluster, and adds the figures to the entry.
type Measure = fn(&Run, &mut Cluster, &mut Entry) -> Result<()>;

const MEASUREMENTS: [(&str, Measure); 9] = [
    ("throughput of three brokers", writing::throughput),
    ("latency of three brokers", writing::latency),
    ("failover after kill -9", failover::kill),
    ("failover after SIGTERM", failover::terminate),
    ("failover after a pause", failover::pause),
    ("creation of a topic", topics::creation),
    ("idle with 1,000 partitions × 3", |run, cluster, entry| topics::idle(run, cluster, entry, 1)),
    ("idle with 10,000 partitions × 3", |run, cluster, entry| topics::idle(run, cluster, entry, 10)),
    ("catch-up of a broker", catch_up::measure),
];

fn main() -> Result<()> {
    bench::main("replicate", measure)
}

fn measure(run: &Run) -> Result<Vec<Entry>> {
    let wanted: Vec<_> = MEASUREMENTS.into_iter().filter(|(name, _)| run.arguments.wants(name)).collect();
    run.add_steps(wanted.len() as u64);
    let mut entries = Vec::new();
    for (name, measure) in wanted {
        let Some(program) = run.broker()? else { break };
        run.progress.set_message(name);
        let (mut cluster, mut entry) = (Cluster::start(run, &program, cluster::BROKERS)?, Entry::new(name));
        measure(run, &mut cluster, &mut entry)
            .with_context(|| format!("{name}; {}", cluster.last_output()))?;
        entries.push(entry);
        run.progress.inc(1);
    }
    Ok(entries)
}
