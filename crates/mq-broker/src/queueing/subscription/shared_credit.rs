//! Credit that several consumers on one broker draw on, besides their own.

use super::Shared;
use crate::queueing::lock;
use mq_engine::queues::ConsumerId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// A limit on the records that some consumers hold together. At first there is none.
#[derive(Clone, Debug, Default)]
pub struct SharedCredit(Arc<Pool>);

#[derive(Debug, Default)]
struct Pool {
    /// Locked after the state of a member, never before it.
    state: Mutex<PoolState>,
    /// Wakes the members when a limit has room again.
    freed: Notify,
}

#[derive(Debug, Default)]
struct PoolState {
    records_max: Option<u64>,
    /// The records that the members hold, or that their pulls in flight may bring.
    used_count: u64,
    members: BTreeMap<ConsumerId, Weak<Shared>>,
}

impl SharedCredit {
    /// Changes the limit. Records that are held already count against it.
    pub fn set(&self, records_max: Option<u64>) {
        let members = {
            let mut state = lock(&self.0.state);
            if std::mem::replace(&mut state.records_max, records_max) == records_max {
                return;
            }
            state.members.clone()
        };
        members.values().filter_map(Weak::upgrade).for_each(|member| member.revise_credit(|_| {}));
    }

    pub(super) fn join(&self, member: &Arc<Shared>) {
        lock(&self.0.state).members.insert(member.id, Arc::downgrade(member));
    }

    /// Removes a member that has used so many records of the credit.
    pub(super) fn leave(&self, member: ConsumerId, used_count: u64) {
        lock(&self.0.state).members.remove(&member);
        self.change_use(used_count, 0);
    }

    pub(super) fn records_max(&self) -> Option<u64> {
        lock(&self.0.state).records_max
    }

    /// Uses up to so many records of the credit, and returns how many.
    pub(super) fn reserve(&self, wanted_count: u64) -> u64 {
        let mut state = lock(&self.0.state);
        let count = state.left_count().min(wanted_count);
        state.used_count += count;
        count
    }

    pub(super) fn is_used_up(&self) -> bool {
        lock(&self.0.state).left_count() == 0
    }

    /// A member that held `before` records holds `after`.
    pub(super) fn change_use(&self, before: u64, after: u64) {
        let mut state = lock(&self.0.state);
        state.used_count = state.used_count + after - before;
        if after < before && state.records_max.is_some() {
            self.0.freed.notify_waiters();
        }
    }

    pub(super) fn freed(&self) -> Notified<'_> {
        self.0.freed.notified()
    }
}

impl PoolState {
    fn left_count(&self) -> u64 {
        self.records_max.map_or(u64::MAX, |max| max.saturating_sub(self.used_count))
    }
}
