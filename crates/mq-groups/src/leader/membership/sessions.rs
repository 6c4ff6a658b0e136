//! The sessions of members: when each was last heard from, and whether it is late with revoked partitions.
//!
//! Heartbeats are not logged. A new leader gives every member a full session timeout, which is longer than any lease that
//! its predecessor can have granted. So a change of leaders moves no partition.

use super::Membership;
use crate::leader::draft::Draft;
use crate::leader::refusals::{fenced, unknown_member};
use crate::state::State;
use crate::state::group::{Group, MemberState};
use mq_model::api::{Error, RequestId};
use mq_model::config::MemberTiming;
use mq_model::groups::facts::Member;
use mq_model::groups::{Heartbeat, Subscription};
use std::collections::BTreeMap;

/// The heartbeat interval of a small group, in ms. Each full thousand of members adds as much again.
const INTERVAL_MS: u32 = 1_000;

const INTERVAL_MS_MAX: u32 = 5_000;

/// What only the leader knows about the members, by group and id. Times are those of the leader's clock.
#[derive(Default)]
pub(crate) struct Sessions(pub(crate) BTreeMap<String, BTreeMap<String, Session>>);

#[derive(Default)]
pub(crate) struct Session {
    /// When the last heartbeat arrived; `None`: not in this term.
    pub(crate) heard_ms: Option<u64>,
    /// Since when the member has been told of revoked partitions without releasing any, or reporting progress.
    pub(crate) revoking_since_ms: Option<u64>,
    /// The last generation in which a guest has fetched its assignment, as far as this leader has heard.
    pub(crate) synced_generation: i32,
    pub(crate) held: Option<Held>,
}

/// A request whose reply waits for news.
pub(crate) struct Held {
    pub(crate) id: RequestId,
    pub(crate) awaited: Awaited,
    pub(crate) until_ms: u64,
}

/// What a held request waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// A heartbeat waits for another epoch than this one.
    Epoch { session: u64, epoch: i32 },
    /// The join of a classic member waits for the next generation.
    Generation,
    /// The sync of a classic member waits for its assignment.
    Assignment,
}

impl Sessions {
    pub(crate) fn of(state: &State) -> Sessions {
        let mut sessions = Sessions::default();
        for (name, group) in &state.groups {
            group.members.keys().for_each(|id| sessions.add(name, id));
        }
        sessions
    }

    pub(crate) fn add(&mut self, group: &str, id: &str) {
        self.0.entry(group.to_owned()).or_default().entry(id.to_owned()).or_default();
    }

    pub(crate) fn remove(&mut self, group: &str, id: &str) {
        let Some(sessions) = self.0.get_mut(group) else { return };
        sessions.remove(id);
        if sessions.is_empty() {
            self.0.remove(group);
        }
    }

    pub(crate) fn get(&self, group: &str, id: &str) -> &Session {
        &self.0[group][id]
    }

    pub(crate) fn get_mut(&mut self, group: &str, id: &str) -> &mut Session {
        self.0.get_mut(group).and_then(|sessions| sessions.get_mut(id)).expect("every member has a session")
    }

    pub(crate) fn held(&self) -> impl Iterator<Item = (&String, &String, &Held)> {
        self.0.iter().flat_map(|(group, sessions)| {
            sessions.iter().filter_map(move |(id, session)| Some((group, id, session.held.as_ref()?)))
        })
    }
}

/// What the group's configs set for a member. Only Kafka's members, which have no stream and so the session 0, cannot
/// choose their own timeout.
pub(crate) fn configured_timing(
    draft: &Draft,
    name: &str,
    session: u64,
    subscription: &Subscription,
) -> MemberTiming {
    if session != 0 {
        return MemberTiming::default();
    }
    let config = draft.image.group_config(name);
    if subscription.is_sharing() { config.share } else { config.consumer }
}

/// The heartbeat interval that a member is told.
pub(crate) fn told_interval_ms(draft: &Draft, name: &str, group: &Group, member: &Member) -> u32 {
    let configured_ms = configured_timing(draft, name, member.session, &member.subscription).interval_ms;
    // Two concurrent changes of the configs can each be valid, and together leave an interval that is too long.
    configured_ms
        .filter(|ms| *ms < member.profile.session_timeout_ms)
        .unwrap_or_else(|| interval_ms(group, member))
}

/// The default heartbeat interval. A lease lasts four of them at least: a held reply renews it only after two.
pub(crate) fn interval_ms(group: &Group, member: &Member) -> u32 {
    let by_size_ms = INTERVAL_MS * (1 + group.members.len() as u32 / 1_000);
    by_size_ms.min(INTERVAL_MS_MAX).min(member.profile.session_timeout_ms / 6)
}

/// Starts the rebalance timeout of a member that is told of revoked partitions, and stops that of one without any.
pub(crate) fn note_told(draft: &Draft, membership: &mut Membership, group: &str, id: &str) {
    let is_revoking = !draft.state.groups[group].members[id].revoking.is_empty();
    let since_ms = &mut membership.sessions.get_mut(group, id).revoking_since_ms;
    *since_ms = is_revoking.then(|| since_ms.unwrap_or(draft.clock_ms));
}

pub(crate) fn is_overdue(draft: &Draft, membership: &Membership, group: &str, state: &MemberState) -> bool {
    let since_ms = membership.sessions.0[group][&state.member.id].revoking_since_ms;
    let timeout_ms = u64::from(state.member.profile.rebalance_timeout_ms);
    // A member that releases its partitions when the timeout is over gets the time to say so.
    !state.revoking.is_empty()
        && since_ms.is_some_and(|ms| draft.clock_ms >= ms + timeout_ms + u64::from(INTERVAL_MS))
}

pub(crate) fn member_in_session<'a>(
    draft: &'a Draft,
    group: &str,
    id: &str,
    session: u64,
    epoch: i32,
) -> Result<&'a MemberState, Error> {
    let state = draft.member(group, id)?;
    if state.member.session != session {
        return Err(fenced(
            state,
            "has joined again in another session; give each consumer its own member id",
        ));
    }
    if state.member.has_had(epoch) { Ok(state) } else { Err(unknown_member(group, id)) }
}

/// Counts a heartbeat as a sign of life without granting a lease.
pub(crate) fn note_alive(draft: &Draft, membership: &mut Membership, heartbeat: &Heartbeat) {
    let Heartbeat { group, member, session, epoch, .. } = heartbeat;
    if member_in_session(draft, group, member, *session, *epoch).is_ok() {
        note_heard(draft, membership, group, member);
    }
}

pub(crate) fn note_heard(draft: &Draft, membership: &mut Membership, group: &str, member: &str) {
    membership.sessions.get_mut(group, member).heard_ms = Some(draft.clock_ms);
}

pub(crate) fn silent_ms_of(draft: &Draft, membership: &Membership, group: &str, id: &str) -> u64 {
    draft.clock_ms - membership.sessions.0[group][id].heard_ms.unwrap_or(0)
}

pub(crate) fn member_with_epoch<'a>(
    draft: &'a Draft,
    group: &str,
    id: &str,
    epoch: i32,
) -> Result<&'a MemberState, Error> {
    let state = draft.member(group, id)?;
    if !state.member.has_had(epoch) {
        return Err(fenced(
            state,
            format!("epoch {epoch} is not from its current session; rejoin the group"),
        ));
    }
    Ok(state)
}
