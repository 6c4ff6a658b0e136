//! Tickets: bearer tokens that stand for a password for some hours. Brokers store nothing about them.
//!
//! ```text
//! mqt1.<user, base64url>.<expiry in ms since the Unix epoch>.<HMAC-SHA256 of all before it, base64url>
//! ```
//!
//! The key is derived from the user's stored password, so a new password ends the ticket; and from a secret of the
//! cluster, or a ticket would let its thief guess the password offline.

use crate::authority::Authority;
use crate::login::stored_keys;
use crate::password::Hash;
use crate::policy::Policy;
use crate::session::{Login, Proof, Session};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};

use mq_model::api::{Error, invalid};
use subtle::ConstantTimeEq;

pub(crate) const PREFIX: &str = "mqt1.";
const LIFETIME_MS: i64 = 8 * 3_600_000;

/// A ticket. Whoever has its text is its user.
pub struct Ticket {
    /// What follows `Bearer ` in the header `authorization`.
    pub text: String,
    /// In ms since the Unix epoch.
    pub expires_at_ms: i64,
}

impl Ticket {
    /// A ticket for the user of this session, which lasts from `now_ms` on.
    ///
    /// # Errors
    /// The session does not rest on the user's present password. A ticket that gave a new one would never expire.
    pub fn create(authority: &Authority, session: &Session, now_ms: i64) -> Result<Ticket, Error> {
        if let Some(why) = session.login_error() {
            return Err(Error::Unauthenticated { why: why.to_owned() });
        }
        let Some(Login { user, proof: Proof::Password { salt, .. } }) = session.login() else {
            return Err(invalid(
                "authorization",
                "a ticket requires authentication with a user and a password",
            ));
        };
        let policy = authority.policy.load();
        let keys = stored_keys(&policy, user, Hash::Sha256);
        if keys.salt != *salt {
            return Err(Error::SessionExpired { why: "its password was changed" });
        }
        let expires_at_ms = now_ms + LIFETIME_MS;
        let claims = format!("{PREFIX}{}.{expires_at_ms}", BASE64.encode(user));
        Ok(Ticket { text: format!("{claims}.{}", signature(&policy, user, &claims)), expires_at_ms })
    }
}

/// # Errors
/// What the client is told, which is the same whether the user exists or not.
pub(crate) fn verify(policy: &Policy, ticket: &str) -> Result<Login, &'static str> {
    let verified = || {
        let (claims, shown) = ticket.rsplit_once('.')?;
        let (user, expires_at_ms) = claims.strip_prefix(PREFIX)?.split_once('.')?;
        let user = String::from_utf8(BASE64.decode(user).ok()?).ok()?;
        let keys = stored_keys(policy, &user, Hash::Sha256);
        let is_signed = bool::from(signature(policy, &user, claims).as_bytes().ct_eq(shown.as_bytes()));
        // A cluster without users has no secret yet, so anybody could sign with the decoys.
        policy.access.users.get(&user)?.password.as_ref()?;
        let proof = Proof::Ticket { salt: keys.salt, expires_at_ms: expires_at_ms.parse().ok()? };
        is_signed.then_some(Login { user, proof })
    };
    let login = verified()
        .ok_or("the ticket was not issued by this cluster, or its password was changed; log in again")?;
    match login.expires_at_ms() > Some(crate::now_ms()) {
        true => Ok(login),
        false => Err("the ticket has expired; log in again"),
    }
}

/// The seed is the message here. As a key it signs any name for strangers, in the salts of decoys.
fn signature(policy: &Policy, user: &str, claims: &str) -> String {
    let keys = stored_keys(policy, user, Hash::Sha256);
    let password = policy.access.users.get(user).and_then(|user| user.password.as_ref());
    // The first login with an imported password replaces its keys and keeps its salt. That login's ticket must last.
    let is_imported = password.is_some_and(|password| password.imported_checksum != 0);
    let of_password = if is_imported { &keys.salt } else { &keys.server_key };
    let key = Hash::Sha256.hmac(of_password, &policy.access.decoy_seed);
    BASE64.encode(Hash::Sha256.hmac(&key, claims.as_bytes()))
}
