//! The writes of one shard that wait for the disk.

use mq_engine::WriteNumber;
use mq_types::QuorumId;
use mq_types::persist::ReplicaWrite;
use std::collections::{BTreeMap, VecDeque};

/// The replicas that one round creates or deletes. Each takes up to a millisecond of the shard's thread for its directory
/// and files, and all other partitions of the shard wait for the round.
const ROUND_DIRECTORIES_MAX: usize = 32;
/// The same while more other writes wait than one round takes. New replicas go on to write votes and entries, and must
/// not add these faster than rounds remove them.
const CROWDED_ROUND_DIRECTORIES_MAX: usize = 4;

/// Whether a write creates or deletes the directory of a replica.
fn changes_directory(write: &ReplicaWrite) -> bool {
    write.create.is_some() || write.delete
}

/// A write and its number within its replica.
#[derive(Debug)]
pub struct QueuedWrite {
    /// The number of the write; that of the latest one if several were merged.
    pub number: WriteNumber,
    /// What to write.
    pub write: Box<ReplicaWrite>,
    /// How many writes were merged into this one, itself included.
    pub merged: u32,
}

/// The writes of one shard that wait for the disk. Writes of one quorum keep their order.
#[derive(Debug, Default)]
pub(crate) struct WriteQueue {
    ready: VecDeque<QueuedWrite>,
    /// Writes that found no room on the disk, and later writes of the same quorums.
    held: BTreeMap<QuorumId, VecDeque<QueuedWrite>>,
}

impl WriteQueue {
    /// Adds a write.
    pub(crate) fn push(&mut self, queued: QueuedWrite) {
        if queued.write.delete {
            // The deletion makes earlier writes of the replica obsolete. Behind them it would wait for room that it
            // frees itself.
            self.held.remove(&queued.write.quorum);
        }
        match self.held.get_mut(&queued.write.quorum) {
            Some(held) => held.push_back(queued),
            None => self.ready.push_back(queued),
        }
    }

    /// Takes back a write that found no room, and holds back all later writes of its quorum with it.
    pub(crate) fn hold(&mut self, refused: QueuedWrite) {
        let quorum = refused.write.quorum;
        let (later, others): (VecDeque<_>, _) =
            std::mem::take(&mut self.ready).into_iter().partition(|queued| queued.write.quorum == quorum);
        self.ready = others;
        let held = self.held.insert(quorum, VecDeque::from([refused]));
        assert!(held.is_none(), "a round contained a write of quorum {quorum}, which was held back");
        later.into_iter().for_each(|queued| self.push(queued));
    }

    /// Makes all writes ready that are held back.
    pub(crate) fn retry(&mut self) {
        for held in std::mem::take(&mut self.held).into_values() {
            self.ready.extend(held);
        }
    }

    /// The writes that wait only for a round.
    pub(crate) fn ready(&self) -> impl Iterator<Item = &ReplicaWrite> {
        self.ready.iter().map(|queued| &*queued.write)
    }

    /// Those of them that neither create nor delete a replica.
    pub(crate) fn ready_in_place(&self) -> impl Iterator<Item = &ReplicaWrite> {
        self.ready().filter(|write| !changes_directory(write))
    }

    /// Whether any write waits for room.
    pub(crate) fn is_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// How many quorums have writes that wait for room.
    pub(crate) fn held_quorums(&self) -> usize {
        self.held.len()
    }

    /// Takes the writes of the next round: one for each quorum, with as many later writes merged into it as possible.
    /// Quorums beyond `quorums_max` come first in the round after it. Creations and deletions have a limit of their own,
    /// and the writes of other quorums pass those that have to wait.
    pub(crate) fn next_round(&mut self, quorums_max: usize) -> Vec<QueuedWrite> {
        let is_crowded = self.ready_in_place().nth(quorums_max).is_some();
        let mut directories_left =
            if is_crowded { CROWDED_ROUND_DIRECTORIES_MAX } else { ROUND_DIRECTORIES_MAX };
        let mut quorums_left = quorums_max;

        let mut round: Vec<QueuedWrite> = Vec::new();
        // The place in the round of each quorum's write; `None` once one of its writes has to wait for a later round.
        let mut in_round: BTreeMap<QuorumId, Option<usize>> = BTreeMap::new();
        for next in std::mem::take(&mut self.ready) {
            let (quorum, is_change) = (next.write.quorum, changes_directory(&next.write));
            let waiting = match in_round.get(&quorum) {
                _ if is_change && directories_left == 0 => Some(next),
                Some(None) => Some(next),
                Some(Some(at)) => round[*at].merge(next),
                None if !is_change && quorums_left == 0 => Some(next),
                None => {
                    quorums_left -= usize::from(!is_change);
                    in_round.insert(quorum, Some(round.len()));
                    round.push(next);
                    None
                }
            };

            match waiting {
                Some(waiting) => {
                    in_round.insert(quorum, None);
                    self.ready.push_back(waiting);
                }
                None => directories_left -= usize::from(is_change),
            }
        }
        round
    }
}

impl QueuedWrite {
    /// Merges a later write of the same quorum into this one. Returns the later write if it needs a round of its own.
    fn merge(&mut self, next: QueuedWrite) -> Option<QueuedWrite> {
        let QueuedWrite { number, write, merged } = next;
        let quorum = write.quorum;
        assert!(number > self.number, "write {} of quorum {quorum} after {}", number.0, self.number.0);
        if write.replica != self.write.replica {
            return Some(QueuedWrite { number, write, merged });
        }
        match self.write.try_merge(*write) {
            Ok(()) => {
                (self.number, self.merged) = (number, self.merged + merged);
                None
            }
            Err(write) => Some(QueuedWrite { number, write: Box::new(write), merged }),
        }
    }
}

#[cfg(test)]
mod tests;
