//! A cluster with very many sleeping partitions: what they cost, and what they do to a first record, a failover and a
//! restart.

use crate::failover::{at_most, gaps};
use crate::topics;
use anyhow::{Context, Result, ensure};
use mq_benches::bench::Run;
use mq_benches::cluster::{Cluster, retry, wait};
use mq_benches::report::{Entry, Row, Target};
use mq_client::ProducerRecord;
use rustix::process::Signal;
use std::time::{Duration, Instant};

const TOPICS: u32 = 100;
/// The controller, and the partition that is written to.
const AWAKE_REPLICAS_MAX: f64 = 2.0;
/// Asking for the metrics of many partitions takes the broker's time.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    topics::idle(run, cluster, entry, if run.arguments.quick { 2 } else { TOPICS })?;
    entry.rows.extend(first_records(cluster)?);
    let all = cluster.brokers[0].metric_sum("mq_sleeping_replicas")?;
    run.progress.set_message("killing a broker");
    let (mut asleep_s, mut ready_s) = (Vec::new(), Vec::new());
    let [gap, _, errors] = gaps(cluster, Signal::KILL, 1, |cluster, killed| {
        let began = Instant::now();
        // A replica that still waits to be woken sleeps too, but others are awake meanwhile.
        retry(|| {
            wait(LOOK_INTERVAL);
            for (_, broker) in cluster.brokers.iter().enumerate().filter(|(at, _)| *at != killed) {
                let awake = all - broker.metric_sum("mq_sleeping_replicas")?;
                ensure!(awake <= AWAKE_REPLICAS_MAX, "{awake} replicas are awake");
            }
            Ok(())
        })?;
        asleep_s.push(began.elapsed().as_secs_f64());
        let (broker, began) = (&mut cluster.brokers[killed], Instant::now());
        broker.start_again()?;
        retry(|| broker.is_ready().then_some(()).context("the broker is not ready"))?;
        ready_s.push(began.elapsed().as_secs_f64());
        Ok(())
    })?;
    entry.rows.extend([
        at_most(gap, 1_000.0),
        at_most(errors, 0.0),
        Row::new("from kill -9 until all sleep again", "s", asleep_s),
        at_most(Row::new("from the restart until ready", "s", ready_s), 20.0),
        Row::new("resident after that", "MiB", vec![cluster.memory_mib(|memory| memory.resident)?]),
    ]);
    Ok(())
}

/// Times two records in a row to each of some partitions. The first one wakes the partition.
fn first_records(cluster: &Cluster) -> Result<[Row; 2]> {
    let producer = cluster.producer("idle-0")?;
    let (mut first_us, mut second_us) = (Vec::new(), Vec::new());
    for partition in (0..producer.partition_count()).take(200).map(Some) {
        for times_us in [&mut first_us, &mut second_us] {
            let (record, began) =
                (ProducerRecord { partition, ..ProducerRecord::value("next") }, Instant::now());
            cluster.runtime.block_on(async { producer.send(record).await.await })?;
            times_us.push(began.elapsed().as_secs_f64() * 1e6);
        }
    }
    wait(LOOK_INTERVAL); // they fall asleep again
    let second = Row::new("the record after it", "µs", second_us).with_ratio_to(&first_us);
    Ok([
        Row::new("a record to a sleeping partition", "µs", first_us),
        second.with_target(Target::RatioAtMost(2.0)),
    ])
}
