//! Passwords, and the SCRAM keys that are stored instead of them (RFC 5802, section 3).
//!
//! Deriving keys takes milliseconds on purpose. So it is done on one thread of low priority, and a wave of logins holds
//! up no client that is logged in.

use crate::address::network_of;
use mq_model::access::{PasswordKeys, ScramKeys};
use mq_model::api::Error;
use ring::{digest, hmac, pbkdf2};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::path::Path;
use std::{fmt, io};
use subtle::ConstantTimeEq;
use tokio::sync::{Mutex, mpsc, oneshot};

/// Kafka's default, and RFC 7677's minimum. SCRAM clients do the same work at each connection.
const ITERATIONS: u32 = 4_096;
/// The most that Kafka allows. Each login with the password costs the broker so many.
const ITERATIONS_MAX_COUNT: u32 = 16_384;
const SALT_BYTES: usize = 16;
const SALT_BYTES_MAX: usize = 256;
const PASSWORD_BYTES_MIN: usize = 8;
const PASSWORD_BYTES_MAX: usize = 1_024;
/// More than this is not read of a file. The longest password fits, in UTF-16 too.
const FILE_BYTES_MAX: u64 = 4 * PASSWORD_BYTES_MAX as u64;
/// Further callers wait for their turn, and leave nothing behind if they give up.
const QUEUED_JOBS_MAX: usize = 16;
/// Logins wait in one of so many stripes, by their address. Each stripe has one job in the queue.
const STRIPES_COUNT: usize = 64;
/// Under load a thread with this nice value gets about a third of what others get.
const NICE_LEVEL: i32 = 5;

/// A password, as UTF-8 without normalisation, like Kafka's. It is never printed.
#[derive(Clone)]
pub struct Password(pub(crate) Vec<u8>);

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// Of SCRAM-SHA-256. Its keys also check passwords that are sent as they are.
    Sha256,
    /// Of SCRAM-SHA-512.
    Sha512,
}

impl Password {
    /// A password for a user.
    ///
    /// # Errors
    /// It is too short or too long, or has control characters.
    pub fn new(text: String) -> Result<Password, Error> {
        if (PASSWORD_BYTES_MIN..=PASSWORD_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
        {
            return Ok(Password(text.into_bytes()));
        }
        let problem =
            format!("expected {PASSWORD_BYTES_MIN} to {PASSWORD_BYTES_MAX} bytes without control characters");
        Err(Error::InvalidRequest { field: "password", problem })
    }

    /// A password that a user brings from RabbitMQ, which has no shortest length.
    ///
    /// # Errors
    /// It is empty or too long.
    pub fn imported(text: &str) -> Result<Password, Error> {
        if (1..=PASSWORD_BYTES_MAX).contains(&text.len()) {
            return Ok(Password(text.into()));
        }
        Err(Error::InvalidRequest {
            field: "password",
            problem: format!("expected 1 to {PASSWORD_BYTES_MAX} bytes"),
        })
    }

    /// The text of a password file with one line. Spaces at its ends count, and no editor shows them, so the log tells.
    ///
    /// # Errors
    /// The file cannot be read, or has several lines.
    pub fn read_text(path: &Path) -> io::Result<String> {
        let mut bytes = Vec::new();
        File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        let line = mq_types::text::decode_line(&bytes)?;
        if line.trim() != line {
            tracing::warn!("the password in {} begins or ends with a space, which counts", path.display());
        }
        Ok(line)
    }

    /// The keys to store, with new salts. Takes milliseconds.
    pub(crate) fn derive_keys(&self) -> PasswordKeys {
        let derive = |hash: Hash| hash.derive(self, &rand::random::<[u8; SALT_BYTES]>(), ITERATIONS);
        PasswordKeys { sha256: derive(Hash::Sha256), sha512: derive(Hash::Sha512), ..PasswordKeys::default() }
    }

    /// Whether these SHA-256 keys were derived from this password. Takes milliseconds.
    pub(crate) fn matches(&self, keys: &ScramKeys) -> bool {
        Hash::Sha256.derive(self, &keys.salt, keys.iterations).stored_key.ct_eq(&keys.stored_key).into()
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

impl Hash {
    /// The hash of any bytes.
    pub fn of(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithm().digest_algorithm(), bytes).as_ref().to_vec()
    }

    /// A hash of secret bytes that makes guessing them as slow as guessing a stored password.
    pub fn of_secret(self, secret: &[u8], salt: &[u8]) -> Vec<u8> {
        self.derive(&Password(secret.to_vec()), salt, ITERATIONS).stored_key
    }

    pub(crate) fn keys(self, password: &PasswordKeys) -> &ScramKeys {
        match self {
            Hash::Sha256 => &password.sha256,
            Hash::Sha512 => &password.sha512,
        }
    }

    /// The keys for this hash function, to be replaced.
    pub fn keys_mut(self, password: &mut PasswordKeys) -> &mut ScramKeys {
        match self {
            Hash::Sha256 => &mut password.sha256,
            Hash::Sha512 => &mut password.sha512,
        }
    }

    /// The keys for this hash function, unless they are [`Hash::unusable_keys`].
    pub fn usable_keys(self, password: &PasswordKeys) -> Option<&ScramKeys> {
        Some(self.keys(password)).filter(|keys| keys.are_usable())
    }

    /// Keys that match no password, for a user whose client has hashed the password with the other function only.
    pub fn unusable_keys(self) -> ScramKeys {
        self.decoy_keys(&rand::random::<[u8; SALT_BYTES]>(), "")
    }

    /// The keys of a password that a client has hashed itself: `SaltedPassword` of RFC 5802.
    ///
    /// # Errors
    /// The iterations, or the length of the salt or of the hash, are out of bounds.
    pub fn keys_of_salted(self, salted: &[u8], salt: &[u8], iterations: u32) -> Result<ScramKeys, Error> {
        let hash_bytes = self.algorithm().digest_algorithm().output_len();
        if (ITERATIONS..=ITERATIONS_MAX_COUNT).contains(&iterations)
            && (1..=SALT_BYTES_MAX).contains(&salt.len())
            && salted.len() == hash_bytes
        {
            return Ok(self.keys_from(salted, salt, iterations));
        }
        let problem = format!(
            "expected {ITERATIONS} to {ITERATIONS_MAX_COUNT} iterations, a salt of 1 to {SALT_BYTES_MAX} bytes, and a \
             hash of {hash_bytes}"
        );
        Err(Error::InvalidRequest { field: "password", problem })
    }

    /// Keys that match no password, for a name that has none. They look like real ones, and take as long to check.
    pub(crate) fn decoy_keys(self, seed: &[u8], user: &str) -> ScramKeys {
        let salt = self.hmac(seed, user.as_bytes());
        let no_key = vec![0; salt.len()];
        let salt = salt[..SALT_BYTES].to_vec();
        ScramKeys { salt, iterations: ITERATIONS, stored_key: no_key.clone(), server_key: no_key }
    }

    pub(crate) fn derive(self, password: &Password, salt: &[u8], iterations: u32) -> ScramKeys {
        let algorithm = match self {
            Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Hash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = vec![0; self.algorithm().digest_algorithm().output_len()];
        let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, rounds, salt, &password.0, &mut salted);
        self.keys_from(&salted, salt, iterations)
    }

    fn keys_from(self, salted: &[u8], salt: &[u8], iterations: u32) -> ScramKeys {
        let stored_key = self.of(&self.hmac(salted, b"Client Key"));
        ScramKeys {
            salt: salt.to_vec(),
            iterations,
            stored_key,
            server_key: self.hmac(salted, b"Server Key"),
        }
    }

    pub(crate) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithm(), key), message).as_ref().to_vec()
    }

    fn algorithm(self) -> hmac::Algorithm {
        match self {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

/// The thread that derives keys. It ends when this is dropped.
pub(crate) struct Hasher {
    jobs: mpsc::Sender<Box<dyn FnOnce() + Send>>,
    stripes: [Mutex<()>; STRIPES_COUNT],
    stripe_hasher: RandomState,
}

impl Hasher {
    pub(crate) fn start() -> io::Result<Hasher> {
        let (sender, mut jobs) = mpsc::channel::<Box<dyn FnOnce() + Send>>(QUEUED_JOBS_MAX);
        std::thread::Builder::new().name("passwords".to_owned()).spawn(move || {
            yield_to_clients();
            std::iter::from_fn(|| jobs.blocking_recv()).for_each(|job| job());
        })?;
        Ok(Hasher {
            jobs: sender,
            stripes: std::array::from_fn(|_| Mutex::default()),
            stripe_hasher: RandomState::new(),
        })
    }

    /// Runs a job for a client that is not logged in. Addresses take turns, so a flood of logins delays mostly itself.
    pub(crate) async fn run_for<T: Send + 'static>(
        &self,
        client: IpAddr,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let stripe = self.stripe_hasher.hash_one(network_of(client)) as usize % STRIPES_COUNT;
        let _turn = self.stripes[stripe].lock().await;
        self.run(job).await
    }

    /// Runs jobs one at a time, in the order of the calls.
    pub(crate) async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (done, result) = oneshot::channel();
        let _ = self.jobs.send(Box::new(|| drop(done.send(job())))).await;
        result.await.expect("the thread runs as long as its sender exists")
    }
}

/// Lowers the priority of the calling thread, which works for clients that are not logged in yet.
pub fn yield_to_clients() {
    mq_platform::platform().lower_thread_priority(NICE_LEVEL);
}

#[cfg(test)]
mod tests {
    use super::Password;

    #[test]
    fn a_bom_and_line_ends_are_no_part_of_a_password() {
        let (file, text) = (tempfile::NamedTempFile::new().expect("a file"), "\u{feff}correct horse\r\n\r\n");
        for bytes in [Vec::from(text), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            std::fs::write(&file, bytes).expect("it is written");
            assert_eq!(Password::read_text(file.path()).expect("one line"), "correct horse");
        }
    }
}
