//! Measures mq by turns with Kafka and RabbitMQ, which it installs and starts, and with RocketMQ.
//!
//! The README of the benchmarks explains the figures.

mod amqp;
mod java;
mod latency;
mod pair;
mod reading;
mod rocketmq;
mod turns;
mod writing;
mod zeromq;

use anyhow::{Context, Result};
use mq_benches::bench::{self, Run};
use mq_benches::cluster::{BROKERS, measure_each};
use mq_benches::report::Entry;
use mq_tests::toolchain::why_skipped;
use pair::Pair;

type Measurement = (&'static str, fn(&Pair, &mut Entry) -> Result<()>);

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
        let mut entries = beside_kafka(run, 1, &ONE_BROKER)?;
        entries.extend(beside_kafka(run, BROKERS, &THREE_BROKERS)?);
        entries.extend(measure_each(
            run,
            1,
            &[
                ("AMQP: publish to ack", amqp::measure),
                ("RocketMQ: send to delivery", rocketmq::measure),
                ("ZeroMQ: PUSH to PULL", zeromq::measure),
            ],
        )?);
        Ok(entries)
    })
}

/// The measurements share their brokers, since a JVM needs minutes to reach its speed.
fn beside_kafka(run: &Run, brokers_count: usize, measurements: &[Measurement]) -> Result<Vec<Entry>> {
    let wanted = Vec::from_iter(measurements.iter().filter(|(name, _)| run.arguments.wants(name)));
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    if let Some(why) = why_skipped(&["java -version", "mvn --version"]) {
        return Ok(wanted
            .iter()
            .map(|(name, _)| Entry { notes: vec![why.clone()], ..Entry::new(*name) })
            .collect());
    }
    let Some(mqd) = run.broker()? else { return Ok(Vec::new()) };
    run.progress.set_message("installing and starting Kafka");
    let pair = Pair::start(run, &mqd, brokers_count)?;
    let mut entries = Vec::new();
    for &(name, measure) in wanted {
        run.progress.set_message(name);
        measure(&pair, entries.push_mut(Entry::new(name))).context(name)?;
    }
    Ok(entries)
}
