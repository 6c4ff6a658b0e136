//! Who is a member of a group, and which partitions it holds.
//!
//! - `members` adds and removes members. `heartbeats` has the requests of KIP-848, and `classic` those of Kafka's older protocol.
//! - `rebalance` moves partitions between members, and `barriers` has the rebalances that a classic member leads.
//! - `mixed` and `migration` are for groups that have both kinds of members.

pub(crate) mod arrivals;
pub(crate) mod barriers;
pub(crate) mod classic;
pub(crate) mod heartbeats;
pub(crate) mod members;
pub(crate) mod migration;
pub(crate) mod mixed;
pub(crate) mod rebalance;
pub(crate) mod replies;
pub(crate) mod schedule;
pub(crate) mod sessions;

use crate::patterns::{Budget, Patterns};
use crate::state::State;
use arrivals::Barriers;
use schedule::Schedule;
use sessions::Sessions;
use std::collections::BTreeMap;

/// What only the leader knows about members. None of it is logged, so the next leader begins anew.
#[derive(Default)]
pub(crate) struct Membership {
    pub(crate) sessions: Sessions,
    pub(crate) schedule: Schedule,
    pub(crate) barriers: Barriers,
    pub(crate) patterns: Patterns,
    /// What the requests of each user may spend on patterns until the next tick.
    pub(crate) pattern_budgets: BTreeMap<String, Budget>,
}

impl Membership {
    pub(crate) fn of(state: &State) -> Membership {
        Membership { sessions: Sessions::of(state), barriers: Barriers::of(state), ..Membership::default() }
    }
}
