//! Access keys, with which RocketMQ's clients sign their calls. Checking a signature takes the secret itself, so a key is
//! apart from its user's password, of which only hashes are stored.

use super::{Access, AccessKey, CreateKey};
use crate::api::{Error, invalid};
use std::fmt;
use std::ops::RangeInclusive;

const USER_KEYS_MAX_COUNT: usize = 8;
const ID_BYTES: RangeInclusive<usize> = 1..=128;
const SECRET_BYTES: RangeInclusive<usize> = 8..=256;

impl fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl AccessKey {
    pub(super) fn validate(&self) -> Result<(), Error> {
        // The other signs separate the parts of the header `authorization`.
        let is_plain = self.id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte));
        if !is_plain || !ID_BYTES.contains(&self.id.len()) {
            return Err(invalid("id", "the id of a key has 1 to 128 letters, digits, '.', '_', '-' and '@'"));
        }
        match SECRET_BYTES.contains(&self.secret.len()) {
            true => Ok(()),
            false => Err(invalid("secret", "the secret of a key has 8 to 256 bytes")),
        }
    }
}

impl Access {
    /// All keys with their users, by user.
    pub fn keys(&self) -> impl Iterator<Item = (&String, &AccessKey)> {
        self.users.iter().flat_map(|(name, user)| user.keys.iter().map(move |key| (name, key)))
    }

    pub(super) fn create_key(&mut self, CreateKey { user, key }: &CreateKey) -> Result<(), Error> {
        if let Some((owner, _)) = self.keys().find(|(_, other)| other.id == key.id)
            && !mq_types::planted!("access_key_given_twice")
        {
            return Err(invalid("id", format!("user {owner:?} has a key with this id; delete that first")));
        }
        let keys = &mut self.user_mut(user)?.keys;
        if keys.len() >= USER_KEYS_MAX_COUNT {
            return Err(invalid("user", format!("a user may have {USER_KEYS_MAX_COUNT} keys; delete one")));
        }
        keys.push(key.clone());
        Ok(())
    }

    /// A missing key is an error, or a typing mistake would leave the real one in force unnoticed.
    pub(super) fn delete_key(&mut self, id: &str) -> Result<(), Error> {
        let owner = self.keys().find(|(_, key)| key.id == id).map(|(owner, _)| owner.clone());
        let owner = owner.ok_or_else(|| invalid("id", "there is no key with this id"))?;
        self.user_mut(&owner)?.keys.retain(|key| key.id != id);
        Ok(())
    }
}
