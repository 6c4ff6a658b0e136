//! Members join, change their subscription, leave and are removed.

use super::Membership;
use super::barriers::call_for_joins;
use super::migration::{plan_upgrade, record_upgrade};
use super::rebalance::request_rebalance;
use super::replies::end_hold;
use super::sessions::{configured_timing, member_in_session, note_alive, silent_ms_of};
use crate::leader::draft::Draft;
use crate::leader::queries::{describe_group, describe_member};
use crate::leader::refusals::{busy_with_patterns, fenced, mismatch};
use crate::state::group::{Group, NAME_BYTES, member_bytes};
use crate::state::subscription::subscription_keys;
use mq_model::api::{Error, NO_LEADER_RETRY_MS, invalid};
use mq_model::groups::facts::{Fact, FirstSubscribed, Member, Removal};
use mq_model::groups::{GroupDescription, Heartbeat, Leave, Profile, RemoveMember, Subscription};
use std::collections::BTreeSet;

/// How many different subscriptions the members of a group may have. A rebalance resolves each.
pub(crate) const SUBSCRIPTIONS_MAX: usize = 256;
/// How many different patterns the members of a group may have. A rebalance matches each against all topics.
const PATTERNS_MAX: usize = 16;
/// After so many epochs nobody can join a group. The remaining epochs are for the members that it has.
const EPOCHS_MAX: i32 = i32::MAX - (1 << 24);

pub(crate) fn add_member(
    draft: &mut Draft,
    membership: &mut Membership,
    heartbeat: &Heartbeat,
) -> Result<(), Error> {
    let Heartbeat { group, member: id, session, .. } = heartbeat;
    let subscription = heartbeat.subscription.clone();
    let subscription = subscription.ok_or_else(|| invalid("subscription", "it is required when joining"))?;
    let mut profile = heartbeat.profile.clone();
    if let Some(timeout_ms) = configured_timing(draft, group, *session, &subscription).session_timeout_ms {
        profile.session_timeout_ms = timeout_ms;
    } else if profile.session_timeout_ms == 0 {
        profile.session_timeout_ms = draft.options.session_timeout_ms;
    }
    if profile.rebalance_timeout_ms == 0 {
        profile.rebalance_timeout_ms = draft.options.rebalance_timeout_ms;
    }
    if let Ok(state) = draft.member(group, id)
        && (1..state.member.profile.session_number).contains(&profile.session_number)
        && !mq_types::planted!("abandoned_stream_fences_successor")
    {
        return Err(fenced(state, "has joined on a stream with a higher stream_number"));
    }
    let predecessor = predecessor_of(draft, membership, group, id, &profile)?;
    let known = draft.member(group, id).ok().map(|state| &*state.member);
    let member = match known.filter(|old| old.session == *session && !old.is_away && predecessor.is_none()) {
        Some(old) => Member { profile, subscription, ..old.clone() },
        None => {
            let epoch = draft.group(group).map_or(1, Group::next_epoch);
            let (id, session, joined_at_ms) = (id.clone(), *session, draft.wall_ms);
            Member {
                id,
                session,
                first_epoch: epoch,
                epoch,
                profile,
                subscription,
                joined_at_ms,
                ..Member::default()
            }
        }
    };
    if known == Some(&member) {
        Ok(())
    } else {
        put_member(draft, membership, group, member, predecessor.as_deref())
    }
}

/// The static member whose place a joining member takes.
pub(crate) fn predecessor_of(
    draft: &Draft,
    membership: &Membership,
    group: &str,
    id: &str,
    profile: &Profile,
) -> Result<Option<String>, Error> {
    let instance = &profile.instance;
    let other = draft.state.groups.get(group).and_then(|group| group.instances.get(instance));
    let Some(other) = other.filter(|other| *other != id) else { return Ok(None) };
    let old = &draft.member(group, other)?.member;
    // A lease ends after two thirds of the session timeout. The rest up to three quarters is for clocks that drift.
    let wait_ms = u64::from(old.profile.session_timeout_ms / 4 * 3)
        .saturating_sub(silent_ms_of(draft, membership, group, other));
    // A classic member has no lease, and does not leave before it is restarted.
    if (old.is_away || old.is_classic() || wait_ms == 0) && !old.profile.is_of_another_user(&profile.user) {
        return Ok(Some(other.clone()));
    }
    Err(Error::InstanceInUse {
        instance: instance.to_owned(),
        member: other.clone(),
        retry_after_ms: if wait_ms == 0 { old.profile.session_timeout_ms / 4 } else { wait_ms as u32 },
    })
}

/// Adds or changes a member, if the limits allow it. A classic group becomes a mixed one by this.
pub(crate) fn put_member(
    draft: &mut Draft,
    membership: &mut Membership,
    name: &str,
    member: Member,
    predecessor: Option<&str>,
) -> Result<(), Error> {
    check_pattern(draft, membership, name, &member)?;
    let no_group = Group::default();
    let group = draft.group(name).unwrap_or(&no_group);
    let old = group.members.get(predecessor.unwrap_or(&member.id)).map(|state| &state.member);
    check_member_limits(draft, group, old.is_none())?;
    if group.subscriptions.keys().any(|other| other.is_sharing() != member.subscription.is_sharing()) {
        return Err(mismatch(name, "a share group and a consumer group cannot have the same name"));
    }
    admit_subscription(group, &member.subscription)?;
    let upgrade = plan_upgrade(draft, name, group)?;
    let keys =
        upgrade.members.iter().chain([&member]).flat_map(|member| subscription_keys(&member.subscription));
    let new_keys = BTreeSet::from_iter(keys.filter(|key| !group.first_subscribed.contains_key(key)));
    if !new_keys.is_empty() && !draft.image.is_known() {
        return Err(Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS });
    }
    let size_bytes = member_bytes(&member) + new_keys.iter().map(|key| NAME_BYTES + key.len()).sum::<usize>();
    let growth_bytes = size_bytes.saturating_sub(old.map_or(0, |old| member_bytes(old)));
    match old {
        // A guest's metadata and assignment grow with its partitions. A refusal would hold up the rebalance.
        Some(_) if member.is_classic() => draft.admit_assignments(growth_bytes)?,
        _ => draft.admit(name, growth_bytes + upgrade.growth_bytes)?,
    }

    if group.is_classic() || old.is_none_or(|old| old.subscription != member.subscription) {
        request_rebalance(draft, membership, name);
    }
    record_upgrade(draft, membership, name, upgrade);
    for key in new_keys {
        draft.record(name, Fact::Subscribed(FirstSubscribed { key, next_quorum: draft.image.next_quorum }));
    }
    let id = member.id.clone();
    draft.record(name, Fact::Member(Box::new(member)));
    membership.sessions.add(name, &id);
    if let Some(predecessor) = predecessor {
        remove_member(draft, membership, name, predecessor, Some(&id));
    }
    Ok(())
}

/// Checks that the member's pattern can be compiled, unless that is known.
fn check_pattern(
    draft: &Draft,
    membership: &mut Membership,
    group: &str,
    member: &Member,
) -> Result<(), Error> {
    let pattern = member.subscription.pattern.as_str();
    if pattern.is_empty()
        || membership.patterns.contains(pattern)
        || draft.group(group).is_ok_and(|group| group.patterns().contains(pattern))
    {
        return Ok(());
    }
    let budget = membership.pattern_budgets.entry(member.profile.user.clone()).or_default();
    if budget.is_spent() {
        return Err(busy_with_patterns());
    }
    membership.patterns.add(pattern, budget).map_err(|problem| {
        invalid("topic_pattern", format!("it cannot be used as a regular expression: {problem}"))
    })
}

pub(crate) fn check_member_limits(draft: &Draft, group: &Group, is_added: bool) -> Result<(), Error> {
    if is_added && group.members.len() >= draft.options.members_max as usize {
        let problem =
            format!("it has {} members, which is the limit; use fewer consumers", group.members.len());
        return Err(invalid("group", problem));
    }
    if group.info.epoch >= EPOCHS_MAX {
        return Err(invalid("group", format!("it has used up its {EPOCHS_MAX} epochs; use another group")));
    }
    Ok(())
}

pub(crate) fn leave_group(
    draft: &mut Draft,
    membership: &mut Membership,
    heartbeat: &Heartbeat,
    leave: Leave,
) -> Result<(), Error> {
    let Heartbeat { group, member: id, session, .. } = heartbeat;
    let Ok(state) = draft.member(group, id) else { return Ok(()) };
    // A member that has had no reply to its join knows no epoch.
    let epoch = if heartbeat.epoch == 0 { state.member.epoch } else { heartbeat.epoch };
    match member_in_session(draft, group, id, *session, epoch) {
        Err(Error::UnknownMember { .. }) => return Ok(()), // a repetition
        outcome => outcome?,
    };
    if !leave.coming_back || state.member.profile.instance.is_empty() {
        remove_member(draft, membership, group, id, None);
        return Ok(());
    }
    let away = Member { is_away: true, ..(*state.member).clone() };
    if !state.revoking.is_empty() {
        request_rebalance(draft, membership, group);
    }
    note_alive(draft, membership, heartbeat);
    draft.record(group, Fact::Member(Box::new(away)));
    end_hold(draft, membership, group, id);
    Ok(())
}

pub(crate) fn remove_on_request(
    draft: &mut Draft,
    membership: &mut Membership,
    request: &RemoveMember,
) -> Result<GroupDescription, Error> {
    let RemoveMember { group: name, member, validate_only } = request;
    let group = draft.group(name)?;
    let id = group.instances.get(member).filter(|_| !group.members.contains_key(member)).unwrap_or(member);
    let id = draft.member(name, id)?.member.id.clone();
    let members = vec![describe_member(draft, membership, name, group, draft.member(name, &id)?)];
    let before = GroupDescription { members, ..describe_group(draft, membership, name, false)? };
    if !validate_only {
        remove_member(draft, membership, name, &id, None);
    }
    Ok(before)
}

/// Removes a member. Its partitions go to `successor`; without one, they are free until the next rebalance.
pub(crate) fn remove_member(
    draft: &mut Draft,
    membership: &mut Membership,
    group: &str,
    id: &str,
    successor: Option<&str>,
) {
    if draft.state.groups[group].members[id].member.is_classic() {
        membership.barriers.note_removed(group, id);
    }
    let removal = Removal { member: id.to_owned(), successor: successor.unwrap_or_default().to_owned() };
    draft.record(group, Fact::MemberRemoved(removal));
    end_hold(draft, membership, group, id);
    membership.sessions.remove(group, id);
    if draft.state.groups[group].info.is_self_assigned {
        draft.record_change(group, |info| info.epoch = info.epoch.saturating_add(1));
        if draft.state.groups[group].members.is_empty() {
            membership.leases.remove(group);
            membership.readers.remove(group);
        }
    } else if !draft.state.groups[group].is_classic() {
        request_rebalance(draft, membership, group);
    } else if successor.is_none() {
        call_for_joins(draft, membership, group);
    }
}

fn admit_subscription(group: &Group, subscription: &Subscription) -> Result<(), Error> {
    if group.subscriptions.contains_key(subscription) {
        return Ok(());
    }
    let too_many = |field, count, what| {
        invalid(
            field,
            format!("the group's members have {count} different {what}, which is the limit; use more groups"),
        )
    };
    if group.subscriptions.len() >= SUBSCRIPTIONS_MAX {
        return Err(too_many("topics", SUBSCRIPTIONS_MAX, "subscriptions"));
    }
    let (pattern, patterns) = (subscription.pattern.as_str(), group.patterns());
    if pattern.is_empty() || patterns.contains(pattern) {
        return Ok(());
    }
    if patterns.len() >= PATTERNS_MAX {
        return Err(too_many("topic_pattern", PATTERNS_MAX, "patterns"));
    }
    Ok(())
}
