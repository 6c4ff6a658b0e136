//! Measures what compaction costs: the broker's memory, and the throughput of a producer on another topic.

use anyhow::{Result, ensure};
use mq_benches::bench::{self, Run};
use mq_benches::meter;
use mq_benches::mqd::Mqd;
use mq_benches::payload::{self, RECORD_BYTES};
use mq_benches::report::{Entry, Row, Target};
use mq_client::{BatchBuilder, Client, NewRecord, Producer, ProducerOptions, v1};
use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const NAME: &str = "compaction of 90 % overwritten keys";
const BATCH_BYTES: usize = 64 << 10;
const WINDOW_BATCHES: usize = 8;
const RECORDS_PER_KEY: u64 = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Ends a measurement that hangs.
const WAIT_LIMIT: Duration = Duration::from_secs(300);
const MIB: f64 = 1_048_576.0;

/// The target for the producer's throughput during the pass over its usual one.
const KEPT_RATIO_MIN: f64 = 0.8;
const MEMORY_BYTES_MAX: f64 = 128.0 * MIB;

fn main() -> Result<()> {
    bench::main("compaction", |run| {
        if !run.arguments.wants(NAME) {
            return Ok(Vec::new());
        }
        let Some(program) = run.broker()? else { return Ok(Vec::new()) };
        Ok(vec![tokio::runtime::Runtime::new()?.block_on(measure(run, &program))?])
    })
}

async fn measure(run: &Run, program: &Path) -> Result<Entry> {
    let log_bytes =
        1_000_000 * run.arguments.large_log_mb.unwrap_or(if run.arguments.quick { 50 } else { 1_000 });
    let keys_count = log_bytes / RECORD_BYTES as u64 / RECORDS_PER_KEY;
    let dir = run.new_dir()?;
    let mqd = Mqd::start(program, dir.path())?;
    let client = Client::connect([mqd.grpc.to_string()], mq_client::Options::default()).await?;
    let table = create_topic(&client, "table", ("segment.ms", "1")).await?;
    let other = create_topic(&client, "other", ("retention.bytes", "1000000000")).await?;
    let usual_rate = async |producer| {
        bench::quiesce(dir.path())?;
        produce(producer, keys_count, |bytes| Ok(bytes >= log_bytes)).await
    };
    usual_rate(&table).await?;
    let before = usual_rate(&other).await?;

    let set = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
    client
        .alter_configs(v1::AlterConfigsRequest {
            scope: v1::ConfigScope::Topic.into(),
            name: "table".to_owned(),
            set,
            allow_deletions: true,
            ..Default::default()
        })
        .await?;
    meter::reset_peak(mqd.id())?;
    let altered = Instant::now();
    let has_counted = |metric| {
        ensure!(altered.elapsed() < WAIT_LIMIT, "{metric} stays 0; mqd wrote:\n{}", mqd.output());
        Ok(mqd.metric(metric)? > 0.0)
    };
    while !has_counted("mq_compaction_read_bytes_total")? {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let (began, mut polled) = (Instant::now(), Instant::now());
    let during = produce(&other, keys_count, |_| {
        Ok(polled.elapsed() > POLL_INTERVAL && {
            polled = Instant::now();
            has_counted("mq_compaction_passes_total")?
        })
    })
    .await?;
    let (took, peak_bytes) = (began.elapsed(), meter::memory(mqd.id())?.peak as f64);
    let usual = Row::new("before and afterwards", "MB/s", vec![before, usual_rate(&other).await?]);
    let rows = vec![
        Row::new("a producer meanwhile", "MB/s", vec![during]),
        usual.with_ratio_to(&[during; 2]).with_target(Target::RatioAtLeast(KEPT_RATIO_MIN)),
        Row::new(format!("a pass over {} MB", log_bytes / 1_000_000), "s", vec![took.as_secs_f64()]),
        Row::new("freed", "MB", vec![mqd.metric("mq_compaction_freed_bytes_total")? / 1e6]),
        Row::new("peak memory of the broker", "MiB", vec![peak_bytes / MIB])
            .with_target(Target::ValueAtMost(MEMORY_BYTES_MAX / MIB)),
    ];
    Ok(Entry { rows, ..Entry::new(NAME) })
}

async fn create_topic(client: &Client, topic: &str, (key, value): (&str, &str)) -> Result<Producer> {
    let configs = [(key.to_owned(), value.to_owned())].into();
    client
        .create_topic(v1::CreateTopicRequest {
            topic: topic.to_owned(),
            partition_count: 1,
            configs,
            ..Default::default()
        })
        .await?;
    Ok(client.producer(topic, ProducerOptions::default()).await?)
}

/// Produces records with random keys until `is_done`, which is told the bytes so far. Returns the throughput in MB/s.
async fn produce(
    producer: &Producer,
    keys_count: u64,
    mut is_done: impl FnMut(u64) -> Result<bool>,
) -> Result<f64> {
    let value = rand::random::<[u8; RECORD_BYTES]>();
    let (began, mut bytes, mut in_flight) = (Instant::now(), 0, VecDeque::new());
    while !is_done(bytes)? {
        let mut batch = BatchBuilder::with_capacity(2 * BATCH_BYTES);
        for _ in 0..payload::records_in(BATCH_BYTES) {
            let key = rand::random_range(0..keys_count).to_be_bytes();
            batch.push(&NewRecord { key: Some(&key), value: Some(&value), ..NewRecord::default() })?;
            bytes += RECORD_BYTES as u64;
        }
        in_flight.push_back(producer.send_batch(0, batch).await);
        for delivery in in_flight.drain(..in_flight.len().saturating_sub(WINDOW_BATCHES - 1)) {
            delivery.await?;
        }
    }
    for delivery in in_flight {
        delivery.await?;
    }
    Ok(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
}
