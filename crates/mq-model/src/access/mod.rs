//! Who may do what: the users, roles, rules and quotas in the cluster's metadata, and how they are changed.
//!
//! `mq-auth` judges calls by them. Most types are their own wire format: tags are never renumbered or reused.

pub use crate::store::access::access_change::Change;
pub use crate::store::access::{
    AccessKey, AlterUser, CreateKey, CreateUser, HostPermission, Mode, Operation, Origin, PasswordKeys,
    PutUser, Quota, RehashPassword, Resource, ResourceType, Rule, Rules, ScramKeys, SetPermission, SetQuota,
    SetTopicPermission, TopicPermission, User,
};
pub use first_credential::{CHOSEN_MODE, check_mode_is_chosen};
pub use imported::ADMINISTRATOR_TAG;
pub use rule::{Subject, built_in_rules};
pub use rule_list::RuleList;
pub use validate::{AccessLimits, check_role_name, check_user_name};
pub use virtual_host::DEFAULT_HOST;

use crate::store::access::Access as AccessWire;
use imbl::OrdMap;
use std::collections::BTreeSet;
use std::fmt;

mod change;
mod first_credential;
mod imported;
mod kafka;
mod key;
mod rotation;
mod rule;
mod rule_list;
mod topic_permission;
mod validate;
mod virtual_host;

/// The role whose users manage access. No rule gives or takes that right, so no rule can lock everybody out.
pub const ADMIN_ROLE: &str = "admin";
/// The roles that every cluster has.
pub const BUILT_IN_ROLES: [&str; 4] = [ADMIN_ROLE, "operator", "reader", "writer"];

/// The most users, and the most rules, in one part of the stored form.
const WIRE_PART_MAX_COUNT: usize = 1_000;
/// How many applied files are remembered.
const APPLIED_FILES_MAX_COUNT: usize = 1_000;

/// All users, roles, rules and quotas of a cluster.
///
/// Once there is a user, there is an administrator. Rules and users name only users and roles that exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Whether rules are enforced: a [`Mode`].
    pub mode: i32,
    /// The users by name. Each change makes a new state on the thread of a shard, so copies share the unchanged users.
    pub users: OrdMap<String, User>,
    /// The roles that are not built in, sorted.
    pub roles: Vec<String>,
    /// The rules that are not built in.
    pub rules: RuleList,
    /// The quota of each user that has none of its own.
    pub default_quota: Option<Quota>,
    /// Random bytes from which brokers derive salts for users that do not exist. If these salts differed between
    /// brokers or restarts, a stranger could tell them from real ones.
    pub decoy_seed: Vec<u8>,
    /// The virtual hosts that have lost their last RabbitMQ permission at some time. Only deleting a host removes it.
    pub revoked_hosts: BTreeSet<String>,
    /// The digests of the state files that brokers have applied at their start, the oldest first. A new or restored broker
    /// skips these files, so that an old one brings back no user or rule that was removed since.
    pub applied_files: Vec<u64>,
}

impl Access {
    /// The stored form, as messages that protobuf merges into one. Each is copied only when it is taken from the iterator.
    /// A cluster without users and applied files has none.
    pub(crate) fn wire_parts(&self) -> impl Iterator<Item = AccessWire> {
        let Access { mode, users, roles, rules, default_quota, decoy_seed, revoked_hosts, applied_files } =
            self;
        let mut first = (!users.is_empty() || !applied_files.is_empty()).then(|| AccessWire {
            mode: *mode,
            roles: roles.clone(),
            default_quota: *default_quota,
            decoy_seed: decoy_seed.clone(),
            revoked_hosts: revoked_hosts.iter().cloned().collect(),
            applied_files: applied_files.clone(),
            ..AccessWire::default()
        });
        let mut users = users.iter().map(|(name, user)| (name.clone(), user.clone()));
        let mut rules = rules.iter().cloned();

        std::iter::from_fn(move || {
            let part = AccessWire {
                users: users.by_ref().take(WIRE_PART_MAX_COUNT).collect(),
                rules: rules.by_ref().take(WIRE_PART_MAX_COUNT).collect(),
                ..first.take().unwrap_or_default()
            };
            (part != AccessWire::default()).then_some(part)
        })
    }
}

impl From<AccessWire> for Access {
    fn from(
        AccessWire { mode, users, roles, rules, default_quota, decoy_seed, revoked_hosts, applied_files }: AccessWire,
    ) -> Access {
        Access {
            mode,
            users: users.into_iter().collect(),
            roles,
            rules: rules.into_iter().collect(),
            default_quota,
            decoy_seed,
            revoked_hosts: BTreeSet::from_iter(revoked_hosts),
            applied_files,
        }
    }
}

/// The keys let their reader guess the password offline, so they are never printed.
impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramKeys").finish_non_exhaustive()
    }
}

/// An imported hash is even quicker to guess.
impl fmt::Debug for PasswordKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordKeys").finish_non_exhaustive()
    }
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
    /// The access of a backup, together with this one. Of two users with one name, this one's counts, unless it is a
    /// placeholder.
    pub fn with_saved(&self, saved: &Access) -> Access {
        let mut both = saved.clone();
        if !self.users.is_empty() && self.mode() == Mode::Enforce {
            both.mode = self.mode;
        }
        for (name, user) in &self.users {
            if !user.is_placeholder() || !saved.users.contains_key(name) {
                both.users.insert(name.clone(), user.clone());
            }
        }
        both.roles.extend(self.roles.iter().cloned());
        both.roles.sort_unstable();
        both.roles.dedup();
        self.rules.iter().for_each(|rule| both.rules.insert(rule.clone()));
        both.default_quota = self.default_quota.or(saved.default_quota);
        both.revoked_hosts.extend(self.revoked_hosts.iter().cloned());
        self.applied_files.iter().for_each(|digest| both.note_applied_file(*digest));
        both
    }

    fn note_applied_file(&mut self, digest: u64) {
        if !self.applied_files.contains(&digest) {
            self.applied_files.push(digest);
            self.applied_files.drain(..self.applied_files.len().saturating_sub(APPLIED_FILES_MAX_COUNT));
        }
    }

    /// Whether rules are enforced.
    pub fn mode(&self) -> Mode {
        Mode::try_from(self.mode).unwrap_or_default()
    }

    /// Whether a Kafka ACL names this user, and allows something.
    pub fn has_kafka_grant(&self, user: &str) -> bool {
        let mut rules = self.rules.by_subject().get(user).into_iter().flat_map(|rules| rules.iter());
        rules
            .any(|rule| !rule.deny && rule.origin() == Origin::Kafka && rule.subject() == Subject::User(user))
    }

    /// Whether a certificate can log in as this user. A denial or a quota alone must not reinstate the certificates of
    /// a user that was deleted.
    pub fn accepts_certificates_of(&self, name: &str) -> bool {
        self.users.get(name).is_some_and(|user| !user.is_placeholder() || self.has_kafka_grant(name))
    }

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
