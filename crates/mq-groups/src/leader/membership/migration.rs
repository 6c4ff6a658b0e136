//! A group changes its protocol member by member, while it consumes.
//!
//! ```text
//!           upgrade: a member of KIP-848 joins                the last guest goes
//!  classic ◄──────────────────────────────────────► mixed ◄────────────────────────► KIP-848
//!           downgrade: only guests are left                   a classic consumer joins
//! ```
//!
//! An upgrade makes each classic member the holder of all that it may be reading. A downgrade frees all partitions and
//! begins a classic rebalance, which assigns nothing before all members have joined.

use super::Membership;
use super::barriers::call_for_joins;
use super::members::SUBSCRIPTIONS_MAX;
use super::schedule::DELAY_MS_MAX;
use crate::leader::draft::Draft;
use crate::leader::refusals::mismatch;
use crate::state::classic_consumer::{classic_assignment, classic_subscription, named};
use crate::state::group::{Group, HOLDING_BYTES, MemberState, Phase, member_bytes};
use mq_model::api::Error;
use mq_model::groups::facts::{Fact, Holding, Member, Moves};
use mq_model::groups::{SUBSCRIBED_TOPICS_MAX, Subscription, TopicPartition};
use mq_types::PartitionId;
use mq_types::name::check_topic_name;
use prost::Message;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// How large the facts of an upgrade may be, in bytes. They are one entry.
const UPGRADE_BYTES_MAX: usize = 2 << 20;
/// The assignors of Kafka's clients that only share out partitions. Some send data along that members can do without.
const PLAIN_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// What makes guests of the members of a classic group. Empty for any other group.
#[derive(Default)]
pub(crate) struct Upgrade {
    pub(crate) members: Vec<Member>,
    holdings: Vec<Holding>,
    /// How much more memory the group takes afterwards.
    pub(crate) growth_bytes: usize,
}

/// The subscription of a classic consumer, for the coordinator's assignor.
pub(crate) fn subscription_of(group: &str, member: &Member) -> Result<Subscription, Error> {
    let subscribed = classic_subscription(member);
    let topics = subscribed
        .ok_or_else(|| mismatch(group, "only consumers can use both protocols in one group"))?
        .topics;
    // To Kafka, an impossible name is a topic that does not exist yet.
    let topics = BTreeSet::from_iter(topics.into_iter().filter(|topic| check_topic_name(topic).is_ok()));
    if topics.len() > SUBSCRIBED_TOPICS_MAX {
        return Err(mismatch(
            group,
            "a classic member subscribes to too many topics for a group with both protocols",
        ));
    }
    Ok(Subscription { topics: topics.into_iter().collect(), ..Subscription::default() })
}

pub(crate) fn plan_upgrade(draft: &Draft, name: &str, group: &Group) -> Result<Upgrade, Error> {
    if !group.is_classic() || group.members.is_empty() {
        return Ok(Upgrade::default());
    }
    draft.check_image()?;
    let too_large = || mismatch(name, "it is too large to change its protocol while it has members");
    if group.classic_members().map(Message::encoded_len).sum::<usize>() > UPGRADE_BYTES_MAX {
        return Err(too_large());
    }
    let mut upgrade = Upgrade::default();
    for old in group.classic_members() {
        let guest =
            Member { subscription: subscription_of(name, old)?, first_epoch: old.epoch, ..old.clone() };
        upgrade.growth_bytes += member_bytes(&guest).saturating_sub(member_bytes(old));
        upgrade.members.push(guest);
    }
    // During a rebalance, nobody knows which members have had their assignments.
    if group.phase() != Phase::Stable {
        return Err(not_yet(name, "its classic members are rebalancing"));
    }
    upgrade.holdings = holdings_of_classic(draft, name, group)?;
    upgrade.growth_bytes +=
        upgrade.holdings.iter().map(|holding| HOLDING_BYTES + holding.topic_name.len()).sum::<usize>();
    let members_bytes = upgrade.members.iter().map(Message::encoded_len);
    let facts_bytes: usize = members_bytes.chain(upgrade.holdings.iter().map(Message::encoded_len)).sum();
    let subscriptions = BTreeSet::from_iter(upgrade.members.iter().map(|guest| &guest.subscription));
    if facts_bytes > UPGRADE_BYTES_MAX || subscriptions.len() >= SUBSCRIPTIONS_MAX {
        return Err(too_large());
    }
    Ok(upgrade)
}

/// All that the members of a stable classic group may be reading: their assignments, and what they owned when they
/// joined and nobody was assigned. A cooperative assignor holds such partitions back until they are given up.
fn holdings_of_classic(draft: &Draft, name: &str, group: &Group) -> Result<Vec<Holding>, Error> {
    let is_plain = PLAIN_ASSIGNORS.contains(&group.generation.protocol.as_str());
    let custom = || mismatch(name, "the coordinator has no equivalent of its assignor");
    let (mut assigned, mut owned) = (BTreeMap::new(), BTreeMap::<_, Holding>::new());
    for member in group.classic_members() {
        let told = classic_assignment(member).ok_or_else(custom)?;
        if !is_plain && told.user_data.is_some_and(|data| !data.is_empty()) {
            return Err(custom());
        }
        for partition in named(&told.assigned_partitions) {
            // This broker's image may be behind. If the topic is gone, the members rebalance soon.
            let holding = holding_of(draft, member, partition);
            let holding =
                holding.ok_or_else(|| not_yet(name, "a member is assigned an unknown partition"))?;
            if assigned.insert(holding.partition, holding).is_some() {
                return Err(custom());
            }
        }
    }
    for member in group.classic_members().filter(|_| !mq_types::planted!("upgrade_forgets_owned")) {
        let claimed = classic_subscription(member).unwrap_or_default().owned_partitions;
        let claims = named(&claimed).into_iter().filter_map(|partition| holding_of(draft, member, partition));
        for holding in claims.filter(|holding| !assigned.contains_key(&holding.partition)) {
            match owned.entry(holding.partition) {
                Entry::Vacant(free) => free.insert(holding),
                Entry::Occupied(_) => {
                    return Err(not_yet(name, "two of its members claim one partition"));
                }
            };
        }
    }
    Ok(assigned.into_values().chain(owned.into_values()).collect())
}

/// `None`: there is no such partition.
fn holding_of(draft: &Draft, member: &Member, (topic, number): (&str, i32)) -> Option<Holding> {
    let topic = draft.image.topic(topic)?;
    let number = u32::try_from(number).ok().filter(|number| (*number as usize) < topic.partitions.len())?;
    Some(Holding {
        partition: TopicPartition::new(topic.id, PartitionId(number)),
        topic_name: topic.name.clone(),
        member: member.id.clone(),
        since_epoch: member.epoch,
        changed_at_ms: draft.wall_ms,
        ..Holding::default()
    })
}

/// The group must have changed its kind already.
pub(crate) fn record_upgrade(draft: &mut Draft, membership: &mut Membership, name: &str, upgrade: Upgrade) {
    if upgrade.members.is_empty() {
        return;
    }
    membership.barriers.remove(name);
    draft.rely_on_image();
    let members = Vec::from_iter(upgrade.members.iter().map(|guest| guest.id.clone()));
    for guest in upgrade.members {
        draft.record(name, Fact::Member(Box::new(guest)));
    }
    // With a new epoch, each guest's partitions are compared with its assignment.
    let epoch = draft.state.groups[name].next_epoch();
    draft.record(name, Fact::Moved(Moves { held: upgrade.holdings, freed: Vec::new(), members, epoch }));
}

/// Makes a classic group of one that has only guests, once all have synced one generation. Some cooperative
/// assignors ignore what members of older generations own, and would assign it to others at once.
pub(crate) fn downgrade_if_due(draft: &mut Draft, membership: &mut Membership, name: &str) {
    let group = &*draft.state.groups[name];
    if group.members.is_empty() || !group.has_only_guests() {
        return;
    }
    let is_ready = |guest: &MemberState| {
        !group.must_rejoin(guest)
            && membership.sessions.get(name, &guest.member.id).synced_generation == group.info.epoch
    };
    if !group.members.values().all(is_ready) {
        return membership.schedule.add(name, draft.clock_ms);
    }
    let freed = group.holdings.keys().copied().collect();
    draft.record(name, Fact::Moved(Moves { freed, ..Moves::default() }));
    call_for_joins(draft, membership, name);
}

/// The refusal of a member that can join a little later. All clients repeat the request after this error.
fn not_yet(group: &str, why: &str) -> Error {
    let problem = format!("group {group:?} cannot change its protocol now: {why}");
    Error::Overloaded { problem, retry_after_ms: DELAY_MS_MAX as u32 }
}
