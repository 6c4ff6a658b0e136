//! RabbitMQ's hashes of passwords, with which imported users log in.
//!
//! Such a hash is one round of SHA-2: quick to guess, and of no use for SCRAM. So the first login, which shows the
//! password, replaces it with SCRAM keys.

use crate::password::{Hash, Password};
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_model::access::PasswordKeys;
use subtle::ConstantTimeEq;

const SALT_BYTES: usize = 4;

/// A salt, and the hash of that salt and a password.
#[derive(Clone, PartialEq, Eq)]
pub struct ImportedHash(Vec<u8>);

/// Why a hash cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidHash {
    /// The text is no hash of the algorithm.
    #[error("expected base64 of {SALT_BYTES} bytes of salt and a hash of the hashing_algorithm")]
    Malformed,
    /// The algorithm is MD5, or that of a plugin.
    #[error("mq has only rabbit_password_hashing_sha256 and rabbit_password_hashing_sha512")]
    UnknownAlgorithm,
}

impl ImportedHash {
    /// Reads the fields `password_hash` and `hashing_algorithm` of a user.
    ///
    /// # Errors
    /// No password could be checked against the hash.
    pub fn parse(text: &str, algorithm: &str) -> Result<ImportedHash, InvalidHash> {
        let hash = match algorithm {
            "rabbit_password_hashing_sha256" | "SHA256" | "" => Hash::Sha256,
            "rabbit_password_hashing_sha512" | "SHA512" => Hash::Sha512,
            _ => return Err(InvalidHash::UnknownAlgorithm),
        };
        let bytes = BASE64_STANDARD.decode(text.trim()).map_err(|_| InvalidHash::Malformed)?;
        if function_of(&bytes) != Some(hash) {
            return Err(InvalidHash::Malformed);
        }
        Ok(ImportedHash(bytes))
    }

    /// Whether this is a hash of the password.
    pub fn is_of(&self, password: &str) -> bool {
        matches(&self.0, password.as_bytes())
    }

    /// Whether the stored password was imported with this hash.
    pub fn is_source_of(&self, keys: &PasswordKeys) -> bool {
        keys.imported_checksum == crc32fast::hash(&self.0)
    }

    /// The password to store.
    pub fn to_keys(&self) -> PasswordKeys {
        PasswordKeys {
            sha256: Hash::Sha256.unusable_keys(),
            sha512: Hash::Sha512.unusable_keys(),
            imported_hash: self.0.clone(),
            imported_checksum: crc32fast::hash(&self.0),
            is_per_mechanism: false,
        }
    }
}

/// The keys that replace the imported hash, if the password is right. They keep the salts, by which sessions know their
/// password.
pub(crate) fn rehashed(stored: &PasswordKeys, password: &Password) -> Option<PasswordKeys> {
    let derive = |hash: Hash| hash.derive(password, &hash.keys(stored).salt, hash.keys(stored).iterations);
    matches(&stored.imported_hash, &password.0).then(|| PasswordKeys {
        sha256: derive(Hash::Sha256),
        sha512: derive(Hash::Sha512),
        imported_hash: Vec::new(),
        imported_checksum: stored.imported_checksum,
        is_per_mechanism: false,
    })
}

fn matches(salted: &[u8], password: &[u8]) -> bool {
    let Some(hash) = function_of(salted) else { return false };
    let (salt, expected) = salted.split_at(SALT_BYTES);
    hash.of(&[salt, password].concat()).ct_eq(expected).into()
}

fn function_of(salted: &[u8]) -> Option<Hash> {
    match salted.len().checked_sub(SALT_BYTES)? {
        32 => Some(Hash::Sha256),
        64 => Some(Hash::Sha512),
        _ => None,
    }
}
