//! The signatures with which RocketMQ's clients log in:
//!
//! ```text
//! authorization: MQv2-HMAC-SHA1 Credential=KEY, SignedHeaders=x-mq-date-time, Signature=HEX
//! ```
//!
//! Only the date is signed, so whoever sees a signature can use it. Therefore no other port takes one.
//! The classic clients sign the fields and the body of each request, without a date.

use crate::authority::Authority;
use crate::lockout::{Failure, Pair};
use crate::login::Rejected;
use crate::policy::Policy;
use crate::session::{Login, Proof, Session};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use ring::hmac;
use subtle::ConstantTimeEq;

/// Most clients label their local time as UTC, which is up to 14 hours off.
const SKEW_MS_MAX: u64 = 15 * 3_600_000;
/// No client sends a longer header.
const HEADER_BYTES_MAX: usize = 512;

/// A signature that is well formed, and not checked yet.
pub struct Signature {
    key_id: String,
    /// The signed bytes, in two parts so that a body is not copied.
    head: Vec<u8>,
    body: Bytes,
    signed_at_ms: Option<i64>,
    digest: [u8; 20],
}

/// The part of the header after `NAME=`.
fn part<'header>(authorization: &'header [u8], name: &str) -> Option<&'header str> {
    let parts = str::from_utf8(authorization).ok()?.strip_prefix("MQv2-HMAC-SHA1 ")?;
    parts.split(',').find_map(|part| part.trim().strip_prefix(name)?.strip_prefix('='))
}

/// Go's client appends `//Rocketmq`.
fn key_id(authorization: &[u8]) -> Option<&str> {
    part(authorization, "Credential")?.split('/').next()
}

impl Signature {
    /// Whether this is the header of a client that has no key. Some send one all the same.
    pub fn is_anonymous(authorization: &[u8]) -> bool {
        key_id(authorization) == Some("")
    }

    /// Reads the headers `authorization` and `x-mq-date-time`.
    pub fn parse(authorization: &[u8], date: &[u8]) -> Option<Signature> {
        let date =
            str::from_utf8(date).ok().filter(|date| date.len() + authorization.len() <= HEADER_BYTES_MAX)?;
        let signed_at = TimeZone::UTC.to_timestamp(DateTime::strptime("%Y%m%dT%H%M%SZ", date).ok()?).ok()?;
        Some(Signature {
            key_id: key_id(authorization)?.to_owned(),
            head: date.into(),
            body: Bytes::new(),
            signed_at_ms: Some(signed_at.as_millisecond()),
            digest: hex::FromHex::from_hex(part(authorization, "Signature")?).ok()?,
        })
    }

    /// The signature of a classic client's request, with its digest in base64.
    pub(crate) fn of_request(key_id: &str, digest: &str, head: Vec<u8>, body: Bytes) -> Option<Signature> {
        if key_id.len() + digest.len() > HEADER_BYTES_MAX {
            return None;
        }
        let digest = BASE64_STANDARD.decode(digest).ok()?.try_into().ok()?;
        Some(Signature { key_id: key_id.to_owned(), head, body, signed_at_ms: None, digest })
    }

    /// Says the same whether the key exists or not.
    pub(crate) fn verify(
        &self,
        authority: &Authority,
        policy: &Policy,
        client: &Session,
    ) -> Result<Login, Rejected> {
        if self.signed_at_ms.is_some_and(|at_ms| at_ms.abs_diff(crate::now_ms()) > SKEW_MS_MAX) {
            return Err(Rejected::because(
                "the signature's date is over 15 hours off; set the client's clock",
            ));
        }
        let found = policy.keys.get(&self.key_id);
        let secret = hmac::Key::new(
            hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            found.map_or("", |(_, key)| &key.secret).as_bytes(),
        );
        let mut expected = hmac::Context::with_key(&secret);
        expected.update(&self.head);
        expected.update(&self.body);
        let is_right = bool::from(expected.sign().as_ref().ct_eq(&self.digest)) && found.is_some();
        let (pair, mut lockout) = (Pair::new(client.ip(), self.key_id.as_bytes()), authority.lockout.lock());
        match (lockout.check(&pair).and_then(|()| lockout.note(pair, is_right, None)), found) {
            (Ok(()), Some((user, key))) => Ok(Login { user: user.clone(), proof: Proof::Key(key.clone()) }),
            (Ok(()) | Err(Failure::Wrong), _) => Err(Rejected::access_key(found.is_some())),
            (Err(wait), _) => Err(Rejected::password(policy, found.map_or("", |(user, _)| user), wait)),
        }
    }
}
