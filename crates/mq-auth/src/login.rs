//! Logs a client in: by password, by ticket, by signature, by token or by certificate.

use crate::audit::Outcome;
use crate::authority::Authority;
use crate::imported_hash;
use crate::lockout::{Failure, Pair};
use crate::password::{Hash, Password};
use crate::policy::Policy;
use crate::session::{Login, Principal, Proof, Rejection, Session};
use crate::signature::Signature;
use crate::ticket;
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::BoxFuture;
use mq_model::access::{PasswordKeys, ScramKeys};
use mq_tls::Certificate;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a rejection holds for the same credentials on the same connection, so that they count as one failure.
const REJECTION_HOLDS_FOR: Duration = Duration::from_secs(5);

/// What a client has shown.
pub struct Credentials(pub(crate) Shown);

pub(crate) enum Shown {
    Password {
        user: String,
        password: Password,
    },
    Token(String),
    /// A user's name and password, unless the secret is a valid token.
    PasswordOrToken {
        user: String,
        secret: String,
    },
    Certificate(Certificate),
    Signature(Signature),
    /// Why it cannot be checked at all.
    Unusable(&'static str),
}

impl Credentials {
    /// The value of HTTP's header `authorization`.
    pub fn from_authorization(value: &[u8]) -> Credentials {
        let basic = |encoded: &str| {
            let decoded = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
            let (user, password) = decoded.split_once(':')?;
            Some(Shown::Password { user: user.to_owned(), password: Password(password.into()) })
        };
        let shown = match std::str::from_utf8(value).ok().and_then(|value| value.split_once(' ')) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("basic") => basic(rest.trim()),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("bearer") => {
                Some(Shown::Token(rest.trim().into()))
            }
            _ => None,
        };
        let expected = "`authorization` is malformed; expected \"Basic \" and USER:PASSWORD in base64, or \"Bearer TOKEN\"";
        Credentials(shown.unwrap_or(Shown::Unusable(expected)))
    }

    /// The same for RocketMQ's clients, which sign this date.
    pub fn from_signature(authorization: &[u8], date: &[u8]) -> Credentials {
        let malformed =
            Shown::Unusable("`authorization` is not a signature of `x-mq-date-time` by MQv2-HMAC-SHA1");
        Credentials(Signature::parse(authorization, date).map_or(malformed, Shown::Signature))
    }

    /// The same for RocketMQ's classic clients, which sign `head` followed by `body`.
    pub fn from_signed_request(key_id: &str, digest: &str, head: Vec<u8>, body: bytes::Bytes) -> Credentials {
        let malformed = Shown::Unusable("the field `Signature` is not an HMAC-SHA1 in base64");
        Credentials(Signature::of_request(key_id, digest, head, body).map_or(malformed, Shown::Signature))
    }

    /// A user's name and password.
    pub fn from_password(user: &str, password: &str) -> Credentials {
        Credentials(Shown::Password { user: user.to_owned(), password: Password(password.into()) })
    }

    /// For protocols whose clients send a token in the place of a password, with any name.
    pub fn from_password_or_token(user: &str, secret: &str) -> Credentials {
        match user {
            "" => Credentials(Shown::Token(secret.trim().into())),
            _ => Credentials(Shown::PasswordOrToken { user: user.to_owned(), secret: secret.to_owned() }),
        }
    }

    /// A client certificate that a TLS handshake has verified.
    pub fn from_certificate(certificate: Certificate) -> Credentials {
        Credentials(Shown::Certificate(certificate))
    }
}

/// A login that has failed.
pub(crate) struct Rejected {
    attempt: Attempt,
    why: String,
    holds_for: Duration,
    /// See [`Rejection::is_impostor`].
    is_impostor: bool,
}

/// A login as the audit log shows it. Only a user who exists is named: people type their password there. Other names
/// get a line each all the same, or the time that a line takes would tell which names exist.
#[derive(Default, Hash)]
struct Attempt {
    name: String,
    exists: bool,
    /// Gives a wait a line of its own, which tells guessing from a typing mistake.
    must_wait: bool,
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.exists { write!(f, "log in as {}", self.name) } else { f.write_str("log in") }
    }
}

impl Rejected {
    pub(crate) fn because(why: impl Into<String>) -> Rejected {
        Rejected {
            attempt: Attempt::default(),
            why: why.into(),
            holds_for: REJECTION_HOLDS_FOR,
            is_impostor: false,
        }
    }

    /// Says the same whether the key exists or not.
    pub(crate) fn access_key(exists: bool) -> Rejected {
        Rejected { is_impostor: exists, ..Rejected::because("wrong access key or secret") }
    }

    /// Says the same whether the user exists or not.
    pub(crate) fn password(policy: &Policy, user: &str, failure: Failure) -> Rejected {
        let rejected = match failure {
            Failure::Wrong => Rejected::because("wrong user or password"),
            Failure::MustWait(left) | Failure::AddressMustWait(left) => {
                let whom = if matches!(failure, Failure::MustWait(_)) { "this user" } else { "many users" };
                let seconds = left.as_secs() + 1;
                let why =
                    format!("too many failed logins as {whom} from this address; try again in {seconds} s");
                Rejected { holds_for: left, ..Rejected::because(why) }
            }
        };
        Rejected {
            attempt: Attempt {
                name: user.to_owned(),
                exists: policy.access.users.contains_key(user),
                must_wait: failure != Failure::Wrong,
            },
            is_impostor: policy.access.users.get(user).is_some_and(|user| !user.is_placeholder()),
            ..rejected
        }
    }
}

impl Authority {
    /// The session of a client after it has shown credentials. If they are not accepted, [`Authority::admit`] says why.
    pub fn log_in<'a>(&'a self, client: &'a Session, credentials: Credentials) -> BoxFuture<'a, Session> {
        Box::pin(async move {
            let policy = self.policy.load_full();
            let login = match credentials.0 {
                Shown::Password { user, password } => {
                    self.check_password(&policy, client, user, password).await
                }
                Shown::Token(token) if token.starts_with(ticket::PREFIX) => {
                    ticket::verify(&policy, &token).map_err(Rejected::because)
                }
                Shown::Token(token) => self.check_token(&token).await,
                Shown::PasswordOrToken { user, secret } => {
                    self.check_password_or_token(&policy, client, user, &secret).await
                }
                Shown::Certificate(certificate) => self.check_certificate(&policy, &certificate),
                Shown::Signature(signature) => signature.verify(self, &policy, client),
                Shown::Unusable(why) => Err(Rejected::because(why)),
            };
            self.session_after(&policy, client, login)
        })
    }

    /// Lets a session that rests on a token go on with a new one of the same user. To any other session, a new secret
    /// means nothing.
    ///
    /// # Errors
    /// Why the token is not accepted, while rules are enforced. The session keeps its old one.
    pub fn renew<'a>(&'a self, session: &'a Session, secret: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let Some(Login { user, proof: Proof::Token(token) }) = session.login() else { return Ok(()) };
            let why = match self.check_token(secret.trim()).await {
                Ok(Login { user: new_user, proof: Proof::Token(new) }) if new_user == *user => {
                    token.store(new.into_inner());
                    return Ok(());
                }
                Ok(_) => "the token is for another user".to_owned(),
                Err(rejected) => rejected.why,
            };
            let Some(outcome) = Outcome::in_mode(self.mode()) else { return Ok(()) };
            self.audit.refusal(session, "renew its token", outcome, &why);
            if outcome == Outcome::Refused { Err(why) } else { Ok(()) }
        })
    }

    /// The keys to store for a new password.
    pub async fn derive_keys(&self, password: Password) -> PasswordKeys {
        self.hasher.run(move || password.derive_keys()).await
    }

    /// The same as [`Authority::derive_keys`], but `None` if the stored password is this one. New keys would end its sessions.
    pub async fn derive_keys_if_changed(
        &self,
        password: Password,
        stored: Option<PasswordKeys>,
    ) -> Option<PasswordKeys> {
        let derive = move || {
            let is_stored = |stored: &PasswordKeys| {
                password.matches(&stored.sha256) || imported_hash::rehashed(stored, &password).is_some()
            };
            (!stored.as_ref().is_some_and(is_stored)).then(|| password.derive_keys())
        };
        self.hasher.run(derive).await
    }

    /// Whether the result of a login still holds, so that the same credentials need not be checked again.
    pub(crate) fn is_current(&self, session: &Session) -> bool {
        let policy = self.policy.load();
        match &session.principal {
            Principal::User(login) => policy.rights_of(login, session).is_ok(),
            Principal::Rejected(rejection) => {
                rejection.policy_version == policy.version && Instant::now() < rejection.holds_until
            }
            _ => true,
        }
    }

    pub(crate) fn session_after(
        &self,
        policy: &Policy,
        client: &Session,
        login: Result<Login, Rejected>,
    ) -> Session {
        let Rejected { attempt, why, holds_for, is_impostor } = match login {
            Ok(login) => return client.with(Principal::User(Arc::new(login))),
            Err(rejected) => rejected,
        };
        let holds_until = Instant::now() + holds_for;
        let rejection = Arc::new(Rejection { why, is_impostor, policy_version: policy.version, holds_until });
        let session = client.with(Principal::Rejected(Arc::clone(&rejection)));
        if let Some(outcome) = self.outcome_for(policy, &session) {
            self.audit.refusal(client, attempt, outcome, &rejection.why);
        }
        session
    }

    async fn check_token(&self, token: &str) -> Result<Login, Rejected> {
        match &self.tokens {
            Some(tokens) => tokens.verify(token).await.map_err(Rejected::because),
            None => Err(Rejected::because("this broker accepts no tokens: oidc.issuer is not set")),
        }
    }

    /// A password may look like a token, so a token that is refused is still tried as one.
    async fn check_password_or_token(
        &self,
        policy: &Policy,
        client: &Session,
        user: String,
        secret: &str,
    ) -> Result<Login, Rejected> {
        let as_password = self.check_password(policy, client, user, Password(secret.into()));
        if self.tokens.is_none() || jsonwebtoken::decode_header(secret).is_err() {
            return as_password.await;
        }
        match self.check_token(secret.trim()).await {
            Ok(login) => Ok(login),
            Err(rejected) => {
                as_password.await.map_err(|wrong| Rejected { is_impostor: wrong.is_impostor, ..rejected })
            }
        }
    }

    async fn check_password(
        &self,
        policy: &Policy,
        client: &Session,
        user: String,
        password: Password,
    ) -> Result<Login, Rejected> {
        let keys = stored_keys(policy, &user, Hash::Sha256);
        let (salt, pair) = (keys.salt.clone(), Pair::new(client.ip(), &keys.salt));
        let (lockout, verified) = (Arc::clone(&self.lockout), Arc::clone(&self.verified));
        let stored = policy.access.users.get(&user).and_then(|user| user.password.as_ref());
        let imported = stored.filter(|stored| !stored.imported_hash.is_empty()).cloned();
        let checked = async {
            lockout.lock().check_password(&pair, &password.0)?;
            // Checked again in turn, or a thousand guesses at once would all pass before the first has failed.
            let in_turn = move || {
                lockout.lock().check_password(&pair, &password.0)?;
                // The keys beside an imported hash are tried too, so the time does not tell which users have one.
                let matches_keys = verified.lock().matches(&password, &keys);
                let rehashed = imported.and_then(|stored| imported_hash::rehashed(&stored, &password));
                let is_right = matches_keys || rehashed.is_some();
                lockout.lock().note(pair, is_right, Some(&password.0)).map(|()| rehashed)
            };
            self.hasher.run_for(client.ip(), in_turn).await
        };
        let rehashed = checked.await.map_err(|failure| Rejected::password(policy, &user, failure))?;
        if let Some(keys) = rehashed {
            self.rehashes.lock().insert(user.clone(), keys);
            self.has_rehashes.notify_one();
        }
        Ok(Login { user, proof: Proof::Password { hash: Hash::Sha256, salt } })
    }

    /// The user must exist, so that deleting it revokes its certificates.
    fn check_certificate(&self, policy: &Policy, certificate: &Certificate) -> Result<Login, Rejected> {
        let subject = &certificate.subject;
        match self.options.certificate_rules.user_among(&policy.access, certificate) {
            _ if certificate.expires_at_ms <= crate::now_ms() => {
                Err(Rejected::because(format!("the certificate of {subject:?} has expired")))
            }
            _ if certificate.broker().is_some() => {
                Err(Rejected::because("the certificate belongs to a broker, not to a user"))
            }
            Some(user) if self.options.certificate_rules.evades_denial(&policy.access, &user, subject) => {
                Err(Rejected::because(format!(
                    "the certificate is for {user:?}, but a deny ACL names {subject:?}; move the ACL to that user, or \
                     set tls.user_rules"
                )))
            }
            Some(user) if policy.access.accepts_certificates_of(&user) => {
                Ok(Login { user, proof: Proof::Certificate { expires_at_ms: certificate.expires_at_ms } })
            }
            Some(user) => {
                Err(Rejected::because(format!("the certificate is for {user:?}, which is not a known user")))
            }
            None => Err(Rejected::because(format!(
                "tls.user_rules gives no user for the certificate of {subject:?}"
            ))),
        }
    }
}

/// The keys of a user's password, or decoys. Both are made in any case, so the time does not tell which.
pub(crate) fn stored_keys(policy: &Policy, user: &str, hash: Hash) -> ScramKeys {
    let decoy = hash.decoy_keys(&policy.access.decoy_seed, user);
    let password = policy.access.users.get(user).and_then(|user| user.password.as_ref());
    password.map_or(&decoy, |password| hash.keys(password)).clone()
}
