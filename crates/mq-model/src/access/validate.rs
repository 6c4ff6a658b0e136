//! What clients may ask for. The controller's leader checks this once, before it proposes a change.

use super::rule::{EVERYBODY, ROLE_PREFIX};
use super::{
    Access, Change, Mode, Operation, PutUser, Resource, ResourceType, Rule, Rules, SetPermission,
    SetTopicPermission,
};
use crate::api::Error;
use mq_types::name::{NAME_BYTES_MAX, check_group_name, check_topic_name};

const USER_TAGS_MAX: usize = 32;
/// A check looks at each role of a user.
const USER_ROLES_MAX: usize = 32;
/// How many rules one change may name.
const CHANGED_RULES_MAX: usize = 1_000;
/// What the audit log calls clients that are no users.
const RESERVED_NAMES: [&str; 3] = [EVERYBODY, "anonymous", "local"];

/// How many users, roles, rules and permissions a cluster may have. Every broker keeps all of them in memory, and a change
/// compiles all users and the rules of its subjects. A cluster that has more keeps them, but cannot add any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessLimits {
    /// Users.
    pub users_max: usize,
    /// Roles.
    pub roles_max: usize,
    /// ACLs.
    pub rules_max: usize,
    /// RabbitMQ's permissions and topic permissions together.
    pub permissions_max: usize,
}

impl Default for AccessLimits {
    /// The limits where memory is ample.
    fn default() -> AccessLimits {
        AccessLimits { users_max: 10_000, roles_max: 1_000, rules_max: 20_000, permissions_max: 20_000 }
    }
}

/// Checks the name of a user. It may be an e-mail address or the subject of a certificate.
///
/// # Errors
/// What a valid name looks like.
pub fn check_user_name(name: &str) -> Result<(), Error> {
    let is_plain = !name.chars().any(char::is_control) && name.trim() == name;
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !is_plain {
        let rule = "without control characters, and without white space at the ends";
        return invalid("user", format!("a user's name has 1 to {NAME_BYTES_MAX} bytes, {rule}"));
    }
    if RESERVED_NAMES.contains(&name) || name.starts_with(ROLE_PREFIX) {
        return invalid(
            "user",
            format!("no user can be named {RESERVED_NAMES:?}, or begin with {ROLE_PREFIX:?}"),
        );
    }
    Ok(())
}

/// Checks the name of a role.
///
/// # Errors
/// What a valid name looks like.
pub fn check_role_name(name: &str) -> Result<(), Error> {
    check_topic_name(name).or_else(|_| {
        invalid("role", format!("a role's name has 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-'"))
    })
}

impl Access {
    /// Checks names, values and limits.
    ///
    /// # Errors
    /// What is wrong with the change.
    pub fn validate(&self, change: &Change, limits: &AccessLimits) -> Result<(), Error> {
        match change {
            Change::SetMode(mode) => {
                Mode::try_from(*mode).map(drop).or_else(|_| invalid("mode", "it is unknown"))
            }
            Change::CreateUser(create) => {
                check_user_name(&create.name)?;
                check_password_user(&create.name, create.password.is_some())?;
                check_count("roles", create.roles.len(), USER_ROLES_MAX)?;
                check_growth(
                    "users",
                    self.users.len(),
                    usize::from(!self.users.contains_key(&create.name)),
                    limits.users_max,
                )
            }
            Change::AlterUser(alter) => {
                check_password_user(&alter.name, alter.password.is_some())?;
                if alter.password.is_some() && alter.remove_password {
                    return invalid(
                        "remove_password",
                        "a new password is given too; specify only one of the two",
                    );
                }
                let held = self.users.get(&alter.name).map_or(0, |user| user.roles.len());
                check_count("roles", alter.revoke.len(), USER_ROLES_MAX)?;
                check_count("roles", held + alter.grant.len(), USER_ROLES_MAX.max(held))
            }
            Change::CreateRole(name) => {
                check_role_name(name)?;
                check_growth("roles", self.roles.len(), usize::from(!self.has_role(name)), limits.roles_max)
            }
            Change::AddRules(Rules { rules }) => {
                check_rules(rules)?;
                self.validate_principals(change, limits)?;
                let added_count = rules.iter().filter(|rule| !self.rules.contains(rule)).count();
                check_growth("rules", self.rules.distinct().count(), added_count, limits.rules_max)
            }
            Change::RemoveRules(Rules { rules }) => check_rules(rules),
            Change::CreateKey(create) => create.key.validate(),
            Change::PutUser(put) => self.validate_put(put, limits),
            Change::SetPermission(set) => self.validate_permission(set, limits),
            Change::SetTopicPermission(set) => self.validate_topic_permission(set, limits),
            Change::SetPrincipalQuota(_) => self.validate_principals(change, limits),
            Change::RehashPassword(_) | Change::NoteAppliedFile(_) => Ok(()),
            Change::DeleteKey(_) | Change::DeleteUser(_) | Change::DeleteRole(_) | Change::SetQuota(_) => {
                Ok(())
            }
        }
    }

    fn validate_principals(&self, change: &Change, limits: &AccessLimits) -> Result<(), Error> {
        let unknown = change.unknown_principals(self);
        unknown.iter().try_for_each(|name| check_user_name(name))?;
        check_growth("users", self.users.len(), unknown.len(), limits.users_max)
    }

    fn validate_put(&self, put: &PutUser, limits: &AccessLimits) -> Result<(), Error> {
        check_user_name(&put.name)?;
        check_password_user(&put.name, put.password.is_some())?;
        check_count("tags", put.tags.len(), USER_TAGS_MAX)?;
        if put.tags.iter().any(|tag| tag.len() > NAME_BYTES_MAX) {
            return invalid("tags", format!("a tag has at most {NAME_BYTES_MAX} bytes"));
        }
        self.check_room(usize::from(!self.users.contains_key(&put.name)), 0, limits)
    }

    fn validate_permission(&self, set: &SetPermission, limits: &AccessLimits) -> Result<(), Error> {
        let Some(permission) = &set.permission else { return Ok(()) };
        permission.validate()?;
        let exists = self.users.get(&set.user).is_some_and(|user| user.permissions.contains_key(&set.host));
        self.check_room(0, usize::from(!exists), limits)
    }

    fn validate_topic_permission(
        &self,
        set: &SetTopicPermission,
        limits: &AccessLimits,
    ) -> Result<(), Error> {
        if set.remove {
            return Ok(());
        }
        set.permission.validate(&set.user)?;
        let (host, exchange) = set.permission.key();
        let stored = self.users.get(&set.user).and_then(|user| user.topic_permission(host, exchange));
        self.check_room(0, usize::from(stored.is_none()), limits)
    }

    /// Checks that there may be so many more users and permissions.
    ///
    /// # Errors
    /// The limit that they would exceed.
    pub fn check_room(
        &self,
        users_count: usize,
        permissions_count: usize,
        limits: &AccessLimits,
    ) -> Result<(), Error> {
        check_growth("users", self.users.len(), users_count, limits.users_max)?;
        let held_count: usize =
            self.users.values().map(|user| user.permissions.len() + user.topic_permissions.len()).sum();
        check_growth("permissions", held_count, permissions_count, limits.permissions_max)
    }
}

impl Resource {
    /// Checks that the resource can exist, and that `operation` means something for it.
    ///
    /// # Errors
    /// What is wrong.
    pub fn validate(&self, operation: Operation) -> Result<(), Error> {
        let (kind, name) = (self.kind(), self.name.as_str());
        if !kind.operations().contains(&operation) {
            let known = Vec::from_iter(kind.operations().iter().map(Operation::to_string)).join(", ");
            return invalid(
                "operation",
                format!("{operation} does not apply to a {kind}; expected one of {known}"),
            );
        }
        let checked = match kind {
            ResourceType::Cluster if name.is_empty() && !self.is_prefix => Ok(()),
            ResourceType::Cluster => return invalid("resource", "the cluster has no name and no prefix"),
            _ if name.is_empty() && self.is_prefix => Ok(()),
            ResourceType::Topic if name.contains('/') => {
                return self.check_host_and_name().or_else(|problem| invalid("resource", problem));
            }
            ResourceType::Topic => check_topic_name(name),
            ResourceType::Group | ResourceType::Transaction => check_group_name(name),
        };
        checked.or_else(|error| invalid("resource", error.to_string()))
    }
}

fn check_rules(rules: &[Rule]) -> Result<(), Error> {
    if !(1..=CHANGED_RULES_MAX).contains(&rules.len()) {
        return invalid("rules", format!("{} are given; expected 1 to {CHANGED_RULES_MAX}", rules.len()));
    }
    rules.iter().try_for_each(|rule| {
        let operation = Operation::try_from(rule.operation).ok();
        let Some(operation) = operation.filter(|_| ResourceType::is_valid(rule.resource.kind)) else {
            return invalid("rules", "an operation or a type of resource is unknown");
        };
        if !rule.host.is_empty() && rule.network().is_none() {
            let problem =
                "is not an IP address or network; use a form such as 10.1.2.3, 10.0.0.0/8 or fd00::/8";
            return invalid("host", format!("{:?} {problem}", rule.host));
        }
        rule.resource.validate(operation)
    })
}

/// HTTP's Basic scheme ends the name at the first colon.
fn check_password_user(name: &str, has_password: bool) -> Result<(), Error> {
    match has_password && name.contains(':') {
        true => invalid(
            "user",
            "a user with ':' in its name can log in with a token or a certificate, not a password",
        ),
        false => Ok(()),
    }
}

/// Checks one of the [`AccessLimits`]. A change that adds nothing passes even above the limit, or a cluster whose memory limit
/// was lowered could neither change a password nor import its definitions at startup.
fn check_growth(
    field: &'static str,
    held_count: usize,
    added_count: usize,
    count_max: usize,
) -> Result<(), Error> {
    let count = held_count + added_count;
    if added_count == 0 || count <= count_max {
        return Ok(());
    }

    let advice = "delete some, or raise limits.memory_bytes_max if that is below 1 GiB";
    invalid(field, format!("that would be {count}; there may be {count_max} at most; {advice}"))
}

fn check_count(field: &'static str, count: usize, count_max: usize) -> Result<(), Error> {
    match count <= count_max {
        true => Ok(()),
        false => invalid(field, format!("that would be {count}; there may be {count_max} at most")),
    }
}

fn invalid(field: &'static str, problem: impl Into<String>) -> Result<(), Error> {
    Err(Error::InvalidRequest { field, problem: problem.into() })
}
