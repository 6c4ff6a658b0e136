//! Readers of many evicted partitions, whose blocks do not all fit into the broker's cache.

use crate::history::local_bytes;
use crate::rig::{BATCH_RECORDS, MB, Rig, WINDOW_REQUESTS};
use anyhow::{Context, Result, ensure};
use mq_benches::bench::{self, Run};
use mq_benches::cluster::retry;
use mq_benches::payload::RECORD_BYTES;
use mq_benches::report::{Row, Target};
use mq_benches::task::{Load, Sample, Task};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

const READERS_COUNT: usize = 20;
const RATE_RATIO_MIN: f64 = 0.5;
const BYTES_RATIO_MAX: f64 = 1.5;

fn create_evicted(rig: &mut Rig, topic: &str, partitions: u32, batches: u32) -> Result<()> {
    rig.mqctl(&format!("topic create {topic} -p {partitions} -c remote.storage.enable=true"))?;
    let load = Load::one_stream(topic, partitions, batches, BATCH_RECORDS, WINDOW_REQUESTS);
    let _: Sample = rig.client.call(&Task::Produce { server: rig.cluster.brokers[0].grpc, load })?;
    rig.mqctl(&format!("topic alter {topic} --set segment.ms=1000 --set local.retention.bytes=0"))?;
    rig.mqctl("backup create")?;
    retry(|| (local_bytes(rig)? < RECORD_BYTES as u64 * 100).then_some(()).context("not all is evicted"))
}

fn start_reader(rig: &Rig, topic: &str, records: u32) -> Result<Child> {
    let line =
        format!("--brokers {} consume {topic} --count {records} --format %o", rig.cluster.brokers[0].grpc);
    let mut mqctl = Command::new(rig.cluster.program.with_file_name("mqctl"));
    Ok(mqctl.args(line.split(' ')).stdout(Stdio::null()).spawn()?)
}

/// The MB that the broker has read from files since its start. Its logs have no records, so these are from the store.
fn downloaded_mb(rig: &Rig) -> Result<f64> {
    let counters = std::fs::read_to_string(format!("/proc/{}/io", rig.cluster.process_ids()[0]))?;
    let bytes =
        counters.lines().find_map(|line| line.strip_prefix("rchar: ")).context("there is no rchar")?;
    Ok(bytes.parse::<f64>()? / MB)
}

/// Lets each reader read this many records. Returns the rate of all together in MB/s, and the MB that were downloaded.
fn read(rig: &mut Rig, topic: &str, readers_count: usize, records: u32) -> Result<(f64, f64)> {
    rig.restart()?; // empties the broker's cache of blocks
    bench::quiesce(rig.cluster.dir.path())?;
    let before_mb = downloaded_mb(rig)?;
    let began = Instant::now();
    let readers =
        (0..readers_count).map(|_| start_reader(rig, topic, records)).collect::<Result<Vec<_>>>()?;
    for mut reader in readers {
        ensure!(reader.wait()?.success(), "a reader of {topic} has failed");
    }
    let rate = readers_count as f64 * mb_of(records) / began.elapsed().as_secs_f64();
    Ok((rate, downloaded_mb(rig)? - before_mb))
}

fn mb_of(records: u32) -> f64 {
    f64::from(records) * RECORD_BYTES as f64 / MB
}

pub(crate) fn measure(run: &Run, rig: &mut Rig) -> Result<Vec<Row>> {
    let batches = if run.arguments.quick { 2_000 } else { 8_000 };
    let records = batches * BATCH_RECORDS;
    create_evicted(rig, "narrow", 10, batches)?;
    create_evicted(rig, "wide", 1_000, batches)?;

    let [mut narrow, mut wide, mut downloaded, mut crowd] = <[Vec<f64>; 4]>::default();
    for _ in 0..run.arguments.rounds() {
        narrow.push(read(rig, "narrow", 1, records)?.0);
        let (rate, mb) = read(rig, "wide", 1, records)?;
        wide.push(rate);
        downloaded.push(mb);
        crowd.push(read(rig, "wide", READERS_COUNT, records / 10)?.0);
    }
    let rounds_count = downloaded.len();
    Ok(vec![
        Row::new("one reader of 1,000 partitions", "MB/s", wide.clone()),
        Row::new("one reader of 10", "MB/s", narrow)
            .with_ratio_to(&wide)
            .with_target(Target::RatioAtLeast(RATE_RATIO_MIN)),
        Row::new("downloaded for it", "MB", downloaded.clone()),
        Row::new("read by it", "MB", vec![mb_of(records); rounds_count])
            .with_ratio_to(&downloaded)
            .with_target(Target::RatioAtMost(BYTES_RATIO_MAX)),
        Row::new(
            format!("{READERS_COUNT} readers of 1,000 partitions, until the last has a tenth"),
            "MB/s",
            crowd,
        ),
    ])
}
