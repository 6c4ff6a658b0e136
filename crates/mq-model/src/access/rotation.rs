//! The parts of the model that let operators replace a credential while clients are running.

use super::{Access, Change};
use crate::Feature;
use mq_types::Level;

/// The times of password changes, a password for each SCRAM mechanism, and the successors of acting users.
pub const ROTATION: Feature =
    Feature { name: "rotating credentials without an outage", level: Level::FIFTEENTH };

impl Access {
    /// Stores the time if `change` has replaced a password of `before`. Requires [`ROTATION`].
    pub fn note_password_change(&mut self, before: &Access, change: &Change, at_ms: i64) {
        let name = match change {
            Change::AlterUser(alter) if alter.password.is_some() => &alter.name,
            Change::PutUser(put) if put.password.is_some() => &put.name,
            _ => return,
        };
        let had_password = before.users.get(name).is_some_and(|user| user.password.is_some());
        if had_password && let Some(user) = self.users.get_mut(name) {
            user.password_changed_at_ms = at_ms;
        }
    }
}
