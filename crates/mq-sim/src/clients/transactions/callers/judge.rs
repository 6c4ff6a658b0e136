//! Judges the calls with idempotency keys, by their answers and the committed logs.
//!
//! | rule | |
//! |---|---|
//! | K1 | A reader of committed records sees no record twice. |
//! | K2 | All answers of a call are the same, and its records are where they say. |
//! | K3 | Of an atomic call, all records and the offset are stored, or none of them. |
//! | K4 | Nothing is stored of a call whose attempts were all refused, whose member is fenced, or whose key is another's. |

use crate::committed_batches::CommittedBatches;
use crate::{payload, sometimes};
use mq_model::api::{self, Error, Outcome};
use mq_model::groups::keys::{KeyId, Plan, PlannedBatch, Route};
use mq_model::groups::{Reply, TopicPartition};
use mq_model::image::Topic;
use mq_types::batch::TransactionPart;
use mq_types::{Batch, ErrorReason, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

/// The number of a call in its run.
pub(super) type Serial = usize;
/// A partition's number and an offset.
pub(super) type Place = (u32, u64);

/// How many offsets are read at a time.
const READS_COUNT_MAX: usize = 16;

/// What a call writes. In a [`Plan`], each record is a batch of its own.
#[derive(Clone, Copy, Debug)]
pub(super) struct Content {
    pub(super) records_count: u32,
    pub(super) is_atomic: bool,
    pub(super) has_offset: bool,
    /// Whether the offset is committed by a member that its group does not have.
    pub(super) is_fenced: bool,
}

impl Content {
    pub(super) fn commits(self) -> bool {
        self.is_atomic && self.has_offset
    }

    pub(super) fn may_share(self) -> bool {
        self.is_atomic && !self.has_offset
    }

    /// The records in the order of the batches.
    fn sorted(self, partition_count: u32) -> Vec<u32> {
        let mut records = Vec::from_iter(0..self.records_count);
        records.sort_by_key(|record| self.partition_of(*record, partition_count));
        records
    }

    fn partition_of(self, record: u32, partition_count: u32) -> u32 {
        (self.records_count + record) % partition_count
    }

    pub(super) fn plan(self, topic: &Topic, partition_count: u32) -> Plan {
        let batch = |record| PlannedBatch {
            route: 0,
            partition: self.partition_of(record, partition_count),
            record_count: 1,
            base_offset: None,
        };
        Plan {
            routes: vec![Route { keyless: TopicPartition::new(topic.id, PartitionId(0)), partition_count }],
            batches: self.sorted(partition_count).into_iter().map(batch).collect(),
        }
    }

    /// The place of each record, by a coordinator's answer.
    pub(super) fn places_in(self, plan: &Plan) -> BTreeMap<u32, Place> {
        let place = |batch: &PlannedBatch| (batch.partition, batch.base_offset.unwrap_or(u64::MAX));
        self.records_in(plan).into_iter().zip(plan.batches.iter().map(place)).collect()
    }

    /// The record of each batch of a plan.
    pub(super) fn records_in(self, plan: &Plan) -> Vec<u32> {
        self.sorted(plan.routes[0].partition_count)
    }
}

#[derive(Clone, Debug)]
pub(super) struct KnownCall {
    pub(super) content: Content,
    /// The answered call whose key this one has; `None`: it has its own.
    pub(super) key_of: Option<Serial>,
    began_at_us: u64,
    /// How many attempts were not told that they have stored nothing.
    unrefused_count: usize,
    /// The place of each record.
    answer: Option<BTreeMap<u32, Place>>,
    /// Whether the call's group has an offset, as read at the end of the run.
    is_committed: Option<bool>,
}

impl KnownCall {
    fn must_fail(&self) -> bool {
        self.key_of.is_some() || (self.content.commits() && self.content.is_fenced)
    }
}

#[derive(Default)]
pub(crate) struct Judge {
    calls: Vec<KnownCall>,
    /// When the newest call that has an answer began, in microseconds.
    pub(crate) newest_answered_us: u64,
    /// The calls whose offsets are yet to be read, and how many reads are on their way.
    unread: Vec<Serial>,
    reading_count: usize,
    pub(crate) violation: Option<String>,
}

impl Judge {
    pub(super) fn add(&mut self, content: Content, key_of: Option<Serial>, now_us: u64) -> Serial {
        let call = KnownCall {
            content,
            key_of,
            began_at_us: now_us,
            unrefused_count: 0,
            answer: None,
            is_committed: None,
        };
        self.calls.push(call);
        self.calls.len() - 1
    }

    pub(super) fn content(&self, serial: Serial) -> Content {
        self.calls[serial].content
    }

    pub(super) fn key(&self, serial: Serial) -> KeyId {
        KeyId { high: 0, low: self.calls[serial].key_of.unwrap_or(serial) as u64 }
    }

    pub(super) fn is_answered(&self, serial: Serial) -> bool {
        self.calls[self.calls[serial].key_of.unwrap_or(serial)].answer.is_some()
    }

    /// When the call's key was first sent, in microseconds.
    pub(super) fn key_used_at_us(&self, serial: Serial) -> u64 {
        self.calls[self.calls[serial].key_of.unwrap_or(serial)].began_at_us
    }

    pub(super) fn begin_attempt(&mut self, serial: Serial) -> KnownCall {
        self.calls[serial].unrefused_count += 1;
        self.calls[serial].clone()
    }

    pub(super) fn answered(&mut self, serial: Serial, answer: Result<BTreeMap<u32, Place>, Error>) {
        let call = &mut self.calls[serial];
        let places = match answer {
            Ok(places) => places,
            Err(error) => {
                use ErrorReason::{OutcomeUnknown, PartlyAppended, UnknownProducer};
                call.unrefused_count -=
                    usize::from(!matches!(error.reason(), OutcomeUnknown | PartlyAppended | UnknownProducer));
                return;
            }
        };
        if call.must_fail() {
            self.violation.get_or_insert(format!("K4: call {serial} has got an answer: {call:?}"));
            return;
        }

        self.newest_answered_us = self.newest_answered_us.max(call.began_at_us);
        match &call.answer {
            None => call.answer = Some(places),
            Some(first) if *first == places => sometimes!("the repeat of a call got the first answer"),
            Some(_) => {
                self.violation.get_or_insert(format!("K2: call {serial} has got {places:?} too: {call:?}"));
            }
        }
    }

    /// Begins to read the offsets. No attempt may run any more.
    pub(crate) fn read_offsets(&mut self) {
        self.unread = (0..self.calls.len()).filter(|serial| self.calls[*serial].content.commits()).collect();
    }

    pub(super) fn offsets_to_read(&mut self) -> Vec<Serial> {
        let count = self.unread.len().min(READS_COUNT_MAX - self.reading_count);
        self.reading_count += count;
        self.unread.split_off(self.unread.len() - count)
    }

    pub(super) fn offset_read(&mut self, serial: Serial, outcome: Outcome) {
        self.reading_count -= 1;
        match outcome {
            Ok(api::Reply::Group(Reply::Offsets(found))) if found.unstable.is_empty() => {
                self.calls[serial].is_committed = Some(!found.offsets.is_empty());
            }
            _ => self.unread.push(serial),
        }
    }

    pub(crate) fn unread_count(&self) -> usize {
        self.unread.len() + self.reading_count
    }

    /// Checks the logs, in which no transaction may be open.
    pub(crate) fn check_logs(&self, topic: &Topic, committed: &CommittedBatches) -> Result<(), String> {
        let mut stored = vec![BTreeMap::<u32, Place>::new(); self.calls.len()];
        for (number, partition) in (0..).zip(&topic.partitions) {
            let batches = visible(committed.log(partition.quorum).iter().map(|it| &it.batch));
            for decoded in batches.into_iter().flat_map(payload::decoded) {
                let (serial, record) = parse(&decoded.value.expect("a call has written this"));
                let place = (number, decoded.offset.0);
                if let Some(other) = stored[serial].insert(record, place) {
                    return Err(format!(
                        "K1: record {record} of call {serial} is at {other:?} and at {place:?}"
                    ));
                }
            }
        }

        for (serial, (call, stored)) in self.calls.iter().zip(&stored).enumerate() {
            let failed = |rule| Err(format!("{rule}: call {serial} has stored {stored:?}: {call:?}"));
            let is_whole = stored.len() == call.content.records_count as usize;
            if call.answer.as_ref().is_some_and(|answer| answer != stored) {
                return failed("K2");
            }
            if call.content.is_atomic
                && (!is_whole && !stored.is_empty() || call.is_committed == Some(!is_whole))
            {
                return failed("K3");
            }
            if (call.must_fail() || call.unrefused_count == 0) && !stored.is_empty() {
                return failed("K4");
            }
        }
        Ok(())
    }
}

/// The group in which a call commits its offset.
pub(super) fn group(serial: Serial) -> String {
    format!("call-{serial}")
}

pub(super) fn value(serial: Serial, record: u32) -> Vec<u8> {
    [(serial as u32).to_be_bytes(), record.to_be_bytes()].concat()
}

fn parse(value: &[u8]) -> (Serial, u32) {
    let (numbers, _) = value.as_chunks();
    (u32::from_be_bytes(numbers[0]) as Serial, u32::from_be_bytes(numbers[1]))
}

/// The batches with records that are in no transaction, or in a committed one. The newest comes first.
fn visible<'a>(log: impl DoubleEndedIterator<Item = &'a Batch>) -> Vec<&'a Batch> {
    let mut committing = BTreeSet::new();
    let mut batches = Vec::new();
    for batch in log.rev() {
        match batch.attributes().transaction_part() {
            None => batches.push(batch),
            Some(TransactionPart::Records) if committing.contains(&batch.producer_id()) => {
                batches.push(batch);
            }
            Some(TransactionPart::Records) => sometimes!("an atomic call was aborted after it had written"),
            Some(TransactionPart::Commit) => _ = committing.insert(batch.producer_id()),
            Some(TransactionPart::Abort) => _ = committing.remove(&batch.producer_id()),
        }
    }
    batches
}
