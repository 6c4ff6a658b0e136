//! The client of an HTTP connection. Each request carries it, and logs in with credentials of its own.

use crate::connection::Connection;
use crate::http_guard::Protection;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request};
use mq_broker::access::Mode;
use mq_broker::api::Error;
use mq_broker::auth::{ConnectionLogins, Credentials};
use mq_broker::{Broker, BrokerSession};
use std::sync::Arc;

const NEEDS_TLS: &str =
    "this port needs TLS; connect with the certificate of the cluster's CA (mqctl --ca FILE)";

/// Who has sent a request.
pub struct HttpClient {
    /// The connection that the request came on.
    pub connection: Arc<Connection>,
    /// `None`: the client should have used TLS.
    pub(crate) logins: Option<ConnectionLogins>,
    pub(crate) has_tls: bool,
}

impl HttpClient {
    /// The client of a request that came through [`serve_http`](crate::serve_http).
    pub fn of<B>(request: &Request<B>) -> &Arc<HttpClient> {
        request.extensions().get().expect("every request comes on a connection")
    }

    /// Whether the client should have used TLS, and must get nothing but a refusal.
    pub fn lacks_tls(&self) -> bool {
        self.logins.is_none()
    }

    /// What keeps a foreign web page from using this connection.
    pub fn protection(&self, broker: &Broker) -> Protection {
        // The socket needs no login in any mode, and a browser reaches it through a tunnel such as `ssh -L`.
        let needs_login =
            || !self.connection.session.is_local() && broker.authority().mode() == Mode::Enforce;
        match self.has_tls {
            true => Protection::Tls,
            false if needs_login() => Protection::Login,
            false => Protection::None,
        }
    }

    /// Gives `broker` the session of a request's credentials, which are removed so that nothing further on can print them.
    ///
    /// # Errors
    /// As for [`Login::admit`](crate::Login::admit).
    pub async fn log_in<B>(request: &mut Request<B>, broker: BrokerSession) -> Result<BrokerSession, Error> {
        HttpClient::log_in_by(request, broker, Credentials::from_authorization).await
    }

    /// The same as [`HttpClient::log_in`], for a protocol that has its own way to `read` the header `authorization`.
    ///
    /// # Errors
    /// As there.
    pub async fn log_in_by<B>(
        request: &mut Request<B>,
        broker: BrokerSession,
        read: impl FnOnce(&[u8]) -> Credentials,
    ) -> Result<BrokerSession, Error> {
        let (authorization, client) = (request.headers_mut().remove(AUTHORIZATION), HttpClient::of(request));
        let Some(logins) = &client.logins else {
            let error = Error::Unauthenticated { why: NEEDS_TLS.to_owned() };
            broker.count_rejection(&error);
            return Err(error);
        };
        let session = logins
            .session_by(broker.authority(), authorization.as_ref().map(HeaderValue::as_bytes), read)
            .await;
        let broker = broker.logged_in(session);
        client.connection.admit(&broker, request.uri().path()).map(|()| broker)
    }
}
