//! The parts of the model that Kafka's ACLs and quotas need.
//!
//! Kafka has no list of users, so an ACL or a quota may name any principal. In mq, rules and quotas belong to users, and
//! deleting a user revokes its certificates. An unknown principal therefore gets a *placeholder*: a user without
//! credentials or roles, which a real user can replace, and which is removed with its last rule or quota.

use super::{Access, Change, Origin, Rule, Rules, SetQuota, Subject, User};
use std::collections::BTreeSet;

impl User {
    /// Whether the user exists only to hold rules or a quota.
    pub fn is_placeholder(&self) -> bool {
        self.is_implicit && *self == User { is_implicit: true, quota: self.quota, ..User::default() }
    }
}

impl Change {
    /// The users that the change names, and that need a placeholder.
    pub(super) fn unknown_principals<'change>(&'change self, access: &Access) -> BTreeSet<&'change str> {
        let principal_of = |rule: &'change Rule| match rule.subject() {
            Subject::User(name) if rule.origin() == Origin::Kafka => Some(name),
            _ => None,
        };
        let mut names = match self {
            Change::AddRules(Rules { rules }) => rules.iter().filter_map(principal_of).collect(),
            Change::SetPrincipalQuota(SetQuota { user, .. }) => BTreeSet::from([user.as_str()]),
            _ => BTreeSet::new(),
        };
        names.retain(|name| !access.users.contains_key(*name));
        names
    }
}
