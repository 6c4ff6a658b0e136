//! The requests that only read: offsets, histories, and descriptions of groups.

use super::draft::Draft;
use super::membership::Membership;
use super::membership::sessions::member_with_epoch;
use super::membership::sessions::{silent_ms_of, told_interval_ms};
use crate::state::group::{Group, MemberState, Phase};
use mq_model::api::Error;
use mq_model::groups::facts::{Place, Step};
use mq_model::groups::{
    Changes, CommittedOffset, FetchOffsets, GroupDescription, GroupPage, HeldPartition, History, List,
    MemberDescription, OffsetChange, Offsets, Subscription, TopicPartition,
};
use prost::Message;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Bound;

const PAGE_ITEMS_MAX: usize = 10_000;
/// A page of groups ends with the group that takes it beyond this size.
const PAGE_BYTES: usize = 1 << 20;

pub(crate) fn fetch_offsets(draft: &Draft, fetch: &FetchOffsets) -> Result<Offsets, Error> {
    if !fetch.member.is_empty() {
        member_with_epoch(draft, &fetch.group, &fetch.member, fetch.epoch)?;
    }
    let unstable = Vec::from_iter(unstable_partitions(draft, &fetch.group));
    let Ok(group) = draft.group(&fetch.group) else {
        return Ok(Offsets { offsets: Vec::new(), unstable });
    };
    let places = &group.places.by_partition;
    if fetch.partitions.is_empty() {
        return Ok(Offsets { offsets: places.values().filter_map(committed).collect(), unstable });
    }
    let find = |partition: &TopicPartition| committed(places.get(partition)?);
    Ok(Offsets {
        offsets: BTreeSet::from_iter(&fetch.partitions).into_iter().filter_map(find).collect(),
        unstable,
    })
}

pub(crate) fn list_history(draft: &Draft, request: &History) -> Result<Changes, Error> {
    let bound = request.partition.map_or(Bound::Unbounded, Bound::Included);
    let places = draft.group(&request.group)?.places.by_partition.range((bound, bound));
    let count = page_size(request.page_size);
    let steps = Vec::from_iter(newest_steps(places.map(|(_, place)| place), request.before).take(count + 1));
    let changes = steps.iter().take(count).map(|&(partition, step)| OffsetChange {
        partition,
        from: step.from,
        to: step.to,
        member: step.member.clone(),
        changed_at_ms: step.ended_at_ms,
        is_seek: step.is_seek,
    });
    let next = (steps.len() > count).then(|| steps[count - 1].1.number);
    Ok(Changes { changes: changes.collect(), next, ..Changes::default() })
}

pub(crate) fn list_groups(draft: &Draft, membership: &Membership, list: &List) -> Result<GroupPage, Error> {
    let (mut groups, mut size_bytes) = (Vec::new(), 0);
    for (name, _) in draft.state.groups.range::<String, _>((Bound::Excluded(&list.after), Bound::Unbounded)) {
        if groups.len() == page_size(list.page_size) || size_bytes >= PAGE_BYTES {
            return Ok(GroupPage { groups, has_more: true });
        }
        let description = describe_group(draft, membership, name, list.with_details)?;
        size_bytes += description.encoded_len();
        groups.push(description);
    }
    Ok(GroupPage { groups, has_more: false })
}

pub(crate) fn describe_member(
    draft: &Draft,
    membership: &Membership,
    name: &str,
    group: &Group,
    state: &MemberState,
) -> MemberDescription {
    let member = &state.member;
    MemberDescription {
        id: member.id.clone(),
        epoch: member.epoch,
        profile: member.profile.clone(),
        subscription: member.subscription.clone(),
        assignment: group.assignment(state),
        joined_at_ms: member.joined_at_ms,
        silent_ms: silent_ms_of(draft, membership, name, &member.id),
        interval_ms: match member.is_classic() || group.info.is_self_assigned {
            true => member.profile.session_timeout_ms / 3,
            false => told_interval_ms(draft, name, group, member),
        },
        is_away: member.is_away,
        metadata: member.metadata(&group.generation.protocol).cloned().unwrap_or_default(),
        assignment_bytes: member.assignment.clone(),
        is_awaited: membership.barriers.awaits(name, &member.id),
        is_guest: member.is_classic() && !group.is_classic(),
    }
}

/// A member of a self-assigned group is shown with its locks, and with the other partitions that it has committed last.
fn describe_members(
    draft: &Draft,
    membership: &Membership,
    name: &str,
    group: &Group,
) -> Vec<MemberDescription> {
    let describe = |state| describe_member(draft, membership, name, group, state);
    let mut members = Vec::from_iter(group.members.values().map(describe));
    for (partition, reader) in membership.readers.get(name).into_iter().flatten() {
        if !group.holdings.contains_key(partition)
            && let Some(topic) = draft.image.topics.get(&partition.topic())
            && let Ok(at) = members.binary_search_by(|member| member.id.cmp(&reader.member))
        {
            members[at].assignment.partitions.push(HeldPartition {
                partition: *partition,
                topic_name: topic.name.clone(),
                changed_at_ms: reader.since_ms,
                ..HeldPartition::default()
            });
        }
    }
    members
}

pub(crate) fn describe_group(
    draft: &Draft,
    membership: &Membership,
    name: &str,
    with_details: bool,
) -> Result<GroupDescription, Error> {
    let group = draft.group(name)?;
    let offsets = group.places.by_partition.values().filter_map(committed).map(|mut offset| {
        offset.position.metadata = String::new();
        offset
    });
    let shared_topics = Vec::from_iter(group.shared_topics().map(str::to_owned));
    let (protocol_type, assignor) = match (group.is_classic(), group.members.values().next()) {
        (false, _) if group.info.is_self_assigned => {
            (GroupDescription::CONSUMER, GroupDescription::SELF_ASSIGNED)
        }
        (false, None) if group.places.by_partition.is_empty() && !shared_topics.is_empty() => {
            (GroupDescription::CONSUMER, Subscription::SHARING)
        }
        (false, _) => (GroupDescription::CONSUMER, group.assignor()),
        (true, None) => (group.generation.protocol_type.as_str(), ""),
        (true, Some(any)) => (any.member.protocol_type.as_str(), group.generation.protocol.as_str()),
    };
    Ok(GroupDescription {
        name: name.to_owned(),
        kind: group.info.kind,
        member_count: group.members.len() as u32,
        is_rebalancing: group
            .members
            .values()
            .any(|state| group.phase() != Phase::Stable || !state.revoking.is_empty()),
        rebalance_count: group.info.rebalance_count,
        changed_at_ms: group.info.changed_at_ms,
        assignor: assignor.to_owned(),
        protocol_type: protocol_type.to_owned(),
        epoch: group.info.epoch,
        is_syncing: group.info.is_syncing,
        shared_topics,
        members: if with_details { describe_members(draft, membership, name, group) } else { Vec::new() },
        offsets: if with_details { offsets.collect() } else { Vec::new() },
        sought_at_ms: if with_details { group.places.sought_at_ms().unwrap_or(0) } else { 0 },
        offsets_version: String::new(),
    })
}

/// The steps with a number below `before`, the newest first. Each history is in order, so merging them costs no more than
/// the steps that are taken, and a look at each partition.
fn newest_steps<'a>(
    places: impl Iterator<Item = &'a Place>,
    before: Option<u64>,
) -> impl Iterator<Item = (TopicPartition, &'a Step)> {
    let places = Vec::from_iter(places);
    // The newest among the first `count` steps of a place, as an entry of the heap.
    let newest = |at: usize, place: &Place, count: usize| {
        count.checked_sub(1).map(|index| (place.history[index].number, at, index))
    };
    let mut heap = BinaryHeap::from_iter(places.iter().enumerate().filter_map(|(at, place)| {
        newest(at, place, place.history.partition_point(|step| before.is_none_or(|end| step.number < end)))
    }));
    std::iter::from_fn(move || {
        let (_, at, index) = heap.pop()?;
        let place = places[at];
        heap.extend(newest(at, place, index));
        Some((place.partition, &place.history[index]))
    })
}

fn committed(place: &Place) -> Option<CommittedOffset> {
    Some(CommittedOffset { position: place.position.clone()?, committed_at_ms: place.committed_at_ms })
}

fn page_size(asked: u32) -> usize {
    if asked == 0 { PAGE_ITEMS_MAX } else { PAGE_ITEMS_MAX.min(asked as usize) }
}

/// The partitions whose offsets a transaction may still change.
pub(crate) fn unstable_partitions(draft: &Draft, group: &str) -> BTreeSet<TopicPartition> {
    let staged = draft.state.transactions.staged_in(group).flat_map(|staged| &staged.offsets);
    staged.map(|offset| offset.partition).collect()
}
