//! A transactional producer, with one request at a time. It commits, aborts, stalls beyond its timeout, and dies. Two of
//! the producers share a transactional id, and fence each other.

use super::books::{TransactionKey, Written};
use crate::client_api::ClientRequest;
use crate::clients::Clients;
use crate::{payload, sometimes};
use mq_model::api::{self, Acks, Error, Outcome, Produce};
use mq_model::controller;
use mq_model::groups::{
    Action, Commit, End, Enlist, Init, Participants, PartitionOffset, Producer, Reply, StageOffsets,
    TopicPartition,
};
use mq_model::image::Topic;
use mq_types::batch::ProducerIdentity;
use mq_types::{ErrorReason, PartitionId, QuorumId};
use std::collections::{BTreeMap, BTreeSet};

/// The number of transactional ids. Each has a group of the same name.
pub(super) const GROUPS_COUNT: usize = 2;
const TIMEOUT_MS: i32 = 1_500;
const STALL_US_MAX: u64 = 4_000_000;
const KEYS_COUNT: u64 = 12;

pub(super) fn name(group: usize) -> String {
    format!("books-{group}")
}

/// Whether a request should be sent again, to another broker.
pub(super) fn is_passing(error: &Error) -> bool {
    use ErrorReason::{CorruptLog, DiskFull, NoLeader, NotLeader, OutcomeUnknown, Overloaded, UnknownTopic};
    matches!(
        error.reason(),
        NotLeader | NoLeader | OutcomeUnknown | Overloaded | DiskFull | UnknownTopic | CorruptLog
    )
}

#[derive(Clone, Copy, Debug)]
enum Target {
    Record { partition: usize, key: u8 },
    Offset(u64),
}

#[derive(Clone, Copy, Debug)]
enum Step {
    GetId,
    Init(i64),
    Enlist(Target),
    /// With the transaction's number.
    Write(Target, i32),
    End {
        is_commit: bool,
    },
}

pub(super) struct Writer {
    group: usize,
    follows_kip_890: bool,
    producer: Option<Producer>,
    step: Step,
    /// `u64::MAX` while a request is on its way.
    acts_at_us: u64,
    sequences: BTreeMap<usize, i32>,
    /// The numbers under which the present transaction has written. More than one is a bug.
    numbers: BTreeSet<i32>,
    staged: Option<u64>,
    /// The last ticket of the group's coordinator.
    ticket: i64,
    /// The last write of the present transaction.
    last: Option<Target>,
    /// Whether an end may still be on its way. With KIP-98 it could meet the next transaction, so the producer gives up
    /// its id first.
    has_lost_an_end: bool,
}

impl Writer {
    pub(super) fn new(slot: usize, follows_kip_890: bool) -> Writer {
        Writer {
            group: slot.min(GROUPS_COUNT - 1),
            follows_kip_890,
            producer: None,
            step: Step::GetId,
            acts_at_us: 0,
            sequences: BTreeMap::new(),
            numbers: BTreeSet::new(),
            staged: None,
            ticket: 0,
            last: None,
            has_lost_an_end: false,
        }
    }

    fn keys(&self) -> Vec<TransactionKey> {
        let id = self.producer.unwrap_or_default().id;
        self.numbers.iter().map(|number| (id, *number)).collect()
    }
}

impl Clients {
    pub(super) fn next_of_writer(
        &mut self,
        slot: usize,
        ledger: &Topic,
        now_us: u64,
    ) -> Option<(QuorumId, ClientRequest)> {
        let all = &mut self.transactions;
        let writer = Some(&mut all.writers[slot]).filter(|it| it.acts_at_us <= now_us && !all.has_stopped)?;
        writer.acts_at_us = u64::MAX;
        let (producer, id) = (writer.producer.unwrap_or_default(), name(writer.group));
        let action = match writer.step {
            Step::GetId => {
                let request = Box::new(controller::Request::AllocateProducerIds);
                return Some((QuorumId::CONTROLLER, ClientRequest::Controller(request)));
            }
            Step::Write(target, number) => return Some(self.write_request(slot, ledger, target, number)),
            Step::Init(producer_id) => {
                Action::Init(Init { producer_id, timeout_ms: TIMEOUT_MS, current: writer.producer })
            }
            Step::Enlist(target) => {
                let mut participants = Participants::default();
                match target {
                    Target::Record { partition, .. } => {
                        participants.partitions.push(key_of(ledger, partition));
                    }
                    Target::Offset(_) => participants.groups.push(id.clone()),
                }
                Action::Enlist(Enlist { producer, participants, verify_only: false })
            }
            Step::End { is_commit } => {
                if is_commit {
                    all.books.commit_asked(writer.keys());
                }
                let successor =
                    writer.follows_kip_890.then_some(Producer { epoch: producer.epoch + 1, ..producer });
                Action::End(End { producer, is_commit, successor, number: None })
            }
        };
        Some(self.to_coordinator(action.on(&id)))
    }

    fn write_request(
        &self,
        slot: usize,
        ledger: &Topic,
        target: Target,
        number: i32,
    ) -> (QuorumId, ClientRequest) {
        let writer = &self.transactions.writers[slot];
        let Producer { id, epoch } = writer.producer.unwrap_or_default();
        match target {
            Target::Record { partition, key } => {
                let base_sequence = writer.sequences.get(&partition).copied().unwrap_or(0);
                let batch = payload::transactional(
                    ProducerIdentity { id, epoch: epoch as i16, base_sequence },
                    number,
                    key,
                );
                let quorum = ledger.partitions[partition].quorum;
                (
                    quorum,
                    ClientRequest::Produce(Produce {
                        quorum,
                        batch,
                        acks: Acks::Majority,
                        expected_next_offset: None,
                    }),
                )
            }
            Target::Offset(offset) => {
                let offsets =
                    vec![PartitionOffset { partition: key_of(ledger, 0), offset, ..Default::default() }];
                let commit = Commit { group: name(writer.group), offsets, ..Commit::default() };
                self.to_coordinator(
                    Action::StageOffsets(StageOffsets {
                        commit,
                        producer_id: id,
                        number,
                        ticket: Some(writer.ticket),
                    })
                    .on(&name(writer.group)),
                )
            }
        }
    }

    pub(super) fn writer_answered(&mut self, slot: usize, outcome: Outcome, now_us: u64) {
        let writer = &mut self.transactions.writers[slot];
        writer.acts_at_us = now_us;
        let step = match (writer.step, outcome) {
            (step, Err(error)) => self.after_error(slot, step, &error),
            (Step::GetId, Ok(api::Reply::Controller(controller::Reply::ProducerIds(ids)))) => {
                Step::Init(ids.end - 1)
            }
            (step, Ok(api::Reply::Group(Reply::Endings(page)))) => {
                page.ended.map_or(step, |next| self.after_end(slot, step, next))
            }
            (Step::Enlist(target), Ok(api::Reply::Group(Reply::Enlisted(number)))) => {
                if let Target::Offset(offset) = target {
                    let key = (writer.producer.unwrap_or_default().id, number);
                    self.transactions.books.staging(offset, name(writer.group), key);
                }
                Step::Write(target, number)
            }
            (Step::Write(target, _), Ok(api::Reply::Group(Reply::Ticket(ticket)))) => {
                writer.ticket = ticket;
                Step::Enlist(target)
            }
            (Step::Write(target, number), Ok(reply)) => self.after_write(slot, target, number, &reply),
            (step, Ok(api::Reply::Group(Reply::Producer(next)))) => self.after_end(slot, step, next),
            (step, Ok(reply)) => panic!("{reply:?} is no reply to {step:?}"),
        };
        self.transactions.writers[slot].step = step;
    }

    fn after_error(&mut self, slot: usize, step: Step, error: &Error) -> Step {
        let all = &mut self.transactions;
        let writer = &mut all.writers[slot];
        let is_unknown = error.reason() == ErrorReason::OutcomeUnknown;
        writer.has_lost_an_end |= is_unknown && matches!(step, Step::End { .. }) && !writer.follows_kip_890;
        match step {
            Step::Init(_) if is_unknown => Step::GetId,
            _ if is_passing(error) => step,
            Step::Write(..) | Step::Enlist(_) if writer.follows_kip_890 => Step::End { is_commit: false },
            Step::Init(_) => {
                sometimes!("a transactional producer was fenced");
                (writer.producer, writer.acts_at_us) =
                    (None, writer.acts_at_us + all.random.below(STALL_US_MAX));
                Step::GetId
            }
            _ => Step::GetId,
        }
    }

    fn after_write(&mut self, slot: usize, target: Target, number: i32, reply: &api::Reply) -> Step {
        let (ledger, all) = (self.ledger().expect("it is never deleted"), &mut self.transactions);
        let writer = &mut all.writers[slot];
        writer.numbers.insert(number);
        writer.last = Some(target);
        match (target, reply) {
            (Target::Record { partition, key }, api::Reply::Produced(produced)) => {
                *writer.sequences.entry(partition).or_default() += 1;
                let written = Written { transaction: (writer.producer.unwrap_or_default().id, number), key };
                all.books.acknowledged(
                    ledger.partitions[partition].quorum,
                    produced.base_offset.expect("acks"),
                    written,
                );
            }
            (Target::Offset(offset), _) => writer.staged = Some(offset),
            (Target::Record { .. }, _) => panic!("{reply:?} is no reply to a batch"),
        }
        match all.random.below(40) {
            0 => writer.acts_at_us += all.random.below(STALL_US_MAX),
            1 => {
                (writer.producer, writer.acts_at_us) =
                    (None, writer.acts_at_us + all.random.below(STALL_US_MAX));
                return Step::GetId;
            }
            _ => {}
        }
        match all.random.below(4) {
            _ if writer.staged.is_some() => Step::End { is_commit: !all.random.one_in(3) },
            0 => Step::End { is_commit: !all.random.one_in(3) },
            1 => Step::Enlist(Target::Offset(all.books.next_offset())),
            _ => Step::Enlist(self.draw_record()),
        }
    }

    /// Begins the next transaction, after an end or an init.
    fn after_end(&mut self, slot: usize, step: Step, next: Producer) -> Step {
        let record = self.draw_record();
        if let Step::End { is_commit } = step {
            let writer = &self.transactions.writers[slot];
            let (keys, staged) = (writer.keys(), writer.staged.map(|offset| (writer.group, offset)));
            // A broker passes a write on only if the coordinator has confirmed its partition or group.
            if let Some((key, target)) = keys.first().zip(writer.last) {
                let straggler =
                    self.write_request(slot, &self.ledger().expect("it is never deleted"), target, key.1);
                self.transactions.held_back.insert(*key, straggler);
            }
            self.transactions.books.ended(&keys, is_commit, staged);
        }
        let writer = &mut self.transactions.writers[slot];
        if writer.producer.replace(next) != Some(next) {
            writer.sequences.clear();
        } else if let (Step::End { is_commit: false }, Some(Target::Record { partition, .. })) =
            (step, writer.last)
            && self.transactions.random.one_in(2)
        {
            // librdkafka does this if it has missed the response to the last batch of the aborted transaction.
            sometimes!("a producer took a sequence number back after an abort");
            *writer.sequences.get_mut(&partition).expect("the transaction has written there") -= 1;
        }
        (writer.numbers, writer.staged) = (BTreeSet::new(), None);
        let must_renew = std::mem::take(&mut writer.has_lost_an_end) && matches!(step, Step::End { .. });
        if must_renew { Step::GetId } else { Step::Enlist(record) }
    }

    fn draw_record(&mut self) -> Target {
        let random = &mut self.transactions.random;
        Target::Record { partition: random.below(2) as usize, key: random.below(KEYS_COUNT) as u8 }
    }
}

pub(super) fn key_of(ledger: &Topic, partition: usize) -> TopicPartition {
    TopicPartition::new(ledger.id, PartitionId(partition as u32))
}
