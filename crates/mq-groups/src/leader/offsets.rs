//! Who may change committed offsets, and who may delete them or their group.

use super::draft::Draft;
use super::membership::Membership;
use super::membership::classic::check_classic_commit;
use super::membership::sessions::member_with_epoch;
use super::queries::{describe_group, unstable_partitions};
use super::refusals::{busy_with_patterns, fenced, mismatch};
use super::staging::{drop_staged, supersede_staged};
use super::versions::offsets_version;
use crate::state::classic_consumer::classic_subscription;
use crate::state::group::Group;
use crate::state::places::Places;
use mq_model::api::{Error, invalid};
use mq_model::groups::facts::{Fact, NewOffsets, Partitions};
use mq_model::groups::{
    Changes, Commit, Delete, DeleteOffsets, GroupDescription, OffsetChange, PartitionOffset, Seek,
    TopicPartition, Undo,
};
use mq_types::TopicId;
use std::collections::BTreeSet;

/// How many steps the history of a partition has.
const STEPS_MAX: u32 = 100;
/// How many steps a history has while half of the coordinator's memory is in use. From five eighths on it has one.
const SHORT_STEPS_MAX: u32 = 8;

pub(crate) fn commit_offsets(
    draft: &mut Draft,
    membership: &mut Membership,
    commit: Commit,
) -> Result<(), Error> {
    if commit.member.is_empty() {
        check_without_members(draft, &commit.group)?;
    }
    check_member_commit(draft, membership, &commit)?;
    if !commits_as_holder(draft, &commit.group, &commit.member) {
        check_partitions(draft, commit.offsets.iter().map(|offset| offset.partition))?;
    }
    let Commit { group, member, offsets, .. } = commit;
    if !offsets.is_empty() {
        admit_offsets(draft, &group, &offsets, false)?;
        supersede_staged(draft, &group, offsets.iter().map(|offset| offset.partition));
        record_offsets(draft, &group, Fact::Committed, member, offsets);
    }
    Ok(())
}

/// Checks that the member of a commit, if it has one, may commit these offsets.
pub(crate) fn check_member_commit(
    draft: &Draft,
    membership: &mut Membership,
    commit: &Commit,
) -> Result<(), Error> {
    if commit.member.is_empty() {
        Ok(())
    } else if !commits_as_holder(draft, &commit.group, &commit.member) {
        check_classic_commit(draft, membership, commit)
    } else if mq_types::planted!("stale_commit_taken") {
        Ok(())
    } else {
        check_holder(draft, &commit.group, &commit.member, commit.epoch, &commit.offsets)
    }
}

/// Whether this is a member that may commit only the partitions that it holds.
fn commits_as_holder(draft: &Draft, group: &str, id: &str) -> bool {
    draft.member(group, id).is_ok_and(|state| !state.member.is_classic())
}

pub(crate) fn seek_offsets(draft: &mut Draft, seek: Seek) -> Result<Changes, Error> {
    let Seek { group, offsets, validate_only } = seek;
    check_without_members(draft, &group)?;
    check_partitions(draft, offsets.iter().map(|offset| offset.partition))?;
    admit_offsets(draft, &group, &offsets, true)?;
    let changes = changes_by_seek(draft, &group, offsets.iter().map(|new| (new.partition, Some(new))));
    if !validate_only {
        supersede_staged(draft, &group, offsets.iter().map(|offset| offset.partition));
    }
    // A repeated seek must not replace what an undo brings back.
    if !validate_only && changes.changes.iter().any(|change| change.from != change.to) {
        record_offsets(draft, &group, Fact::Sought, String::new(), offsets);
    }
    Ok(Changes { offsets_version: offsets_version(draft, &group), ..changes })
}

pub(crate) fn undo_seek(draft: &mut Draft, undo: &Undo) -> Result<Changes, Error> {
    check_without_members(draft, &undo.group)?;
    let before = &draft.group(&undo.group)?.places.before_seek;
    if before.is_empty() {
        return Err(invalid("group", "it has no seek to undo; seek to an offset from its history instead"));
    }
    let changes =
        changes_by_seek(draft, &undo.group, before.iter().map(|old| (old.partition, old.position.as_ref())));
    if !undo.validate_only {
        supersede_staged(draft, &undo.group, changes.changes.iter().map(|change| change.partition));
        record_offsets(draft, &undo.group, Fact::Undone, String::new(), Vec::new());
    }
    Ok(changes)
}

pub(crate) fn delete_on_request(
    draft: &mut Draft,
    membership: &mut Membership,
    delete: &Delete,
) -> Result<GroupDescription, Error> {
    check_without_members(draft, &delete.group)?;
    let before = match describe_group(draft, membership, &delete.group, true) {
        // A group that has only staged offsets does not exist yet. They may hang all the same.
        Err(_) if !unstable_partitions(draft, &delete.group).is_empty() => {
            GroupDescription { name: delete.group.clone(), ..GroupDescription::default() }
        }
        described => described?,
    };
    if !delete.validate_only {
        delete_group(draft, membership, &delete.group);
        drop_staged(draft, &delete.group);
    }
    Ok(before)
}

pub(crate) fn delete_offsets(
    draft: &mut Draft,
    membership: &mut Membership,
    delete: DeleteOffsets,
) -> Result<(), Error> {
    let DeleteOffsets { group: name, mut partitions } = delete;
    let group = draft.group(&name)?;
    if group.classic_members().any(|member| member.protocol_type != GroupDescription::CONSUMER) {
        return Err(mismatch(&name, "its members are not consumers, and may use any offset"));
    }
    draft.check_image()?;
    // The request does not say whose it is, so all such requests share a budget.
    let budget = membership.pattern_budgets.entry(String::new()).or_default();
    if !membership.patterns.catch_up(&draft.state.groups[&name].patterns(), &draft.image, budget) {
        return Err(busy_with_patterns());
    }
    let read = topics_in_use(draft, membership, draft.group(&name)?);
    if read.is_none_or(|read| partitions.iter().any(|partition| read.contains(&partition.topic()))) {
        check_without_members(draft, &name)?;
    }
    supersede_staged(draft, &name, partitions.iter().copied());
    let places = &draft.group(&name)?.places;
    partitions.retain(|partition| places.by_partition.contains_key(partition));
    if !partitions.is_empty() {
        draft.record(&name, Fact::OffsetsDeleted(Partitions { partitions }));
    }
    Ok(())
}

/// The topics that members subscribe to or hold; `None`: the bytes of a classic member do not tell.
fn topics_in_use(draft: &Draft, membership: &Membership, group: &Group) -> Option<BTreeSet<TopicId>> {
    let subscribed =
        group.subscribed_topics(&draft.image, &membership.patterns).into_values().map(|of| of.topic.id);
    let mut topics = BTreeSet::from_iter(subscribed.chain(group.holdings.keys().map(|held| held.topic())));
    for member in group.classic_members() {
        let names = classic_subscription(member)?.topics;
        topics.extend(names.iter().filter_map(|name| draft.image.names.get(name)));
    }
    Some(topics)
}

/// Checks that the member has held the partitions without a break since this epoch. To demand its newest epoch
/// would refuse every commit that crosses a change of its other partitions.
fn check_holder(
    draft: &Draft,
    group: &str,
    id: &str,
    epoch: i32,
    offsets: &[PartitionOffset],
) -> Result<(), Error> {
    let state = member_with_epoch(draft, group, id, epoch)?;
    let holdings = &draft.group(group)?.holdings;
    for PartitionOffset { partition, .. } in offsets {
        if holdings.get(partition).is_none_or(|holding| holding.member != id || holding.since_epoch > epoch) {
            let (topic, number) = (partition.topic(), partition.partition());
            let topic = draft.image.topics.get(&topic).map_or(topic.to_string(), |topic| topic.name.clone());
            let problem = format!(
                "has not held partition {number} of topic {topic:?} since epoch {epoch}; commit only assigned \
                 partitions"
            );
            return Err(fenced(state, problem));
        }
    }
    Ok(())
}

fn check_without_members(draft: &Draft, group: &str) -> Result<(), Error> {
    match draft.state.groups.get(group).map_or(0, |group| group.members.len() as u32) {
        0 => Ok(()),
        member_count => Err(Error::GroupNotEmpty { group: group.to_owned(), member_count }),
    }
}

pub(crate) fn check_partitions(
    draft: &Draft,
    partitions: impl Iterator<Item = TopicPartition>,
) -> Result<(), Error> {
    draft.check_image()?;
    for partition in partitions {
        let (id, number) = (partition.topic(), partition.partition().0);
        let topic =
            draft.image.topics.get(&id).ok_or_else(|| Error::UnknownTopic { topic: id.to_string() })?;
        let partition_count = topic.partitions.len() as u32;
        if number >= partition_count {
            return Err(Error::UnknownPartition {
                topic: topic.name.clone(),
                partition: number.into(),
                partition_count,
            });
        }
    }
    Ok(())
}

pub(crate) fn admit_offsets(
    draft: &Draft,
    group: &str,
    offsets: &[PartitionOffset],
    is_seek: bool,
) -> Result<(), Error> {
    let none = Places::default();
    let places = draft.state.groups.get(group).map_or(&none, |group| &group.places);
    draft.admit(group, places.growth_bytes(offsets, is_seek))
}

pub(crate) fn record_offsets(
    draft: &mut Draft,
    group: &str,
    fact: fn(NewOffsets) -> Fact,
    member: String,
    offsets: Vec<PartitionOffset>,
) {
    // Unless a member holds the partitions, only the image has shown that they exist.
    if !commits_as_holder(draft, group, &member) {
        draft.rely_on_image();
    }
    if !draft.state.groups.contains_key(group) {
        draft.record_change(group, |_| {});
    }
    let used_bytes =
        draft.state.size_bytes() + draft.state.groups[group].places.history_growth_bytes(&offsets);
    let steps_max = match used_bytes * 8 / draft.options.state_bytes_max.max(1) {
        0..4 => STEPS_MAX,
        4 => SHORT_STEPS_MAX,
        _ => 1,
    };
    draft.record(group, fact(NewOffsets { offsets, member, at_ms: draft.wall_ms, steps_max }));
}

/// What a seek to these positions changes.
fn changes_by_seek<'a>(
    draft: &Draft,
    group: &str,
    positions: impl Iterator<Item = (TopicPartition, Option<&'a PartitionOffset>)>,
) -> Changes {
    let group = draft.state.groups.get(group);
    let changes = positions.map(|(partition, new)| OffsetChange {
        partition,
        from: group.and_then(|group| group.places.position(partition)).map(|old| old.offset),
        to: new.map(|new| new.offset),
        member: String::new(),
        changed_at_ms: draft.wall_ms,
        is_seek: true,
    });
    Changes { changes: changes.collect(), ..Changes::default() }
}

pub(crate) fn delete_group(draft: &mut Draft, membership: &mut Membership, group: &str) {
    draft.record(group, Fact::Deleted(()));
    membership.schedule.remove(group);
}
