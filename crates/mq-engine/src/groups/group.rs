//! One group: its members, who holds which partition, and its offsets. Only facts change it.

use super::command::{Fact, FirstSubscribed, GroupInfo, Holding, Member, Moves, Removal};
use super::places::Places;
use super::{Subscription, TopicPartition};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The memory that a group is charged with before it has anything: its name, and the first nodes of its maps.
pub(super) const GROUP_BYTES: usize = 4_096;
/// The memory that a held partition is charged with, besides its topic's name.
pub(super) const HOLDING_BYTES: usize = 320;
/// The memory that a name or pattern in a subscription is charged with, besides its text.
pub(super) const NAME_BYTES: usize = 64;
/// The memory that a member is charged with, besides its texts.
const MEMBER_BYTES: usize = 1_024;

#[derive(Clone, Default)]
pub(super) struct Group {
    pub(super) info: GroupInfo,
    pub(super) members: BTreeMap<String, MemberState>,
    /// A partition has one holder at most, and that is a member.
    pub(super) holdings: BTreeMap<TopicPartition, Holding>,
    /// See [`FirstSubscribed`]. It outlives the members, since topics also grow while a group has none.
    pub(super) first_subscribed: BTreeMap<String, u64>,
    pub(super) places: Places,
    /// The ids of the static members by their instance names.
    pub(super) instances: BTreeMap<String, String>,
    /// How many members have each subscription.
    pub(super) subscriptions: BTreeMap<Subscription, usize>,
    /// The memory of members, holdings and `first_subscribed`.
    membership_bytes: usize,
}

/// A member with its partitions, so that a heartbeat need not search the group for them.
#[derive(Clone, Default)]
pub(super) struct MemberState {
    pub(super) member: Box<Member>,
    pub(super) assigned: BTreeSet<TopicPartition>,
    pub(super) revoking: BTreeSet<TopicPartition>,
}

impl MemberState {
    fn set_of(&mut self, holding: &Holding) -> &mut BTreeSet<TopicPartition> {
        if holding.revoked_epoch.is_some() { &mut self.revoking } else { &mut self.assigned }
    }
}

impl Member {
    pub(super) fn size_bytes(&self) -> usize {
        let subscription_bytes =
            self.subscription.encoded_len() + self.subscription.topics.len() * NAME_BYTES;
        MEMBER_BYTES + self.profile.encoded_len() + subscription_bytes
    }

    /// Whether a request with this epoch can be from the member's present session.
    pub(super) fn has_had(&self, epoch: i32) -> bool {
        !self.is_away && (self.first_epoch..=self.epoch).contains(&epoch)
    }
}

impl Group {
    pub(super) fn size_bytes(&self) -> usize {
        GROUP_BYTES + self.membership_bytes + self.places.size_bytes()
    }

    pub(super) fn next_epoch(&self) -> i32 {
        self.info.epoch.saturating_add(1)
    }

    pub(super) fn apply(&mut self, fact: &Fact) {
        match fact {
            Fact::Group(info) => self.info = *info,
            Fact::Deleted(()) => *self = Group::default(),
            Fact::Member(member) => self.put_member(member),
            Fact::MemberRemoved(removal) => self.remove_member(removal),
            Fact::Moved(moves) => self.move_partitions(moves),
            Fact::Subscribed(FirstSubscribed { key, next_quorum }) => {
                if self.first_subscribed.insert(key.clone(), *next_quorum).is_none() {
                    self.membership_bytes += NAME_BYTES + key.len();
                }
            }
            Fact::Committed(new) => self.places.commit(new, &mut self.info.last_step),
            Fact::Sought(new) => self.places.seek(new, &mut self.info.last_step),
            Fact::Undone(new) => self.places.undo(new, &mut self.info.last_step),
            Fact::TopicPurged(partition) => self.places.purge(partition.topic()),
            Fact::Place(place) => self.places.restore(place.clone()),
            Fact::BeforeSeek(replaced) => self.places.keep_for_undo(replaced.clone()),
        }
    }

    /// The facts that build this group from nothing.
    pub(super) fn facts(&self) -> impl Iterator<Item = Fact> {
        let members = self.members.values().map(|state| Fact::Member(state.member.clone()));
        let mut held: Vec<Holding> = self.holdings.values().cloned().collect();
        if mq_types::planted!("revoking_left_out_of_snapshot") {
            held.retain(|holding| holding.revoked_epoch.is_none());
        }
        let subscribed = self.first_subscribed.iter();
        let subscribed = subscribed
            .map(|(key, &next_quorum)| Fact::Subscribed(FirstSubscribed { key: key.clone(), next_quorum }));
        std::iter::once(Fact::Group(self.info))
            .chain(members)
            .chain([Fact::Moved(Moves { held, ..Moves::default() })])
            .chain(subscribed)
            .chain(self.places.facts())
    }

    fn put_member(&mut self, member: &Member) {
        let mut state = self.take_member(&member.id).unwrap_or_default();
        *state.member = member.clone();
        self.members.insert(member.id.clone(), state);
        self.membership_bytes += member.size_bytes();
        self.info.epoch = self.info.epoch.max(member.epoch);
        *self.subscriptions.entry(member.subscription.clone()).or_default() += 1;
        if !member.profile.instance.is_empty() {
            self.instances.insert(member.profile.instance.clone(), member.id.clone());
        }
    }

    /// Takes a member out of everything but `holdings`.
    fn take_member(&mut self, id: &str) -> Option<MemberState> {
        let state = self.members.remove(id)?;
        let member = &state.member;
        self.membership_bytes -= member.size_bytes();
        match self.subscriptions.get_mut(&member.subscription) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.subscriptions.remove(&member.subscription)),
        }
        if self.instances.get(&member.profile.instance) == Some(&member.id) {
            self.instances.remove(&member.profile.instance);
        }
        Some(state)
    }

    fn remove_member(&mut self, removal: &Removal) {
        let Some(state) = self.take_member(&removal.member) else { return };
        for partition in state.assigned.union(&state.revoking) {
            if let Some(holding) = self.free(*partition) {
                self.hold(Holding { member: removal.successor.clone(), ..holding });
            }
        }
    }

    fn move_partitions(&mut self, moves: &Moves) {
        for partition in &moves.freed {
            self.free(*partition);
        }
        for holding in &moves.held {
            self.hold(holding.clone());
        }
        self.info.epoch = self.info.epoch.max(moves.epoch);
        for id in &moves.members {
            if let Some(state) = self.members.get_mut(id) {
                state.member.epoch = moves.epoch;
            }
        }
    }

    /// Replaces the partition's holding. The partition is free if the holder is no member.
    fn hold(&mut self, holding: Holding) {
        self.free(holding.partition);
        let Some(state) = self.members.get_mut(&holding.member) else { return };
        state.set_of(&holding).insert(holding.partition);
        self.membership_bytes += HOLDING_BYTES + holding.topic_name.len();
        self.holdings.insert(holding.partition, holding);
    }

    fn free(&mut self, partition: TopicPartition) -> Option<Holding> {
        let holding = self.holdings.remove(&partition)?;
        self.membership_bytes -= HOLDING_BYTES + holding.topic_name.len();
        if let Some(state) = self.members.get_mut(&holding.member) {
            state.set_of(&holding).remove(&partition);
        }
        Some(holding)
    }
}
