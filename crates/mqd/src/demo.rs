//! `mqd demo`: runs brokers in this process, produces the lines of a file, reads them back by offset and through a `group`,
//! and compares them. In a cluster that can spare a broker, a leader is killed after half of the lines. With `--serve`, the
//! brokers run a `shop` instead.
//!
//! Records take the same path as those of any client: gRPC over loopback, acknowledged after they are synced to disk.

mod cluster;
mod group;
mod shop;

use self::cluster::Cluster;
use self::shop::Shop;
use crate::cli::Demo;
use crate::config::Config;
use crate::signals::Signals;
use crate::telemetry;
use anyhow::{Context, anyhow, bail, ensure};
use bytesize::ByteSize;
use mq_client::v1::{
    Anchor, CreateTopicRequest, Durability, OffsetSpec, Partition, ReadRequest, offset_spec,
};
use mq_client::{Client, Producer, ProducerOptions, ProducerRecord};
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

/// The default input.
const README: &str = include_str!("../../../README.md");
/// The largest input file, in bytes. The whole file is held in memory, twice.
const FILE_BYTES_MAX: u64 = 64 << 20;
const TOPIC: &str = "demo";
const PARTITION_COUNT: usize = 3;
/// The longest time for reading a partition. After that, records are considered lost.
const READ_WAIT: Duration = Duration::from_secs(60);
/// The replicas of each partition, if there are so many brokers. With fewer, none of them can be spared.
const REPLICA_COUNT: usize = 3;
/// The longest time until all replicas are in sync.
const IN_SYNC_WAIT: Duration = Duration::from_secs(60);
/// How often the demo asks whether all replicas are in sync.
const IN_SYNC_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the demo and prints each step.
///
/// # Errors
/// A line was not read back as it was sent, or the broker failed.
pub(crate) async fn run(demo: &Demo) -> anyhow::Result<()> {
    let (name, text) = read_lines_of(demo.file.as_deref())?;
    let lines: Vec<&[u8]> = text.strip_suffix(b"\n").unwrap_or(&text).split(|byte| *byte == b'\n').collect();
    ensure!(!text.is_empty(), "{name} is empty: there is no line to produce");

    // Listen for signals before the directory exists. A signal would otherwise end the process and leave the directory
    // behind.
    let mut signals = Signals::listen().context("the system gave no signal handlers")?;
    let directory = tempfile::Builder::new().prefix("mq-demo-").tempdir();
    let directory = directory.context("could not make a temporary directory; TMPDIR says where")?;
    let mut cluster = Cluster::start(directory.path(), demo.brokers, first_port(demo)).await?;
    let (brokers, endpoints) = (counted(demo.brokers as usize, "broker"), cluster.endpoints().join(", "));
    say(&format!(
        "{} {brokers} in this process, gRPC on {endpoints}, on a temporary directory\n",
        strong("mq demo:")
    ));
    if cfg!(debug_assertions) {
        say(
            "This build is not optimised, so its times say nothing about mq's speed; --release builds one that is.\n",
        );
    }
    let work = async {
        if demo.serve { serve(&cluster).await } else { round_trip(&mut cluster, &name, &lines).await }
    };
    let result = tokio::select! {
        result = work => result,
        signal = signals.stop() => if demo.serve { Ok(()) } else { Err(anyhow!("interrupted by {signal}")) },
    };
    signals.exit_at_next();
    let stopped = cluster.stop().await;
    result?;
    stopped?;
    say(&format!(
        "\n{} Try next:\n  \
           mqd                                              starts a broker with its data in ./mq-data\n  \
           mqctl topic create hello --partitions 3          in another terminal\n  \
           echo 'hello, world' | mqctl produce hello\n  \
           mqctl consume hello -o start:end\n",
        good(if demo.serve { "The demo has ended, and its data is deleted." } else { "All checks passed." })
    ));
    Ok(())
}

/// With the default port, `mqctl` finds the demo by itself.
fn first_port(demo: &Demo) -> u16 {
    let default = Config::default().grpc.listen;
    demo.port
        .unwrap_or_else(|| if demo.serve && TcpListener::bind(default).is_ok() { default.port() } else { 0 })
}

/// Returns only if the shop cannot open.
async fn serve(cluster: &Cluster) -> anyhow::Result<()> {
    let endpoints = cluster.endpoints();
    let shop = Shop::open(&endpoints, cluster.virtual_host()?).await?;
    say_step("topics", "orders, payments, page-views and emails get records all the time");
    say_step("groups", "billing and fraud-check keep up; analytics lags");
    say_step("queues", "mailers has dead letters; the exchange shop routes to the warehouses");
    let url = strong(&format!("http://{}/", endpoints[0]));
    say(&format!("\nThe console is at {url} until you press ctrl-C."));
    shop.run().await;
    Ok(())
}

/// The name of the file for messages, and its bytes.
fn read_lines_of(file: Option<&Path>) -> anyhow::Result<(String, Vec<u8>)> {
    let Some(path) = file else { return Ok(("mq's README".to_owned(), README.into())) };
    let name = path.display().to_string();
    let mut bytes = Vec::new();
    let opened = File::open(path).with_context(|| format!("could not open {name}"))?;
    opened
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("could not read {name}"))?;
    let size_max = ByteSize(FILE_BYTES_MAX).display().iec();
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "{name} is larger than {size_max}; take a smaller file");
    Ok((name, bytes))
}

async fn round_trip(cluster: &mut Cluster, name: &str, lines: &[&[u8]]) -> anyhow::Result<()> {
    let endpoints = cluster.endpoints();
    // One endpoint is enough, even if its broker is the one that is killed.
    let client = Client::connect(&endpoints[..1], mq_client::Options::default()).await?;
    let replica_count = endpoints.len().min(REPLICA_COUNT);
    let topic = CreateTopicRequest {
        topic: TOPIC.to_owned(),
        partition_count: i32::try_from(PARTITION_COUNT).expect("a handful"),
        replication_factor: i32::try_from(replica_count).expect("a handful"),
        ..CreateTopicRequest::default()
    };
    client.create_topic(topic).await?;
    let (replicas, disks) = match replica_count {
        1 => (String::new(), "disk"),
        count => (format!(", each on {count} brokers"), "the disks of a majority"),
    };
    say_step("created", &format!("topic {TOPIC} with {PARTITION_COUNT} partitions{replicas}"));

    let begun = Instant::now();
    let producer = client.producer(TOPIC, ProducerOptions::default()).await?;
    let done_count = match replica_count {
        REPLICA_COUNT => produce_half_and_kill(cluster, &client, &producer, lines).await?,
        _ => 0,
    };
    produce(&producer, lines, done_count..lines.len()).await?;
    let bytes: usize = lines.iter().map(|line| line.len()).sum();
    let (records, size) = (counted(lines.len(), "record"), ByteSize(bytes as u64).display().iec());
    let took = in_ms(begun.elapsed());
    say_step("produced", &format!("{records}, {size}: the lines of {name}, in {took}"));
    say_step("", &format!("each acknowledged after it was synced to {disks}"));

    let begun = Instant::now();
    let mut counts = Vec::new();
    for partition in 0..PARTITION_COUNT {
        let read = tokio::time::timeout(READ_WAIT, compare(&client, partition, lines)).await;
        let count =
            read.with_context(|| format!("reading partition {partition} took longer than {READ_WAIT:?}"))??;
        counts.push(count.to_string());
    }
    let took = in_ms(begun.elapsed());
    say_step("read", &format!("{records} by offset, {} by partition, in {took}", counts.join(" + ")));

    let resumed =
        tokio::time::timeout(READ_WAIT * PARTITION_COUNT as u32, group::commit_and_resume(&client, lines))
            .await;
    resumed.context("the group has not read all lines in time")??;
    say_step(
        "compared",
        &format!("{}, byte for byte, in order: {}", counted(lines.len(), "line"), good("all equal")),
    );
    Ok(())
}

/// Produces half of the lines, kills the leader that the next line needs, and produces that line. Returns how many
/// lines are produced.
async fn produce_half_and_kill(
    cluster: &mut Cluster,
    client: &Client,
    producer: &Producer,
    lines: &[&[u8]],
) -> anyhow::Result<usize> {
    let half = lines.len() / 2;
    let partition = half % PARTITION_COUNT;
    produce(producer, lines, 0..half).await?;
    let partitions = tokio::time::timeout(IN_SYNC_WAIT, partitions_in_sync(client)).await;
    let partitions =
        partitions.with_context(|| format!("the replicas were not in sync after {IN_SYNC_WAIT:?}"))??;
    let killed = partitions[partition].leader_id;
    let spared = tokio::time::timeout(IN_SYNC_WAIT, until_spared(client, killed)).await;
    spared.with_context(|| format!("the cluster could not spare a broker after {IN_SYNC_WAIT:?}"))??;

    let begun = Instant::now();
    cluster.kill(killed.cast_unsigned()).await?;
    say_step(
        "killed",
        &format!(
            "broker {killed}, the leader of partition {partition}, without warning after {}",
            counted(half, "line")
        ),
    );
    produce(producer, lines, half..half + 1).await?;
    say_step(
        "failover",
        &format!("a new leader acknowledged the next line {} later", strong(&in_ms(begun.elapsed()))),
    );
    Ok(half + 1)
}

/// Waits until every partition can lose any of its replicas. In a new topic, the last one may still be starting.
async fn partitions_in_sync(client: &Client) -> anyhow::Result<Vec<Partition>> {
    let is_in_sync = |partition: &Partition| {
        partition.leader_id != 0 && partition.replicas.iter().all(|replica| replica.voter && replica.in_sync)
    };
    loop {
        let partitions = client.describe_topic(TOPIC).await?.partitions;
        if partitions.iter().all(is_in_sync) {
            return Ok(partitions);
        }
        tokio::time::sleep(IN_SYNC_POLL_INTERVAL).await;
    }
}

/// Waits until no quorum needs this broker. In a new cluster, the founder is the controller's only voter for a moment.
async fn until_spared(client: &Client, broker_id: i32) -> anyhow::Result<()> {
    loop {
        let check = client.check_stop(broker_id).await?;
        if check.can_stop && check.without_redundancy_count == 0 {
            return Ok(());
        }
        tokio::time::sleep(IN_SYNC_POLL_INTERVAL).await;
    }
}

/// Sends the lines with these numbers to the partitions in turn. Each must be acknowledged with the expected offset,
/// after a sync to the disks of a majority.
async fn produce(producer: &Producer, lines: &[&[u8]], numbers: Range<usize>) -> anyhow::Result<()> {
    let mut deliveries = Vec::with_capacity(numbers.len());
    for number in numbers.clone() {
        let partition = i32::try_from(number % PARTITION_COUNT).expect("a handful");
        let record =
            ProducerRecord { partition: Some(partition), ..ProducerRecord::value(lines[number].to_vec()) };
        deliveries.push(producer.send(record).await);
    }
    producer.flush().await.context("a line was not stored")?;
    for (number, delivery) in numbers.zip(deliveries) {
        let ack = delivery.await.with_context(|| format!("line {} was not stored", number + 1))?;
        let (partition, offset) = (number % PARTITION_COUNT, number / PARTITION_COUNT);
        ensure!(
            ack.partition as usize == partition && ack.offset == offset as i64,
            "line {} was stored at {}/{}, not at {partition}/{offset}",
            number + 1,
            ack.partition,
            ack.offset
        );
        let durable = ack.durability == Durability::MajorityFsync;
        ensure!(durable, "line {} was acknowledged as {:?}", number + 1, ack.durability);
    }
    Ok(())
}

/// Reads a whole partition and compares each record with the line that was sent there. Returns the number of records.
async fn compare(client: &Client, partition: usize, lines: &[&[u8]]) -> anyhow::Result<usize> {
    let number = i32::try_from(partition).expect("a handful");
    let request = ReadRequest {
        topic: TOPIC.to_owned(),
        partitions: vec![number],
        start: Some(at(Anchor::Earliest)),
        stop: Some(at(Anchor::Latest)),
        ..ReadRequest::default()
    };
    let mut expected = lines.iter().skip(partition).step_by(PARTITION_COUNT);
    let mut count = 0;
    let mut responses = client.read(request).await?;
    while let Some(response) = responses.message().await? {
        for record in response.records {
            let line = expected.next();
            let (Some(value), Some(line)) = (record.value, line) else {
                bail!("partition {partition} has a record at offset {} that nobody sent", record.offset);
            };
            ensure!(
                record.offset == count && value[..] == **line,
                "the record at {partition}/{} is not line {} of what was sent",
                record.offset,
                count as usize * PARTITION_COUNT + partition + 1
            );
            count += 1;
        }
    }
    let missing = expected.count();
    ensure!(missing == 0, "{missing} records are missing at the end of partition {partition}");
    Ok(usize::try_from(count).expect("counted from 0"))
}

fn at(anchor: Anchor) -> OffsetSpec {
    OffsetSpec { spec: Some(offset_spec::Spec::Anchor(anchor.into())) }
}

/// Prints to stdout. Errors are ignored: if nobody reads the output any more, the exit code still tells the result.
fn say(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

fn say_step(what: &str, text: &str) {
    say(&format!("  {what:<10}{text}"));
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn in_ms(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1e3)
}

fn strong(text: &str) -> String {
    styled("1", text)
}

fn good(text: &str) -> String {
    styled("32", text)
}

fn styled(style: &str, text: &str) -> String {
    if telemetry::colours(&std::io::stdout()) {
        format!("\x1b[{style}m{text}\x1b[0m")
    } else {
        text.to_owned()
    }
}
