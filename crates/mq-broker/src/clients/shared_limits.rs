//! The limits that all users share, as this broker sees them: those that its engines call near, and its connections.
//!
//! The log says once that a limit is near, and health says so for as long as it is. The rule for each user's share is in
//! [`mq_model::shares`].

use crate::api::Error;
use mq_model::shares::{Warning, is_near, room};
use mq_node::Node;
use mq_node::forward::Caller;
use mq_node::health::{Finding, Severity, broker_subject};
use mq_types::FindingCode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// When a client should try again whose user has its share of the connections, in ms.
const CONNECTION_RETRY_MS: u32 = 1_000;

/// The limits that front ends keep, each as a function that returns its warning.
pub(crate) type WatchedLimits = Mutex<Vec<Box<dyn Fn(&str) -> Option<Warning> + Send>>>;

/// Counts the connections of clients, on all ports together.
#[derive(Clone, Debug, Default)]
pub struct Connections(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    open_max_count: usize,
    open: usize,
    /// The sum of `by_user`. Strangers give way to new connections, so their places count as free for a share.
    logged_in: usize,
    /// The connections on which somebody has logged in. Those without a share are under "". No entry is 0.
    by_user: BTreeMap<String, usize>,
}

/// A connection that is counted until this is dropped.
#[derive(Debug)]
pub struct CountedConnection {
    counts: Connections,
    /// The key in `Counts::by_user`; `None`: nobody has logged in.
    user: Option<String>,
}

/// The user whose share a caller's changes take; `None`: the caller has the whole of each limit.
pub(crate) fn charged_user<'caller>(node: &Node, caller: &'caller Caller) -> Option<&'caller str> {
    node.security.authority.user_with_share(&caller.session)
}

impl Connections {
    /// Counts a new connection, of which `max_count` may be open.
    pub fn open(&self, max_count: usize) -> CountedConnection {
        let mut counts = self.0.lock();
        counts.open_max_count = max_count;
        counts.open += 1;
        CountedConnection { counts: self.clone(), user: None }
    }

    fn warning(&self, subject: String) -> Option<Warning> {
        let counts = self.0.lock();
        is_near(counts.open, counts.open_max_count).then(|| {
            let usage = format!("{} of {} connections are open", counts.open, counts.open_max_count);
            let by_user = counts.by_user.iter().map(|(user, count)| (user.as_str(), *count));
            let advice = "close idle clients, or raise limits.connections_max and the limit on open files";
            Warning::new(subject, &usage, by_user, advice)
        })
    }
}

impl CountedConnection {
    /// Charges the connection to the first user who logs in on it. `None`: somebody without a share.
    ///
    /// # Errors
    /// The user has its share of the connections.
    pub fn charge(&mut self, user: Option<&str>) -> Result<(), Error> {
        if self.user.is_some() {
            return Ok(());
        }
        let mut counts = self.counts.0.lock();
        let held = user.and_then(|user| counts.by_user.get(user)).copied().unwrap_or(0);
        if let Some(user) = user
            && room(held, counts.open_max_count.saturating_sub(counts.logged_in)) == 0
        {
            let problem = format!(
                "user {user:?} has {held} of this broker's {} connections, and the rest is reserved for other users; close \
                 some, or raise limits.connections_max",
                counts.open_max_count
            );
            return Err(Error::Overloaded { problem, retry_after_ms: CONNECTION_RETRY_MS });
        }
        let user = user.unwrap_or_default().to_owned();
        counts.logged_in += 1;
        *counts.by_user.entry(user.clone()).or_default() += 1;
        self.user = Some(user);
        Ok(())
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        let mut counts = self.counts.0.lock();
        counts.open -= 1;
        let Some(user) = &self.user else { return };
        counts.logged_in -= 1;
        match counts.by_user.get_mut(user) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = counts.by_user.remove(user),
        }
    }
}

/// The limits that are near: this broker's connections, those of its front ends, and those of the quorums that it leads.
pub(crate) fn findings(node: &Node, connections: &Connections, watched: &WatchedLimits) -> Vec<Finding> {
    let by_quorum = node.views.near_limits.all();
    let led =
        by_quorum.into_iter().filter(|(quorum, _)| node.views.view(*quorum).is_some_and(|it| it.serving));
    let broker = broker_subject(node.meta.broker_id);
    let watched = Vec::from_iter(watched.lock().iter().filter_map(|warning| warning(&broker)));
    let warnings =
        connections.warning(broker).into_iter().chain(watched).chain(led.flat_map(|(_, warnings)| warnings));
    Vec::from_iter(warnings.map(|Warning { subject, message }| {
        Finding::new(Severity::Warning, FindingCode::SharedLimitNear, subject, message)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_connections_for_the_next_and_gets_more_when_it_closes_some() {
        let connections = Connections::default();
        let log_in = |user| {
            let mut connection = connections.open(100);
            connection.charge(user).map(|()| connection)
        };
        let mut of_eve = Vec::from_iter((0..79).map(|_| log_in(Some("eve")).unwrap()));
        assert_eq!(connections.warning(String::new()), None);
        of_eve.extend(std::iter::from_fn(|| log_in(Some("eve")).ok()));
        assert_eq!(of_eve.len(), 90);
        let warning = connections.warning(String::new()).unwrap().message;
        assert!(warning.starts_with("90 of 100 connections are open, and no user holds more than \"eve\""));
        let of_bob = Vec::from_iter(std::iter::from_fn(|| log_in(Some("bob")).ok()));
        assert_eq!(of_bob.len(), 9);
        drop((log_in(None).unwrap(), of_bob, of_eve.pop()));
        log_in(Some("eve")).unwrap();
    }
}
