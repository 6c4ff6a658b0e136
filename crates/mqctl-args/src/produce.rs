//! The options of `produce`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum, ValueHint};

use crate::key_values::key_value;
use crate::output::OutputArgs;
use crate::units::due_ms;

/// `produce`.
#[derive(Debug, Args)]
pub struct Produce {
    /// The topic to write to
    pub topic: String,
    /// Values, one record each [default: lines of stdin]
    #[arg(value_name = "VALUE", conflicts_with_all = ["file", "input_format", "text"])]
    pub values: Vec<String>,
    /// Read records from this file; - means stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub file: Option<PathBuf>,
    /// Treat the input as text from an editor or spreadsheet: convert UTF-16 and CRLF, drop a byte order mark, and
    /// skip empty lines [default: send the bytes unmodified]
    #[arg(long)]
    pub text: bool,
    /// The key of every record
    #[arg(short, long)]
    pub key: Option<String>,
    /// A header of every record
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = key_value)]
    pub headers: Vec<(String, String)>,
    /// Delay each record's delivery by queues for this long after it is sent, e.g. 90s or 1h
    #[arg(long, value_name = "DURATION", value_parser = mq_notation::time::parse_duration, conflicts_with = "at")]
    pub delay: Option<Duration>,
    /// Delay delivery by queues until this time: 2026-01-31T12:00 (local time), 2026-01-31T12:00:00Z, or s or ms
    /// since 1970
    #[arg(long, value_name = "TIME", value_parser = due_ms)]
    pub at: Option<i64>,
    /// Send the headers mq-deliver-at, mq-ttl-ms and mq-priority without converting times and durations
    #[arg(long)]
    pub raw_headers: bool,
    /// Send empty values as null (tombstones): in a compacted topic each deletes its key
    #[arg(short = 'Z', long = "tombstone")]
    pub tombstones: bool,
    /// Compression codec for the stored records [default: the topic's setting]
    #[arg(short = 'z', long, value_name = "CODEC", value_enum)]
    pub compression: Option<Codec>,
    /// When the broker acknowledges a record
    #[arg(long, value_enum, default_value_t = Acks::Majority, allow_negative_numbers = true)]
    pub acks: Acks,
    /// Do not retry records that may already be stored; requires no producer id, and therefore no controller
    #[arg(long)]
    pub no_idempotence: bool,
    /// Send all records in one deduplicated request: another run with this key within five minutes stores nothing,
    /// and prints the same offsets
    #[arg(long, value_name = "KEY", conflicts_with_all = ["acks", "no_idempotence"],
        value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
    /// Send all records in one atomic request, which stores all or none
    #[arg(long, conflicts_with_all = ["acks", "no_idempotence"])]
    pub atomic: bool,
    /// How the input is split into records; json reads what consume -f json prints
    #[arg(short = 'f', long = "format", value_name = "FORMAT", default_value = "%v\\n", id = "input_format")]
    pub format: String,
    /// The partition to write to [default: chosen by key, or spread over all partitions]
    #[arg(short, long, value_name = "N", allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// With -f json, write each copied record to the partition that it was read from, instead of that of its key
    #[arg(long, conflicts_with = "partition")]
    pub keep_partitions: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Compression codecs of record batches.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// When the broker acknowledges a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Acks {
    /// On receipt, with no durability guarantee (Kafka's acks=0)
    #[value(alias = "0")]
    None,
    /// When synced to the leader's disk (Kafka's acks=1)
    #[value(alias = "1")]
    Leader,
    /// When synced to disk on a majority of replicas (Kafka's acks=all)
    #[value(aliases = ["all", "-1"])]
    Majority,
}
