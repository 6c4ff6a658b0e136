//! Rebuilds a partition's state from the replica's own snapshot and log, as soon as healing has replaced the corrupt entries.
//!
//! If all replicas restart with a corrupt entry after their snapshots, none has a complete state to give, although each
//! entry may have a good copy.

use crate::StateOffer;
use crate::partition::Partition;
use crate::state_machine::StateMachine;
use mq_types::persist::RecoveredReplica;
use mq_types::{Body, Entry, Index, Offset};

/// About how many bytes are read at once.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;
/// The pause before the first read, in which a peer's state usually comes, and after a failed one, in ms.
const PAUSE_MS: u64 = 1_000;
/// After how many failed reads in a row the rebuild ends. Reads count only while the quorum has a leader.
const FAILED_READS_COUNT_MAX: usize = 30;

/// A complete state that lags behind the log.
pub(super) struct Rebuild {
    partition: Box<Partition>,
    read: Read,
    failed_count: usize,
}

#[derive(Clone, Copy)]
enum Read {
    Due,
    AfterPause,
    /// On the monotonic clock.
    At(u64),
    InFlight,
}

impl Rebuild {
    /// `None`: the replica has no complete state to begin with.
    pub(super) fn of(found: &RecoveredReplica) -> Option<Rebuild> {
        let partition = Box::new(Partition::as_of_snapshot(found)?);
        Some(Rebuild { partition, read: Read::AfterPause, failed_count: 0 })
    }

    /// The last entry that the state covers.
    pub(super) fn index(&self) -> Index {
        self.partition.state_index()
    }

    /// Whether the next entry is trimmed, or stays corrupt. `prev_index`: the entry before the log.
    pub(super) fn is_hopeless(&self, prev_index: Index) -> bool {
        self.index() < prev_index || self.failed_count >= FAILED_READS_COUNT_MAX
    }

    /// Whether to read the next entries now. Healing needs other members, and without a leader those may be down.
    pub(super) fn begin_read(&mut self, now_ms: u64, has_leader: bool) -> bool {
        let is_due = match self.read {
            Read::AfterPause => {
                self.read = Read::At(now_ms + PAUSE_MS);
                false
            }
            Read::At(due_ms) => now_ms >= due_ms && has_leader,
            Read::Due => true,
            Read::InFlight => false,
        };
        if is_due {
            self.read = Read::InFlight;
        }
        is_due
    }

    /// Takes the result of a read. Returns whether the state is still complete.
    pub(super) fn take_entries(&mut self, entries: Option<&[Entry]>) -> bool {
        let Some(entries) = entries else {
            self.read = Read::AfterPause;
            self.failed_count += 1;
            return true;
        };
        self.read = Read::Due;
        self.failed_count = 0;
        for entry in entries {
            // Compaction and healing leave stand-ins for entries whose records are gone. A real no-op begins a term.
            let is_stand_in = match &entry.body {
                Body::Data(batch) => batch.record_count() == 0,
                Body::NoOp => entry.term == self.partition.state_term(),
                _ => false,
            };
            if is_stand_in {
                return false;
            }
            self.partition.apply_to_state(&entry.meta(), Some(&entry.body));
        }
        self.partition.has_complete_state()
    }

    pub(super) fn into_offer(self) -> Option<StateOffer> {
        let (index, term) = (self.index(), self.partition.state_term());
        Some(StateOffer { index, term, log_start: Offset(0), data: self.partition.encode_state(index)? })
    }
}
