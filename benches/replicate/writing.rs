//! Throughput and latency of three brokers, beside those of a single broker and of the disk.

use anyhow::Result;
use mq_benches::bench::{self, CLIENT, Run};
use mq_benches::cluster::{BROKERS, Cluster};
use mq_benches::helper::Helper;
use mq_benches::meter::{Meter, Usage};
use mq_benches::payload;
use mq_benches::report::{Entry, Row, Target};
use mq_benches::task::{Call, Form, Load, Sample, Space, Task};
use mq_benches::testbed::WINDOW_BYTES;
use std::time::Duration;

const CONNECTIONS: u32 = 4;
const BATCH_BYTES: usize = 256 << 10;
/// About as much as a broker under full load writes between two syncs.
const BULK_WRITE_BYTES: u64 = 4 << 20;
/// The targets for three brokers over a single one.
const THROUGHPUT_RATIO_MIN: f64 = 0.25;
const LATENCY_RATIO_MAX: f64 = 2.0;

/// A round of one contender, and the CPU time of the client and then of each broker.
type Round = (Sample, Usage);

pub(crate) fn throughput(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let round_bytes: u32 = if run.arguments.quick { 8 << 20 } else { 256 << 20 };
    let load = Load {
        records: payload::records_in(BATCH_BYTES),
        window_requests: (WINDOW_BYTES / BATCH_BYTES) as u32,
        ..single_records(CONNECTIONS, round_bytes / BATCH_BYTES as u32 / CONNECTIONS)
    };
    let writes = round_bytes / BULK_WRITE_BYTES as u32;
    let [three, forwarded, single, disk] = rounds(run, cluster, entry, &load, (writes, BULK_WRITE_BYTES))?;
    let rate = |(sample, _): &Round| sample.bytes as f64 / 1e6 / sample.seconds;
    let cpu = |(sample, usage): &Round| {
        usage.cpu[1..].iter().sum::<Duration>().as_secs_f64() * 1e9 / sample.bytes as f64
    };
    let ours = row("mq", "MB/s", &three, rate);
    let beside = |row: Row| row.with_ratio_to(&ours.samples);
    entry.rows = vec![
        ours.clone(),
        beside(row("through followers", "MB/s", &forwarded, rate)),
        beside(row("a single broker", "MB/s", &single, rate))
            .with_target(Target::RatioAtLeast(THROUGHPUT_RATIO_MIN)),
        beside(row("write + fdatasync, three copies", "MB/s", &disk, |round| rate(round) / BROKERS as f64)),
        row("mq, CPU of all brokers", "ms/MB", &three, cpu),
        row("a single broker, CPU", "ms/MB", &single, cpu),
        Row::new("mq, peak memory of a broker", "MiB", vec![cluster.memory_mib(|memory| memory.peak)?]),
    ];
    Ok(())
}

pub(crate) fn latency(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let records = if run.arguments.quick { 50 } else { 2_000 };
    let writes = (records, payload::RECORD_BYTES as u64);
    let [three, forwarded, single, disk] = rounds(run, cluster, entry, &single_records(1, records), writes)?;
    let median = |what, rounds| row(what, "µs p50", rounds, |(sample, _)| sample.latency.p50_us);
    let ours = median("mq", &three);
    let beside = |row: Row| row.with_ratio_to(&ours.samples);
    entry.rows = vec![
        ours.clone(),
        beside(median("through a follower", &forwarded)),
        beside(median("a single broker", &single)).with_target(Target::RatioAtMost(LATENCY_RATIO_MAX)),
        beside(median("write + fdatasync, three at once", &disk)),
        row("mq", "µs p99", &three, |(sample, _)| sample.latency.p99_us),
    ];
    Ok(())
}

fn row(what: &str, unit: &'static str, rounds: &[Round], figure: impl Fn(&Round) -> f64) -> Row {
    Row::new(what, unit, rounds.iter().map(figure).collect())
}

/// Each connection sends one record at a time to a partition of its own.
fn single_records(connections: u32, requests: u32) -> Load {
    Load {
        topic: "written".to_owned(),
        partitions: connections,
        round_robin: false,
        idempotent: false,
        form: Form::Batch,
        call: Call::Stream,
        clients: connections,
        connections,
        requests,
        records: 1,
        window_requests: 1,
    }
}

/// The interleaved rounds at the leaders, at followers, at a single broker, and of plain writes to three files. The
/// first turn warms up and does not count.
fn rounds(
    run: &Run,
    three: &Cluster,
    entry: &mut Entry,
    load: &Load,
    (writes, write_bytes): (u32, u64),
) -> Result<[Vec<Round>; 4]> {
    let single = Cluster::start(run, &three.program, 1)?;
    let mut client = Helper::start(CLIENT)?;
    let mut observe = |cluster: &Cluster, task: &Task| {
        let meter = Meter::start(&[vec![client.id()], cluster.process_ids()].concat())?;
        anyhow::Ok((client.call(task)?, meter.stop()?))
    };
    let dir = three.dir.path();
    let write = Task::Write {
        dir: dir.to_owned(),
        space: Space::Reserved,
        writers: BROKERS as u32,
        writes,
        write_bytes,
    };
    let mut rounds: [Vec<Round>; 4] = Default::default();
    for _ in 0..=run.arguments.rounds() {
        let [brokers @ .., disk] = &mut rounds;
        for (rounds, (cluster, after_leader)) in
            brokers.iter_mut().zip([(three, 0), (three, 1), (&single, 0)])
        {
            cluster.create_topic(&load.topic, load.partitions)?;
            bench::quiesce(dir)?;
            let server = |leader: usize| cluster.brokers[(leader + after_leader) % BROKERS].grpc;
            let servers = cluster.leaders(&load.topic)?.into_iter().map(server).collect();
            rounds.push(observe(cluster, &Task::ProduceToCluster { servers, load: load.clone() })?);
            cluster.purge_topic(&load.topic)?;
        }
        bench::quiesce(dir)?;
        disk.push(observe(three, &write)?);
    }
    entry.note_usage(rounds.iter().flatten().map(|(_, usage)| usage), run.machine.cores);
    Ok(rounds.map(|mut rounds| rounds.split_off(1)))
}
