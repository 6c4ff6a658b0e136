//! Rebuilds a state from the replica's own snapshot and log. If all replicas restart with a corrupt entry after their
//! snapshots, none has a complete state to give, although each entry may have a good copy.
//!
//! A partition reads again until healing has replaced the corrupt entries. The log of the controller or a coordinator is
//! not healed but trimmed, so its replica asks the other members for them.

use super::recent::RecentEntries;
use crate::StateOffer;
use crate::partition::Partition;
use crate::state_machine::{AppliedEntry, StateMachine};
use mq_types::persist::RecoveredReplica;
use mq_types::{Body, Entry, Index, Offset, ReplicaId};
use std::collections::BTreeSet;

/// About how many bytes are read at once.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;
/// The pause before the first read, in which a peer's state usually comes, and after a failed one, in ms.
const PAUSE_MS: u64 = 1_000;
/// After how many failed reads in a row a partition's rebuild ends. Reads are repeated only while the quorum has a leader.
const FAILED_READS_COUNT_MAX: usize = 30;

/// A complete state that lags behind the log.
pub(super) struct Rebuild {
    state: State,
    read: Read,
    /// How many reads have failed since the last progress.
    failed_count: usize,
    /// The members that have said since then that they have no good copy of the next entry.
    without_copy: BTreeSet<ReplicaId>,
}

enum State {
    Partition(Box<Partition>),
    /// The entries after the snapshot are as many as a sound replica keeps in memory.
    Commands {
        snapshot: StateOffer,
        entries: Vec<AppliedEntry>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Read {
    Due,
    AfterPause,
    /// On the monotonic clock.
    At(u64),
    InFlight,
}

/// Where to get the next entries.
pub(super) enum Source {
    OwnLog,
    Member(ReplicaId),
}

impl Rebuild {
    /// `None`: the replica has no complete state to begin with.
    pub(super) fn of(found: &RecoveredReplica) -> Option<Rebuild> {
        let state = if found.quorum.is_partition() {
            State::Partition(Box::new(Partition::as_of_snapshot(found)?))
        } else {
            let stored = found.snapshot.clone()?;
            let term = found.term_history.term(stored.index)?;
            let snapshot = StateOffer { index: stored.index, term, log_start: Offset(0), data: stored.data };
            State::Commands { snapshot, entries: Vec::new() }
        };
        Some(Rebuild { state, read: Read::AfterPause, failed_count: 0, without_copy: BTreeSet::new() })
    }

    /// The last entry that the state covers.
    pub(super) fn index(&self) -> Index {
        match &self.state {
            State::Partition(partition) => partition.state_index(),
            State::Commands { snapshot, entries } => {
                entries.last().map_or(snapshot.index, |last| last.0.index)
            }
        }
    }

    /// Whether the next entry cannot be had. `prev_index`: the entry before the log; `others`: the other members.
    pub(super) fn is_hopeless(&self, prev_index: Index, others: &[ReplicaId]) -> bool {
        match self.state {
            State::Partition(_) => self.index() < prev_index || self.failed_count >= FAILED_READS_COUNT_MAX,
            State::Commands { .. } => others.iter().all(|id| self.without_copy.contains(id)),
        }
    }

    /// Where to get the next entries now, if anywhere. `others` is not empty.
    pub(super) fn next_source(
        &mut self,
        now_ms: u64,
        has_leader: bool,
        others: &[ReplicaId],
    ) -> Option<Source> {
        match self.read {
            Read::AfterPause => {
                self.read = Read::At(now_ms + PAUSE_MS);
                let asks = self.failed_count > 0 && matches!(self.state, State::Commands { .. });
                asks.then(|| Source::Member(others[self.failed_count % others.len()]))
            }
            Read::At(due_ms) if now_ms < due_ms || !has_leader => None,
            Read::InFlight => None,
            Read::At(_) | Read::Due => {
                self.read = Read::InFlight;
                Some(Source::OwnLog)
            }
        }
    }

    /// Takes the result of a read of the own log. Returns whether the state is still complete.
    pub(super) fn take_read(&mut self, entries: Option<&[Entry]>) -> bool {
        let Some(entries) = entries else {
            self.read = Read::AfterPause;
            self.failed_count += 1;
            return true;
        };
        self.read = Read::Due;
        entries.iter().all(|entry| self.take_entry(entry))
    }

    /// Takes commands from another member; `None`: it has no good copy of the next one.
    pub(super) fn take_fetched(&mut self, from: ReplicaId, entries: Option<&[Entry]>) {
        let Some(entries) = entries else {
            self.without_copy.insert(from);
            return;
        };
        for entry in entries {
            self.take_entry(entry);
        }
        if self.read != Read::InFlight {
            self.read = Read::Due;
        }
    }

    /// Applies the entry if it is the next one. Returns whether the state is still complete.
    fn take_entry(&mut self, entry: &Entry) -> bool {
        if entry.index != self.index().next() {
            return true;
        }
        self.failed_count = 0;
        self.without_copy.clear();
        match &mut self.state {
            State::Commands { entries, .. } => {
                entries.push((entry.meta(), Some(entry.body.clone())));
                true
            }
            State::Partition(partition) => {
                // Compaction and healing leave stand-ins for entries whose records are gone. A real no-op begins a term.
                let is_stand_in = match &entry.body {
                    Body::Data(batch) => batch.is_emptied(),
                    Body::NoOp => entry.term == partition.state_term(),
                    _ => false,
                };
                partition.apply_to_state(&entry.meta(), Some(&entry.body));
                !is_stand_in && partition.has_complete_state()
            }
        }
    }

    /// Ends a rebuild that has reached the recent entries. The state that it returns is to be adopted at once.
    pub(super) fn finish(self, recent: &mut RecentEntries) -> Option<StateOffer> {
        match self.state {
            State::Partition(partition) => {
                let (index, term) = (partition.state_index(), partition.state_term());
                Some(StateOffer { index, term, log_start: Offset(0), data: partition.encode_state(index)? })
            }
            State::Commands { snapshot, entries } => {
                recent.prepend(entries);
                Some(snapshot)
            }
        }
    }
}
