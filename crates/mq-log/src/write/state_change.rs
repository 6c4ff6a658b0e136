//! Whether a write changes the state record of its replica, and the rules for its vote and its members.

use crate::format::state_record::ReplicaState;
use mq_types::persist::{Membership, ReplicaWrite, TrimPoint, Vote};

/// Whether a write changes nothing in the state record. Nearly all writes only append entries.
pub(crate) fn has_only_entries(write: &ReplicaWrite) -> bool {
    // All fields are named, so that the compiler reports a new one that is missing here.
    let ReplicaWrite {
        quorum: _,
        replica: _,
        entries: _,
        plausible_time_ms_max: _,
        commit: _,
        segment_size_bytes_max: _,
        forces_members: _,
        quarantine: _,
        create,
        vote,
        install,
        membership,
        accept,
        health,
        snapshot,
        roll,
        swap,
        compaction,
        trim,
        evict,
        delete,
    } = write;
    let has_change = create.is_some() || vote.is_some() || install.is_some() || membership.is_some();
    let has_change = has_change || swap.is_some() || compaction.is_some();
    !(has_change
        || *accept
        || health.is_some()
        || snapshot.is_some()
        || *roll
        || trim.is_some()
        || evict.is_some()
        || *delete)
}

pub(crate) fn check_vote(before: &Vote, after: &Vote) {
    assert!(after.term >= before.term, "the term fell from {} to {}", before.term, after.term);
    let changed = before.voted_for.is_some() && after.voted_for != before.voted_for;
    assert!(after.term > before.term || !changed, "a second vote in term {}", after.term);
}

pub(crate) fn change_membership(next: &mut ReplicaState, write: &ReplicaWrite) {
    let installed = write.install.as_ref().map(|(_, membership): &(TrimPoint, Membership)| membership);
    if let Some(membership) = write.membership.as_ref().or(installed) {
        assert!(
            installed.is_some()
                || write.forces_members
                || membership.conf_index >= next.membership.conf_index,
            "the members of index {} after those of {}",
            membership.conf_index,
            next.membership.conf_index
        );
        next.membership = membership.clone();
        // The operator has given up whatever this log lacks.
        next.lost_tail_term.take_if(|_| write.forces_members);
        let new_start = write.install.as_ref().map(|(start, _)| start.prev_index);
        next.members_are_ahead =
            write.forces_members || new_start.is_some_and(|index| membership.conf_index > index);
    }
}
