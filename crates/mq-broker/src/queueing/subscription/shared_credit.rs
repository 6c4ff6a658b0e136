//! Credit that several consumers on one broker draw on, besides their own.

use super::shared::Shared;
use mq_model::queues::ConsumerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

/// A limit on the records that some consumers hold together. At first there is none.
#[derive(Clone, Debug, Default)]
pub struct SharedCredit(Arc<Pool>);

#[derive(Debug, Default)]
struct Pool {
    /// Locked after the state of a member, never before it.
    state: Mutex<PoolState>,
    /// Wakes one member when a limit has room again. Waking all would cost each ack a step for each member.
    freed: Notify,
}

#[derive(Debug, Default)]
struct PoolState {
    records_max: Option<u64>,
    /// The records that the members hold, or that their pulls in flight may bring.
    used_count: u64,
    members: BTreeMap<ConsumerId, Weak<Shared>>,
}

/// A member has been woken to use the credit. Dropping this wakes the next one if there is room left.
pub(super) struct Wakeup<'a>(&'a SharedCredit);

impl Drop for Wakeup<'_> {
    fn drop(&mut self) {
        if !self.0.is_used_up() {
            self.0.0.freed.notify_one();
        }
    }
}

impl SharedCredit {
    /// Changes the limit. Records that are held already count against it.
    pub fn set(&self, records_max: Option<u64>) {
        let members = {
            let mut state = self.0.state.lock();
            if std::mem::replace(&mut state.records_max, records_max) == records_max {
                return;
            }
            state.members.clone()
        };
        self.0.freed.notify_one();
        members.values().filter_map(Weak::upgrade).for_each(|member| member.revise_credit(None));
    }

    pub(super) fn join(&self, member: &Arc<Shared>) {
        self.0.state.lock().members.insert(member.id, Arc::downgrade(member));
    }

    /// Removes a member that has used so many records of the credit.
    pub(super) fn leave(&self, member: ConsumerId, used_count: u64) {
        self.0.state.lock().members.remove(&member);
        self.change_use(used_count, 0);
    }

    pub(super) fn records_max(&self) -> Option<u64> {
        self.0.state.lock().records_max
    }

    /// Uses up to so many records of the credit, and returns how many.
    pub(super) fn reserve(&self, wanted_count: u64) -> u64 {
        let mut state = self.0.state.lock();
        let count = state.left_count().min(wanted_count);
        state.used_count += count;
        count
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.0.state.lock().left_count() == 0
    }

    /// A member that held `before` records holds `after`.
    pub(super) fn change_use(&self, before: u64, after: u64) {
        let mut state = self.0.state.lock();
        let was_used_up = state.left_count() == 0;
        state.used_count = state.used_count + after - before;
        if was_used_up && state.left_count() > 0 {
            self.0.freed.notify_one();
        }
    }

    /// Waits until the limit has room. Members that wait take turns.
    pub(super) async fn until_room(&self) -> Option<Wakeup<'_>> {
        let mut was_woken = false;
        while self.is_used_up() {
            self.0.freed.notified().await;
            was_woken = true;
        }
        was_woken.then(|| Wakeup(self))
    }
}

impl PoolState {
    fn left_count(&self) -> u64 {
        self.records_max.map_or(u64::MAX, |max| max.saturating_sub(self.used_count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn room_wakes_one_member_and_that_one_the_next_while_room_is_left() {
        let credit = SharedCredit::default();
        credit.set(Some(2));
        assert_eq!(credit.reserve(9), 2);
        let mut waiting = [(); 3].map(|()| Box::pin(credit.until_room()));
        assert!(waiting.iter_mut().all(|member| member.now_or_never().is_none()));
        credit.change_use(2, 0);
        for at in 0..2 {
            assert!((&mut waiting[at + 1]).now_or_never().is_none(), "member {at} is woken alone");
            let _wakeup = (&mut waiting[at]).now_or_never().expect("it is its turn");
            assert_eq!(credit.reserve(1), 1);
        }
        assert!((&mut waiting[2]).now_or_never().is_none());
        credit.set(None);
        assert!((&mut waiting[2]).now_or_never().is_some());
    }
}
