//! The parts of the model that let operators replace a credential while clients are running.

use super::{Access, Change, PasswordKeys, ScramKeys};

impl Change {
    /// Stores the time in `after` if this change has replaced a password of `before`. Requires
    /// [`ROTATION`](crate::old_levels::ROTATION).
    pub fn note_password_change(&self, before: &Access, after: &mut Access, at_ms: i64) {
        let name = match self {
            Change::AlterUser(alter) if alter.password.is_some() => &alter.name,
            Change::PutUser(put) if put.password.is_some() => &put.name,
            _ => return,
        };
        let had_password = before.users.get(name).is_some_and(|user| user.password.is_some());
        if had_password && let Some(user) = after.users.get_mut(name) {
            user.password_changed_at_ms = at_ms;
        }
    }
}

impl ScramKeys {
    /// Whether any password matches the keys. A mechanism without a password has keys that only look like real ones.
    pub fn are_usable(&self) -> bool {
        self.stored_key.iter().any(|byte| *byte != 0)
    }
}

impl PasswordKeys {
    /// Takes the keys of `stored` for the mechanisms that have no usable ones here, unless both of those were derived from
    /// one password. Such a password is replaced as a whole, or it would still work with the other mechanism.
    pub(super) fn keep_other_mechanism(&mut self, stored: &PasswordKeys) {
        if !stored.is_per_mechanism && stored.sha256.are_usable() == stored.sha512.are_usable() {
            return;
        }
        for (keys, stored) in [(&mut self.sha256, &stored.sha256), (&mut self.sha512, &stored.sha512)] {
            if !keys.are_usable() {
                keys.clone_from(stored);
            }
        }
    }
}
