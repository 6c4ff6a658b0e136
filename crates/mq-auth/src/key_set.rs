//! The public keys with which an OpenID Connect provider signs its tokens: a JWK set, from a file or a URL.

use crate::download::{DOCUMENT_BYTES_MAX, download};
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, signature};
use ring::signature as algorithms;
use serde::Deserialize;
use std::io::Read;
use std::path::PathBuf;

/// A token that names no key is tried with each.
const KEYS_MAX: usize = 64;

/// Lets `jsonwebtoken` verify with ring, which TLS brings anyway. It knows no algorithm with a shared secret, so a
/// public key cannot be taken for one.
static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(Verifier(*algorithm, key.clone()))),
    key_utils: KeyUtils::new_unimplemented(),
};

/// The provider whose tokens are accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OidcOptions {
    /// What a token's `iss` must be.
    pub issuer: String,
    /// What a token's `audience_claim` must be, or contain.
    pub audience: String,
    /// The claim that says for whom a token is: `aud`, unless the provider's tokens lack that.
    pub audience_claim: String,
    /// The file or the URL of the provider's keys; empty: the URL that the issuer's discovery document names.
    pub keys: String,
    /// The authorities for the provider's HTTPS; `None`: those of the system.
    pub ca_file: Option<PathBuf>,
    /// The claim with the user's name.
    pub user_claim: String,
    /// Put before that name, so that an account "admin" at the provider is not this cluster's administrator.
    pub user_prefix: String,
    /// The claim with the user's roles; empty: none. A dot leads into an object.
    pub roles_claim: String,
}

impl OidcOptions {
    /// Whether `keys` names a file.
    pub fn has_keys_file(&self) -> bool {
        !self.keys.is_empty() && !self.keys.contains("://")
    }

    /// Checks that keys may be fetched from a URL. Whoever can change them on their way can log in as anybody.
    ///
    /// # Errors
    /// What is expected.
    pub fn check_url(url: &str) -> Result<(), String> {
        crate::download::check_url(url).map(drop)
    }
}

/// One public key.
#[derive(Debug)]
pub(crate) struct Key {
    pub(crate) jwk: Jwk,
    pub(crate) decoding: DecodingKey,
}

/// What a key set holds.
pub(crate) struct Loaded {
    pub(crate) keys: Vec<Key>,
    /// The same keys, as the provider has written them.
    pub(crate) published: Vec<serde_json::Value>,
    /// Names the first key that cannot be used.
    pub(crate) left_out: Option<String>,
}

#[derive(Deserialize)]
struct KeySet {
    /// Not parsed yet: a key of an unknown kind must not spoil the others.
    keys: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct Discovery {
    jwks_uri: String,
}

/// Reads the keys. Blocks for up to ten seconds.
pub(crate) fn load(options: &OidcOptions) -> Result<Loaded, String> {
    let ca_file = options.ca_file.as_deref();
    let place = match options.keys.as_str() {
        "" => {
            let url = format!("{}/.well-known/openid-configuration", options.issuer.trim_end_matches('/'));
            parse::<Discovery>(&url, "a discovery document", download(&url, ca_file))?.jwks_uri
        }
        place => place.to_owned(),
    };
    let document = if options.has_keys_file() { read(&place) } else { download(&place, ca_file) };
    Ok(select_usable(&place, parse::<KeySet>(&place, "a JWK set", document)?.keys))
}

/// Picks the keys that can verify signatures. `place` is their origin, for messages.
pub(crate) fn select_usable(place: &str, all: Vec<serde_json::Value>) -> Loaded {
    let _ = RING.install_default();
    let for_signatures = all.into_iter().zip(1..).filter(|(key, _)| key["use"] != "enc");
    let (mut keys, mut published, mut left_out) = (Vec::new(), Vec::new(), None);
    for (json, number) in for_signatures {
        match usable(json.clone()) {
            Some(key) if keys.len() < KEYS_MAX => {
                keys.push(key);
                published.push(json);
            }
            Some(_) => break,
            None => {
                left_out.get_or_insert_with(|| {
                    format!(
                        "{place}: key {number} is left out; expected a public key for signatures, with \"kty\": \"RSA\", \
                         \"EC\" or \"OKP\" and all its parameters"
                    )
                });
            }
        }
    }
    Loaded { keys, published, left_out }
}

fn usable(key: serde_json::Value) -> Option<Key> {
    let jwk: Jwk = serde_json::from_value(key).ok()?;
    let decoding = DecodingKey::from_jwk(&jwk).ok().filter(|key| key.family() != AlgorithmFamily::Hmac)?;
    matches!(jwk.common.public_key_use, None | Some(PublicKeyUse::Signature)).then_some(Key { jwk, decoding })
}

fn parse<T: for<'de> Deserialize<'de>>(
    place: &str,
    expected: &str,
    document: Result<Vec<u8>, String>,
) -> Result<T, String> {
    let malformed = |error: serde_json::Error| format!("it is not {expected} in JSON: {error}");
    let text = document.and_then(|bytes| mq_types::text::decode(&bytes).map_err(|error| error.to_string()));
    let parsed = text.and_then(|text| serde_json::from_str(&text).map_err(malformed));
    parsed.map_err(|problem| format!("{place}: {problem}"))
}

fn read(path: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(DOCUMENT_BYTES_MAX).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| error.to_string())
}

struct Verifier(Algorithm, DecodingKey);

impl JwtVerifier for Verifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl signature::Verifier<Vec<u8>> for Verifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let rsa = |parameters| match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                // Some providers write the modulus with a leading zero, which ring refuses.
                let n = n.strip_prefix(&[0]).unwrap_or(n);
                algorithms::RsaPublicKeyComponents { n, e }.verify(parameters, message, signature).is_ok()
            }
            DecodingKeyKind::SecretOrDer(_) => false,
        };
        let curve = |algorithm| {
            let key = self.1.try_get_as_bytes().unwrap_or_default();
            algorithms::UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok()
        };
        let is_valid = match self.0 {
            Algorithm::RS256 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA256),
            Algorithm::RS384 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::RS512 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA512),
            Algorithm::PS256 => rsa(&algorithms::RSA_PSS_2048_8192_SHA256),
            Algorithm::PS384 => rsa(&algorithms::RSA_PSS_2048_8192_SHA384),
            Algorithm::PS512 => rsa(&algorithms::RSA_PSS_2048_8192_SHA512),
            Algorithm::ES256 => curve(&algorithms::ECDSA_P256_SHA256_FIXED),
            Algorithm::ES384 => curve(&algorithms::ECDSA_P384_SHA384_FIXED),
            Algorithm::EdDSA => curve(&algorithms::ED25519),
            _ => false,
        };
        is_valid.then_some(()).ok_or_else(signature::Error::new)
    }
}

#[cfg(test)]
mod tests {
    use super::{KeySet, parse};

    #[test]
    fn a_key_set_may_have_a_bom_and_be_utf16() {
        let text = "\u{feff}{\"keys\": [{}]}\r\n";
        for bytes in [text.into(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            assert_eq!(parse::<KeySet>("keys.json", "a JWK set", Ok(bytes)).map(|set| set.keys.len()), Ok(1));
        }
    }
}
