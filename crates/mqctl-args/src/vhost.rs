//! The commands about AMQP's virtual hosts and their policies.

use clap::{Args, Subcommand};

use crate::examples::vhost as examples;
use crate::exchange::InHost;
use crate::output::OutputArgs;

/// Virtual hosts.
#[derive(Debug, Subcommand)]
pub enum Vhost {
    /// List the virtual hosts
    #[command(after_help = examples::LIST)]
    List(OutputArgs),
    /// Create a virtual host, or replace its settings
    #[command(after_help = examples::CREATE)]
    Create(VhostCreate),
    /// Delete a virtual host with its queues and their messages
    #[command(after_help = examples::DELETE)]
    Delete(VhostDelete),
}

/// `vhost create`.
#[derive(Debug, Args)]
pub struct VhostCreate {
    /// The name of the virtual host
    pub name: String,
    /// A free-form description
    #[arg(long, value_name = "TEXT")]
    pub description: Option<String>,
    /// A tag for operators and tools
    #[arg(long = "tag", value_name = "TAG")]
    pub tags: Vec<String>,
    /// The type of durable queues that are declared without one [default: classic]
    #[arg(long, value_name = "TYPE", value_parser = ["classic", "quorum", "stream"])]
    pub default_queue_type: Option<String>,
    /// Fail if the virtual host exists, instead of replacing its settings
    #[arg(long)]
    pub create_only: bool,
    /// Only check whether it could be created
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `vhost delete`.
#[derive(Debug, Args)]
pub struct VhostDelete {
    /// The name of the virtual host
    pub name: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only show what would be deleted
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Policies.
#[derive(Debug, Subcommand)]
pub enum Policy {
    /// List the policies
    #[command(after_help = examples::POLICY_LIST)]
    List {
        /// Only the policies of this virtual host
        #[arg(long, value_name = "HOST")]
        vhost: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Add or replace a policy
    #[command(after_help = examples::POLICY_SET)]
    Set(PolicySet),
    /// Delete a policy
    #[command(after_help = examples::POLICY_DELETE)]
    Delete(PolicyDelete),
}

/// `policy set`.
#[derive(Debug, Args)]
pub struct PolicySet {
    /// The name of the policy
    pub name: String,
    /// A regular expression, which may match any part of a name
    pub pattern: String,
    /// The policy definition, as a JSON object with RabbitMQ's keys
    pub definition: String,
    /// The kind of object that the policy applies to
    #[arg(long, value_name = "KIND", default_value = "all",
        value_parser = ["all", "exchanges", "queues", "classic_queues", "quorum_queues", "streams"])]
    pub apply_to: String,
    /// If several policies match, only the one with the highest priority applies
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
    pub priority: i64,
    /// Fail if a policy has this name, instead of replacing it
    #[arg(long)]
    pub create_only: bool,
    /// Do not ask for confirmation if the policy can delete existing messages
    #[arg(short, long)]
    pub yes: bool,
    /// Only validate the policy, and count the queues that it would apply to
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub host: InHost,
}

/// `policy delete`.
#[derive(Debug, Args)]
pub struct PolicyDelete {
    /// The name of the policy
    pub name: String,
    /// Do not ask for confirmation, even if deleting the policy lowers a queue's limits and can delete existing messages
    #[arg(short, long)]
    pub yes: bool,
    /// Only check whether it could be deleted
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub host: InHost,
}
