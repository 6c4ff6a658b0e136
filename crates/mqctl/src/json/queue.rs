//! The JSON of the commands that show and change queues.

use std::collections::BTreeMap;

use mq_client::v1::{self, DeathCause, RecordState};
use serde::Serialize;

use super::{Config, Health, Record, converted, known, time_ms, unless_empty};

/// A queue in `queue list`. The counts are those of the partitions that have answered.
#[derive(Debug, Serialize)]
pub struct Summary {
    pub topic: String,
    pub group: String,
    /// This and the next are null unless an AMQP client has declared the queue.
    pub virtual_host: Option<String>,
    pub amqp_name: Option<String>,
    pub configs: BTreeMap<String, String>,
    #[serde(flatten)]
    pub counts: Counts,
    pub consumer_count: usize,
    pub partition_count: i32,
    pub unavailable_partition_count: usize,
}

from_message! { described: &v1::QueuePartition =>
    /// The records that are not settled.
    #[derive(Clone, Copy, Default)]
    pub struct Counts {
        pub ready_count: i64,
        pub locked_count: i64,
        pub parked_count: i64,
        pub dead_count: i64,
        /// When the oldest record that is ready or locked was appended.
        pub oldest_appended_at_ms: Option<i64> = time_ms(described.oldest_appended_at),
    }
}

/// `queue describe`.
#[derive(Debug, Serialize)]
pub struct Description {
    #[serde(flatten)]
    pub summary: Summary,
    pub partitions: Vec<Partition>,
    pub effective_configs: Vec<Config>,
    /// Null if the queue passes no dead letters on.
    pub dead_letter_route: Option<DeadLetterRoute>,
}

from_message! { route: v1::DeadLetterRoute =>
    /// Where a queue's dead letters go, and for whom. Either `topic` or `exchange` is null.
    pub struct DeadLetterRoute {
        pub topic: Option<String> = unless_empty(&route.topic),
        pub exchange: Option<String>,
        pub routing_key: Option<String>,
        pub user: Option<String> = unless_empty(&route.user),
        /// Why the moves are paused.
        pub obstacle: Option<String> = unless_empty(&route.obstacle),
    }
}

from_message! { described: v1::QueuePartition =>
    /// A queue in one partition.
    pub struct Partition {
        pub partition: i32,
        /// Why the leader has not answered. The counts are 0 then.
        pub error: Option<String> = described.error.as_ref().map(|error| error.message.clone()),
        #[serde(flatten)]
        pub counts: Counts = Counts::from(&described),
        /// The leader's time of the counts.
        pub as_of_ms: Option<i64> = time_ms(described.as_of),
        pub oldest_offset: Option<i64> = known(described.oldest_offset),
        pub trimmed_count: i64,
        pub delivered_count: i64,
        pub redelivered_count: i64,
        pub discarded_count: i64,
        pub discarded_by_cause: BTreeMap<String, i64>,
        pub filtered_count: i64,
        pub invalid_header_count: i64,
        pub last_invalid_header_offset: Option<i64> =
            (described.invalid_header_count > 0).then_some(described.last_invalid_header_offset),
        pub obstacle: Option<String> = unless_empty(&described.obstacle),
        pub consumers: Vec<Consumer> = converted(described.consumers),
    }
}

from_message! { consumer: v1::QueueConsumer =>
    /// A consumer in one partition.
    pub struct Consumer {
        pub label: String,
        pub locked_count: i64,
        pub waiting: bool,
    }
}

/// A record in `queue peek`.
#[derive(Debug, Serialize)]
pub struct Queued<'a> {
    pub partition: i32,
    pub offset: i64,
    pub state: &'static str,
    pub failed_attempts: i32,
    pub holder: Option<&'a str>,
    pub locked_at_ms: Option<i64>,
    /// Identifies the lock or the death, for `--if-version`.
    pub version: Option<&'a str>,
    pub due_at_ms: Option<i64>,
    pub died_at_ms: Option<i64>,
    pub death_cause: Option<&'static str>,
    pub death_reason: Option<&'a str>,
    /// Null if it cannot be read; `error` says why.
    pub record: Option<Record<'a>>,
    pub error: Option<&'a str>,
}

/// `queue reasons`.
#[derive(Debug, Serialize)]
pub struct DeathCounts {
    pub counts: Vec<DeathCount>,
    /// The dead letters whose reasons are not listed.
    pub other_count: i64,
    pub incomplete_partitions: Vec<i32>,
}

from_message! { counted: v1::DeathCount =>
    /// The dead letters with one cause and reason.
    pub struct DeathCount {
        pub cause: Option<&'static str> = cause_name(counted.cause()),
        pub reason: String,
        pub count: i64,
    }
}

/// `explain queue`.
#[derive(Debug, Serialize)]
pub struct Explanation<'a> {
    #[serde(flatten)]
    pub health: Health,
    pub partitions: &'a [Partition],
    /// The oldest record of each partition that is not settled. Empty without the permission to read.
    pub oldest_records: Vec<Queued<'a>>,
}

/// `queue alter`.
#[derive(Debug, Serialize)]
pub struct Altered {
    pub topic: String,
    pub group: String,
    pub configs: BTreeMap<String, String>,
}

/// `queue take-over`.
#[derive(Debug, Serialize)]
pub struct TakenOver<'a> {
    pub topic: &'a str,
    pub group: &'a str,
    pub dead_letter_route: Option<DeadLetterRoute>,
}

/// `queue redrive`, `release`, `cancel`, `purge` and `delete`.
#[derive(Debug, Serialize)]
pub struct Change<'a> {
    pub topic: &'a str,
    pub group: &'a str,
    pub dry_run: bool,
    pub record_count: i64,
}

impl Counts {
    /// The counts of these partitions together.
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a Partition>) -> Counts {
        partitions.into_iter().fold(Counts::default(), |sum, Partition { counts, .. }| Counts {
            ready_count: sum.ready_count + counts.ready_count,
            locked_count: sum.locked_count + counts.locked_count,
            parked_count: sum.parked_count + counts.parked_count,
            dead_count: sum.dead_count + counts.dead_count,
            oldest_appended_at_ms: sum
                .oldest_appended_at_ms
                .into_iter()
                .chain(counts.oldest_appended_at_ms)
                .min(),
        })
    }

    /// The number of records in all states.
    pub fn total(self) -> i64 {
        self.ready_count + self.locked_count + self.parked_count + self.dead_count
    }
}

impl From<v1::DescribeQueueResponse> for Description {
    fn from(described: v1::DescribeQueueResponse) -> Description {
        let v1::Queue { topic, group, partition_count, configs, virtual_host, amqp_name } =
            described.queue.unwrap_or_default();
        let partitions: Vec<Partition> = converted(described.partitions);
        let summary = Summary {
            topic,
            group,
            virtual_host: unless_empty(&virtual_host),
            amqp_name: unless_empty(&amqp_name),
            configs,
            counts: Counts::of(&partitions),
            // Every consumer asks every partition.
            consumer_count: partitions.iter().map(|partition| partition.consumers.len()).max().unwrap_or(0),
            partition_count,
            unavailable_partition_count: partitions
                .iter()
                .filter(|partition| partition.error.is_some())
                .count(),
        };
        Description {
            summary,
            partitions,
            effective_configs: described.configs.into_iter().map(config).collect(),
            dead_letter_route: described.dead_letter_route.map(DeadLetterRoute::from),
        }
    }
}

impl<'a> Queued<'a> {
    /// What a peek has found in this partition.
    pub fn new(topic: &'a str, partition: i32, queued: &'a v1::QueuedRecord) -> Queued<'a> {
        let given = |text: &'a str| Some(text).filter(|text| !text.is_empty());
        Queued {
            partition,
            offset: queued.offset,
            state: match queued.state() {
                RecordState::Ready => "ready",
                RecordState::Locked => "locked",
                RecordState::Parked => "parked",
                RecordState::Dead => "dead",
                RecordState::Unspecified => "unknown",
            },
            failed_attempts: queued.failed_attempts,
            holder: given(&queued.holder),
            locked_at_ms: time_ms(queued.locked_at),
            version: given(&queued.version),
            due_at_ms: time_ms(queued.due_at),
            died_at_ms: time_ms(queued.died_at),
            death_cause: cause_name(queued.death_cause()),
            death_reason: given(&queued.death_reason),
            record: queued.record.as_ref().map(|record| Record::new(topic, partition, record)),
            error: queued.error.as_ref().map(|error| error.message.as_str()),
        }
    }
}

fn cause_name(cause: DeathCause) -> Option<&'static str> {
    match cause {
        DeathCause::Rejected => Some("rejected"),
        DeathCause::Exhausted => Some("exhausted"),
        DeathCause::Expired => Some("expired"),
        DeathCause::Overflow => Some("overflow"),
        DeathCause::Unspecified => None,
    }
}

/// A config of a queue.
pub fn config(described: v1::Config) -> Config {
    let is_set = described.source() == v1::ConfigSource::Self_;
    let config = Config::from(described);
    Config { source: if is_set { "queue" } else { config.source }, ..config }
}

/// `queue recall`.
#[derive(Debug, Serialize)]
pub struct Recalled {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}
