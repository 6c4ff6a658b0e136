//! Who may change committed offsets, and when offsets and groups are deleted.

use super::classic::mismatch;
use super::{Leader, busy_with_patterns, fenced};
use crate::api::{Error, invalid};
use crate::groups::command::{Fact, NewOffsets, Partitions};
use crate::groups::group::{Group, MemberState};
use crate::groups::places::Places;
use crate::groups::{
    Changes, Commit, Delete, DeleteOffsets, GroupDescription, OffsetChange, PartitionOffset, Seek,
    TopicPartition, Undo,
};
use mq_types::TopicId;
use std::collections::BTreeSet;

/// How many steps the history of a partition has.
const STEPS_MAX: u32 = 100;
/// How many steps a history has while half of the coordinator's memory is in use. From five eighths on it has one.
const SHORT_STEPS_MAX: u32 = 8;
/// After how long a group is deleted that has neither members nor offsets, in ms.
const UNUSED_GROUP_MS: u64 = 24 * 60 * 60 * 1_000;

impl Leader {
    pub(super) fn commit(&mut self, commit: Commit) -> Result<(), Error> {
        if commit.member.is_empty() {
            self.check_without_members(&commit.group)?;
        }
        self.check_member_commit(&commit)?;
        if !self.commits_as_holder(&commit.group, &commit.member) {
            self.check_partitions(commit.offsets.iter().map(|offset| offset.partition))?;
        }
        let Commit { group, member, offsets, .. } = commit;
        if !offsets.is_empty() {
            self.admit_offsets(&group, &offsets, false)?;
            self.supersede_staged(&group, offsets.iter().map(|offset| offset.partition));
            self.record_offsets(&group, Fact::Committed, member, offsets);
        }
        Ok(())
    }

    /// Checks that the member of a commit, if it has one, may commit these offsets.
    pub(super) fn check_member_commit(&mut self, commit: &Commit) -> Result<(), Error> {
        if commit.member.is_empty() {
            Ok(())
        } else if !self.commits_as_holder(&commit.group, &commit.member) {
            self.check_classic_commit(commit)
        } else if mq_types::planted!("stale_commit_taken") {
            Ok(())
        } else {
            self.check_holder(&commit.group, &commit.member, commit.epoch, &commit.offsets)
        }
    }

    /// Whether this is a member that may commit only the partitions that it holds.
    fn commits_as_holder(&self, group: &str, id: &str) -> bool {
        self.member(group, id).is_ok_and(|state| !state.member.is_classic())
    }

    pub(super) fn seek(&mut self, seek: Seek) -> Result<Changes, Error> {
        let Seek { group, offsets, validate_only } = seek;
        self.check_without_members(&group)?;
        self.check_partitions(offsets.iter().map(|offset| offset.partition))?;
        self.admit_offsets(&group, &offsets, true)?;
        let changes = self.changes(&group, offsets.iter().map(|new| (new.partition, Some(new))));
        if !validate_only {
            self.supersede_staged(&group, offsets.iter().map(|offset| offset.partition));
        }
        // A repeated seek must not replace what an undo brings back.
        if !validate_only && changes.changes.iter().any(|change| change.from != change.to) {
            self.record_offsets(&group, Fact::Sought, String::new(), offsets);
        }
        Ok(changes)
    }

    pub(super) fn undo(&mut self, undo: &Undo) -> Result<Changes, Error> {
        self.check_without_members(&undo.group)?;
        let before = &self.group(&undo.group)?.places.before_seek;
        if before.is_empty() {
            return Err(invalid(
                "group",
                "it has no seek to undo; seek to an offset from its history instead",
            ));
        }
        let changes =
            self.changes(&undo.group, before.iter().map(|old| (old.partition, old.position.as_ref())));
        if !undo.validate_only {
            self.supersede_staged(&undo.group, changes.changes.iter().map(|change| change.partition));
            self.record_offsets(&undo.group, Fact::Undone, String::new(), Vec::new());
        }
        Ok(changes)
    }

    pub(super) fn delete(&mut self, delete: &Delete) -> Result<GroupDescription, Error> {
        self.check_without_members(&delete.group)?;
        let before = match self.describe(&delete.group, true) {
            // A group that has only staged offsets does not exist yet. They may hang all the same.
            Err(_) if !self.unstable(&delete.group).is_empty() => {
                GroupDescription { name: delete.group.clone(), ..GroupDescription::default() }
            }
            described => described?,
        };
        if !delete.validate_only {
            self.delete_group(&delete.group);
            self.drop_staged(&delete.group);
        }
        Ok(before)
    }

    pub(super) fn delete_offsets(&mut self, delete: DeleteOffsets) -> Result<(), Error> {
        let DeleteOffsets { group: name, mut partitions } = delete;
        let group = self.group(&name)?;
        if group.classic_members().any(|member| member.protocol_type != GroupDescription::CONSUMER) {
            return Err(mismatch(&name, "its members are no consumers, and may use any offset"));
        }
        self.check_image()?;
        // The request does not say whose it is, so all such requests share a budget.
        let budget = self.pattern_budgets.entry(String::new()).or_default();
        if !self.patterns.catch_up(&self.draft.groups[&name].patterns(), &self.image, budget) {
            return Err(busy_with_patterns());
        }
        let read = self.topics_in_use(self.group(&name)?);
        if read.is_none_or(|read| partitions.iter().any(|partition| read.contains(&partition.topic()))) {
            self.check_without_members(&name)?;
        }
        self.supersede_staged(&name, partitions.iter().copied());
        let places = &self.group(&name)?.places;
        partitions.retain(|partition| places.by_partition.contains_key(partition));
        if !partitions.is_empty() {
            self.record(&name, Fact::OffsetsDeleted(Partitions { partitions }));
        }
        Ok(())
    }

    /// The topics that members subscribe to or hold; `None`: the bytes of a classic member do not tell.
    fn topics_in_use(&self, group: &Group) -> Option<BTreeSet<TopicId>> {
        let subscribed =
            group.subscribed_topics(&self.image, &self.patterns).into_values().map(|of| of.topic.id);
        let mut topics =
            BTreeSet::from_iter(subscribed.chain(group.holdings.keys().map(|held| held.topic())));
        for member in group.classic_members() {
            let names = member.classic_subscription()?.topics;
            topics.extend(names.iter().filter_map(|name| self.image.names.get(name)));
        }
        Some(topics)
    }

    /// Deletes the groups that have not been used for too long, by a wall clock that is believed.
    pub(in crate::groups) fn apply_retention(&mut self, wall_ms: i64) {
        let is_expired = |group: &Group| {
            let places = &group.places.by_partition;
            let kept_ms =
                self.options.retention_ms.into_iter().chain(places.is_empty().then_some(UNUSED_GROUP_MS));
            kept_ms.min().is_some_and(|kept_ms| {
                let is_old = |at_ms: i64| at_ms.saturating_add_unsigned(kept_ms) <= wall_ms;
                is_old(group.info.changed_at_ms) && places.values().all(|place| is_old(place.committed_at_ms))
            })
        };
        for name in self.groups_without_members(is_expired) {
            if !self.has_share_queues(&name) {
                self.delete_group(&name);
                self.end_decision();
            }
        }
        self.expire_transactional_ids(wall_ms);
    }

    /// Whether a share group may still have queues. Without the group, nothing would tell that they are its own.
    fn has_share_queues(&self, name: &str) -> bool {
        let has_queue = |topic| self.image.topic(topic).is_some_and(|topic| topic.queues.contains_key(name));
        self.draft.groups[name].shared_topics().any(|topic| has_queue(topic) || !self.is_image_current())
    }

    /// Lets the retention of all groups begin now, because the stored times may be too early.
    pub(in crate::groups) fn restart_retention(&mut self) {
        for name in self.groups_without_members(|_| true) {
            self.record_change(&name, |_| {});
            self.end_decision();
        }
    }

    /// Drops the offsets of topics that are gone for good. The image must be current.
    pub(super) fn drop_purged_offsets(&mut self, group: &str) {
        let partitions = self.draft.groups[group].places.by_partition.keys().copied();
        let mut purged: Vec<_> =
            partitions.filter(|key| !self.image.topics.contains_key(&key.topic())).collect();
        purged.dedup_by_key(|partition| partition.topic());
        for partition in purged {
            self.rely_on_image();
            self.record(group, Fact::TopicPurged(partition));
        }
    }

    pub(super) fn member_with_epoch(&self, group: &str, id: &str, epoch: i32) -> Result<&MemberState, Error> {
        let state = self.member(group, id)?;
        if !state.member.has_had(epoch) {
            return Err(fenced(state, format!("epoch {epoch} is not of its present session; join again")));
        }
        Ok(state)
    }

    /// Checks that the member has held the partitions without a break since this epoch. To demand its newest epoch
    /// would refuse every commit that crosses a change of its other partitions.
    fn check_holder(
        &self,
        group: &str,
        id: &str,
        epoch: i32,
        offsets: &[PartitionOffset],
    ) -> Result<(), Error> {
        let state = self.member_with_epoch(group, id, epoch)?;
        let holdings = &self.group(group)?.holdings;
        for PartitionOffset { partition, .. } in offsets {
            if holdings
                .get(partition)
                .is_none_or(|holding| holding.member != id || holding.since_epoch > epoch)
            {
                let (topic, number) = (partition.topic(), partition.partition());
                let topic =
                    self.image.topics.get(&topic).map_or(topic.to_string(), |topic| topic.name.clone());
                let problem = format!(
                    "has not held partition {number} of topic {topic:?} since epoch {epoch}; commit only assigned \
                     partitions"
                );
                return Err(fenced(state, problem));
            }
        }
        Ok(())
    }

    fn check_without_members(&self, group: &str) -> Result<(), Error> {
        match self.draft.groups.get(group).map_or(0, |group| group.members.len() as u32) {
            0 => Ok(()),
            member_count => Err(Error::GroupNotEmpty { group: group.to_owned(), member_count }),
        }
    }

    pub(super) fn check_partitions(
        &self,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> Result<(), Error> {
        self.check_image()?;
        for partition in partitions {
            let (id, number) = (partition.topic(), partition.partition().0);
            let topic =
                self.image.topics.get(&id).ok_or_else(|| Error::UnknownTopic { topic: id.to_string() })?;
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

    pub(super) fn admit_offsets(
        &self,
        group: &str,
        offsets: &[PartitionOffset],
        is_seek: bool,
    ) -> Result<(), Error> {
        let none = Places::default();
        let places = self.draft.groups.get(group).map_or(&none, |group| &group.places);
        self.admit(group, places.growth_bytes(offsets, is_seek))
    }

    pub(super) fn record_offsets(
        &mut self,
        group: &str,
        fact: fn(NewOffsets) -> Fact,
        member: String,
        offsets: Vec<PartitionOffset>,
    ) {
        // Unless a member holds the partitions, only the image has shown that they exist.
        if !self.commits_as_holder(group, &member) {
            self.rely_on_image();
        }
        if !self.draft.groups.contains_key(group) {
            self.record_change(group, |_| {});
        }
        let used_bytes =
            self.draft.size_bytes() + self.draft.groups[group].places.history_growth_bytes(&offsets);
        let steps_max = match used_bytes * 8 / self.options.state_bytes_max.max(1) {
            0..4 => STEPS_MAX,
            4 => SHORT_STEPS_MAX,
            _ => 1,
        };
        self.record(group, fact(NewOffsets { offsets, member, at_ms: self.wall_ms, steps_max }));
    }

    /// What a seek to these positions changes.
    fn changes<'a>(
        &self,
        group: &str,
        positions: impl Iterator<Item = (TopicPartition, Option<&'a PartitionOffset>)>,
    ) -> Changes {
        let group = self.draft.groups.get(group);
        let changes = positions.map(|(partition, new)| OffsetChange {
            partition,
            from: group.and_then(|group| group.places.position(partition)).map(|old| old.offset),
            to: new.map(|new| new.offset),
            member: String::new(),
            changed_at_ms: self.wall_ms,
            is_seek: true,
        });
        Changes { changes: changes.collect(), next: None }
    }

    fn groups_without_members(&self, filter: impl Fn(&Group) -> bool) -> Vec<String> {
        let groups = self.draft.groups.iter().filter(|(_, group)| group.members.is_empty() && filter(group));
        groups.map(|(name, _)| name.clone()).collect()
    }

    fn delete_group(&mut self, group: &str) {
        self.record(group, Fact::Deleted(()));
        self.schedule.remove(group);
    }
}
