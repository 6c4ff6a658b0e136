//! A client's own login and quota.

use super::BrokerSession;
use crate::api::Error;
use mq_auth::{Meter, Session};

impl BrokerSession {
    /// The same handle for the session that a login has given.
    #[must_use]
    pub fn logged_in(mut self, session: Session) -> BrokerSession {
        self.caller.session = session;
        self
    }

    /// Completes when the client is not logged in any more. A front end then ends its streams.
    pub async fn until_session_ends(&self) -> Error {
        let error = self.authority().until_session_ends(self.session()).await;
        self.count_rejection(&error);
        error
    }

    /// Counts what the client has used against its quota. Returns the pause that is due.
    pub fn charge(&self, meter: Meter, amount: usize) -> std::time::Duration {
        self.authority().charge(self.session(), meter, amount)
    }

    /// Waits until the client is within its quota. A front end does this while it holds no memory for the client.
    pub async fn wait_for_quota(&self, meter: Meter) {
        self.authority().wait_for_quota(self.session(), meter).await;
    }

    /// See [`mq_auth::Authority::wait_for_earlier_use`].
    pub async fn wait_for_earlier_use(&self, meter: Meter) {
        self.authority().wait_for_earlier_use(self.session(), meter).await;
    }
}
