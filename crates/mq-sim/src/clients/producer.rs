//! Producers: each keeps several batches in flight, and retries those that failed or whose outcome is unknown.

mod idempotent;
mod resuming;

use super::{ClientIo, Clients, Purpose, history_id};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::context::SimContext;
use crate::event_queue::{BrokerIndex, CallId, Event};
use crate::random::Random;
use crate::run_config::LoadOptions;
use crate::time::EPOCH_WALL_MS;
use crate::{payload, sometimes};
use mq_checker::history::{self, Durability, Fact, Identity, ProduceOutcome, ProduceSent, StreamId};
use mq_model::api::{self, Acks, Error, Reply};
use mq_types::batch::{ProducerIdentity, Provenance};
use mq_types::{Offset, QuorumId};
use resuming::Role;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How long a producer waits before a retry, in microseconds.
const RETRY_US: u64 = 60_000;
/// One of this many producers is idempotent.
const IDEMPOTENT_EVERY: usize = 3;

/// A producer.
#[derive(Debug)]
pub(super) struct Producer {
    id: history::Producer,
    /// The next sequence number of each partition.
    next: BTreeMap<QuorumId, u64>,
    outstanding: usize,
    /// Batches to retry, each with the earliest time for it.
    retries: VecDeque<(u64, ProduceAttempt)>,
    /// The id that the controller has given to an idempotent producer.
    producer_id: Option<i64>,
    /// The latest acknowledged batches of an idempotent producer.
    acknowledged: VecDeque<ProduceAttempt>,
    /// Whether an idempotent producer goes by Kafka's rule, and the partitions in which its next batch must resume.
    resumes: bool,
    skipped: BTreeSet<QuorumId>,
    /// What the producer had reached under each of its earlier ids.
    retired: Vec<Sequences>,
}

/// All that an idempotent producer takes along to another cluster.
#[derive(Clone, Debug)]
pub(crate) struct Sequences {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    /// The next sequence number of each partition.
    pub(crate) next: BTreeMap<QuorumId, u64>,
}

/// An attempt to produce a batch.
#[derive(Clone, Debug)]
pub(crate) struct ProduceAttempt {
    producer: usize,
    id: history::Producer,
    identity: Option<ProducerIdentity>,
    expected_next_offset: Option<Offset>,
    /// Whether the attempt is sent only to see the answer, and is not retried.
    is_extra: bool,
    role: Role,
    pub(super) quorum: QuorumId,
    first_sequence: u64,
    value_bytes: Vec<usize>,
    acks: Acks,
    /// The number of the attempt, from 1.
    attempt: u32,
    sent_us: u64,
    broker: usize,
}

impl Producer {
    pub(super) fn new(run: u32, number: usize) -> Producer {
        Producer {
            id: history::Producer { run, id: number as u32, epoch: 0 },
            next: BTreeMap::new(),
            outstanding: 0,
            retries: VecDeque::new(),
            producer_id: None,
            acknowledged: VecDeque::new(),
            resumes: false,
            skipped: BTreeSet::new(),
            retired: Vec::new(),
        }
    }

    /// `None`: the producer is not idempotent, or has no id yet.
    fn sequences(&self) -> Option<Sequences> {
        Some(Sequences {
            producer_id: self.producer_id?,
            epoch: self.id.epoch as i16,
            next: self.next.clone(),
        })
    }

    /// The first attempt of a new batch.
    fn new_batch(
        &mut self,
        number: usize,
        quorum: QuorumId,
        load: &LoadOptions,
        random: &mut Random,
    ) -> ProduceAttempt {
        let count = random.between(1..=load.records_max);
        let value_bytes =
            (0..count).map(|_| random.scaled(20..=load.value_bytes_max) as usize).collect::<Vec<_>>();
        let next = self.next.entry(quorum).or_default();
        let first_sequence = *next;
        *next += count;
        let acks = match random.below(1_000) < load.weak_acks_per_mille {
            false => Acks::Majority,
            true => *random.pick(&[Acks::Leader, Acks::None]),
        };
        ProduceAttempt {
            producer: number,
            id: self.id,
            identity: self.producer_id.map(|id| ProducerIdentity {
                id,
                epoch: self.id.epoch as i16,
                base_sequence: first_sequence as i32,
            }),
            expected_next_offset: None,
            is_extra: false,
            role: Role::Plain,
            quorum,
            first_sequence,
            value_bytes,
            acks,
            attempt: 1,
            sent_us: 0,
            broker: 0,
        }
    }
}

impl Clients {
    /// Every id that an idempotent producer has had, with its last sequences, by ascending id.
    pub(crate) fn producer_sequences(&self) -> Vec<Sequences> {
        let of_each = self.producers.iter().flat_map(|it| it.retired.iter().cloned().chain(it.sequences()));
        let mut all = Vec::from_iter(of_each);
        all.sort_by_key(|sequences| sequences.producer_id);
        all
    }

    /// Sends a batch, if the window allows.
    pub(crate) fn produce(&mut self, number: usize, io: &mut ClientIo<'_>) {
        let load = self.config.load;
        let now_us = io.context.now_us();
        let pause_us = 1 + self.random.below(load.pause_us_max);
        io.context.schedule_after(pause_us, Event::ProducerTurn { number });
        let partitions = self.partitions();
        let producer = &mut self.producers[number];
        if producer.outstanding >= load.window || partitions.is_empty() {
            return;
        }
        if number.is_multiple_of(IDEMPOTENT_EVERY) {
            return self.produce_idempotently(number, &partitions, io);
        }
        let retry = match producer.retries.front() {
            Some((due_us, _)) if *due_us <= now_us => producer.retries.pop_front(),
            _ => None,
        };
        let attempt = match retry {
            Some((_, attempt)) if partitions.contains(&attempt.quorum) => attempt,
            _ if self.is_draining => return,
            _ => {
                let quorum = *self.random.pick(&partitions);
                producer.new_batch(number, quorum, &load, &mut self.random)
            }
        };
        self.send(attempt, io);
    }

    /// Sends a batch to this broker, whatever the other producers wait for. It is not retried.
    pub(crate) fn probe(&mut self, quorum: QuorumId, broker: BrokerIndex, io: &mut ClientIo<'_>) {
        let load =
            LoadOptions { records_max: 1, value_bytes_max: 20, weak_acks_per_mille: 0, ..self.config.load };
        let number = load.producers;
        self.producers[number].retries.clear();
        let attempt = self.producers[number].new_batch(number, quorum, &load, &mut self.random);
        self.send_to(broker, attempt, io);
    }

    fn send(&mut self, attempt: ProduceAttempt, io: &mut ClientIo<'_>) {
        let broker = self.leader(attempt.quorum);
        self.send_to(broker, attempt, io);
    }

    fn send_to(&mut self, broker: BrokerIndex, mut attempt: ProduceAttempt, io: &mut ClientIo<'_>) {
        (attempt.sent_us, attempt.broker) = (io.context.now_us(), broker);
        let producer = &mut self.producers[attempt.producer];
        producer.outstanding += 1;
        let ProduceAttempt { id, identity, expected_next_offset, .. } = attempt;
        let sized = (attempt.first_sequence..).zip(&attempt.value_bytes);
        let values: Vec<Vec<u8>> =
            sized.map(|(sequence, bytes)| payload::value(id, sequence, *bytes)).collect();
        let records: Vec<Identity> = values.iter().map(|value| payload::identity(value)).collect();
        let batch = payload::batch(&values, EPOCH_WALL_MS + (attempt.sent_us / 1_000) as i64, identity);
        let batch =
            batch.with_provenance(Provenance { offer: attempt.role.offer(), ..Provenance::default() });
        let (quorum, acks, attempts) = (attempt.quorum, attempt.acks, attempt.attempt);
        let stream = StreamId(id.id * self.config.brokers as u32 + broker as u32);
        let call = self.send_request(
            broker,
            ClientRequest::Produce(api::Produce { quorum, batch, acks, expected_next_offset }),
            Purpose::Produce(attempt),
            io,
        );
        let sent = ProduceSent {
            call: history_id(call),
            client: id.id,
            quorum,
            stream: Some(stream),
            idempotent: identity.is_some(),
            attempt: attempts,
            records,
        };
        io.context.history.fact(io.context.queue.now_us(), Fact::ProduceSent(sent));
        io.context.stats.sent += 1;
    }

    pub(super) fn produce_answered(
        &mut self,
        call: CallId,
        attempt: ProduceAttempt,
        answer: &ClientResponse,
        context: &mut SimContext,
    ) {
        let outcome = match answer {
            ClientResponse::Engine(Ok(Reply::Produced(produced))) => {
                self.metadata.confirm_leader(attempt.quorum, attempt.broker, produced.term);
                if let Err(violation) = attempt.check_gap(produced, context.now_us()) {
                    self.violation.get_or_insert(violation);
                }
                if produced.is_duplicate && !attempt.is_extra {
                    sometimes!("a retry was recognised as a duplicate");
                }
                match produced.base_offset {
                    None => ProduceOutcome::Info,
                    Some(base_offset) => {
                        let durability = durability(produced.durability);
                        ProduceOutcome::Ok { base_offset, term: produced.term, durability }
                    }
                }
            }
            ClientResponse::Engine(Err(Error::OutcomeUnknown { .. })) => {
                sometimes!("a produce's outcome was unknown");
                ProduceOutcome::Info
            }
            ClientResponse::Engine(Err(Error::DuplicateSequence { .. })) => {
                sometimes!("a duplicate was too old for its offset to be known");
                ProduceOutcome::AlreadyStored
            }
            // The checker takes all batches before an acknowledged one for stored.
            ClientResponse::OutOfOrder(_) | ClientResponse::ConditionFailed(_)
                if attempt.role == Role::Skipped =>
            {
                ProduceOutcome::Fail
            }
            ClientResponse::OutOfOrder(term) => ProduceOutcome::OutOfOrder(*term),
            ClientResponse::ConditionFailed(term) => ProduceOutcome::ConditionFailed(*term),
            ClientResponse::Engine(Err(error)) => {
                if matches!(error, Error::NotLeader { .. }) {
                    sometimes!("a produce met a broker that did not lead");
                }
                ProduceOutcome::Fail
            }
            ClientResponse::BrokerDown => ProduceOutcome::Fail,
            ClientResponse::Engine(Ok(_)) | ClientResponse::Deleted { .. } | ClientResponse::Fetched(_) => {
                panic!("not a response to a produce request: {answer:?}")
            }
        };
        self.ended(call, attempt, outcome, context);
    }

    pub(super) fn produce_unknown(
        &mut self,
        call: CallId,
        attempt: ProduceAttempt,
        context: &mut SimContext,
    ) {
        self.ended(call, attempt, ProduceOutcome::Info, context);
    }

    fn ended(
        &mut self,
        call: CallId,
        attempt: ProduceAttempt,
        outcome: ProduceOutcome,
        context: &mut SimContext,
    ) {
        let now_us = context.now_us();
        let producer = &mut self.producers[attempt.producer];
        producer.outstanding -= 1;
        let is_acknowledged = matches!(outcome, ProduceOutcome::Ok { durability: Durability::Majority, .. });
        if is_acknowledged && !attempt.is_extra {
            context.stats.acknowledged += 1;
            if attempt.attempt > 1 {
                sometimes!("a retry was acknowledged");
            }
            // A duplicate is acknowledged without an append.
            let is_new = attempt.identity.is_none() || attempt.attempt == 1;
            if is_new {
                self.acknowledged_sent_us.insert((attempt.quorum, attempt.broker), attempt.sent_us);
            }
            if self.healed_at_us.is_some_and(|healed_at_us| attempt.sent_us >= healed_at_us) && is_new {
                self.alive.insert(attempt.quorum);
            }
        }
        context.history.fact(now_us, Fact::ProduceEnded { call: history_id(call), outcome });
        if attempt.identity.is_some() {
            return producer.idempotent_attempt_ended(attempt, outcome, now_us);
        }
        let is_stored = matches!(outcome, ProduceOutcome::Ok { .. }) || attempt.acks == Acks::None;
        if !is_stored && attempt.attempt < self.config.load.attempts_max {
            let attempt = ProduceAttempt { attempt: attempt.attempt + 1, ..attempt };
            producer.retries.push_back((now_us + RETRY_US, attempt));
        }
    }
}

fn durability(promised: api::Durability) -> Durability {
    match promised {
        api::Durability::None => Durability::None,
        api::Durability::LeaderFsync => Durability::Leader,
        api::Durability::MajorityFsync => Durability::Majority,
    }
}
