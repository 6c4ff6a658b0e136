//! The commands about standby clusters.

use super::access::Change;
use crate::examples::standby::{HAND_OVER, PROMOTE, STANDBY, START, STOP};
use crate::output::OutputArgs;
use clap::{Args, Subcommand};

/// Standby clusters.
#[derive(Debug, Subcommand)]
pub enum Standby {
    /// Make this cluster a standby, which keeps applying the primary's newest backup
    #[command(after_help = START)]
    Start(Start),
    /// Show the cluster's role, and the lag of a standby
    #[command(after_help = STANDBY)]
    Status(OutputArgs),
    /// Apply the newest backup, open this standby to producers and consumers, and fence the primary
    #[command(after_help = PROMOTE)]
    Promote(Promote),
    /// Stop writes on this primary and take a last backup, for a switchover without loss
    #[command(after_help = HAND_OVER)]
    HandOver {
        /// Accept writes again after a hand-over or a fence, and dismiss the warnings about a promotion
        #[arg(long)]
        cancel: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Stop following the primary, and delete this standby's copy of its data
    #[command(after_help = STOP)]
    Stop {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
}

/// `standby start`.
#[derive(Debug, Args)]
pub struct Start {
    /// The primary's archive, if the store holds backups of several clusters
    #[arg(long, value_name = "ID")]
    pub archive: Option<String>,
    /// Move this cluster's topics to the trash, and replace its users and exchanges at the promotion
    #[arg(long)]
    pub replace: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Return without waiting for the first copy
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub change: Change,
}

/// `standby promote`.
#[derive(Debug, Args)]
pub struct Promote {
    /// Fail unless the backup with this number, or a later one, can be applied
    #[arg(long = "min-backup", value_name = "NUMBER", value_parser = clap::value_parser!(i64).range(1..))]
    pub required_backup: Option<i64>,
    /// Promote even if a backup is only partly applied, and print the missing offsets
    #[arg(long, conflicts_with = "required_backup")]
    pub accept_incomplete: bool,
    /// Fence the primary, so that it refuses writes, even if it appears to be running
    #[arg(long)]
    pub fence: bool,
    /// Do not fence the primary, so that both clusters accept writes
    #[arg(long, conflicts_with = "fence")]
    pub rehearsal: bool,
    /// Do not ask for confirmation on a terminal before fencing a primary that appears to be running
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub change: Change,
}
