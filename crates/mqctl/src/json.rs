//! The JSON that `-o json` prints. Scripts rely on these shapes: fields may be added, but never renamed or removed.
//! Unknown offsets are null, topic ids are UUIDs, times are ms since the Unix epoch.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

/// Declares a struct of the JSON, and its conversion from a message of the API. A field without `= value` is a copy of
/// the message's field of the same name.
macro_rules! from_message {
    ($message:ident: $Message:ty =>
        $(#[$attribute:meta])*
        pub struct $Name:ident {
            $($(#[$field_attribute:meta])* pub $field:ident: $Type:ty $(= $value:expr)?,)*
        }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, serde::Serialize)]
        pub struct $Name {
            $($(#[$field_attribute])* pub $field: $Type,)*
        }

        impl From<$Message> for $Name {
            fn from($message: $Message) -> $Name {
                $Name { $($field: from_message!(@value $message.$field $(= $value)?),)* }
            }
        }
    };
    (@value $message:ident.$field:ident) => { Clone::clone(&$message.$field) };
    (@value $message:ident.$field:ident = $value:expr) => { $value };
}

pub mod access;
pub mod backup;
mod cluster;
pub mod connection;
pub mod debug;
pub mod disks;
pub mod exchange;
pub mod group;
pub mod job;
pub mod mirror;
pub mod queue;
pub mod schedule;
pub mod standby;
pub mod stats;
pub mod transaction;

use std::collections::BTreeMap;

use mq_client::v1::{self, ConfigSource};
pub use mq_notation::json_record::Record;
use mq_types::TopicId;
use serde::Serialize;

use crate::record_format::timestamp_ms;
pub use cluster::{
    AffectedQuorum, Broker, Change, Cluster, Finding, GivenUpReplica, Health, Healthcheck, Move, RaisedLevel,
    RecoveredPartition, StopCheck, Transfer, Unanswered,
};

from_message! { topic: v1::Topic =>
    /// A topic. Lists of topics leave out `partitions`.
    pub struct Topic {
        pub name: String,
        pub topic_id: String = topic_id(&topic.topic_id),
        pub partition_count: i32,
        pub replication_factor: i32,
        pub configs: BTreeMap<String, String>,
        /// Null if the topic is not in the trash.
        pub deleted_at_ms: Option<i64> = time_ms(topic.deleted_at),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub partitions: Vec<Partition> =
            topic.partitions.into_iter().map(|partition| Partition::new(&topic.name, partition)).collect(),
    }
}

/// `topic trash list`. The size and the count are null while a leader does not answer.
#[derive(Debug, Serialize)]
pub struct TrashedTopic {
    #[serde(flatten)]
    pub topic: Topic,
    pub size_bytes: Option<i64>,
    pub record_count: Option<i64>,
}

impl From<v1::Topic> for TrashedTopic {
    fn from(topic: v1::Topic) -> TrashedTopic {
        TrashedTopic { size_bytes: topic.size_bytes, record_count: topic.record_count, topic: topic.into() }
    }
}

/// A partition. The fields from the offsets on are null where its leader was not asked.
#[derive(Debug, Serialize)]
pub struct Partition {
    pub topic: String,
    pub partition: i32,
    pub leader_id: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<Replica>,
    pub log_start_offset: Option<i64>,
    pub high_watermark: Option<i64>,
    pub size_bytes: Option<i64>,
    pub under_replicated: Option<bool>,
    pub moving: Option<Move>,
}

from_message! { replica: v1::Replica =>
    /// The replica of a partition on one broker.
    pub struct Replica {
        pub broker_id: i32,
        pub voter: bool,
        pub in_sync: bool,
        pub lag_entries: Option<i64> = known(replica.lag_entries),
        pub removing: bool,
    }
}

from_message! { config: v1::Config =>
    /// A topic config.
    pub struct Config {
        pub key: String,
        pub value: String,
        pub source: &'static str = match config.source() {
            ConfigSource::Unspecified => "unknown",
            ConfigSource::Default => "default",
            ConfigSource::Static => "static",
            ConfigSource::Cluster => "cluster",
            ConfigSource::Self_ => "topic",
        },
        pub default_value: String,
        pub documentation: String,
    }
}

/// `topic describe`.
#[derive(Debug, Serialize)]
pub struct TopicDescription {
    #[serde(flatten)]
    pub topic: Topic,
    pub effective_configs: Vec<Config>,
}

/// An error, printed instead of any other output. `reason` is the broker's reason (see `error.proto`), or a word for
/// errors outside of a broker.
#[derive(Debug, Serialize)]
pub struct Failure {
    pub error: String,
    pub reason: &'static str,
}

/// The report of `produce`.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Produced {
    pub topic: String,
    pub records: u64,
    pub bytes: u64,
    pub failed: u64,
    pub unknown: u64,
    pub partitions: Vec<ProducedPartition>,
    pub missing: Vec<MissingRecords>,
    /// The number of the last record that was sent; null if all of the input was.
    pub stopped_after_record: Option<u64>,
    /// Why the input could not be read to its end; null if it was.
    pub error: Option<String>,
}

/// Adjacent records of the input, numbered from 1, that were not acknowledged. With `unknown` they may have been
/// stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MissingRecords {
    pub first_record: u64,
    pub last_record: u64,
    pub unknown: bool,
    pub error: String,
}

impl MissingRecords {
    /// The records for people: "record 3" or "records 3-5".
    pub fn records(&self) -> String {
        match (self.first_record, self.last_record) {
            (first, last) if first == last => format!("record {first}"),
            (first, last) => format!("records {first}-{last}"),
        }
    }
}

/// The records that one partition stored. Records of other producers may lie between the two offsets.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct ProducedPartition {
    pub partition: i32,
    pub records: u64,
    pub first_offset: Option<i64>,
    pub last_offset: Option<i64>,
}

/// The result of `topic trim` for one partition.
#[derive(Debug, Serialize)]
pub struct Trimmed {
    pub topic: String,
    pub partition: i32,
    pub log_start_offset: Option<i64>,
    /// Null if the partition was trimmed.
    pub error: Option<String>,
}

/// The result of a bench. Fields that this kind of bench does not measure are null.
#[derive(Debug, Serialize)]
pub struct Bench {
    pub bench: &'static str,
    pub topic: String,
    pub connections: u16,
    pub record_size_bytes: Option<usize>,
    /// The rate asked for, in records per second.
    pub rate: Option<u32>,
    /// The time from the start to the last ack or the last record read.
    pub seconds: f64,
    /// Records acknowledged; for `consume` and `e2e`, records read.
    pub records: u64,
    pub bytes: u64,
    pub records_per_second: f64,
    pub bytes_per_second: f64,
    pub sent: Option<u64>,
    pub acknowledged: Option<u64>,
    pub received: Option<u64>,
    /// Records read that a bench had sent, and that arrived unchanged.
    pub verified: Option<u64>,
    pub ack_latency: Option<BenchLatency>,
    pub end_to_end_latency: Option<BenchLatency>,
    pub errors: Vec<BenchError>,
    pub interrupted: bool,
}

/// Percentiles of a latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct BenchLatency {
    pub p50_us: u64,
    pub p90_us: u64,
    pub p99_us: u64,
    pub p999_us: u64,
    pub max_us: u64,
}

/// The number of records with the same kind of error, and the first such error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BenchError {
    pub reason: &'static str,
    pub count: u64,
    pub example: String,
}

/// `None` for a negative number, which stands for an unknown one in the protocol.
pub fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

/// `None` for an empty text, which stands for a missing one in the protocol.
fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

fn time_ms(time: Option<prost_types::Timestamp>) -> Option<i64> {
    time.map(|time| timestamp_ms(Some(&time)))
}

/// Converts a list of messages.
pub fn converted<Message, Json: From<Message>>(messages: Vec<Message>) -> Vec<Json> {
    messages.into_iter().map(Json::from).collect()
}

/// Formats a topic id as a UUID.
pub fn topic_id(bytes: &[u8]) -> String {
    TopicId::from_slice(bytes).map(|id| id.to_string()).unwrap_or_default()
}

impl Partition {
    /// A partition from the metadata alone, without offsets and size.
    pub fn new(topic: &str, partition: v1::Partition) -> Partition {
        Partition {
            topic: topic.to_owned(),
            partition: partition.id,
            leader_id: (partition.leader_id > 0).then_some(partition.leader_id),
            leader_epoch: partition.leader_epoch,
            replicas: converted(partition.replicas),
            log_start_offset: None,
            high_watermark: None,
            size_bytes: None,
            under_replicated: None,
            moving: None,
        }
    }
}

impl From<v1::PartitionStatus> for Partition {
    fn from(status: v1::PartitionStatus) -> Partition {
        let named = status.topic_partition.unwrap_or_default();
        let mut partition = Partition::new(&named.topic, status.partition.unwrap_or_default());
        partition.partition = named.partition;
        partition.log_start_offset = known(status.log_start_offset);
        partition.high_watermark = known(status.high_watermark);
        partition.size_bytes = known(status.size_bytes);
        partition.under_replicated = Some(status.under_replicated);
        partition.moving = status.moving.map(Move::from);
        partition
    }
}

/// `apply`.
#[derive(Debug, Serialize)]
pub struct Applied {
    /// False after a dry run, and if the file has problems.
    pub applied: bool,
    pub changes: Vec<String>,
    /// The objects that the file lacks, and that are kept.
    pub unlisted: Vec<String>,
    /// The changes that can delete records.
    pub deletions: Vec<String>,
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}
