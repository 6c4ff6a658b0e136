//! The server's side of SASL, for protocols that log in once for a connection: SCRAM (RFC 5802), PLAIN (RFC 4616),
//! OAUTHBEARER (RFC 7628) and EXTERNAL.
//!
//! SCRAM is written out here because Kafka's clients differ from the RFC: they do not normalise passwords, and librdkafka
//! before 2.6.1 puts its own nonce in front of the combined one a second time.

use crate::authority::Authority;
use crate::lockout::{Failure, Pair};
use crate::login::{Credentials, Rejected, Shown, stored_keys};
use crate::password::Hash;
use crate::policy::Policy;
use crate::session::{Login, Proof, Session};
use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use mq_model::access::ScramKeys;
use mq_tls::Certificate;
use subtle::ConstantTimeEq;

/// The longest message. Tokens are the largest.
const MESSAGE_BYTES_MAX: usize = 63 << 10;
/// For how long after a password change clients with the old password are expected, in ms.
const ROTATION_MS: i64 = 30 * 24 * 3_600_000;
const MALFORMED: &str = "the SASL message is malformed";

/// What protects a connection.
#[derive(Clone, Debug)]
pub enum Transport {
    /// Nothing: others may read along.
    Plain,
    /// No TLS, but the operator says that the network keeps strangers out.
    Trusted,
    /// TLS, with the client's verified certificate if it has shown one.
    Tls(Option<Certificate>),
}

/// All mechanisms, the safest first.
pub const MECHANISMS: [&str; 5] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "OAUTHBEARER", "PLAIN", "EXTERNAL"];

impl Transport {
    /// The mechanisms to offer. Those that send the secret itself need protection, or somebody on the way could get a
    /// password by striking SCRAM from the offer.
    pub fn mechanisms(&self) -> &'static [&'static str] {
        match self {
            Transport::Plain => &MECHANISMS[..2],
            Transport::Trusted | Transport::Tls(None) => &MECHANISMS[..4],
            Transport::Tls(Some(_)) => &MECHANISMS,
        }
    }
}

/// What comes after a message of the client.
pub enum Step {
    /// Send the challenge, and give the client's answer to [`Scram::finish`].
    Challenge(String, Box<Scram>),
    /// The exchange is over. [`Authority::admit`] says whether the client is in; if so, send it the message.
    Done(Session, String),
}

/// A SCRAM exchange that waits for the client's proof.
pub struct Scram {
    client: Session,
    hash: Hash,
    user: String,
    keys: ScramKeys,
    /// What the client must repeat of its first message, so that nobody can have changed it on its way.
    binding: String,
    nonce: String,
    /// The first two messages, which the proof covers.
    transcript: String,
}

/// Handles the first message of the mechanism that a client has chosen.
pub async fn begin(
    authority: &Authority,
    client: &Session,
    transport: Transport,
    mechanism: &str,
    message: &[u8],
) -> Step {
    let text = std::str::from_utf8(message).ok().filter(|text| text.len() <= MESSAGE_BYTES_MAX);
    let shown = match (mechanism, text, transport.mechanisms().contains(&mechanism), transport) {
        (_, _, false, _) => Some(Shown::Unusable("this SASL mechanism is not offered on this connection")),
        (_, None, _, _) => None,
        ("PLAIN", Some(text), _, _) => {
            plain(text).map(|(user, password)| Credentials::from_password(user, password).0)
        }
        ("OAUTHBEARER", Some(text), _, _) => bearer(text),
        ("EXTERNAL", _, _, Transport::Tls(certificate)) => certificate.map(Shown::Certificate),
        (_, Some(text), _, _) => {
            let hash = if mechanism == "SCRAM-SHA-512" { Hash::Sha512 } else { Hash::Sha256 };
            let own_nonce = BASE64.encode(rand::random::<[u8; 18]>());
            match Scram::begin(&authority.policy.load(), client, hash, text, &own_nonce) {
                Some((challenge, scram)) => return Step::Challenge(challenge, Box::new(scram)),
                None => None,
            }
        }
    };
    let credentials = Credentials(shown.unwrap_or(Shown::Unusable(MALFORMED)));
    Step::Done(authority.log_in(client, credentials).await, String::new())
}

/// The user and the password in a message of PLAIN. Nobody may act as another user, so an authorisation identity must be
/// empty or the user's own.
pub fn plain(text: &str) -> Option<(&str, &str)> {
    let [acts_as, user, password] = Vec::from_iter(text.splitn(4, '\0'))[..] else { return None };
    (acts_as.is_empty() || acts_as == user).then_some((user, password))
}

fn bearer(text: &str) -> Option<Shown> {
    let value = text.split('\x01').skip(1).find_map(|pair| pair.strip_prefix("auth="))?;
    Some(Credentials::from_authorization(value.as_bytes()).0).filter(|shown| matches!(shown, Shown::Token(_)))
}

impl Scram {
    fn begin(
        policy: &Policy,
        client: &Session,
        hash: Hash,
        first: &str,
        own_nonce: &str,
    ) -> Option<(String, Scram)> {
        // No mechanism with channel binding is offered, so "p=" is refused.
        let ["n" | "y", acts_as, bare] = Vec::from_iter(first.splitn(3, ','))[..] else { return None };
        let mut attributes = bare.split(',');
        let name = attributes.next()?.strip_prefix("n=")?;
        let client_nonce = attributes.next()?.strip_prefix("r=").filter(|nonce| !nonce.is_empty())?;
        if !acts_as.is_empty() && acts_as.strip_prefix("a=") != Some(name) {
            return None;
        }
        let user = name.replace("=2C", ",").replace("=3D", "=");
        let (keys, nonce) = (stored_keys(policy, &user, hash), format!("{client_nonce}{own_nonce}"));
        let challenge = format!("r={nonce},s={},i={}", BASE64.encode(&keys.salt), keys.iterations);
        let binding = BASE64.encode(&first[..first.len() - bare.len()]);
        let transcript = format!("{bare},{challenge}");
        Some((challenge, Scram { client: client.clone(), hash, user, keys, binding, nonce, transcript }))
    }

    /// Handles the client's second message. Returns the same as [`Step::Done`].
    pub async fn finish(self, authority: &Authority, message: &[u8]) -> (Session, String) {
        let policy = authority.policy.load_full();
        // The password may have been changed since the challenge.
        let is_current = stored_keys(&policy, &self.user, self.hash) == self.keys;
        let signature = self.verify(message).filter(|_| is_current);
        let checked = self.slow_down_guesses(authority, &policy, signature.is_some()).await;
        let last =
            signature.filter(|_| checked.is_ok()).map(|signature| format!("v={}", BASE64.encode(signature)));
        let login = match checked {
            Ok(()) => Ok(Login {
                user: self.user,
                proof: Proof::Password { hash: self.hash, salt: self.keys.salt },
            }),
            Err(failure) => Err(Rejected::password(&policy, &self.user, failure)),
        };
        (authority.session_after(&policy, &self.client, login), last.unwrap_or_default())
    }

    async fn slow_down_guesses(
        &self,
        authority: &Authority,
        policy: &Policy,
        is_right: bool,
    ) -> Result<(), Failure> {
        let pair = Pair::new(self.client.ip(), &stored_keys(policy, &self.user, Hash::Sha256).salt);
        let changed_at_ms = policy.access.users.get(&self.user).map_or(0, |user| user.password_changed_at_ms);
        let turn = {
            let mut lockout = authority.lockout.lock();
            lockout.check(&pair)?;
            if crate::now_ms() - changed_at_ms >= ROTATION_MS {
                return lockout.note(pair, is_right, None);
            }
            lockout.pace(pair, is_right)?
        };
        tokio::time::sleep_until(turn).await;
        if is_right { Ok(()) } else { Err(Failure::Wrong) }
    }

    /// The server's signature, if the client's proof is right.
    fn verify(&self, message: &[u8]) -> Option<Vec<u8>> {
        let text = std::str::from_utf8(message).ok().filter(|text| text.len() <= MESSAGE_BYTES_MAX)?;
        let (without_proof, proof) = text.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        let is_ours = attributes.next()?.strip_prefix("c=")? == self.binding
            && attributes.next()?.strip_prefix("r=")?.ends_with(&self.nonce);
        let signed = format!("{},{without_proof}", self.transcript);
        let signature = self.hash.hmac(&self.keys.stored_key, signed.as_bytes());
        let proof = BASE64.decode(proof).ok().filter(|proof| is_ours && proof.len() == signature.len())?;
        let client_key = Vec::from_iter(proof.iter().zip(signature).map(|(one, other)| one ^ other));
        let is_right: bool = self.hash.of(&client_key).ct_eq(&self.keys.stored_key).into();
        is_right.then(|| self.hash.hmac(&self.keys.server_key, signed.as_bytes()))
    }
}

#[cfg(test)]
mod tests;
