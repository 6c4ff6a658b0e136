//! Measures consumer groups: commits, the `Consume` stream, and a large group that loses a member and its coordinator.
//! Also a queue in the engine, and how costs grow with what a client can repeat or enlarge.
//!
//! The README of the benchmarks explains the figures.

mod commits;
mod growth;
mod member;
mod queues;
mod rebalances;
mod streams;

use anyhow::Result;
use mq_benches::bench;
use mq_benches::cluster::{BROKERS, Measure, measure_each};
use mq_proto::v1;

/// The allocator of the broker. That of glibc is several times slower with large messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TOPIC: &str = "consumed";

const ON_ONE_BROKER: [(&str, Measure); 3] = [
    ("commits of 256 clients", commits::throughput),
    ("commits, one at a time", commits::latency),
    ("Consume", streams::throughput),
];

fn main() -> Result<()> {
    bench::main("groups", |run| {
        let mut entries = Vec::from_iter(queues::measure(run)?);
        entries.extend(measure_each(run, 1, &ON_ONE_BROKER)?);
        entries.extend(measure_each(run, BROKERS, &[("1,000 members", rebalances::measure)])?);
        entries.extend(measure_each(run, 1, &growth::MEASUREMENTS)?);
        Ok(entries)
    })
}

fn first_partition() -> Option<v1::TopicPartition> {
    Some(v1::TopicPartition { topic: TOPIC.to_owned(), ..Default::default() })
}
