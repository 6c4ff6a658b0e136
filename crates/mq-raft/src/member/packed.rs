//! A member at rest, reduced to the numbers from which it can be built again. The `raft` crate's node takes several KiB.
//!
//! An unpacked member is the one that was packed, after a pause in which messages were lost and its timers began again.
//! Raft allows all that, so a leader goes on leading in its term. That holds only within one process: a leader that has
//! crashed may have sent entries that its disk lacks.

use super::{Member, Priority};
use crate::convert::LogEnd;
use crate::options::{Kind, Options};
use crate::peers::Peer;
use mq_types::persist::{Membership, RecoveredReplica, ReplicaHealth, TrimPoint, Vote};
use mq_types::{EntryKind, Index, ReplicaId, TermHistory};
use raft::{ProgressState, StateRole};

/// A leader or a follower whose whole log is durable, committed and applied.
pub struct PackedMember {
    vote: Vote,
    leader: Option<ReplicaId>,
    conf_index: Index,
    voters: Box<[ReplicaId]>,
    start: TrimPoint,
    term_history: TermHistory,
    last_index: Index,
    log_end: LogEnd,
    /// Empty unless the member leads.
    peers: Box<[PackedPeer]>,
    priority: Priority,
    is_pinned: bool,
    /// Whether the last entry is a no-op that is kept in memory for a peer.
    keeps_no_op: bool,
}

/// A leader's knowledge of one follower.
struct PackedPeer {
    replica: ReplicaId,
    matched: Index,
    committed: Index,
    /// The entry with which the peer is probed; `None`: it has the whole log, and gets new entries at once.
    probed_with: Option<Index>,
    silent_ticks: usize,
    priority: Priority,
}

impl Member {
    /// Packs a member of a partition; `None` unless it is at rest, with voters as its only members.
    pub fn pack(&self) -> Option<PackedMember> {
        if !self.is_at_rest() {
            return None;
        }
        let storage = self.node.store();
        let keeps_no_op = match storage.cached_count() {
            0 => false,
            1 if storage.cached(self.last_index())?.meta.kind == EntryKind::NoOp => true,
            _ => return None,
        };
        let peers = self.peers().into_iter().map(|peer| self.pack_peer(peer));
        Some(PackedMember {
            vote: self.durable_vote,
            leader: self.leader(),
            conf_index: self.membership().conf_index,
            voters: self.membership().voters.as_slice().into(),
            start: self.start(),
            term_history: self.term_history().clone(),
            last_index: self.last_index(),
            log_end: storage.log_end(),
            peers: peers.collect::<Option<_>>()?,
            priority: self.priority(),
            is_pinned: self.is_pinned(),
            keeps_no_op,
        })
    }

    fn is_at_rest(&self) -> bool {
        let Membership { learners, voters_outgoing, learners_next, .. } = self.membership();
        let has_only_voters = learners.is_empty() && voters_outgoing.is_empty() && learners_next.is_empty();
        let has_role = matches!(self.node.raft.state, StateRole::Leader | StateRole::Follower);
        let is_changing = self.pending_change.is_some()
            || self.pending_install.is_some()
            || self.is_transferring()
            || (self.early_campaign.is_some() && self.leader().is_none());
        let is_waiting =
            self.has_work() || !self.writes_in_flight.is_empty() || self.node.store().awaits_log_read();
        self.options.kind == Kind::Records
            && self.is_accepted
            && !self.has_uncertain_tail()
            && has_only_voters
            && has_role
            && !is_changing
            && !is_waiting
            && self.applied_index() == self.last_index()
            && self.withheld.is_empty()
            && self.divergence.is_empty()
    }

    /// `None`: the peer has yet to answer an install snapshot.
    fn pack_peer(&self, peer: Peer) -> Option<PackedPeer> {
        let Peer { replica, matched, committed, silent_ticks, priority, .. } = peer;
        let progress = self.node.raft.prs().get(replica.0)?;
        let probed_with = match progress.state {
            ProgressState::Replicate if matched == self.last_index() => None,
            ProgressState::Replicate => Some(matched.next()),
            ProgressState::Probe => Some(Index(progress.next_idx)),
            ProgressState::Snapshot => return None,
        };
        Some(PackedPeer { replica, matched, committed, probed_with, silent_ticks, priority })
    }

    /// The `raft` crate has no call for this: its new leaders append an entry, and know nothing of their peers.
    fn resume_leading(&mut self, peers: &[PackedPeer]) {
        let raft = &mut self.node.raft;
        raft.state = StateRole::Leader;
        let own = self.options.replica.0;
        raft.mut_prs().get_mut(own).expect("a packed leader is a voter").become_replicate();
        for peer in peers {
            let progress = raft.mut_prs().get_mut(peer.replica.0).expect("its peers are voters too");
            progress.matched = peer.matched.0;
            progress.committed_index = peer.committed.0;
            match peer.probed_with {
                Some(index) => progress.next_idx = index.0,
                None => progress.become_replicate(),
            }
            self.peer_activity.restore(peer.replica, peer.silent_ticks, peer.priority);
        }
    }
}

impl PackedMember {
    /// Builds the member again. `options` must be those that it had.
    pub fn unpack(self, options: Options) -> Member {
        let mut member = Member::recover(options, &self.as_recovered(&options));
        member.node.raft.leader_id = self.leader.map_or(raft::INVALID_ID, |leader| leader.0);
        if self.leader == Some(options.replica) {
            member.resume_leading(&self.peers);
        }
        if self.keeps_no_op {
            member.node.mut_store().cache_last_no_op();
        }
        member.set_priority(self.priority);
        member.set_pinned(self.is_pinned);

        // The `raft` crate reports the leader and the role as news, which the owner has had long ago.
        let mut work = member.take_work();
        work.leadership = None;
        assert!(work.is_empty(), "a member of quorum {} has work after it was unpacked", options.quorum);
        member
    }

    fn as_recovered(&self, options: &Options) -> RecoveredReplica {
        let voters = self.voters.to_vec();
        let LogEnd { next_offset, last_appended_at_ms } = self.log_end;
        RecoveredReplica {
            quorum: options.quorum,
            replica: options.replica,
            vote: self.vote,
            accepted: true,
            health: ReplicaHealth::Sound,
            lost_tail_term: None,
            membership: Membership { conf_index: self.conf_index, voters, ..Membership::default() },
            start: self.start,
            term_history: self.term_history.clone(),
            last_index: self.last_index,
            next_offset,
            last_appended_at_ms,
            commit: self.last_index,
            high_watermark: next_offset,
            snapshot: None,
            producer_replay: Default::default(),
            tail: Vec::new(),
            compaction: Default::default(),
            segments: Vec::new(),
        }
    }

    /// See [`Member::leader`].
    pub fn leader(&self) -> Option<ReplicaId> {
        self.leader
    }

    /// See [`Member::last_appended_at_ms`].
    pub fn last_appended_at_ms(&self) -> i64 {
        self.log_end.last_appended_at_ms
    }

    /// See [`Member::peers`].
    pub fn peers(&self, election_ticks: usize) -> impl Iterator<Item = Peer> {
        self.peers.iter().map(
            move |&PackedPeer { replica, matched, committed, silent_ticks, priority, .. }| Peer {
                replica,
                matched,
                committed,
                silent_ticks,
                election_ticks,
                priority,
            },
        )
    }
}
