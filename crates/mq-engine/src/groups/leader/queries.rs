//! The requests that only read: offsets, histories, and descriptions of groups.

use super::Leader;
use super::heartbeats::interval_ms;
use crate::api::Error;
use crate::groups::command::{Holding, Place, Step};
use crate::groups::group::{Group, MemberState, Phase};
use crate::groups::{
    Assignment, Changes, CommittedOffset, FetchOffsets, GroupDescription, GroupPage, HeldPartition, History,
    List, MemberDescription, OffsetChange, Offsets, Subscription, TopicPartition,
};
use prost::Message;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Bound;

const PAGE_ITEMS_MAX: usize = 10_000;
/// A page of groups ends with the group that takes it beyond this size.
const PAGE_BYTES: usize = 1 << 20;

impl Leader {
    pub(super) fn fetch_offsets(&self, fetch: &FetchOffsets) -> Result<Offsets, Error> {
        if !fetch.member.is_empty() {
            self.member_with_epoch(&fetch.group, &fetch.member, fetch.epoch)?;
        }
        let unstable = Vec::from_iter(self.unstable(&fetch.group));
        let Ok(group) = self.group(&fetch.group) else {
            return Ok(Offsets { offsets: Vec::new(), unstable });
        };
        let places = &group.places.by_partition;
        if fetch.partitions.is_empty() {
            return Ok(Offsets { offsets: places.values().filter_map(committed).collect(), unstable });
        }
        let find = |partition: &TopicPartition| {
            if mq_types::planted!("offsets_by_name") && !places.contains_key(partition) {
                let name = |key: TopicPartition| {
                    (self.image.topics.get(&key.topic()).map(|topic| &topic.name), key.partition())
                };
                let mut found =
                    committed(places.values().find(|old| name(old.partition) == name(*partition))?)?;
                found.position.partition = *partition;
                return Some(found);
            }
            committed(places.get(partition)?)
        };
        Ok(Offsets {
            offsets: BTreeSet::from_iter(&fetch.partitions).into_iter().filter_map(find).collect(),
            unstable,
        })
    }

    pub(super) fn history(&self, request: &History) -> Result<Changes, Error> {
        let bound = request.partition.map_or(Bound::Unbounded, Bound::Included);
        let places = self.group(&request.group)?.places.by_partition.range((bound, bound));
        let count = page_size(request.page_size);
        let steps =
            Vec::from_iter(newest_steps(places.map(|(_, place)| place), request.before).take(count + 1));
        let changes = steps.iter().take(count).map(|&(partition, step)| OffsetChange {
            partition,
            from: step.from,
            to: step.to,
            member: step.member.clone(),
            changed_at_ms: step.ended_at_ms,
            is_seek: step.is_seek,
        });
        Ok(Changes {
            changes: changes.collect(),
            next: (steps.len() > count).then(|| steps[count - 1].1.number),
        })
    }

    pub(super) fn list(&self, list: &List) -> Result<GroupPage, Error> {
        let (mut groups, mut size_bytes) = (Vec::new(), 0);
        for (name, _) in
            self.draft.groups.range::<String, _>((Bound::Excluded(&list.after), Bound::Unbounded))
        {
            if groups.len() == page_size(list.page_size) || size_bytes >= PAGE_BYTES {
                return Ok(GroupPage { groups, has_more: true });
            }
            let description = self.describe(name, list.with_details)?;
            size_bytes += description.encoded_len();
            groups.push(description);
        }
        Ok(GroupPage { groups, has_more: false })
    }

    pub(super) fn describe_member(
        &self,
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
            silent_ms: self.silent_ms(name, &member.id),
            interval_ms: match member.is_classic() {
                true => member.profile.session_timeout_ms / 3,
                false => interval_ms(group, member),
            },
            is_away: member.is_away,
            metadata: member.metadata(&group.generation.protocol).cloned().unwrap_or_default(),
            assignment_bytes: member.assignment.clone(),
            is_awaited: self.barriers.awaits(name, &member.id),
            is_guest: member.is_classic() && !group.is_classic(),
        }
    }

    pub(super) fn describe(&self, name: &str, with_details: bool) -> Result<GroupDescription, Error> {
        let group = self.group(name)?;
        let members = group.members.values().map(|state| self.describe_member(name, group, state));
        let offsets = group.places.by_partition.values().filter_map(committed).map(|mut offset| {
            offset.position.metadata = String::new();
            offset
        });
        let shared_topics = Vec::from_iter(group.shared_topics().map(str::to_owned));
        let (protocol_type, assignor) = match (group.is_classic(), group.members.values().next()) {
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
            members: if with_details { members.collect() } else { Vec::new() },
            offsets: if with_details { offsets.collect() } else { Vec::new() },
        })
    }
}

impl Group {
    pub(super) fn assignment(&self, state: &MemberState) -> Assignment {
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
