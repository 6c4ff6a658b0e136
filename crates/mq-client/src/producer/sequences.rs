//! The sequences of an idempotent producer, by which a partition appends each batch once and in order.
//!
//! A batch is *in doubt* once an attempt has had an unknown outcome. No refusal ends the doubt, because brokers refuse
//! much without looking whether they have the batch already. Such a batch keeps its sequence, or it could be stored
//! twice.
//!
//! A batch that is given up may leave a gap, behind which the partition takes nothing. So its epoch ends: when the
//! other batches of the epoch have their outcomes, the next epoch begins at sequence 0. That also fences attempts which
//! are still on their way, and would be appended out of order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mq_proto::v1::{Acks, ErrorReason};
use mq_types::batch::{ProducerIdentity, REMEMBERED_BATCHES_COUNT};

use super::accumulator::PendingBatch;
use crate::error::ClientError;

/// The sequences of all partitions. The default is for a producer that is not idempotent, and gives out none.
#[derive(Debug, Default)]
pub(super) struct Sequences {
    /// The newest producer id.
    id: Option<i64>,
    /// A partition waits, because it has no epoch left under `id`.
    needs_new_id: bool,
    /// Whether a new leader may lack batches that were acknowledged.
    acks_are_weak: bool,
    partitions: BTreeMap<i32, Epoch>,
    /// The batches without an outcome that an earlier cluster may have appended, by their numbers.
    inherited_doubts: BTreeSet<i64>,
}

/// The present epoch of one partition.
#[derive(Debug)]
struct Epoch {
    next: ProducerIdentity,
    /// The batches from the oldest one without an outcome on: no more than the partition remembers.
    window: VecDeque<Sequenced>,
    /// No further batch gets a sequence in this epoch.
    is_ending: bool,
}

#[derive(Debug)]
struct Sequenced {
    /// The batch's [`PendingBatch::number`].
    number: i64,
    identity: ProducerIdentity,
    is_in_doubt: bool,
    has_outcome: bool,
}

impl Epoch {
    fn new(id: i64, epoch: i16) -> Epoch {
        let next = ProducerIdentity { id, epoch, base_sequence: 0 };
        Epoch { next, window: VecDeque::new(), is_ending: false }
    }

    fn index_of(&self, batch: &PendingBatch) -> Option<usize> {
        self.window.iter().position(|sequenced| sequenced.number == batch.number)
    }

    /// Ends the epoch before a batch that was certainly not appended. Then none behind it was either, whatever became
    /// of their attempts, so they may get new sequences.
    fn end_before(&mut self, index: usize) {
        self.window.truncate(index);
        self.is_ending = true;
    }
}

impl Sequences {
    pub(super) fn new(id: i64, acks: Acks) -> Sequences {
        let acks_are_weak = matches!(acks, Acks::None | Acks::Leader);
        Sequences { id: Some(id), acks_are_weak, ..Sequences::default() }
    }

    pub(super) fn needs_new_id(&self) -> bool {
        self.needs_new_id
    }

    pub(super) fn set_id(&mut self, id: i64) {
        (self.id, self.needs_new_id) = (Some(id), false);
    }

    /// Ends all epochs, because the producer has moved to a cluster that knows none of its batches.
    pub(super) fn restart(&mut self) {
        for epoch in self.partitions.values_mut() {
            let in_doubt = epoch.window.iter().filter(|it| it.is_in_doubt && !it.has_outcome);
            self.inherited_doubts.extend(in_doubt.map(|sequenced| sequenced.number));
            epoch.end_before(0);
        }
    }

    /// Gives a batch its sequence, unless it has one. False if the batch must wait. The batches of a partition must
    /// come in their order.
    pub(super) fn assign(&mut self, batch: &PendingBatch) -> bool {
        let Some(id) = self.id else { return true };
        let epoch = self.partitions.entry(batch.partition).or_insert_with(|| Epoch::new(id, 0));
        if epoch.index_of(batch).is_some() {
            return true;
        }
        if epoch.is_ending && epoch.window.is_empty() {
            match epoch.next.epoch.checked_add(1) {
                Some(raised) => *epoch = Epoch::new(epoch.next.id, raised),
                None if epoch.next.id == id => self.needs_new_id = true,
                None => *epoch = Epoch::new(id, 0),
            }
        }
        if epoch.is_ending || epoch.window.len() == REMEMBERED_BATCHES_COUNT {
            return false;
        }
        let (number, identity) = (batch.number, epoch.next);
        epoch.window.push_back(Sequenced { number, identity, is_in_doubt: false, has_outcome: false });
        epoch.next = identity.after(batch.record_count());
        true
    }

    pub(super) fn identity(&self, batch: &PendingBatch) -> Option<ProducerIdentity> {
        self.get(batch).map(|sequenced| sequenced.identity)
    }

    pub(super) fn is_in_doubt(&self, batch: &PendingBatch) -> bool {
        self.get(batch).is_some_and(|sequenced| sequenced.is_in_doubt)
            || self.inherited_doubts.contains(&batch.number)
    }

    fn get(&self, batch: &PendingBatch) -> Option<&Sequenced> {
        let epoch = self.partitions.get(&batch.partition)?;
        epoch.window.get(epoch.index_of(batch)?)
    }

    /// Notes that an attempt has failed. Returns whether idempotence lets the batch be sent again after this error.
    pub(super) fn note_failure(&mut self, batch: &PendingBatch, error: &ClientError) -> bool {
        let Some(epoch) = self.partitions.get_mut(&batch.partition) else { return false };
        let index = epoch.index_of(batch);
        if error.outcome_unknown() {
            if let Some(index) = index {
                epoch.window[index].is_in_doubt = true;
            }
            return !matches!(error, ClientError::UnexpectedAnswer { .. });
        }
        if !error.is_about_sequence() {
            return false;
        }
        if index != Some(0) {
            return true; // refused because an earlier batch was
        }
        let is_gap = error.reason() == ErrorReason::OutOfOrderSequence;
        if !is_gap {
            epoch.next.epoch = i16::MAX; // the id is forgotten or fenced here, so none of its epochs is of use
        }
        if !epoch.window[0].is_in_doubt {
            epoch.end_before(0);
            return true;
        }
        // If a majority has all earlier batches, only a deposed leader sees a gap. Its successor will answer.
        is_gap && !epoch.is_ending && !self.acks_are_weak
    }

    /// Notes that a batch will not be sent again: it is acknowledged, or given up.
    pub(super) fn note_outcome(&mut self, batch: &PendingBatch, is_acknowledged: bool) {
        self.inherited_doubts.remove(&batch.number);
        let Some(epoch) = self.partitions.get_mut(&batch.partition) else { return };
        let Some(index) = epoch.index_of(batch) else { return };
        if !is_acknowledged && !epoch.window[index].is_in_doubt {
            return epoch.end_before(index);
        }
        epoch.is_ending |= !is_acknowledged;
        epoch.window[index].has_outcome = true;
        while epoch.window.front().is_some_and(|oldest| oldest.has_outcome) {
            epoch.window.pop_front();
        }
    }
}
