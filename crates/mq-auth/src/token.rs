//! Tokens of an OpenID Connect provider: JWTs that are signed with one of its present keys.

use crate::authority::Authority;
use crate::key_cache;
use crate::key_set::{self, Key, OidcOptions};
use crate::session::{Login, Proof, Token};
use arc_swap::ArcSwap;
use bytes::Bytes;
use jsonwebtoken::errors::{Error as TokenError, ErrorKind};
use jsonwebtoken::{Header, Validation};
use mq_model::access::{check_role_name, check_user_name};
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// How often the keys are read again.
const FILE_INTERVAL: Duration = Duration::from_secs(1);
const URL_INTERVAL: Duration = Duration::from_secs(300);
/// The least time between two fetches. A stranger can cause one by naming an unknown key.
const FETCH_PAUSE_MIN: Duration = Duration::from_secs(5);
/// How long a token with an unknown key waits for the fetch that it has caused.
const FETCH_WAIT: Duration = Duration::from_secs(3);
/// How long keys stay in use while they cannot be read. Whoever has a withdrawn key may be blocking the provider.
const KEYS_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// How far the provider's clock may be ahead. A token that has expired gets no such allowance.
const NOT_BEFORE_LEEWAY_SECONDS: u64 = 60;
/// Further roles of a token would make each check slower. They cannot be left out: one may have a rule that denies.
const TOKEN_ROLES_MAX: usize = 256;

pub(crate) struct Tokens {
    options: OidcOptions,
    /// Holds the only lasting reference to each key. A session ends when its key is dropped.
    keys: ArcSwap<Vec<Arc<Key>>>,
    /// When the keys were last read, or were tried to be.
    loaded_at: watch::Sender<Instant>,
    /// When the keys are dropped, unless they were read again.
    kept_until: Mutex<Instant>,
    /// The result of the last successful fetch, for the broker to store.
    cache: watch::Sender<Option<Bytes>>,
    wanted: Notify,
    problem: Mutex<Option<String>>,
    /// What the log has last said about a key that cannot be used.
    left_out: Mutex<Option<String>>,
}

impl Tokens {
    pub(crate) fn new(options: OidcOptions) -> Tokens {
        let loaded_at = watch::Sender::new(Instant::now());
        Tokens {
            options,
            keys: ArcSwap::default(),
            left_out: Mutex::default(),
            loaded_at,
            kept_until: Mutex::new(Instant::now()),
            cache: watch::Sender::new(None),
            wanted: Notify::new(),
            problem: Mutex::default(),
        }
    }

    /// # Errors
    /// What the client is told. It quotes nothing of the token.
    pub(crate) async fn verify(&self, token: &str) -> Result<Login, &'static str> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| "the token is not a signed JWT")?;
        if self.keys_for(&header).is_empty() {
            // The provider may have begun to use a new key.
            let mut loaded_at = self.loaded_at.subscribe();
            if loaded_at.borrow().elapsed() >= FETCH_PAUSE_MIN {
                self.wanted.notify_one();
                let _ = timeout(FETCH_WAIT, loaded_at.changed()).await;
            }
        }
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss"]);
        validation.set_issuer(&[&self.options.issuer]);
        validation.validate_aud = false; // `login` checks the audience, in whichever claim it is
        (validation.validate_nbf, validation.leeway) = (true, NOT_BEFORE_LEEWAY_SECONDS);
        for key in self.keys_for(&header) {
            match jsonwebtoken::decode(token, &key.decoding, &validation).map_err(TokenError::into_kind) {
                Ok(decoded) => return self.login(&key, &decoded.claims),
                Err(ErrorKind::InvalidSignature) => {}
                Err(ErrorKind::ExpiredSignature) => return Err("the token has expired"),
                Err(ErrorKind::ImmatureSignature) => return Err("the token is not valid yet"),
                Err(ErrorKind::InvalidIssuer) => return Err("the token is from another issuer"),
                Err(_) => return Err("the token is malformed, or lacks one of exp and iss"),
            }
        }
        if self.keys.load().is_empty() && self.problem.lock().is_some() {
            return Err("this broker cannot read the provider's keys; its log shows the cause");
        }
        if self.left_out.lock().is_some() {
            return Err(
                "the token is not signed with one of the provider's current keys that this broker can use; its log names \
                        one that it cannot",
            );
        }
        Err("the token is not signed with one of the provider's current keys")
    }

    fn keys_for(&self, header: &Header) -> Vec<Arc<Key>> {
        let fits = |key: &&Arc<Key>| {
            (header.kid.is_none() || header.kid == key.jwk.common.key_id)
                && key.decoding.family().algorithms().contains(&header.alg)
        };
        self.keys.load().iter().filter(fits).cloned().collect()
    }

    fn check_audience(&self, claims: &Value) -> Result<(), &'static str> {
        let audiences = match claim(claims, &self.options.audience_claim) {
            Value::Null => {
                return Err(
                    "the token names no audience; if it does so in another claim, such as client_id, set \
                            oidc.audience_claim",
                );
            }
            Value::Array(audiences) => audiences.as_slice(),
            audience => std::slice::from_ref(audience),
        };
        let is_for_us =
            audiences.iter().any(|audience| audience.as_str() == Some(self.options.audience.as_str()));
        is_for_us.then_some(()).ok_or("the token is for another audience")
    }

    fn login(&self, key: &Arc<Key>, claims: &Value) -> Result<Login, &'static str> {
        self.check_audience(claims)?;
        let OidcOptions { user_claim, user_prefix, roles_claim, .. } = &self.options;
        let expires_at_ms = claims["exp"].as_f64().map_or(0, |seconds| (seconds * 1e3) as i64);
        if expires_at_ms <= crate::now_ms() {
            return Err("the token has expired");
        }
        // Many providers let an account name any address until it is verified.
        if user_claim == "email" && claims.get("email_verified").is_some_and(|is| is != true && is != "true")
        {
            return Err("the token's e-mail address is not verified");
        }
        let name = claim(claims, user_claim).as_str().filter(|name| !name.is_empty());
        let user =
            name.map(|name| format!("{user_prefix}{name}")).filter(|user| check_user_name(user).is_ok());
        let roles = match claim(claims, roles_claim) {
            Value::Array(roles) => Vec::from_iter(roles.iter().filter_map(Value::as_str)),
            other => Vec::from_iter(other.as_str().unwrap_or_default().split(' ')),
        };
        let roles =
            Vec::from_iter(roles.into_iter().filter(|role| check_role_name(role).is_ok()).map(str::to_owned));
        if roles.len() > TOKEN_ROLES_MAX {
            return Err("the token names too many roles");
        }
        Ok(Login {
            user: user.ok_or("the token has no valid name in the claim of oidc.user_claim")?,
            proof: Proof::Token(ArcSwap::from_pointee(Token {
                key: Arc::downgrade(key),
                roles,
                expires_at_ms,
            })),
        })
    }

    /// Replaces the keys. Returns whether one was withdrawn.
    fn replace_keys(&self, loaded: Vec<Key>) -> bool {
        let before = self.keys.load_full();
        let keep =
            |key: Key| before.iter().find(|old| old.jwk == key.jwk).cloned().unwrap_or_else(|| key.into());
        let after = Vec::from_iter(loaded.into_iter().map(keep));
        let has_withdrawn = before.iter().any(|old| !after.iter().any(|new| Arc::ptr_eq(old, new)));
        self.keys.store(Arc::new(after));
        has_withdrawn
    }
}

/// The claim of this name, or else at this path; null if there is none.
fn claim<'claims>(claims: &'claims Value, name: &str) -> &'claims Value {
    match name {
        "" => &Value::Null,
        _ => claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |object, key| &object[key])),
    }
}

impl Authority {
    /// Reads the provider's keys now. If that fails, the keys from before stay in use for a day.
    ///
    /// # Errors
    /// Which file or URL could not be read, and why.
    pub async fn load_token_keys(&self) -> Result<(), String> {
        let Some(tokens) = &self.tokens else { return Ok(()) };
        let options = tokens.options.clone();
        let loaded = tokio::task::spawn_blocking(move || key_set::load(&options)).await;
        let (keys, loaded) = match loaded.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(key_set::Loaded { keys, published, left_out }) => {
                let earlier = std::mem::replace(&mut *tokens.left_out.lock(), left_out.clone());
                if let Some(warning) = left_out.filter(|it| Some(it) != earlier.as_ref()) {
                    tracing::warn!("the keys of tokens: {warning}");
                }
                *tokens.kept_until.lock() = Instant::now() + KEYS_AGE_MAX;
                tokens.cache.send_replace(Some(key_cache::encode(&tokens.options, published).into()));
                (Some(keys), Ok(()))
            }
            Err(problem) => ((*tokens.kept_until.lock() <= Instant::now()).then(Vec::new), Err(problem)),
        };
        if keys.is_some_and(|keys| tokens.replace_keys(keys)) {
            self.changes.send_replace(());
        }
        let earlier = std::mem::replace(&mut *tokens.problem.lock(), loaded.clone().err());
        match (&loaded, earlier) {
            (Err(problem), None) => tracing::warn!("the keys of tokens cannot be read: {problem}"),
            (Ok(()), Some(_)) => tracing::info!("the keys of tokens can be read again"),
            _ => {}
        }
        tokens.loaded_at.send_replace(Instant::now());
        loaded
    }

    /// Reads the provider's keys again and again. Returns at once if there is no provider.
    pub async fn follow_token_keys(&self) {
        let Some(tokens) = &self.tokens else { return };
        loop {
            let interval = match self.token_keys_problem() {
                _ if tokens.options.has_keys_file() => FILE_INTERVAL,
                None if self.has_token_keys() => URL_INTERVAL,
                _ => FETCH_PAUSE_MIN,
            };
            let _ = timeout(interval, tokens.wanted.notified()).await;
            let _ = self.load_token_keys().await;
        }
    }

    /// A channel with the bytes to store for [`Authority::restore_token_keys`], which change with every successful fetch.
    /// Returns `None` unless the keys come from a URL.
    pub fn watch_token_key_cache(&self) -> Option<watch::Receiver<Option<Bytes>>> {
        let tokens = self.tokens.as_ref().filter(|tokens| !tokens.options.has_keys_file())?;
        Some(tokens.cache.subscribe())
    }

    /// Uses the keys that an earlier process has stored, until a day after their fetch. Call this before
    /// [`Authority::follow_token_keys`], and only if no fetch has succeeded.
    ///
    /// # Errors
    /// Why the stored keys cannot be used.
    pub fn restore_token_keys(&self, cache: &[u8], now_ms: i64) -> Result<(), &'static str> {
        let tokens = self.tokens.as_ref().ok_or("oidc.issuer is not set")?;
        assert!(tokens.cache.borrow().is_none(), "stored keys never replace fetched ones");

        let (keys, age) = key_cache::decode(&tokens.options, cache, now_ms)?;
        let life = KEYS_AGE_MAX.checked_sub(age).ok_or("the keys were not fetched within the last day")?;
        *tokens.kept_until.lock() = Instant::now() + life;
        tokens.replace_keys(keys);
        Ok(())
    }

    /// Whether a provider is configured, but none of its tokens can be verified.
    pub fn lacks_token_keys(&self) -> bool {
        self.tokens.is_some() && !self.has_token_keys()
    }

    /// Whether there is a key that tokens can be verified with.
    pub fn has_token_keys(&self) -> bool {
        self.tokens.as_ref().is_some_and(|tokens| !tokens.keys.load().is_empty())
    }

    /// Why the provider's keys could not be read the last time.
    pub fn token_keys_problem(&self) -> Option<String> {
        self.tokens.as_ref()?.problem.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    //! What no other test can wait for.

    use super::{Instant, OidcOptions};
    use crate::{Authority, Options};

    #[tokio::test]
    async fn keys_that_cannot_be_read_again_are_dropped_in_the_end() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, include_str!("../tests/auth/rs256.json")).unwrap();
        let oidc = OidcOptions { keys: file.path().display().to_string(), ..OidcOptions::default() };
        let authority = Authority::new(Options { oidc: Some(oidc), ..Options::default() }).unwrap();
        let tokens = authority.tokens.as_ref().unwrap();
        authority.load_token_keys().await.unwrap();
        drop(file);
        authority.load_token_keys().await.unwrap_err();
        assert!(authority.has_token_keys());
        *tokens.kept_until.lock() = Instant::now();
        authority.load_token_keys().await.unwrap_err();
        assert!(!authority.has_token_keys());
    }
}
