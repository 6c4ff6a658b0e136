//! The arguments of `mqctl bench`. Doc comments are the help texts.

use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, Subcommand, ValueEnum};

use crate::examples;
use crate::output::OutputArgs;
use crate::produce::Acks;
use crate::produce::Codec;
use mq_notation::offset_range::OffsetBound;

/// The size of the head with which a bench begins each value, in bytes. No value is shorter.
pub const RECORD_BYTES_MIN: usize = 40;
/// How long a bench takes if neither a duration nor a number of records is given.
const DURATION_DEFAULT: Duration = Duration::from_secs(10);

/// The most connections that one bench opens.
const CONNECTIONS_MAX: i64 = 256;
/// The largest record that a bench sends; by default no broker accepts a larger one.
const RECORD_BYTES_MAX: u64 = 16 << 20;
/// The largest batch or window, in bytes.
const WINDOW_BYTES_MAX: u64 = 512 << 20;
/// The highest rate that `--rate` takes.
const RATE_RECORDS_PER_SECOND_MAX: i64 = 100_000_000;

/// Measure throughput and latency.
#[derive(Debug, Subcommand)]
pub enum Bench {
    /// Send records; measure throughput and the latency of acks
    #[command(after_help = examples::BENCH_PRODUCE)]
    Produce(BenchProduce),
    /// Read records; measure throughput, and verify records sent by mqctl bench
    #[command(after_help = examples::BENCH_CONSUME)]
    Consume(BenchConsume),
    /// Send and read at the same time; measure the latency from sending a record to reading it
    #[command(name = "e2e", after_help = examples::BENCH_END_TO_END)]
    EndToEnd(BenchEndToEnd),
    /// Send records and consume them from a queue; measure throughput and the latency until each is durably settled
    #[command(after_help = examples::queue::BENCH)]
    Queue(BenchQueue),
}

/// `bench produce`.
#[derive(Debug, Args)]
pub struct BenchProduce {
    #[command(flatten)]
    pub load: BenchLoad,
    /// Records per second over all connections. They are sent on schedule even if acks are late, and latency counts
    /// from the scheduled time (no coordinated omission) [default: as fast as possible]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=RATE_RECORDS_PER_SECOND_MAX))]
    pub rate: Option<u32>,
    /// How long a batch waits for more records [default: 5ms with --rate, 0ms with --outstanding]; at full speed no
    /// batch has to wait
    #[arg(long, value_name = "DURATION", value_parser = mq_notation::time::parse_duration)]
    pub linger: Option<Duration>,
    /// Number of producer connections
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=CONNECTIONS_MAX))]
    pub connections: u16,
    /// Maximum unacknowledged records per connection; 1 sends one record at a time
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub outstanding: Option<u32>,
    /// Maximum unacknowledged bytes per connection
    #[arg(long, value_name = "SIZE", default_value = "8MiB", value_parser = window_size)]
    pub window: usize,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `bench e2e`.
#[derive(Debug, Args)]
pub struct BenchEndToEnd {
    #[command(flatten)]
    pub load: BenchLoad,
    /// Records per second. They are sent on schedule even if acks are late, and latency counts from the scheduled time
    /// (no coordinated omission)
    #[arg(long, value_name = "COUNT", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=RATE_RECORDS_PER_SECOND_MAX))]
    pub rate: u32,
    /// How long a batch waits for more records
    #[arg(long, value_name = "DURATION", default_value = "0ms", value_parser = mq_notation::time::parse_duration)]
    pub linger: Duration,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `bench queue`.
#[derive(Debug, Args)]
pub struct BenchQueue {
    #[command(flatten)]
    pub load: BenchLoad,
    /// Records per second. They are sent on schedule even if the consumer falls behind, and latency counts from the
    /// scheduled time (no coordinated omission) [default: as fast as the consumer takes them]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=RATE_RECORDS_PER_SECOND_MAX))]
    pub rate: Option<u32>,
    /// Maximum records that the consumer holds at once
    #[arg(long, value_name = "COUNT", default_value_t = 8_192, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub prefetch: u32,
    /// Maximum bytes sent but not yet settled
    #[arg(long, value_name = "SIZE", default_value = "16MiB", value_parser = window_size, conflicts_with = "rate")]
    pub backlog: usize,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// The records that a bench sends.
#[derive(Debug, Args)]
pub struct BenchLoad {
    /// The topic to write to
    pub topic: String,
    /// Create the topic if it does not exist
    #[arg(long)]
    pub create: bool,
    /// Partitions of a new topic [default: the broker's setting]
    #[arg(short, long, value_name = "COUNT", requires = "create", value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Replicas of each partition of a new topic [default: the broker's setting]
    #[arg(short, long, value_name = "COUNT", requires = "create", value_parser = clap::value_parser!(i32).range(1..))]
    pub replication_factor: Option<i32>,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub records: Option<u64>,
    /// Stop after this time [default: 10s unless --records is given]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    pub duration: Option<Duration>,
    /// Size of each value, at least 40B; the records have no keys
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = record_size)]
    pub record_size: usize,
    /// The content of the values
    #[arg(long, value_enum, default_value_t = Payload::Random)]
    pub payload: Payload,
    /// Maximum batch size in bytes
    #[arg(long, value_name = "SIZE", default_value = "256KiB", value_parser = window_size)]
    pub batch_size: usize,
    /// Compression codec for the stored records [default: the topic's setting]
    #[arg(short = 'z', long, value_name = "CODEC", value_enum)]
    pub compression: Option<Codec>,
    /// When the broker acknowledges a record
    #[arg(long, value_enum, default_value_t = Acks::Majority)]
    pub acks: Acks,
}

/// What the values of a bench consist of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Payload {
    /// Random bytes, which do not compress
    Random,
    /// Random letters from a 16-letter alphabet, which compress to about half
    Text,
}

/// `bench consume`.
#[derive(Debug, Args)]
pub struct BenchConsume {
    /// The topic to read
    pub topic: String,
    /// Where to begin: start, end, N, -N (the last N of each partition) or @TIME
    #[arg(long, value_name = "OFFSET", default_value = "start", allow_hyphen_values = true)]
    pub from: OffsetBound,
    /// Stop after this many records, waiting for them if necessary [default: stop at the current end, unless --for is
    /// given]
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub records: Option<u64>,
    /// Stop after this time, waiting for new records until then
    #[arg(long = "for", value_name = "DURATION", value_parser = duration)]
    pub duration: Option<Duration>,
    /// Number of consumer connections; the partitions are divided among them
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=CONNECTIONS_MAX))]
    pub connections: u16,
    /// Maximum bytes that the broker sends ahead, per connection
    #[arg(long, value_name = "SIZE", default_value = "8MiB", value_parser = window_size)]
    pub window: usize,
    #[command(flatten)]
    pub output: OutputArgs,
}

fn duration(text: &str) -> Result<Duration, String> {
    match mq_notation::time::parse_duration(text) {
        Ok(Duration::ZERO) => Err("write more than nothing, e.g. 10s".to_owned()),
        Ok(duration) => Ok(duration),
        Err(error) => Err(error.to_string()),
    }
}

fn record_size(text: &str) -> Result<usize, String> {
    let least = RECORD_BYTES_MIN as u64; // usize is at most 64 bits wide
    size(text, least, RECORD_BYTES_MAX, "what tells a record apart takes 40 bytes")
}

fn window_size(text: &str) -> Result<usize, String> {
    size(text, 1, WINDOW_BYTES_MAX, "it is held in memory")
}

fn size(text: &str, least: u64, most: u64, because: &str) -> Result<usize, String> {
    let size: ByteSize =
        text.parse().map_err(|_| format!("{text:?} is no size: write e.g. 100B, 64KiB or 1MB"))?;
    if !(least..=most).contains(&size.as_u64()) {
        let (least, most) = (ByteSize(least).display().iec(), ByteSize(most).display().iec());
        return Err(format!("write {least} to {most}: {because}"));
    }
    usize::try_from(size.as_u64()).map_err(|_| "too large for this machine".to_owned())
}

impl BenchLoad {
    /// How long to send records; `None`: until the requested number is sent.
    pub fn duration(&self) -> Option<Duration> {
        self.duration.or(self.records.is_none().then_some(DURATION_DEFAULT))
    }
}
