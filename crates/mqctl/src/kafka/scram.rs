//! The client's side of SCRAM (RFC 5802). Like Kafka, it does not normalise passwords, and binds no channel.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use ring::{digest, hmac, pbkdf2};

/// RFC 7677's least and Kafka's most. With fewer, a false broker could guess the password cheaply from the proof.
const ITERATIONS_MIN: u32 = 4_096;
const ITERATIONS_MAX: u32 = 16_384;
/// No channel binding, and no other identity to act as.
const HEADER: &str = "n,,";

/// The hash function of a mechanism.
#[derive(Clone, Copy)]
pub(super) struct Hash(hmac::Algorithm, pbkdf2::Algorithm);

impl Hash {
    pub(super) fn sha256() -> Hash {
        Hash(hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256)
    }

    pub(super) fn sha512() -> Hash {
        Hash(hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512)
    }

    fn sign(self, key: &[u8], message: &str) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.0, key), message.as_bytes())
    }
}

/// An exchange before the server's challenge.
pub(super) struct Scram {
    hash: Hash,
    nonce: String,
    /// The first message without its header.
    bare: String,
}

/// The client's proof, and how the server must answer it.
pub(super) struct Proof {
    pub(super) message: String,
    signature: String,
}

impl Scram {
    pub(super) fn new(hash: Hash, user: &str, nonce: String) -> Scram {
        let bare = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        Scram { hash, nonce, bare }
    }

    pub(super) fn first_message(&self) -> String {
        format!("{HEADER}{}", self.bare)
    }

    /// Answers the challenge. `None`: that is malformed, or not for this exchange.
    pub(super) fn prove(&self, password: &str, challenge: &str) -> Option<Proof> {
        let (hash, mut attributes) = (self.hash, challenge.split(','));
        let nonce = attributes.next()?.strip_prefix("r=").filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = BASE64.decode(attributes.next()?.strip_prefix("s=")?).ok()?;
        let iterations: NonZeroU32 = attributes.next()?.strip_prefix("i=")?.parse().ok()?;
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations.get()) {
            return None;
        }
        let mut salted = vec![0; hash.0.digest_algorithm().output_len()];
        pbkdf2::derive(hash.1, iterations, &salt, password.as_bytes(), &mut salted);
        let without_proof = format!("c={},r={nonce}", BASE64.encode(HEADER));
        let transcript = format!("{},{challenge},{without_proof}", self.bare);
        let client_key = hash.sign(&salted, "Client Key");
        let stored_key = digest::digest(hash.0.digest_algorithm(), client_key.as_ref());
        let signature = hash.sign(stored_key.as_ref(), &transcript);
        let proof = client_key.as_ref().iter().zip(signature.as_ref()).map(|(one, other)| one ^ other);
        let server_signature = hash.sign(hash.sign(&salted, "Server Key").as_ref(), &transcript);
        Some(Proof {
            message: format!("{without_proof},p={}", BASE64.encode(Vec::from_iter(proof))),
            signature: format!("v={}", BASE64.encode(server_signature)),
        })
    }
}

impl Proof {
    /// Whether the server's last message shows that it knows the password too.
    pub(super) fn is_confirmed_by(&self, last: &str) -> bool {
        last.split(',').next() == Some(self.signature.as_str())
    }
}

/// A nonce for one exchange.
pub(super) fn nonce() -> String {
    BASE64.encode(rand::random::<[u8; 18]>())
}

#[cfg(test)]
mod tests;
