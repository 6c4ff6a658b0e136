//! The rebalances of classic groups. Each has two *barriers*: all members join, and then all sync.
//!
//! ```text
//!              all have joined: the generation is logged           the leader syncs: the assignments are logged
//!  joining ──────────────────────────────────────────► syncing ──────────────────────────────────────────► stable
//!     ▲                                                   │                                                  │
//!     └──────────────── a member comes, goes or changes ──┴────────────────── or the leader joins again ─────┘
//! ```
//!
//! The phase and the members are in the log; who has reached a barrier is not. The coordinator's next leader learns
//! that from the repeated requests, and gives the others a full rebalance timeout.

use crate::groups::GroupKind;
use crate::groups::command::{Fact, Generation, Member};
use crate::groups::group::{Group, Phase};
use crate::groups::leader::Leader;
use crate::groups::leader::rebalance::{DELAY_MS_MAX, QUIET_MS};
use crate::groups::state::State;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many removed members a coordinator's leader remembers.
const REMOVED_MEMBERS_MAX: usize = 1_024;

/// What only the coordinator's leader knows about classic groups.
#[derive(Default)]
pub(in crate::groups::leader) struct Barriers {
    /// Every group with members has a barrier while it is not stable, and after that until all members have synced.
    by_group: BTreeMap<String, Barrier>,
    /// The groups and ids of the members that were removed last, the oldest first.
    removed: VecDeque<(String, String)>,
}

/// Times are those of the leader's clock.
#[derive(Default)]
struct Barrier {
    began_ms: u64,
    /// Until when a group that was empty waits for more members; `None`: it was not empty.
    gathers_until_ms: Option<u64>,
    /// The members that have joined or, after that phase, synced.
    arrived: BTreeSet<String>,
}

impl Barriers {
    pub(in crate::groups::leader) fn of(state: &State) -> Barriers {
        let rebalancing = state.groups.iter().filter(|(_, group)| {
            group.is_classic() && !group.members.is_empty() && group.phase() != Phase::Stable
        });
        let by_group = rebalancing.map(|(name, _)| (name.clone(), Barrier::default())).collect();
        Barriers { by_group, removed: VecDeque::new() }
    }

    /// Whether the group waits for this member's join or sync.
    pub(in crate::groups::leader) fn awaits(&self, group: &str, id: &str) -> bool {
        self.by_group.get(group).is_some_and(|barrier| !barrier.arrived.contains(id))
    }

    pub(super) fn arrive(&mut self, group: &str, id: &str) {
        if let Some(barrier) = self.by_group.get_mut(group) {
            barrier.arrived.insert(id.to_owned());
        }
    }

    /// Stops waiting for the members of a group that is not a classic one any more.
    pub(in crate::groups::leader) fn remove(&mut self, group: &str) {
        self.by_group.remove(group);
    }

    pub(in crate::groups::leader) fn note_removed(&mut self, group: &str, id: &str) {
        if let Some(barrier) = self.by_group.get_mut(group) {
            barrier.arrived.remove(id);
        }
        if self.removed.len() == REMOVED_MEMBERS_MAX {
            self.removed.pop_front();
        }
        self.removed.push_back((group.to_owned(), id.to_owned()));
    }

    pub(super) fn was_removed(&self, group: &str, id: &str) -> bool {
        self.removed.iter().any(|removed| removed.1 == id && removed.0 == group)
    }

    fn begin(&mut self, group: &str, now_ms: u64) {
        self.by_group.insert(group.to_owned(), Barrier { began_ms: now_ms, ..Barrier::default() });
    }
}

impl Leader {
    /// Begins a rebalance, unless the members are joining already. The group becomes a classic one by this.
    pub(in crate::groups::leader) fn call_for_joins(&mut self, name: &str) {
        let group = &self.draft.groups[name];
        let is_empty = group.members.is_empty();
        let is_joining = group.phase() == Phase::Joining && self.barriers.by_group.contains_key(name);
        self.record_change(name, |info| {
            info.kind = GroupKind::Classic.into();
            info.needs_rebalance = true;
            info.is_syncing = false;
        });
        if is_empty {
            self.barriers.by_group.remove(name);
        } else if !is_joining {
            self.barriers.begin(name, self.clock_ms);
            self.end_holds_of(name);
        }
    }

    /// Notes a join while the group is joining, and begins the next generation if it was the last one.
    pub(super) fn count_join(&mut self, name: &str, id: &str, is_added: bool) {
        let barrier = self.barriers.by_group.get_mut(name).expect("a group that is joining has a barrier");
        if is_added && (self.draft.groups[name].members.len() == 1 || barrier.gathers_until_ms.is_some()) {
            barrier.gathers_until_ms = Some((self.clock_ms + QUIET_MS).min(barrier.began_ms + DELAY_MS_MAX));
        }
        barrier.arrived.insert(id.to_owned());
        if self.have_all_arrived(name) {
            self.begin_generation(name);
        }
    }

    /// Ends the barriers that all members have reached, and those whose time is over.
    pub(in crate::groups::leader) fn end_due_barriers(&mut self) {
        for name in Vec::from_iter(self.barriers.by_group.keys().cloned()) {
            let (group, began_ms) = (&self.draft.groups[&name], self.barriers.by_group[&name].began_ms);
            let timeout_ms = group.classic_members().map(|member| member.profile.rebalance_timeout_ms).max();
            let is_overdue = self.clock_ms >= began_ms + u64::from(timeout_ms.unwrap_or(0));
            match (group.phase(), self.have_all_arrived(&name)) {
                (Phase::Joining, true) => self.begin_generation(&name),
                (Phase::Stable, true) => drop(self.barriers.by_group.remove(&name)),
                (Phase::Joining, false) if is_overdue => {
                    // A static member may be restarting. It gets its share, and stays until its session expires.
                    self.remove_late_members(&name, |member| member.profile.instance.is_empty());
                    self.begin_generation(&name);
                }
                _ if is_overdue => self.remove_late_members(&name, |_| true),
                _ => {}
            }
            self.end_decision();
        }
    }

    fn have_all_arrived(&self, name: &str) -> bool {
        let barrier = &self.barriers.by_group[name];
        barrier.arrived.len() == self.draft.groups[name].members.len()
            && barrier.gathers_until_ms.is_none_or(|until_ms| self.clock_ms >= until_ms)
    }

    fn remove_late_members(&mut self, name: &str, filter: impl Fn(&Member) -> bool) {
        let members = self.draft.groups[name].classic_members();
        let late = members.filter(|member| self.barriers.awaits(name, &member.id) && filter(member));
        for id in Vec::from_iter(late.map(|member| member.id.clone())) {
            self.remove_member(name, &id, None);
        }
    }

    /// Records the next generation, and answers the joins. Does nothing while no member has joined that could lead.
    fn begin_generation(&mut self, name: &str) {
        let group = &*self.draft.groups[name];
        let joined = group.classic_members().filter(|member| !self.barriers.awaits(name, &member.id));
        // Some assignors keep what they know in the leader's memory, so the leader stays if it can.
        let leader = joined.min_by_key(|member| (member.id != group.generation.leader, member.joined_at_ms));
        let Some(leader) = leader else { return };
        let generation = Generation {
            number: group.next_epoch(),
            protocol_type: leader.protocol_type.clone(),
            protocol: group.elect_protocol(leader).to_owned(),
            leader: leader.id.clone(),
        };
        self.record(name, Fact::Generation(generation));
        self.record_change(name, |info| {
            info.needs_rebalance = false;
            info.is_syncing = true;
            info.rebalance_count += 1;
        });
        self.barriers.begin(name, self.clock_ms);
        self.end_holds_of(name);
    }
}

impl Group {
    /// Each member votes for the first of its protocols that all support. The leader's order breaks a tie.
    fn elect_protocol<'a>(&self, leader: &'a Member) -> &'a str {
        let names = leader.protocols.iter().map(|protocol| protocol.name.as_str());
        let is_common = |name: &&str| self.classic_members().all(|member| member.metadata(name).is_some());
        let common = Vec::from_iter(names.filter(is_common));
        let votes = Vec::from_iter(self.classic_members().filter_map(|member| {
            member.protocols.iter().map(|protocol| protocol.name.as_str()).find(|name| common.contains(name))
        }));
        let count = |name: &&str| votes.iter().filter(|vote| **vote == *name).count();
        common.iter().copied().rev().max_by_key(count).unwrap_or_default()
    }
}
