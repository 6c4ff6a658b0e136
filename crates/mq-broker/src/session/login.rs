//! A client's own login and quota.

use super::BrokerSession;
use crate::api::Error;
use crate::clients::quotas::{self, ReadCharge};
use mq_auth::{Meter, Session};
use std::time::Duration;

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

    /// Counts a request that has come on an open stream or channel, and returns the pause that is due. `mq-port` counts
    /// all other requests when it admits them.
    pub fn count_request(&self) -> Duration {
        self.charge(Meter::Requests, 1)
    }

    /// Counts bytes of records that the client has sent and that are in no batch: the front end has refused or compressed
    /// them.
    pub fn count_unstored(&self, size_bytes: usize) {
        self.charge(Meter::BytesIn, size_bytes);
    }

    /// Takes back the charge for records that the client does not get with this response, and so will read again.
    pub fn refund(&self, read: ReadCharge) {
        quotas::refund(self.node(), self.session(), read);
    }

    pub(super) fn charge(&self, meter: Meter, amount: usize) -> Duration {
        quotas::charge(self.node(), self.session(), meter, amount)
    }

    /// How long the client must pause to be within its quota.
    pub fn quota_pause(&self, meter: Meter) -> Duration {
        self.authority().quota_pause(self.session(), meter)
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
