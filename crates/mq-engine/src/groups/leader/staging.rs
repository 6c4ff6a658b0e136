//! A group's part in transactions: offsets are staged, and a marker commits or drops them.
//!
//! As in a partition, the number of a producer's last marker tells late offsets and late markers from present ones.
//! Of two offsets for a partition, the one that was sent later counts, whichever is committed first.

use super::Leader;
use crate::api::{Error, invalid};
use crate::controller::Feature;
use crate::groups::command::{Fact, Staged, StagedRank};
use crate::groups::{
    Commit, Ending, Endings, Marker, PartitionOffset, Producer, Reply, StageOffsets, TopicPartition,
};
use mq_types::Level;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// How many last markers a coordinator remembers for all its groups. Beyond that, the older half is forgotten.
const ENDED_COUNT_MAX: usize = 4_096;
/// How much a transaction may stage in one group. Its commit is one entry.
const STAGED_BYTES_MAX: usize = 2 << 20;
const RANKS: Feature =
    Feature { name: "the order of offsets that several transactions stage", level: Level::SECOND };

impl Leader {
    pub(super) fn stage(
        &mut self,
        StageOffsets { commit, producer_id, number, ticket }: StageOffsets,
    ) -> Result<Reply, Error> {
        let old = self.staged(&commit.group, producer_id);
        if old.is_some_and(|old| old.has_passed(number)) && !mq_types::planted!("late_offsets_staged") {
            return Err(Error::TransactionNotOpen { producer_id, problem: "it has ended" });
        }
        if old.is_none()
            && !mq_types::planted!("ticket_not_compared")
            && let Some(present) = self.ticket().filter(|present| ticket.is_some_and(|it| it != *present))
        {
            return Ok(Reply::Ticket(present));
        }
        let kept_bytes = old.filter(|old| old.number == number).map_or(0, Staged::encoded_len);
        match self.check_member_commit(&commit) {
            // The member is in the present generation, which is all that Kafka asks of a transaction.
            Ok(()) | Err(Error::RebalanceInProgress { .. }) => {}
            Err(error) => return Err(error),
        }
        let Commit { group, member, offsets, .. } = commit;
        self.check_partitions(offsets.iter().map(|offset| offset.partition))?;
        let mut staged =
            Staged { producer_id, number, offsets, member, at_ms: self.wall_ms, ..Staged::default() };
        if kept_bytes + staged.encoded_len() > STAGED_BYTES_MAX {
            let problem =
                format!("a transaction may stage {STAGED_BYTES_MAX} bytes in a group; commit it sooner");
            return Err(invalid("offsets", problem));
        }
        if self.image.has(RANKS) && !mq_types::planted!("last_commit_wins_over_later_offset") {
            staged.ranks = self.ranks(&group, &staged);
        }
        self.admit_bytes(staged.size_bytes(&group))?;
        self.rely_on_image();
        self.record(&group, Fact::Staged(staged));
        Ok(Reply::Done(()))
    }

    /// A number that changes whenever markers are forgotten; `None`: none have been. Offsets whose transaction was
    /// confirmed under an earlier ticket may have been delayed beyond a forgotten marker, and would hang.
    fn ticket(&self) -> Option<i64> {
        let all = Some(&self.draft.transactions.staged).filter(|all| all.len() >= ENDED_COUNT_MAX / 2)?;
        all.values().filter(|staged| staged.has_ended).map(|staged| staged.at_ms).min()
    }

    /// All ranks of a transaction after it has staged these offsets.
    fn ranks(&self, group: &str, new: &Staged) -> Vec<StagedRank> {
        let own = self.staged(group, new.producer_id).filter(|old| old.number == new.number);
        let own = own.filter(|_| !mq_types::planted!("ranks_lost_by_next_offsets"));
        let mut ranks =
            BTreeMap::from_iter(own.into_iter().flat_map(|own| &own.ranks).map(|it| (it.partition, it.rank)));
        let partitions = BTreeSet::from_iter(new.offsets.iter().map(|offset| offset.partition));
        for other in self.draft.transactions.staged_in(group).filter(|it| it.producer_id != new.producer_id) {
            for offset in other.offsets.iter().filter(|offset| partitions.contains(&offset.partition)) {
                let rank = ranks.entry(offset.partition).or_default();
                *rank = (*rank).max(other.rank(offset.partition) + 1);
            }
        }
        ranks.into_iter().map(|(partition, rank)| StagedRank { partition, rank }).collect()
    }

    /// Drops what is staged for these partitions, whose offsets are changed outside of transactions.
    pub(super) fn supersede_staged(&mut self, group: &str, partitions: impl Iterator<Item = TopicPartition>) {
        if !self.draft.transactions.staged.is_empty()
            && self.draft.transactions.staged_in(group).next().is_some()
            && !mq_types::planted!("staged_offset_outlives_a_seek")
        {
            let partitions = BTreeSet::from_iter(partitions);
            self.drop_offsets(group, |_, partition| partitions.contains(&partition));
        }
    }

    fn drop_offsets(&mut self, group: &str, is_dropped: impl Fn(&Staged, TopicPartition) -> bool) {
        let shortened = self.draft.transactions.staged_in(group).filter_map(|old| {
            let stays = |offset: &PartitionOffset| !is_dropped(old, offset.partition);
            let mut new = (!old.offsets.iter().all(stays)).then(|| old.clone())?;
            new.offsets.retain(stays);
            Some(new)
        });
        for staged in Vec::from_iter(shortened) {
            self.record(group, Fact::StagedForgotten(staged.producer_id)); // or the new offsets would be added to the old
            self.record(group, Fact::Staged(staged));
        }
    }

    pub(super) fn end_staged(&mut self, group: &str, marker: Marker) {
        let Marker { producer, number, is_commit } = marker;
        let old = self.staged(group, producer.id).cloned().unwrap_or_default();
        if old.has_passed(number) {
            return;
        }
        let is_commit = is_commit || mq_types::planted!("aborted_offsets_committed");
        if is_commit && old.number == number && !old.offsets.is_empty() {
            let committed = BTreeSet::from_iter(old.offsets.iter().map(|offset| offset.partition));
            self.drop_offsets(group, |other, partition| {
                committed.contains(&partition) && other.rank(partition) < old.rank(partition)
            });
            self.record_offsets(group, Fact::Committed, old.member, old.offsets);
        }
        let ended = Staged {
            producer_id: producer.id,
            number,
            has_ended: true,
            at_ms: self.wall_ms,
            ..Staged::default()
        };
        self.record(group, Fact::Staged(ended));
        if self.draft.transactions.ended_count > ENDED_COUNT_MAX {
            let ended = self.draft.transactions.staged.iter().filter(|(_, staged)| staged.has_ended);
            let by_age = BTreeSet::from_iter(ended.map(|(key, staged)| (staged.at_ms, key.clone())));
            for (_, (group, producer_id)) in by_age.into_iter().take(ENDED_COUNT_MAX / 2) {
                self.record(&group, Fact::StagedForgotten(producer_id));
            }
        }
    }

    /// Needs no pages: each item is far smaller than the memory that its offsets are charged with.
    pub(super) fn list_staged(&self) -> Endings {
        let open = self.draft.transactions.staged.iter().filter(|(_, staged)| !staged.has_ended);
        let endings = open.map(|((group, _), staged)| {
            let producer = Producer { id: staged.producer_id, epoch: 0 };
            let marker = Marker { producer, number: staged.number, is_commit: false };
            Ending { id: group.clone(), marker, ..Ending::default() }
        });
        Endings { endings: endings.collect(), ended: None }
    }

    /// Drops all that is staged in a group that an operator deletes.
    pub(super) fn drop_staged(&mut self, group: &str) {
        for producer_id in Vec::from_iter(self.draft.transactions.staged_in(group).map(|it| it.producer_id)) {
            self.record(group, Fact::StagedForgotten(producer_id));
        }
    }

    /// The partitions whose offsets a transaction may still change.
    pub(super) fn unstable(&self, group: &str) -> BTreeSet<TopicPartition> {
        let staged = self.draft.transactions.staged_in(group).flat_map(|staged| &staged.offsets);
        staged.map(|offset| offset.partition).collect()
    }

    fn staged(&self, group: &str, producer_id: i64) -> Option<&Staged> {
        self.draft.transactions.staged.get(&(group.to_owned(), producer_id)).map(|staged| &**staged)
    }
}

impl Staged {
    fn rank(&self, partition: TopicPartition) -> u64 {
        self.ranks.binary_search_by_key(&partition, |it| it.partition).map_or(0, |at| self.ranks[at].rank)
    }

    /// Whether the producer's transaction of this number has ended.
    fn has_passed(&self, number: i32) -> bool {
        self.number > number || (self.number == number && self.has_ended)
    }
}
