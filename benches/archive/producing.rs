//! A producer at a quarter of the disk's limit, beside uploads and beside a store that hangs.

use crate::rig::{BATCH_RECORDS, MB, Rig, mb_per_second};
use anyhow::Result;
use mq_benches::bench::{self, Run};
use mq_benches::payload::RECORD_BYTES;
use mq_benches::report::{Row, Target};
use mq_benches::task::{Sample, Space, Task};
use rustix::process::Signal;

const ROUND_SECONDS: u32 = 5;
const RATE_RATIO_MIN: f64 = 0.9;
const P99_RATIO_MAX: f64 = 1.2;

pub(crate) fn measure(run: &Run, rig: &mut Rig) -> Result<Vec<Row>> {
    let (dir, seconds) =
        (rig.cluster.dir.path().to_owned(), if run.arguments.quick { 1 } else { ROUND_SECONDS });
    let write_bytes = u64::from(BATCH_RECORDS) * RECORD_BYTES as u64;
    bench::quiesce(&dir)?;
    let writing = Task::Write {
        dir: dir.clone(),
        space: Space::Reserved,
        writers: 1,
        writes: 1_000 * seconds,
        write_bytes,
    };
    let limit: Sample = rig.client.call(&writing)?;
    let per_second = (limit.messages as f64 / limit.seconds / 4.0).ceil() as u32;
    let (mut plain, mut uploading, mut hanging, mut uploaded) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for round in 0..=run.arguments.rounds() {
        for (is_tiered, hangs, samples) in
            [(false, false, &mut plain), (true, false, &mut uploading), (true, true, &mut hanging)]
        {
            if (hangs && rig.minio.is_none()) || (round == 0 && is_tiered) {
                continue;
            }
            rig.mqctl(&format!("topic create load -p 1 -c remote.storage.enable={is_tiered}"))?;
            bench::quiesce(&dir)?;
            let (server, before_bytes) = (rig.cluster.brokers[0].grpc, rig.uploaded_bytes()?);
            let task = Task::OpenLoop {
                server,
                topic: "load".to_owned(),
                per_second,
                requests: per_second * seconds,
                records: BATCH_RECORDS,
            };
            rig.minio.iter().filter(|_| hangs).for_each(|minio| minio.signal(Signal::STOP));
            let sample: Sample = rig.client.call(&task)?;
            rig.minio.iter().for_each(|minio| minio.signal(Signal::CONT));
            if is_tiered && !hangs {
                uploaded.push((rig.uploaded_bytes()? - before_bytes) / MB / sample.seconds);
            }
            samples.extend((round > 0).then_some(sample));
            rig.cluster.purge_topic("load")?;
        }
    }
    let mut rows = vec![
        Row::new("the disk's limit", "MB/s", vec![mb_per_second(&limit)]),
        Row::new("uploaded meanwhile", "MB/s", uploaded),
    ];
    for (name, samples) in
        [("with uploads", uploading), ("while the store hangs", hanging)].iter().filter(|it| !it.1.is_empty())
    {
        let mut compare = |unit, figure: fn(&Sample) -> f64, target| {
            let [with, without] = [samples, &plain].map(|all| Vec::from_iter(all.iter().map(figure)));
            let without = Row::new("not tiered", unit, without).with_ratio_to(&with).with_target(target);
            rows.extend([Row::new(*name, unit, with), without]);
        };
        compare("MB/s", mb_per_second, Target::RatioAtLeast(RATE_RATIO_MIN));
        compare("µs p99", |sample| sample.latency.p99_us, Target::RatioAtMost(P99_RATIO_MAX));
    }
    Ok(rows)
}
