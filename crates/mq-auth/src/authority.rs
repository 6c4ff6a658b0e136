//! The authority of one broker: judges each call by the present users and rules.
//!
//! Nothing is decided once for a whole stream. Each read and each write is checked, so a change takes effect at once.

use crate::amqp_checks::AmqpChecks;
use crate::audit::{Audit, Outcome};
use crate::certificate_rules::CertificateRules;
use crate::key_set::OidcOptions;
use crate::lockout::Lockout;
use crate::password::Hasher;
use crate::permission::{Need, Permission};
use crate::policy::{Policy, Rights};
use crate::quota::Usages;
use crate::session::{Principal, Proof, Session};
use crate::token::Tokens;
use crate::verified::VerifiedPasswords;
use arc_swap::ArcSwap;
use mq_model::access::{
    ADMIN_ROLE, Access, DEFAULT_HOST, Mode, Operation, Origin, PasswordKeys, RehashPassword, Resource, Rule,
};
use mq_model::api::Error;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::hash::Hash;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The longest sleep until a token expires. The wall clock may be set meanwhile.
const EXPIRY_WAIT_MAX: Duration = Duration::from_secs(10);
/// A longer name of a call is cut in the audit log.
const CALL_NAME_BYTES_MAX: usize = 128;
const NOT_LOGGED_IN: &str =
    "this call requires authentication: a user and password, a token, or a client certificate";
const NO_USERS: &str = "the cluster has no users yet; create the first administrator on a broker's machine: \
                        mqctl --local DATA_DIR user create admin --role admin";

/// How a broker's clients log in.
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether this broker enforces rules whatever the cluster's mode is, because strangers can reach it.
    pub always_enforces: bool,
    /// Which user a client certificate stands for.
    pub certificate_rules: CertificateRules,
    /// `None`: tokens are not accepted.
    pub oidc: Option<OidcOptions>,
    /// The virtual hosts of AMQP that exist without having been created. A rule for one of them matches no other.
    pub virtual_hosts: Vec<String>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            always_enforces: false,
            certificate_rules: CertificateRules::default(),
            oidc: None,
            virtual_hosts: vec![DEFAULT_HOST.to_owned()],
        }
    }
}

/// Logs clients in, and decides what they may do.
pub struct Authority {
    pub(crate) options: Options,
    pub(crate) policy: ArcSwap<Policy>,
    /// Notified when a session may have lost a right.
    pub(crate) changes: watch::Sender<()>,
    pub(crate) hasher: Hasher,
    pub(crate) lockout: Arc<Mutex<Lockout>>,
    /// Locked only on the thread of the hasher.
    pub(crate) verified: Arc<Mutex<VerifiedPasswords>>,
    pub(crate) tokens: Option<Tokens>,
    pub(crate) audit: Audit,
    pub(crate) usages: Usages,
    /// The keys that are to replace imported hashes, by user.
    pub(crate) rehashes: Mutex<BTreeMap<String, PasswordKeys>>,
    pub(crate) has_rehashes: Notify,
}

impl Authority {
    /// An authority without users. [`Authority::set_access`] must be called before clients are served.
    ///
    /// # Errors
    /// The system gives no thread.
    pub fn new(options: Options) -> io::Result<Authority> {
        Ok(Authority {
            tokens: options.oidc.clone().map(Tokens::new),
            options,
            policy: ArcSwap::from_pointee(Policy::compile(Arc::default(), None)),
            changes: watch::Sender::new(()),
            hasher: Hasher::start()?,
            lockout: Arc::default(),
            verified: Arc::default(),
            audit: Audit::default(),
            usages: Usages::default(),
            rehashes: Mutex::default(),
            has_rehashes: Notify::new(),
        })
    }

    /// Judges by these users and rules from now on. Only one thread may call this.
    pub fn set_access(&self, access: &Arc<Access>) {
        let before = self.policy.load();
        if !Arc::ptr_eq(&before.access, access) {
            self.policy.store(Arc::new(Policy::compile(Arc::clone(access), Some(&before))));
            self.changes.send_replace(());
        }
    }

    /// Counts the OIDC issuer, if there is one, as a credential that turns enforcement on. Only the thread of
    /// [`Authority::set_access`] may call this.
    pub fn enforce_for_issuer(&self) {
        let before = self.policy.load();
        if self.has_issuer() && !before.has_enforcing_issuer {
            let mut policy = Policy::compile(Arc::clone(&before.access), Some(&before));
            policy.has_enforcing_issuer = true;
            self.policy.store(Arc::new(policy));
            self.changes.send_replace(());
        }
    }

    /// The mode in force on this broker.
    pub fn mode(&self) -> Mode {
        self.mode_under(&self.policy.load())
    }

    /// Whether this broker accepts the tokens of an OIDC issuer.
    pub fn has_issuer(&self) -> bool {
        self.tokens.is_some()
    }

    /// The cluster's mode, as far as this broker knows its credentials. [`Authority::mode`] may be stricter.
    pub fn cluster_mode(&self) -> Mode {
        self.policy.load().mode()
    }

    /// Whether a login can make a difference. An open cluster without users treats all clients alike.
    pub fn checks_logins(&self) -> bool {
        let policy = self.policy.load();
        self.mode_under(&policy) != Mode::Open || !policy.access.users.is_empty()
    }

    /// See [`Options::virtual_hosts`].
    pub fn virtual_hosts(&self) -> &[String] {
        &self.options.virtual_hosts
    }

    /// Checks that the client of a new call is logged in. `name` is for the audit log, and may be a stranger's text.
    ///
    /// # Errors
    /// As for [`Authority::admit`].
    pub fn admit_call(&self, session: &Session, name: &str) -> Result<(), Error> {
        self.check(session, NamedCall(&name[..name.floor_char_boundary(CALL_NAME_BYTES_MAX)]), |_| true)
    }

    /// Checks that the client of an open call is still logged in.
    ///
    /// # Errors
    /// UNAUTHENTICATED or SESSION_EXPIRED, while rules are enforced, or after a known user's wrong password.
    pub fn admit(&self, session: &Session) -> Result<(), Error> {
        self.check(session, "continue an open call", |_| true)
    }

    /// Checks that the client has a permission.
    ///
    /// # Errors
    /// As for [`Authority::admit`], or FORBIDDEN.
    pub fn authorize(&self, session: &Session, permission: Permission<'_>) -> Result<(), Error> {
        self.check(session, permission, |rights| rights.allows(permission))
    }

    /// Checks that there is some topic that the client may write to, or that a rule gives it producer ids.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    pub fn authorize_producer(&self, session: &Session) -> Result<(), Error> {
        self.check(session, "write to any topic", |rights| {
            rights.allows_some_topic(Operation::Write)
                || rights.allows(Permission::cluster(Operation::IdempotentWrite))
        })
    }

    /// Checks that the client is an administrator, in every mode.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    pub fn authorize_administrator(&self, session: &Session) -> Result<(), Error> {
        let action = "manage access without the role admin";
        let policy = self.policy.load();
        judge(&policy, session, action, Rights::is_administrator)
            .inspect_err(|error| self.audit.refusal(session, action, Outcome::Refused, error))
    }

    /// Checks that the client may create and delete virtual hosts, and import and export definitions.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method fixes the lifetime of the rights"
    )]
    pub fn authorize_host_administrator(&self, session: &Session) -> Result<(), Error> {
        self.check(session, "manage virtual hosts without the role admin", |rights| rights.is_administrator())
    }

    /// Checks that the client may change the policies of a virtual host. A policy can drop and divert the messages of
    /// all its queues, so no rule allows that.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    pub fn authorize_policy_maker(&self, session: &Session, host: &str) -> Result<(), Error> {
        let action =
            "change policies without the role admin, or the tag policymaker and a permission for their host";
        self.check(session, action, |rights| rights.makes_policies_in(host))
    }

    /// The checks of a client of AMQP or of RabbitMQ's management API.
    pub fn amqp<'a>(&'a self, session: &'a Session) -> AmqpChecks<'a> {
        AmqpChecks { authority: self, session }
    }

    /// Whether any user has or had a RabbitMQ permission in this virtual host.
    pub fn host_has_permissions(&self, host: &str) -> bool {
        self.policy.load().permitted_hosts.contains(host)
    }

    /// Waits for a user who has logged in with an imported hash. Returns the change that replaces the hash.
    pub async fn next_rehash(&self) -> RehashPassword {
        loop {
            if let Some((user, password)) = self.rehashes.lock().pop_first() {
                return RehashPassword { user, password };
            }
            self.has_rehashes.notified().await;
        }
    }

    /// Whether [`Authority::authorize`] would succeed. Nothing is audited: this is for leaving things out of lists.
    pub fn allows(&self, session: &Session, permission: Permission<'_>) -> bool {
        self.outcome_for(&self.policy.load(), session) != Some(Outcome::Refused)
            || self.grants(session, permission)
    }

    /// What [`Authority::allows`] would say if rules were enforced.
    pub fn grants(&self, session: &Session, permission: Permission<'_>) -> bool {
        session.is_local() || rights(&self.policy.load(), session).is_ok_and(|it| it.allows(permission))
    }

    /// Whether a rule of one of these origins gives the client a permission, in every mode. Nothing is audited.
    pub fn grants_by_origin(
        &self,
        session: &Session,
        permission: Permission<'_>,
        origins: &[Origin],
    ) -> bool {
        rights(&self.policy.load(), session).is_ok_and(|rights| rights.allows_by_origin(permission, origins))
    }

    /// The client's user, if it gets only a share of the limits that all users have together. Administrators get the
    /// whole, and so does everybody while rules are not enforced.
    pub fn user_with_share<'session>(&self, session: &'session Session) -> Option<&'session str> {
        let (user, policy) = (session.logged_in_user()?, self.policy.load());
        let has_share = self.mode_under(&policy) == Mode::Enforce
            && !rights(&policy, session).is_ok_and(|rights| rights.is_administrator());
        has_share.then_some(user)
    }

    /// Completes when `check` fails. It is called now, and after each change of the rules.
    pub async fn until_refused<E>(&self, check: impl Fn() -> Result<(), E>) -> E {
        let mut changes = self.changes.subscribe();
        loop {
            if let Err(error) = check() {
                return error;
            }
            let _ = changes.changed().await; // cannot fail: `self` has the sender
        }
    }

    /// Completes when [`Authority::admit`] fails.
    pub async fn until_session_ends(&self, session: &Session) -> Error {
        loop {
            let left_ms = session.expires_at_ms().map(|at_ms| at_ms.saturating_sub(crate::now_ms()));
            let refused = self.until_refused(|| self.admit(session));
            let Some(Ok(left_ms @ 1..)) = left_ms.map(u64::try_from) else { return refused.await };
            let wait = Duration::from_millis(left_ms).min(EXPIRY_WAIT_MAX);
            if let Ok(error) = tokio::time::timeout(wait, refused).await {
                return error;
            }
        }
    }

    /// The rule that decides whether a user who calls from `ip` has a permission. `None`: no rule applies, so it has not.
    /// What only RabbitMQ's permissions allow is shown as a rule for just that.
    pub fn explain(&self, user: &str, ip: IpAddr, permission: Permission<'_>) -> Option<Rule> {
        let policy = self.policy.load();
        let rights = policy.rights_of_user(user, ip.to_canonical());
        if let Some(rule) = rights.deciding_rule(permission) {
            return Some(rule.clone());
        }
        let resource = match permission.amqp {
            Some(amqp) => Resource::in_host(amqp.host, amqp.name),
            None => Resource { kind: permission.kind.into(), ..Resource::default() },
        };
        let implied = Rule {
            subject: user.to_owned(),
            resource,
            operation: permission.operation.into(),
            ..Rule::default()
        };
        rights.allows(permission.needing(Need::Rule)).then_some(implied)
    }

    /// The roles of a session, sorted.
    pub fn roles(&self, session: &Session) -> Vec<String> {
        let access = &self.policy.load().access;
        let mut roles = match (&session.principal, session.login().map(|login| &login.proof)) {
            (Principal::Local, _) => vec![ADMIN_ROLE.to_owned()],
            (_, Some(Proof::Token(token))) => token.load().roles.clone(),
            _ => Vec::new(),
        };
        roles.extend(access.users.get(session.user()).into_iter().flat_map(|user| user.roles.clone()));
        roles.retain(|role| access.has_role(role));
        roles.sort();
        roles.dedup();
        roles
    }

    /// Audits a connection that has ended in its handshake.
    pub fn audit_refused_connection(&self, session: &Session, why: &dyn Display) {
        self.audit.refusal(session, "connect", Outcome::Refused, why);
    }

    /// How many logins and calls were refused, and how many would have been.
    pub fn refusal_counts(&self) -> (u64, u64) {
        self.audit.counts()
    }

    pub(crate) fn mode_under(&self, policy: &Policy) -> Mode {
        if self.options.always_enforces { Mode::Enforce } else { policy.mode() }
    }

    /// What becomes of a call of this client that is not allowed. `None`: it is carried out without a word.
    pub(crate) fn outcome_for(&self, policy: &Policy, session: &Session) -> Option<Outcome> {
        if session.is_impostor() { Some(Outcome::Refused) } else { Outcome::in_mode(self.mode_under(policy)) }
    }

    pub(crate) fn check(
        &self,
        session: &Session,
        action: impl Display + Hash + Copy,
        is_allowed: impl FnOnce(&Rights<'_>) -> bool,
    ) -> Result<(), Error> {
        let policy = self.policy.load();
        let Some(outcome) = self.outcome_for(&policy, session) else { return Ok(()) };
        let Err(error) = judge(&policy, session, action, is_allowed) else { return Ok(()) };
        self.audit.refusal(session, action, outcome, &error);
        if outcome == Outcome::Refused { Err(error) } else { Ok(()) }
    }
}

/// A call as the audit log shows it.
#[derive(Clone, Copy, Hash)]
struct NamedCall<'name>(&'name str);

impl Display for NamedCall<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "call {}", self.0)
    }
}

fn judge<'policy>(
    policy: &'policy Policy,
    session: &'policy Session,
    action: impl Display,
    is_allowed: impl FnOnce(&Rights<'policy>) -> bool,
) -> Result<(), Error> {
    if matches!(session.principal, Principal::Local) || is_allowed(&rights(policy, session)?) {
        return Ok(());
    }
    Err(Error::Forbidden { user: session.user().to_owned(), permission: action.to_string() })
}

pub(crate) fn rights<'policy>(
    policy: &'policy Policy,
    session: &'policy Session,
) -> Result<Rights<'policy>, Error> {
    let why = match &session.principal {
        Principal::User(login) => {
            return policy.rights_of(login, session).map_err(|why| Error::SessionExpired { why });
        }
        Principal::Rejected(rejection) if rejection.policy_version != policy.version => {
            return Err(Error::SessionExpired { why: "its login had failed, and users have changed since" });
        }
        _ if policy.access.users.is_empty() && !policy.has_enforcing_issuer => NO_USERS,
        Principal::Rejected(rejection) => &rejection.why,
        _ => NOT_LOGGED_IN,
    };
    Err(Error::Unauthenticated { why: why.to_owned() })
}
