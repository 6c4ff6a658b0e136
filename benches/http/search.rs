//! How fast a search scans, and what it adds to the latency of a producer.

use crate::{TOPIC, order};
use anyhow::{Result, ensure};
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::report::{Entry, Row, Target};
use mq_benches::task::Latencies;
use mq_client::{Client, Producer, ProducerRecord, v1};
use std::convert::Infallible;
use std::time::{Duration, Instant};

const RECORD_COUNT: usize = 200_000;
const TEXT: &str = "refunded";
/// A round goes back and forth between producing alone and beside a search, so that both meet the same disk.
const TURN_COUNT: usize = 8;
const TURN_TIME: Duration = Duration::from_millis(500);
/// Each as its name, its filter, whether it goes backward, and its target in MB/s. None finds anything.
const SCANS: [(&str, &str, bool, Option<f64>); 4] = [
    ("text", TEXT, false, Some(200.0)),
    ("text, backward", TEXT, true, Some(200.0)),
    ("a field", "value.total>500", false, Some(50.0)),
    ("a regular expression", "value~(?i)refund(ed|s)", false, None),
];

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    cluster.create_topic(TOPIC, 1)?;
    cluster.create_topic("other", 1)?;
    let (filler, producer, client) = (cluster.producer(TOPIC)?, cluster.producer("other")?, &cluster.client);
    cluster.runtime.block_on(async {
        for number in 0..RECORD_COUNT {
            drop(filler.send(ProducerRecord::value(order(number))).await);
        }
        filler.flush().await?;
        scan(client, TEXT, false, &mut 0.0).await?;
        for (name, filter, is_backward, target) in SCANS {
            let mut rates = Vec::new();
            for _ in 0..run.arguments.rounds() {
                let (begun, mut scanned_mb) = (Instant::now(), 0.0);
                scan(client, filter, is_backward, &mut scanned_mb).await?;
                rates.push(scanned_mb / begun.elapsed().as_secs_f64());
            }
            entry.rows.push(
                target
                    .into_iter()
                    .map(Target::ValueAtLeast)
                    .fold(Row::new(name, "MB/s", rates), Row::with_target),
            );
        }
        let (mut alone_us, mut beside_us, mut rates) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..run.arguments.rounds() {
            let (mut alone, mut beside, mut scanned_mb) = (Latencies::default(), Latencies::default(), 0.0);
            for _ in 0..TURN_COUNT {
                produce(&producer, &mut alone).await?;
                tokio::select! {
                    produced = produce(&producer, &mut beside) => produced?,
                    Err(error) = scan_for_ever(client, &mut scanned_mb) => return Err(error),
                }
            }
            alone_us.push(alone.summary().p99_us);
            beside_us.push(beside.summary().p99_us);
            rates.push(scanned_mb / (TURN_COUNT as f64 * TURN_TIME.as_secs_f64()));
        }
        entry.rows.extend([
            Row::new("text, beside a producer", "MB/s", rates).with_target(Target::ValueAtLeast(200.0)),
            Row::new("that producer's p99", "µs", beside_us.clone()),
            Row::new("its p99 alone", "µs", alone_us)
                .with_ratio_to(&beside_us)
                .with_target(Target::RatioAtMost(1.1)),
        ]);
        Ok(())
    })
}

async fn scan(client: &Client, filter: &str, backward: bool, scanned_mb: &mut f64) -> Result<()> {
    let request = v1::SearchRequest {
        topic: TOPIC.to_owned(),
        filter: filter.to_owned(),
        backward,
        ..Default::default()
    };
    let (mut search, before_mb, mut count) = (client.search(request).await?, *scanned_mb, 0);
    while let Some(response) = search.next().await? {
        (*scanned_mb, count) = (before_mb + response.scanned_bytes as f64 / 1e6, response.scanned_records);
    }
    ensure!(count == RECORD_COUNT as i64, "the search has scanned {count} of {RECORD_COUNT} records");
    Ok(())
}

async fn scan_for_ever(client: &Client, scanned_mb: &mut f64) -> Result<Infallible> {
    loop {
        scan(client, TEXT, false, scanned_mb).await?;
    }
}

/// One record at a time.
async fn produce(producer: &Producer, latencies: &mut Latencies) -> Result<()> {
    let (record, until) = (ProducerRecord::value(order(0)), Instant::now() + TURN_TIME);
    while Instant::now() < until {
        let sent_at = Instant::now();
        producer.send(record.clone()).await.await?;
        latencies.record(sent_at.elapsed());
    }
    Ok(())
}
