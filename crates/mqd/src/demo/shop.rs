//! The made-up traffic of `mqd demo --serve`. Its clients start again after any error, since people will delete and
//! change things in the console.

use mq_broker::image::Exchange;
use mq_client::v1::{self, AckAction};
use mq_client::{Client, ConsumerOptions, Options, ProducerRecord, QueueOptions};
use mq_exchanges::{Destination, Message, QueueDeclaration, Table, VirtualHost};
use rand::seq::IndexedRandom;
use rand::{random_range, random_ratio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const TICK: Duration = Duration::from_millis(200);
const RESTART_PAUSE: Duration = Duration::from_secs(2);
/// The temporary directory may be in memory, so each partition keeps little.
const TOPIC_CONFIGS: [(&str, &str); 2] = [("retention.bytes", "4194304"), ("segment.bytes", "1048576")];
const COUNTRIES: [&str; 6] = ["DE", "FR", "NL", "US", "CA", "JP"];
const PRODUCTS: [&str; 6] = ["green-tea", "teapot", "espresso", "grinder", "mug", "filter-papers"];
/// Each as exchange, routing key and queue.
const BINDINGS: [(&str, &str, &str); 4] = [
    ("shop", "order.eu.*", "warehouse-eu"),
    ("shop", "order.us.*", "warehouse-us"),
    ("shop", "order.*.express", "couriers"),
    ("failed", "", "parking-lot"),
];

/// A topic with its partitions, its mean records for each tick, and what makes the record with a number.
type Source = (&'static str, i32, f64, fn(u64) -> ProducerRecord);

const SOURCES: [Source; 4] = [
    ("orders", 3, 5.0, order),
    ("payments", 2, 4.0, payment),
    ("page-views", 4, 40.0, page_view),
    ("emails", 1, 1.0, email),
];

pub(super) struct Shop {
    client: Client,
    host: VirtualHost,
}

impl Shop {
    /// Creates the topics, exchanges and queues.
    pub(super) async fn open(endpoints: &[String], host: VirtualHost) -> anyhow::Result<Shop> {
        let client = Client::connect(endpoints, Options::default()).await?;
        for (topic, partition_count, ..) in SOURCES {
            let configs = TOPIC_CONFIGS.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            client
                .create_topic(v1::CreateTopicRequest {
                    topic: topic.to_owned(),
                    partition_count,
                    configs,
                    ..Default::default()
                })
                .await?;
        }
        for (name, kind) in [("shop", "topic"), ("failed", "fanout")] {
            host.declare_exchange(
                name,
                Some(Exchange { kind: kind.to_owned(), is_durable: true, ..Default::default() }),
            )
            .await?;
        }
        for (exchange, key, queue) in BINDINGS {
            let arguments = (exchange == "shop")
                .then(|| ("x-dead-letter-exchange", "failed".into()))
                .into_iter()
                .collect();
            host.declare_queue(
                queue,
                Some(QueueDeclaration { is_durable: true, arguments, ..Default::default() }),
            )
            .await?;
            host.set_binding(exchange, Destination::Queue(queue), key, &Table::default(), true).await?;
        }
        Ok(Shop { client, host })
    }

    /// Never returns.
    pub(super) async fn run(&self) {
        let sources =
            futures::future::join_all(SOURCES.map(|source| again_and_again(move || self.produce(source))));
        tokio::join!(
            sources,
            again_and_again(|| self.consume("billing", &["orders"])),
            again_and_again(|| self.consume("billing", &["orders"])),
            again_and_again(|| self.consume("fraud-check", &["orders", "payments"])),
            again_and_again(|| self.fall_behind("analytics", "page-views")),
            again_and_again(|| self.work("mailers", &["emails"])),
            again_and_again(|| self.work("amqp", &["warehouse-eu", "warehouse-us", "couriers"])),
            again_and_again(|| self.publish()),
        );
    }

    async fn produce(&self, (topic, _, mean_count, make): Source) -> anyhow::Result<()> {
        let (producer, begun, mut number) =
            (self.client.producer(topic, Default::default()).await?, Instant::now(), 0);
        loop {
            let wave = 1.0 + 0.4 * (begun.elapsed().as_secs_f64() / 20.0).sin() + random_range(-0.3..0.3);
            let mut deliveries = Vec::new();
            for _ in 0..(mean_count * wave).round() as u64 {
                number += 1;
                deliveries.push(producer.send(make(number)).await);
            }
            futures::future::try_join_all(deliveries.into_iter().map(IntoFuture::into_future)).await?;
            sleep(TICK).await;
        }
    }

    async fn consume(&self, group: &str, topics: &[&str]) -> anyhow::Result<()> {
        let mut consumer =
            self.client.consumer(group, topics.iter().copied(), ConsumerOptions::default()).await?;
        loop {
            consumer.next().await?;
        }
    }

    /// Commits a small part of the backlog now and then, without being a member, so the group can be sought.
    async fn fall_behind(&self, group: &str, topic: &str) -> anyhow::Result<()> {
        let commit = |offsets| {
            self.client.commit_offsets(v1::CommitOffsetsRequest {
                group: group.to_owned(),
                offsets,
                ..Default::default()
            })
        };
        let at = |topic_partition, next_offset| v1::CommittedOffset {
            topic_partition,
            next_offset,
            ..Default::default()
        };
        let offsets = match self.client.describe_group(group).await {
            Ok(described) => Vec::from_iter(described.partitions.into_iter().map(|lag| {
                let from = lag.committed_offset.max(lag.log_start_offset);
                at(lag.topic_partition, from + (lag.high_watermark - from) / 100)
            })),
            Err(_) => vec![at(Some(v1::TopicPartition { topic: topic.to_owned(), ..Default::default() }), 0)],
        };
        Ok(commit(offsets).await?)
    }

    async fn work(&self, group: &str, topics: &[&str]) -> anyhow::Result<()> {
        let mut worker =
            self.client.queue_consumer(group, topics.iter().copied(), QueueOptions::default()).await?;
        loop {
            for v1::Delivery { record, lock_token, redelivered, .. } in worker.next().await?.deliveries {
                // Ever more seldom, so that a demo that runs for days has few dead letters. A redrive succeeds.
                let offset = record.map_or(0, |record| record.offset);
                let fails = !redelivered && offset % 2 == 0 && offset.isqrt().pow(2) == offset;
                let (action, reason) = match fails {
                    true => (
                        AckAction::Reject,
                        pick(&["550 mailbox unavailable", "552 mailbox full", "template not found"]),
                    ),
                    false => (AckAction::Accept, ""),
                };
                let (action, reason) = (action.into(), reason.to_owned());
                worker.acknowledge(v1::Ack {
                    lock_tokens: vec![lock_token],
                    action,
                    reason,
                    ..v1::Ack::default()
                });
            }
        }
    }

    async fn publish(&self) -> anyhow::Result<()> {
        let key = format!("order.{}.{}", pick(&["eu", "eu", "us"]), pick(&["standard", "express"]));
        let body = format!(r#"{{"ship":"{}"}}"#, pick(&PRODUCTS)).into();
        let message =
            Message { exchange: "shop".into(), routing_key: key.as_str().into(), body, ..Default::default() };
        self.host.publish(&message, Instant::now()).await?.outcome().await?;
        Ok(())
    }
}

async fn again_and_again<F: Future<Output = anyhow::Result<()>>>(work: impl Fn() -> F) {
    loop {
        if let Err(error) = work().await {
            tracing::debug!("a client of the demo starts again: {error:#}");
        }
        sleep(RESTART_PAUSE).await;
    }
}

fn pick(words: &[&'static str]) -> &'static str {
    words.choose(&mut rand::rng()).expect("there are words")
}

fn record(kind: &'static str, value: String) -> ProducerRecord {
    let headers = vec![v1::Header { key: "type".to_owned(), value: Some(kind.into()) }];
    ProducerRecord {
        key: Some(format!("customer-{}", random_range(100..900)).into()),
        headers,
        ..ProducerRecord::value(value)
    }
}

fn order(number: u64) -> ProducerRecord {
    let (total, country, sku, count) =
        (random_range(4.0..240.0), pick(&COUNTRIES), pick(&PRODUCTS), random_range(1..5));
    let items = format!(r#"[{{"sku":"{sku}","count":{count}}}]"#);
    let value =
        format!(r#"{{"id":{},"total":{total:.2},"country":"{country}","items":{items}}}"#, 10_000 + number);
    record(pick(&["created", "paid", "paid", "shipped"]), value)
}

fn payment(number: u64) -> ProducerRecord {
    let (amount, method) = (random_range(4.0..240.0), pick(&["card", "card", "transfer", "wallet"]));
    let value = format!(r#"{{"order":{},"amount":{amount:.2},"method":"{method}"}}"#, 10_000 + number);
    record(if random_ratio(1, 20) { "declined" } else { "captured" }, value)
}

fn page_view(_: u64) -> ProducerRecord {
    let (product, country, load_ms) = (pick(&PRODUCTS), pick(&COUNTRIES), random_range(40..900));
    record("view", format!(r#"{{"path":"/products/{product}","country":"{country}","load_ms":{load_ms}}}"#))
}

fn email(number: u64) -> ProducerRecord {
    let template = pick(&["receipt", "shipped", "welcome"]);
    record("email", format!(r#"{{"to":"buyer{number}@example.org","template":"{template}"}}"#))
}
