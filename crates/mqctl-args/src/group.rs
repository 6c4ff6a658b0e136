//! The commands that show and change consumer groups.

use clap::{Args, Subcommand};
use mq_client::v1::TopicPartition;

use crate::cluster::topic_partition;
use crate::examples;
use crate::output::OutputArgs;
use mq_notation::offset_range::OffsetBound;

/// Consumer groups.
#[derive(Debug, Subcommand)]
pub enum Group {
    /// List consumer groups
    #[command(after_help = examples::GROUP_LIST)]
    List {
        /// Only groups whose whole name matches this expression (RE2)
        #[arg(long, value_name = "REGEX")]
        pattern: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show a group's members, committed offsets and lag
    #[command(after_help = examples::GROUP_DESCRIBE)]
    Describe(OneGroup),
    /// Reset the committed offsets of a group that has no members
    #[command(after_help = examples::GROUP_SEEK)]
    Seek(GroupSeek),
    /// List past commits and seeks, newest first
    #[command(after_help = examples::GROUP_HISTORY)]
    History(GroupHistory),
    /// Undo the last seek of a group that has no members
    #[command(after_help = examples::GROUP_UNDO)]
    Undo {
        #[command(flatten)]
        change: GroupChange,
        /// Refuse if the offsets have changed since the --dry-run that printed this version
        #[arg(long, value_name = "VERSION")]
        if_version: Option<String>,
    },
    /// Remove a member and reassign its partitions without waiting for its session timeout
    #[command(after_help = examples::GROUP_REMOVE_MEMBER)]
    RemoveMember {
        #[command(flatten)]
        change: GroupChange,
        /// The member's id, or the instance id of a static member
        member: String,
    },
    /// Delete a group that has no members, including its offsets and their history
    #[command(after_help = examples::GROUP_DELETE)]
    Delete {
        #[command(flatten)]
        change: GroupChange,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// `group describe` and `explain group`.
#[derive(Debug, Args)]
pub struct OneGroup {
    /// Name of the group
    pub group: String,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// The arguments of every change of a group.
#[derive(Debug, Args)]
pub struct GroupChange {
    /// Name of the group
    pub group: String,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `group seek`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("target").args(["to", "by"]).required(true))]
pub struct GroupSeek {
    #[command(flatten)]
    pub change: GroupChange,
    /// The next record to read: earliest, latest, an offset, -N (the last N of each partition), or @TIME (append
    /// time, written as for consume -o)
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    pub to: Option<OffsetBound>,
    /// Shift each offset by this amount, within the bounds of the log; negative values rewind
    #[arg(long, visible_alias = "shift-by", value_name = "COUNT", allow_negative_numbers = true)]
    pub by: Option<i64>,
    /// Only these topics; also creates the group if it does not exist [default: all topics of the group]
    #[arg(short, long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    pub topics: Vec<String>,
    /// Only these partitions of each topic
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',', allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(0..))]
    pub partitions: Vec<i32>,
    /// Only partitions whose committed offset lies outside the log
    #[arg(long)]
    pub out_of_range: bool,
}

/// `group history`.
#[derive(Debug, Args)]
pub struct GroupHistory {
    /// Name of the group
    pub group: String,
    /// Only this partition, e.g. orders/3
    #[arg(value_name = "TOPIC/N", value_parser = topic_partition)]
    pub partition: Option<TopicPartition>,
    /// Stop after this many changes
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 100)]
    pub count: usize,
    #[command(flatten)]
    pub output: OutputArgs,
}
