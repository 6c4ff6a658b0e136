//! Who is a member of a group, and which partitions it holds.
//!
//! - `members` adds and removes members. `heartbeats` has the requests of KIP-848, and `classic` those of Kafka's older protocol.
//! - `rebalance` moves partitions between members, and `barriers` has the rebalances that a classic member leads.
//! - `mixed` and `migration` are for groups that have both kinds of members.
//! - `leases` times the locks of self-assigned groups, whose rules are in `leader/self_assigned`.

pub(crate) mod arrivals;
pub(crate) mod barriers;
pub(crate) mod classic;
pub(crate) mod heartbeats;
pub(crate) mod leases;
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
use leases::Leases;
use mq_model::groups::TopicPartition;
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
    /// By self-assigned group. A group without members has no entry in this map, nor in the next.
    pub(crate) leases: BTreeMap<String, Leases>,
    /// By self-assigned group, the member that has last committed each partition.
    pub(crate) readers: BTreeMap<String, BTreeMap<TopicPartition, Reader>>,
    /// What the requests of each user may spend on patterns until the next tick.
    pub(crate) pattern_budgets: BTreeMap<String, Budget>,
}

/// The member that reads a partition, as far as commits tell.
pub(crate) struct Reader {
    pub(crate) member: String,
    /// In ms since the Unix epoch.
    pub(crate) since_ms: i64,
}

impl Membership {
    pub(crate) fn of(state: &State) -> Membership {
        Membership {
            sessions: Sessions::of(state),
            barriers: Barriers::of(state),
            leases: Leases::inherited(state),
            ..Membership::default()
        }
    }
}
