//! Times one feature of the Rust library: `features -for 2s FEATURE`. `main.go` describes the loads.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant, UNIX_EPOCH},
};

use anyhow::{Result, bail};
use bytes::Bytes;
use mq_client::{
    Client, ConsumerOptions, HandlerError, Job, KeyedOptions, Producer, ProducerOptions, ProducerRecord,
    ReceivedRecord, WorkOptions, retry_after, v1,
};
use tokio::{sync::Notify, task::JoinSet};

const WARM_UP_COUNT: usize = 20;
const WARM_UP_TIME_MAX: Duration = Duration::from_secs(20);
/// The longest delay of a record in the load `delay`. It does not count as time of the run.
const DELAY_MAX: Duration = Duration::from_secs(1);
const FAN_OUT_COUNT: u64 = 20;

/// The topics and the counters of one run.
struct Load {
    feature: String,
    client: Client,
    producer: Producer,
    topic: String,
    other_topic: String,
    value: Bytes,
    sent_count: AtomicU64,
    done_count: AtomicU64,
    /// Is notified when the job of a `round-trip` has arrived.
    replies: Notify,
}

async fn create_topic(client: &Client, topic: &str, partition_count: i32) -> Result<()> {
    let request = v1::CreateTopicRequest { topic: topic.to_owned(), partition_count, ..Default::default() };
    client.create_topic(request).await?;
    Ok(())
}

/// Each caller waits for its record, so a linger could only add latency.
async fn producer(client: &Client, topic: &str) -> Result<Producer> {
    Ok(client.producer(topic, ProducerOptions { linger: Duration::ZERO, ..Default::default() }).await?)
}

/// Runs a receiver in the background. A run that has lost one must give no figure.
fn start<Failure: std::fmt::Debug>(receiver: impl Future<Output = Result<(), Failure>> + Send + 'static) {
    tokio::spawn(async move {
        eprintln!("a receiver has ended: {:?}", receiver.await);
        std::process::exit(1);
    });
}

fn start_worker<Handled: Future<Output = Result<(), HandlerError>> + Send + 'static>(
    client: Client,
    topic: &'static str,
    group: String,
    handler: impl Fn(Job) -> Handled + Send + Sync + 'static,
) {
    let options = WorkOptions { concurrency: 64, ..Default::default() };
    start(async move { client.work(&group, [topic], options, pending::<()>(), handler).await });
}

impl Load {
    async fn create(feature: &str) -> Result<Load> {
        let client = Client::from_env().await?;
        let topic = format!("t{}", UNIX_EPOCH.elapsed()?.as_nanos());
        create_topic(&client, &topic, if feature == "partitions-48" { 48 } else { 1 }).await?;
        let other_topic = format!("{topic}b");
        if ["atomic-2-topics", "pipeline", "round-trip", "exactly-once"].contains(&feature) {
            create_topic(&client, &other_topic, 1).await?;
        }

        let value_bytes = if feature == "64-kib" { 64 << 10 } else { 200 };
        Ok(Load {
            feature: feature.to_owned(),
            producer: producer(&client, &topic).await?,
            client,
            topic,
            other_topic,
            value: (0..value_bytes).map(|_| rand::random::<u8>()).collect(),
            sent_count: AtomicU64::new(0),
            done_count: AtomicU64::new(0),
            replies: Notify::new(),
        })
    }

    async fn start_receivers(&'static self) -> Result<()> {
        match self.feature.as_str() {
            "plain" | "partitions-48" | "delay" | "retry" | "idempotency-key" | "atomic-2-topics"
            | "64-kib" | "one-caller" | "one-caller-once" => self.work(&self.topic, "w", 8, &[]).await?,
            "key-order" | "key-order-64-keys" => {
                self.work(&self.topic, "w", 8, &[("key.order", "true")]).await?;
            }
            "priority" => self.work(&self.topic, "w", 8, &[("priority.max", "9")]).await?,
            "fan-out-20" => {
                for number in 0..FAN_OUT_COUNT {
                    self.work(&self.topic, &format!("w{number}"), 1, &[]).await?;
                }
            }
            "pipeline" | "round-trip" => {
                self.forward().await?;
                self.work(&self.other_topic, "w", if self.feature == "pipeline" { 4 } else { 1 }, &[])
                    .await?;
            }
            "group" => {
                let client = Client::from_env().await?;
                let consumer =
                    client.consumer(&self.topic, [&self.topic], ConsumerOptions::default()).await?;
                start(consumer.run(pending::<()>(), move |_| {
                    self.done_count.fetch_add(1, Relaxed);
                    std::future::ready(Ok(()))
                }));
            }
            "exactly-once" => {
                let processor = Client::from_env().await?.processor(&self.topic, [&self.topic]);
                start(processor.run(pending::<()>(), move |records: Vec<ReceivedRecord>| {
                    self.done_count.fetch_add(records.len() as u64, Relaxed);
                    let copies = records.into_iter().map(|it| (self.other_topic.clone(), it.record.into()));
                    std::future::ready(Ok(copies.collect()))
                }));
            }
            feature => bail!("there is no feature {feature:?}"),
        }
        Ok(())
    }

    async fn create_queue(&self, topic: &str, group: &str, configs: &[(&str, &str)]) -> Result<()> {
        let set = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        let request =
            v1::ConfigureQueueRequest { topic: topic.into(), group: group.into(), set, ..Default::default() };
        self.client.configure_queue(request).await?;
        Ok(())
    }

    /// Creates a queue and starts workers that count its jobs, each with its own client.
    async fn work(
        &'static self,
        topic: &'static str,
        group: &str,
        workers_count: usize,
        configs: &[(&str, &str)],
    ) -> Result<()> {
        self.create_queue(topic, group, configs).await?;
        for _ in 0..workers_count {
            let handler = move |job: Job| std::future::ready(self.count(&job));
            start_worker(Client::from_env().await?, topic, group.to_owned(), handler);
        }
        Ok(())
    }

    fn count(&self, job: &Job) -> Result<(), HandlerError> {
        if self.feature == "retry" && job.attempt == 1 && job.record.offset % 10 == 0 {
            return Err(retry_after(Duration::from_millis(10), "busy"));
        }
        self.done_count.fetch_add(1, Relaxed);
        if self.feature == "round-trip" {
            self.replies.notify_one();
        }
        Ok(())
    }

    /// Starts workers that send each job to the other topic.
    async fn forward(&'static self) -> Result<()> {
        self.create_queue(&self.topic, "w", &[]).await?;
        for _ in 0..4 {
            let client = Client::from_env().await?;
            let producer = Arc::new(producer(&client, &self.other_topic).await?);
            start_worker(client, &self.topic, "w".to_owned(), move |job: Job| {
                let producer = Arc::clone(&producer);
                async move {
                    producer.send(job.record.clone().into()).await.await?;
                    Ok(())
                }
            });
        }
        Ok(())
    }

    /// Sends the next record, and waits.
    async fn send(&self) -> Result<()> {
        let number = self.sent_count.fetch_add(1, Relaxed);
        let record = ProducerRecord::value(self.value.clone());
        let record = match self.feature.as_str() {
            "idempotency-key" | "one-caller-once" => {
                let options = KeyedOptions::default().with_idempotency_key(format!("{}{number}", self.topic));
                self.client.produce_once(&self.topic, [record], options).await?;
                return Ok(());
            }
            "atomic-2-topics" => {
                let writes = [(self.topic.clone(), record.clone()), (self.other_topic.clone(), record)];
                self.client.produce_atomic(writes, KeyedOptions::default()).await?;
                return Ok(());
            }
            "partitions-48" | "key-order" => record.with_key((number % 100_000).to_string()),
            "key-order-64-keys" => record.with_key((number % 64).to_string()),
            "priority" => record.with_priority((number % 10) as u8),
            "delay" => record.with_delay(DELAY_MAX.mul_f64(rand::random())),
            _ => record,
        };

        self.producer.send(record).await.await?;
        if self.feature == "round-trip" {
            self.replies.notified().await;
        }
        Ok(())
    }

    fn left_count(&self) -> u64 {
        let copies_count = if self.feature == "fan-out-20" { FAN_OUT_COUNT } else { 1 };
        (copies_count * self.sent_count.load(Relaxed)).saturating_sub(self.done_count.load(Relaxed))
    }

    async fn drain(&self, limit: Duration) {
        let began = Instant::now();
        while self.left_count() > 0 && began.elapsed() < limit {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let ["-for", length, feature] = Vec::from_iter(arguments.iter().map(String::as_str))[..] else {
        bail!("usage: features -for 2s FEATURE");
    };
    let length = humantime::parse_duration(length)?;
    let slack = if feature == "delay" { DELAY_MAX } else { Duration::ZERO };
    let callers_count = match feature {
        "64-kib" => 64,
        "one-caller" | "one-caller-once" | "round-trip" => 1,
        _ => 256,
    };

    let load: &'static Load = Box::leak(Box::new(Load::create(feature).await?));
    load.start_receivers().await?;
    for _ in 0..WARM_UP_COUNT {
        load.send().await?;
    }
    load.drain(WARM_UP_TIME_MAX).await;
    println!("started");

    let began = Instant::now();
    let done_before = load.done_count.load(Relaxed);
    let call = move || async move {
        while began.elapsed() < length {
            load.send().await?;
        }
        anyhow::Ok(())
    };
    let callers = JoinSet::from_iter((0..callers_count).map(|_| call()));
    callers.join_all().await.into_iter().collect::<Result<()>>()?;
    load.drain(length + slack).await;

    let jobs = load.done_count.load(Relaxed) - done_before;
    let rate = jobs as f64 / began.elapsed().saturating_sub(slack).as_secs_f64();
    println!(r#"{{"jobs": {jobs}, "rate": {rate:.0}, "left": {}}}"#, load.left_count());
    // The receivers would report the end of the runtime as their failure.
    std::process::exit(0)
}
