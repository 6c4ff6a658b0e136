//! The login of a connection, for protocols that run directly on TCP.
//!
//! A front end gets its [`BrokerSession`] from [`Login::admit`], and in no other way does a connection stop being a
//! stranger. So no protocol can skip the audit log, the quotas of connections and requests, or the user's share.

use crate::connection::Connection;
use mq_broker::api::Error;
use mq_broker::auth::Credentials;
use mq_broker::{Broker, BrokerSession, Session};
use std::sync::Arc;

/// Who the client of a connection is.
pub struct Login {
    broker: BrokerSession,
    connection: Arc<Connection>,
}

impl Login {
    /// The login of a client that has shown no credentials.
    pub fn new(broker: &Broker, connection: Arc<Connection>) -> Login {
        Login { broker: broker.with_session(connection.session.clone()), connection }
    }

    /// The client's present session.
    pub fn session(&self) -> &Session {
        self.broker.session()
    }

    /// Checks credentials. If they are not accepted, [`Login::admit`] says why.
    pub async fn log_in(&mut self, credentials: Credentials) {
        let session = Box::pin(self.broker.authority().log_in(&self.connection.session, credentials)).await;
        self.adopt(session).await;
    }

    /// The same as [`Login::log_in`] for a protocol that signs each request. Only another user counts as a new connection.
    pub async fn log_in_again(&mut self, credentials: Credentials) {
        let session = self.broker.authority().log_in(&self.connection.session, credentials).await;
        if session.logged_in_user() == self.session().logged_in_user() {
            self.broker = self.broker.clone().logged_in(session);
        } else {
            self.adopt(session).await;
        }
    }

    /// Takes the session that an exchange of SASL has given. Waits if its user connects more often than its quota allows.
    pub async fn adopt(&mut self, session: Session) {
        self.broker = self.broker.clone().logged_in(session);
        self.broker.authority().charge_connection(self.session()).await;
        if self.session().logged_in_user().is_some() {
            // Clients do not repeat a login that has failed, so a user without a share is refused by `admit`.
            _ = self.connection.note_login(&self.broker);
        }
    }

    /// The broker as this client may call it. `call` names the request for the audit log.
    ///
    /// # Errors
    /// The client is not logged in, or OVERLOADED: its user has its share of the connections. Both are counted.
    pub fn admit(&self, call: &str) -> Result<&BrokerSession, Error> {
        self.connection.admit(&self.broker, call).map(|()| &self.broker)
    }

    /// Completes when a client that was let in is not logged in any more, so that it cannot keep its connection.
    pub async fn until_ended(&self) -> Error {
        if !self.connection.is_admitted() {
            std::future::pending::<()>().await;
        }
        self.broker.until_session_ends().await
    }
}
