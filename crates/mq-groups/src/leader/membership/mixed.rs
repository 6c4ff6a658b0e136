//! *Guests*: the classic consumers of a *mixed* group, whose partitions the coordinator assigns.
//!
//! A guest holds partitions like any other member, and has generations of its own. It never waits for other members.
//!
//! 1. A heartbeat tells it to join again, because its partitions are not those of its generation.
//! 2. Its join says what it still owns. That begins a generation, whose assignment is fixed then.
//! 3. Its sync fetches the assignment, and releases the revoked partitions that it did not own.
//!
//! The join itself releases nothing: it names no generation, so it may be a late copy while the guest is reading. A sync
//! shows that the client has had the reply to that join.

use super::Membership;
use super::classic::{admit_classic, joining_member, joins_as};
use super::heartbeats::release_for;
use super::members::{predecessor_of, put_member};
use super::migration::subscription_of;
use super::sessions::{is_overdue, note_heard, note_told};
use crate::leader::draft::Draft;
use crate::leader::refusals::{mismatch, rebalancing, unknown_member};
use crate::state::classic_consumer::{Named, classic_subscription, named};
use mq_model::api::Error;
use mq_model::groups::facts::Member;
use mq_model::groups::{Join, Joined, SyncAssignment, Synced};

pub(crate) fn join_as_guest(
    draft: &mut Draft,
    membership: &mut Membership,
    join: &Join,
) -> Result<Joined, Error> {
    let Join { group: name, member: id, .. } = join;
    draft.check_image()?;
    let (group, old) = (draft.group(name)?, joins_as(draft, membership, join)?);
    if join.is_repeat {
        return Err(rebalancing(name)); // the client began to wait while the group was a classic one
    }
    if old.is_some_and(|old| !old.member.is_classic()) {
        // Classic clients give up for good when they are told that their instance name is in use.
        predecessor_of(draft, membership, name, id, &join.profile).map_err(|error| Error::Overloaded {
            problem: error.to_string(),
            retry_after_ms: error.retry_after_ms(),
        })?;
    }
    let mut member = joining_member(draft, join, old.map(|old| &*old.member));
    member.subscription = subscription_of(name, &member)?;
    member.session = 0;
    member.is_away = false;
    if old.is_none_or(|old| *old.member != member || group.must_rejoin(old)) {
        // Guests that can share a generation do, so that the group can become a classic one again.
        let is_behind = old.is_some_and(|old| old.member.first_epoch < group.info.epoch);
        member.epoch = if is_behind { group.info.epoch } else { group.next_epoch() };
        member.first_epoch = member.epoch;
        member.assignment = group.classic_bytes(old);
        admit_classic(draft, name, &member, old.map(|old| &*old.member))?;
        let predecessor = old.map(|old| old.member.id.clone()).filter(|old| old != id);
        put_member(draft, membership, name, member, predecessor.as_deref())?;
    }
    let state = draft.member(name, id)?;
    let Member { first_epoch, protocol_type, protocols, .. } = &*state.member;
    let (protocol_type, protocol) = (protocol_type.clone(), protocols[0].name.clone());
    let joined = Joined { generation: *first_epoch, protocol_type, protocol, ..Joined::default() };
    if !is_overdue(draft, membership, name, state) {
        note_heard(draft, membership, name, id);
    }
    Ok(joined)
}

/// The sync must be of the guest's present generation.
pub(crate) fn sync_as_guest(
    draft: &mut Draft,
    membership: &mut Membership,
    sync: &SyncAssignment,
) -> Result<Synced, Error> {
    let SyncAssignment { group: name, member: id, generation, protocol_type, protocol, .. } = sync;
    let (group, state) = (draft.group(name)?, draft.member(name, id)?);
    let member = &*state.member;
    let protocol = if protocol.is_empty() { &member.protocols[0].name } else { protocol };
    if member.metadata(protocol).is_none() || !["", &member.protocol_type].contains(&protocol_type.as_str()) {
        return Err(mismatch(name, "the member has joined with another protocol or protocol type"));
    }
    let owned = classic_subscription(member).unwrap_or_default().owned_partitions;
    let owned = if mq_types::planted!("guest_releases_what_it_owns") { Named::new() } else { named(&owned) };
    // A partition that was revoked after the join is in the assignment that this sync hands out.
    let released = Vec::from_iter(state.revoking.iter().copied().filter(|partition| {
        group.holdings[partition].revoked_epoch <= Some(*generation)
            && !owned.contains(&group.name_of(*partition))
    }));
    if released.is_empty() && is_overdue(draft, membership, name, state) {
        return Err(unknown_member(name, id));
    }
    let synced = Synced {
        protocol_type: member.protocol_type.clone(),
        protocol: protocol.clone(),
        assignment: member.assignment.clone(),
    };
    release_for(draft, membership, name, id, &released);
    note_synced(draft, membership, name, id);
    Ok(synced)
}

/// The heartbeat must be of the guest's present generation.
pub(crate) fn heartbeat_as_guest(
    draft: &Draft,
    membership: &mut Membership,
    name: &str,
    id: &str,
) -> Result<(), Error> {
    let state = draft.member(name, id)?;
    if is_overdue(draft, membership, name, state) {
        // The guest may still be reading, so its partitions move only when its session has expired.
        return Err(unknown_member(name, id));
    }
    let must_rejoin = draft.group(name)?.must_rejoin(state);
    note_synced(draft, membership, name, id);
    if must_rejoin { Err(rebalancing(name)) } else { Ok(()) }
}

fn note_synced(draft: &Draft, membership: &mut Membership, name: &str, id: &str) {
    membership.sessions.get_mut(name, id).synced_generation =
        draft.state.groups[name].members[id].member.first_epoch;
    note_told(draft, membership, name, id);
    note_heard(draft, membership, name, id);
}
