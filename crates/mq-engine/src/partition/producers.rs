//! The idempotent producers of a partition on one replica: keeps their table in step with the log.

mod memory;
mod sequences;
mod table;
mod transactions;

pub(crate) use memory::RESERVED_PRODUCERS_BYTES;
pub(super) use sequences::Original;
pub(super) use table::AppendedBatch;
pub use table::ProducerTable;
pub(crate) use table::REMEMBERED_MS_MIN;

pub(crate) use transactions::Transactions;

use crate::Event;
use crate::replica::ReplicaStatus;
use crate::turn::Turn;
use mq_controller::Command;
use mq_model::api::Error;
use mq_model::image::Assignment;
use mq_types::batch::{Offer, ValidatedBatch};
use mq_types::persist::{RecoveredReplica, TrimPoint};
use mq_types::{EntryKind, EntryMeta, Offset, QuorumId, Term};
use sequences::{Resume, SequencesInFlight};

/// How many entries recovery must have to read before a snapshot is worth its syncs, and how many for each producer.
const BACKLOG_ENTRIES_MIN: usize = 128;
const BACKLOG_ENTRIES_PER_PRODUCER_MIN: usize = 4;
/// How often a leader with an incomplete table announces its term to the controller, in ms.
const ANNOUNCE_INTERVAL_MS: u64 = 1_000;
/// A table with more producers and transactions is not packed.
const PACKED_COUNT_MAX: usize = 64;

/// The idempotent producers of a partition.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    table: ProducerTable,
    pub(super) in_flight: SequencesInFlight,
    /// The records below this offset are covered by the newest snapshot, which is durable before any later write.
    snapshot_end: Offset,
    /// How many entries were applied since that snapshot.
    backlog_entries: usize,
    /// The offset before which the table has missed batches, until the operator is told.
    missed_before: Option<Offset>,
    next_announcement_ms: u64,
    /// Until this monotonic time, batches may still be on their way to the leader of an earlier term.
    leader_is_new_until_ms: u64,
}

/// [`Producers`] without a batch in flight.
pub(super) struct PackedProducers {
    /// The table as in a snapshot. Its trees would take a KiB for a single producer.
    table: Box<[u8]>,
    /// Whether the table has aborted transactions, which retention forgets in time.
    pub(super) has_aborted: bool,
    snapshot_end: Offset,
    backlog_entries: usize,
    leader_is_new_until_ms: u64,
}

impl PackedProducers {
    pub(super) fn unpack(self) -> Producers {
        let PackedProducers { snapshot_end, backlog_entries, leader_is_new_until_ms, .. } = self;
        let table = self.table();
        Producers { table, snapshot_end, backlog_entries, leader_is_new_until_ms, ..Producers::default() }
    }

    pub(super) fn table(&self) -> ProducerTable {
        ProducerTable::decode(&self.table).expect("this process has encoded the table")
    }
}

impl Producers {
    /// `None`: the table is large or incomplete. The whole log must be applied, so that no batch is in flight.
    pub(super) fn pack(&self) -> Option<PackedProducers> {
        let Producers { ref table, snapshot_end, backlog_entries, leader_is_new_until_ms, .. } = *self;
        let count = table.producers_count() + table.transactions.remembered_count();
        if count > PACKED_COUNT_MAX || !table.is_complete() {
            return None;
        }
        let has_aborted = !table.transactions.outcomes.aborted.is_empty();
        let table = table.encode().as_ref().into();
        let packed =
            PackedProducers { table, has_aborted, snapshot_end, backlog_entries, leader_is_new_until_ms };
        debug_assert_eq!(packed.table(), self.table);
        Some(packed)
    }

    /// Begins with a durable snapshot. Without a readable one, the next entry shows whether batches were missed.
    pub(super) fn from_snapshot(data: Option<&[u8]>) -> Producers {
        let table = data.and_then(ProducerTable::decode).unwrap_or_default();
        Producers { snapshot_end: table.end_offset(), table, ..Producers::default() }
    }

    /// Recovery has applied all entries that it could read. The table notices if the last committed ones are missing.
    pub(super) fn reach_commit(&mut self, found: &RecoveredReplica) {
        self.apply(&EntryMeta {
            kind: EntryKind::NoOp,
            index: found.commit,
            term: found.term_history.term(found.commit).unwrap_or_default(),
            span: 0,
            base_offset: found.high_watermark,
            appended_at_ms: 0,
            producer: None,
            transaction: None,
        });
    }

    pub(crate) fn table(&self) -> &ProducerTable {
        &self.table
    }

    /// For a lost replica, which knows nothing about the transactions below `high_watermark`.
    pub(super) fn lost(high_watermark: Offset) -> Producers {
        let mut producers = Producers::default();
        producers.table.transactions.jump(Offset(0), high_watermark);
        producers
    }

    /// Takes over the complete table of `other`, which covers the same entries. No snapshot has it yet.
    pub(super) fn adopt(&mut self, other: Producers) {
        self.table = other.table;
        self.missed_before = None;
        self.outdate_snapshot();
    }

    /// Notes that the newest snapshot no longer describes the table, so that a new one is taken at the next opportunity.
    fn outdate_snapshot(&mut self) {
        self.snapshot_end = Offset(0);
        self.backlog_entries = usize::MAX;
    }

    pub(crate) fn transactions(&self) -> &Transactions {
        &self.table.transactions
    }

    /// Forgets the aborted transactions below `end`. Their records must be gone, also from any log that a replica with a
    /// copy of this table could be sent.
    pub(crate) fn forget_aborted(&mut self, end: Offset) {
        self.table.transactions.outcomes.forget(|range| range.end_offset <= end);
    }

    /// Applies a committed entry.
    pub(super) fn apply(&mut self, meta: &EntryMeta) {
        if meta.term > self.table.term() {
            // What is still in flight from an earlier term will never be committed.
            self.in_flight = SequencesInFlight::default();
        }
        if let Some(producer) = meta.producer {
            self.in_flight.applied(producer.id, meta.index);
        }
        self.backlog_entries = self.backlog_entries.saturating_add(1);
        if !self.table.apply(meta) {
            self.missed_before = Some(meta.base_offset);
            self.outdate_snapshot();
        }
    }

    /// The leader of this term has committed its first entry.
    pub(super) fn note_election(&mut self, quorum: QuorumId, term: Term, turn: &Turn) {
        let initial =
            turn.image.assignment(quorum).map_or(TrimPoint::INITIAL.prev_term, Assignment::initial_term);
        // A partition's first leader has no predecessor.
        if term.0 > initial.0 + 1 {
            self.leader_is_new_until_ms = turn.now.monotonic_ms + Offer::EARLIER_BATCH_MS_MAX;
        }
    }

    /// Returns the original if the batch is a duplicate, and `None` if it is to be appended. Only a serving leader can
    /// tell.
    pub(super) fn check(
        &self,
        batch: &ValidatedBatch,
        appended_at_ms: i64,
        now_ms: u64,
    ) -> Result<Option<Original>, Error> {
        let Some(identity) = batch.batch().producer() else { return Ok(None) };
        // librdkafka can reuse the sequence numbers of an aborted batch whose response it has missed. Acknowledging the
        // new batch as a duplicate would lose it, and appending it could commit a delayed retry of the aborted one.
        // This error makes clients abort the transaction and reset their sequences.
        if batch.transaction().is_some()
            && self.table.precedes_open_transaction(identity)
            && !mq_types::planted!("aborted_batch_swallows_new_one")
        {
            return Err(Error::UnknownProducer { producer_id: identity.id });
        }

        let is_leader_new = now_ms < self.leader_is_new_until_ms;
        let resume = Resume::of(batch.provenance().offer, is_leader_new, batch.transaction().is_some());
        self.in_flight.check(&self.table, identity, batch.batch().record_count(), appended_at_ms, resume)
    }

    /// How many entries a snapshot would spare recovery; `None`: too few. The queues count for `spared_count` more, and
    /// make a snapshot as costly as `cost_count` of them.
    pub(super) fn snapshot_backlog(&self, spared_count: usize, cost_count: usize) -> Option<usize> {
        let entries_min =
            BACKLOG_ENTRIES_MIN.max(self.table.producers_count() * BACKLOG_ENTRIES_PER_PRODUCER_MIN);
        Some(self.backlog_entries.saturating_add(spared_count))
            .filter(|count| *count >= entries_min + cost_count)
    }

    /// The table for a snapshot, which is durable before any later write.
    pub(super) fn save(&mut self) -> bytes::Bytes {
        (self.snapshot_end, self.backlog_entries) = (self.table.end_offset(), 0);
        self.table.encode()
    }

    /// Whether the newest snapshot covers the records below `end`.
    pub(super) fn is_saved_until(&self, end: Offset) -> bool {
        self.snapshot_end >= end
    }

    /// Reports that the table has missed batches. A leader also finds out which producers are too new to have sent
    /// them.
    pub(super) fn handle_missed_batches(&mut self, status: &ReplicaStatus, turn: &mut Turn) {
        let (quorum, term) = (status.quorum, status.leadership.term);
        if let Some(before) = self.missed_before.take() {
            turn.event(Event::ProducersForgotten { quorum, replica: status.replica, before });
        }
        if !status.serving || !self.table.distrusts_all_ids() {
            return;
        }
        let Some(assignment) = turn.image.assignment(quorum) else { return };
        // Only metadata that is newer than the election knows all ids of earlier terms.
        if assignment.announced_term == term {
            self.table.trust_ids_from(turn.image.next_producer_id);
            self.backlog_entries = usize::MAX;
        } else if turn.now.monotonic_ms >= self.next_announcement_ms {
            self.next_announcement_ms = turn.now.monotonic_ms + ANNOUNCE_INTERVAL_MS;
            turn.command(Command::AnnounceLeader { quorum, term });
        }
    }
}

#[cfg(test)]
mod tests;
