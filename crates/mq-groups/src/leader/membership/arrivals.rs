//! Which members of classic groups have reached a barrier. That is not logged: only the coordinator's leader knows it.

use crate::state::State;
use crate::state::group::Phase;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many removed members a coordinator's leader remembers.
const REMOVED_MEMBERS_MAX: usize = 1_024;

/// What only the coordinator's leader knows about classic groups.
#[derive(Default)]
pub(crate) struct Barriers {
    /// Every group with members has a barrier while it is not stable, and after that until all members have synced.
    pub(crate) by_group: BTreeMap<String, Barrier>,
    /// The groups and ids of the members that were removed last, the oldest first.
    removed: VecDeque<(String, String)>,
}

/// Times are those of the leader's clock.
#[derive(Default)]
pub(crate) struct Barrier {
    pub(crate) began_ms: u64,
    /// Until when a group that was empty waits for more members; `None`: it was not empty.
    pub(crate) gathers_until_ms: Option<u64>,
    /// The members that have joined or, after that phase, synced.
    pub(crate) arrived: BTreeSet<String>,
}

impl Barriers {
    pub(crate) fn of(state: &State) -> Barriers {
        let rebalancing = state.groups.iter().filter(|(_, group)| {
            group.is_classic() && !group.members.is_empty() && group.phase() != Phase::Stable
        });
        let by_group = rebalancing.map(|(name, _)| (name.clone(), Barrier::default())).collect();
        Barriers { by_group, removed: VecDeque::new() }
    }

    /// Whether the group waits for this member's join or sync.
    pub(crate) fn awaits(&self, group: &str, id: &str) -> bool {
        self.by_group.get(group).is_some_and(|barrier| !barrier.arrived.contains(id))
    }

    pub(crate) fn arrive(&mut self, group: &str, id: &str) {
        if let Some(barrier) = self.by_group.get_mut(group) {
            barrier.arrived.insert(id.to_owned());
        }
    }

    /// Stops waiting for the members of a group that is not a classic one any more.
    pub(crate) fn remove(&mut self, group: &str) {
        self.by_group.remove(group);
    }

    pub(crate) fn note_removed(&mut self, group: &str, id: &str) {
        if let Some(barrier) = self.by_group.get_mut(group) {
            barrier.arrived.remove(id);
        }
        if self.removed.len() == REMOVED_MEMBERS_MAX {
            self.removed.pop_front();
        }
        self.removed.push_back((group.to_owned(), id.to_owned()));
    }

    pub(crate) fn was_removed(&self, group: &str, id: &str) -> bool {
        self.removed.iter().any(|removed| removed.1 == id && removed.0 == group)
    }

    pub(crate) fn begin(&mut self, group: &str, now_ms: u64) {
        self.by_group.insert(group.to_owned(), Barrier { began_ms: now_ms, ..Barrier::default() });
    }
}
