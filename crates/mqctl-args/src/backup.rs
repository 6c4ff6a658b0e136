//! The commands about backups and the store.

use super::access::Change;
use crate::examples::backup::{CLAIM, CREATE, ENABLE, GAPS, LIST, REPLACE, RESTORE, VERIFY};
use crate::output::OutputArgs;
use crate::units::{duration_ms, past_ms};
use clap::{Args, Subcommand, ValueHint};
use mq_client::v1;
use std::path::PathBuf;

/// Backups.
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Take a backup that is kept until it is deleted
    #[command(after_help = CREATE)]
    Create {
        /// The backup's name [default: the current time]
        #[arg(long)]
        name: Option<String>,
        /// Return as soon as the cluster has accepted the request
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Enable scheduled backups; the store must be outside the broker's data directory
    #[command(after_help = ENABLE)]
    Enable {
        /// The interval between backups
        #[arg(long, value_name = "TIME", default_value = "5m", value_parser = positive_ms)]
        every: i64,
        /// How long backups are retained [default: the previous setting, or 7d]
        #[arg(long, value_name = "TIME", value_parser = positive_ms)]
        keep: Option<i64>,
        #[command(flatten)]
        change: Change,
    },
    /// Disable scheduled backups; existing backups still expire as planned
    #[command(after_help = ENABLE)]
    Disable(Change),
    /// Show the object store, the schedule, the last backup, and operations in progress
    #[command(after_help = ENABLE)]
    Status(OutputArgs),
    /// List the backups in the object store, including those of other clusters
    #[command(after_help = LIST)]
    List {
        #[command(flatten)]
        store: DirectStore,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Verify that a backup is complete in the object store; exit with 1 if it is not
    #[command(after_help = VERIFY)]
    Verify {
        #[command(flatten)]
        which: Which,
        /// Read every byte instead of only the index of each object
        #[arg(long)]
        deep: bool,
        #[command(flatten)]
        store: DirectStore,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Restore a single topic, or a whole cluster into this empty cluster
    #[command(after_help = RESTORE)]
    Restore(Restore),
    /// List the offsets that the last restore skipped
    #[command(after_help = GAPS)]
    Gaps(OutputArgs),
    /// Delete a backup
    #[command(after_help = CREATE)]
    Delete {
        /// The backup's name or number
        name: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
}

/// The store.
#[derive(Debug, Subcommand)]
pub enum Store {
    /// Reclaim the archive after a copy of this cluster has used it, so that deletions resume
    #[command(after_help = CLAIM)]
    Claim {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Continue with an empty object store after the old one was permanently lost
    #[command(after_help = REPLACE)]
    Replace {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
}

/// `backup restore`.
#[derive(Debug, Args)]
pub struct Restore {
    #[command(flatten)]
    pub which: Which,
    /// Only this topic, with its queues and the offsets of its groups
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub topic: Option<String>,
    /// Restore the topic under this name
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    pub new_name: Option<String>,
    /// Skip damaged or missing data, and print the missing offsets
    #[arg(long, conflicts_with = "cancel")]
    pub skip_damaged: bool,
    /// Cancel the restore in progress, and delete the data that it has loaded
    #[arg(long, conflicts_with_all = ["topic", "backup", "at", "archive"])]
    pub cancel: bool,
    /// Return as soon as the restore has started
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub change: Change,
}

/// Which backup is meant.
#[derive(Debug, Args)]
pub struct Which {
    /// The backup's name or number [default: the newest]
    pub backup: Option<String>,
    /// The newest backup up to this time: @-1h, or @2026-03-01T12:00:00
    #[arg(long, value_name = "TIME", value_parser = past_ms, allow_hyphen_values = true)]
    pub at: Option<i64>,
    /// The archive to use, if the store holds archives of several clusters
    #[arg(long, value_name = "ID")]
    pub archive: Option<String>,
}

/// A store to read without a cluster.
#[derive(Debug, Args)]
pub struct DirectStore {
    /// Read this store directly, without a broker: a directory, s3://BUCKET/PREFIX, gs://… or az://…
    #[arg(long, value_name = "URL", value_hint = ValueHint::DirPath)]
    pub store: Option<String>,
    /// A file with the store's credentials [default: AWS_ACCESS_KEY_ID and related environment variables]
    #[arg(long, value_name = "FILE", requires = "store")]
    pub store_credentials: Option<PathBuf>,
    /// The certificate authorities of the store [default: the system's]
    #[arg(long, value_name = "FILE", requires = "store")]
    pub store_ca: Option<PathBuf>,
    /// Allow the credentials of this machine's role, which are fetched from a metadata endpoint
    #[arg(long, requires = "store")]
    pub machine_credentials: bool,
}

fn positive_ms(text: &str) -> Result<i64, &'static str> {
    duration_ms(text).filter(|ms| *ms > 0).ok_or("expected a time such as 30s, 5m or 7d")
}

impl From<Which> for v1::BackupSelector {
    fn from(Which { backup, at, archive }: Which) -> v1::BackupSelector {
        v1::BackupSelector {
            backup: backup.unwrap_or_default(),
            at_ms: at,
            archive_id: archive.unwrap_or_default(),
        }
    }
}
