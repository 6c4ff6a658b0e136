//! The commands of `mqctl`, with their flags and the parsers of their values. Doc comments are the help texts, and
//! `examples` has the examples below them. What the commands do is in the crate `mqctl`.
//!
//! This is a crate of its own because the code that clap derives is large. It runs once, so it is not optimised.

#![allow(missing_docs, reason = "a flattened field has the doc of its type")]

pub use mq_notation::units;

pub mod access;
pub mod auth_mode;
pub mod backup;
pub mod bench;
pub mod cluster;
pub mod connection;
pub mod debug;
pub mod definitions;
pub mod endpoint;
pub mod examples;
pub mod exchange;
pub mod group;
pub mod half;
pub mod job;
pub mod key;
mod key_values;
pub mod log;
pub mod mirror;
mod output;
mod produce;
pub mod queue;
pub mod rule;
pub mod schedule;
pub mod search;
pub mod standby;
pub mod state;
pub mod stats;
pub mod suggest;
pub mod transaction;
pub mod vhost;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use clap_complete::Shell;
use mq_notation::offset_range::{OffsetBound, OffsetRange};

use self::key_values::config;
pub use self::key_values::key_value;
pub use self::output::{OutputArgs, OutputFormat};
pub use self::produce::{Acks, Codec, Produce};

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, describe, change and delete topics
    #[command(subcommand, after_help = examples::TOPIC)]
    Topic(Topic),
    /// Send records from stdin, arguments or a file
    #[command(after_help = examples::PRODUCE)]
    Produce(Produce),
    /// Print records
    #[command(after_help = examples::CONSUME)]
    Consume(Consume),
    /// Search a topic on the broker for records that match a filter
    #[command(after_help = examples::search::SEARCH)]
    Search(search::Search),
    /// Rank topics, groups and queues by size, rate or lag; show the last hour or day
    #[command(subcommand, after_help = examples::stats::STATS)]
    Stats(stats::Stats),
    /// Show consumer groups and their lag; reset their offsets
    #[command(subcommand, after_help = examples::GROUP)]
    Group(group::Group),
    /// Show queues and their records; redrive, cancel and purge records
    #[command(subcommand, after_help = examples::queue::QUEUE)]
    Queue(queue::Queue),
    /// Enqueue a job with an ID; show its status and result; cancel or reschedule it
    #[command(subcommand, after_help = examples::job::JOB)]
    Job(job::Job),
    /// Set, list, pause, run and delete recurring schedules, which append a record at each tick
    #[command(subcommand, after_help = examples::schedule::SCHEDULE)]
    Schedule(schedule::Schedule),
    /// Show Kafka transactions; abort one that blocks consumers
    #[command(subcommand, after_help = examples::transaction::TRANSACTION)]
    Transaction(transaction::Transaction),
    /// Prepare, list, commit and roll back half messages, which are invisible until committed
    #[command(subcommand, after_help = examples::transaction::HALF)]
    Half(half::Half),
    /// Show, create and bind AMQP exchanges; publish a message, or trace its route
    #[command(subcommand, after_help = examples::exchange::EXCHANGE)]
    Exchange(exchange::Exchange),
    /// Create, list and delete AMQP virtual hosts
    #[command(subcommand, after_help = examples::vhost::VHOST)]
    Vhost(vhost::Vhost),
    /// Apply arguments to AMQP queues and exchanges whose names match a pattern
    #[command(subcommand, after_help = examples::vhost::POLICY)]
    Policy(vhost::Policy),
    /// Make topics, queues, schedules, users, ACLs and quotas match a state file
    #[command(after_help = examples::APPLY)]
    Apply(state::Apply),
    /// Write the cluster's topics, queues, schedules, users, ACLs and quotas as a state file
    #[command(after_help = examples::EXPORT)]
    Export(state::Export),
    /// Import RabbitMQ definitions from a file or a running RabbitMQ; export mq's definitions
    #[command(subcommand, after_help = examples::vhost::DEFINITIONS)]
    Definitions(definitions::Definitions),
    /// Take, list, verify and restore backups
    #[command(subcommand, after_help = examples::backup::BACKUP)]
    Backup(backup::Backup),
    /// Run a standby cluster, and fail over or switch over to it
    #[command(subcommand, after_help = examples::standby::STANDBY)]
    Standby(standby::Standby),
    /// Manage which cluster owns an archive in the object store
    #[command(subcommand, after_help = examples::backup::CLAIM)]
    Store(backup::Store),
    /// List and close client connections on all ports
    #[command(subcommand, after_help = examples::connection::CONNECTION)]
    Connection(connection::ClientConnection),
    /// Show the cluster and its health; drain, remove and rebalance brokers
    #[command(subcommand, after_help = examples::CLUSTER)]
    Cluster(cluster::Cluster),
    /// List partitions; reassign their replicas and transfer leadership
    #[command(subcommand, after_help = examples::PARTITION)]
    Partition(cluster::Partition),
    /// Explain why a partition, group or queue is stuck, since when, and how to fix it
    #[command(subcommand, after_help = examples::EXPLAIN)]
    Explain(cluster::Explain),
    /// Collect diagnostic information about the cluster for troubleshooting
    #[command(subcommand, after_help = examples::DEBUG_BUNDLE)]
    Debug(debug::Debugging),
    /// Show the authenticated user; set the authorization mode
    #[command(subcommand, after_help = examples::access::AUTH)]
    Auth(access::Auth),
    /// Create, list, change and delete users
    #[command(subcommand, after_help = examples::access::USER)]
    User(access::User),
    /// Create, list and delete the access keys that authenticate RocketMQ clients
    #[command(subcommand, after_help = examples::access::KEY)]
    Key(key::Key),
    /// Create, list and delete roles
    #[command(subcommand, after_help = examples::access::ROLE)]
    Role(access::Role),
    /// Manage access control lists (ACLs), and explain authorization decisions
    #[command(subcommand, after_help = examples::access::ACL)]
    Acl(access::Acl),
    /// Manage users' per-broker quotas (rate limits)
    #[command(subcommand, after_help = examples::access::QUOTA)]
    Quota(access::Quota),
    /// Save brokers, certificates and credentials as named connection profiles
    #[command(subcommand, after_help = examples::access::PROFILE)]
    Profile(access::Profile),
    /// Copy topics and consumer group offsets from a Kafka cluster
    #[command(after_help = examples::MIRROR)]
    Mirror(mirror::Mirror),
    /// Read, check and repair the logs of a stopped broker
    #[command(subcommand, after_help = examples::LOG)]
    Log(log::Log),
    /// Measure throughput and latency
    #[command(subcommand, after_help = examples::BENCH)]
    Bench(bench::Bench),
    /// Generate certificates, shell completion scripts or man pages
    #[command(subcommand, after_help = examples::GENERATE)]
    Generate(Generate),
    /// Check that each broker in --brokers is ready: exit code 0 if so, else 10
    #[command(after_help = examples::HEALTHCHECK)]
    Healthcheck {
        /// How long to wait for a response
        #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = mq_notation::time::parse_duration)]
        timeout: std::time::Duration,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Print the version
    #[command(after_help = examples::VERSION)]
    Version(OutputArgs),
}

/// Create, list, describe, change and delete topics.
#[derive(Debug, Subcommand)]
pub enum Topic {
    /// Create topics
    #[command(after_help = examples::TOPIC_CREATE)]
    Create(TopicCreate),
    /// List topics
    #[command(after_help = examples::TOPIC_LIST)]
    List {
        /// Only topics whose whole name matches this expression (RE2)
        #[arg(long, value_name = "REGEX")]
        pattern: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show topics with their partitions and configs
    #[command(after_help = examples::TOPIC_DESCRIBE)]
    Describe {
        /// Names of the topics
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Change configs, or add partitions
    #[command(after_help = examples::TOPIC_ALTER)]
    Alter(TopicAlter),
    /// Show or change the default configs, which apply unless a topic overrides them
    #[command(after_help = examples::TOPIC_DEFAULTS)]
    Defaults(TopicDefaults),
    /// Move topics to the trash, or delete them permanently
    #[command(after_help = examples::TOPIC_DELETE)]
    Delete(TopicDelete),
    /// Delete the oldest records, up to an offset
    #[command(after_help = examples::TOPIC_TRIM)]
    Trim(TopicTrim),
    /// List, restore and purge deleted topics
    #[command(subcommand, after_help = examples::TRASH)]
    Trash(Trash),
}

/// `topic create`.
#[derive(Debug, Args)]
pub struct TopicCreate {
    /// Names of the topics
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Partitions of each topic [default: the broker's setting]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Replicas of each partition [default: the broker's setting]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    pub replication_factor: Option<i32>,
    /// Set a topic config, e.g. retention.ms=7d or retention.bytes=1GB
    #[arg(short, long = "config", visible_alias = "set", value_name = "KEY=VALUE", value_parser = config)]
    pub configs: Vec<(String, String)>,
    /// Succeed if the topic exists with these settings, or with more partitions
    #[arg(long)]
    pub if_not_exists: bool,
    /// Only check whether the topics could be created
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `topic alter`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").args(["set", "unset", "partitions"]).required(true).multiple(true))]
pub struct TopicAlter {
    /// Name of the topic
    pub topic: String,
    /// Set a topic config, e.g. retention.ms=7d or retention.bytes=1GB
    #[arg(long, visible_alias = "config", value_name = "KEY=VALUE", value_parser = config)]
    pub set: Vec<(String, String)>,
    /// Reset a topic config to its default
    #[arg(long, value_name = "KEY")]
    pub unset: Vec<String>,
    /// Add partitions up to this total; this changes which partition a key maps to
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    pub partitions: Option<i32>,
    /// Add them although the topic is compacted or has a queue with key.order; stop its producers first
    #[arg(long, requires = "partitions")]
    pub move_keys: bool,
    /// Do not ask before a change that can delete records
    #[arg(short, long)]
    pub yes: bool,
    /// Only check whether the change would be accepted
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `topic defaults`.
#[derive(Debug, Args)]
pub struct TopicDefaults {
    /// Set a default, e.g. retention.ms=30d; it also applies to existing topics
    #[arg(long, value_name = "KEY=VALUE", value_parser = config)]
    pub set: Vec<(String, String)>,
    /// Reset a config to its built-in default
    #[arg(long, value_name = "KEY")]
    pub unset: Vec<String>,
    /// Do not ask before a change that can delete records
    #[arg(short, long)]
    pub yes: bool,
    /// Only check whether the change would be accepted
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `topic delete`.
#[derive(Debug, Args)]
pub struct TopicDelete {
    /// Names of the topics
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Delete permanently instead of moving to the trash
    #[arg(long)]
    pub purge: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only check whether the topics could be deleted
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `topic trim`.
#[derive(Debug, Args)]
pub struct TopicTrim {
    /// Name of the topic
    pub topic: String,
    /// The first record to keep: an offset, end, -N (keep the last N records), or @TIME (append time, written as for
    /// consume -o)
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    pub to: OffsetBound,
    /// Only these partitions
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',', allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(0..))]
    pub partitions: Vec<i32>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only check whether the records could be deleted
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// List, restore and purge deleted topics.
#[derive(Debug, Subcommand)]
pub enum Trash {
    /// List deleted topics that can still be restored
    #[command(after_help = examples::TRASH_LIST)]
    List(OutputArgs),
    /// Restore a deleted topic
    #[command(after_help = examples::TRASH_RESTORE)]
    Restore {
        /// Name or id of the topic
        topic: String,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Permanently remove a deleted topic now
    #[command(after_help = examples::TRASH_PURGE)]
    Purge(TrashPurge),
}

/// `topic trash purge`.
#[derive(Debug, Args)]
pub struct TrashPurge {
    /// Name or id of the topic
    pub topic: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only check whether the topic could be removed
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `consume`.
#[derive(Debug, Args)]
pub struct Consume {
    /// Topics to read
    #[arg(required_unless_present = "pattern", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Where to begin: start, end, N, -N (the last N of each partition) or @TIME. FROM:TO stops at TO or the current
    /// end, whichever is first. @TIME is the append time: @-1h, @2026-01-31 or @2026-01-31T12:00 (local time),
    /// @2026-01-31T12:00:00Z, @1769860800 (s or ms since 1970)
    #[arg(short, long, value_name = "OFFSET", default_value = "start", allow_hyphen_values = true)]
    pub offset: OffsetRange,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Only these partitions
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',', allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(0..))]
    pub partitions: Vec<i32>,
    /// How records are printed; json prints one object per line
    #[arg(short = 'f', long = "format", value_name = "FORMAT", default_value = "%v\\n")]
    pub format: String,
    /// Wait for new records; the default unless the offset is a range FROM:TO
    #[arg(long)]
    pub follow: bool,
    /// json means the same as -f json; the short form -o is taken by the offset
    #[arg(long = "output", id = "leaf_output", value_name = "FORMAT", value_enum)]
    pub output: Option<OutputFormat>,
    /// Consume from this group's queue, creating it if necessary; each record goes to one consumer
    #[arg(long, value_name = "GROUP", group = "settling", conflicts_with_all = ["group", "offset", "partitions"])]
    pub queue: Option<String>,
    /// With --queue or -g, run this shell command for each record, which it gets on stdin in the format of -f. The
    /// record is acknowledged or committed if the command exits with 0
    #[arg(long, value_name = "COMMAND", requires = "settling")]
    pub exec: Option<String>,
    /// End a command of --exec that runs for longer than this, and count it as failed [default: 30m]
    #[arg(long, value_name = "DURATION", requires = "exec", value_parser = mq_notation::time::parse_duration)]
    pub hold_time: Option<std::time::Duration>,
    /// With --queue or -g, acknowledge or commit records as soon as they are written to stdout, even if its reader
    /// never processes them. Required to print more than one record to a pipe
    #[arg(long, requires = "settling", conflicts_with = "exec")]
    pub auto_ack: bool,
    #[command(flatten)]
    pub member: Member,
}

/// The options of `consume` for a member of a group.
#[derive(Debug, Args)]
#[command(next_help_heading = "Consumer group")]
#[group(conflicts_with = "partitions")]
pub struct Member {
    /// Join this consumer group and resume from its committed offsets; -o applies only to partitions without one
    #[arg(short, long, group = "settling")]
    pub group: Option<String>,
    /// Also read all current and future topics whose whole name matches
    #[arg(long, value_name = "REGEX", requires = "group", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub pattern: Option<String>,
    /// How long the member keeps its partitions while disconnected [default: the broker's setting]
    #[arg(long, value_name = "DURATION", requires = "group", value_parser = mq_notation::time::parse_duration)]
    pub session_timeout: Option<std::time::Duration>,
    /// Join as a static member, which keeps its partitions if it restarts within the session timeout
    #[arg(long, value_name = "ID", requires = "group")]
    pub instance_id: Option<String>,
    /// Where to continue if the group's offset no longer exists [default: fail]
    #[arg(long, value_name = "WHERE", requires = "group", value_enum)]
    pub out_of_range: Option<OutOfRange>,
}

/// What a member does about an offset that is out of range.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum OutOfRange {
    Fail,
    #[value(alias = "earliest")]
    Start,
    #[value(alias = "latest")]
    End,
}

/// Files for other tools.
#[derive(Debug, Subcommand)]
pub enum Generate {
    /// Generate a CA, TLS certificates for clients and the brokers in --brokers, and an initial password
    #[command(after_help = examples::access::CERTS)]
    Certs(access::GenerateCerts),
    /// Print a completion script for a shell
    #[command(after_help = examples::COMPLETION)]
    Completion {
        /// The shell
        shell: Shell,
    },
    /// Write a man page for each command
    #[command(after_help = examples::MAN)]
    Man {
        /// The directory for the pages
        dir: PathBuf,
    },
}
