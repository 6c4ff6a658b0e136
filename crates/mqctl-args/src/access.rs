//! The commands about who may do what: users, roles, rules, quotas, the mode, profiles and certificates.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::{ArgGroup, Args, Subcommand, ValueEnum, ValueHint};
use mq_client::v1::{Operation, Resource};

use crate::output::OutputArgs;
use crate::{
    examples::access as examples,
    rule::{operation, resource},
};

/// The mode of the cluster.
#[derive(Debug, Subcommand)]
pub enum Auth {
    /// Show who you are to the broker, and whether it enforces rules
    #[command(after_help = examples::AUTH, visible_alias = "whoami")]
    Status(OutputArgs),
    /// Refuse every call that no rule allows
    #[command(after_help = examples::AUTH)]
    Enforce(Change),
    /// Refuse nothing, and write into the audit log who would be refused
    #[command(after_help = examples::AUTH)]
    Observe(Change),
    /// Refuse nothing; users and rules are kept
    #[command(after_help = examples::AUTH)]
    Open(Change),
}

/// The options of every change.
#[derive(Clone, Copy, Debug, Args)]
pub struct Change {
    /// Only check whether it could be done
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
    /// Delete a user with its rules, and end its sessions
    #[command(after_help = examples::USER)]
    Delete(Deletion),
}

/// Where a new password comes from.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct NewPassword {
    /// Ask for the password
    #[arg(long)]
    pub ask_password: bool,
    /// Make a random password, and print it on stdout
    #[arg(long)]
    pub generate_password: bool,
    /// Read the password from this file
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub new_password_file: Option<PathBuf>,
    /// No password: the user logs in with a certificate or a token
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
    #[command(flatten)]
    pub password: NewPassword,
}

/// `user alter`.
#[derive(Debug, Args)]
pub struct UserAlter {
    #[command(flatten)]
    pub user: NamedChange,
    /// Give the user these roles
    #[arg(long, value_name = "ROLE", value_delimiter = ',')]
    pub grant: Vec<String>,
    /// Take these roles away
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
    /// Create a role; mqctl acl allow role:NAME gives it its rules
    #[command(after_help = examples::ROLE)]
    Create(NamedChange),
    /// List roles with their users
    #[command(after_help = examples::ROLE)]
    List(OutputArgs),
    /// Delete a role that no user has, with its rules
    #[command(after_help = examples::ROLE)]
    Delete(Deletion),
}

/// Rules.
#[derive(Debug, Subcommand)]
pub enum Acl {
    /// Add rules that allow something
    #[command(after_help = examples::ACL)]
    Allow(Rules),
    /// Add rules that deny something, whatever other rules allow
    #[command(after_help = examples::ACL)]
    Deny(Rules),
    /// Remove rules, written as they were added
    #[command(after_help = examples::ACL_REMOVE)]
    Remove {
        /// Whether the rules allow or deny
        #[arg(value_enum)]
        effect: Effect,
        #[command(flatten)]
        rules: Rules,
    },
    /// List rules
    #[command(after_help = examples::ACL_EXPLAIN)]
    List {
        /// Only the rules that apply to this user or role:NAME
        subject: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Say whether a user may do something, and which rule decides it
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
    /// A user, role:NAME, or '*' for everybody who is logged in
    pub subject: String,
    /// Separated by commas: describe, read, write, create, delete, alter, describe-configs, alter-configs, idempotent-write, all
    #[arg(value_name = "OPERATIONS", value_parser = operations)]
    pub operations: std::vec::Vec<Operation>,
    /// topic:NAME, group:NAME, transaction:ID or cluster; a * at the end of a name stands for any rest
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
    /// The IP address that the user calls from [default: that of this machine]
    #[arg(long, value_name = "IP")]
    pub host: Option<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Quotas.
#[derive(Debug, Subcommand)]
pub enum Quota {
    /// Set what a user may use of each broker; what is not named has no limit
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
    /// Bytes of records produced each second, e.g. 10MiB
    #[arg(long, group = "limits", value_name = "SIZE")]
    pub bytes_in: Option<ByteSize>,
    /// Bytes of records read each second
    #[arg(long, group = "limits", value_name = "SIZE")]
    pub bytes_out: Option<ByteSize>,
    /// Requests each second
    #[arg(long, group = "limits", value_name = "COUNT")]
    pub requests: Option<u32>,
    /// New connections each second
    #[arg(long, group = "limits", value_name = "COUNT")]
    pub connections: Option<u32>,
    #[command(flatten)]
    pub change: Change,
}

/// Profiles.
#[derive(Debug, Subcommand)]
pub enum Profile {
    /// Store the given brokers, certificates and login under a name, and use them from now on
    #[command(after_help = examples::PROFILE)]
    Create(ProfileName),
    /// Use a profile from now on
    #[command(after_help = examples::PROFILE)]
    Use(ProfileName),
    /// List profiles
    #[command(after_help = examples::PROFILE)]
    List(OutputArgs),
    /// Delete a profile; the files that it names stay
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
    /// The directory to fill; a CA that is there already is used again
    #[arg(value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
    /// Also make certificates with which these users log in
    #[arg(long, value_name = "USER", value_delimiter = ',')]
    pub clients: Vec<String>,
    /// Further names and IP addresses under which clients reach any of the brokers
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub hosts: Vec<String>,
    /// How long the certificates are valid
    #[arg(long, value_name = "COUNT", default_value_t = 365, value_parser = clap::value_parser!(u64).range(1..=3650))]
    pub days: u64,
    /// Let any user read the brokers' keys and the password once they are mounted; DIR itself stays closed to others
    #[arg(long)]
    pub for_containers: bool,
}
