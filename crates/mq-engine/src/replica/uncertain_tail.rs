//! A replica of a partition that may have lost the end of its log, and fetches it from a leader. `mq-raft` has the rules
//! for its vote.

use super::core::Core;
use mq_raft::Member;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Body, Message};

fn uncertain_member(core: &Core) -> Option<&Member> {
    core.member.as_ref().filter(|member| member.has_uncertain_tail())
}

/// Without a leader, the replica is of as little use to an election as a lost one, and operators must see that. The controller
/// is not told, since it would have the replica replaced.
pub(super) fn health_in_view(core: &Core, health: ReplicaHealth) -> ReplicaHealth {
    match uncertain_member(core) {
        Some(member) if member.leader().is_none() => ReplicaHealth::Lost(LostReason::CorruptEnd),
        _ => health,
    }
}

/// Whether an append shows that the leader no longer has the contents of the tail. Compaction and healing empty entries that
/// all members have acknowledged, and only a new replica gets their effects in a snapshot.
pub(super) fn is_beyond_fetching(core: &Core, append: &Message) -> bool {
    let Some(member) = uncertain_member(core) else { return false };
    let previous_terms = [append.log_term].into_iter().chain(append.entries.iter().map(|entry| entry.term));
    let mut needed =
        append.entries.iter().zip(previous_terms).filter(|(entry, _)| entry.index > member.commit());
    needed.any(|(entry, previous_term)| match &entry.body {
        Body::Data(batch) => batch.is_emptied(),
        // A real no-op begins its term.
        Body::NoOp => entry.term == previous_term,
        _ => false,
    })
}
