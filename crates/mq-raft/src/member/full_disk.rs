//! Followers whose disk has no room for records. They say so in every message, by [`Priority::DiskFull`].
//!
//! The leader withholds records from such a follower, so that the follower's reserve stays free. Other entries are small,
//! and are sent as long as no withheld record precedes them. If no majority has room, the owner proposes no more records,
//! and those that are not committed yet are sent after all: a trim, which makes room, can only be committed after them.

use super::{Member, Priority};
use crate::peers::Peer;
use mq_types::message::MessageKind;
use mq_types::{Body, Index, Message, ReplicaId};
use raft::{ProgressState, eraftpb};

/// How many writes may wait for a full disk before appends are dropped.
const WRITES_ON_FULL_DISK_MAX: usize = 32;

impl Member {
    /// Whether this member leads, and cannot commit records without a follower whose disk is full.
    pub fn lacks_majority_with_room(&self) -> bool {
        let has_room =
            |id: &&ReplicaId| self.peer(**id).is_none_or(|peer| peer.is_active() && !peer.is_disk_full());
        let membership = self.membership();
        [&membership.voters, &membership.voters_outgoing].into_iter().any(|voters| {
            voters.iter().any(|id| self.is_disk_full(*id))
                && voters.iter().filter(has_room).count() * 2 <= voters.len()
        })
    }

    /// Truncates an append before the first record that its receiver has no room for.
    pub(super) fn withhold_records(&mut self, message: &mut Message) {
        let to = message.to;
        if message.entries.is_empty() || !self.is_disk_full(to) {
            return;
        }
        let first_record = message.entries.iter().position(|entry| matches!(entry.body, Body::Data(_)));
        let Some(at) = first_record.filter(|at| !self.is_needed_to_commit(to, message.entries[*at].index))
        else {
            return;
        };
        self.withheld.insert(to, message.entries[at].index);
        message.entries.truncate(at);
        let progress =
            self.node.raft.mut_prs().get_mut(to.0).expect("only a peer's disk is known to be full");
        if progress.state == ProgressState::Replicate {
            progress.become_probe();
            progress.pause();
        }
    }

    /// Whether this entry is known to be one that the peer is not sent, so that there is no need to read it.
    pub(super) fn is_withheld(&self, peer: ReplicaId, index: Index) -> bool {
        self.withheld.get(&peer) == Some(&index)
            && self.is_disk_full(peer)
            && !self.is_needed_to_commit(peer, index)
    }

    /// Offers an install snapshot, once in an election timeout, to the peers from which records are withheld. It tells
    /// them the log start. They do not get the entries that have moved it, and could never make room otherwise.
    pub(super) fn tick_full_peers(&mut self) {
        if self.withheld.is_empty() {
            return;
        }
        let mut withheld = std::mem::take(&mut self.withheld);
        withheld.retain(|peer, _| self.is_disk_full(*peer));
        let raft = &mut self.node.raft;
        for peer in withheld.keys().filter(|_| raft.r.election_elapsed == 0) {
            let (msg_type, from, term) = (eraftpb::MessageType::MsgSnapshot, raft.r.id, raft.r.term);
            raft.msgs.push(eraftpb::Message { msg_type, from, to: peer.0, term, ..Default::default() });
        }
        self.withheld = withheld;
    }

    /// Whether appends are dropped, because they would only pile up in memory.
    pub(super) fn is_stuck_on_full_disk(&self) -> bool {
        self.priority() == Priority::DiskFull && self.writes_in_flight.len() >= WRITES_ON_FULL_DISK_MAX
    }

    /// Whether a message of a durable term must overtake the writes in flight. These may wait for room for ever, and the
    /// leader would never learn why. A heartbeat response promises nothing about the log.
    pub(super) fn reports_full_disk(&self, message: &Message) -> bool {
        self.priority() == Priority::DiskFull && message.kind == MessageKind::HeartbeatResponse
    }

    fn is_needed_to_commit(&self, peer: ReplicaId, index: Index) -> bool {
        index > self.commit()
            && !self.membership().learners.contains(&peer)
            && self.lacks_majority_with_room()
    }

    fn is_disk_full(&self, peer: ReplicaId) -> bool {
        self.peer(peer).as_ref().is_some_and(Peer::is_disk_full)
    }
}
