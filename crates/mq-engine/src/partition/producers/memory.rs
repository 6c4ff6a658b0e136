//! The memory of a partition's producers and transactions, and what its leader does when a broker has too much of it.

use super::Producers;
use super::table::PRODUCER_BYTES;
use crate::turn::Turn;
use mq_model::api::Error;
use mq_model::pressure::{StateBytes, StateKind};
use mq_types::batch::ValidatedBatch;
use mq_types::outcomes::AbortedRange;
use mq_types::{Offset, QuorumId};

/// A partition with less producer state admits new producers under any pressure, so that clients which fill the tables of
/// their own topics do not lock out those of other topics. It is enough for the publishers of several brokers.
pub(crate) const RESERVED_PRODUCERS_BYTES: usize = 8 * PRODUCER_BYTES;
/// For the same reason, a partition with fewer aborted transactions begins new ones under any pressure.
const RESERVED_ABORTS_COUNT: usize = 32;
/// The list of aborted transactions grows by doubling.
const ABORT_BYTES: usize = 2 * size_of::<AbortedRange>();

impl Producers {
    pub(crate) fn state_bytes(&self) -> StateBytes {
        let mut bytes = StateBytes::default();
        bytes[StateKind::Producers] = self.table.size_bytes();
        bytes[StateKind::Aborts] = self.table.transactions.outcomes.aborted.len() * ABORT_BYTES;
        bytes
    }

    /// Checks that the brokers of the partition have memory for the state that a new batch would add.
    pub(crate) fn check_memory(
        &self,
        batch: &ValidatedBatch,
        quorum: QuorumId,
        turn: &Turn,
    ) -> Result<(), Error> {
        let Some(producer) = batch.batch().producer() else { return Ok(()) };

        // A transaction that has begun here can finish, or its abort would add more state than its batches.
        let transactions = &self.table.transactions;
        if transactions.open().contains_key(&producer.id) {
            return Ok(());
        }

        if let Err(refusal) = turn.check_may_grow(quorum, StateKind::Producers)
            && self.table.size_bytes() >= RESERVED_PRODUCERS_BYTES
            && self.table.get(producer.id).is_none()
            && !self.in_flight.has_any(producer.id)
        {
            return Err(refusal);
        }

        if batch.transaction().is_some() && transactions.outcomes.aborted.len() >= RESERVED_ABORTS_COUNT {
            turn.check_may_grow(quorum, StateKind::Aborts)?;
        }
        Ok(())
    }

    /// The offset below which no batch can still be retried, if the table remembers anything there. The caller knows that
    /// of all batches below `old_end`.
    pub(crate) fn forgettable_end(&self, old_end: Offset) -> Option<Offset> {
        let old_end = if mq_types::planted!("recent_producers_forgotten") { Offset::MAX } else { old_end };
        let end = self.table.idle_end().max(old_end).min(self.table.end_offset());
        self.table.remembers_any_below(end).then_some(end)
    }

    /// Applies the control entry that forgets producers. The last snapshot no longer counts: recovery needs the entry until
    /// there is a new one, and should not have to load the forgotten producers.
    pub(crate) fn forget_below(&mut self, offset: Offset) {
        self.table.forget_below(offset);
        self.outdate_snapshot();
    }
}
