//! The producers that no call has at the moment.
//!
//! A partition remembers only 16,384 producers, so calls cannot each have a new id. A call takes an idle producer, and the
//! next one gets it with the next epoch. That begins at sequence 0 in every partition, and fences the batches of the call
//! before.

use mq_model::groups::Producer;

/// How many producers are kept. More are needed only while more calls are in flight.
const COUNT_MAX: usize = 1_024;

/// The last one is used first, so that partitions see few ids.
#[derive(Default)]
pub(super) struct IdleProducers(Vec<Producer>);

impl IdleProducers {
    /// The producer for a call that may have brought a new id.
    pub(super) fn peek(&self, new_id: Option<i64>) -> Option<Producer> {
        match new_id {
            Some(id) => Some(Producer { id, epoch: 0 }),
            None => self.0.last().copied(),
        }
    }

    /// A call has got what [`IdleProducers::peek`] has returned.
    pub(super) fn take(&mut self, producer: Producer) {
        if !mq_types::planted!("two_calls_share_a_producer") {
            self.0.pop_if(|last| *last == producer);
        }
    }

    /// A call is done with this producer.
    pub(super) fn give_back(&mut self, mut producer: Producer) {
        if !mq_types::planted!("next_call_keeps_the_epoch") {
            producer.epoch += 1;
        }
        if producer.epoch < Producer::EPOCH_MAX && self.0.len() < COUNT_MAX {
            self.0.push(producer);
        }
    }
}
