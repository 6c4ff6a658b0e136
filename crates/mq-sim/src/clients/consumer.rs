//! Consumers: each reads all partitions in turns, and sometimes seeks back.

use super::{ClientIo, Clients, Purpose, history_id};
use crate::client_api::{ClientRequest, ClientResponse, FetchError, Fetched};
use crate::context::SimContext;
use crate::event_queue::{BrokerIndex, CallId, Event};
use crate::{payload, sometimes};
use mq_checker::history::{Fact, FetchAnswer, PlacedRecord, SessionId};
use mq_model::api::Error;
use mq_types::{Offset, QuorumId};
use std::collections::BTreeMap;

/// How long a consumer pauses after a fetch with records, and after one without, in microseconds.
const PAUSE_US: u64 = 10_000;
const IDLE_US: u64 = 60_000;
/// One fetch in `SEEK_EVERY` seeks back first. One in `LATEST_EVERY` asks the leader for the high watermark as well.
const SEEK_EVERY: u64 = 200;
const LATEST_EVERY: u64 = 20;
/// One fetch in `DOUBTFUL_LATEST_EVERY` also asks the previous leader for the high watermark. A leader that does not
/// know that it was deposed must not answer.
const DOUBTFUL_LATEST_EVERY: u64 = 8;
/// How many records a consumer seeks back at most.
const BACK_RECORDS_MAX: u64 = 200;

/// A consumer.
#[derive(Debug)]
pub(super) struct Consumer {
    session: SessionId,
    /// Whether the consumer reads from any replica. One replica may lag behind another, so each read is a session of
    /// its own.
    from_any: bool,
    reads: u32,
    next_offsets: BTreeMap<QuorumId, Offset>,
    /// The partition of the last fetch.
    last: QuorumId,
}

/// A fetch without a response yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingFetch {
    consumer: usize,
    pub(super) quorum: QuorumId,
    next_offset: Offset,
    pub(super) from_any: bool,
    broker: BrokerIndex,
}

impl Consumer {
    pub(super) fn new(number: usize, from_any: bool) -> Consumer {
        let session = SessionId(number as u32);
        Consumer { session, from_any, reads: 0, next_offsets: BTreeMap::new(), last: QuorumId(0) }
    }

    /// The session of a consumer that reads from leaders.
    pub(super) fn session(&self) -> Option<SessionId> {
        (!self.from_any).then_some(self.session)
    }

    /// The session of the next fetch.
    fn next_session(&mut self) -> SessionId {
        if !self.from_any {
            return self.session;
        }
        self.reads += 1;
        SessionId((self.session.0 + 1) << 24 | self.reads)
    }

    pub(super) fn next_offset(&self, quorum: QuorumId) -> Offset {
        self.next_offsets.get(&quorum).copied().unwrap_or_default()
    }

    fn seek(&mut self, quorum: QuorumId, next_offset: Offset, context: &mut SimContext) {
        self.next_offsets.insert(quorum, next_offset);
        if let Some(session) = self.session() {
            context.history.fact(context.queue.now_us(), Fact::Seek { session, quorum, next_offset });
        }
    }
}

impl Clients {
    /// Fetches from the consumer's next partition.
    pub(crate) fn consume(&mut self, number: usize, io: &mut ClientIo<'_>) {
        let partitions = self.partitions();
        let last = self.consumers[number].last;
        let next = partitions.iter().find(|quorum| **quorum > last).or(partitions.first());
        let Some(&quorum) = next else {
            return io.context.schedule_after(IDLE_US, Event::ConsumerTurn { number });
        };
        self.consumers[number].last = quorum;
        if !self.is_draining && self.random.one_in(LATEST_EVERY) {
            let broker = self.leader(quorum);
            self.ask_latest(quorum, (broker, true), io);
        }
        if !self.is_draining && self.random.one_in(DOUBTFUL_LATEST_EVERY) {
            let former = self.metadata.partitions[&quorum].former_leader();
            let broker = former.unwrap_or_else(|| self.replica_of(quorum));
            self.ask_latest(quorum, (broker, false), io);
        }
        if !self.is_draining && self.random.one_in(SEEK_EVERY) {
            let next_offset = self.consumers[number].next_offset(quorum).0;
            let back = self.random.below(next_offset.min(BACK_RECORDS_MAX) + 1);
            self.consumers[number].seek(quorum, Offset(next_offset - back), io.context);
        }
        let from_any = self.consumers[number].from_any;
        let broker = if from_any { self.replica_of(quorum) } else { self.leader(quorum) };
        let Some(&replica) = self.metadata.partitions[&quorum].replicas.get(&broker) else {
            return io.context.schedule_after(IDLE_US, Event::ConsumerTurn { number });
        };
        let consumer = &mut self.consumers[number];
        let (next_offset, session) = (consumer.next_offset(quorum), consumer.next_session());
        let bytes_max = self.config.load.fetch_bytes_max;
        let fetching = PendingFetch { consumer: number, quorum, next_offset, from_any, broker };
        let send_request = ClientRequest::Fetch { quorum, from: next_offset, bytes_max, from_any };
        let call = self.send_request(broker, send_request, Purpose::Fetch(fetching), io);
        let fact = Fact::FetchAsked { call: history_id(call), session, quorum, replica, next_offset };
        io.context.history.fact(io.context.queue.now_us(), fact);
    }

    fn ask_latest(
        &mut self,
        quorum: QuorumId,
        (broker, is_hinted): (BrokerIndex, bool),
        io: &mut ClientIo<'_>,
    ) {
        let call = self.send_request(
            broker,
            ClientRequest::Latest { quorum },
            Purpose::Latest { quorum, is_hinted },
            io,
        );
        let fact = Fact::LatestAsked { call: history_id(call), quorum };
        io.context.history.fact(io.context.queue.now_us(), fact);
    }

    pub(super) fn fetch_answered(
        &mut self,
        call: CallId,
        fetching: PendingFetch,
        answer: ClientResponse,
        context: &mut SimContext,
    ) {
        let PendingFetch { consumer: number, quorum, next_offset, .. } = fetching;
        let (mut pause_us, mut after_gap) = (IDLE_US, None);
        let answer = match answer {
            ClientResponse::Fetched(Ok(fetched)) => {
                let records = placed(&fetched, next_offset);
                context.stats.records_read += records.len() as u64;
                if fetched.next_offset > next_offset {
                    pause_us = PAUSE_US;
                    self.consumers[number].next_offsets.insert(quorum, fetched.next_offset);
                }
                if self.config.compaction.is_some() && fetched.next_offset > next_offset {
                    let offsets: Vec<_> = records.iter().map(|placed| placed.offset).collect();
                    after_gap = Some(fetched.next_offset)
                        .filter(|next| offsets.last().is_none_or(|last| last.plus(1) < *next));
                    context.history.read_compacted(
                        context.queue.now_us(),
                        (quorum, None),
                        next_offset..fetched.next_offset,
                        offsets,
                    );
                }
                if !fetching.from_any {
                    self.metadata.confirm_leader(quorum, fetching.broker, fetched.term);
                }
                let Fetched { high_watermark, log_start, term, .. } = fetched;
                FetchAnswer::Records { records, high_watermark, log_start, term }
            }
            ClientResponse::Fetched(Err(FetchError {
                error: Error::OffsetOutOfRange { log_start, high_watermark, .. },
                term,
            })) => {
                sometimes!("a consumer's position was out of range");
                let to = next_offset.clamp(log_start, high_watermark);
                let answered = FetchAnswer::OutOfRange { high_watermark, log_start, term };
                let fact = Fact::FetchAnswered { call: history_id(call), answer: answered };
                context.history.fact(context.queue.now_us(), fact);
                self.consumers[number].seek(quorum, to, context);
                return context.schedule_after(PAUSE_US, Event::ConsumerTurn { number });
            }
            _ => FetchAnswer::Refused,
        };
        let fact = Fact::FetchAnswered { call: history_id(call), answer };
        context.history.fact(context.queue.now_us(), fact);
        if let Some(next_offset) = after_gap {
            self.consumers[number].seek(quorum, next_offset, context);
        }
        context.schedule_after(self.random.between(1..=pause_us), Event::ConsumerTurn { number });
    }

    pub(super) fn fetch_lost(&mut self, call: CallId, fetching: &PendingFetch, context: &mut SimContext) {
        let fact = Fact::FetchAnswered { call: history_id(call), answer: FetchAnswer::Refused };
        context.history.fact(context.queue.now_us(), fact);
        context.schedule_after(1, Event::ConsumerTurn { number: fetching.consumer });
    }
}

/// The records of a response from this offset on. The first batch may begin earlier.
fn placed(fetched: &Fetched, next_offset: Offset) -> Vec<PlacedRecord> {
    let mut placed = Vec::new();
    for batch in &fetched.batches {
        assert!(
            batch.checksum_matches(),
            "the batch at offset {} does not match its checksum",
            batch.base_offset()
        );
        let records = payload::records(batch).expect("the broker stores valid batches only");
        let wanted = records.into_iter().filter(|(offset, _)| *offset >= next_offset);
        placed.extend(wanted.map(|(offset, identity)| PlacedRecord { offset, identity }));
    }
    placed
}
