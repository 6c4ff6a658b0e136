//! The arguments of `mqctl log`. Doc comments are the help texts.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueHint};

use crate::examples;
use crate::output::OutputArgs;

/// The logs of a stopped broker.
#[derive(Debug, Subcommand)]
pub enum Log {
    /// Print every entry of the logs, or their records
    #[command(after_help = examples::LOG_DUMP)]
    Dump(LogDump),
    /// Check every byte; exit with 10 if anything is wrong
    #[command(after_help = examples::LOG_VERIFY)]
    Verify(LogDirectory),
    /// Truncate the damaged tails of logs that have no other replica, and recover damaged state; no bytes are deleted
    #[command(after_help = examples::LOG_REPAIR)]
    Repair(LogRepair),
}

/// `log dump` and `log verify`.
#[derive(Debug, Args)]
pub struct LogDirectory {
    /// A broker's data directory
    #[arg(value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
    /// Only this Raft group (0 is the controller, partitions begin at 1024)
    #[arg(long, value_name = "ID")]
    pub quorum: Option<u64>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `log dump`.
#[derive(Debug, Args)]
pub struct LogDump {
    #[command(flatten)]
    pub logs: LogDirectory,
    /// Print all intact records, also those after damage, in the format that produce -f json reads
    #[arg(long)]
    pub records: bool,
    /// Only the records of this topic
    #[arg(long, requires = "records")]
    pub topic: Option<String>,
    /// Only the records from this offset on
    #[arg(long, value_name = "OFFSET", requires = "records")]
    pub from_offset: Option<u64>,
    /// Include the records of transactions whose outcome is not in the log
    #[arg(long, requires = "records")]
    pub undecided: bool,
}

/// `log repair`.
#[derive(Debug, Args)]
pub struct LogRepair {
    /// A broker's data directory
    #[arg(value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
    /// Only print what a repair would do; exit with 10 if anything is wrong
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}
