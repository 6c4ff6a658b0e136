//! A broker returns after much was written without it: what that costs a producer, and how much memory it takes.

use anyhow::{Result, ensure};
use mq_benches::bench::{self, Run};
use mq_benches::cluster::{Cluster, WAIT_LIMIT, retry};
use mq_benches::meter;
use mq_benches::payload::{self, RECORD_BYTES};
use mq_benches::report::{Entry, Row, Target};
use mq_client::{BatchBuilder, NewRecord, Producer};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

const TOPIC: &str = "missed";
const PARTITIONS: u32 = 4;
const BATCH_BYTES: usize = 256 << 10;
/// The batches in flight while the broker is away.
const FILL_BATCHES: usize = 32;
/// The target for the producer's throughput during the catch-up over its usual one.
const KEPT_RATIO_MIN: f64 = 0.8;
const READY_POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let missed_mb = run.arguments.large_log_mb.unwrap_or(if run.arguments.quick { 50 } else { 5_000 }) as f64;
    cluster.create_topic(TOPIC, PARTITIONS)?;
    let producer = cluster.producer(TOPIC)?;
    let usual_rate = |cluster: &Cluster| {
        cluster.leaders(TOPIC)?;
        bench::quiesce(cluster.dir.path())?;
        produce(cluster, &producer, 1, |mb| mb >= missed_mb / 10.0)
    };
    let before = usual_rate(cluster)?;
    cluster.brokers[0].kill()?;
    // The first batches may go to the killed broker.
    retry(|| produce(cluster, &producer, 1, |mb| mb >= 2.0))?;
    produce(cluster, &producer, FILL_BATCHES, |mb| mb >= missed_mb)?;
    bench::quiesce(cluster.dir.path())?;

    cluster.brokers[0].start_again()?;
    cluster.process_ids().into_iter().try_for_each(meter::reset_peak)?;
    let (began, mut polled) = (Instant::now(), Instant::now());
    let during = produce(cluster, &producer, 1, |_| {
        polled.elapsed() > READY_POLL_INTERVAL && {
            polled = Instant::now();
            cluster.brokers[0].is_ready() || began.elapsed() > WAIT_LIMIT
        }
    })?;
    let (took, peak_mib) = (began.elapsed(), cluster.memory_mib(|memory| memory.peak)?);
    ensure!(
        took < WAIT_LIMIT,
        "the broker has not caught up in {took:.0?}, beside a producer of {during:.0} MB/s"
    );
    let usual = Row::new("before and afterwards", "MB/s", vec![before, usual_rate(cluster)?]);
    entry.rows = vec![
        Row::new("a producer meanwhile", "MB/s", vec![during]),
        usual.with_ratio_to(&[during; 2]).with_target(Target::RatioAtLeast(KEPT_RATIO_MIN)),
        Row::new(format!("to catch up on {missed_mb} MB"), "s", vec![took.as_secs_f64()]),
        Row::new("peak memory of a broker", "MiB", vec![peak_mib]),
    ];
    Ok(())
}

/// Produces to all partitions in turn until `is_done`, which is told the MB so far. Returns the throughput in MB/s.
pub(crate) fn produce(
    cluster: &Cluster,
    producer: &Producer,
    window_batches: usize,
    mut is_done: impl FnMut(f64) -> bool,
) -> Result<f64> {
    let (value, records) = (rand::random::<[u8; RECORD_BYTES]>(), payload::records_in(BATCH_BYTES));
    let (began, mut mb, mut in_flight) = (Instant::now(), 0.0, VecDeque::new());
    cluster.runtime.block_on(async {
        for partition in (0..producer.partition_count()).cycle() {
            let mut batch = BatchBuilder::with_capacity(BATCH_BYTES);
            for _ in 0..records {
                batch.push(&NewRecord { value: Some(&value), ..NewRecord::default() })?;
            }
            in_flight.push_back(producer.send_batch(partition, batch).await);
            mb += f64::from(records) * RECORD_BYTES as f64 / 1e6;
            let is_last = is_done(mb);
            let left = if is_last { 0 } else { window_batches - 1 };
            for delivery in in_flight.drain(..in_flight.len().saturating_sub(left)) {
                delivery.await?;
            }
            if is_last {
                break;
            }
        }
        Ok(mb / began.elapsed().as_secs_f64())
    })
}
