//! What a coordinator does once for each cut of a log, before it judges any request by the image that has the cut.
//!
//! Offsets beyond the cut go back to it. The members that read the partition are removed, since they would go on from
//! the positions in their memory, and commit those. Open transactions that may have lost something are aborted.
//!
//! `metadata_seen` says which cuts are dealt with. An offset that was committed after a cut, and before this coordinator
//! heard of it, goes back too: a record may be read twice, but none is skipped.

use super::Leader;
use crate::groups::command::Fact;
use crate::groups::group::Group;
use crate::groups::{GroupDescription, PartitionOffset, TopicPartition, TransactionPhase};
use mq_types::{Index, Offset, QuorumId};
use std::collections::{BTreeMap, BTreeSet};

type Cuts = BTreeMap<QuorumId, Offset>;

impl Leader {
    pub(super) fn follow_cuts(&mut self) {
        if self.image.revision <= self.cuts_checked_at {
            return;
        }
        self.cuts_checked_at = self.image.revision;
        let seen = self.draft.metadata_seen;
        let cuts = self.image.cuts_after(Index(seen));
        if cuts.is_empty() {
            return;
        }
        let is_read = |name: &&String| self.image.topic(name).is_some();
        let cut_topics =
            self.image.partitions().filter(|(_, partition)| cuts.contains_key(&partition.quorum));
        let cut_topics =
            BTreeSet::from_iter(cut_topics.map(|(topic, _)| &topic.name).filter(is_read).cloned());
        let staged = self.draft.transactions.staged.keys().map(|(group, _)| group);
        for group in BTreeSet::from_iter(self.draft.groups.keys().chain(staged).cloned()) {
            self.remove_readers(&group, &cuts, &cut_topics);
            self.move_back(&group, &cuts);
            // The next leader may inherit only some of the entries, and must then do the rest.
            self.draft.metadata_seen = seen;
            self.end_decision();
        }
        for id in self.transactions_across(&cuts) {
            self.time_out(&id);
            self.end_decision();
        }
        self.rely_on_image();
    }

    fn remove_readers(&mut self, name: &str, cuts: &Cuts, cut_topics: &BTreeSet<String>) {
        let reads_cut_log = |group: &Group| {
            let mut consumers =
                group.classic_members().filter(|member| member.protocol_type == GroupDescription::CONSUMER);
            group.holdings.keys().any(|partition| self.cut_of(*partition, cuts).is_some())
                || consumers.any(|member| {
                    let subscription = member.classic_subscription();
                    subscription.is_none_or(|it| it.topics.iter().any(|topic| cut_topics.contains(topic)))
                })
        };
        let Some(group) = self.group(name).ok().filter(|group| reads_cut_log(group)) else { return };
        for id in Vec::from_iter(group.members.keys().cloned()) {
            if self.member(name, &id).is_ok() {
                self.remove_member(name, &id, None);
            }
        }
    }

    /// Drops the staged offsets that lie beyond a cut, and seeks the committed ones to it.
    fn move_back(&mut self, name: &str, cuts: &Cuts) {
        let lowered = |old: &PartitionOffset| {
            let offset = self.cut_of(old.partition, cuts).filter(|cut| cut.0 < old.offset)?.0;
            Some(PartitionOffset { offset, leader_epoch: 0, ..old.clone() })
        };
        let staged = self.draft.transactions.staged_in(name).flat_map(|staged| &staged.offsets);
        let staged = Vec::from_iter(staged.filter_map(lowered).map(|offset| offset.partition));
        let places = self.group(name).into_iter().flat_map(|group| group.places.by_partition.values());
        let committed =
            Vec::from_iter(places.filter_map(|place| place.position.as_ref()).filter_map(lowered));
        self.supersede_staged(name, staged.into_iter());
        if !committed.is_empty() {
            self.record_offsets(name, Fact::Sought, String::new(), committed);
        }
    }

    /// The open transactions that have records, offsets or their own state in a log that was cut.
    fn transactions_across(&self, cuts: &Cuts) -> Vec<String> {
        let is_in_cut_log =
            |name: &str| self.image.coordinator_of(name).is_some_and(|quorum| cuts.contains_key(&quorum));
        let across = self.draft.transactions.by_id.iter().filter(|(id, transaction)| {
            transaction.info.phase() == TransactionPhase::Open
                && (is_in_cut_log(id)
                    || transaction.groups.iter().any(|group| is_in_cut_log(group))
                    || transaction.partitions.iter().any(|partition| self.cut_of(*partition, cuts).is_some()))
        });
        across.map(|(id, _)| id.clone()).collect()
    }

    /// A partition that its topic lacks was undone by a recovery. If it is added again, it begins at offset 0.
    fn cut_of(&self, partition: TopicPartition, cuts: &Cuts) -> Option<Offset> {
        let found =
            self.image.topics.get(&partition.topic())?.partitions.get(partition.partition().0 as usize);
        found.map_or(Some(Offset(0)), |found| cuts.get(&found.quorum).copied())
    }
}
