//! How long a leader's peers have been silent, in ticks.
//!
//! The `raft` crate tracks how far each peer's log matches. It does not tell how long a peer has been silent, and it
//! waits for ever for the answer to a lost install snapshot.

use crate::Priority;
use mq_types::{Index, ReplicaId};
use std::collections::BTreeMap;

/// An install snapshot gets one more tick to arrive for each so many bytes. If a large one were sent again while it is
/// still on its way, its copies would fill the connection that all quorums share.
const SNAPSHOT_BYTES_PER_TICK: usize = 256 << 10;

/// The replication progress of a peer, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer.
    pub replica: ReplicaId,
    /// The last index up to which the peer's durable log matches the leader's.
    pub matched: Index,
    /// The last commit index that the peer has reported.
    pub committed: Index,
    /// Ticks since the last message from the peer.
    pub silent_ticks: usize,
    /// The leader's shortest election timeout, against which the peer's silence is measured.
    pub election_ticks: usize,
    /// The priority in the last message from the peer.
    pub priority: Priority,
}

impl Peer {
    /// Whether the peer has sent a message within the last election timeout.
    pub fn is_active(&self) -> bool {
        self.silent_ticks < self.election_ticks
    }

    /// Whether the peer's last message said that it has no room for records.
    pub fn is_disk_full(&self) -> bool {
        self.priority == Priority::DiskFull
    }
}

/// How long each peer has been silent. Empty unless this member leads.
#[derive(Default)]
pub(crate) struct PeerActivity(BTreeMap<ReplicaId, Activity>);

#[derive(Default)]
struct Activity {
    /// Ticks since the last message from the peer.
    ticks: usize,
    /// Ticks since the peer was sent an install snapshot that it has not answered.
    snapshot_ticks: usize,
    priority: Priority,
}

impl PeerActivity {
    /// Records that the peer has sent a message.
    pub(crate) fn heard(&mut self, peer: ReplicaId, priority: Priority) {
        let activity = self.0.entry(peer).or_default();
        (activity.ticks, activity.priority) = (0, priority);
    }

    /// Takes what a packed member has known of the peer.
    pub(crate) fn restore(&mut self, peer: ReplicaId, silent_ticks: usize, priority: Priority) {
        self.0.insert(peer, Activity { ticks: silent_ticks, snapshot_ticks: 0, priority });
    }

    /// Lets the peer count as silent until its next message.
    pub(crate) fn down(&mut self, peer: ReplicaId) {
        self.0.remove(&peer);
    }

    /// The priority in the last message from the peer.
    pub(crate) fn priority(&self, peer: ReplicaId) -> Priority {
        self.0.get(&peer).map(|activity| activity.priority).unwrap_or_default()
    }

    /// Ticks since the last message from the peer.
    pub(crate) fn silent_ticks(&self, peer: ReplicaId) -> usize {
        self.0.get(&peer).map_or(usize::MAX, |activity| activity.ticks)
    }

    /// Advances time by one tick. `peers`: for each peer, whether it must still answer an install snapshot. Returns the
    /// peers whose install snapshot counts as lost now.
    pub(crate) fn tick(
        &mut self,
        peers: impl Iterator<Item = (ReplicaId, bool)>,
        snapshot_bytes: usize,
        election_ticks: usize,
    ) -> Vec<ReplicaId> {
        let mut lost = Vec::new();
        for (peer, owes_answer) in peers {
            let never = Activity { ticks: usize::MAX, ..Activity::default() };
            let activity = self.0.entry(peer).or_insert(never);
            activity.ticks = activity.ticks.saturating_add(1);
            activity.snapshot_ticks = if owes_answer { activity.snapshot_ticks + 1 } else { 0 };
            if activity.snapshot_ticks >= election_ticks + snapshot_bytes / SNAPSHOT_BYTES_PER_TICK {
                activity.snapshot_ticks = 0;
                lost.push(peer);
            }
        }
        lost
    }

    /// Forgets the peers that are no longer members.
    pub(crate) fn retain(&mut self, is_member: impl Fn(ReplicaId) -> bool) {
        self.0.retain(|peer, _| is_member(*peer));
    }

    /// Forgets all peers, because this member does not lead any more.
    pub(crate) fn forget(&mut self) {
        self.0.clear();
    }
}
