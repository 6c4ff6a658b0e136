//! A tiered partition with a long history: reading it, restoring it, moving it, and the memory that it takes.

use crate::rig::{BATCH_RECORDS, MB, Rig, mb_per_second};
use anyhow::{Context, Result, ensure};
use mq_benches::bench::{self, Run};
use mq_benches::cluster::retry;
use mq_benches::report::{Row, Target};
use mq_benches::task::{Form, Sample, Task};
use mq_types::store::Stored;
use std::time::Instant;

const CREATE: &str = "topic create long -p 1 -r 1 -c remote.storage.enable=true";
/// The disk keeps between one and two times this size, as the segments have this size too.
const TAIL_BYTES: u64 = 64 << 20;
const RATE_RATIO_MIN: f64 = 0.7;
const BYTES_RATIO_MAX: f64 = 1.1;

/// The batches of a GiB, or fewer.
fn batches_count(run: &Run) -> u32 {
    if run.arguments.quick { 1_024 } else { 4_096 }
}

/// The size of the largest log on any disk.
pub(crate) fn local_bytes(rig: &Rig) -> Result<u64> {
    let disks = rig.mqctl("cluster disks --partitions")?;
    let sizes = disks["disks"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|disk| disk["partitions"][0]["size_bytes"].as_u64());
    sizes.max().context("no disk has a partition")
}

/// Appends, and waits until the store has everything and the disk only a tail.
fn grow(rig: &mut Rig, batches: u32, tail_bytes: u64) -> Result<Sample> {
    rig.mqctl(&format!("topic alter long --set local.retention.bytes={}", 8 * TAIL_BYTES))?;
    let produced = rig.fill("long", batches)?;
    rig.mqctl("backup create")?;
    rig.mqctl(&format!("topic alter long --set local.retention.bytes={tail_bytes}"))?;
    retry(|| (local_bytes(rig)? <= tail_bytes + TAIL_BYTES).then_some(()).context("nothing is evicted"))?;
    Ok(produced)
}

fn read(rig: &mut Rig, batches: u32) -> Result<Sample> {
    let (server, topic) = (rig.cluster.brokers[0].grpc, "long".to_owned());
    rig.client.call(&Task::Fetch {
        server,
        topic,
        form: Form::Batch,
        connections: 1,
        records: BATCH_RECORDS,
        batches,
        passes: 1,
    })
}

/// Downloads one object after the other, and perhaps uploads each again. Returns the rate in MB/s.
fn transfer(rig: &Rig, objects: &[Stored], copies_to: Option<&str>) -> Result<f64> {
    bench::quiesce(rig.cluster.dir.path())?;
    let (began, runtime) = (Instant::now(), &rig.cluster.runtime);
    for (number, object) in objects.iter().enumerate() {
        let bytes = runtime.block_on(rig.store.get(&object.key, None))?;
        if let Some(directory) = copies_to {
            runtime.block_on(rig.store.put(&format!("{directory}/{number}"), vec![bytes]))?;
        }
    }
    Ok(objects.iter().map(|it| it.size_bytes as f64).sum::<f64>() / MB / began.elapsed().as_secs_f64())
}

pub(crate) fn rates(run: &Run, rig: &mut Rig) -> Result<Vec<Row>> {
    rig.mqctl(CREATE)?;
    let produced_mb = grow(rig, batches_count(run), 0)?.bytes as f64 / MB;
    let uploaded_mb = rig.uploaded_bytes()? / MB;
    let logs = format!(
        "{}/logs",
        rig.mqctl("backup status")?["archive_id"].as_str().context("there is no archive")?
    );
    let objects = rig.cluster.runtime.block_on(rig.store.list(&logs))?;
    transfer(rig, &objects, None)?; // so that all rounds find the same caches
    let [mut reads, mut downloads, mut restores, mut copies] = <[Vec<f64>; 4]>::default();
    for _ in 0..run.arguments.rounds() {
        rig.restart()?; // empties the broker's cache of blocks
        bench::quiesce(rig.cluster.dir.path())?;
        reads.push(mb_per_second(&read(rig, batches_count(run))?));
        downloads.push(transfer(rig, &objects, None)?);
        let began = Instant::now();
        rig.mqctl("backup restore --topic long --as copy")?;
        restores.push(produced_mb / began.elapsed().as_secs_f64());
        rig.mqctl("topic delete copy --purge --yes")?;
        copies.push(transfer(rig, &objects, Some(&logs))?);
        let runtime = &rig.cluster.runtime;
        for copy in runtime.block_on(rig.store.list(&logs))?.iter().filter(|it| !objects.contains(it)) {
            runtime.block_on(rig.store.delete(&copy.key))?;
        }
    }
    Ok(vec![
        Row::new("read from offset 0", "MB/s", reads.clone()),
        Row::new("a plain download", "MB/s", downloads)
            .with_ratio_to(&reads)
            .with_target(Target::RatioAtLeast(RATE_RATIO_MIN)),
        Row::new("restored", "MB/s", restores.clone()),
        Row::new("a plain copy", "MB/s", copies)
            .with_ratio_to(&restores)
            .with_target(Target::RatioAtLeast(RATE_RATIO_MIN)),
        Row::new("uploaded", "MB", vec![uploaded_mb]),
        Row::new("produced", "MB", vec![produced_mb])
            .with_ratio_to(&[uploaded_mb])
            .with_target(Target::RatioAtMost(BYTES_RATIO_MAX)),
    ])
}

pub(crate) fn memory(run: &Run, rig: &mut Rig) -> Result<Vec<Row>> {
    rig.mqctl(CREATE)?;
    let (step, mut batches, mut peaks) = (batches_count(run) / 2, 0, Vec::new());
    for steps_count in [1, 9] {
        for _ in 0..steps_count {
            grow(rig, step, 0)?;
            batches += step;
        }
        rig.restart()?;
        let mb = read(rig, batches)?.bytes as f64 / MB;
        peaks.push(Row::new(
            format!("peak after a start and a read of {mb:.0} MB"),
            "MiB",
            vec![rig.cluster.memory_mib(|it| it.peak)?],
        ));
    }
    let (large, small) = (peaks.remove(1), peaks.remove(0));
    Ok(vec![large.clone(), small.with_ratio_to(&large.samples)])
}

pub(crate) fn moving(run: &Run, rig: &mut Rig) -> Result<Vec<Row>> {
    rig.mqctl(CREATE)?;
    rig.mqctl("partition move long/0 --to 1 --yes")?;
    let produced_mb = grow(rig, batches_count(run), TAIL_BYTES)?.bytes as f64 / MB;
    let (tail_mb, before) = (local_bytes(rig)? as f64 / MB, rig.cluster.brokers[1].rounds()?);
    ensure!(rig.mqctl("partition move long/0 --to 2 --yes")?["complete"] == true, "the move is not complete");
    let copied_mb = (rig.cluster.brokers[1].rounds()?.bytes - before.bytes) / MB;
    Ok(vec![
        Row::new("the partition", "MB", vec![produced_mb]),
        Row::new("written by the new replica", "MB", vec![copied_mb]),
        Row::new("the local tail", "MB", vec![tail_mb])
            .with_ratio_to(&[copied_mb])
            .with_target(Target::RatioAtMost(BYTES_RATIO_MAX)),
    ])
}
