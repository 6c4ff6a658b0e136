//! What a coordinator does once for each cut of a log, before it judges any request by the image that has the cut.
//!
//! Offsets beyond the cut go back to it. The members that read the partition are removed, since they would go on from
//! the positions in their memory, and commit those. Open transactions that may have lost something are aborted.
//!
//! `metadata_seen` says which cuts are dealt with. An offset that was committed after a cut, and before this coordinator
//! heard of it, goes back too: a record may be read twice, but none is skipped.

use super::draft::Draft;
use super::membership::Membership;
use super::membership::members::remove_member;
use super::offsets::record_offsets;
use super::staging::supersede_staged;
use super::transactions::time_out;
use crate::state::classic_consumer::classic_subscription;
use crate::state::group::Group;
use mq_model::groups::facts::Fact;
use mq_model::groups::{GroupDescription, PartitionOffset, TopicPartition, TransactionPhase};
use mq_types::{Index, Offset, QuorumId};
use std::collections::{BTreeMap, BTreeSet};

type Cuts = BTreeMap<QuorumId, Offset>;

pub(crate) fn follow_cuts(draft: &mut Draft, membership: &mut Membership) {
    let seen = draft.state.metadata_seen;
    let cuts = draft.image.cuts_after(Index(seen));
    if cuts.is_empty() {
        return;
    }
    let is_read = |name: &&String| draft.image.topic(name).is_some();
    let cut_topics = draft.image.partitions().filter(|(_, partition)| cuts.contains_key(&partition.quorum));
    let cut_topics = BTreeSet::from_iter(cut_topics.map(|(topic, _)| &topic.name).filter(is_read).cloned());
    let staged = draft.state.transactions.staged.keys().map(|(group, _)| group);
    for group in BTreeSet::from_iter(draft.state.groups.keys().chain(staged).cloned()) {
        remove_readers(draft, membership, &group, &cuts, &cut_topics);
        move_back(draft, &group, &cuts);
        // The next leader may inherit only some of the entries, and must then do the rest.
        draft.state.metadata_seen = seen;
        draft.end_decision();
    }
    for id in transactions_across(draft, &cuts) {
        time_out(draft, &id);
        draft.end_decision();
    }
    draft.rely_on_image();
}

fn remove_readers(
    draft: &mut Draft,
    membership: &mut Membership,
    name: &str,
    cuts: &Cuts,
    cut_topics: &BTreeSet<String>,
) {
    let reads_cut_log = |group: &Group| {
        let mut consumers =
            group.classic_members().filter(|member| member.protocol_type == GroupDescription::CONSUMER);
        group.holdings.keys().any(|partition| cut_of(draft, *partition, cuts).is_some())
            || consumers.any(|member| {
                let subscription = classic_subscription(member);
                subscription.is_none_or(|it| it.topics.iter().any(|topic| cut_topics.contains(topic)))
            })
    };
    // A coordinator whose own log was cut would give out the lost epochs again, with other assignments.
    let has_lost_epochs = draft.image.coordinator_of(name).is_some_and(|quorum| cuts.contains_key(&quorum));
    let Some(group) = draft.group(name).ok().filter(|group| has_lost_epochs || reads_cut_log(group)) else {
        return;
    };
    // Such members would not notice their removal, and would go on without their locks. Their brokers send them back.
    if group.info.is_self_assigned {
        return;
    }
    for id in Vec::from_iter(group.members.keys().cloned()) {
        if draft.member(name, &id).is_ok() {
            remove_member(draft, membership, name, &id, None);
        }
    }
}

/// Drops the staged offsets that lie beyond a cut, and seeks the committed ones to it.
fn move_back(draft: &mut Draft, name: &str, cuts: &Cuts) {
    let lowered = |old: &PartitionOffset| {
        let offset = cut_of(draft, old.partition, cuts).filter(|cut| cut.0 < old.offset)?.0;
        Some(PartitionOffset { offset, leader_epoch: 0, ..old.clone() })
    };
    let staged = draft.state.transactions.staged_in(name).flat_map(|staged| &staged.offsets);
    let staged = Vec::from_iter(staged.filter_map(lowered).map(|offset| offset.partition));
    let places = draft.group(name).into_iter().flat_map(|group| group.places.by_partition.values());
    let committed = Vec::from_iter(places.filter_map(|place| place.position.as_ref()).filter_map(lowered));
    supersede_staged(draft, name, staged.into_iter());
    if !committed.is_empty() {
        record_offsets(draft, name, Fact::Sought, String::new(), committed);
    }
}

/// The open transactions that have records, offsets or their own state in a log that was cut.
fn transactions_across(draft: &Draft, cuts: &Cuts) -> Vec<String> {
    let is_in_cut_log =
        |name: &str| draft.image.coordinator_of(name).is_some_and(|quorum| cuts.contains_key(&quorum));
    let across = draft.state.transactions.by_id.iter().filter(|(id, transaction)| {
        transaction.info.phase() == TransactionPhase::Open
            && (is_in_cut_log(id)
                || transaction.groups.iter().any(|group| is_in_cut_log(group))
                || transaction.partitions.iter().any(|partition| cut_of(draft, *partition, cuts).is_some()))
    });
    across.map(|(id, _)| id.clone()).collect()
}

/// A partition that its topic lacks was undone by a recovery. If it is added again, it begins at offset 0.
fn cut_of(draft: &Draft, partition: TopicPartition, cuts: &Cuts) -> Option<Offset> {
    let found = draft.image.topics.get(&partition.topic())?.partitions.get(partition.partition().0 as usize);
    found.map_or(Some(Offset(0)), |found| cuts.get(&found.quorum).copied())
}
