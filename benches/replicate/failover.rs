//! How long a producer of the client library gets no acknowledgement when the leader of its partition fails.

use anyhow::{Context, Result};
use mq_benches::bench::{self, Run};
use mq_benches::cluster::{Cluster, retry, wait};
use mq_benches::payload::RECORD_BYTES;
use mq_benches::report::{Entry, Row, Target};
use mq_client::{Producer, ProducerRecord};
use rustix::process::Signal;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

const TOPIC: &str = "failover";
const RECORD_INTERVAL: Duration = Duration::from_millis(2);
/// A fault comes this long after the recovery from the last one, or up to twice as long. So it does not always come at
/// the same point between two heartbeats.
const CALM: Duration = Duration::from_millis(300);

/// What the producer has seen.
struct Seen {
    last_ack: Instant,
    /// When the newest acknowledged record was sent.
    acknowledged_sent_at: Instant,
    longest_gap: Duration,
    errors: u32,
}

pub(crate) fn kill(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let [p50, p99, errors] = measure(run, cluster, Signal::KILL, 6)?;
    entry.rows = vec![at_most(p50, 400.0), at_most(p99, 1_000.0), at_most(errors, 0.0)];
    Ok(())
}

pub(crate) fn terminate(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let [p50, p99, errors] = measure(run, cluster, Signal::TERM, 6)?;
    entry.rows = vec![p50, at_most(p99, 100.0), at_most(errors, 0.0)];
    Ok(())
}

pub(crate) fn pause(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let [p50, p99, errors] = measure(run, cluster, Signal::STOP, 3)?;
    entry.rows = vec![p50, at_most(p99, 3_000.0), at_most(errors, 0.0)];
    Ok(())
}

pub(crate) fn at_most(row: Row, bound: f64) -> Row {
    row.with_target(Target::ValueAtMost(bound))
}

fn measure(run: &Run, cluster: &mut Cluster, signal: Signal, faults_per_round: u32) -> Result<[Row; 3]> {
    let faults = run.arguments.rounds() * if run.arguments.quick { 1 } else { faults_per_round };
    gaps(cluster, signal, faults, |cluster, failed| {
        let failed = &mut cluster.brokers[failed];
        if signal == Signal::STOP { failed.signal(Signal::CONT) } else { failed.start_again() }
    })
}

/// Sends the leader this signal so many times. `recover` brings its broker back.
pub(crate) fn gaps(
    cluster: &mut Cluster,
    signal: Signal,
    faults: u32,
    mut recover: impl FnMut(&mut Cluster, usize) -> Result<()>,
) -> Result<[Row; 3]> {
    cluster.create_topic(TOPIC, 1)?;
    bench::quiesce(cluster.dir.path())?; // freeing the files of an earlier measurement stalls all syncs
    let now = Instant::now();
    let seen = Seen { last_ack: now, acknowledged_sent_at: now, longest_gap: Duration::ZERO, errors: 0 };
    let seen = Arc::new(Mutex::new(seen));
    cluster.runtime.spawn(produce(cluster.producer(TOPIC)?, seen.clone()));
    let mut gaps_ms = Vec::new();
    for _ in 0..faults {
        cluster.leaders(TOPIC)?;
        wait(CALM.mul_f64(1.0 + rand::random::<f64>()));
        wait_for_ack(&seen)?;
        let leader = cluster.leaders(TOPIC)?[0];
        lock(&seen).longest_gap = Duration::ZERO;
        cluster.brokers[leader].signal(signal)?;
        // Twice, because a broker may answer one more request before SIGSTOP reaches all its threads.
        wait_for_ack(&seen)?;
        wait_for_ack(&seen)?;
        gaps_ms.push(lock(&seen).longest_gap.as_secs_f64() * 1e3);
        recover(cluster, leader)?;
    }
    gaps_ms.sort_by(f64::total_cmp);
    let (p99, errors) = (gaps_ms[(gaps_ms.len() * 99).div_ceil(100) - 1], lock(&seen).errors);
    Ok([
        Row::new(format!("gap, {faults} times"), "ms p50", gaps_ms),
        Row::new("gap", "ms p99", vec![p99]),
        Row::new("failed or of unknown outcome", "records", vec![errors.into()]),
    ])
}

/// Waits until a record that is sent from now on is acknowledged.
fn wait_for_ack(seen: &Mutex<Seen>) -> Result<()> {
    let now = Instant::now();
    retry(|| (lock(seen).acknowledged_sent_at > now).then_some(()).context("no record is acknowledged"))
}

async fn produce(producer: Producer, seen: Arc<Mutex<Seen>>) {
    let mut interval = tokio::time::interval(RECORD_INTERVAL);
    loop {
        interval.tick().await;
        let (sent_at, seen) = (Instant::now(), seen.clone());
        let delivery = producer.send(ProducerRecord::value(vec![0; RECORD_BYTES])).await;
        tokio::spawn(async move {
            let is_acknowledged = delivery.await.is_ok();
            let mut seen = lock(&seen);
            if is_acknowledged {
                seen.longest_gap = seen.longest_gap.max(seen.last_ack.elapsed());
                seen.last_ack = Instant::now();
                seen.acknowledged_sent_at = seen.acknowledged_sent_at.max(sent_at);
            } else {
                seen.errors += 1;
            }
        });
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    seen.lock().expect("nobody panics with the lock")
}
