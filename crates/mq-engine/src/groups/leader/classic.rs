//! The requests of classic members. The rules are Kafka's, since its clients depend on them.
//!
//! A join or a sync may have to wait for minutes. It is held for a heartbeat interval, then answered with
//! `Reply::Pending`, and repeated by the broker. So a member that waits is heard from, also by the coordinator's next
//! leader, and one whose client has gone expires.
//!
//! `mixed` has the rules for classic members of a group whose partitions the coordinator assigns.

mod barriers;

pub(super) use barriers::Barriers;

use super::heartbeats::Awaited;
use super::{FULL_RETRY_MS, Leader, check_user, fenced, unknown_member};
use crate::RequestId;
use crate::api::Error;
use crate::groups::command::{Assignments, Fact, Member};
use crate::groups::group::{Group, MemberState, Phase};
use crate::groups::{
    ClassicHeartbeat, ClassicLeave, Commit, Join, Joined, JoinedMember, MemberAssignment, Protocol, Reply,
    Subscription, SyncAssignment, Synced,
};
use bytes::Bytes;
use std::collections::BTreeMap;

impl Leader {
    /// The reply to a join; `None`: it is held.
    pub(super) fn join_classic(&mut self, id: RequestId, join: &Join) -> Result<Option<Reply>, Error> {
        let Join { group: name, member: member_id, .. } = join;
        if self.group(name).is_ok_and(|group| !group.is_classic() && !group.members.is_empty()) {
            return self.join_as_guest(join).map(Reply::Joined).map(Some);
        }
        let old = self.joins_as(join)?.map(|state| &*state.member);
        // A member that was a guest has a subscription that would keep its offsets from being deleted.
        let member = Member { subscription: Subscription::default(), ..self.joining_member(join, old) };
        let keeps_generation = old.is_some_and(|old| self.draft.groups[name].keeps_generation(old, join));
        let predecessor = old.map(|old| old.id.clone()).filter(|old| old != member_id);
        let (is_added, facts_bytes) = (old.is_none(), self.facts_bytes);
        if old != Some(&member) {
            if join.is_repeat {
                return Err(rebalancing(name)); // the client has sent another join since
            }
            self.admit_classic(name, &member, old)?;
            self.record(name, Fact::Member(Box::new(member)));
            self.sessions.add(name, member_id);
        }
        if let Some(predecessor) = predecessor {
            // After UNKNOWN_MEMBER the predecessor would join again, and take the instance name back.
            self.refuse_hold(name, &predecessor, instance_in_use(&join.profile.instance, member_id));
            self.remove_member(name, &predecessor, Some(member_id));
        }
        self.supersede_hold(name, member_id);
        if !keeps_generation {
            self.call_for_joins(name);
        }
        if self.draft.groups[name].phase() == Phase::Joining {
            self.count_join(name, member_id, is_added);
        }
        self.reply_or_hold(id, name, member_id, Awaited::Generation, self.facts_bytes > facts_bytes)
    }

    /// The member that joins again, or whose instance name is taken over; `None`: the group gets one more member.
    pub(super) fn joins_as(&self, join: &Join) -> Result<Option<&MemberState>, Error> {
        let Join { group: name, member: id, is_new, is_repeat, profile, .. } = join;
        let group = self.group(name).ok();
        let may_add = !is_repeat && self.member(name, id).is_err();
        let holder = group.and_then(|group| group.instances.get(&profile.instance));
        if let Some(holder) = holder.filter(|_| may_add && *is_new) {
            let state = self.member(name, holder)?;
            if state.member.profile.is_of_another_user(&profile.user) {
                return Err(instance_in_use(&profile.instance, holder));
            }
            return Ok(Some(state));
        }
        // A member that was removed must hear of it, or it would go on with partitions that others have had since.
        let was_member = || join.is_returning || self.barriers.was_removed(name, id);
        if may_add && (*is_new || profile.instance.is_empty() && !was_member()) {
            return Ok(None);
        }
        self.classic_member(name, id, &profile.instance, &profile.user).map(Some)
    }

    /// What `old` becomes by a join.
    pub(super) fn joining_member(&self, join: &Join, old: Option<&Member>) -> Member {
        let mut member = old.cloned().unwrap_or_default();
        let mut profile = join.profile.clone();
        if old.is_some() {
            profile.instance = std::mem::take(&mut member.profile.instance);
        }
        if profile.session_timeout_ms == 0 {
            profile.session_timeout_ms = self.options.session_timeout_ms;
        }
        profile.rebalance_timeout_ms = match profile.rebalance_timeout_ms {
            0 => profile.session_timeout_ms,
            ms => ms.max(self.options.session_timeout_ms_min).min(self.options.session_timeout_ms_max),
        };
        if member.id != join.member {
            member.id.clone_from(&join.member);
            member.joined_at_ms = self.wall_ms;
            if mq_types::planted!("static_member_loses_assignment") {
                member.assignment.clear();
            }
        }
        if member.protocols != join.protocols {
            let own =
                |given: &Protocol| Protocol { name: given.name.clone(), metadata: copy(&given.metadata) };
            member.protocols = join.protocols.iter().map(own).collect();
        }
        Member { profile, protocol_type: join.protocol_type.clone(), ..member }
    }

    /// Checks that the group can have `member` instead of `old`.
    pub(super) fn admit_classic(
        &self,
        name: &str,
        member: &Member,
        old: Option<&Member>,
    ) -> Result<(), Error> {
        let no_group = Group::default();
        let group = self.group(name).unwrap_or(&no_group);
        let (counts, replaced) = (&group.classic_counts, old.filter(|old| old.is_classic()));
        let others_count = counts.members - usize::from(replaced.is_some());
        let all_others_have = |counts: &BTreeMap<String, usize>, name: &str, replaced_has: bool| {
            counts.get(name).copied().unwrap_or(0) - usize::from(replaced_has) == others_count
        };
        let had_type = replaced.is_some_and(|old| old.protocol_type == member.protocol_type);
        if member.protocol_type.is_empty()
            || !all_others_have(&counts.by_type, &member.protocol_type, had_type)
        {
            return Err(mismatch(name, "the protocol type is empty, or not that of its members"));
        }
        let had = |name: &str| replaced.is_some_and(|old| old.metadata(name).is_some());
        if !member.protocols.iter().any(|own| all_others_have(&counts.by_protocol, &own.name, had(&own.name)))
        {
            return Err(mismatch(name, "none of the protocols is supported by all its members"));
        }
        self.check_member_limits(group, old.is_none())?;
        let growth_bytes = member.size_bytes().saturating_sub(old.map_or(0, Member::size_bytes));
        self.admit_classic_bytes(group, growth_bytes)?;
        match old {
            None => self.admit(name, growth_bytes),
            // Metadata grow with the member's assignment. A refusal would hold up the rebalance.
            Some(_) => self.admit_assignments(growth_bytes),
        }
    }

    /// Classic members choose how large their metadata and assignments are. So those of one group get only half of the
    /// coordinator's memory, and the other groups can still gain members and be assigned partitions.
    fn admit_classic_bytes(&self, group: &Group, needed_bytes: usize) -> Result<(), Error> {
        let (used_bytes, bytes_max) = (group.membership_bytes(), self.options.state_bytes_max / 2);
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
    pub(super) fn sync(&mut self, id: RequestId, sync: &SyncAssignment) -> Result<Option<Reply>, Error> {
        let SyncAssignment { group: name, member, instance, generation, user, .. } = sync;
        self.check_generation(name, self.classic_member(name, member, instance, user)?, *generation)?;
        let group = self.group(name)?;
        if !group.is_classic() {
            return self.sync_as_guest(sync).map(Reply::Synced).map(Some);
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
            self.assign(name, &sync.assignments)?;
        }
        self.supersede_hold(name, member);
        self.barriers.arrive(name, member);
        self.reply_or_hold(id, name, member, Awaited::Assignment, false)
    }

    /// Records the assignments of the present generation, and hands them to the members that wait.
    fn assign(&mut self, name: &str, given: &[MemberAssignment]) -> Result<(), Error> {
        let group = self.group(name)?;
        let of_members = given.iter().filter(|given| group.members.contains_key(&given.member));
        let by_member = BTreeMap::from_iter(of_members.map(|given| (&given.member, &given.assignment)));
        let size_bytes = by_member.values().map(|bytes| bytes.len()).sum();
        self.admit_classic_bytes(group, size_bytes)?;
        self.admit_assignments(size_bytes)?;
        let assignments = by_member
            .into_iter()
            .map(|(member, bytes)| MemberAssignment { member: member.clone(), assignment: copy(bytes) });
        self.record(name, Fact::Assigned(Assignments { assignments: assignments.collect() }));
        self.record_change(name, |info| info.is_syncing = false);
        self.end_holds_of(name);
        Ok(())
    }

    pub(in crate::groups) fn classic_heartbeat(&mut self, heartbeat: &ClassicHeartbeat) -> Result<(), Error> {
        let ClassicHeartbeat { group, member, instance, generation, user } = heartbeat;
        self.check_generation(group, self.classic_member(group, member, instance, user)?, *generation)?;
        if !self.group(group)?.is_classic() {
            return self.heartbeat_as_guest(group, member);
        }
        self.note_heard(group, member);
        if self.group(group)?.phase() == Phase::Joining { Err(rebalancing(group)) } else { Ok(()) }
    }

    pub(super) fn leave_classic(&mut self, leave: &ClassicLeave) -> Result<(), Error> {
        let ClassicLeave { group, member, instance, user } = leave;
        let holder = self.group(group).ok().and_then(|group| group.instances.get(instance));
        let id = holder.filter(|_| member.is_empty()).unwrap_or(member).clone();
        self.classic_member(group, &id, instance, user)?;
        self.remove_member(group, &id, None);
        Ok(())
    }

    /// Checks a member's commit. The coordinator does not know who holds which partition, so the generation alone
    /// decides. While the others join, a member must still be able to commit what it is about to give up.
    pub(super) fn check_classic_commit(&mut self, commit: &Commit) -> Result<(), Error> {
        let Commit { group, member, instance, epoch, .. } = commit;
        let state = self.classic_member(group, member, instance, "")?;
        if !mq_types::planted!("old_generation_commits") {
            self.check_generation(group, state, *epoch)?;
        }
        if !self.group(group)?.is_classic() {
            return Ok(());
        }
        self.note_heard(group, member);
        if self.group(group)?.phase() == Phase::Syncing { Err(rebalancing(group)) } else { Ok(()) }
    }

    /// A member that has yet to get into a generation has epoch 0.
    fn check_generation(&self, name: &str, state: &MemberState, generation: i32) -> Result<(), Error> {
        let present =
            if self.group(name)?.is_classic() { state.member.epoch } else { state.member.first_epoch };
        if generation == present && generation > 0 {
            return Ok(());
        }
        Err(fenced(state, format!("generation {generation} is not the present one; join again")))
    }

    /// The member that a request is from. An empty `instance` or `user` is not checked.
    fn classic_member(
        &self,
        name: &str,
        id: &str,
        instance: &str,
        user: &str,
    ) -> Result<&MemberState, Error> {
        match self.group(name).map_err(|_| unknown_member(name, id))?.instances.get(instance) {
            Some(holder) if holder != id => return Err(instance_in_use(instance, holder)),
            None if !instance.is_empty() => return Err(unknown_member(name, id)),
            _ => {}
        }
        let state = self.member(name, id).ok().filter(|state| state.member.is_classic());
        let state = state.ok_or_else(|| unknown_member(name, id))?;
        check_user(state, user).map(|()| state)
    }

    /// Ends the wait of a request that the member's client has given up. After `Reply::Pending` it would be repeated,
    /// and push out the new request in turn.
    fn supersede_hold(&mut self, name: &str, member: &str) {
        self.refuse_hold(name, member, rebalancing(name));
    }

    fn reply_or_hold(
        &mut self,
        id: RequestId,
        name: &str,
        member: &str,
        awaited: Awaited,
        has_facts: bool,
    ) -> Result<Option<Reply>, Error> {
        self.note_heard(name, member);
        let reply = self.classic_reply(name, member, awaited)?;
        // A held request is refused when the term ends, so it must have changed nothing.
        if reply != Reply::Pending(()) || has_facts {
            return Ok(Some(reply));
        }
        self.hold(id, name, member, awaited);
        Ok(None)
    }

    /// The reply to a join or a sync as things stand. Each change of the phase ends all holds of the group, so a held
    /// sync is always of the present generation.
    pub(super) fn classic_reply(&mut self, name: &str, id: &str, awaited: Awaited) -> Result<Reply, Error> {
        let (member, group) = (&self.member(name, id)?.member, self.group(name)?);
        let reply = match (awaited == Awaited::Generation, group.phase()) {
            (true, Phase::Joining) | (false, Phase::Syncing) => return Ok(Reply::Pending(())),
            (true, _) => Reply::Joined(group.joined(id)),
            (false, Phase::Joining) => return Err(rebalancing(name)),
            (false, Phase::Stable) => Reply::Synced(Synced {
                protocol_type: group.generation.protocol_type.clone(),
                protocol: group.generation.protocol.clone(),
                assignment: member.assignment.clone(),
            }),
        };
        self.note_heard(name, id); // a client sends no heartbeats while it waits
        Ok(reply)
    }
}

impl Group {
    /// Whether the join of `old`, or of its successor, is no reason for a rebalance.
    fn keeps_generation(&self, old: &Member, join: &Join) -> bool {
        let is_stable = self.phase() == Phase::Stable;
        let is_same = if old.id == join.member {
            // A leader joins again when it sees that topics have changed. With `is_new`, a takeover is repeated.
            let asks_for_rebalance = is_stable && self.generation.leader == old.id && !join.is_new;
            old.protocols == join.protocols && !asks_for_rebalance
        } else {
            // Metadata list what a member holds, and so differ after each restart. A leader that has yet to sync would
            // assign to the old id.
            is_stable
                && old.protocols.iter().map(|old| &old.name).eq(join.protocols.iter().map(|new| &new.name))
        };
        is_same && old.protocol_type == join.protocol_type
    }

    fn joined(&self, id: &str) -> Joined {
        let (generation, is_leader) = (&self.generation, self.generation.leader == id);
        let members = self.classic_members().map(|member| JoinedMember {
            id: member.id.clone(),
            instance: member.profile.instance.clone(),
            metadata: member.metadata(&generation.protocol).cloned().unwrap_or_default(),
        });
        Joined {
            generation: generation.number,
            protocol_type: generation.protocol_type.clone(),
            protocol: generation.protocol.clone(),
            leader: generation.leader.clone(),
            members: if is_leader { members.collect() } else { Vec::new() },
            skip_assignment: is_leader && self.phase() == Phase::Stable,
        }
    }
}

/// Bytes for the state. A slice would keep the client's whole request in memory, which nothing is charged for.
fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

pub(super) fn mismatch(group: &str, problem: &'static str) -> Error {
    Error::GroupKindMismatch { group: group.to_owned(), problem }
}

pub(super) fn rebalancing(group: &str) -> Error {
    Error::RebalanceInProgress { group: group.to_owned() }
}

fn instance_in_use(instance: &str, holder: &str) -> Error {
    Error::InstanceInUse { instance: instance.to_owned(), member: holder.to_owned(), retry_after_ms: 0 }
}
