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

use super::classic::{mismatch, rebalancing};
use super::migration::subscription_of;
use super::{Leader, unknown_member};
use crate::api::Error;
use crate::groups::classic_consumer::{Named, named};
use crate::groups::command::Member;
use crate::groups::group::{Group, MemberState};
use crate::groups::{Join, Joined, SyncAssignment, Synced};

impl Leader {
    pub(super) fn join_as_guest(&mut self, join: &Join) -> Result<Joined, Error> {
        let Join { group: name, member: id, .. } = join;
        self.check_may_mix(name)?;
        let (group, old) = (self.group(name)?, self.joins_as(join)?);
        if join.is_repeat {
            return Err(rebalancing(name)); // the client began to wait while the group was a classic one
        }
        if old.is_some_and(|old| !old.member.is_classic()) {
            // Classic clients give up for good when they are told that their instance name is in use.
            self.predecessor(name, id, &join.profile).map_err(|error| Error::Overloaded {
                problem: error.to_string(),
                retry_after_ms: error.retry_after_ms(),
            })?;
        }
        let mut member = self.joining_member(join, old.map(|old| &*old.member));
        member.subscription = subscription_of(name, &member)?;
        member.session = 0;
        member.is_away = false;
        if old.is_none_or(|old| *old.member != member || group.must_rejoin(old)) {
            // Guests that can share a generation do, so that the group can become a classic one again.
            let is_behind = old.is_some_and(|old| old.member.first_epoch < group.info.epoch);
            member.epoch = if is_behind { group.info.epoch } else { group.next_epoch() };
            member.first_epoch = member.epoch;
            member.assignment = group.classic_bytes(old);
            self.admit_classic(name, &member, old.map(|old| &*old.member))?;
            let predecessor = old.map(|old| old.member.id.clone()).filter(|old| old != id);
            self.put_member(name, member, predecessor.as_deref())?;
        }
        let state = self.member(name, id)?;
        let Member { first_epoch, protocol_type, protocols, .. } = &*state.member;
        let (protocol_type, protocol) = (protocol_type.clone(), protocols[0].name.clone());
        let joined = Joined { generation: *first_epoch, protocol_type, protocol, ..Joined::default() };
        if !self.is_overdue(name, state) {
            self.note_heard(name, id);
        }
        Ok(joined)
    }

    /// The sync must be of the guest's present generation.
    pub(super) fn sync_as_guest(&mut self, sync: &SyncAssignment) -> Result<Synced, Error> {
        let SyncAssignment { group: name, member: id, generation, protocol_type, protocol, .. } = sync;
        let (group, state) = (self.group(name)?, self.member(name, id)?);
        let member = &*state.member;
        let protocol = if protocol.is_empty() { &member.protocols[0].name } else { protocol };
        if member.metadata(protocol).is_none()
            || !["", &member.protocol_type].contains(&protocol_type.as_str())
        {
            return Err(mismatch(name, "the member has joined with another protocol or protocol type"));
        }
        let owned = member.classic_subscription().unwrap_or_default().owned_partitions;
        let owned =
            if mq_types::planted!("guest_releases_what_it_owns") { Named::new() } else { named(&owned) };
        // A partition that was revoked after the join is in the assignment that this sync hands out.
        let released = Vec::from_iter(state.revoking.iter().copied().filter(|partition| {
            group.holdings[partition].revoked_epoch <= Some(*generation)
                && !owned.contains(&group.name_of(*partition))
        }));
        if released.is_empty() && self.is_overdue(name, state) {
            return Err(unknown_member(name, id));
        }
        let synced = Synced {
            protocol_type: member.protocol_type.clone(),
            protocol: protocol.clone(),
            assignment: member.assignment.clone(),
        };
        self.release_for(name, id, &released);
        self.note_synced(name, id);
        Ok(synced)
    }

    /// The heartbeat must be of the guest's present generation.
    pub(super) fn heartbeat_as_guest(&mut self, name: &str, id: &str) -> Result<(), Error> {
        let state = self.member(name, id)?;
        if self.is_overdue(name, state) {
            // The guest may still be reading, so its partitions move only when its session has expired.
            return Err(unknown_member(name, id));
        }
        let must_rejoin = self.group(name)?.must_rejoin(state);
        self.note_synced(name, id);
        if must_rejoin { Err(rebalancing(name)) } else { Ok(()) }
    }

    fn note_synced(&mut self, name: &str, id: &str) {
        self.sessions.get_mut(name, id).synced_generation =
            self.draft.groups[name].members[id].member.first_epoch;
        self.note_told(name, id);
        self.note_heard(name, id);
    }
}

impl Group {
    /// Whether a guest needs a new generation.
    pub(super) fn must_rejoin(&self, guest: &MemberState) -> bool {
        let member = &guest.member;
        let has_other_partitions = || {
            let held = Named::from_iter(guest.assigned.iter().map(|partition| self.name_of(*partition)));
            member.classic_assignment().is_none_or(|told| named(&told.assigned_partitions) != held)
        };
        !guest.revoking.is_empty()
            || (member.epoch != member.first_epoch && has_other_partitions())
            || (member.first_epoch != self.info.epoch && self.has_only_guests())
    }

    pub(super) fn has_only_guests(&self) -> bool {
        !self.is_classic() && self.classic_counts.members == self.members.len()
    }
}
