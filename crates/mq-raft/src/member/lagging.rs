//! What a leader's lagging peers need. An owner of many members asks this to share its memory among them.
//!
//! Only peers that answer count. A peer that comes back asks again for what it lacks.

use super::Member;
use crate::LogRead;
use mq_types::{EntryKind, Index, ReplicaId};
use raft::{Progress, ProgressState};

impl Member {
    /// Drops applied entries from memory: those that no peer lacks, and then the oldest until at most `bytes_max` are in
    /// use. Returns the bytes in use, or 0 if nothing is kept for peers. Call it only when there is no work.
    pub fn shrink_cache(&mut self, bytes_max: usize) -> usize {
        if self.node.store().cached_bytes() > 0 {
            let everywhere = self.active_peers().map(|(_, progress)| Index(progress.matched)).min();
            let unwanted = everywhere.into_iter().chain(self.missed_no_op().map(Index::previous)).min();
            self.node.mut_store().shrink(unwanted.unwrap_or(Index(u64::MAX)), bytes_max);
        }
        self.node.store().cached_bytes()
    }

    /// Frees the room that past entries and messages have needed. For a member that may be idle for long.
    pub fn release_memory(&mut self) {
        self.node.raft.maybe_free_inflight_buffers();
        self.node.raft.raft_log.unstable.entries.shrink_to_fit();
        self.node.mut_store().release_memory();
        self.writes_in_flight.shrink_to_fit();
    }

    /// Whether the entries of this log read would be sent to a peer now.
    pub fn needs_log_read(&self, read: &LogRead) -> bool {
        self.active_peers().any(|(peer, progress)| {
            progress.next_idx == read.first_index.0
                && !progress.is_paused()
                && !self.is_withheld(peer, read.first_index)
        })
    }

    /// Whether the append that begins at `first`, and that was sent to `receiver`, may still be on its way: it is neither
    /// acknowledged nor rejected. A follower may take only its beginning, up to a second change of the members.
    pub fn is_in_flight(&self, receiver: ReplicaId, first: Index) -> bool {
        self.active_peers().filter(|(peer, _)| *peer == receiver).any(|(peer, progress)| {
            let next = Index(progress.next_idx);
            // A new leader does not know what a probed peer has matched, and sends it nothing below `next`.
            let may_be_sent =
                if progress.state == ProgressState::Replicate { next >= first } else { next == first };
            progress.matched < first.0 && may_be_sent && !self.is_withheld(peer, next)
        })
    }

    /// The last entry, if it is this leader's no-op and a peer lacks it. A broker that returns lacks just that in every idle
    /// partition that it has led, and would otherwise cause a log read for each.
    fn missed_no_op(&self) -> Option<Index> {
        let last =
            self.node.store().cached(self.last_index()).filter(|last| last.meta.kind == EntryKind::NoOp)?;
        self.peers().iter().any(|peer| peer.matched < last.meta.index).then_some(last.meta.index)
    }

    fn active_peers(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        let members = self.node.raft.prs().iter().map(|(id, progress)| (ReplicaId(*id), progress));
        members.filter(|(id, _)| self.peer(*id).is_some_and(|peer| peer.is_active()))
    }
}
