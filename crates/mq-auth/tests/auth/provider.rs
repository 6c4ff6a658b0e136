//! One key of an OpenID Connect provider, and the tokens that it signs.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) const ISSUER: &str = "https://id.example";
pub(crate) const AUDIENCE: &str = "mq";

pub(crate) struct SigningKey {
    id: &'static str,
    pair: EcdsaKeyPair,
}

impl SigningKey {
    pub(crate) fn new(id: &'static str) -> SigningKey {
        let document =
            EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).expect("there is randomness");
        let pair = EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &SystemRandom::new());
        SigningKey { id, pair: pair.expect("it was just made") }
    }

    pub(crate) fn jwk(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": BASE64.encode(x), "y": BASE64.encode(y)})
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        let message = unsigned(&json!({"alg": "ES256", "kid": self.id}), claims);
        let signature =
            self.pair.sign(&SystemRandom::new(), message.as_bytes()).expect("there is randomness");
        format!("{message}.{}", BASE64.encode(signature))
    }
}

pub(crate) fn unsigned(header: &Value, claims: &Value) -> String {
    format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()))
}

/// The claims of a token for `ada`, who is a reader and a writer. It expires after this many seconds, or has.
pub(crate) fn claims(valid_seconds: i64) -> Value {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is set").as_secs() as i64;
    json!({"iss": ISSUER, "aud": AUDIENCE, "sub": "ada", "exp": now + valid_seconds, "realm": {"roles": ["reader", "writer"]}})
}
