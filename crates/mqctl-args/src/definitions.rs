//! The commands that import and export RabbitMQ's definitions.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueHint};

use crate::examples::vhost as examples;
use crate::output::OutputArgs;

/// Virtual hosts, users, permissions, policies, exchanges, queues and bindings, as RabbitMQ writes them.
#[derive(Debug, Subcommand)]
pub enum Definitions {
    /// Import definitions from a file or a running RabbitMQ; users keep their passwords
    #[command(after_help = examples::IMPORT)]
    Import(Import),
    /// Write the definitions of this cluster in RabbitMQ's format
    #[command(after_help = examples::EXPORT)]
    Export(Export),
}

/// `definitions import`.
#[derive(Debug, Args)]
pub struct Import {
    /// A file, - for stdin, or the URL of RabbitMQ's management API
    #[arg(value_name = "FILE|URL", value_hint = ValueHint::FilePath)]
    pub source: String,
    /// Import the definitions of a single virtual host, into the one with this name
    #[arg(long, value_name = "HOST")]
    pub vhost: Option<String>,
    /// Skip definitions that mq does not support
    #[arg(long)]
    pub skip_unsupported: bool,
    /// Merge users with existing users of the same name, and attach queues to existing topics
    #[arg(long)]
    pub allow_collisions: bool,
    /// Only check the definitions, and list what would be lost
    #[arg(long)]
    pub dry_run: bool,
    /// Authenticate to RabbitMQ as this administrator; the password comes from --from-password-file, MQ_FROM_PASSWORD
    /// or a prompt
    #[arg(long, value_name = "NAME")]
    pub from_user: Option<String>,
    /// The file with the password of --from-user
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "from_user")]
    pub from_password_file: Option<PathBuf>,
    /// Trust this certificate authority for RabbitMQ's https [default: the system's]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub from_ca: Option<PathBuf>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `definitions export`.
#[derive(Debug, Args)]
pub struct Export {
    /// The file to write [default: stdout]
    #[arg(value_hint = ValueHint::FilePath)]
    pub file: Option<PathBuf>,
    /// Only the policies, exchanges, queues and bindings of this virtual host
    #[arg(long, value_name = "HOST")]
    pub vhost: Option<String>,
}
