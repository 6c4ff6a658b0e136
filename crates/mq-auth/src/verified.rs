//! Remembers right passwords for a minute, by a keyed hash. Webhooks connect anew for each request, and deriving the
//! keys would take most of their time.

use crate::password::{Hash, Password};
use mq_model::access::ScramKeys;
use std::collections::HashSet;
use std::time::{Duration, Instant};

const REMEMBERED_FOR: Duration = Duration::from_secs(60);
const PASSWORDS_MAX: usize = 10_000;

/// The passwords that were right since `since`.
pub(crate) struct VerifiedPasswords {
    key: [u8; 32],
    since: Instant,
    hashes: HashSet<Vec<u8>>,
}

impl Default for VerifiedPasswords {
    fn default() -> VerifiedPasswords {
        VerifiedPasswords { key: rand::random(), since: Instant::now(), hashes: HashSet::new() }
    }
}

impl VerifiedPasswords {
    /// The same as [`Password::matches`]. The stored key is part of the hash, so a changed password ends at once.
    pub(crate) fn matches(&mut self, password: &Password, keys: &ScramKeys) -> bool {
        if self.since.elapsed() >= REMEMBERED_FOR || self.hashes.len() >= PASSWORDS_MAX {
            *self = VerifiedPasswords::default();
        }
        let hash = Hash::Sha256.hmac(&self.key, &[&keys.stored_key[..], &password.0].concat());
        let is_right = self.hashes.contains(&hash) || password.matches(keys);
        if is_right {
            self.hashes.insert(hash);
        }
        is_right
    }
}
