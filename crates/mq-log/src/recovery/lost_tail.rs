//! Keeps the log of a replica that has lost nothing but an unknown number of its last entries.
//!
//! A lost replica is replaced, and its successor copies the whole log. But this one still knows its term and its vote, and so
//! the latest term of the missing entries. `mq-raft` lets it follow a leader of a later term, and keeps it out of elections
//! until it has caught up with that leader.

use crate::DiskFile;
use crate::recovery::replica_recovery::FoundReplica;
use mq_types::persist::{LostReason, ReplicaHealth, Vote};
use mq_types::{Index, Term, planted};

/// Turns a lost replica into one with an uncertain tail, if that is possible. `stored` is its health before this recovery.
pub(super) fn keep_log<F: DiskFile>(found: &mut FoundReplica<F>, stored: ReplicaHealth) {
    // The controller may already be replacing a replica that was lost before.
    if matches!(stored, ReplicaHealth::Lost(_)) || !lacks_only_tail(found) {
        return;
    }
    found.found_log.lost = None;
    found.found_log.needs_new_segment = true;

    let is_damaged = found.found_log.is_damaged || found.tail.has_corrupt_frame;
    let state = &mut found.state;
    state.health = if is_damaged { ReplicaHealth::Damaged } else { stored };
    if found.unchanged_tail_term.is_some() {
        state.lost_tail_term = found.unchanged_tail_term;
        return;
    }
    state.lost_tail_term = Some(state.vote.term);
    // The leader of the old term would never send entries again that this replica has acknowledged.
    if !planted!("damaged_tail_keeps_its_term") {
        state.vote = Vote { term: Term(state.vote.term.0 + 1), voted_for: None };
    }
}

/// Whether the rest is a log that the replica once had, and that other voters can complete.
fn lacks_only_tail<F: DiskFile>(found: &FoundReplica<F>) -> bool {
    let Some((_, active)) = &found.found_log.newest else { return false };
    let state = &found.state;
    let needed_index =
        state.members_index().max(state.snapshot_index.unwrap_or(Index(0))).max(active.last.commit);

    // The controller and the coordinators have short logs, which cost little to replace.
    state.quorum.is_partition()
        && state.has_other_voters()
        && found.found_log.lost == Some(LostReason::CorruptEnd)
        && !found.found_log.is_outdated
        && !found.tail.is_cut_short
        && needed_index <= active.last.index
        && state.start.log_start <= active.last.end_offset()
}
