//! One group: its members, who holds which partition, and its offsets. Only facts change it.

use super::places::Places;
use mq_model::groups::facts::{
    Fact, FirstSubscribed, Generation, GroupInfo, Holding, Member, Moves, Removal,
};
use mq_model::groups::{Assignment, GroupKind, HeldPartition, Subscription, TopicPartition};
use mq_model::invariants::{Check, RECOUNTED_MAX_COUNT};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The memory that a group is charged with before it has anything: its name, its generation, and the first nodes of
/// its maps.
pub(crate) const GROUP_BYTES: usize = 4_096;
/// The memory that a held partition is charged with, besides its topic's name.
pub(crate) const HOLDING_BYTES: usize = 320;
/// The memory that a protocol, or a name or pattern in a subscription, is charged with, besides its text.
pub(crate) const NAME_BYTES: usize = 64;
/// The memory that a member is charged with, besides its texts.
const MEMBER_BYTES: usize = 1_024;

#[derive(Clone, Default)]
pub(crate) struct Group {
    pub(crate) info: GroupInfo,
    /// The last generation that the group has had as a classic one.
    pub(crate) generation: Generation,
    pub(crate) members: BTreeMap<String, MemberState>,
    /// A partition has one holder at most, and that is a member.
    pub(crate) holdings: BTreeMap<TopicPartition, Holding>,
    /// See [`FirstSubscribed`]. It outlives the members, since topics also grow while a group has none.
    pub(crate) first_subscribed: BTreeMap<String, u64>,
    pub(crate) places: Places,
    /// The ids of the static members by their instance names.
    pub(crate) instances: BTreeMap<String, String>,
    /// How many members have each subscription.
    pub(crate) subscriptions: BTreeMap<Subscription, usize>,
    pub(crate) classic_counts: ClassicCounts,
    /// The memory of members, holdings and `first_subscribed`.
    membership_bytes: usize,
}

/// How many members are classic ones, and how many of those have each protocol type and each protocol. So a join need not
/// look at all members.
#[derive(Clone, Default)]
pub(crate) struct ClassicCounts {
    pub(crate) members: usize,
    pub(crate) by_type: BTreeMap<String, usize>,
    pub(crate) by_protocol: BTreeMap<String, usize>,
}

impl ClassicCounts {
    fn count(&mut self, member: &Member, sign: isize) {
        if !member.is_classic() {
            return;
        }
        let count = |counts: &mut BTreeMap<String, usize>, name: &str| {
            let count = counts.remove(name).unwrap_or(0).strict_add_signed(sign);
            counts.extend((count > 0).then(|| (name.to_owned(), count)));
        };
        self.members = self.members.strict_add_signed(sign);
        count(&mut self.by_type, &member.protocol_type);
        for name in BTreeSet::from_iter(member.protocols.iter().map(|protocol| protocol.name.as_str())) {
            count(&mut self.by_protocol, name);
        }
    }
}

/// What a classic group with members waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The joins of its members.
    Joining,
    /// The assignments from its leader.
    Syncing,
    Stable,
}

/// A member with its partitions, so that a heartbeat need not search the group for them.
#[derive(Clone, Default)]
pub(crate) struct MemberState {
    pub(crate) member: Box<Member>,
    pub(crate) assigned: BTreeSet<TopicPartition>,
    pub(crate) revoking: BTreeSet<TopicPartition>,
}

impl MemberState {
    fn set_of(&mut self, holding: &Holding) -> &mut BTreeSet<TopicPartition> {
        if holding.revoked_epoch.is_some() { &mut self.revoking } else { &mut self.assigned }
    }
}

impl Group {
    pub(crate) fn size_bytes(&self) -> usize {
        GROUP_BYTES + self.membership_bytes + self.places.size_bytes()
    }

    pub(crate) fn membership_bytes(&self) -> usize {
        self.membership_bytes
    }

    pub(crate) fn classic_members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().map(|state| &*state.member).filter(|member| member.is_classic())
    }

    pub(crate) fn next_epoch(&self) -> i32 {
        self.info.epoch.saturating_add(1)
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.info.kind() == GroupKind::Classic
    }

    pub(crate) fn phase(&self) -> Phase {
        match (self.info.needs_rebalance, self.info.is_syncing) {
            (true, _) => Phase::Joining,
            (false, true) => Phase::Syncing,
            (false, false) => Phase::Stable,
        }
    }

    pub(crate) fn apply(&mut self, fact: &Fact) {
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
            Fact::TopicPurged(partition) => self.places.remove(|other| other.topic() == partition.topic()),
            Fact::OffsetsDeleted(deleted) => {
                let partitions = BTreeSet::from_iter(&deleted.partitions);
                self.places.remove(|partition| partitions.contains(&partition));
            }
            Fact::Place(place) => self.places.restore(place.clone()),
            Fact::BeforeSeek(replaced) => self.places.keep_for_undo(replaced.clone()),
            // `Charges`, `Transactions` and `Keys` store these.
            Fact::Charged(_)
            | Fact::Transaction(_)
            | Fact::Enlisted(_)
            | Fact::TransactionExpired(())
            | Fact::Staged(_)
            | Fact::StagedForgotten(_)
            | Fact::KeyedCall(_)
            | Fact::KeyForgotten(_)
            | Fact::KeyClock(_)
            | Fact::KeyStored(_)
            | Fact::PackedKeys(_) => {}
            Fact::Generation(generation) => self.begin_generation(generation),
            Fact::Assigned(assigned) => {
                for given in &assigned.assignments {
                    let Some(state) = self.members.get_mut(&given.member) else { continue };
                    self.membership_bytes += given.assignment.len();
                    self.membership_bytes -= state.member.assignment.len();
                    state.member.assignment = given.assignment.clone();
                }
            }
        }
    }

    /// Asserts that the counts and indexes fit the members and the holdings. True after any facts.
    pub(crate) fn assert_counts(&self, check: Check) {
        let counted = self.classic_counts.members.max(self.instances.len()).max(self.subscriptions.len());
        assert!(counted <= self.members.len(), "only members are counted");
        assert!(self.holdings.is_empty() || !self.members.is_empty(), "only members hold partitions");
        if check == Check::Counts || self.members.len() + self.holdings.len() > RECOUNTED_MAX_COUNT {
            return;
        }
        assert_eq!(
            self.classic_counts.members,
            self.classic_members().count(),
            "the count of classic members"
        );
        assert_eq!(self.subscriptions.values().sum::<usize>(), self.members.len(), "one subscription each");
        let held_count: usize = self.members.values().map(|it| it.assigned.len() + it.revoking.len()).sum();
        assert_eq!(held_count, self.holdings.len(), "each held partition is listed by one member");
        let members = self.members.values().map(|state| member_bytes(&state.member));
        let holdings = self.holdings.values().map(|holding| HOLDING_BYTES + holding.topic_name.len());
        let keys = self.first_subscribed.keys().map(|key| NAME_BYTES + key.len());
        assert_eq!(
            self.membership_bytes,
            members.chain(holdings).chain(keys).sum(),
            "the memory of the members"
        );
    }

    /// The facts that build this group from nothing.
    pub(crate) fn facts(&self) -> impl Iterator<Item = Fact> {
        let members = self.members.values().map(|state| Fact::Member(state.member.clone()));
        let held: Vec<Holding> = self.holdings.values().cloned().collect();
        let subscribed = self.first_subscribed.iter();
        let subscribed = subscribed
            .map(|(key, &next_quorum)| Fact::Subscribed(FirstSubscribed { key: key.clone(), next_quorum }));
        // The generation comes before the members, whose epochs and assignments it would replace.
        std::iter::once(Fact::Group(self.info))
            .chain((self.generation.number > 0).then(|| Fact::Generation(self.generation.clone())))
            .chain(members)
            .chain([Fact::Moved(Moves { held, ..Moves::default() })])
            .chain(subscribed)
            .chain(self.places.facts())
    }

    fn begin_generation(&mut self, generation: &Generation) {
        self.generation = generation.clone();
        self.info.epoch = self.info.epoch.max(generation.number);
        for state in self.members.values_mut() {
            state.member.epoch = generation.number;
            self.membership_bytes -= std::mem::take(&mut state.member.assignment).len();
        }
    }

    fn put_member(&mut self, member: &Member) {
        let mut state = self.take_member(&member.id).unwrap_or_default();
        *state.member = member.clone();
        self.members.insert(member.id.clone(), state);
        self.membership_bytes += member_bytes(member);
        self.classic_counts.count(member, 1);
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
        self.membership_bytes -= member_bytes(member);
        self.classic_counts.count(member, -1);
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
        if self.generation.leader == removal.member {
            self.generation.leader.clone_from(&removal.successor);
        }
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

    pub(crate) fn assignment(&self, state: &MemberState) -> Assignment {
        let held = |partition: &TopicPartition| {
            let Holding { partition, topic_name, is_new, changed_at_ms, successor, .. } =
                self.holdings[partition].clone();
            HeldPartition { partition, topic_name, is_new, changed_at_ms, successor }
        };
        Assignment {
            partitions: state.assigned.iter().map(held).collect(),
            revoking: state.revoking.iter().map(held).collect(),
        }
    }
}

pub(crate) fn member_bytes(member: &Member) -> usize {
    let permitted_count = member.subscription.permitted.as_ref().map_or(0, |permitted| permitted.names.len());
    let names_count = member.subscription.topics.len() + permitted_count;
    let subscription_bytes = member.subscription.encoded_len() + names_count * NAME_BYTES;
    let protocols_bytes: usize = member.protocols.iter().map(|one| NAME_BYTES + one.encoded_len()).sum();
    let classic_bytes = member.protocol_type.len() + protocols_bytes + member.assignment.len();
    MEMBER_BYTES + member.profile.encoded_len() + subscription_bytes + classic_bytes
}
