//! The driver of the Rust library. README.md says what each command does.

mod jobs;
mod obey;
mod schedules;
mod traces;

use mq_client::v1::{self, offset_spec::Spec};
use mq_client::{
    Client, ClientError, ConsumerOptions, Credentials, HandlerError, Job, KeyedOptions, Options, Producer,
    ProducerOptions, ProducerRecord, Tls, WorkOptions, endpoints_from_env, reject, retry_after,
};
use std::env;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::sleep;

const CONCURRENCY: u32 = 4;

type Outcome = Result<(), ClientError>;

pub(crate) fn run(command: &str, topic: &str, words: &[&str]) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime starts");
    if let Err(error) = runtime.block_on(dispatch(command, topic, words)) {
        println!("error {}", error.name());
    }
}

fn milliseconds(variable: &str) -> Option<Duration> {
    Some(Duration::from_millis(env::var(variable).ok()?.parse().expect("it is a number")))
}

fn spec(spec: Spec) -> v1::OffsetSpec {
    v1::OffsetSpec { spec: Some(spec) }
}

fn first_partition(topic: &str) -> v1::TopicPartition {
    v1::TopicPartition { topic: topic.into(), ..Default::default() }
}

async fn connect_with(mut options: Options) -> Result<Client, ClientError> {
    if let Ok(path) = env::var("TOKEN_FILE") {
        options.credentials = Some(Credentials::try_token_from(move || std::fs::read_to_string(&path)));
    }
    if let Ok(dir) = env::var("CERT_DIR") {
        let tls = Tls::default().with_ca_file(format!("{dir}/ca.crt")).expect("it exists");
        options.tls = tls.with_identity_files(format!("{dir}/tls.crt"), format!("{dir}/tls.key")).ok();
    }

    // This library reports at once that no broker is up, so a program that may start first tries again.
    for _ in 0..300 {
        match Client::connect(endpoints_from_env(), options.clone()).await {
            Err(ClientError::Unreachable { .. }) => sleep(Duration::from_millis(100)).await,
            connected => return connected,
        }
    }
    Client::connect(endpoints_from_env(), options).await
}

async fn producer(client: &Client, topic: &str) -> Result<Producer, ClientError> {
    let defaults = ProducerOptions::default();
    let delivery_timeout = milliseconds("DELIVERY_TIMEOUT_MS").unwrap_or(defaults.delivery_timeout);
    client.producer(topic, ProducerOptions { delivery_timeout, ..defaults }).await
}

async fn dispatch(command: &str, topic: &str, words: &[&str]) -> Outcome {
    if command == "obey" {
        return obey::run(topic).await;
    }

    let client = &connect_with(Options::from_env()?).await?;
    match (command, words) {
        ("create", []) => create(client, topic).await?,
        ("send", []) => send(&producer(client, topic).await?).await,
        ("schedule", []) => {
            let record = ProducerRecord::value("later").with_priority(1).with_priority(3);
            let record = record.with_delay(Duration::from_secs(60)).with_ttl(Duration::from_secs(120));
            producer(client, topic).await?.send(record).await.await?;
        }
        ("schedules", []) => schedules::run(client, topic).await,
        ("once", [key, value]) => {
            let options = KeyedOptions::default().with_idempotency_key(*key);
            let stored =
                client.produce_once(topic, [ProducerRecord::value(value.to_string())], options).await?;
            println!("{} {}", stored.offsets[0], stored.is_repeat);
        }
        ("atomic", [other]) => {
            let next = v1::NextOffset { topic_partition: Some(first_partition(topic)), next_offset: 1 };
            let commit = v1::GroupOffsets { group: topic.into(), offsets: vec![next], ..Default::default() };
            let writes = [(topic, ProducerRecord::value("a")), (other, ProducerRecord::value("b"))];
            let stored = client.produce_atomic(writes, KeyedOptions::default().with_commit(commit)).await?;
            println!("{} {}", stored.offsets[0], stored.offsets[1]);
        }
        ("read", [kind, number]) => {
            read(client, topic, kind, number.parse().expect("it is a number")).await?;
        }
        ("tail", []) => {
            let options = ConsumerOptions {
                start: spec(Spec::Anchor(v1::Anchor::Latest.into())),
                ..Default::default()
            };
            let mut consumer = client.consumer(topic, [topic], options).await?;
            client.produce_once(topic, [ProducerRecord::value("marker")], KeyedOptions::default()).await?;
            loop {
                for record in consumer.next().await?.records {
                    println!("{}", String::from_utf8_lossy(record.value()));
                }
            }
        }
        ("consume", _) => consume(client, topic, &Handler::new(client, words).await?).await?,
        ("work", _) => work(client, topic, Arc::new(Handler::new(client, words).await?)).await?,
        _ => panic!("there is no command {command} {words:?}"),
    }
    Ok(())
}

async fn create(client: &Client, topic: &str) -> Outcome {
    let configs = [("retention.ms".into(), "3600000".into())].into();
    client
        .create_topic(v1::CreateTopicRequest {
            topic: topic.into(),
            partition_count: 3,
            configs,
            ..Default::default()
        })
        .await?;
    let set = [("attempts.max".into(), "7".into())].into();
    let request =
        v1::ConfigureQueueRequest { topic: topic.into(), group: topic.into(), set, ..Default::default() };
    client.configure_queue(request).await.map(drop)
}

async fn send(producer: &Producer) {
    let mut reporting = JoinSet::new();
    // This future runs on the main thread, which it may block.
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let (key, value) = line.split_once(' ').expect("a line has two words");
        let mut record =
            ProducerRecord::value(if value == "large" { vec![0; 2_000_000] } else { value.into() });
        record.partition = key.strip_prefix('@').and_then(|number| number.parse().ok());
        if key != "-" && record.partition.is_none() {
            record = record.with_key(key.to_owned());
        }

        let value = value.to_owned();
        let began = Instant::now();
        let delivery = producer.send(record).await;
        reporting.spawn(async move {
            match delivery.await {
                Ok(ack) => println!("stored {value} {} {}", ack.partition, ack.offset),
                Err(error) => println!("failed {value} {} {}", error.name(), began.elapsed().as_millis()),
            }
        });
    }
    reporting.join_all().await;
}

async fn read(client: &Client, topic: &str, kind: &str, number: i64) -> Outcome {
    let time = prost_types::Timestamp { seconds: number / 1000, nanos: (number % 1000) as i32 * 1_000_000 };
    let start = spec(if kind == "time" { Spec::Time(time) } else { Spec::Offset(number) });
    let from = v1::PartitionOffsetSpec { topic_partition: Some(first_partition(topic)), spec: Some(start) };
    let mut reader = client.reader(vec![from], Default::default()).await?;
    loop {
        for record in reader.next().await?.records {
            println!("{} {}", record.offset, String::from_utf8_lossy(record.value()));
        }
    }
}

struct Handler {
    pause: Duration,
    output: Option<Producer>,
}

impl Handler {
    async fn new(client: &Client, words: &[&str]) -> Result<Handler, ClientError> {
        let output = match words.get(1) {
            Some(topic) => Some(producer(client, topic).await?),
            None => None,
        };
        Ok(Handler { pause: Duration::from_millis(words[0].parse().expect("it is a number")), output })
    }

    async fn handle(&self, record: v1::Record) -> String {
        if env::var("HANG").is_ok() {
            println!("hanging");
            std::future::pending::<()>().await;
        }
        let value = String::from_utf8_lossy(record.value()).into_owned();
        sleep(if value == "slow" { Duration::from_secs(13) } else { self.pause }).await;
        if let Some(output) = &self.output {
            drop(output.send(record.into()).await);
        }
        value
    }
}

async fn consume(client: &Client, topic: &str, handler: &Handler) -> Outcome {
    let mut terminate = signal(SignalKind::terminate()).expect("signals can be handled");
    client.describe_topic(topic).await?; // a consumer would wait for a topic that does not exist
    let options = ConsumerOptions {
        rebalance_timeout: milliseconds("PATIENCE_MS").unwrap_or_default(),
        ..Default::default()
    };
    let mut consumer = client.consumer(topic, [topic], options).await?.with_batches(5, Duration::ZERO);
    loop {
        let batch = tokio::select! {
            biased;
            _ = terminate.recv() => break,
            batch = consumer.next() => batch?,
        };
        for record in batch.records {
            println!("{}", handler.handle(record).await);
        }
    }
    consumer.mark_processed();
    consumer.close().await
}

async fn run_job(handler: Arc<Handler>, job: Job) -> Result<(), HandlerError> {
    match (handler.handle(job.record).await.as_str(), job.attempt) {
        ("fail", 1) => return Err("a planned failure".into()),
        ("later", 1) => return Err(retry_after(Duration::from_millis(100), "not yet")),
        ("reject", _) => return Err(reject("no use")),
        (value, attempt) => println!("{value} {attempt}"),
    }
    Ok(())
}

async fn work(client: &Client, topic: &str, handler: Arc<Handler>) -> Outcome {
    let mut terminate = signal(SignalKind::terminate()).expect("signals can be handled");
    let options =
        WorkOptions { concurrency: CONCURRENCY, hold: milliseconds("PATIENCE_MS"), ..Default::default() };
    client
        .work(topic, [topic], options, terminate.recv(), move |job| run_job(Arc::clone(&handler), job))
        .await
}
