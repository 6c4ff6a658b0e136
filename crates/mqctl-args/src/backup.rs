//! The commands about backups and the store.

use super::access::Change;
use crate::examples::backup::{CLAIM, CREATE, ENABLE, GAPS, LIST, REPLACE, RESTORE, VERIFY};
use crate::output::OutputArgs;
use crate::units::duration_ms;
use clap::{Args, Subcommand, ValueHint};
use mq_client::v1;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

/// Backups.
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Take a backup that is kept until it is deleted
    #[command(after_help = CREATE)]
    Create {
        /// The backup's name [default: the time]
        #[arg(long)]
        name: Option<String>,
        /// Return once the cluster has the request
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Take backups by a schedule
    #[command(after_help = ENABLE)]
    Enable {
        /// The time from one backup to the next
        #[arg(long, value_name = "TIME", default_value = "5m", value_parser = positive_ms)]
        every: i64,
        /// How far back the backups reach [default: as before, or 7d]
        #[arg(long, value_name = "TIME", value_parser = positive_ms)]
        keep: Option<i64>,
        #[command(flatten)]
        change: Change,
    },
    /// End the schedule. Its backups expire as they would have
    #[command(after_help = ENABLE)]
    Disable(Change),
    /// Show the store, the schedule, the last backup, and what is under way
    #[command(after_help = ENABLE)]
    Status(OutputArgs),
    /// List the backups in the store, also those of other clusters
    #[command(after_help = LIST)]
    List {
        #[command(flatten)]
        store: DirectStore,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Check that the store has all of a backup. Exits with 1 if it has not
    #[command(after_help = VERIFY)]
    Verify {
        #[command(flatten)]
        which: Which,
        /// Read every byte, and not only the index of each object
        #[arg(long)]
        deep: bool,
        #[command(flatten)]
        store: DirectStore,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Restore a whole cluster into this empty one, or one topic
    #[command(after_help = RESTORE)]
    Restore(Restore),
    /// List the offsets that the last restore has gone on without
    #[command(after_help = GAPS)]
    Gaps(OutputArgs),
    /// Delete a backup
    #[command(after_help = CREATE)]
    Delete {
        /// The backup's name or number
        name: String,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
}

/// The store.
#[derive(Debug, Subcommand)]
pub enum Store {
    /// Let this cluster delete from its archive again, after a copy of the cluster has used it
    #[command(after_help = CLAIM)]
    Claim {
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Go on with an empty store, after the old one was lost for good
    #[command(after_help = REPLACE)]
    Replace {
        /// Do not ask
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
    /// The name that the topic gets
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    pub new_name: Option<String>,
    /// Go on without what is damaged or lacking, and print which offsets are missing
    #[arg(long, conflicts_with = "cancel")]
    pub skip_damaged: bool,
    /// Give up the restore that is under way, and delete what it has loaded
    #[arg(long, conflicts_with_all = ["topic", "backup", "at", "archive"])]
    pub cancel: bool,
    /// Return once the cluster has begun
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
    #[arg(long, value_name = "TIME", value_parser = time_ms, allow_hyphen_values = true)]
    pub at: Option<i64>,
    /// The archive, if the store has those of several clusters
    #[arg(long, value_name = "ID")]
    pub archive: Option<String>,
}

/// A store to read without a cluster.
#[derive(Debug, Args)]
pub struct DirectStore {
    /// Read this store, and call no broker: a directory, s3://BUCKET/PREFIX, gs://… or az://…
    #[arg(long, value_name = "URL", value_hint = ValueHint::DirPath)]
    pub store: Option<String>,
    /// A file with the store's keys [default: AWS_ACCESS_KEY_ID and the like, in the environment]
    #[arg(long, value_name = "FILE", requires = "store")]
    pub store_credentials: Option<PathBuf>,
    /// The certificate authorities of the store [default: the system's]
    #[arg(long, value_name = "FILE", requires = "store")]
    pub store_ca: Option<PathBuf>,
    /// Allow the role of this machine, which calls a metadata address
    #[arg(long, requires = "store")]
    pub machine_credentials: bool,
}

fn positive_ms(text: &str) -> Result<i64, &'static str> {
    duration_ms(text).filter(|ms| *ms > 0).ok_or("expected a time such as 30s, 5m or 7d")
}

fn time_ms(text: &str) -> Result<i64, &'static str> {
    let (text, now) =
        (text.trim_start_matches('@'), SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
    let time_ms = match text.strip_prefix('-') {
        Some(ago) => duration_ms(ago).map(|ms| now.as_millis() as i64 - ms),
        None => mq_notation::time::parse_ms(text),
    };
    time_ms.ok_or("expected a time such as @-1h or @2026-03-01T12:00:00")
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
