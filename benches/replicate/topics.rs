//! What replicated topics cost without load: the time to create one, and CPU and memory while many are idle.

use anyhow::Result;
use mq_benches::bench::Run;
use mq_benches::cluster::{Cluster, wait};
use mq_benches::meter::Meter;
use mq_benches::report::{Entry, Row, Target};
use mq_client::ProducerRecord;
use std::time::{Duration, Instant};

const CREATION_MS_MAX: f64 = 300.0;
const CREATIONS_PER_ROUND: u32 = 6;
const IDLE_CPU_PERCENT_MAX: f64 = 5.0;
/// The targets for 1,000 partitions, and for up to 100,000.
const RESIDENT_MEBIBYTES_MAX: [f64; 2] = [200.0, 500.0];

pub(crate) fn creation(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let mut times_ms = Vec::new();
    for number in 0..run.arguments.rounds() * CREATIONS_PER_ROUND {
        let (topic, began) = (format!("new-{number}"), Instant::now());
        cluster.create_topic(&topic, 1)?;
        produce_to_all(cluster, &topic)?;
        times_ms.push(began.elapsed().as_secs_f64() * 1e3);
    }
    entry.rows = vec![
        Row::new("until the first acknowledgement", "ms", times_ms)
            .with_target(Target::ValueAtMost(CREATION_MS_MAX)),
    ];
    Ok(())
}

/// Measures a cluster with this many topics of 1,000 partitions, each of which has taken a record.
pub(crate) fn idle(run: &Run, cluster: &mut Cluster, entry: &mut Entry, topics: u32) -> Result<()> {
    let (partitions, window) =
        if run.arguments.quick { (10, Duration::from_secs(1)) } else { (1_000, Duration::from_secs(5)) };
    let began = Instant::now();
    for topic in (0..topics).map(|number| format!("idle-{number}")) {
        run.progress.set_message(format!("creating the topic {topic}"));
        cluster.create_topic(&topic, partitions)?;
        cluster.leaders(&topic)?;
        produce_to_all(cluster, &topic)?;
    }
    let created = Row::new("to create them, with a record each", "s", vec![began.elapsed().as_secs_f64()]);
    wait(window);
    let (mut cpu, mut resident, mut usages) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..run.arguments.rounds() {
        let meter = Meter::start(&cluster.process_ids())?;
        wait(window);
        let usage = meter.stop()?;
        cpu.extend(usage.cpu.iter().max().map(|most| 100.0 * most.div_duration_f64(usage.wall)));
        resident.push(cluster.memory_mib(|memory| memory.resident)?);
        usages.push(usage);
    }
    let at_most = |row: Row, bound| row.with_target(Target::ValueAtMost(bound));
    entry.rows = vec![
        at_most(Row::new("CPU of a broker", "% of a core", cpu), IDLE_CPU_PERCENT_MAX),
        at_most(
            Row::new("resident in a broker", "MiB", resident),
            RESIDENT_MEBIBYTES_MAX[usize::from(topics > 1)],
        ),
        created,
    ];
    entry.note_usage(&usages, run.machine.cores);
    Ok(())
}

/// Produces a record to each partition.
fn produce_to_all(cluster: &Cluster, topic: &str) -> Result<()> {
    let producer = cluster.producer(topic)?;
    cluster.runtime.block_on(async {
        let mut deliveries = Vec::new();
        for partition in (0..producer.partition_count()).map(Some) {
            deliveries
                .push(producer.send(ProducerRecord { partition, ..ProducerRecord::value("first") }).await);
        }
        for delivery in deliveries {
            delivery.await?;
        }
        Ok(())
    })
}
