//! What keeps strangers out of a broker: its authority and its certificates, with their upkeep and their problems.

pub(crate) mod key_cache;

use crate::clock::wall_ms;
use crate::health::finding::{Finding, Severity, broker_subject};
use crate::options::{Options, StartError};
use mq_auth::Authority;
use mq_model::access::{CHOSEN_MODE, Mode};
use mq_model::image::Image;
use mq_tls::{AdvertisedHost, Expiry, LoadError, Tls};
use mq_types::{BrokerId, FindingCode};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the files of certificates are compared with those in use.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const DAY_MS: i64 = 24 * 60 * 60 * 1_000;
/// How long before a certificate expires the broker begins to say so.
const EXPIRY_NOTICE_MS: i64 = 30 * DAY_MS;
/// How often the log repeats that a certificate will expire, or lacks a host.
const NOTICE_LOG_INTERVAL: Duration = Duration::from_secs(6 * 60 * 60);

/// A broker's authority and certificates.
pub struct Security {
    /// Logs clients in, and knows the rules.
    pub authority: Authority,
    /// `None`: the broker does not speak TLS.
    pub tls: Option<Arc<Tls>>,
    /// Why the files of certificates differ from those in use.
    reload_error: Mutex<Option<LoadError>>,
}

impl Security {
    pub(crate) fn new(auth: mq_auth::Options, tls: Option<Arc<Tls>>) -> Result<Arc<Security>, StartError> {
        let no_thread = |error| StartError::Thread { name: "passwords".to_owned(), error };
        let authority = Authority::new(auth).map_err(no_thread)?;
        Ok(Arc::new(Security { authority, tls, reload_error: Mutex::default() }))
    }

    /// The same as [`Security::new`], with the keys of tokens. A provider that is down does not keep a broker from
    /// starting, but a wrong file does.
    pub(crate) async fn open(options: &Options) -> Result<Arc<Security>, StartError> {
        let security = Security::new(options.auth.clone(), options.tls.clone())?;
        let is_file = options.auth.oidc.as_ref().is_some_and(mq_auth::OidcOptions::has_keys_file);
        match security.authority.load_token_keys().await {
            Err(problem) if is_file => Err(StartError::TokenKeys(problem)),
            _ => Ok(security),
        }
    }

    /// Why clients with valid credentials cannot authenticate. Such a broker is not ready, so load balancers avoid it and
    /// a rolling restart stops before the other brokers have the same fault.
    pub fn authentication_fault(&self) -> Option<&'static str> {
        if self.tls.as_ref().is_some_and(|tls| !tls.allows_plaintext() && tls.has_expired(wall_ms())) {
            return Some("its TLS certificate has expired");
        }
        // In the other modes, a client whose token is rejected is still served.
        let rejects_tokens = self.authority.lacks_token_keys() && self.authority.mode() == Mode::Enforce;
        rejects_tokens.then_some("it has no signing key of the OIDC provider")
    }

    /// Follows the files of certificates and the keys of tokens.
    pub(crate) async fn run(self: Arc<Security>) {
        tokio::join!(self.follow_certificates(), self.authority.follow_token_keys());
    }

    /// Takes the users and rules of an image. Must come before the image is published: a change of access is promised
    /// to be in force when its call returns.
    pub(crate) fn follow(&self, before: &Image, image: &Image) {
        self.authority.set_access(&image.access);
        if image.has(CHOSEN_MODE) {
            self.authority.enforce_for_issuer();
        }
        if before.is_known() && self.authority.mode() != Mode::Open {
            let directory = |image: &Image, broker| image.brokers.get(broker).map(|info| info.directory);
            for broker in image.brokers.keys().filter(|id| directory(before, id) != directory(image, id)) {
                mq_auth::audit_cluster_change(&format!(
                    "broker {broker} has joined with a new data directory"
                ));
            }
        }
    }

    async fn follow_certificates(&self) {
        let Some(tls) = &self.tls else { return };
        let mut next_notice_at = Instant::now();
        loop {
            let notices = certificate_notices(tls);
            if !notices.is_empty() && next_notice_at <= Instant::now() {
                notices.iter().for_each(|(_, _, message)| tracing::warn!("{message}"));
                next_notice_at = Instant::now() + NOTICE_LOG_INTERVAL;
            }
            sleep(RELOAD_INTERVAL).await;
            let reloading = Arc::clone(tls);
            let Ok(reloaded) = tokio::task::spawn_blocking(move || reloading.reload()).await else { return };
            let mut known = self.reload_error.lock();
            match &reloaded {
                Ok(true) => {
                    tracing::info!("reloaded the certificates");
                    next_notice_at = Instant::now();
                }
                Err(error) if known.as_ref() != Some(error) => tracing::warn!("{}", not_reloaded(error)),
                _ => {}
            }
            *known = reloaded.err();
        }
    }

    pub(crate) fn findings(&self, broker: BrokerId) -> Vec<Finding> {
        let finding = |severity, code, message| Finding::new(severity, code, broker_subject(broker), message);
        let warning = |code, message| finding(Severity::Warning, code, message);
        let notices = self.tls.as_deref().map(certificate_notices).unwrap_or_default();
        let certificates =
            notices.into_iter().map(|(severity, code, message)| finding(severity, code, message));
        let reload_error = self.reload_error.lock().clone();
        let reload =
            reload_error.map(|error| warning(FindingCode::CertificatesNotReloaded, not_reloaded(&error)));
        let no_key = self.authority.lacks_token_keys().then(|| "the JWK set has no usable key".to_owned());
        let keys = self.authority.token_keys_problem().or(no_key).map(|problem| {
            let (severity, effect) = match self.authority.has_token_keys() {
                true => (Severity::Warning, "the previous keys are accepted for a day at most"),
                false => (Severity::Error, "token authentication is unavailable"),
            };
            finding(severity, FindingCode::TokenKeysUnreadable, format!("{effect}: {problem}"))
        });
        let has_plaintext = self.tls.as_ref().is_none_or(|tls| tls.allows_plaintext());
        let plaintext = (has_plaintext && self.authority.mode() == Mode::Enforce).then(|| {
            let message = "ACLs are enforced, but TLS is not required: passwords and records can be read and changed \
                           in transit; set tls.dir, and leave tls.allow_plaintext unset";
            warning(FindingCode::TlsNotRequired, message.to_owned())
        });
        certificates.chain(reload).chain(keys).chain(plaintext).collect()
    }
}

fn not_reloaded(error: &LoadError) -> String {
    format!("the previous certificates stay in use, and a restart would fail: {error}")
}

/// The problems of the certificates in use.
fn certificate_notices(tls: &Tls) -> Vec<(Severity, FindingCode, String)> {
    let mut notices = Vec::new();
    for (severity, message) in tls.expiries().iter().filter_map(expiry_notice) {
        notices.push((severity, FindingCode::CertificateExpires, message));
    }
    // Brokers do not check each other's host names, so nothing else would reveal this problem.
    for AdvertisedHost { host, key } in tls.uncovered_hosts() {
        let message = format!(
            "the certificate in tls.dir lacks the advertised host {host}, so clients that connect to this host reject \
             it; add the host (`mqctl generate certs` with --hosts {host}), or change {key}"
        );
        notices.push((Severity::Warning, FindingCode::CertificateLacksHost, message));
    }
    notices
}

fn expiry_notice(Expiry { path, at_ms }: &Expiry) -> Option<(Severity, String)> {
    let (severity, when) = match at_ms.saturating_sub(wall_ms()) {
        ..=0 => (Severity::Error, "has expired".to_owned()),
        1..DAY_MS => (Severity::Warning, "expires within a day".to_owned()),
        left_ms @ DAY_MS..EXPIRY_NOTICE_MS => {
            (Severity::Warning, format!("expires in less than {} days", left_ms / DAY_MS + 1))
        }
        _ => return None,
    };
    Some((
        severity,
        format!("the certificate {} {when}; replace the file; no restart is needed", path.display()),
    ))
}
