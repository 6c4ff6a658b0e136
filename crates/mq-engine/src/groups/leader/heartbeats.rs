//! Heartbeats: their replies, held replies, and the expiry of members that send none.
//!
//! Heartbeats are not logged. A new leader gives every member a full session timeout, which is longer than any lease
//! that its predecessor can have granted. So a change of leaders moves no partition.

use super::classic::mismatch;
use super::{Answer, Leader, check_user, fenced, unknown_member};
use crate::RequestId;
use crate::api::Error;
use crate::groups::command::Member;
use crate::groups::group::{Group, MemberState};
use crate::groups::state::State;
use crate::groups::{Heartbeat, HeartbeatReply, Reply, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The heartbeat interval of a small group, in ms. Each full thousand of members adds as much again.
const INTERVAL_MS: u32 = 1_000;
const INTERVAL_MS_MAX: u32 = 5_000;

/// What only the leader knows about the members, by group and id. Times are those of the leader's clock.
#[derive(Default)]
pub(super) struct Sessions(BTreeMap<String, BTreeMap<String, Session>>);

#[derive(Default)]
pub(super) struct Session {
    /// When the last heartbeat arrived; `None`: not in this term.
    heard_ms: Option<u64>,
    /// Since when the member has been told of revoked partitions without releasing any.
    revoking_since_ms: Option<u64>,
    /// The last generation in which a guest has fetched its assignment, as far as this leader has heard.
    pub(super) synced_generation: i32,
    held: Option<Held>,
}

/// A request whose reply waits for news.
struct Held {
    id: RequestId,
    awaited: Awaited,
    until_ms: u64,
}

/// What a held request waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    /// A heartbeat waits for another epoch than this one.
    Epoch { session: u64, epoch: i32 },
    /// The join of a classic member waits for the next generation.
    Generation,
    /// The sync of a classic member waits for its assignment.
    Assignment,
}

impl Sessions {
    pub(super) fn of(state: &State) -> Sessions {
        let mut sessions = Sessions::default();
        for (name, group) in &state.groups {
            group.members.keys().for_each(|id| sessions.add(name, id));
        }
        sessions
    }

    pub(super) fn add(&mut self, group: &str, id: &str) {
        self.0.entry(group.to_owned()).or_default().entry(id.to_owned()).or_default();
    }

    pub(super) fn remove(&mut self, group: &str, id: &str) {
        let Some(sessions) = self.0.get_mut(group) else { return };
        sessions.remove(id);
        if sessions.is_empty() {
            self.0.remove(group);
        }
    }

    pub(super) fn get(&self, group: &str, id: &str) -> &Session {
        &self.0[group][id]
    }

    pub(super) fn get_mut(&mut self, group: &str, id: &str) -> &mut Session {
        self.0.get_mut(group).and_then(|sessions| sessions.get_mut(id)).expect("every member has a session")
    }

    fn held(&self) -> impl Iterator<Item = (&String, &String, &Held)> {
        self.0.iter().flat_map(|(group, sessions)| {
            sessions.iter().filter_map(move |(id, session)| Some((group, id, session.held.as_ref()?)))
        })
    }
}

/// The member's heartbeat interval. A lease lasts four of them at least: a held reply renews it only after two.
pub(super) fn interval_ms(group: &Group, member: &Member) -> u32 {
    let by_size_ms = INTERVAL_MS * (1 + group.members.len() as u32 / 1_000);
    by_size_ms.min(INTERVAL_MS_MAX).min(member.profile.session_timeout_ms / 6)
}

impl Leader {
    /// The reply to a heartbeat; `None`: it is held.
    pub(super) fn heartbeat(
        &mut self,
        id: RequestId,
        heartbeat: &Heartbeat,
    ) -> Result<Option<HeartbeatReply>, Error> {
        let &Heartbeat { ref group, ref member, session, epoch, .. } = heartbeat;
        if let Ok(state) = self.member(group, member) {
            if state.member.is_classic() {
                return Err(mismatch(group, "its member with this id uses Kafka's classic protocol"));
            }
            check_user(state, &heartbeat.profile.user)?;
        }
        if let Some(leave) = heartbeat.leave {
            return self.leave(heartbeat, leave).map(|()| Some(HeartbeatReply::default()));
        }
        let facts_bytes = self.facts_bytes;
        let released =
            if epoch == 0 { self.first_heartbeat(heartbeat)? } else { self.later_heartbeat(heartbeat)? };
        self.release_for(group, member, &released);
        self.end_hold(group, member);
        let reply = self.heartbeat_reply(group, member, session, epoch)?;
        if self.is_overdue(group, self.member(group, member)?) {
            // If a join renewed the lease, a member could keep revoked partitions for ever by joining again and again.
            return Ok(Some(HeartbeatReply { lease_ms: 0, ..reply }));
        }
        let known = self.sessions.get_mut(group, member);
        // The first reply of a term is not held: the election has used up a part of the member's lease.
        let is_first = known.heard_ms.replace(self.clock_ms).is_none();
        if is_first || reply.epoch != epoch || heartbeat.max_wait_ms == 0 || self.facts_bytes > facts_bytes {
            return Ok(Some(reply));
        }
        let until_ms = self.clock_ms + u64::from(heartbeat.max_wait_ms.min(reply.interval_ms));
        known.held = Some(Held { id, awaited: Awaited::Epoch { session, epoch }, until_ms });
        Ok(None)
    }

    pub(super) fn release_for(&mut self, group: &str, member: &str, released: &[TopicPartition]) {
        if !released.is_empty() {
            self.sessions.get_mut(group, member).revoking_since_ms = None;
            self.release(group, released);
        }
    }

    /// Starts the rebalance timeout of a member that is told of revoked partitions, and stops that of one without any.
    pub(super) fn note_told(&mut self, group: &str, id: &str) {
        let is_revoking = !self.draft.groups[group].members[id].revoking.is_empty();
        let since_ms = &mut self.sessions.get_mut(group, id).revoking_since_ms;
        *since_ms = is_revoking.then(|| since_ms.unwrap_or(self.clock_ms));
    }

    /// Lets a member join. Returns the partitions that it releases: those that an earlier session has kept for too
    /// long. Within one session a join releases nothing, since it may be a late copy while the member is reading.
    fn first_heartbeat(&mut self, heartbeat: &Heartbeat) -> Result<Vec<TopicPartition>, Error> {
        let Heartbeat { group, member, session, .. } = heartbeat;
        let old = self.member(group, member).ok();
        let old = old.filter(|old| old.member.session != *session && self.is_overdue(group, old));
        let released = old.into_iter().flat_map(|old| &old.revoking).copied().collect();
        self.join(heartbeat).map(|()| released)
    }

    /// Takes the heartbeat of a member that has joined. Returns the partitions that it releases.
    fn later_heartbeat(&mut self, heartbeat: &Heartbeat) -> Result<Vec<TopicPartition>, Error> {
        let Heartbeat { group, member, .. } = heartbeat;
        let state = self.member_in_session(group, member, heartbeat.session, heartbeat.epoch)?;
        let mut released = Vec::new();
        if let Some(owned) = heartbeat.owned.as_ref().filter(|_| !state.revoking.is_empty()) {
            let owned: BTreeSet<TopicPartition> = owned.partitions.iter().copied().collect();
            let holdings = &self.group(group)?.holdings;
            // A heartbeat from before the revocation may lack the partition because the member had yet to get it.
            released.extend(state.revoking.difference(&owned).filter(|partition| {
                holdings[*partition].revoked_epoch <= Some(heartbeat.epoch)
                    || mq_types::planted!("late_heartbeat_releases")
            }));
        }
        if released.is_empty() && self.is_overdue(group, state) {
            // The member has a lease, so its partitions cannot move before it releases them or its session expires.
            return Err(unknown_member(group, member));
        }
        if let Some(subscription) =
            heartbeat.subscription.as_ref().filter(|new| **new != state.member.subscription)
        {
            self.put_member(
                group,
                Member { subscription: subscription.clone(), ..(*state.member).clone() },
                None,
            )?;
        }
        Ok(released)
    }

    pub(super) fn is_overdue(&self, group: &str, state: &MemberState) -> bool {
        let since_ms = self.sessions.0[group][&state.member.id].revoking_since_ms;
        let timeout_ms = u64::from(state.member.profile.rebalance_timeout_ms);
        // A member that releases its partitions when the timeout is over gets the time to say so.
        !state.revoking.is_empty()
            && since_ms.is_some_and(|ms| self.clock_ms >= ms + timeout_ms + u64::from(INTERVAL_MS))
    }

    pub(super) fn member_in_session(
        &self,
        group: &str,
        id: &str,
        session: u64,
        epoch: i32,
    ) -> Result<&MemberState, Error> {
        let state = self.member(group, id)?;
        if state.member.session != session {
            return Err(fenced(
                state,
                "has joined again in another session; give each consumer its own member id",
            ));
        }
        if state.member.has_had(epoch) { Ok(state) } else { Err(unknown_member(group, id)) }
    }

    fn heartbeat_reply(
        &mut self,
        name: &str,
        id: &str,
        session: u64,
        epoch: i32,
    ) -> Result<HeartbeatReply, Error> {
        let state = if epoch == 0 {
            self.member(name, id)?
        } else {
            self.member_in_session(name, id, session, epoch)?
        };
        let (group, member, is_revoking) = (self.group(name)?, &state.member, !state.revoking.is_empty());
        let reply = HeartbeatReply {
            epoch: member.epoch,
            interval_ms: interval_ms(group, member),
            lease_ms: member.profile.session_timeout_ms / 3 * 2,
            rebalance_timeout_ms: member.profile.rebalance_timeout_ms,
            assignment: (member.epoch != epoch || is_revoking).then(|| group.assignment(state)),
            subscription: (member.subscription.is_sharing()
                || session == 0 && !member.profile.user.is_empty())
            .then(|| member.subscription.clone()),
        };
        self.note_told(name, id);
        Ok(reply)
    }

    /// Counts a heartbeat as a sign of life without granting a lease.
    pub(in crate::groups) fn note_alive(&mut self, heartbeat: &Heartbeat) {
        let Heartbeat { group, member, session, epoch, .. } = heartbeat;
        if self.member_in_session(group, member, *session, *epoch).is_ok() {
            self.note_heard(group, member);
        }
    }

    pub(super) fn note_heard(&mut self, group: &str, member: &str) {
        self.sessions.get_mut(group, member).heard_ms = Some(self.clock_ms);
    }

    pub(super) fn silent_ms(&self, group: &str, id: &str) -> u64 {
        self.clock_ms - self.sessions.0[group][id].heard_ms.unwrap_or(0)
    }

    /// Holds a request for one heartbeat interval. The member must have no other held request.
    pub(super) fn hold(&mut self, id: RequestId, name: &str, member: &str, awaited: Awaited) {
        let group = &self.draft.groups[name];
        let until_ms = self.clock_ms + u64::from(interval_ms(group, &group.members[member].member));
        self.sessions.get_mut(name, member).held = Some(Held { id, awaited, until_ms });
    }

    /// Answers the member's held request, if there is one.
    pub(super) fn end_hold(&mut self, group: &str, member: &str) {
        let Some(Held { id, awaited, .. }) = self.sessions.get_mut(group, member).held.take() else { return };
        let outcome = match awaited {
            Awaited::Epoch { session, epoch } => {
                self.heartbeat_reply(group, member, session, epoch).map(Reply::Heartbeat)
            }
            Awaited::Generation | Awaited::Assignment => self.classic_reply(group, member, awaited),
        };
        self.answer(Answer { id, outcome, has_facts: false });
    }

    /// Refuses the member's held request, if there is one.
    pub(super) fn refuse_hold(&mut self, group: &str, member: &str, error: Error) {
        if let Some(Held { id, .. }) = self.sessions.get_mut(group, member).held.take() {
            self.answer(Answer { id, outcome: Err(error), has_facts: false });
        }
    }

    /// Answers the held requests of all members of a group.
    pub(super) fn end_holds_of(&mut self, group: &str) {
        for member in Vec::from_iter(self.draft.groups[group].members.keys().cloned()) {
            self.end_hold(group, &member);
        }
    }

    /// Answers the held requests that are due by this time on the leader's clock.
    pub(in crate::groups) fn end_holds(&mut self, due_ms: u64) {
        let due = self.sessions.held().filter(|(_, _, held)| held.until_ms <= due_ms);
        for (group, member) in due.map(|(group, id, _)| (group.clone(), id.clone())).collect::<Vec<_>>() {
            self.end_hold(&group, &member);
        }
    }

    pub(in crate::groups) fn held_requests(&self) -> impl Iterator<Item = RequestId> {
        self.sessions.held().map(|(_, _, held)| held.id)
    }

    pub(super) fn expire_sessions(&mut self) {
        let mut expired = Vec::new();
        for (name, sessions) in &self.sessions.0 {
            let members = &self.draft.groups[name].members;
            assert_eq!(members.len(), sessions.len(), "every member of {name} has a session");
            for ((id, session), state) in sessions.iter().zip(members.values()) {
                if self.clock_ms
                    >= session.heard_ms.unwrap_or(0) + u64::from(state.member.profile.session_timeout_ms)
                {
                    expired.push((name.clone(), id.clone()));
                }
            }
        }
        for (group, id) in expired {
            self.remove_member(&group, &id, None);
            self.end_decision();
        }
    }
}
