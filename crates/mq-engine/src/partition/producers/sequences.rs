//! A leader's check of a batch's sequence number, against the producer table and the batches in flight.

use super::table::{AppendedBatch, Producer, ProducerTable};
use mq_model::api::{Error, RETRY_SOON_MS};
use mq_types::batch::{Offer, ProducerIdentity};
use mq_types::{Index, Offset};
use std::collections::{BTreeMap, VecDeque};

/// How many batches of one producer may be in flight. The search for a duplicate looks at all of them.
const BATCHES_IN_FLIGHT_MAX: usize = 4_096;

/// The batch in the log that a retry repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Original {
    pub(crate) base_offset: Offset,
    /// The index of its entry, if that is not committed yet.
    pub(crate) in_flight_at: Option<Index>,
}

/// Where a producer may go on although the partition lacks its batch before. Each variant allows what those above do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resume {
    /// Nowhere, and so all that it has passed is stored.
    Never,
    /// An unknown producer may begin again at sequence 0.
    AtZero,
    /// An unknown producer may go on anywhere.
    IfUnknown,
    /// A known producer may leave a gap too: its batches there were given up by a recovery, or by itself.
    AfterGap,
}

impl Resume {
    /// The rule for a batch. While the leader is new, an earlier batch may still be on its way to the old one. A
    /// transaction with a gap must not be committed.
    pub(crate) fn of(offer: Option<Offer>, is_leader_new: bool, is_transactional: bool) -> Resume {
        match offer {
            None if mq_types::planted!("every_producer_resumes") => Resume::IfUnknown,
            None => Resume::Never,
            Some(Offer::First) if is_leader_new && !mq_types::planted!("new_leader_resumes_at_once") => {
                Resume::AtZero
            }
            Some(Offer::Overdue) if !is_transactional => Resume::AfterGap,
            Some(_) => Resume::IfUnknown,
        }
    }
}

/// What a leader has appended in its term and not applied yet.
#[derive(Debug, Default)]
pub(crate) struct SequencesInFlight {
    /// By producer id. No list is empty.
    batches: BTreeMap<i64, VecDeque<(Index, AppendedBatch)>>,
    markers: VecDeque<(Index, ProducerIdentity)>,
}

impl SequencesInFlight {
    pub(crate) fn add(&mut self, index: Index, batch: AppendedBatch) {
        self.batches.entry(batch.identity.id).or_default().push_back((index, batch));
    }

    pub(crate) fn add_marker(&mut self, index: Index, of: ProducerIdentity) {
        self.markers.push_back((index, of));
    }

    /// The index of a marker that ends the producer's transaction of this number.
    pub(crate) fn marker_at(&self, producer_id: i64, number: i32) -> Option<Index> {
        let marker = self.markers.iter().find(|(_, of)| of.id == producer_id && of.base_sequence >= number);
        marker.map(|(index, _)| *index)
    }

    /// Whether a batch or a marker of the producer is in flight.
    pub(crate) fn has_any(&self, producer_id: i64) -> bool {
        self.batches.contains_key(&producer_id) || self.markers.iter().any(|(_, of)| of.id == producer_id)
    }

    /// The producer's batch at this index is in the table now.
    pub(super) fn applied(&mut self, id: i64, index: Index) {
        self.markers.pop_front_if(|oldest| oldest.0 == index);
        let Some(batches) = self.batches.get_mut(&id) else { return };
        batches.pop_front_if(|oldest| oldest.0 == index);
        if batches.is_empty() {
            self.batches.remove(&id);
        }
    }

    /// Forgets the batches from this index on, which Raft has not accepted.
    pub(crate) fn cut(&mut self, index: Index) {
        self.markers.retain(|marker| marker.0 < index);
        self.batches.retain(|_, batches| {
            batches.retain(|batch| batch.0 < index);
            !batches.is_empty()
        });
    }

    /// Returns the original if the batch is a duplicate, and `None` if it is to be appended.
    pub(super) fn check(
        &self,
        table: &ProducerTable,
        identity: ProducerIdentity,
        record_count: u32,
        appended_at_ms: i64,
        resume: Resume,
    ) -> Result<Option<Original>, Error> {
        let ProducerIdentity { id: producer_id, epoch, base_sequence } = identity;
        let (known, in_flight) = (table.get(producer_id), self.batches.get(&producer_id));
        let last = in_flight.and_then(VecDeque::back).map(|(_, batch)| batch).or(known.map(Producer::last));
        let next = last.map(AppendedBatch::next);
        if resume != Resume::Never && mq_types::planted!("resumed_retry_appended") {
            return Ok(None);
        }
        if next != Some(identity) {
            if let Some(original) = self.find_original(known, identity, record_count) {
                let is_missed =
                    original.in_flight_at.is_some() && mq_types::planted!("duplicate_in_flight_appended");
                return Ok((!is_missed).then_some(original));
            }
            // A client that is told of a gap sends the records again in a new epoch.
            if let Some(known) = known.filter(|known| known.has_passed(identity, record_count))
                && !mq_types::planted!("duplicate_called_a_gap")
            {
                let is_stored = resume == Resume::Never
                    || known.has_seen(identity)
                    || mq_types::planted!("skipped_batch_called_stored");
                return Err(match is_stored {
                    true => Error::DuplicateSequence { producer_id, base_sequence },
                    false => Error::UnknownProducer { producer_id },
                });
            }
        }
        let expected_sequence = match next {
            Some(next) if epoch < next.epoch => {
                return Err(Error::FencedProducer { producer_id, epoch, current_epoch: next.epoch });
            }
            Some(next) if epoch == next.epoch => next.base_sequence,
            None if resume == Resume::Never => {
                table.check_not_forgotten(identity, appended_at_ms)?;
                0
            }
            _ => 0,
        };
        let resumes = match next {
            None => resume >= Resume::IfUnknown,
            Some(next) if epoch > next.epoch => resume == Resume::AfterGap,
            Some(_) => resume == Resume::AfterGap && identity.is_at_or_after(expected_sequence),
        };
        if base_sequence != expected_sequence && !resumes && !mq_types::planted!("sequence_gap_taken") {
            return Err(Error::OutOfOrderSequence { producer_id, base_sequence, expected_sequence });
        }
        if in_flight.is_some_and(|batches| batches.len() >= BATCHES_IN_FLIGHT_MAX) {
            let problem = format!(
                "{BATCHES_IN_FLIGHT_MAX} batches of producer {producer_id} are waiting to be committed"
            );
            return Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
        }
        Ok(None)
    }

    fn find_original(
        &self,
        known: Option<&Producer>,
        identity: ProducerIdentity,
        record_count: u32,
    ) -> Option<Original> {
        let committed = known.into_iter().flat_map(|known| &known.batches).map(|batch| (None, batch));
        let in_flight =
            self.batches.get(&identity.id).into_iter().flatten().map(|(index, batch)| (Some(*index), batch));
        let (in_flight_at, batch) =
            committed.chain(in_flight).rfind(|(_, batch)| batch.is_repeated_by(identity, record_count))?;
        Some(Original { base_offset: batch.base_offset, in_flight_at })
    }
}
