//! The logins on one HTTP connection. Each request carries its credentials, and a proxy may carry those of many users.
//! Checking them costs up to milliseconds, so the results are remembered.

use crate::authority::Authority;
use crate::login::Credentials;
use crate::session::Session;
use mq_tls::Certificate;
use parking_lot::Mutex;
use ring::digest::{Digest, SHA256, digest};
use std::collections::VecDeque;

/// How many credentials a connection remembers. Then the oldest are forgotten.
const REMEMBERED_LOGINS_MAX: usize = 64;

/// The logins on one connection.
#[derive(Debug)]
pub struct ConnectionLogins {
    client: Session,
    certificate: Option<Certificate>,
    /// Sessions by the hash of their `authorization` header, which is empty for the certificate.
    remembered: Mutex<VecDeque<(Digest, Session)>>,
    /// Held during a login. So calls that begin together share one, and no connection gets more than its turn.
    logging_in: tokio::sync::Mutex<()>,
}

impl ConnectionLogins {
    /// `client` is the session of requests without credentials. The handshake has verified `certificate`.
    pub fn new(client: Session, certificate: Option<Certificate>) -> ConnectionLogins {
        ConnectionLogins { client, certificate, remembered: Mutex::default(), logging_in: Default::default() }
    }

    /// The session of a request with this `authorization` header. Waits if the user opens more connections than its
    /// quota allows.
    pub async fn session(&self, authority: &Authority, authorization: Option<&[u8]>) -> Session {
        self.session_by(authority, authorization, Credentials::from_authorization).await
    }

    /// The same as [`ConnectionLogins::session`], for a protocol that has its own way to `read` the header.
    pub async fn session_by(
        &self,
        authority: &Authority,
        authorization: Option<&[u8]>,
        read: impl FnOnce(&[u8]) -> Credentials,
    ) -> Session {
        let authorization = authorization.filter(|value| !value.is_empty());
        if self.client.is_local() || (authorization.is_none() && self.certificate.is_none()) {
            return self.client.clone();
        }
        let hash = digest(&SHA256, authorization.unwrap_or_default());
        match self.current(authority, &hash) {
            Some(session) => session,
            // Boxed, so that the futures of all later calls are small.
            None => Box::pin(self.log_in(authority, authorization.map(read), hash)).await,
        }
    }

    async fn log_in(&self, authority: &Authority, shown: Option<Credentials>, hash: Digest) -> Session {
        let _turn = self.logging_in.lock().await;
        if let Some(session) = self.current(authority, &hash) {
            return session;
        }
        let shown = shown.or_else(|| self.certificate.clone().map(Credentials::from_certificate));
        let credentials = shown.expect("a request without a header and a certificate does not log in");
        let session = authority.log_in(&self.client, credentials).await;
        if !self.remembered.lock().iter().any(|(_, known)| known.user() == session.user()) {
            authority.charge_connection(&session).await;
        }
        let mut remembered = self.remembered.lock();
        remembered.retain(|(known, _)| known.as_ref() != hash.as_ref());
        remembered.truncate(REMEMBERED_LOGINS_MAX - 1);
        remembered.push_front((hash, session.clone()));
        session
    }

    fn current(&self, authority: &Authority, hash: &Digest) -> Option<Session> {
        let remembered = self.remembered.lock();
        let (_, session) = remembered.iter().find(|(known, _)| known.as_ref() == hash.as_ref())?;
        authority.is_current(session).then(|| session.clone())
    }
}
