//! Idempotent producers. They retry each batch until a majority has it, or until they take a new id or epoch.
//!
//! Faults alone make few retries meet their original. So some batches are also sent twice at once, and some again long
//! after their acknowledgement, across whatever has happened to the partition since.

use super::{ProduceAttempt, Producer, RETRY_US};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::clients::{ClientIo, Clients, Purpose};
use mq_checker::history::{self, Durability, ProduceOutcome};
use mq_model::api::{Acks, Reply};
use mq_model::controller;
use mq_types::QuorumId;

/// In one of this many turns a producer asks for a new id, and in as many it raises its epoch.
const RENEWAL_TURNS: u64 = 300;
/// One of this many attempts is sent twice, and as many are followed by an acknowledged batch.
const EXTRA_EVERY: u64 = 6;
/// How many acknowledged batches a producer keeps.
const ACKNOWLEDGED_BATCHES_MAX: usize = 100;
/// No order is promised between two ids, so for the history a new id is a new producer. Its number is this much higher.
const HISTORY_ID_STEP: u32 = 100;

impl Clients {
    pub(super) fn produce_idempotently(
        &mut self,
        number: usize,
        partitions: &[QuorumId],
        io: &mut ClientIo<'_>,
    ) {
        if self.is_draining {
            return;
        }
        let producer = &mut self.producers[number];
        if producer.producer_id.is_none() || self.random.one_in(RENEWAL_TURNS) {
            let broker = self.metadata.controller.unwrap_or_else(|| self.random_broker());
            let request = ClientRequest::Controller(Box::new(controller::Request::AllocateProducerIds));
            self.send_request(broker, request, Purpose::ProducerId { number }, io);
            return;
        }
        if self.random.one_in(RENEWAL_TURNS) {
            producer.begin_as(history::Producer { epoch: producer.id.epoch + 1, ..producer.id });
        }
        let quorum = *self.random.pick(partitions);
        let retries = producer.retries.iter().enumerate().filter(|(_, (_, retry))| retry.quorum == quorum);
        let attempt = match retries.min_by_key(|(_, (_, retry))| retry.first_sequence) {
            Some((_, (due_us, _))) if *due_us > io.context.now_us() => return,
            Some((at, _)) => producer.retries.remove(at).expect("it was just found").1,
            None => {
                let new = producer.new_batch(number, quorum, &self.config.load, &mut self.random);
                producer.cast(new)
            }
        };
        let extra = match self.random.below(EXTRA_EVERY) {
            0 => Some(attempt.clone()),
            1 if !producer.acknowledged.is_empty() => {
                Some(self.random.pick(producer.acknowledged.make_contiguous()).clone())
            }
            _ => None,
        };
        self.send(attempt, io);
        if let Some(extra) = extra {
            self.send(ProduceAttempt { is_extra: true, attempt: extra.attempt + 1, ..extra }, io);
        }
    }
}

impl Producer {
    /// Takes the response to a request for producer ids.
    pub(crate) fn id_answered(&mut self, answer: &ClientResponse) {
        if let ClientResponse::Engine(Ok(Reply::Controller(controller::Reply::ProducerIds(ids)))) = answer {
            self.retired.extend(self.sequences());
            self.producer_id = Some(ids.start);
            self.begin_as(history::Producer { id: self.id.id + HISTORY_ID_STEP, epoch: 0, ..self.id });
            self.resumes = (self.id.id + self.id.id / HISTORY_ID_STEP).is_multiple_of(2);
        }
    }

    fn begin_as(&mut self, id: history::Producer) {
        self.id = id;
        self.next.clear();
        self.retries.clear();
        self.skipped.clear();
    }

    pub(super) fn idempotent_attempt_ended(
        &mut self,
        mut attempt: ProduceAttempt,
        outcome: ProduceOutcome,
        now_us: u64,
    ) {
        attempt.role = attempt.role.after(outcome);
        match outcome {
            _ if attempt.is_extra || attempt.id != self.id => {}
            ProduceOutcome::AlreadyStored => {}
            ProduceOutcome::Ok { base_offset, durability: Durability::Majority, .. } => {
                // If the batch had been conditional, this would have been its condition.
                let expected_next_offset = Some(base_offset).filter(|offset| offset.0.is_multiple_of(2));
                self.acknowledged.push_front(ProduceAttempt { expected_next_offset, ..attempt });
                self.acknowledged.truncate(ACKNOWLEDGED_BATCHES_MAX);
            }
            _ => {
                let retry = ProduceAttempt { attempt: attempt.attempt + 1, acks: Acks::Majority, ..attempt };
                self.retries.push_back((now_us + RETRY_US, retry));
            }
        }
    }
}
