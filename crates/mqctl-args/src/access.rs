//! The commands about who may do what: users, roles, rules, quotas, the mode, profiles and certificates.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::{ArgGroup, Args, Subcommand, ValueEnum, ValueHint};
use mq_client::v1::{Operation, Resource};

use crate::auth_mode::AuthMode;
use crate::output::OutputArgs;
use crate::{
    examples::access as examples,
    rule::{operation, resource},
};

/// The mode of the cluster.
#[derive(Debug, Subcommand)]
pub enum Auth {
    /// Show the authenticated user, and whether the broker enforces ACLs
    #[command(after_help = examples::AUTH, visible_alias = "whoami")]
    Status(OutputArgs),
    /// Enforce authorization: deny every request that no ACL allows
    #[command(after_help = examples::AUTH)]
    Enforce(Change),
    /// Allow all requests, and record in the audit log those that would be denied
    #[command(after_help = examples::AUTH)]
    Observe(Change),
    /// Disable authorization; users and ACLs are kept
    #[command(after_help = examples::AUTH)]
    Open(Change),
}

/// The options of every change.
#[derive(Clone, Copy, Debug, Args)]
pub struct Change {
    /// Validate the change without applying it
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// A change of something that has a name.
#[derive(Debug, Args)]
pub struct NamedChange {
    /// The name
    pub name: String,
    #[command(flatten)]
    pub change: Change,
}

/// Users.
#[derive(Debug, Subcommand)]
pub enum User {
    /// Create a user
    #[command(after_help = examples::USER_CREATE)]
    Create(UserCreate),
    /// List users with their roles
    #[command(after_help = examples::USER)]
    List(OutputArgs),
    /// Change a user's password or roles
    #[command(after_help = examples::USER_ALTER)]
    Alter(UserAlter),
    /// Delete a user and its ACLs, and end its sessions
    #[command(after_help = examples::USER)]
    Delete(Deletion),
}

/// Where a new password comes from.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct NewPassword {
    /// Prompt for the password
    #[arg(long)]
    pub ask_password: bool,
    /// Generate a random password and print it to stdout
    #[arg(long)]
    pub generate_password: bool,
    /// Read the password from this file
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub new_password_file: Option<PathBuf>,
    /// Set no password; the user authenticates with a certificate or a token
    #[arg(long)]
    pub no_password: bool,
}

/// `user create`.
#[derive(Debug, Args)]
pub struct UserCreate {
    #[command(flatten)]
    pub user: NamedChange,
    /// The user's roles, e.g. reader, writer, operator, admin
    #[arg(long = "role", value_name = "ROLE", value_delimiter = ',')]
    pub roles: Vec<String>,
    /// For the first user: the cluster's mode [default: enforce; required if anonymous clients are connected]
    #[arg(long, value_name = "MODE")]
    pub auth_mode: Option<AuthMode>,
    #[command(flatten)]
    pub password: NewPassword,
}

/// `user alter`.
#[derive(Debug, Args)]
pub struct UserAlter {
    #[command(flatten)]
    pub user: NamedChange,
    /// Grant these roles
    #[arg(long, value_name = "ROLE", value_delimiter = ',')]
    pub grant: Vec<String>,
    /// Revoke these roles
    #[arg(long, value_name = "ROLE", value_delimiter = ',')]
    pub revoke: Vec<String>,
    #[command(flatten)]
    pub password: NewPassword,
}

/// `user delete` and `role delete`.
#[derive(Debug, Args)]
pub struct Deletion {
    #[command(flatten)]
    pub of: NamedChange,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

/// Roles.
#[derive(Debug, Subcommand)]
pub enum Role {
    /// Create a role; grant it permissions with mqctl acl allow role:NAME
    #[command(after_help = examples::ROLE)]
    Create(NamedChange),
    /// List roles with their users
    #[command(after_help = examples::ROLE)]
    List(OutputArgs),
    /// Delete an unassigned role and its ACLs
    #[command(after_help = examples::ROLE)]
    Delete(Deletion),
}

/// Rules.
#[derive(Debug, Subcommand)]
pub enum Acl {
    /// Add ACL rules that allow operations
    #[command(after_help = examples::ACL)]
    Allow(Rules),
    /// Add ACL rules that deny operations; they take precedence over allow rules
    #[command(after_help = examples::ACL)]
    Deny(Rules),
    /// Remove ACL rules, specified as when they were added
    #[command(after_help = examples::ACL_REMOVE)]
    Remove {
        /// Whether the rules allow or deny
        #[arg(value_enum)]
        effect: Effect,
        #[command(flatten)]
        rules: Rules,
    },
    /// List ACL rules
    #[command(after_help = examples::ACL_EXPLAIN)]
    List {
        /// Only the rules that apply to this user or role:NAME
        subject: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show whether a user is authorized for an operation, and which rule decides it
    #[command(after_help = examples::ACL_EXPLAIN)]
    Explain(AclExplain),
}

/// What a rule does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Effect {
    Allow,
    Deny,
}

/// One rule for each operation on each resource.
#[derive(Debug, Args)]
pub struct Rules {
    /// A user, role:NAME, or '*' for all authenticated users
    pub subject: String,
    /// Separated by commas: describe, read, write, create, delete, alter, describe-configs, alter-configs, idempotent-write, all
    #[arg(value_name = "OPERATIONS", value_parser = operations)]
    pub operations: std::vec::Vec<Operation>,
    /// topic:NAME, group:NAME, transaction:ID or cluster; a trailing * matches any suffix
    #[arg(required = true, value_name = "RESOURCE", value_parser = resource)]
    pub resources: Vec<Resource>,
    /// Only for clients with this IP address, or in this network
    #[arg(long, value_name = "CIDR")]
    pub host: Option<String>,
    #[command(flatten)]
    pub change: Change,
}

fn operations(text: &str) -> Result<Vec<Operation>, String> {
    text.split(',').map(operation).collect()
}

/// `acl explain`.
#[derive(Debug, Args)]
pub struct AclExplain {
    /// The user
    #[arg(value_name = "USER")]
    pub name: String,
    /// describe, read, write, create, delete, alter, describe-configs or alter-configs
    #[arg(value_parser = operation)]
    pub operation: Operation,
    /// topic:NAME, group:NAME, transaction:ID or cluster
    #[arg(value_parser = resource)]
    pub resource: Resource,
    /// The client's IP address [default: this machine's address]
    #[arg(long, value_name = "IP")]
    pub host: Option<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Quotas.
#[derive(Debug, Subcommand)]
pub enum Quota {
    /// Set a user's per-broker quota; omitted rates are unlimited
    #[command(after_help = examples::QUOTA)]
    Set(QuotaSet),
    /// List quotas
    #[command(after_help = examples::QUOTA)]
    List(OutputArgs),
    /// Remove a quota
    #[command(after_help = examples::QUOTA)]
    Remove(NamedChange),
}

/// `quota set`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limits").required(true).multiple(true))]
pub struct QuotaSet {
    /// A user, or '*' for each user without a quota of its own
    #[arg(value_name = "USER")]
    pub name: String,
    /// Bytes of records produced per second, e.g. 10MiB
    #[arg(long, group = "limits", value_name = "SIZE")]
    pub bytes_in: Option<ByteSize>,
    /// Bytes of records consumed per second
    #[arg(long, group = "limits", value_name = "SIZE")]
    pub bytes_out: Option<ByteSize>,
    /// Requests per second
    #[arg(long, group = "limits", value_name = "COUNT")]
    pub requests: Option<u32>,
    /// New connections per second
    #[arg(long, group = "limits", value_name = "COUNT")]
    pub connections: Option<u32>,
    #[command(flatten)]
    pub change: Change,
}

/// Profiles.
#[derive(Debug, Subcommand)]
pub enum Profile {
    /// Save the given brokers, certificates and credentials as a profile, and make it active
    #[command(after_help = examples::PROFILE)]
    Create(ProfileName),
    /// Set the active profile
    #[command(after_help = examples::PROFILE)]
    Use(ProfileName),
    /// List profiles
    #[command(after_help = examples::PROFILE)]
    List(OutputArgs),
    /// Delete a profile; the files that it references are kept
    #[command(after_help = examples::PROFILE)]
    Delete(ProfileName),
}

/// The argument of most `profile` commands.
#[derive(Debug, Args)]
pub struct ProfileName {
    /// Name of the profile
    pub name: String,
}

/// `generate certs`.
#[derive(Debug, Args)]
pub struct GenerateCerts {
    /// The output directory; an existing CA in it is reused
    #[arg(value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
    /// Also generate client certificates (mutual TLS) for these users
    #[arg(long, value_name = "USER", value_delimiter = ',')]
    pub clients: Vec<String>,
    /// Additional host names and IP addresses that clients use to reach any broker; a renewal keeps the existing ones
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub hosts: Vec<String>,
    /// Host names and IP addresses to remove from the renewed certificates
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub remove_hosts: Vec<String>,
    /// Perform one step of replacing the CA, for all brokers and clients in DIR; deploy the files after each step
    #[arg(long, value_name = "STEP", conflicts_with_all = ["clients", "hosts", "remove_hosts", "days", "for_containers"])]
    pub rotate_ca: Option<RotationStep>,
    /// How long the certificates are valid
    #[arg(long, value_name = "COUNT", default_value_t = 365, value_parser = clap::value_parser!(u64).range(1..=3650))]
    pub days: u64,
    /// Make the brokers' keys and the password world-readable for mounting in containers; DIR itself stays private
    #[arg(long)]
    pub for_containers: bool,
}

/// The steps of a CA rotation, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RotationStep {
    /// Create a new CA, and trust it in addition to the old one
    Start,
    /// Reissue all certificates with the new CA
    Switch,
    /// Stop trusting the old CA
    Finish,
}
