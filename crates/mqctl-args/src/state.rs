//! The commands that apply and export state files.

use std::path::PathBuf;

use clap::{Args, ValueHint};

use crate::output::OutputArgs;

/// `apply`.
#[derive(Debug, Args)]
pub struct Apply {
    /// The state file (TOML), or - for stdin
    #[arg(value_hint = ValueHint::FilePath)]
    pub file: PathBuf,
    /// Only check the file, and print how it differs from the cluster
    #[arg(long)]
    pub dry_run: bool,
    /// As --dry-run, but exit with 3 if the file requires changes, and with 4 if it only lacks some objects
    #[arg(long)]
    pub check: bool,
    /// Also delete the users and ACLs that the file lacks
    #[arg(long)]
    pub prune: bool,
    /// Do not ask before changes that can delete records
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `export`.
#[derive(Debug, Args)]
pub struct Export {
    /// The file to write [default: stdout]
    #[arg(value_hint = ValueHint::FilePath)]
    pub file: Option<PathBuf>,
}
