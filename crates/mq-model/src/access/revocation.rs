//! Keeps a revocation from widening access.
//!
//! A RabbitMQ permission also restricts: its user needs one for every virtual host, and Kafka ACLs do not reach the queues
//! of its host. Both restrictions must outlast the permission.

use super::{ADMIN_ROLE, Access, User};
use std::collections::BTreeSet;

impl Access {
    /// The virtual hosts in which some user has or had a RabbitMQ permission.
    pub fn permitted_hosts(&self) -> BTreeSet<&String> {
        self.users.values().flat_map(|user| user.permissions.keys()).chain(&self.revoked_hosts).collect()
    }

    /// Stores the restrictions that `before` implied, and that this state would lose. Requires
    /// [`RABBITMQ_ACCESS`](crate::amqp::RABBITMQ_ACCESS).
    pub fn keep_restrictions_of(&mut self, before: &Access) {
        let remaining = self.permitted_hosts();
        let revoked = Vec::from_iter(before.permitted_hosts().difference(&remaining).copied().cloned());
        self.revoked_hosts.extend(revoked);

        for (name, user) in &mut self.users {
            let is_restricted = user.is_rabbitmq_user();
            let was_restricted = before.users.get(name).is_some_and(User::is_rabbitmq_user);
            // The role `admin` opens every host anyway.
            user.is_from_rabbitmq |= was_restricted && !is_restricted && !user.has_role(ADMIN_ROLE);
        }
    }
}
