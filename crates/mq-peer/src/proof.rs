//! How two brokers without TLS prove who they are: by challenge and response, so that no secret crosses the network.
//!
//! Each side signs the [`Transcript`] with the key of its data directory, and authenticates it with the [`Secret`] if
//! it has one. The transcript has a nonce of each side, so a proof cannot be replayed. A proof names its [`Side`], so it
//! cannot be reflected. The frames after the handshake are not protected; that takes TLS.

use crate::{Hello, wire};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use ring::{digest, hmac, pbkdf2};
use std::fmt;
use std::num::NonZeroU32;

/// Whoever has seen a proof can test guesses of the secret, each at this cost. A broker pays it once at each start.
const ITERATIONS_COUNT: NonZeroU32 = NonZeroU32::new(100_000).expect("it is not zero");
/// A constant, since brokers need the secret before they have a cluster in common.
const SALT: &[u8] = b"mq peer secret";

/// The random bytes that each side adds to a handshake. The shell draws them.
pub type Nonce = [u8; 32];
/// The public half of a [`DirectoryKey`].
pub type PublicKey = [u8; 32];

/// The private Ed25519 key of a data directory. It is stored in the roster, and is never sent or printed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct DirectoryKey(pub [u8; 32]);

impl DirectoryKey {
    /// The key that the broker announces in its [`Hello`].
    pub fn public(&self) -> PublicKey {
        self.pair().public_key().as_ref().try_into().expect("Ed25519 keys have 32 bytes")
    }

    fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.0).expect("any 32 bytes are a seed")
    }
}

impl fmt::Debug for DirectoryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DirectoryKey(..)")
    }
}

/// The shared secret with which a new broker joins. It is never sent or printed.
#[derive(Clone, Debug)]
pub struct Secret {
    key: hmac::Key,
    pub(crate) source: SecretSource,
}

/// Where the text of a [`Secret`] is configured. Equal texts are the same secret, whatever their sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretSource {
    /// `peer.secret` or `peer.secret_file`.
    PeerSecret,
    /// The password of the first administrator.
    InitialPassword,
}

impl Secret {
    /// Takes tens of milliseconds on purpose.
    pub fn derive(text: &str, source: SecretSource) -> Secret {
        let mut key = [0; digest::SHA256_OUTPUT_LEN];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS_COUNT, SALT, text.as_bytes(), &mut key);
        Secret { key: hmac::Key::new(hmac::HMAC_SHA256, &key), source }
    }
}

/// The end of a connection that makes a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The broker that has opened the connection.
    Caller,
    /// The broker that has accepted the connection.
    Listener,
}

/// What the other broker has proved in a handshake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Evidence {
    /// Nothing: the broker has an older version, or has sent a wrong proof.
    #[default]
    None,
    /// The broker has the key that it has announced. Anybody can make a key, so only a known one counts.
    Key,
    /// The broker has a certificate, or the same secret.
    Credential,
}

/// The bodies of a handshake's frames so far. They count as they were sent, with the fields of newer versions.
#[derive(Clone)]
pub struct Transcript(digest::Context);

impl Default for Transcript {
    fn default() -> Transcript {
        Transcript(digest::Context::new(&digest::SHA256))
    }
}

impl Transcript {
    /// Adds the body of the greeting, of the challenge or of the answer.
    pub fn add(&mut self, body: &[u8]) {
        self.0.update(&(body.len() as u64).to_le_bytes());
        self.0.update(body);
    }

    /// The proof of the broker at `side`.
    pub fn prove(&self, side: Side, key: &DirectoryKey, secret: Option<&Secret>) -> wire::Proof {
        let statement = self.statement(side);
        let mac = secret.map(|secret| hmac::sign(&secret.key, &statement).as_ref().to_vec());
        wire::Proof { signature: key.pair().sign(&statement).as_ref().to_vec(), mac: mac.unwrap_or_default() }
    }

    /// Checks the proof of `peer`, which is at `side`. `secret` is that of the broker that checks.
    pub fn verify(&self, side: Side, peer: &Hello, proof: &wire::Proof, secret: Option<&Secret>) -> Evidence {
        let statement = self.statement(side);
        let has_signed =
            |key| UnparsedPublicKey::new(&ED25519, key).verify(&statement, &proof.signature).is_ok();
        if !peer.key.is_some_and(has_signed) {
            return Evidence::None;
        }

        let has_secret =
            secret.is_some_and(|secret| hmac::verify(&secret.key, &statement, &proof.mac).is_ok());
        if has_secret { Evidence::Credential } else { Evidence::Key }
    }

    fn statement(&self, side: Side) -> Vec<u8> {
        let label: &[u8] = match side {
            Side::Caller => b"mq peer caller",
            Side::Listener => b"mq peer listener",
        };
        [label, self.0.clone().finish().as_ref()].concat()
    }
}
