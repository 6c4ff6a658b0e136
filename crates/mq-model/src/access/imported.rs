//! Users as RabbitMQ has them: with tags, with a permission for each virtual host, and with its hash of the password.

use super::{
    ADMIN_ROLE, Access, CreateUser, HostPermission, PasswordKeys, PutUser, RehashPassword, SetPermission,
    SetTopicPermission, User,
};
use crate::api::{Error, invalid};
use crate::pattern::PartialPattern;
use imbl::ordmap::DiffItem;
use std::collections::BTreeSet;

/// The tag that stands for the role `admin`.
pub const ADMINISTRATOR_TAG: &str = "administrator";

impl User {
    /// Whether RabbitMQ's access control applies to the user. A user from before level 14 is known by what it was given.
    pub fn is_rabbitmq_user(&self) -> bool {
        let has_imported_password = self.password.as_ref().is_some_and(|keys| keys.imported_checksum != 0);
        self.is_from_rabbitmq
            || has_imported_password
            || !self.permissions.is_empty()
            || !self.tags.is_empty()
    }

    /// Whether the user has a permission or a topic permission for this virtual host.
    pub fn refers_to_host(&self, host: &str) -> bool {
        self.permissions.contains_key(host) || self.topic_permissions.iter().any(|it| it.host == host)
    }

    /// The user's tags, of which `administrator` follows the role.
    pub fn shown_tags(&self) -> Vec<&str> {
        let is_administrator = self.has_role(ADMIN_ROLE);
        let mut tags = Vec::from_iter(self.tags.iter().map(String::as_str));
        tags.retain(|tag| is_administrator || *tag != ADMINISTRATOR_TAG);
        if is_administrator && !tags.contains(&ADMINISTRATOR_TAG) {
            tags.push(ADMINISTRATOR_TAG);
        }
        tags
    }
}

impl PutUser {
    /// Whether the user gets the role `admin`.
    pub fn is_administrator(&self) -> bool {
        self.tags.iter().any(|tag| tag == ADMINISTRATOR_TAG)
    }
}

impl HostPermission {
    /// Checks the three patterns.
    ///
    /// # Errors
    /// The first one that is not valid.
    pub fn validate(&self) -> Result<(), Error> {
        for (field, pattern) in [("configure", &self.configure), ("write", &self.write), ("read", &self.read)]
        {
            PartialPattern::new(pattern).map_err(|error| invalid(field, error))?;
        }
        Ok(())
    }
}

impl Access {
    /// The virtual hosts in which some user has or had a RabbitMQ permission.
    pub fn permitted_hosts(&self) -> BTreeSet<&String> {
        self.users.values().flat_map(|user| user.permissions.keys()).chain(&self.revoked_hosts).collect()
    }

    /// Stores the restrictions that `before` implied, and that this state would lose. Requires
    /// [`RABBITMQ_ACCESS`](crate::old_levels::RABBITMQ_ACCESS).
    ///
    /// A permission also restricts: its user needs one for every virtual host, and Kafka ACLs do not reach the queues of its
    /// host. Both restrictions must outlast the permission, or a revocation would widen access.
    pub fn keep_restrictions_of(&mut self, before: &Access) {
        let mut revoked = Vec::from_iter(before.revoked_hosts.difference(&self.revoked_hosts).cloned());
        let mut unrestricted = Vec::new();
        for difference in before.users.diff(&self.users) {
            match difference {
                DiffItem::Add(..) => {}
                DiffItem::Remove(_, old) => revoked.extend(old.permissions.keys().cloned()),
                DiffItem::Update { old: (name, old), new: (_, new) } => {
                    let lost = old.permissions.keys().filter(|host| !new.permissions.contains_key(*host));
                    revoked.extend(lost.cloned());
                    // The role `admin` opens every host anyway.
                    if old.is_rabbitmq_user() && !new.is_rabbitmq_user() && !new.has_role(ADMIN_ROLE) {
                        unrestricted.push(name.clone());
                    }
                }
            }
        }

        for name in unrestricted {
            self.users[&name].is_from_rabbitmq = true;
        }
        if !revoked.is_empty() {
            let remaining = self.permitted_hosts();
            revoked.retain(|host| !remaining.contains(host));
            self.revoked_hosts.extend(revoked);
        }
    }

    /// Removes all permissions for a virtual host.
    pub fn forget_host(&mut self, host: &str) {
        for name in self.names_of_users(|_, user| user.refers_to_host(host)) {
            let user = &mut self.users[&name];
            user.permissions.remove(host);
            user.topic_permissions.retain(|it| it.host != host);
        }
    }

    pub(super) fn put_user(&mut self, put: &PutUser) -> Result<(), Error> {
        if self.users.get(&put.name).is_none_or(User::is_placeholder) {
            let (name, decoy_seed) = (put.name.clone(), put.decoy_seed.clone());
            self.create_user(&CreateUser { name, decoy_seed, ..CreateUser::default() })?;
            self.user_mut(&put.name)?.is_from_rabbitmq = put.is_from_rabbitmq;
        }

        let user = self.user_mut(&put.name)?;
        if put.password.is_some() || put.remove_password {
            user.password.clone_from(&put.password);
        }
        user.tags.clone_from(&put.tags);
        user.roles.retain(|role| role != ADMIN_ROLE);
        if put.is_administrator() {
            user.roles.push(ADMIN_ROLE.to_owned());
            user.roles.sort();
        }
        Ok(())
    }

    pub(super) fn set_permission(&mut self, set: &SetPermission) -> Result<(), Error> {
        let permissions = &mut self.user_mut(&set.user)?.permissions;
        match &set.permission {
            Some(permission) => permissions.insert(set.host.clone(), permission.clone()),
            None => permissions.remove(&set.host),
        };
        Ok(())
    }

    pub(super) fn set_topic_permission(&mut self, set: &SetTopicPermission) -> Result<(), Error> {
        let permissions = &mut self.user_mut(&set.user)?.topic_permissions;
        permissions.retain(|it| it.key() != set.permission.key());
        if !set.remove {
            let index = permissions.partition_point(|it| it.key() < set.permission.key());
            permissions.insert(index, set.permission.clone());
        }
        Ok(())
    }

    pub(super) fn rehash_password(&mut self, rehash: &RehashPassword) {
        let stored = self.users.get_mut(&rehash.user).and_then(|user| user.password.as_mut());
        let is_same = |stored: &PasswordKeys| {
            !stored.imported_hash.is_empty() && stored.sha256.salt == rehash.password.sha256.salt
        };
        if let Some(stored) = stored.filter(|stored| is_same(stored)) {
            stored.clone_from(&rehash.password);
        }
    }
}
