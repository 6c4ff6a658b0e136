//! The requests of classic members. The rules are Kafka's, since its clients depend on them.
//!
//! A join or a sync may have to wait for minutes. It is held for a heartbeat interval, then answered with
//! `Reply::Pending`, and repeated by the broker. So a member that waits is heard from, also by the coordinator's next
//! leader, and one whose client has gone expires.
//!
//! `mixed` has the rules for classic members of a group whose partitions the coordinator assigns.

use super::Membership;
use super::barriers::{call_for_joins, count_join};
use super::members::{check_member_limits, remove_member};
use super::mixed::{heartbeat_as_guest, join_as_guest, sync_as_guest};
use super::replies::{classic_reply, end_holds_of, hold_reply, refuse_hold};
use super::sessions::{Awaited, note_heard};
use crate::leader::draft::Draft;
use crate::leader::refusals::{
    FULL_RETRY_MS, check_user, fenced, instance_in_use, mismatch, rebalancing, unknown_member,
};
use crate::state::group::{Group, MemberState, Phase, member_bytes};
use crate::validate::REBALANCE_TIMEOUT_MS_MAX;
use bytes::Bytes;
use mq_model::api::{Error, RequestId};
use mq_model::groups::facts::{Assignments, Fact, Member};
use mq_model::groups::{
    ClassicHeartbeat, ClassicLeave, Commit, Join, MemberAssignment, Protocol, Reply, Subscription,
    SyncAssignment,
};
use std::collections::BTreeMap;

/// The reply to a join; `None`: it is held.
pub(crate) fn join_classic(
    draft: &mut Draft,
    membership: &mut Membership,
    id: RequestId,
    join: &Join,
) -> Result<Option<Reply>, Error> {
    let Join { group: name, member: member_id, .. } = join;
    if draft.group(name).is_ok_and(|group| !group.is_classic() && !group.members.is_empty()) {
        return join_as_guest(draft, membership, join).map(Reply::Joined).map(Some);
    }
    let old = joins_as(draft, membership, join)?.map(|state| &*state.member);
    // A member that was a guest has a subscription that would keep its offsets from being deleted.
    let member = Member { subscription: Subscription::default(), ..joining_member(draft, join, old) };
    let keeps_generation = old.is_some_and(|old| draft.state.groups[name].keeps_generation(old, join));
    let predecessor = old.map(|old| old.id.clone()).filter(|old| old != member_id);
    let (is_added, facts_bytes) = (old.is_none(), draft.facts_bytes);
    if old != Some(&member) {
        if join.is_repeat {
            return Err(rebalancing(name)); // the client has sent another join since
        }
        admit_classic(draft, name, &member, old)?;
        draft.record(name, Fact::Member(Box::new(member)));
        membership.sessions.add(name, member_id);
    }
    if let Some(predecessor) = predecessor {
        // After UNKNOWN_MEMBER the predecessor would join again, and take the instance name back.
        refuse_hold(
            draft,
            membership,
            name,
            &predecessor,
            instance_in_use(&join.profile.instance, member_id),
        );
        remove_member(draft, membership, name, &predecessor, Some(member_id));
    }
    supersede_hold(draft, membership, name, member_id);
    if !keeps_generation {
        call_for_joins(draft, membership, name);
    }
    if draft.state.groups[name].phase() == Phase::Joining {
        count_join(draft, membership, name, member_id, is_added);
    }
    reply_or_hold(
        draft,
        membership,
        id,
        name,
        member_id,
        Awaited::Generation,
        draft.facts_bytes > facts_bytes,
    )
}

/// The member that joins again, or whose instance name is taken over; `None`: the group gets one more member.
pub(crate) fn joins_as<'a>(
    draft: &'a Draft,
    membership: &Membership,
    join: &Join,
) -> Result<Option<&'a MemberState>, Error> {
    let Join { group: name, member: id, is_new, is_repeat, profile, .. } = join;
    let group = draft.group(name).ok();
    let may_add = !is_repeat && draft.member(name, id).is_err();
    let holder = group.and_then(|group| group.instances.get(&profile.instance));
    if let Some(holder) = holder.filter(|_| may_add && *is_new) {
        let state = draft.member(name, holder)?;
        if state.member.profile.is_of_another_user(&profile.user) {
            return Err(instance_in_use(&profile.instance, holder));
        }
        return Ok(Some(state));
    }
    // A member that was removed must hear of it, or it would go on with partitions that others have had since.
    let was_member = || join.is_returning || membership.barriers.was_removed(name, id);
    if may_add && (*is_new || profile.instance.is_empty() && !was_member()) {
        return Ok(None);
    }
    classic_member(draft, name, id, &profile.instance, &profile.user).map(Some)
}

/// What `old` becomes by a join.
pub(crate) fn joining_member(draft: &Draft, join: &Join, old: Option<&Member>) -> Member {
    let mut member = old.cloned().unwrap_or_default();
    let mut profile = join.profile.clone();
    if old.is_some() {
        profile.instance = std::mem::take(&mut member.profile.instance);
    }
    if profile.session_timeout_ms == 0 {
        profile.session_timeout_ms = draft.options.session_timeout_ms;
    }
    profile.rebalance_timeout_ms = match profile.rebalance_timeout_ms {
        0 => profile.session_timeout_ms,
        ms => ms.max(draft.options.session_timeout_ms_min).min(REBALANCE_TIMEOUT_MS_MAX),
    };
    if member.id != join.member {
        member.id.clone_from(&join.member);
        member.joined_at_ms = draft.wall_ms;
    }
    if member.protocols != join.protocols {
        let own = |given: &Protocol| Protocol { name: given.name.clone(), metadata: copy(&given.metadata) };
        member.protocols = join.protocols.iter().map(own).collect();
    }
    Member { profile, protocol_type: join.protocol_type.clone(), ..member }
}

/// Checks that the group can have `member` instead of `old`.
pub(crate) fn admit_classic(
    draft: &Draft,
    name: &str,
    member: &Member,
    old: Option<&Member>,
) -> Result<(), Error> {
    let no_group = Group::default();
    let group = draft.group(name).unwrap_or(&no_group);
    let (counts, replaced) = (&group.classic_counts, old.filter(|old| old.is_classic()));
    let others_count = counts.members - usize::from(replaced.is_some());
    let all_others_have = |counts: &BTreeMap<String, usize>, name: &str, replaced_has: bool| {
        counts.get(name).copied().unwrap_or(0) - usize::from(replaced_has) == others_count
    };
    let had_type = replaced.is_some_and(|old| old.protocol_type == member.protocol_type);
    if member.protocol_type.is_empty() || !all_others_have(&counts.by_type, &member.protocol_type, had_type) {
        return Err(mismatch(name, "the protocol type is empty, or not that of its members"));
    }
    let had = |name: &str| replaced.is_some_and(|old| old.metadata(name).is_some());
    if !member.protocols.iter().any(|own| all_others_have(&counts.by_protocol, &own.name, had(&own.name))) {
        return Err(mismatch(name, "none of the protocols is supported by all its members"));
    }
    check_member_limits(draft, group, old.is_none())?;
    let growth_bytes = member_bytes(member).saturating_sub(old.map_or(0, member_bytes));
    admit_classic_bytes(draft, group, growth_bytes)?;
    match old {
        None => draft.admit(name, growth_bytes),
        // Metadata grow with the member's assignment. A refusal would hold up the rebalance.
        Some(_) => draft.admit_assignments(growth_bytes),
    }
}

/// Classic members choose how large their metadata and assignments are. So those of one group get only half of the
/// coordinator's memory, and the other groups can still gain members and be assigned partitions.
fn admit_classic_bytes(draft: &Draft, group: &Group, needed_bytes: usize) -> Result<(), Error> {
    let (used_bytes, bytes_max) = (group.membership_bytes(), draft.options.state_bytes_max / 2);
    if needed_bytes == 0 || used_bytes + needed_bytes <= bytes_max {
        return Ok(());
    }
    let problem = format!(
        "the request needs {needed_bytes} bytes, and the members of its group take {used_bytes} of {bytes_max}; \
         use fewer members, or smaller metadata and assignments"
    );
    Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS })
}

/// The reply to a sync; `None`: it is held.
pub(crate) fn sync_classic(
    draft: &mut Draft,
    membership: &mut Membership,
    id: RequestId,
    sync: &SyncAssignment,
) -> Result<Option<Reply>, Error> {
    let SyncAssignment { group: name, member, instance, generation, user, .. } = sync;
    check_generation(draft, name, classic_member(draft, name, member, instance, user)?, *generation)?;
    let group = draft.group(name)?;
    if !group.is_classic() {
        return sync_as_guest(draft, membership, sync).map(Reply::Synced).map(Some);
    }
    let differs = |given: &String, chosen: &String| !given.is_empty() && given != chosen;
    if differs(&sync.protocol_type, &group.generation.protocol_type)
        || differs(&sync.protocol, &group.generation.protocol)
    {
        return Err(mismatch(name, "its generation has another protocol or protocol type"));
    }
    if group.phase() == Phase::Joining {
        return Err(rebalancing(name));
    }
    let is_open = group.phase() == Phase::Syncing || mq_types::planted!("second_sync_reassigns");
    if is_open && group.generation.leader == *member {
        record_assignments(draft, membership, name, &sync.assignments)?;
    }
    supersede_hold(draft, membership, name, member);
    membership.barriers.arrive(name, member);
    reply_or_hold(draft, membership, id, name, member, Awaited::Assignment, false)
}

/// Records the assignments of the present generation, and hands them to the members that wait.
fn record_assignments(
    draft: &mut Draft,
    membership: &mut Membership,
    name: &str,
    given: &[MemberAssignment],
) -> Result<(), Error> {
    let group = draft.group(name)?;
    let of_members = given.iter().filter(|given| group.members.contains_key(&given.member));
    let by_member = BTreeMap::from_iter(of_members.map(|given| (&given.member, &given.assignment)));
    let size_bytes = by_member.values().map(|bytes| bytes.len()).sum();
    admit_classic_bytes(draft, group, size_bytes)?;
    draft.admit_assignments(size_bytes)?;
    let assignments = by_member
        .into_iter()
        .map(|(member, bytes)| MemberAssignment { member: member.clone(), assignment: copy(bytes) });
    draft.record(name, Fact::Assigned(Assignments { assignments: assignments.collect() }));
    draft.record_change(name, |info| info.is_syncing = false);
    end_holds_of(draft, membership, name);
    Ok(())
}

pub(crate) fn classic_heartbeat(
    draft: &Draft,
    membership: &mut Membership,
    heartbeat: &ClassicHeartbeat,
) -> Result<(), Error> {
    let ClassicHeartbeat { group, member, instance, generation, user } = heartbeat;
    check_generation(draft, group, classic_member(draft, group, member, instance, user)?, *generation)?;
    if !draft.group(group)?.is_classic() {
        return heartbeat_as_guest(draft, membership, group, member);
    }
    note_heard(draft, membership, group, member);
    if draft.group(group)?.phase() == Phase::Joining { Err(rebalancing(group)) } else { Ok(()) }
}

pub(crate) fn leave_classic(
    draft: &mut Draft,
    membership: &mut Membership,
    leave: &ClassicLeave,
) -> Result<(), Error> {
    let ClassicLeave { group, member, instance, user } = leave;
    let holder = draft.group(group).ok().and_then(|group| group.instances.get(instance));
    let id = holder.filter(|_| member.is_empty()).unwrap_or(member).clone();
    classic_member(draft, group, &id, instance, user)?;
    remove_member(draft, membership, group, &id, None);
    Ok(())
}

/// Checks a member's commit. The coordinator does not know who holds which partition, so the generation alone
/// decides. While the others join, a member must still be able to commit what it is about to give up.
pub(crate) fn check_classic_commit(
    draft: &Draft,
    membership: &mut Membership,
    commit: &Commit,
) -> Result<(), Error> {
    let Commit { group, member, instance, epoch, .. } = commit;
    let state = classic_member(draft, group, member, instance, "")?;
    if !mq_types::planted!("old_generation_commits") {
        check_generation(draft, group, state, *epoch)?;
    }
    if !draft.group(group)?.is_classic() {
        return Ok(());
    }
    note_heard(draft, membership, group, member);
    if draft.group(group)?.phase() == Phase::Syncing { Err(rebalancing(group)) } else { Ok(()) }
}

/// A member that has yet to get into a generation has epoch 0.
fn check_generation(draft: &Draft, name: &str, state: &MemberState, generation: i32) -> Result<(), Error> {
    let present = if draft.group(name)?.is_classic() { state.member.epoch } else { state.member.first_epoch };
    if generation == present && generation > 0 {
        return Ok(());
    }
    Err(fenced(state, format!("generation {generation} is not the current one; rejoin the group")))
}

/// The member that a request is from. An empty `instance` or `user` is not checked.
fn classic_member<'a>(
    draft: &'a Draft,
    name: &str,
    id: &str,
    instance: &str,
    user: &str,
) -> Result<&'a MemberState, Error> {
    match draft.group(name).map_err(|_| unknown_member(name, id))?.instances.get(instance) {
        Some(holder) if holder != id => return Err(instance_in_use(instance, holder)),
        None if !instance.is_empty() => return Err(unknown_member(name, id)),
        _ => {}
    }
    let state = draft.member(name, id).ok().filter(|state| state.member.is_classic());
    let state = state.ok_or_else(|| unknown_member(name, id))?;
    check_user(state, user).map(|()| state)
}

/// Ends the wait of a request that the member's client has given up. After `Reply::Pending` it would be repeated,
/// and push out the new request in turn.
fn supersede_hold(draft: &mut Draft, membership: &mut Membership, name: &str, member: &str) {
    refuse_hold(draft, membership, name, member, rebalancing(name));
}

fn reply_or_hold(
    draft: &Draft,
    membership: &mut Membership,
    id: RequestId,
    name: &str,
    member: &str,
    awaited: Awaited,
    has_facts: bool,
) -> Result<Option<Reply>, Error> {
    note_heard(draft, membership, name, member);
    let reply = classic_reply(draft, membership, name, member, awaited)?;
    // A held request is refused when the term ends, so it must have changed nothing.
    if reply != Reply::Pending(()) || has_facts {
        return Ok(Some(reply));
    }
    hold_reply(draft, membership, id, name, member, awaited);
    Ok(None)
}

/// Bytes for the state. A slice would keep the client's whole request in memory, which nothing is charged for.
fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
