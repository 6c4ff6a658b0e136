//! The heartbeats of members whose partitions the coordinator assigns, and the expiry of all members that send none.

use super::Membership;
use super::members::{add_member, leave_group, put_member, remove_member};
use super::rebalance::release_partitions;
use super::replies::{end_hold, heartbeat_reply};
use super::sessions::{Awaited, Held, configured_timing, is_overdue, member_in_session};
use crate::leader::draft::Draft;
use crate::leader::refusals::{check_user, mismatch};
use mq_model::api::{Error, RequestId};
use mq_model::groups::facts::Member;
use mq_model::groups::{Assignment, Heartbeat, HeartbeatReply, TopicPartition};
use std::collections::BTreeSet;

/// The reply to a heartbeat; `None`: it is held.
pub(crate) fn answer_heartbeat(
    draft: &mut Draft,
    membership: &mut Membership,
    id: RequestId,
    heartbeat: &Heartbeat,
) -> Result<Option<HeartbeatReply>, Error> {
    let &Heartbeat { ref group, ref member, session, epoch, .. } = heartbeat;
    if let Ok(state) = draft.member(group, member) {
        if state.member.is_classic() {
            return Err(mismatch(group, "its member with this id uses Kafka's classic protocol"));
        }
        check_user(state, &heartbeat.profile.user)?;
    }
    if let Some(leave) = heartbeat.leave {
        return leave_group(draft, membership, heartbeat, leave).map(|()| Some(HeartbeatReply::default()));
    }
    let facts_bytes = draft.facts_bytes;
    let released = if epoch == 0 {
        first_heartbeat(draft, membership, heartbeat)?
    } else {
        later_heartbeat(draft, membership, heartbeat)?
    };
    release_for(draft, membership, group, member, &released);
    end_hold(draft, membership, group, member);
    let mut reply = heartbeat_reply(draft, membership, group, member, session, epoch)?;
    if epoch == 0 && heartbeat.profile.session_number > 1 {
        hide_gains(draft, heartbeat, &mut reply)?;
    }
    if is_overdue(draft, membership, group, draft.member(group, member)?) {
        // If a join renewed the lease, a member could keep revoked partitions for ever by joining again and again.
        return Ok(Some(HeartbeatReply { lease_ms: 0, ..reply }));
    }
    let known = membership.sessions.get_mut(group, member);
    // The first reply of a term is not held: the election has used up a part of the member's lease.
    let is_first = known.heard_ms.replace(draft.clock_ms).is_none();
    if is_first || reply.epoch != epoch || heartbeat.max_wait_ms == 0 || draft.facts_bytes > facts_bytes {
        return Ok(Some(reply));
    }
    let until_ms = draft.clock_ms + u64::from(heartbeat.max_wait_ms.min(reply.interval_ms));
    known.held = Some(Held { id, awaited: Awaited::Epoch { session, epoch }, until_ms });
    Ok(None)
}

/// A reconnecting client takes the partitions in the reply to its join as kept, and skips records that it already has. So if
/// the session has kept nothing, a repeated join gets the original, empty reply. The next heartbeat gets the partitions.
fn hide_gains(draft: &Draft, join: &Heartbeat, reply: &mut HeartbeatReply) -> Result<(), Error> {
    let state = draft.member(&join.group, &join.member)?;
    let holdings = &draft.group(&join.group)?.holdings;
    let first_epoch = state.member.first_epoch;
    let held_since =
        state.assigned.iter().chain(&state.revoking).map(|held| holdings[held].since_epoch).min();
    if held_since.is_some_and(|epoch| epoch > first_epoch) {
        reply.epoch = first_epoch;
        reply.assignment = Some(Assignment::default());
    }
    Ok(())
}

pub(crate) fn release_for(
    draft: &mut Draft,
    membership: &mut Membership,
    group: &str,
    member: &str,
    released: &[TopicPartition],
) {
    if !released.is_empty() {
        membership.sessions.get_mut(group, member).revoking_since_ms = None;
        release_partitions(draft, membership, group, released);
    }
}

/// Lets a member join. Returns the partitions that it releases: those that an earlier session has kept for too
/// long. Within one session a join releases nothing, since it may be a late copy while the member is reading.
fn first_heartbeat(
    draft: &mut Draft,
    membership: &mut Membership,
    heartbeat: &Heartbeat,
) -> Result<Vec<TopicPartition>, Error> {
    let Heartbeat { group, member, session, .. } = heartbeat;
    if heartbeat.is_resuming {
        // If an unknown member rejoined and the reply were lost, its client would never learn that its positions are void.
        draft.member(group, member)?;
    }

    let old = draft.member(group, member).ok();
    let old = old.filter(|old| old.member.session != *session && is_overdue(draft, membership, group, old));
    let released = old.into_iter().flat_map(|old| &old.revoking).copied().collect();
    add_member(draft, membership, heartbeat).map(|()| released)
}

/// Takes the heartbeat of a member that has joined. Returns the partitions that it releases.
fn later_heartbeat(
    draft: &mut Draft,
    membership: &mut Membership,
    heartbeat: &Heartbeat,
) -> Result<Vec<TopicPartition>, Error> {
    let Heartbeat { group, member, .. } = heartbeat;
    let state = member_in_session(draft, group, member, heartbeat.session, heartbeat.epoch)?;
    let mut released = Vec::new();
    if let Some(owned) = heartbeat.owned.as_ref().filter(|_| !state.revoking.is_empty()) {
        let owned: BTreeSet<TopicPartition> = owned.partitions.iter().copied().collect();
        let holdings = &draft.group(group)?.holdings;
        // A heartbeat from before the revocation may lack the partition because the member had yet to get it.
        released.extend(state.revoking.difference(&owned).filter(|partition| {
            holdings[*partition].revoked_epoch <= Some(heartbeat.epoch)
                || mq_types::planted!("late_heartbeat_releases")
        }));
    }
    if heartbeat.has_progressed {
        // The reply starts the timeout again.
        membership.sessions.get_mut(group, member).revoking_since_ms = None;
    }
    if released.is_empty() && is_overdue(draft, membership, group, state) {
        // The member has a lease, so its partitions cannot move before it releases them or its session expires.
        let timeout_ms = state.member.profile.rebalance_timeout_ms;
        return Err(Error::RebalanceTimeout { member: member.clone(), timeout_ms });
    }
    if let Some(subscription) =
        heartbeat.subscription.as_ref().filter(|new| **new != state.member.subscription)
    {
        put_member(
            draft,
            membership,
            group,
            Member { subscription: subscription.clone(), ..(*state.member).clone() },
            None,
        )?;
    }
    follow_session_timeout(draft, membership, heartbeat)?;
    Ok(released)
}

/// Gives a Kafka member its group's present session timeout. As in Kafka, a change waits for the member's next heartbeat,
/// whose reply has the matching interval; a shorter timeout could otherwise expire a member that is on schedule.
fn follow_session_timeout(
    draft: &mut Draft,
    membership: &mut Membership,
    heartbeat: &Heartbeat,
) -> Result<(), Error> {
    let Heartbeat { group, member, session, profile, .. } = heartbeat;
    if *session != 0 || !draft.image.is_known() {
        return Ok(());
    }

    let old = &draft.member(group, member)?.member;
    let configured = configured_timing(draft, group, *session, &old.subscription);
    let timeout_ms = configured.session_timeout_ms.unwrap_or(profile.session_timeout_ms);
    if timeout_ms == 0 || timeout_ms == old.profile.session_timeout_ms {
        return Ok(());
    }

    let mut changed = Member::clone(old);
    changed.profile.session_timeout_ms = timeout_ms;
    put_member(draft, membership, group, changed, None)
}

pub(crate) fn expire_sessions(draft: &mut Draft, membership: &mut Membership) {
    let mut expired = Vec::new();
    for (name, sessions) in &membership.sessions.0 {
        let members = &draft.state.groups[name].members;
        assert_eq!(members.len(), sessions.len(), "every member of {name} has a session");
        if draft.state.groups[name].info.is_self_assigned {
            continue;
        }
        for ((id, session), state) in sessions.iter().zip(members.values()) {
            if draft.clock_ms
                >= session.heard_ms.unwrap_or(0) + u64::from(state.member.profile.session_timeout_ms)
            {
                expired.push((name.clone(), id.clone()));
            }
        }
    }
    for (group, id) in expired {
        remove_member(draft, membership, &group, &id, None);
        draft.end_decision();
    }
}
