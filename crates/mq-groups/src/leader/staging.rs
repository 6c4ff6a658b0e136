//! A group's part in transactions: offsets are staged, and a marker commits or drops them.
//!
//! As in a partition, the number of a producer's last marker tells late offsets and late markers from present ones.
//! Of two offsets for a partition, the one that was sent later counts, whichever is committed first.

use super::draft::Draft;
use super::membership::Membership;
use super::offsets::{check_member_commit, check_partitions, record_offsets};
use crate::state::transactions::staged_bytes;
use mq_model::api::{Error, invalid};
use mq_model::groups::facts::{Fact, Staged, StagedRank};
use mq_model::groups::{
    Commit, Ending, Endings, Marker, PartitionOffset, Producer, Reply, StageOffsets, TopicPartition,
};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// How many last markers a coordinator remembers for all its groups. Beyond that, the older half is forgotten.
const ENDED_COUNT_MAX: usize = 4_096;
/// How much a transaction may stage in one group. Its commit is one entry.
const STAGED_BYTES_MAX: usize = 2 << 20;

pub(crate) fn stage_offsets(
    draft: &mut Draft,
    membership: &mut Membership,
    StageOffsets { commit, producer_id, number, ticket }: StageOffsets,
) -> Result<Reply, Error> {
    let old = staged_of(draft, &commit.group, producer_id);
    if old.is_some_and(|old| old.has_passed(number)) && !mq_types::planted!("late_offsets_staged") {
        return Err(Error::TransactionNotOpen { producer_id, problem: "it has ended" });
    }
    if old.is_none()
        && !mq_types::planted!("ticket_not_compared")
        && let Some(present) = present_ticket(draft).filter(|present| ticket.is_some_and(|it| it != *present))
    {
        return Ok(Reply::Ticket(present));
    }
    let kept_bytes = old.filter(|old| old.number == number).map_or(0, Staged::encoded_len);
    match check_member_commit(draft, membership, &commit) {
        // The member is in the present generation, which is all that Kafka asks of a transaction.
        Ok(()) | Err(Error::RebalanceInProgress { .. }) => {}
        Err(error) => return Err(error),
    }
    let Commit { group, member, offsets, .. } = commit;
    check_partitions(draft, offsets.iter().map(|offset| offset.partition))?;
    let mut staged =
        Staged { producer_id, number, offsets, member, at_ms: draft.wall_ms, ..Staged::default() };
    if kept_bytes + staged.encoded_len() > STAGED_BYTES_MAX {
        let problem =
            format!("a transaction may stage {STAGED_BYTES_MAX} bytes in a group; commit it sooner");
        return Err(invalid("offsets", problem));
    }
    if !mq_types::planted!("last_commit_wins_over_later_offset") {
        staged.ranks = ranks_after(draft, &group, &staged);
    }
    draft.admit_bytes(staged_bytes(&staged, &group))?;
    draft.rely_on_image();
    draft.record(&group, Fact::Staged(staged));
    Ok(Reply::Done(()))
}

/// A number that changes whenever markers are forgotten; `None`: none have been. Offsets whose transaction was
/// confirmed under an earlier ticket may have been delayed beyond a forgotten marker, and would hang.
fn present_ticket(draft: &Draft) -> Option<i64> {
    let all = Some(&draft.state.transactions.staged).filter(|all| all.len() >= ENDED_COUNT_MAX / 2)?;
    all.values().filter(|staged| staged.has_ended).map(|staged| staged.at_ms).min()
}

/// All ranks of a transaction after it has staged these offsets.
fn ranks_after(draft: &Draft, group: &str, new: &Staged) -> Vec<StagedRank> {
    let own = staged_of(draft, group, new.producer_id).filter(|old| old.number == new.number);
    let own = own.filter(|_| !mq_types::planted!("ranks_lost_by_next_offsets"));
    let mut ranks =
        BTreeMap::from_iter(own.into_iter().flat_map(|own| &own.ranks).map(|it| (it.partition, it.rank)));
    let partitions = BTreeSet::from_iter(new.offsets.iter().map(|offset| offset.partition));
    for other in draft.state.transactions.staged_in(group).filter(|it| it.producer_id != new.producer_id) {
        for offset in other.offsets.iter().filter(|offset| partitions.contains(&offset.partition)) {
            let rank = ranks.entry(offset.partition).or_default();
            *rank = (*rank).max(other.rank(offset.partition) + 1);
        }
    }
    ranks.into_iter().map(|(partition, rank)| StagedRank { partition, rank }).collect()
}

/// Drops what is staged for these partitions, whose offsets are changed outside of transactions.
pub(crate) fn supersede_staged(
    draft: &mut Draft,
    group: &str,
    partitions: impl Iterator<Item = TopicPartition>,
) {
    if !draft.state.transactions.staged.is_empty()
        && draft.state.transactions.staged_in(group).next().is_some()
        && !mq_types::planted!("staged_offset_outlives_a_seek")
    {
        let partitions = BTreeSet::from_iter(partitions);
        drop_offsets(draft, group, |_, partition| partitions.contains(&partition));
    }
}

fn drop_offsets(draft: &mut Draft, group: &str, is_dropped: impl Fn(&Staged, TopicPartition) -> bool) {
    let shortened = draft.state.transactions.staged_in(group).filter_map(|old| {
        let stays = |offset: &PartitionOffset| !is_dropped(old, offset.partition);
        let mut new = (!old.offsets.iter().all(stays)).then(|| old.clone())?;
        new.offsets.retain(stays);
        Some(new)
    });
    for staged in Vec::from_iter(shortened) {
        draft.record(group, Fact::StagedForgotten(staged.producer_id)); // or the new offsets would be added to the old
        draft.record(group, Fact::Staged(staged));
    }
}

pub(crate) fn end_staged(draft: &mut Draft, group: &str, marker: Marker) {
    let Marker { producer, number, is_commit } = marker;
    let old = staged_of(draft, group, producer.id).cloned().unwrap_or_default();
    if old.has_passed(number) {
        return;
    }
    let is_commit = is_commit || mq_types::planted!("aborted_offsets_committed");
    if is_commit && old.number == number && !old.offsets.is_empty() {
        let committed = BTreeSet::from_iter(old.offsets.iter().map(|offset| offset.partition));
        drop_offsets(draft, group, |other, partition| {
            committed.contains(&partition) && other.rank(partition) < old.rank(partition)
        });
        record_offsets(draft, group, Fact::Committed, old.member, old.offsets);
    }
    let ended = Staged {
        producer_id: producer.id,
        number,
        has_ended: true,
        at_ms: draft.wall_ms,
        ..Staged::default()
    };
    draft.record(group, Fact::Staged(ended));
    if draft.state.transactions.ended_count > ENDED_COUNT_MAX {
        let ended = draft.state.transactions.staged.iter().filter(|(_, staged)| staged.has_ended);
        let by_age = BTreeSet::from_iter(ended.map(|(key, staged)| (staged.at_ms, key.clone())));
        for (_, (group, producer_id)) in by_age.into_iter().take(ENDED_COUNT_MAX / 2) {
            draft.record(&group, Fact::StagedForgotten(producer_id));
        }
    }
}

/// Needs no pages: each item is far smaller than the memory that its offsets are charged with.
pub(crate) fn list_staged(draft: &Draft) -> Endings {
    let open = draft.state.transactions.staged.iter().filter(|(_, staged)| !staged.has_ended);
    let endings = open.map(|((group, _), staged)| {
        let producer = Producer { id: staged.producer_id, epoch: 0 };
        let marker = Marker { producer, number: staged.number, is_commit: false };
        Ending { id: group.clone(), marker, ..Ending::default() }
    });
    Endings { endings: endings.collect(), ended: None }
}

/// Drops all that is staged in a group that an operator deletes.
pub(crate) fn drop_staged(draft: &mut Draft, group: &str) {
    for producer_id in Vec::from_iter(draft.state.transactions.staged_in(group).map(|it| it.producer_id)) {
        draft.record(group, Fact::StagedForgotten(producer_id));
    }
}

fn staged_of<'a>(draft: &'a Draft, group: &str, producer_id: i64) -> Option<&'a Staged> {
    draft.state.transactions.staged.get(&(group.to_owned(), producer_id)).map(|staged| &**staged)
}
