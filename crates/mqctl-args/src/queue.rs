//! The commands that show and change queues.

use clap::{Args, Subcommand, ValueEnum};

use crate::examples::queue as examples;
use crate::exchange::{QueueDeclare, QueueUndeclare};
use crate::key_values::config;
use crate::output::OutputArgs;
use crate::units::past_ms;

/// Queues.
#[derive(Debug, Subcommand)]
pub enum Queue {
    /// List queues with their record counts
    #[command(after_help = examples::LIST)]
    List {
        /// Only the queues of this topic
        topic: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show a queue's partitions, consumers and configs
    #[command(after_help = examples::DESCRIBE)]
    Describe(OneQueue),
    /// List unsettled records without consuming them
    #[command(after_help = examples::PEEK)]
    Peek(QueuePeek),
    /// Count dead letters by their cause and reason
    #[command(after_help = examples::REASONS)]
    Reasons(OneQueue),
    /// Change a queue's configs, creating the queue if necessary
    #[command(after_help = examples::ALTER)]
    Alter(QueueAlter),
    /// Stop all deliveries, and let running jobs finish
    #[command(after_help = examples::PAUSE)]
    Pause(QueuePause),
    /// End a pause
    #[command(after_help = examples::RESUME)]
    Resume(OneQueue),
    /// Requeue dead letters, and recently discarded records that are still in the log
    #[command(after_help = examples::REDRIVE)]
    Redrive(QueueRedrive),
    /// Release locks so that their records are redelivered, without counting an attempt
    #[command(after_help = examples::RELEASE)]
    Release(QueueRelease),
    /// Use your permissions and quota to forward a queue's dead letters
    #[command(after_help = examples::TAKE_OVER)]
    TakeOver(OneQueue),
    /// Settle individual records so that they are not delivered
    #[command(after_help = examples::CANCEL)]
    Cancel(QueueCancel),
    /// Cancel a delayed record in all current and future queues of its topic
    #[command(after_help = examples::RECALL)]
    Recall(QueueRecall),
    /// Settle all records that are ready or parked, or all dead letters
    #[command(after_help = examples::PURGE)]
    Purge(QueuePurge),
    /// Delete a queue and its delivery state
    #[command(after_help = examples::DELETE)]
    Delete(QueueDelete),
    /// Declare a queue for AMQP clients and exchanges
    #[command(after_help = crate::examples::exchange::DECLARE_QUEUE)]
    Declare(QueueDeclare),
    /// Delete a declared queue, including its messages and bindings
    #[command(after_help = crate::examples::exchange::UNDECLARE_QUEUE)]
    Undeclare(QueueUndeclare),
}

/// The arguments of every command about one queue.
#[derive(Debug, Args)]
pub struct OneQueue {
    /// The queue's topic
    pub topic: String,
    /// The queue's group [default: that of the topic's only queue]
    pub group: Option<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// The partition that a command is limited to.
#[derive(Clone, Copy, Debug, Args)]
pub struct OnlyPartition {
    /// Only this partition
    #[arg(short, long, value_name = "N", allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
}

/// The dead letters that a command is limited to.
#[derive(Clone, Debug, Args)]
pub struct OnlyDeaths {
    /// Only dead letters with this cause
    #[arg(long, value_enum)]
    pub cause: Option<Cause>,
    /// Only dead letters with exactly this reason, as queue reasons lists it
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub reason: Option<String>,
}

/// Why a record is a dead letter.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Cause {
    /// A consumer has rejected it
    Rejected,
    /// It has reached attempts.max
    Exhausted,
    /// Its time to live has passed
    Expired,
    /// The queue was too long
    Overflow,
}

/// The versions that the records of a command must still have.
#[derive(Clone, Debug, Args)]
pub struct IfVersions {
    /// For each offset, the version that queue peek -o wide has shown; records that have changed are skipped
    #[arg(long = "if-version", value_name = "VERSION", value_delimiter = ',', requires = "offsets")]
    pub versions: Vec<String>,
}

/// The time up to which a command applies.
#[derive(Clone, Copy, Debug, Args)]
pub struct AsOf {
    /// Skip records that were locked or have died after this time, e.g. -1h or 2027-01-09T15:00:00Z
    #[arg(long = "as-of", value_name = "TIME", value_parser = past_ms, allow_hyphen_values = true)]
    pub time_ms: Option<i64>,
}

/// `queue peek`.
#[derive(Debug, Args)]
pub struct QueuePeek {
    #[command(flatten)]
    pub queue: OneQueue,
    #[command(flatten)]
    pub only: OnlyPartition,
    /// Only records in this state
    #[arg(long, value_enum)]
    pub state: Option<State>,
    #[command(flatten)]
    pub deaths: OnlyDeaths,
    /// Begin at this offset
    #[arg(long, value_name = "OFFSET", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..))]
    pub from: i64,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 20)]
    pub count: usize,
}

/// The states of a record that is not settled.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum State {
    /// Available for delivery
    Ready,
    /// Delivered to a consumer and not yet acknowledged
    Locked,
    /// Waiting for its delivery time or its next retry
    Parked,
    /// A dead letter, which is not delivered unless it is redriven
    Dead,
}

/// `queue alter`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").args(["set", "unset"]).required(true).multiple(true))]
pub struct QueueAlter {
    #[command(flatten)]
    pub queue: OneQueue,
    /// Set a config, e.g. lock.ms=5m; mqctl queue describe -o wide explains them all
    #[arg(long, visible_alias = "config", value_name = "KEY=VALUE", value_parser = config)]
    pub set: Vec<(String, String)>,
    /// Reset a config to its default
    #[arg(long, value_name = "KEY")]
    pub unset: Vec<String>,
    /// Do not ask before a change that can delete records
    #[arg(short, long)]
    pub yes: bool,
}

/// `queue pause`.
#[derive(Debug, Args)]
pub struct QueuePause {
    #[command(flatten)]
    pub queue: OneQueue,
    /// Resume after this time, e.g. 30s [default: pause until mqctl queue resume]
    #[arg(long = "for", value_name = "DURATION", value_parser = mq_notation::time::parse_duration)]
    pub duration: Option<std::time::Duration>,
}

/// `queue redrive`.
#[derive(Debug, Args)]
pub struct QueueRedrive {
    #[command(flatten)]
    pub records: QueueRecords,
    #[command(flatten)]
    pub deaths: OnlyDeaths,
}

/// The records that `queue redrive` or `queue release` applies to.
#[derive(Debug, Args)]
pub struct QueueRecords {
    #[command(flatten)]
    pub queue: OneQueue,
    #[command(flatten)]
    pub only: OnlyPartition,
    /// Only the records at these offsets; needs -p if the topic has several partitions
    #[arg(long = "offset", value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(i64).range(0..))]
    pub offsets: Vec<i64>,
    #[command(flatten)]
    pub if_versions: IfVersions,
    #[command(flatten)]
    pub as_of: AsOf,
}

/// `queue release`.
#[derive(Debug, Args)]
pub struct QueueRelease {
    #[command(flatten)]
    pub records: QueueRecords,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only show what would be done
    #[arg(long, conflicts_with = "offsets")]
    pub dry_run: bool,
}

/// `queue cancel`.
#[derive(Debug, Args)]
pub struct QueueCancel {
    #[command(flatten)]
    pub queue: OneQueue,
    #[command(flatten)]
    pub only: OnlyPartition,
    /// The offsets of the records; needs -p if the topic has several partitions
    #[arg(long = "offset", value_name = "N", required = true, value_delimiter = ',',
        value_parser = clap::value_parser!(i64).range(0..))]
    pub offsets: Vec<i64>,
    #[command(flatten)]
    pub if_versions: IfVersions,
}

/// `queue recall`.
#[derive(Debug, Args)]
pub struct QueueRecall {
    /// The topic
    pub topic: String,
    #[command(flatten)]
    pub only: OnlyPartition,
    /// The offset of the record; needs -p if the topic has several partitions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub offset: i64,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `queue purge`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("condition").args(["cause", "reason", "time_ms"]).multiple(true).requires("dead"))]
pub struct QueuePurge {
    #[command(flatten)]
    pub delete: QueueDelete,
    #[command(flatten)]
    pub only: OnlyPartition,
    /// Purge only the dead letters
    #[arg(long)]
    pub dead: bool,
    #[command(flatten)]
    pub deaths: OnlyDeaths,
    #[command(flatten)]
    pub as_of: AsOf,
}

/// `queue delete`.
#[derive(Debug, Args)]
pub struct QueueDelete {
    #[command(flatten)]
    pub queue: OneQueue,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
}
