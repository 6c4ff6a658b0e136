//! Membership changes of a quorum.
//!
//! ```text
//!   propose_membership ─► committed ─► Work.membership ─► (the owner records it) ─► membership_applied
//! ```
//!
//! The owner gets no committed entries between the last two steps. So the recorded members and the applied entries
//! always belong to the same index, and no change is applied a second time after a restart.

use super::Member;
use crate::membership::{self, MembershipTarget, ProposeMembershipError};
use crate::options::LEARNER_APPENDS_IN_FLIGHT_MAX;
use crate::peers::Peer;
use crate::work::MembershipChange;
use crate::{convert, work};
use bytes::Bytes;
use mq_types::persist::{Membership, Snapshot};
use mq_types::{Body, Entry, EntryKind, EntryMeta, Index, Message, ReplicaId};
use raft::eraftpb::ConfChangeV2;
use raft::{ProgressState, SnapshotStatus};

/// A membership change that the owner is recording now.
pub(super) struct PendingChange {
    change: ConfChangeV2,
    membership: Membership,
}

impl Member {
    /// Proposes that the quorum have these members. A difference of one replica is a single step. A larger one leads
    /// to a joint configuration; once that is applied, leave it by [`Member::leave_joint`].
    ///
    /// A new member's log begins empty ([`mq_types::persist::TrimPoint::ZERO`]). Add it as a learner first and make it
    /// a voter when it has caught up: a voter raises the size of a majority at once, but cannot acknowledge new
    /// entries before it has the old ones.
    pub fn propose_membership(&mut self, target: &MembershipTarget) -> Result<(), ProposeMembershipError> {
        self.check_may_change()?;
        if self.is_joint() {
            return Err(ProposeMembershipError::Joint);
        }
        let change = membership::change_to(self.membership(), target)?;
        self.propose_change(&change);
        Ok(())
    }

    /// Proposes to leave the joint configuration.
    pub fn leave_joint(&mut self) -> Result<(), ProposeMembershipError> {
        self.check_may_change()?;
        if !self.is_joint() {
            return Err(ProposeMembershipError::NotJoint);
        }
        self.propose_change(&ConfChangeV2::default());
        Ok(())
    }

    /// Applies the membership change that the owner was given last. Call it when the new members are recorded durably
    /// and every entry before the change is applied. The change then counts as applied too. A leader that is no
    /// longer a voter steps down.
    pub fn membership_applied(&mut self) {
        let pending = self.pending_change.take();
        let PendingChange { change, membership } = *pending.expect("no membership change is being recorded");
        let index = membership.conf_index;
        let applied = self.applied_index();
        assert_eq!(
            applied.next(),
            index,
            "membership change {index} takes effect, but only entries up to {applied} are applied"
        );
        // Set the members first: `apply_conf_change` may send an install snapshot to a new member at once, and it
        // contains them.
        self.node.mut_store().set_membership(membership);
        let conf_state = self.node.apply_conf_change(&change);
        let conf_state = conf_state.expect("the change was checked against the same members");
        assert_eq!(&convert::membership_from_raft(&conf_state, index), self.membership());
        self.peer_activity.retain(|peer| self.node.raft.prs().get(peer.0).is_some());
        self.delivered = index;
        self.node.advance_apply_to(index.0);
        self.node.mut_store().applied(index);
        if self.is_leader() && !self.node.raft.promotable() {
            // The `raft` crate would look up the leader's own progress, which the change has removed.
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, raft::INVALID_ID);
        }
        self.update_peer_limits();
        self.pin_election_timeout();
    }

    /// The members as of the last applied change. An install snapshot may bring members that are newer than its last
    /// entry.
    pub fn membership(&self) -> &Membership {
        self.node.store().membership()
    }

    /// Whether a membership change is under way, as far as this member knows. True also for a new leader until it has
    /// applied all entries that it had when it was elected, since one of them may be a change.
    pub fn is_membership_pending(&self) -> bool {
        self.pending_change.is_some() || self.is_leader() && self.node.raft.has_pending_conf()
    }

    /// The replication progress of each peer, in order of their ids. Empty unless this member leads.
    pub fn peers(&self) -> Vec<Peer> {
        let ids = self.node.raft.prs().iter().map(|(&id, _)| ReplicaId(id));
        let mut peers: Vec<Peer> = ids.filter_map(|id| self.peer(id)).collect();
        peers.sort_unstable_by_key(|peer| peer.replica);
        peers
    }

    /// The replication progress of one peer; `None`: it is no peer, or this member does not lead.
    pub fn peer(&self, replica: ReplicaId) -> Option<Peer> {
        if !self.is_leader() || replica == self.options.replica {
            return None;
        }
        self.node.raft.prs().get(replica.0).map(|progress| Peer {
            replica,
            matched: Index(progress.matched),
            committed: Index(progress.committed_index),
            silent_ticks: self.peer_activity.silent_ticks(replica),
            election_ticks: self.options.election_ticks,
            priority: self.peer_activity.priority(replica),
        })
    }

    /// Reports that a snapshot of the image is durable. From now on it is sent to peers that need trimmed entries. It
    /// must not cover entries that are not applied.
    pub fn image_snapshot_stored(&mut self, snapshot: Snapshot) {
        if self.pending_install.is_none() {
            self.node.mut_store().image_snapshot_stored(snapshot);
        }
    }

    /// Computes the members after a committed membership entry, for the owner to record.
    pub(super) fn begin_membership_change(
        &mut self,
        meta: EntryMeta,
        encoded: &[u8],
    ) -> work::MembershipChange {
        let change = membership::decode(encoded).expect("changes are decoded before they are appended");
        let membership = membership::after_change(self.node.raft.prs(), &change, meta.index);
        let membership = membership.expect("the leader has checked the change against the same members");
        self.pending_change = Some(Box::new(PendingChange { change, membership: membership.clone() }));
        MembershipChange { meta, membership }
    }

    /// Adjusts what depends on the members: the memory for entries that peers may need, and the window of appends to
    /// each peer.
    pub(super) fn update_peer_limits(&mut self) {
        let has_peers = self.node.raft.prs().iter().any(|(&id, _)| id != self.options.replica.0);
        let cached_bytes_max = if has_peers { self.options.limits.cached_bytes_max } else { 0 };
        self.node.mut_store().set_cached_bytes_max(cached_bytes_max);

        let voter_max = self.options.limits.appends_in_flight_max;
        let learner_max = voter_max.min(LEARNER_APPENDS_IN_FLIGHT_MAX);
        let learners = self.membership().learners.clone();
        let ids: Vec<u64> = self.node.raft.prs().iter().map(|(&id, _)| id).collect();
        for id in ids {
            let max = if learners.contains(&ReplicaId(id)) { learner_max } else { voter_max };
            self.node.raft.adjust_max_inflight_msgs(id, max);
        }
    }

    /// Advances the leader's view of its peers by one tick. An install snapshot that is not answered in time
    /// is reported as lost, or the `raft` crate would wait for the answer for ever.
    pub(super) fn tick_peers(&mut self) {
        if !self.is_leader() {
            self.peer_activity.forget();
            return;
        }
        let own = self.options.replica.0;
        let peers = self.node.raft.prs().iter().filter(|(id, _)| **id != own);
        let peers = peers.map(|(&id, peer)| (ReplicaId(id), peer.state == ProgressState::Snapshot));
        let image_bytes = self.node.store().image_bytes();
        for peer in self.peer_activity.tick(peers, image_bytes, self.options.election_ticks) {
            if mq_types::planted!("lost_install_snapshot_never_reported") {
                continue;
            }
            self.node.report_snapshot(peer.0, SnapshotStatus::Failure);
        }
    }

    /// Truncates an append before a second membership change while the first is not recorded here. The leader sends
    /// the rest again later.
    ///
    /// A leader proposes the second change only when the first is committed, but this member knows that only in
    /// memory. After a crash it would have both changes in its log and neither recorded: it could campaign and commit
    /// among the old voters. Majorities of configurations that are two changes apart need not overlap.
    pub(super) fn defer_second_membership_change(&self, message: &mut Message) {
        let mut changes = self.membership_changes_in(message).map(|(at, ..)| at);
        let Some(first) = changes.next() else { return };
        let second = changes.next();
        drop(changes);
        let left_out = if self.has_unapplied_change(message.index) { Some(first) } else { second };
        if let Some(at) = left_out {
            message.entries.truncate(at);
        }
    }

    /// The membership changes in an append that have not taken effect here: position in the message, index, encoded
    /// change.
    pub(super) fn membership_changes_in<'m>(
        &self,
        message: &'m Message,
    ) -> impl Iterator<Item = (usize, Index, &'m Bytes)> + use<'m> {
        let conf_index = self.membership().conf_index;
        message.entries.iter().enumerate().filter_map(move |(at, entry)| match &entry.body {
            Body::Membership(change) if entry.index > conf_index => Some((at, entry.index, change)),
            _ => None,
        })
    }

    /// Whether the log has a membership change, at `until` or before, that has not taken effect.
    pub(super) fn has_unapplied_change(&self, until: Index) -> bool {
        let storage = self.node.store();
        let after = self.membership().conf_index.max(storage.applied_index());
        let unwritten = self.node.raft.raft_log.unstable_entries().iter();
        let mut unwritten = unwritten.filter(|entry| entry.index > after.0 && entry.index <= until.0);
        let written = (after.next().0..=until.0.min(storage.last_index().0)).map(Index);
        let mut written = written.filter_map(|index| storage.cached(index));
        written.any(|cached| cached.meta.kind == EntryKind::Membership)
            || unwritten.any(|entry| entry.get_entry_type() == convert::entry_type(EntryKind::Membership))
    }

    fn is_joint(&self) -> bool {
        !self.membership().voters_outgoing.is_empty()
    }

    /// Checks what the `raft` crate would check too: but it replaces a change that it refuses by an empty entry.
    fn check_may_change(&self) -> Result<(), ProposeMembershipError> {
        if !self.is_leader() {
            return Err(ProposeMembershipError::NotLeader { leader: self.leader() });
        }
        if let Some(to) = self.node.raft.lead_transferee {
            return Err(ProposeMembershipError::TransferringLeadership { to: ReplicaId(to) });
        }
        if self.is_membership_pending() {
            return Err(ProposeMembershipError::Pending { until: Index(self.node.raft.pending_conf_index) });
        }
        Ok(())
    }

    /// Proposes a change that was checked to be possible. The entry takes its offset and time from the end of the
    /// log.
    fn propose_change(&mut self, change: &ConfChangeV2) {
        let index = self.last_index().next();
        let possible = membership::after_change(self.node.raft.prs(), change, index);
        possible.expect("the change was computed from the present members");
        let log_end = self.log_end();
        let entry = Entry {
            index,
            term: self.term(),
            base_offset: log_end.next_offset,
            appended_at_ms: log_end.last_appended_at_ms,
            body: Body::Membership(membership::encode(change).into()),
        };
        self.step_proposal(vec![convert::entry_to_raft(&entry)]);
        assert_eq!(
            self.node.raft.pending_conf_index, index.0,
            "the `raft` crate did not accept the proposal as a membership change"
        );
    }
}
