//! What the consumers of one group on one broker know of each other.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// A little more than the time between two heartbeats. A connection that is silent for longer may have lost its client.
const CLAIM_TIME: Duration = Duration::from_secs(35);

/// The groups that have consumers on this broker.
#[derive(Default)]
pub(super) struct LocalGroups(Mutex<BTreeMap<String, Weak<LocalGroup>>>);

#[derive(Default)]
pub(super) struct LocalGroup {
    /// The epoch that any of the consumers was told last. So all of them hear of a change at once.
    pub(super) epoch: watch::Sender<i32>,
    /// By client id. Containers often give their programs one id, and the coordinator takes those for one member.
    claims: Mutex<BTreeMap<String, Claim>>,
}

/// The connection that has had a client id first.
struct Claim {
    connection: u64,
    renewed_at: Instant,
}

impl Claim {
    fn excludes(&self, connection: u64) -> bool {
        self.connection != connection && self.renewed_at.elapsed() < CLAIM_TIME
    }
}

impl LocalGroups {
    pub(super) fn open(&self, name: &str) -> Arc<LocalGroup> {
        let mut all = self.0.lock();
        if let Some(group) = all.get(name).and_then(Weak::upgrade) {
            return group;
        }
        if all.len().is_power_of_two() {
            all.retain(|_, group| group.strong_count() > 0);
        }
        let group = Arc::default();
        all.insert(name.to_owned(), Arc::downgrade(&group));
        group
    }
}

impl LocalGroup {
    /// Gives an id to this connection, unless another has it.
    pub(super) fn claim(&self, client_id: &str, connection: u64) {
        let mut claims = self.claims.lock();
        if !claims.get(client_id).is_some_and(|claim| claim.excludes(connection)) {
            claims.insert(client_id.to_owned(), Claim { connection, renewed_at: Instant::now() });
        }
    }

    pub(super) fn release(&self, client_id: &str, connection: u64) {
        let mut claims = self.claims.lock();
        if claims.get(client_id).is_some_and(|claim| claim.connection == connection) {
            claims.remove(client_id);
        }
    }

    pub(super) fn is_claimed_by_another(&self, client_id: &str, connection: u64) -> bool {
        self.claims.lock().get(client_id).is_some_and(|claim| claim.excludes(connection))
    }
}
