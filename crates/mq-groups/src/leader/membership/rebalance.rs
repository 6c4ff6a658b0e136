//! Rebalances: when partitions are assigned anew, and how they get from one member to the next.
//!
//! ```text
//!         assigned            another member, or none, should have it            released
//!  free ───────────► held ◄─────────────────────────────────────────► revoked ────────────► held by the successor,
//!                                          given back                                       or free
//! ```
//!
//! Members whose partitions stay the same notice nothing of a rebalance.

use super::Membership;
use super::migration::downgrade_if_due;
use super::replies::end_hold;
use crate::assignor::{Pool, Unit, assign};
use crate::leader::draft::Draft;
use crate::patterns::{Budget, Patterns};
use crate::state::group::{Group, HOLDING_BYTES};
use crate::state::subscription::{RANGE, SubscribedTopic};
use mq_model::groups::facts::{Fact, Holding, Moves};
use mq_model::groups::{GroupKind, TopicPartition};
use mq_model::image::{Image, PartitionInfo};
use std::collections::{BTreeMap, BTreeSet};

/// How many partitions one fact moves. The others follow with the next rebalance or heartbeat.
const MOVES_MAX: usize = 4_096;
/// After looking at so many partitions, members and names, a tick leaves the other groups to the next one.
const ITEMS_PER_TICK_MAX: usize = 50_000;

/// Lets the coordinator assign the partitions anew. A classic group changes its kind by this.
pub(crate) fn request_rebalance(draft: &mut Draft, membership: &mut Membership, group: &str) {
    draft.record_change(group, |info| {
        info.kind = GroupKind::Consumer.into();
        info.is_self_assigned = false;
        info.needs_rebalance = true;
    });
    membership.schedule.add(group, draft.clock_ms);
}

pub(crate) fn rebalance_due_groups(draft: &mut Draft, membership: &mut Membership) {
    if !draft.is_image_current() {
        return;
    }
    if membership.schedule.have_topics_changed(&draft.image) {
        draft.state.groups.keys().for_each(|group| membership.schedule.add(group, draft.clock_ms));
    }
    let (mut items, mut budget) = (0, Budget::default());
    for (_, name) in membership.schedule.due(draft.clock_ms) {
        if !match_patterns(draft, membership, &name, &mut budget) {
            continue;
        }
        membership.schedule.remove(&name);
        drop_purged_offsets(draft, &name);
        items += rebalance_group(draft, membership, &name);
        downgrade_if_due(draft, membership, &name);
        draft.end_decision();
        if items >= ITEMS_PER_TICK_MAX {
            break;
        }
    }
}

/// Returns whether the group's patterns have seen all topics. Otherwise the group stays in the schedule: behind all
/// others if it has had a part of the budget, so that costly patterns do not keep cheap ones waiting.
fn match_patterns(draft: &Draft, membership: &mut Membership, name: &str, budget: &mut Budget) -> bool {
    let had_budget = !budget.is_spent();
    let has_caught_up =
        membership.patterns.catch_up(&draft.state.groups[name].patterns(), &draft.image, budget);
    if had_budget && !has_caught_up {
        membership.schedule.remove(name);
        membership.schedule.add(name, draft.clock_ms);
    }
    has_caught_up
}

/// Assigns the group's partitions anew if its members or topics have changed. Returns how many items it looked at.
fn rebalance_group(draft: &mut Draft, membership: &mut Membership, name: &str) -> usize {
    let group = &*draft.state.groups[name];
    if group.is_classic() || group.info.is_self_assigned {
        return group.places.by_partition.len();
    }
    let topics = assignable_topics(group, &draft.image, &membership.patterns);
    let wanted: BTreeSet<TopicPartition> = topics.iter().flat_map(partitions).map(|(key, _)| key).collect();
    let items = wanted.len()
        + group.members.len()
        + group.places.by_partition.len()
        + group.patterns().len() * draft.image.names.len();
    let targeted = group.holdings.iter().filter(|(_, holding)| !holding.target().is_empty());
    if !group.info.needs_rebalance && targeted.map(|(partition, _)| partition).eq(&wanted) {
        return items;
    }
    let mut plan = Plan::new(group, draft.wall_ms);
    for holding in group.holdings.values().filter(|holding| !wanted.contains(&holding.partition)) {
        plan.retarget(holding, "");
    }
    let mut room_bytes = draft.rebalance_room_bytes(name);
    for (subscribed, info, member) in targets(group, &topics, &draft.image) {
        let partition = TopicPartition::new(subscribed.topic.id, info.id);
        if let Some(holding) = group.holdings.get(&partition) {
            plan.retarget(holding, member);
        } else if let Some(left_bytes) = room_bytes.checked_sub(HOLDING_BYTES + subscribed.topic.name.len()) {
            room_bytes = left_bytes;
            let (topic_name, is_new) =
                (subscribed.topic.name.clone(), info.quorum.0 >= subscribed.first_new_quorum);
            plan.give(&Holding { partition, topic_name, is_new, ..Holding::default() }, member);
        } else {
            plan.is_complete = false;
        }
    }
    let (Plan { moves, is_complete, .. }, needed_rebalance) = (plan, group.info.needs_rebalance);
    let has_moved = !moves.members.is_empty();
    if !moves.held.is_empty() || !moves.freed.is_empty() {
        draft.rely_on_image();
        record_moves(draft, membership, name, moves);
    }
    if has_moved || needed_rebalance == is_complete {
        draft.record_change(name, |info| {
            info.needs_rebalance = !is_complete;
            info.rebalance_count += u64::from(has_moved);
        });
    }
    if !is_complete {
        membership.schedule.add(name, draft.clock_ms);
    }
    items
}

/// Hands revoked partitions to the members that wait for them.
pub(crate) fn release_partitions(
    draft: &mut Draft,
    membership: &mut Membership,
    name: &str,
    partitions: &[TopicPartition],
) {
    let group = &*draft.state.groups[name];
    let mut plan = Plan::new(group, draft.wall_ms);
    for holding in partitions.iter().map(|partition| &group.holdings[partition]) {
        plan.give(holding, &holding.successor);
    }
    record_moves(draft, membership, name, plan.moves);
}

fn record_moves(draft: &mut Draft, membership: &mut Membership, group: &str, mut moves: Moves) {
    if !moves.freed.is_empty() {
        // The successor may have left, or a new topic of the same name may wait for this.
        membership.schedule.add(group, draft.clock_ms);
    }
    moves.members.sort_unstable();
    moves.members.dedup();
    let members = moves.members.clone();
    draft.record(group, Fact::Moved(moves));
    members.iter().for_each(|member| end_hold(draft, membership, group, member));
}

/// Drops the offsets of topics that are gone for good. The image must be current.
pub(crate) fn drop_purged_offsets(draft: &mut Draft, group: &str) {
    let partitions = draft.state.groups[group].places.by_partition.keys().copied();
    let mut purged: Vec<_> =
        partitions.filter(|key| !draft.image.topics.contains_key(&key.topic())).collect();
    purged.dedup_by_key(|partition| partition.topic());
    for partition in purged {
        draft.rely_on_image();
        draft.record(group, Fact::TopicPurged(partition));
    }
}

/// The moves of one new epoch.
struct Plan<'group> {
    group: &'group Group,
    now_ms: i64,
    moves: Moves,
    /// False if a move was left out because of a limit.
    is_complete: bool,
}

impl Plan<'_> {
    fn new(group: &Group, now_ms: i64) -> Plan<'_> {
        Plan {
            group,
            now_ms,
            moves: Moves { epoch: group.next_epoch(), ..Moves::default() },
            is_complete: true,
        }
    }

    fn admit_move(&mut self) -> bool {
        let has_room = self.moves.held.len() + self.moves.freed.len() < MOVES_MAX;
        self.is_complete &= has_room;
        has_room
    }

    /// Takes a held partition one step towards this member; empty: towards none.
    fn retarget(&mut self, old: &Holding, target: &str) {
        let stays = old.member == target;
        let reads_nothing = self.group.members[&old.member].member.is_away;
        if !stays && (reads_nothing || mq_types::planted!("given_before_released")) {
            return self.give(old, target);
        }
        if old.target() == target && stays == old.revoked_epoch.is_none() || !self.admit_move() {
            return;
        }
        let mut new = old.clone();
        new.successor = if stays { String::new() } else { target.to_owned() };
        new.revoked_epoch = (!stays).then(|| old.revoked_epoch.unwrap_or(self.moves.epoch));
        if new.revoked_epoch != old.revoked_epoch {
            new.changed_at_ms = self.now_ms;
            self.moves.members.push(old.member.clone());
        }
        self.moves.held.push(new);
    }

    /// Gives a partition that nobody reads to this member, or frees it if there is no such member.
    fn give(&mut self, old: &Holding, member: &str) {
        if !self.admit_move() {
            return;
        }
        let is_member = |id: &&str| self.group.members.contains_key(*id);
        self.moves.members.extend([&old.member, member].into_iter().filter(is_member).map(str::to_owned));
        if !is_member(&member) {
            return self.moves.freed.push(old.partition);
        }
        self.moves.held.push(Holding {
            member: member.to_owned(),
            since_epoch: self.moves.epoch,
            revoked_epoch: None,
            successor: String::new(),
            changed_at_ms: self.now_ms,
            ..old.clone()
        });
    }
}

/// The subscribed topics, without those whose name an earlier topic still has in the group. A client that knows topics
/// only by name must see the old partitions go first, or it would read and commit the new ones at the old offsets.
fn assignable_topics<'image>(
    group: &Group,
    image: &'image Image,
    patterns: &Patterns,
) -> Vec<SubscribedTopic<'image>> {
    let mut topics = group.subscribed_topics(image, patterns);
    for Holding { partition, topic_name, .. } in group.holdings.values() {
        if image.names.get(topic_name) != Some(&partition.topic()) {
            topics.remove(topic_name.as_str());
        }
    }
    topics.into_values().collect()
}

fn partitions<'a>(
    subscribed: &'a SubscribedTopic,
) -> impl Iterator<Item = (TopicPartition, &'a PartitionInfo)> {
    subscribed.topic.partitions.iter().map(|info| (TopicPartition::new(subscribed.topic.id, info.id), info))
}

/// Runs the group's assignor. Returns each partition of the topics with the member that should have it.
fn targets<'a>(
    group: &'a Group,
    topics: &'a [SubscribedTopic<'a>],
    image: &'a Image,
) -> Vec<(&'a SubscribedTopic<'a>, &'a PartitionInfo, &'a str)> {
    let ids: Vec<&str> = group.members.keys().map(String::as_str).collect();
    let racks: Vec<&str> = group.members.values().map(|state| state.member.profile.rack.as_str()).collect();
    let mut subscribers: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, state) in group.members.values().enumerate() {
        subscribers.entry(&state.member.subscription).or_default().push(at);
    }
    let subscribers: Vec<Vec<usize>> = subscribers.into_values().collect();

    // The partitions by pool and unit.
    let mut layout: BTreeMap<&[usize], BTreeMap<_, Vec<_>>> = BTreeMap::new();
    let joins_topics = group.assignor() == RANGE;
    for subscribed in topics {
        let units = layout.entry(&subscribed.subscriptions).or_default();
        for info in &subscribed.topic.partitions {
            let key = (info.id, (!joins_topics).then_some(subscribed.topic.id));
            units.entry(key).or_default().push((subscribed, info));
        }
    }
    let unit = |partitions: &Vec<(&SubscribedTopic, &PartitionInfo)>| {
        let holding = partitions
            .iter()
            .find_map(|(of, info)| group.holdings.get(&TopicPartition::new(of.topic.id, info.id)));
        let replicas = partitions[0].1.assignment.replicas.iter();
        let brokers = replicas.filter_map(|info| image.brokers.get(&info.replica.broker()));
        Unit {
            holder: holding.and_then(|holding| ids.binary_search(&holding.member.as_str()).ok()),
            target: holding.and_then(|holding| ids.binary_search(&holding.target()).ok()),
            racks: brokers.map(|broker| broker.rack.as_str()).filter(|rack| !rack.is_empty()).collect(),
        }
    };
    let pools = layout.iter().map(|(subscriptions, units)| Pool {
        members: subscriptions.iter().flat_map(|&at| &subscribers[at]).copied().collect(),
        units: units.values().map(unit).collect(),
    });
    let chosen = assign(&racks, &pools.collect::<Vec<_>>()).into_iter().flatten().map(|at| ids[at]);
    let units = layout.into_values().flat_map(BTreeMap::into_values).zip(chosen);
    units
        .flat_map(|(unit, member)| unit.into_iter().map(move |(topic, info)| (topic, info, member)))
        .collect()
}
