//! The rebalances of classic groups. Each has two *barriers*: all members join, and then all sync.
//!
//! ```text
//!              all have joined: the generation is logged           the leader syncs: the assignments are logged
//!  joining ──────────────────────────────────────────► syncing ──────────────────────────────────────────► stable
//!     ▲                                                   │                                                  │
//!     └──────────────── a member comes, goes or changes ──┴────────────────── or the leader joins again ─────┘
//! ```
//!
//! The phase and the members are in the log; who has reached a barrier is not. The coordinator's next leader learns
//! that from the repeated requests, and gives the others a full rebalance timeout.

use super::Membership;
use super::members::remove_member;
use super::replies::end_holds_of;
use super::schedule::{DELAY_MS_MAX, QUIET_MS};
use crate::leader::draft::Draft;
use crate::state::group::Phase;
use mq_model::groups::GroupKind;
use mq_model::groups::facts::{Fact, Generation, Member};

/// Begins a rebalance, unless the members are joining already. The group becomes a classic one by this.
pub(crate) fn call_for_joins(draft: &mut Draft, membership: &mut Membership, name: &str) {
    let group = &draft.state.groups[name];
    let is_empty = group.members.is_empty();
    let is_joining = group.phase() == Phase::Joining && membership.barriers.by_group.contains_key(name);
    draft.record_change(name, |info| {
        info.kind = GroupKind::Classic.into();
        info.is_self_assigned = false;
        info.needs_rebalance = true;
        info.is_syncing = false;
    });
    if is_empty {
        membership.barriers.by_group.remove(name);
    } else if !is_joining {
        membership.barriers.begin(name, draft.clock_ms);
        end_holds_of(draft, membership, name);
    }
}

/// Notes a join while the group is joining, and begins the next generation if it was the last one.
pub(crate) fn count_join(
    draft: &mut Draft,
    membership: &mut Membership,
    name: &str,
    id: &str,
    is_added: bool,
) {
    let barrier = membership.barriers.by_group.get_mut(name).expect("a group that is joining has a barrier");
    if is_added && (draft.state.groups[name].members.len() == 1 || barrier.gathers_until_ms.is_some()) {
        barrier.gathers_until_ms = Some((draft.clock_ms + QUIET_MS).min(barrier.began_ms + DELAY_MS_MAX));
    }
    barrier.arrived.insert(id.to_owned());
    if have_all_arrived(draft, membership, name) {
        begin_generation(draft, membership, name);
    }
}

/// Ends the barriers that all members have reached, and those whose time is over.
pub(crate) fn end_due_barriers(draft: &mut Draft, membership: &mut Membership) {
    for name in Vec::from_iter(membership.barriers.by_group.keys().cloned()) {
        let (group, began_ms) = (&draft.state.groups[&name], membership.barriers.by_group[&name].began_ms);
        let timeout_ms = group.classic_members().map(|member| member.profile.rebalance_timeout_ms).max();
        let is_overdue = draft.clock_ms >= began_ms + u64::from(timeout_ms.unwrap_or(0));
        match (group.phase(), have_all_arrived(draft, membership, &name)) {
            (Phase::Joining, true) => begin_generation(draft, membership, &name),
            (Phase::Stable, true) => drop(membership.barriers.by_group.remove(&name)),
            (Phase::Joining, false) if is_overdue => {
                // A static member may be restarting. It gets its share, and stays until its session expires.
                remove_late_members(draft, membership, &name, |member| member.profile.instance.is_empty());
                begin_generation(draft, membership, &name);
            }
            _ if is_overdue => remove_late_members(draft, membership, &name, |_| true),
            _ => {}
        }
        draft.end_decision();
    }
}

fn have_all_arrived(draft: &Draft, membership: &Membership, name: &str) -> bool {
    let barrier = &membership.barriers.by_group[name];
    barrier.arrived.len() == draft.state.groups[name].members.len()
        && barrier.gathers_until_ms.is_none_or(|until_ms| draft.clock_ms >= until_ms)
}

fn remove_late_members(
    draft: &mut Draft,
    membership: &mut Membership,
    name: &str,
    filter: impl Fn(&Member) -> bool,
) {
    let members = draft.state.groups[name].classic_members();
    let late = members.filter(|member| membership.barriers.awaits(name, &member.id) && filter(member));
    for id in Vec::from_iter(late.map(|member| member.id.clone())) {
        remove_member(draft, membership, name, &id, None);
    }
}

/// Records the next generation, and answers the joins. Does nothing while no member has joined that could lead.
fn begin_generation(draft: &mut Draft, membership: &mut Membership, name: &str) {
    let group = &*draft.state.groups[name];
    let joined = group.classic_members().filter(|member| !membership.barriers.awaits(name, &member.id));
    // Some assignors keep what they know in the leader's memory, so the leader stays if it can.
    let leader = joined.min_by_key(|member| (member.id != group.generation.leader, member.joined_at_ms));
    let Some(leader) = leader else { return };
    let generation = Generation {
        number: group.next_epoch(),
        protocol_type: leader.protocol_type.clone(),
        protocol: group.elect_protocol(leader).to_owned(),
        leader: leader.id.clone(),
    };
    draft.record(name, Fact::Generation(generation));
    draft.record_change(name, |info| {
        info.needs_rebalance = false;
        info.is_syncing = true;
        info.rebalance_count += 1;
    });
    membership.barriers.begin(name, draft.clock_ms);
    end_holds_of(draft, membership, name);
}
