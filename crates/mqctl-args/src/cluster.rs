//! The commands that show and change a cluster: `cluster`, `partition` and `explain`.

use std::time::Duration;

use clap::{Args, Subcommand};
use mq_client::v1::TopicPartition;

use crate::auth_mode::AuthMode;
use crate::examples;
use crate::group::OneGroup;
use crate::output::OutputArgs;

/// The cluster and its brokers.
#[derive(Debug, Subcommand)]
pub enum Cluster {
    /// Show the cluster's id, its controller, its level and its brokers
    #[command(after_help = examples::CLUSTER_INFO)]
    Info(OutputArgs),
    /// List all health findings; exit with 10 if any is an error
    #[command(after_help = examples::CLUSTER_HEALTH)]
    Health {
        /// Check every two seconds and print changes, until Ctrl-C
        #[arg(short, long)]
        watch: bool,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// List the brokers
    #[command(after_help = examples::CLUSTER_BROKERS)]
    Brokers(OutputArgs),
    /// Show each broker's disk usage and largest topics
    #[command(after_help = examples::CLUSTER_DISKS)]
    Disks(ClusterDisks),
    /// Check that every Raft group (quorum) keeps an in-sync majority if a broker stops; exit with 10 if not, or if
    /// unknown
    #[command(after_help = examples::CLUSTER_CAN_STOP)]
    CanStop {
        #[command(flatten)]
        broker: BrokerChoice,
        /// Wait this long before the first check, so that a load balancer can stop sending new connections to the broker
        #[arg(long, value_name = "DURATION", value_parser = mq_notation::time::parse_duration)]
        delay: Option<Duration>,
        /// Keep retrying for this long until the broker can be stopped
        #[arg(long, value_name = "DURATION", value_parser = mq_notation::time::parse_duration)]
        wait: Option<Duration>,
        /// Restart --wait whenever a quorum that has a leader needs the broker and this host name resolves; also retry
        /// failed checks
        #[arg(long, value_name = "HOST", requires = "wait")]
        hold_while_resolves: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Move all replicas, or only leadership, off a broker
    #[command(after_help = examples::CLUSTER_DRAIN)]
    Drain(ClusterDrain),
    /// Allow a drained broker to lead and host replicas again
    #[command(after_help = examples::CLUSTER_UNDRAIN)]
    Undrain(ClusterUndrain),
    /// Remove (decommission) a broker that is drained or permanently lost
    #[command(after_help = examples::CLUSTER_REMOVE)]
    Remove(ClusterRemove),
    /// Spread the replicas evenly over the brokers
    #[command(after_help = examples::CLUSTER_REBALANCE)]
    Rebalance(SlowChange),
    /// Finalize a rolling upgrade and enable the new version's features
    #[command(after_help = examples::CLUSTER_RAISE_LEVEL)]
    RaiseLevel(ClusterRaiseLevel),
}

/// `cluster disks`.
#[derive(Debug, Args)]
pub struct ClusterDisks {
    /// Only the broker with this id
    #[arg(value_parser = broker_id)]
    pub broker: Option<i32>,
    /// Show the largest partitions instead of the largest topics
    #[arg(long)]
    pub partitions: bool,
    /// Number of topics or partitions to show per broker
    #[arg(short = 'n', long, default_value_t = 5, value_parser = clap::value_parser!(i32).range(1..=100))]
    pub count: i32,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// The options of a change that the cluster carries out in the background.
#[derive(Clone, Copy, Debug, Args)]
pub struct SlowChange {
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
    /// Return as soon as the change has begun
    #[arg(long, conflicts_with = "timeout")]
    pub no_wait: bool,
    /// Stop waiting after this time and exit with 1; the change continues
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = mq_notation::time::parse_duration)]
    pub timeout: Duration,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// A broker, named by its id or as the one that is called.
#[derive(Clone, Copy, Debug, Args)]
#[group(required = true, multiple = false)]
pub struct BrokerChoice {
    /// The id of the broker
    #[arg(value_name = "BROKER", value_parser = broker_id)]
    pub id: Option<i32>,
    /// Select the broker at the address given by --brokers
    #[arg(long = "self")]
    pub is_self: bool,
}

/// `cluster drain`.
#[derive(Debug, Args)]
pub struct ClusterDrain {
    #[command(flatten)]
    pub broker: BrokerChoice,
    /// Move only leadership and leave the replicas in place, e.g. before a restart
    #[arg(long)]
    pub leaders_only: bool,
    #[command(flatten)]
    pub change: SlowChange,
}

/// `cluster undrain`.
#[derive(Debug, Args)]
pub struct ClusterUndrain {
    #[command(flatten)]
    pub broker: BrokerChoice,
    /// Undo only a --leaders-only drain, e.g. after a restart
    #[arg(long)]
    pub leaders_only: bool,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `cluster remove`.
#[derive(Debug, Args)]
pub struct ClusterRemove {
    /// The id of the broker
    #[arg(value_parser = broker_id)]
    pub broker: i32,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub change: SlowChange,
}

/// `cluster raise-level`.
#[derive(Debug, Args)]
pub struct ClusterRaiseLevel {
    /// The new level [default: the newest that all brokers support]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    pub level: Option<i32>,
    /// Confirm the cluster's authorization mode; required to reach level 16 in observe mode, or with only an OIDC issuer
    #[arg(long, value_name = "MODE")]
    pub auth_mode: Option<AuthMode>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Partitions.
#[derive(Debug, Subcommand)]
pub enum Partition {
    /// List partitions with their leaders, replicas and offsets
    #[command(after_help = examples::PARTITION_LIST)]
    List(PartitionList),
    /// Reassign the replicas of a partition to other brokers
    #[command(after_help = examples::PARTITION_MOVE)]
    Move(PartitionMove),
    /// Make another replica the leader of a partition
    #[command(after_help = examples::PARTITION_TRANSFER)]
    Transfer(PartitionTransfer),
    /// Recover a partition that has permanently lost its majority; acknowledged records may be lost
    #[command(after_help = examples::PARTITION_RECOVER)]
    Recover(PartitionRecover),
}

/// `partition list`. Several filters choose the partitions that any of them chooses.
#[derive(Debug, Args)]
pub struct PartitionList {
    /// Only partitions of these topics
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Only partitions without a leader
    #[arg(long)]
    pub leaderless: bool,
    /// Only partitions that have a leader, but too few replicas in sync
    #[arg(long)]
    pub under_replicated: bool,
    /// Only partitions whose replicas are being moved
    #[arg(long)]
    pub moving: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `partition move`.
#[derive(Debug, Args)]
pub struct PartitionMove {
    /// The partition, e.g. orders/3
    #[arg(value_name = "TOPIC/N", value_parser = topic_partition)]
    pub partition: TopicPartition,
    /// The ids of all brokers that should have a replica, the preferred leader first
    #[arg(long, required = true, value_name = "A,B,C", value_delimiter = ',', value_parser = broker_id)]
    pub to: Vec<i32>,
    /// Do not ask for confirmation if the partition gets fewer replicas
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub change: SlowChange,
}

/// `partition transfer`.
#[derive(Debug, Args)]
pub struct PartitionTransfer {
    /// The partition, e.g. orders/3
    #[arg(value_name = "TOPIC/N", value_parser = topic_partition)]
    pub partition: TopicPartition,
    /// The id of the new leader [default: chosen by the current leader]
    #[arg(long, value_name = "BROKER", value_parser = broker_id)]
    pub to: Option<i32>,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `partition recover`.
#[derive(Debug, Args)]
pub struct PartitionRecover {
    /// The partition, e.g. orders/3
    #[arg(value_name = "TOPIC/N", value_parser = topic_partition)]
    pub partition: TopicPartition,
    /// If no replica survives: discard all records and restart at offset 0
    #[arg(long)]
    pub give_up: bool,
    /// Only show what would be lost
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Why something makes no progress.
#[derive(Debug, Subcommand)]
pub enum Explain {
    /// Explain why a partition is stuck, since when, and how to fix it; exit with 10 if there is an error
    #[command(after_help = examples::EXPLAIN)]
    Partition {
        /// The partition, e.g. orders/3
        #[arg(value_name = "TOPIC/N", value_parser = topic_partition)]
        partition: TopicPartition,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show a group's assignments, which members are stuck, since when, and how to fix it; exit with 10 if there is
    /// an error
    #[command(after_help = examples::EXPLAIN_GROUP)]
    Group(OneGroup),
    /// Show a queue's lock holders and what blocks delivery or log cleanup; exit with 10 if there is an error
    #[command(after_help = examples::queue::EXPLAIN)]
    Queue(super::queue::OneQueue),
}

pub(super) fn broker_id(text: &str) -> Result<i32, &'static str> {
    let id = text.parse().ok().filter(|id| *id > 0);
    id.ok_or("write the id of a broker, a number from 1 on; mqctl cluster brokers lists them")
}

pub(super) fn topic_partition(text: &str) -> Result<TopicPartition, &'static str> {
    let parsed = text.rsplit_once('/').and_then(|(topic, number)| Some((topic, number.parse().ok()?)));
    match parsed {
        Some((topic, partition @ 0..)) if !topic.is_empty() => {
            Ok(TopicPartition { topic: topic.to_owned(), partition, ..Default::default() })
        }
        _ => Err("write the topic, a slash and the partition's number, e.g. orders/0"),
    }
}
