//! Changes of users, roles, rules and quotas. Each is a request to the controller, and then a command in its log.
//!
//! What keeps [`Access`] consistent is checked when a change is applied. So of two changes that each remove one of the
//! last two administrators, the second is refused.

use super::{
    ADMIN_ROLE, Access, AlterUser, BUILT_IN_ROLES, Change, CreateUser, HostPermission, Mode, Rule, Rules,
    SetPermission, SetQuota, Subject, User,
};
use crate::api::Error;
use std::fmt;

impl Access {
    /// The state after a change.
    ///
    /// # Errors
    /// Why the change is refused.
    pub fn changed(&self, change: &Change) -> Result<Access, Error> {
        let mut next = self.clone();
        next.add_placeholders(change);
        match change {
            Change::SetMode(mode) => next.mode = *mode,
            Change::CreateUser(create) => next.create_user(create)?,
            Change::AlterUser(alter) => next.alter_user(alter)?,
            Change::DeleteUser(name) => next.delete_user(name)?,
            Change::CreateRole(name) if self.has_role(name) => {
                return Err(Error::RoleExists { role: name.clone() });
            }
            Change::CreateRole(name) => add_sorted(&mut next.roles, std::slice::from_ref(name)),
            Change::DeleteRole(name) => next.delete_role(name)?,
            Change::AddRules(Rules { rules }) => {
                rules.iter().try_for_each(|rule| next.check_subject(rule.subject()))?;
                rules.iter().for_each(|rule| next.rules.insert(rule.clone()));
            }
            Change::RemoveRules(Rules { rules }) => next.remove_rules(rules)?,
            Change::SetQuota(SetQuota { user, quota }) if user.is_empty() => next.default_quota = *quota,
            Change::SetQuota(set) | Change::SetPrincipalQuota(set) => {
                next.user_mut(&set.user)?.quota = set.quota;
            }
            Change::CreateKey(create) => next.create_key(create)?,
            Change::DeleteKey(id) => next.delete_key(id)?,
            Change::PutUser(put) => next.put_user(put)?,
            Change::SetPermission(set) => next.set_permission(set)?,
            Change::SetTopicPermission(set) => next.set_topic_permission(set)?,
            Change::RehashPassword(rehash) => next.rehash_password(rehash),
            Change::NoteAppliedFile(digest) => {
                next.note_applied_file(*digest);
                return Ok(next); // the file may have no users
            }
        }
        next.remove_unused_placeholders();

        if next.users.values().any(|user| user.has_role(ADMIN_ROLE)) {
            return Ok(next);
        }
        let problem = match self.users.is_empty() {
            true => "the cluster has no administrator yet; first create a user with the role \"admin\"",
            false => "this is the last administrator; first give the role \"admin\" to another user",
        };
        Err(Error::InvalidRequest { field: "user", problem: problem.to_owned() })
    }

    fn add_placeholders(&mut self, change: &Change) {
        for name in change.unknown_principals(self) {
            self.users.insert(name.to_owned(), User { is_implicit: true, ..User::default() });
        }
    }

    fn remove_unused_placeholders(&mut self) {
        let rules = self.rules.by_subject();
        let is_unused = |name: &str, user: &User| {
            user.is_placeholder() && user.quota.is_none() && !rules.contains_key(name)
        };
        for name in self.names_of_users(is_unused) {
            self.users.remove(&name);
        }
    }

    /// Selects users before they are changed, so that the others stay shared with the previous state.
    pub(super) fn names_of_users(&self, is_selected: impl Fn(&str, &User) -> bool) -> Vec<String> {
        let selected = self.users.iter().filter(|(name, user)| is_selected(name, user));
        selected.map(|(name, _)| name.clone()).collect()
    }

    fn delete_user(&mut self, name: &str) -> Result<(), Error> {
        let user = self.users.remove(name).ok_or_else(|| unknown_user(name))?;
        let is_own = |subject| match subject {
            Subject::Role(role) => user.password.is_none() && user.has_role(role),
            other => other == Subject::User(name),
        };
        if self.rules.iter().any(|rule| rule.deny && is_own(rule.subject())) {
            let problem = "it has rules that deny; a token can authenticate without a user entry, and would gain \
                           permissions without them; first remove these rules, or revoke the role that has them";
            return Err(Error::InvalidRequest { field: "user", problem: problem.to_owned() });
        }
        self.rules.remove_subject(Subject::User(name));
        Ok(())
    }

    pub(super) fn create_user(&mut self, create: &CreateUser) -> Result<(), Error> {
        if self.users.is_empty() {
            self.mode = create.initial_mode.unwrap_or(Mode::Observe.into());
            self.decoy_seed.clone_from(&create.decoy_seed);
        } else if create.initial_mode.is_some() {
            return Ok(());
        }
        create.roles.iter().try_for_each(|role| self.check_subject(Subject::Role(role)))?;
        let mut user = User { password: create.password.clone(), ..User::default() };
        add_sorted(&mut user.roles, &create.roles);
        match self.users.get(&create.name) {
            Some(placeholder) if placeholder.is_placeholder() => user.quota = placeholder.quota,
            Some(_) => return Err(Error::UserExists { user: create.name.clone() }),
            None => {}
        }
        self.users.insert(create.name.clone(), user);
        Ok(())
    }

    fn alter_user(&mut self, alter: &AlterUser) -> Result<(), Error> {
        alter
            .grant
            .iter()
            .chain(&alter.revoke)
            .try_for_each(|role| self.check_subject(Subject::Role(role)))?;
        let user = self.user_mut(&alter.name)?;
        if alter.password.is_some() || alter.remove_password {
            let stored = std::mem::replace(&mut user.password, alter.password.clone());
            if let (Some(new), Some(stored), true) = (&mut user.password, stored, alter.keeps_other_mechanism)
            {
                new.keep_other_mechanism(&stored);
            }
        }
        add_sorted(&mut user.roles, &alter.grant);
        user.roles.retain(|role| !alter.revoke.contains(role));
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Result<(), Error> {
        self.check_subject(Subject::Role(name))?;
        let invalid = |problem| Err(Error::InvalidRequest { field: "role", problem });
        if BUILT_IN_ROLES.contains(&name) {
            return invalid(format!("{name:?} is built in, and cannot be deleted"));
        }
        if let Some((user, _)) = self.users.iter().find(|(_, user)| user.has_role(name)) {
            return invalid(format!("user {user:?} still has the role {name:?}; revoke it first"));
        }
        self.roles.retain(|role| role != name);
        self.rules.remove_subject(Subject::Role(name));
        Ok(())
    }

    /// A missing rule is an error, or a typing mistake would leave a permission in place unnoticed.
    fn remove_rules(&mut self, rules: &[Rule]) -> Result<(), Error> {
        if let Some(missing) = rules.iter().find(|rule| !self.rules.contains(rule)) {
            let problem = format!("there is no rule \"{missing}\", or it is built in; nothing was removed");
            return Err(Error::InvalidRequest { field: "rules", problem });
        }
        rules.iter().for_each(|rule| self.rules.remove(rule));
        Ok(())
    }

    pub(super) fn user_mut(&mut self, name: &str) -> Result<&mut User, Error> {
        self.users.get_mut(name).ok_or_else(|| unknown_user(name))
    }

    fn check_subject(&self, subject: Subject<'_>) -> Result<(), Error> {
        match subject {
            Subject::User(name) if !self.users.contains_key(name) => Err(unknown_user(name)),
            Subject::Role(name) if !self.has_role(name) => Err(Error::UnknownRole { role: name.to_owned() }),
            _ => Ok(()),
        }
    }
}

fn unknown_user(name: &str) -> Error {
    Error::UnknownUser { user: name.to_owned() }
}

fn add_sorted<T: Clone + Ord>(list: &mut Vec<T>, more: &[T]) {
    list.extend_from_slice(more);
    list.sort();
    list.dedup();
}

fn password_verb(is_set: bool, is_removed: bool) -> &'static str {
    match (is_set, is_removed) {
        (true, _) => "set",
        (false, true) => "remove",
        (false, false) => "keep",
    }
}

/// The change for the audit log, without any keys.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |rules: &[Rule]| Vec::from_iter(rules.iter().map(Rule::to_string)).join("; ");
        match self {
            Change::SetMode(mode) => {
                write!(f, "set the mode to {}", Mode::try_from(*mode).unwrap_or_default())
            }
            Change::CreateUser(create) => {
                let password = if create.password.is_some() { "a" } else { "no" };
                write!(
                    f,
                    "create user {} with roles {:?} and {password} password",
                    create.name, create.roles
                )?;
                match create.initial_mode {
                    Some(mode) => write!(f, ", and {}", Change::SetMode(mode)),
                    None => Ok(()),
                }
            }
            Change::AlterUser(alter) => {
                let password = password_verb(alter.password.is_some(), alter.remove_password);
                let AlterUser { name, grant, revoke, .. } = &**alter;
                write!(f, "alter user {name}: {password} the password, grant {grant:?}, revoke {revoke:?}")
            }
            Change::PutUser(put) => {
                let password = password_verb(put.password.is_some(), put.remove_password);
                write!(f, "put user {}: {password} the password, tags {:?}", put.name, put.tags)
            }
            Change::SetPermission(set) => {
                let SetPermission { user, host, permission } = &**set;
                match permission {
                    Some(HostPermission { configure, write, read }) => write!(
                        f,
                        "permit user {user} in vhost {host:?}: configure {configure:?}, write {write:?}, read {read:?}"
                    ),
                    None => write!(f, "remove the permission of user {user} in vhost {host:?}"),
                }
            }
            Change::SetTopicPermission(set) => write!(f, "{set}"),
            Change::RehashPassword(rehash) => {
                write!(f, "replace the imported hash of user {} with SCRAM keys", rehash.user)
            }
            Change::NoteAppliedFile(digest) => write!(f, "note that the state file {digest:016x} is applied"),
            Change::DeleteUser(name) => write!(f, "delete user {name}"),
            Change::CreateKey(create) => {
                write!(f, "create access key {} for user {}", create.key.id, create.user)
            }
            Change::DeleteKey(id) => write!(f, "delete access key {id}"),
            Change::CreateRole(name) => write!(f, "create role {name}"),
            Change::DeleteRole(name) => write!(f, "delete role {name}"),
            Change::AddRules(Rules { rules }) => write!(f, "add rules: {}", list(rules)),
            Change::RemoveRules(Rules { rules }) => write!(f, "remove rules: {}", list(rules)),
            Change::SetQuota(SetQuota { user, quota })
            | Change::SetPrincipalQuota(SetQuota { user, quota }) => {
                let whose = if user.is_empty() { "the default quota" } else { "the quota of user " };
                match quota {
                    Some(quota) => write!(f, "set {whose}{user} to {quota}"),
                    None => write!(f, "remove {whose}{user}"),
                }
            }
        }
    }
}
