//! The load of `go/load.go`, with the defaults of `mq-client`. A record's key is the time at which it was due.

use super::round::{Load, Round, Seen};
use crate::pair::Pair;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use mq_benches::payload::RECORD_BYTES;
use mq_benches::schedule::Schedule;
use mq_client::{Client, Consumer, ConsumerOptions, Delivery, Producer, ProducerOptions, ProducerRecord};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// So many records for each partition open the connections and join the group. They do not count.
const WARM_UP_RECORDS_COUNT: usize = 10;
/// More than the producer's buffer holds, so that this is not the limit.
const UNACKNOWLEDGED_COUNT_MAX: usize = 1 << 16;
const PATIENCE: Duration = Duration::from_secs(120);

pub(super) fn round(pair: &Pair, load: &Load) -> Result<Round> {
    let load = &load.of_round(pair);
    let patiently =
        async { tokio::time::timeout(load.length + PATIENCE, run(&pair.cluster.client, load)).await };
    Round::of(&pair.mq, load, || {
        pair.cluster.runtime.block_on(patiently).context("not all records were read")?
    })
}

async fn run(client: &Client, load: &Load) -> Result<Seen> {
    let origin = Instant::now();
    let consumer = client.consumer(&load.topic, [&load.topic], ConsumerOptions::default()).await?;
    let mut reader = Reader::start(consumer, origin);
    let mut writer = Writer::start(client.producer(&load.topic, ProducerOptions::default()).await?);

    let skipped_count = WARM_UP_RECORDS_COUNT * usize::try_from(writer.producer.partition_count())?;
    for _ in 0..skipped_count {
        writer.send(origin.elapsed()).await?;
    }
    reader.wait_for(skipped_count).await?;

    let begun = origin.elapsed();
    for number in 0.. {
        let due = load
            .per_second
            .map_or_else(|| origin.elapsed(), |per_second| begun + Schedule { per_second }.due(number));
        if due >= begun + load.length {
            break;
        }
        if origin.elapsed() < due {
            tokio::time::sleep_until((origin + due).into()).await;
        }
        writer.send(due).await?;
    }
    let sent_count = writer.finish().await?;
    reader.wait_for(sent_count).await?;
    let seconds = origin.elapsed().saturating_sub(begun).as_secs_f64();

    let mut latencies = reader.finish().await?;
    ensure!(latencies.len() == sent_count, "{sent_count} records were sent, and {} read", latencies.len());
    let measured = &mut latencies[skipped_count..];
    measured.sort_unstable();
    let ms = |percent: usize| measured[measured.len() * percent / 100].as_secs_f64() * 1e3;
    Ok(Seen {
        records_count: sent_count as f64,
        per_second: measured.len() as f64 / seconds,
        p50_ms: ms(50),
        p99_ms: ms(99),
    })
}

struct Writer {
    producer: Producer,
    value: Bytes,
    deliveries: mpsc::Sender<Delivery>,
    /// Counts the acknowledgements, up to the first failure.
    acknowledged: JoinHandle<Result<usize>>,
}

impl Writer {
    fn start(producer: Producer) -> Writer {
        let (deliveries, mut awaited) = mpsc::channel::<Delivery>(UNACKNOWLEDGED_COUNT_MAX);
        let acknowledged = tokio::spawn(async move {
            let mut count = 0;
            while let Some(delivery) = awaited.recv().await {
                delivery.await?;
                count += 1;
            }
            Ok(count)
        });
        let value = rand::random_iter::<u8>().take(RECORD_BYTES).collect();
        Writer { producer, value, deliveries, acknowledged }
    }

    async fn send(&mut self, due: Duration) -> Result<()> {
        let key = u64::try_from(due.as_nanos())?.to_be_bytes().to_vec();
        let delivery = self.producer.send(ProducerRecord::value(self.value.clone()).with_key(key)).await;
        if self.deliveries.send(delivery).await.is_err() {
            (&mut self.acknowledged).await??;
        }
        Ok(())
    }

    /// Returns how many records were sent.
    async fn finish(self) -> Result<usize> {
        drop(self.deliveries);
        self.producer.close().await?;
        self.acknowledged.await?
    }
}

struct Reader {
    /// The reader ends when this is dropped.
    read_count: watch::Receiver<usize>,
    latencies: JoinHandle<Result<Vec<Duration>>>,
}

impl Reader {
    fn start(consumer: Consumer, origin: Instant) -> Reader {
        let (counter, read_count) = watch::channel(0);
        Reader { read_count, latencies: tokio::spawn(consume(consumer, origin, counter)) }
    }

    async fn wait_for(&mut self, count: usize) -> Result<()> {
        if self.read_count.wait_for(|read_count| *read_count >= count).await.is_err() {
            (&mut self.latencies).await??;
        }
        Ok(())
    }

    async fn finish(self) -> Result<Vec<Duration>> {
        drop(self.read_count);
        self.latencies.await?
    }
}

async fn consume(
    mut consumer: Consumer,
    origin: Instant,
    counter: watch::Sender<usize>,
) -> Result<Vec<Duration>> {
    let mut latencies = Vec::new();
    loop {
        let fetched = tokio::select! {
            fetched = consumer.next() => fetched?,
            () = counter.closed() => break,
        };
        let now = origin.elapsed();
        for record in fetched.records {
            let key = record.key.context("a record has no key")?;
            let due = Duration::from_nanos(u64::from_be_bytes(key[..].try_into()?));
            latencies.push(now.saturating_sub(due));
        }
        counter.send_replace(latencies.len());
    }
    consumer.commit().await?;
    consumer.close().await?;
    Ok(latencies)
}
