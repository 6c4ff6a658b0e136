//! Who may do what: the users, roles, rules and quotas in the cluster's metadata, and how they are changed.
//!
//! `mq-auth` judges calls by them. The types are their own wire format: tags are never renumbered or reused.

mod change;
mod rule;
mod validate;
mod virtual_host;

pub use change::{AlterUser, Change, CreateUser, Rules, SetQuota};
pub use rule::{Operation, Resource, ResourceType, Rule, Subject, built_in_rules};
pub use validate::{KAFKA_OPERATIONS, check_role_name, check_user_name};
pub use virtual_host::DEFAULT_HOST;

use std::collections::BTreeMap;
use std::fmt;

/// The role whose users manage access. No rule gives or takes that right, so no rule can lock everybody out.
pub const ADMIN_ROLE: &str = "admin";
/// The roles that every cluster has.
pub const BUILT_IN_ROLES: [&str; 4] = [ADMIN_ROLE, "operator", "reader", "writer"];

/// All users, roles, rules and quotas of a cluster.
///
/// Once there is a user, there is an administrator. Rules and users name only users and roles that exist.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Access {
    /// Whether rules are enforced.
    #[prost(enumeration = "Mode", tag = "1")]
    pub mode: i32,
    /// The users by name.
    #[prost(btree_map = "string, message", tag = "2")]
    pub users: BTreeMap<String, User>,
    /// The roles that are not built in, sorted.
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
    /// The rules that are not built in, sorted.
    #[prost(message, repeated, tag = "4")]
    pub rules: Vec<Rule>,
    /// The quota of each user that has none of its own.
    #[prost(message, optional, tag = "5")]
    pub default_quota: Option<Quota>,
    /// Random bytes from which brokers derive salts for users that do not exist. If these salts differed between
    /// brokers or restarts, a stranger could tell them from real ones.
    #[prost(bytes = "vec", tag = "6")]
    pub decoy_seed: Vec<u8>,
}

/// What happens to a call that no rule allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Mode {
    /// The call is carried out.
    Open = 0,
    /// The call is carried out, and the audit log says that it would be refused.
    Observe = 1,
    /// The call is refused.
    Enforce = 2,
}

/// A user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct User {
    /// `None`: the user logs in with a certificate or a token.
    #[prost(message, optional, tag = "1")]
    pub password: Option<PasswordKeys>,
    /// The user's roles, sorted.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
    /// `None`: the default quota.
    #[prost(message, optional, tag = "3")]
    pub quota: Option<Quota>,
}

/// What is stored of a password.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PasswordKeys {
    /// For SCRAM-SHA-256, and for checking the password itself.
    #[prost(message, required, tag = "1")]
    pub sha256: ScramKeys,
    /// For SCRAM-SHA-512.
    #[prost(message, required, tag = "2")]
    pub sha512: ScramKeys,
}

/// The keys of RFC 5802, section 3, for one hash function.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct ScramKeys {
    /// New for every password that is set.
    #[prost(bytes = "vec", tag = "1")]
    pub salt: Vec<u8>,
    /// The iterations of PBKDF2.
    #[prost(uint32, tag = "2")]
    pub iterations: u32,
    /// Verifies a client.
    #[prost(bytes = "vec", tag = "3")]
    pub stored_key: Vec<u8>,
    /// Proves the broker to a client.
    #[prost(bytes = "vec", tag = "4")]
    pub server_key: Vec<u8>,
}

/// The keys let their reader guess the password offline, so they are never printed.
impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramKeys").finish_non_exhaustive()
    }
}

/// What one user may use of each broker; 0: no limit.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Quota {
    /// Bytes of records that are produced.
    #[prost(uint64, tag = "1")]
    pub bytes_in_per_second: u64,
    /// Bytes of records that are read.
    #[prost(uint64, tag = "2")]
    pub bytes_out_per_second: u64,
    /// Requests.
    #[prost(uint64, tag = "3")]
    pub requests_per_second: u64,
    /// New connections.
    #[prost(uint64, tag = "4")]
    pub connections_per_second: u64,
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = |limit: u64| if limit == 0 { "unlimited".to_owned() } else { format!("{limit}/s") };
        write!(
            f,
            "bytes in {}, bytes out {}, requests {}, connections {}",
            rate(self.bytes_in_per_second),
            rate(self.bytes_out_per_second),
            rate(self.requests_per_second),
            rate(self.connections_per_second)
        )
    }
}

impl Access {
    /// Whether there is a role of this name.
    pub fn has_role(&self, name: &str) -> bool {
        BUILT_IN_ROLES.contains(&name) || self.roles.binary_search_by(|role| role.as_str().cmp(name)).is_ok()
    }
}

impl User {
    /// Whether the user was given this role.
    pub fn has_role(&self, name: &str) -> bool {
        self.roles.iter().any(|role| role == name)
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mode::Open => "open",
            Mode::Observe => "observe",
            Mode::Enforce => "enforce",
        })
    }
}
