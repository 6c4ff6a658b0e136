//! Records what clients send and are told, and passes it to `mq-checker` at once.
//!
//! A request is recorded before it is sent, and a response after it has arrived. So whatever the history shows as
//! earlier really was earlier.

use mq_checker::history::{
    CallId, Durability, Event, Fact, FetchAnswer, FinalLog, PlacedRecord, ProduceOutcome, ProduceSent,
    Producer, SessionId, StreamId,
};
use mq_checker::{Checker, Counts, payload};
use mq_proto::v1;
use mq_types::{BrokerId, Offset, QuorumId, ReplicaId, Term};
use std::collections::BTreeMap;
use std::time::Instant;

pub(crate) const PARTITIONS: usize = 3;
/// Clients are not told terms, and a follower may answer a fetch with an older prefix of the log. The checker allows
/// just that to a leader of an earlier term.
const FETCH_TERM: Term = Term(0);
const PRODUCE_TERM: Term = Term(1);
const VIOLATIONS_KEPT_MAX: usize = 10;

/// The quorum of a partition of the cluster's first topic.
pub(crate) fn quorum(partition: usize) -> QuorumId {
    QuorumId(QuorumId::FIRST_PARTITION.0 + partition as u64)
}

/// The kinds of producers. Each partition has one of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Via {
    Unary,
    Stream,
    Library,
}

/// A batch that was sent.
pub(crate) struct Sent {
    pub(crate) call: CallId,
    partition: usize,
    via: Via,
    at: Instant,
}

/// Why a call has failed.
pub(crate) struct Failure {
    /// `None`: no broker has answered.
    pub(crate) reason: Option<v1::ErrorReason>,
    /// Whether the client was told that the request was not carried out.
    pub(crate) is_certain: bool,
    pub(crate) message: String,
}

/// How far the clients of a partition have come.
#[derive(Default)]
pub(crate) struct Progress {
    /// When the newest acknowledged batch of each producer was sent.
    pub(crate) acknowledged_sent_at: BTreeMap<Via, Instant>,
    /// When the newest batch was sent that has failed for each reason.
    pub(crate) failed_sent_at: BTreeMap<v1::ErrorReason, Instant>,
    /// The last error of each producer.
    pub(crate) errors: BTreeMap<Via, String>,
    /// The highest offset at which a batch was acknowledged.
    pub(crate) acknowledged_offset: i64,
    /// The offset that the consumer reads next.
    pub(crate) read_offset: i64,
    next_sequences: BTreeMap<Via, u64>,
}

pub(crate) struct History {
    checker: Checker,
    begun: Instant,
    last_id: u32,
    violations: Vec<String>,
    refused: u64,
    unknown: u64,
    /// Whether the only good copy of a record may be on a broker that is down.
    pub(crate) may_lack_good_copies: bool,
    pub(crate) partitions: [Progress; PARTITIONS],
}

impl History {
    pub(crate) fn new() -> History {
        History {
            checker: Checker::default(),
            begun: Instant::now(),
            last_id: 0,
            violations: Vec::new(),
            refused: 0,
            unknown: 0,
            may_lack_good_copies: false,
            partitions: Default::default(),
        }
    }

    pub(crate) fn new_id(&mut self) -> u32 {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn record(&mut self, fact: Fact) {
        let event = Event { at_us: self.begun.elapsed().as_micros() as u64, fact };
        self.violations.extend(self.checker.observe(&event).iter().map(ToString::to_string));
        self.violations.truncate(VIOLATIONS_KEPT_MAX);
    }

    /// Makes the values of a producer's next batch. Only the library sends a batch twice, and it is idempotent, so no
    /// record may be stored twice.
    pub(crate) fn send(
        &mut self,
        partition: usize,
        via: Via,
        stream: Option<StreamId>,
    ) -> (Sent, Vec<Vec<u8>>) {
        let producer = Producer { run: partition as u32, id: via as u32, epoch: 0 };
        let next = self.partitions[partition].next_sequences.entry(via).or_default();
        let sequences = *next..*next + rand::random_range(1..=4);
        *next = sequences.end;
        let value = |sequence| payload::value(producer, sequence, 1 << rand::random_range(5..=12));
        let values: Vec<_> = sequences.map(value).collect();
        let call = CallId(self.new_id().into());
        self.record(Fact::ProduceSent(ProduceSent {
            call,
            client: producer.id,
            quorum: quorum(partition),
            stream,
            idempotent: via == Via::Library,
            attempt: 1,
            records: values.iter().map(|value| payload::identity(value)).collect(),
        }));
        (Sent { call, partition, via, at: Instant::now() }, values)
    }

    /// Records the base offset of a batch, or why it has none.
    pub(crate) fn end(&mut self, sent: &Sent, result: Result<i64, Failure>) {
        let progress = &mut self.partitions[sent.partition];
        let raise = |newest: &mut Instant| *newest = sent.at.max(*newest);
        let outcome = match result {
            Ok(offset) => {
                raise(progress.acknowledged_sent_at.entry(sent.via).or_insert(sent.at));
                progress.acknowledged_offset = progress.acknowledged_offset.max(offset);
                let base_offset = Offset(offset as u64);
                ProduceOutcome::Ok { base_offset, term: PRODUCE_TERM, durability: Durability::Majority }
            }
            Err(failure) => {
                raise(progress.failed_sent_at.entry(failure.reason.unwrap_or_default()).or_insert(sent.at));
                progress.errors.insert(sent.via, failure.message.clone());
                self.check_reason(&failure);
                if sent.via == Via::Library {
                    // No fault lasts as long as the library's delivery timeout.
                    self.violations.push(format!("the library gave a batch up: {}", failure.message));
                }
                self.refused += u64::from(failure.is_certain);
                self.unknown += u64::from(!failure.is_certain);
                if failure.is_certain { ProduceOutcome::Fail } else { ProduceOutcome::Info }
            }
        };
        self.record(Fact::ProduceEnded { call: sent.call, outcome });
    }

    /// No fault excuses an error that makes a client give up or skip records, such as an unknown topic or an offset
    /// that is out of range.
    pub(crate) fn check_reason(&mut self, failure: &Failure) {
        use v1::ErrorReason::{
            DiskFull, NoLeader, NotLeader, OffsetNotAvailable, OutcomeUnknown, Overloaded,
        };
        let excused = [DiskFull, NoLeader, NotLeader, OffsetNotAvailable, OutcomeUnknown, Overloaded];
        let is_excused = |reason: &v1::ErrorReason| {
            excused.contains(reason) || (self.may_lack_good_copies && *reason == v1::ErrorReason::CorruptLog)
        };
        if let Some(reason) = failure.reason.filter(|reason| !is_excused(reason)) {
            self.violations.push(format!("a client was told {reason:?}: {}", failure.message));
        }
    }

    /// Records that the consumer asks a broker for its next records. Each fetch is a session of its own, because the
    /// previous broker may have known a higher high watermark.
    pub(crate) fn ask_fetch(&mut self, partition: usize, broker: usize) -> (CallId, i64) {
        let (id, offset) = (self.new_id(), self.partitions[partition].read_offset);
        let call = CallId(id.into());
        self.record(Fact::FetchAsked {
            call,
            session: SessionId(id),
            quorum: quorum(partition),
            replica: ReplicaId::new(BrokerId(broker as u32 + 1), 1),
            next_offset: Offset(offset as u64),
        });
        (call, offset)
    }

    pub(crate) fn answer_fetch(
        &mut self,
        call: CallId,
        partition: usize,
        fetched: Option<v1::FetchedPartition>,
    ) {
        let placed = |record: &v1::Record| PlacedRecord {
            offset: Offset(record.offset as u64),
            identity: payload::identity(record.value()),
        };
        let answer = fetched.map_or(FetchAnswer::Refused, |fetched| {
            self.partitions[partition].read_offset += fetched.records.len() as i64;
            FetchAnswer::Records {
                records: fetched.records.iter().map(placed).collect(),
                high_watermark: Offset(fetched.high_watermark as u64),
                log_start: Offset(fetched.log_start_offset as u64),
                term: FETCH_TERM,
            }
        });
        self.record(Fact::FetchAnswered { call, answer });
    }

    /// The first violations so far.
    pub(crate) fn violations(&self) -> &[String] {
        &self.violations
    }

    /// Ends the history with the logs of all replicas. Returns how much was checked, in words.
    pub(crate) fn finish(&mut self, logs: Vec<FinalLog>) -> String {
        logs.into_iter().for_each(|log| self.record(Fact::FinalLog(log)));
        let Counts { acknowledged, read, .. } = self.checker.counts();
        self.violations.extend(std::mem::take(&mut self.checker).finish().iter().map(ToString::to_string));
        self.violations.truncate(VIOLATIONS_KEPT_MAX);
        let History { refused, unknown, .. } = self;
        format!(
            "{acknowledged} batches acknowledged, {refused} refused, {unknown} unknown, {read} records read"
        )
    }
}
