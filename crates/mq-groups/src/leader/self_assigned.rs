//! Groups whose members divide the partitions themselves, as RocketMQ's classic clients do.
//!
//! The coordinator keeps the list of members, the offsets, and a lock for each partition that must have only one reader.
//! A client goes on trusting its locks after it has lost its connections. So a member that leaves or falls silent is taken
//! off the list at once, and stays in the group as *away* until its locks have ended.

use super::draft::Draft;
use super::membership::members::{check_member_limits, remove_member};
use super::membership::sessions::{note_heard, silent_ms_of};
use super::membership::{Membership, Reader};
use super::offsets::{admit_offsets, check_partitions, record_offsets};
use super::refusals::{check_user, mismatch};
use super::staging::supersede_staged;
use crate::state::group::{Group, HOLDING_BYTES, member_bytes};
use mq_model::api::Error;
use mq_model::groups::facts::{Fact, Holding, Member, Moves};
use mq_model::groups::{
    GroupKind, MemberAction, PartitionLocks, PartitionOffset, Request, Roster, SelfAssigned, Subscription,
    TopicPartition,
};
use mq_types::planted;
use std::collections::BTreeSet;

pub(crate) fn answer_self_assigned(
    draft: &mut Draft,
    membership: &mut Membership,
    mut request: SelfAssigned,
) -> Result<Roster, Error> {
    draft.check_image()?;
    let unknown = || Error::Unimplemented { what: "this request of a self-assigned group".to_owned() };
    let action = request.member_action.take().ok_or_else(unknown)?;
    let SelfAssigned { group: name, member: id, profile, .. } = &request;
    if draft.group(name).is_ok_and(|group| !group.info.is_self_assigned && !group.members.is_empty()) {
        return Err(mismatch(
            name,
            "its members use another protocol, in which they are assigned their partitions",
        ));
    }
    if let Ok(state) = draft.member(name, id) {
        check_user(state, &profile.user)?;
    }

    let mut roster = Roster::default();
    match action {
        MemberAction::Stay(subscription) => stay(draft, membership, &request, subscription)?,
        MemberAction::Leave(()) => take_off_list(draft, membership, name, id),
        MemberAction::List(()) => roster.client_ids = draft.group(name).map(client_ids).unwrap_or_default(),
        MemberAction::Lock(locks) => roster.granted = lock(draft, membership, &request, &locks)?,
        MemberAction::Unlock(locks) => unlock(draft, membership, &request, &locks),
        MemberAction::Commit(positions) => {
            roster.granted = commit(draft, membership, &request, positions.offsets)?;
        }
    }
    roster.epoch = draft.group(name).map_or(0, |group| group.info.epoch);
    Ok(roster)
}

/// Refuses the members of other protocols while the group has self-assigned ones, which would read their partitions too.
pub(crate) fn check_not_self_assigned(draft: &Draft, request: &Request) -> Result<(), Error> {
    let name = match request {
        Request::Heartbeat(heartbeat) => &heartbeat.group,
        Request::Join(join) => &join.group,
        Request::ClassicLeave(leave) => &leave.group,
        _ => return Ok(()),
    };
    if draft.group(name).is_ok_and(|group| group.info.is_self_assigned && !group.members.is_empty()) {
        return Err(mismatch(
            name,
            "its members are RocketMQ's classic clients, which divide the partitions themselves",
        ));
    }
    Ok(())
}

/// Takes silent members off their lists, and frees the locks that nobody has renewed.
pub(crate) fn expire_self_assigned(draft: &mut Draft, membership: &mut Membership) {
    let with_members = membership.sessions.0.keys();
    for name in
        Vec::from_iter(with_members.filter(|name| draft.state.groups[*name].info.is_self_assigned).cloned())
    {
        let is_silent = |member: &&Member| {
            silent_ms_of(draft, membership, &name, &member.id) >= member.profile.session_timeout_ms.into()
                && !planted!("silent_member_stays_listed")
        };
        let silent = listed(&draft.state.groups[&name]).filter(is_silent);
        for id in Vec::from_iter(silent.map(|member| member.id.clone())) {
            take_off_list(draft, membership, &name, &id);
        }
        free_ended_locks(draft, membership, &name);
        draft.end_decision();
    }
}

fn listed(group: &Group) -> impl Iterator<Item = &Member> {
    group.members.values().map(|state| &*state.member).filter(|member| !member.is_away)
}

fn client_ids(group: &Group) -> Vec<String> {
    listed(group).map(|member| member.profile.client_id.clone()).collect()
}

fn new_member(draft: &Draft, request: &SelfAssigned) -> Member {
    let mut profile = request.profile.clone();
    if profile.session_timeout_ms == 0 {
        profile.session_timeout_ms = draft.options.session_timeout_ms;
    }
    Member { id: request.member.clone(), profile, joined_at_ms: draft.wall_ms, ..Member::default() }
}

/// Checks that there is room for a new or changed member, and for so many bytes besides.
fn admit_member(draft: &Draft, name: &str, member: &Member, more_bytes: usize) -> Result<(), Error> {
    let old = draft.member(name, &member.id).ok();
    if let Ok(group) = draft.group(name) {
        check_member_limits(draft, group, old.is_none())?;
    }
    let old_bytes = old.map_or(0, |old| member_bytes(&old.member));
    draft.admit(name, member_bytes(member).saturating_sub(old_bytes) + more_bytes)
}

fn record_member(draft: &mut Draft, membership: &mut Membership, name: &str, member: Member) {
    draft.record_change(name, |info| {
        info.kind = GroupKind::Consumer.into();
        info.is_self_assigned = true;
        info.needs_rebalance = false;
        info.is_syncing = false;
        info.epoch = info.epoch.saturating_add(1);
        info.rebalance_count += 1;
    });
    membership.sessions.add(name, &member.id);
    draft.record(name, Fact::Member(Box::new(member)));
}

fn stay(
    draft: &mut Draft,
    membership: &mut Membership,
    request: &SelfAssigned,
    subscription: Subscription,
) -> Result<(), Error> {
    let SelfAssigned { group: name, member: id, profile, .. } = request;
    // The address is not compared: several brokers speak for one member, and each sees another port of it.
    let is_known = draft.member(name, id).is_ok_and(|old| {
        !old.member.is_away
            && old.member.subscription == subscription
            && old.member.profile.filters_hash == profile.filters_hash
    });
    if !is_known {
        let member = Member { subscription, ..new_member(draft, request) };
        admit_member(draft, name, &member, 0)?;
        record_member(draft, membership, name, member);
    }

    note_heard(draft, membership, name, id);
    Ok(())
}

fn take_off_list(draft: &mut Draft, membership: &mut Membership, name: &str, id: &str) {
    let Ok(state) = draft.member(name, id) else { return };
    if state.assigned.is_empty() || planted!("locks_end_with_membership") {
        remove_member(draft, membership, name, id, None);
    } else if !state.member.is_away {
        let away = Member { is_away: true, ..(*state.member).clone() };
        record_member(draft, membership, name, away);
    }
}

fn holder<'a>(draft: &'a Draft, name: &str, partition: TopicPartition) -> Option<&'a str> {
    Some(&draft.state.groups.get(name)?.holdings.get(&partition)?.member)
}

/// Returns the partitions that the member holds now, among those that it has asked for.
fn lock(
    draft: &mut Draft,
    membership: &mut Membership,
    request: &SelfAssigned,
    locks: &PartitionLocks,
) -> Result<Vec<TopicPartition>, Error> {
    let SelfAssigned { group: name, member: id, .. } = request;
    check_partitions(draft, locks.partitions.iter().copied())?;
    let mut granted = BTreeSet::from_iter(locks.partitions.iter().copied());
    granted.retain(|partition| holder(draft, name, *partition).is_none_or(|holder| holder == id));
    if granted.is_empty() {
        return Ok(Vec::new());
    }

    let free = granted.iter().filter(|partition| holder(draft, name, **partition).is_none());
    let held = Vec::from_iter(free.map(|partition| Holding {
        partition: *partition,
        topic_name: draft.image.topics[&partition.topic()].name.clone(),
        member: id.clone(),
        changed_at_ms: draft.wall_ms,
        ..Holding::default()
    }));
    if !held.is_empty() {
        record_locks(draft, membership, request, held)?;
    }

    // The logged time counts, since a later leader knows no other.
    let lock_ms = draft.state.groups[name].members[id].member.profile.rebalance_timeout_ms;
    let leases = membership.leases.entry(name.clone()).or_default();
    for partition in &granted {
        leases.grant(*partition, locks, draft.clock_ms + u64::from(lock_ms));
    }
    Ok(granted.into_iter().collect())
}

fn record_locks(
    draft: &mut Draft,
    membership: &mut Membership,
    request: &SelfAssigned,
    held: Vec<Holding>,
) -> Result<(), Error> {
    let name = &request.group;
    let held_bytes = held.iter().map(|holding| HOLDING_BYTES + holding.topic_name.len()).sum();
    if draft.member(name, &request.member).is_ok() {
        draft.admit_assignments(held_bytes)?;
    } else {
        let away = Member { is_away: true, ..new_member(draft, request) };
        admit_member(draft, name, &away, held_bytes)?;
        record_member(draft, membership, name, away);
    }

    draft.rely_on_image();
    draft.record(name, Fact::Moved(Moves { held, ..Moves::default() }));
    Ok(())
}

fn unlock(draft: &mut Draft, membership: &mut Membership, request: &SelfAssigned, locks: &PartitionLocks) {
    let SelfAssigned { group: name, member: id, .. } = request;
    let Some(leases) = membership.leases.get_mut(name) else { return };
    for partition in locks.partitions.iter().filter(|partition| holder(draft, name, **partition) == Some(id))
    {
        leases.take_back(*partition, locks);
    }
    free_ended_locks(draft, membership, name);
}

fn free_ended_locks(draft: &mut Draft, membership: &mut Membership, name: &str) {
    let Some(leases) = membership.leases.get_mut(name) else { return };
    let freed = leases.take_ended(draft.clock_ms);
    // The leases of a member that an operator has removed have no holder.
    let holders =
        BTreeSet::from_iter(freed.iter().filter_map(|it| holder(draft, name, *it)).map(str::to_owned));
    if holders.is_empty() {
        return;
    }

    draft.record(name, Fact::Moved(Moves { freed, ..Moves::default() }));
    // The new epoch has the members that wait for these locks ask again.
    draft.record_change(name, |info| info.epoch = info.epoch.saturating_add(1));
    for id in holders {
        if draft.state.groups[name].members[&id].member.is_away {
            take_off_list(draft, membership, name, &id);
        }
    }
}

/// Returns the partitions whose offsets are those of the request now.
fn commit(
    draft: &mut Draft,
    membership: &mut Membership,
    request: &SelfAssigned,
    mut offsets: Vec<PartitionOffset>,
) -> Result<Vec<TopicPartition>, Error> {
    let SelfAssigned { group: name, member: id, .. } = request;
    check_partitions(draft, offsets.iter().map(|offset| offset.partition))?;
    if !planted!("commit_ignores_lock") {
        offsets.retain(|offset| holder(draft, name, offset.partition).is_none_or(|holder| holder == id));
    }
    let granted = Vec::from_iter(offsets.iter().map(|offset| offset.partition));

    // Clients repeat their offsets every few seconds. Logging that would make a stuck member look like one that commits.
    if let Ok(group) = draft.group(name) {
        offsets.retain(|offset| group.places.position(offset.partition) != Some(offset));
    }
    if !offsets.is_empty() {
        admit_offsets(draft, name, &offsets, false)?;
        supersede_staged(draft, name, offsets.iter().map(|offset| offset.partition));
        draft.rely_on_image();
        record_offsets(draft, name, Fact::Committed, id.clone(), offsets);
    }

    if draft.member(name, id).is_ok() {
        let readers = membership.readers.entry(name.clone()).or_default();
        for partition in &granted {
            if readers.get(partition).is_none_or(|reader| reader.member != *id) {
                readers.insert(*partition, Reader { member: id.clone(), since_ms: draft.wall_ms });
            }
        }
    }
    Ok(granted)
}
