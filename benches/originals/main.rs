//! Measures mq by turns with Kafka and RabbitMQ, which it installs and starts, and with RocketMQ.
//!
//! The README of the benchmarks explains the figures.

mod amqp;
mod everyday;
mod java;
mod latency;
mod pair;
mod plot;
mod reading;
mod rocketmq;
mod turns;
mod writing;
mod zeromq;

use anyhow::{Context, Result};
use everyday::workloads;
use mq_benches::bench::{self, Run};
use mq_benches::cluster::{BROKERS, measure_each};
use mq_benches::report::Entry;
use mq_tests::toolchain::why_skipped;
use pair::{KafkaSyncs, Pair};

type Measurement = (&'static str, fn(&Pair, &mut Entry) -> Result<()>);

const EVERYDAY_ONE_BROKER: [Measurement; 13] = [
    ("everyday, 1 broker: workload steady", everyday::steady),
    ("everyday, 1 broker: workload busy", workloads::busy),
    ("everyday, 1 broker: workload services", workloads::services),
    ("everyday, 1 broker: workload fanout", workloads::fanout),
    ("everyday, 1 broker: workload lz4", workloads::lz4),
    ("everyday, 1 broker: workload zstd", workloads::zstd),
    ("everyday, 1 broker: workload small", workloads::small),
    ("everyday, 1 broker: workload full", everyday::full_speed),
    ("everyday, 1 broker: workload crowd", workloads::crowd),
    ("everyday, 1 broker: variations", workloads::variations),
    ("everyday, 1 broker: 3,000 writes a second", everyday::slow_disk),
    ("everyday, 1 broker: rising load", everyday::rising_load),
    ("everyday, 1 broker: 1,000 partitions", everyday::many_partitions),
];
const EVERYDAY_THREE_BROKERS: [Measurement; 2] = [
    ("everyday, 3 brokers: workload steady", everyday::steady),
    ("everyday, 3 brokers: workload full", everyday::full_speed),
];

const ONE_BROKER: [Measurement; 8] = [
    ("one broker: mqctl produces 1 KiB", writing::large_records),
    ("one broker: mqctl produces 100 B", writing::small_records),
    ("one broker: mqctl consumes", reading::by_mqctl),
    ("one broker: Java's defaults", writing::java_defaults),
    ("one broker: large batches", |pair, entry| writing::large_batches(pair, entry, 0.3)),
    ("one broker: Java consumes from the disk", reading::from_disk),
    ("one broker: exactly-once copying", reading::copying),
    ("one broker: latency against load", latency::measure),
];
const THREE_BROKERS: [Measurement; 2] = [
    ("three brokers: Java's defaults", writing::java_defaults),
    ("three brokers: large batches", |pair, entry| writing::large_batches(pair, entry, 0.25)),
];

fn main() -> Result<()> {
    bench::main("originals", |run| {
        let mut entries = beside_kafka(run, 1, KafkaSyncs::Never, &EVERYDAY_ONE_BROKER)?;
        entries.extend(beside_kafka(run, BROKERS, KafkaSyncs::Never, &EVERYDAY_THREE_BROKERS)?);
        entries.extend(beside_kafka(run, 1, KafkaSyncs::BeforeAck, &ONE_BROKER)?);
        entries.extend(beside_kafka(run, BROKERS, KafkaSyncs::BeforeAck, &THREE_BROKERS)?);
        entries.extend(measure_each(
            run,
            1,
            &[
                ("AMQP: publish to ack", amqp::measure),
                ("RocketMQ: send to delivery", |run, cluster, entry| {
                    rocketmq::measure(&rocketmq::GRPC, run, cluster, entry)
                }),
                ("remoting: send to delivery", |run, cluster, entry| {
                    rocketmq::measure(&rocketmq::REMOTING, run, cluster, entry)
                }),
                ("ZeroMQ: PUSH to PULL", zeromq::measure),
            ],
        )?);
        Ok(entries)
    })
}

/// The measurements share their brokers, since a JVM needs minutes to reach its speed.
fn beside_kafka(
    run: &Run,
    brokers_count: usize,
    syncs: KafkaSyncs,
    measurements: &[Measurement],
) -> Result<Vec<Entry>> {
    let wanted = Vec::from_iter(measurements.iter().filter(|(name, _)| run.arguments.wants(name)));
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let is_everyday = syncs == KafkaSyncs::Never;
    let mut needed = vec!["java -version", "mvn --version"];
    needed.extend(is_everyday.then_some("go version"));
    if let Some(why) = why_skipped(&needed) {
        return Ok(wanted
            .iter()
            .map(|(name, _)| Entry { notes: vec![why.clone()], ..Entry::new(*name) })
            .collect());
    }
    let Some(mqd) = run.broker()? else { return Ok(Vec::new()) };
    run.progress.set_message("installing and starting Kafka");
    let pair = Pair::start(run, &mqd, brokers_count, syncs)?;
    if is_everyday {
        run.progress.set_message("warming up Kafka");
        everyday::warm_up(&pair)?;
    }
    let mut entries = Vec::new();
    for &(name, measure) in wanted {
        run.progress.set_message(name);
        measure(&pair, entries.push_mut(Entry::new(name))).context(name)?;
    }
    Ok(entries)
}
