//! Throughput and latency with TLS, logins and enforced rules, beside an open cluster without TLS.

use crate::TOPIC;
use crate::secured::{USER, connect, secure};
use anyhow::{Result, ensure};
use mq_benches::bench::{Run, quiesce};
use mq_benches::cluster::Cluster;
use mq_benches::payload::{RECORD_BYTES, records_in};
use mq_benches::report::{Entry, Row};
use mq_benches::spread::Spread;
use mq_client::{
    BatchBuilder, Client, NewRecord, Producer, ProducerOptions, ProducerRecord, ReaderOptions, v1,
};
use std::time::{Duration, Instant};

const BATCH_BYTES: usize = 256 << 10;
const BATCHES_PER_ROUND: usize = 800;
const SINGLE_RECORDS_PER_ROUND: usize = 1_000;
const FIGURES: [(&str, &str); 3] = [("produce", "MB/s"), ("fetch", "MB/s"), ("one record", "µs p50")];

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let open = Cluster::start(run, &cluster.program, cluster.brokers.len())?;
    open.create_topic(TOPIC, 1)?;
    secure(cluster)?;
    let user = connect(cluster, USER)?;
    let batches = if run.arguments.quick { 32 } else { BATCHES_PER_ROUND };
    let (mut secured, mut plain) = (Vec::new(), Vec::new());
    for _ in 0..=run.arguments.rounds() {
        quiesce(cluster.dir.path())?;
        secured.push(cluster.runtime.block_on(round(&user, batches))?);
        quiesce(cluster.dir.path())?;
        plain.push(open.runtime.block_on(round(&open.client, batches))?);
    }
    for (index, (what, unit)) in FIGURES.into_iter().enumerate() {
        let column = |rounds: &[[f64; 3]]| Vec::from_iter(rounds[1..].iter().map(|round| round[index]));
        entry.rows.push(Row::new(format!("{what}, secured"), unit, column(&secured)));
        entry
            .rows
            .push(Row::new(format!("{what}, open"), unit, column(&plain)).with_ratio_to(&column(&secured)));
    }
    Ok(())
}

/// One sample of each of the [`FIGURES`].
async fn round(client: &Client, batches: usize) -> Result<[f64; 3]> {
    let (producer, records) = (producer(client).await?, records_in(BATCH_BYTES));
    let (value, mut deliveries) = (rand::random::<[u8; RECORD_BYTES]>(), Vec::new());
    let count = batches as i64 * i64::from(records);
    let rate = |began: Instant| count as f64 * RECORD_BYTES as f64 / 1e6 / began.elapsed().as_secs_f64();
    let start = producer.send(ProducerRecord::value("first")).await.await?.offset + 1;

    let began = Instant::now();
    for _ in 0..batches {
        let mut batch = BatchBuilder::new();
        (0..records)
            .try_for_each(|_| batch.push(&NewRecord { value: Some(&value), ..NewRecord::default() }))?;
        deliveries.push(producer.send_batch(0, batch).await);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    let produced = rate(began);

    let began = Instant::now();
    fetch(client, start, start + count).await?;
    let fetched = rate(began);

    let mut latencies = Vec::new();
    for _ in 0..SINGLE_RECORDS_PER_ROUND {
        latencies.push(latency_us(&producer).await?);
    }
    Ok([produced, fetched, Spread::of(latencies).map_or(f64::NAN, |spread| spread.median)])
}

async fn fetch(client: &Client, start: i64, end: i64) -> Result<()> {
    let partition = v1::PartitionOffsetSpec {
        topic_partition: Some(v1::TopicPartition { topic: TOPIC.to_owned(), ..Default::default() }),
        spec: Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(start)) }),
    };
    let options = ReaderOptions { format: v1::BatchFormat::KafkaV2, ..ReaderOptions::default() };
    let mut reader = client.reader(vec![partition], options).await?;
    loop {
        let fetched = reader.next().await?;
        ensure!(fetched.error.is_none(), "the partition answered {:?}", fetched.error);
        if fetched.next_offset == end {
            return Ok(());
        }
    }
}

/// A producer that sends each record at once.
pub(crate) async fn producer(client: &Client) -> Result<Producer> {
    Ok(client
        .producer(TOPIC, ProducerOptions { linger: Duration::ZERO, ..ProducerOptions::default() })
        .await?)
}

pub(crate) async fn latency_us(producer: &Producer) -> Result<f64> {
    let began = Instant::now();
    producer.send(ProducerRecord::value(vec![7; RECORD_BYTES])).await.await?;
    Ok(began.elapsed().as_secs_f64() * 1e6)
}
