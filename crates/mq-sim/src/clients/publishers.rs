//! Runs the brokers' own publishers, and their passing on of dead letters: the machines of `mq_queues::client`.
//!
//! Each broker publishes to two topics. The queue of the first drops its head, and its dead letters go to the partitions
//! of the second, whose queue is often full. A broker's machines end with its process. `judge` holds the promises.

mod judge;
mod wiring;

use crate::broker::Broker;
use crate::client_api::ClientRequest;
use crate::event_queue::{BrokerIndex, Incarnation};
use crate::payload;
use crate::queue_reads::read_record;
use crate::random::Random;
use judge::{Judge, LetterId, Serial};
use mq_model::api::{self, Acks, Error, Produce};
use mq_model::controller;
use mq_model::queues::{Item, Offsets, Operation, Peek, Reply, Selection};
use mq_queues::client::dead_letters::DeadLetters;
use mq_queues::client::publisher::{
    APPEND_MS_MAX, Append, Batches, FailureContext, Oversize, PartialFailure, Step,
};
use mq_queues::client::tenure::Tenure;
use mq_types::batch::{NewRecord, Record};
use mq_types::{Offset, QuorumId, Term, TopicId};
use std::cell::OnceCell;
use std::rc::Rc;

/// The source and the target of the dead letters.
pub(super) const TOPICS: [&str; 2] = ["dying", "letters"];
/// The partitions are numbered across both topics.
const SOURCE: usize = 0;
const TARGETS: [usize; 2] = [1, 2];
const PARTITIONS_COUNT: usize = 3;
const PASS_PAUSE_US: u64 = 300_000;
/// A batch has room for about four records, so that several batches wait.
const BATCH_BYTES_MAX: usize = 130;
const STEP_ITEMS_MAX: u32 = 12;
/// While faults are on, one of so many replies is lost, beside those that the network loses.
const LOST_REPLY_EVERY: u64 = 10;
const NO_LEADER: Error = Error::NoLeader { retry_after_ms: 0 };
const NO_REPLY: Error = Error::OutcomeUnknown { why: "there was no reply" };

/// Where the dead letters of a run go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// To one partition, as to a dead-letter topic.
    Topic,
    /// To both partitions, as through an exchange. One that is full goes without.
    Fanout,
    /// To both, and none goes without.
    AtLeastOnce,
}

type BatchResult = Rc<OnceCell<Result<(), PartialFailure>>>;

pub(crate) struct Publishers {
    route: Route,
    random: Random,
    /// Empty until the queues exist.
    partitions: Vec<Partition>,
    hosts: Vec<Host>,
    judge: Judge,
    /// Whether a peek has found no dead letter since the last record was answered.
    is_drained: bool,
    outbox: Vec<(PublisherCall, ClientRequest)>,
}

struct Partition {
    quorum: QuorumId,
    topic: TopicId,
    queue: u64,
    /// As in forwarding, a batch is appended in this term or not at all, and the term never goes back.
    term: Term,
    leader: BrokerIndex,
}

/// What one process of a broker has in memory.
#[derive(Default)]
struct Host {
    incarnation: Incarnation,
    /// For how long its tasks were held up in all. No run is long enough for many batches to time out otherwise.
    delay_ms: u64,
    senders: [Sender; PARTITIONS_COUNT],
    receipts: Vec<Receipt>,
    dead_letters: DeadLetters,
    pass: Pass,
    /// The tenure in which the pass has begun.
    tenure: Option<Tenure>,
}

#[derive(Default)]
struct Sender {
    batches: Batches<BatchResult>,
    in_flight: Option<(Append, BatchResult)>,
    paused_until_ms: Option<u64>,
}

struct Receipt {
    serial: Serial,
    result: BatchResult,
    position: u32,
}

/// What a pass over the dead letters waits for.
#[derive(Default)]
enum Pass {
    #[default]
    Start,
    Time {
        until_us: u64,
    },
    Reply,
    Read(Vec<Item>),
    /// The copies of each letter, with their partitions.
    Copies(Vec<Vec<(usize, Serial)>>),
}

/// A request without a response yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct PublisherCall {
    host: BrokerIndex,
    incarnation: Incarnation,
    partition: usize,
    kind: CallKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallKind {
    ProducerId,
    Produce,
    Peek { from: u64 },
    Settle,
    Purge,
}

/// The record at this offset, from any replica that can read it.
fn read_anywhere(brokers: &[Broker], quorum: QuorumId, offset: u64) -> Option<Record> {
    brokers.iter().find_map(|broker| {
        let process = broker.process.as_ref()?;
        let (view, reader) = process.views.get(&quorum).zip(process.readers.get(&quorum))?;
        let is_committed = offset < view.high_watermark.0 && reader.replica() == view.replica;
        Some(is_committed.then(|| read_record(reader, offset))?.ok()??.0)
    })
}

impl Publishers {
    pub(super) fn new(seed: u64, brokers: usize, route: Route) -> Publishers {
        Publishers {
            route,
            random: Random::new(seed, "publishers"),
            partitions: Vec::new(),
            hosts: Vec::from_iter((0..brokers).map(|_| Host::default())),
            judge: Judge::default(),
            is_drained: false,
            outbox: Vec::new(),
        }
    }

    /// Whether every record is answered, and every dead letter passed on.
    pub(crate) fn are_drained(&self) -> Result<(), String> {
        let open_count: usize = self.hosts.iter().map(|host| host.receipts.len()).sum();
        match self.is_drained && open_count == 0 {
            true => Ok(()),
            false => Err(format!(
                "{open_count} records are not answered, and the queue is drained: {}",
                self.is_drained
            )),
        }
    }

    /// Compares the answers with the logs.
    pub(crate) fn check_logs(&self, brokers: &[Broker]) -> Result<(), String> {
        self.partitions.iter().enumerate().try_for_each(|(number, Partition { quorum, .. })| {
            let views = brokers.iter().filter_map(|broker| broker.process.as_ref()?.views.get(quorum));
            let end = views.map(|view| view.high_watermark.0).max().unwrap_or(0);
            let serial_at = |offset| match read_anywhere(brokers, *quorum, offset) {
                Some(record) => Ok(record.timestamp_ms as Serial),
                None => Err(format!("C3: no replica of quorum {quorum} can read offset {offset}")),
            };
            self.judge.check_log(number, &(0..end).map(serial_at).collect::<Result<Vec<_>, _>>()?)
        })
    }

    fn send(&mut self, host: BrokerIndex, partition: usize, kind: CallKind, request: ClientRequest) {
        let incarnation = self.hosts[host].incarnation;
        self.outbox.push((PublisherCall { host, incarnation, partition, kind }, request));
    }

    fn ask_queue(&mut self, host: BrokerIndex, partition: usize, kind: CallKind, operation: Operation) {
        let Partition { quorum, queue, .. } = self.partitions[partition];
        self.send(host, partition, kind, ClientRequest::Queue { quorum, request: operation.on(queue) });
    }

    fn now_ms(&self, host: BrokerIndex, now_us: u64) -> u64 {
        now_us / 1_000 + self.hosts[host].delay_ms
    }

    /// Queues a record whose timestamp is its serial number.
    fn publish(
        &mut self,
        host: BrokerIndex,
        partition: usize,
        letter: Option<LetterId>,
        now_us: u64,
    ) -> Serial {
        let serial = self.judge.published((host, self.hosts[host].incarnation), partition, letter);
        let record = NewRecord { timestamp_ms: serial as i64, key: None, value: Some(&[0; 8]), headers: &[] };
        let Host { senders, receipts, .. } = &mut self.hosts[host];
        let queued =
            senders[partition].batches.push(&record, BATCH_BYTES_MAX, Oversize::Refuse).expect("it is small");
        receipts.push(Receipt { serial, result: queued.reply_to, position: queued.position });
        if queued.starts_sending {
            self.send_next_batch(host, partition, now_us);
        }
        serial
    }

    fn send_next_batch(&mut self, host: BrokerIndex, partition: usize, now_us: u64) {
        let (now_ms, topic) = (self.now_ms(host, now_us), self.partitions[partition].topic);
        let Sender { batches, in_flight, .. } = &mut self.hosts[host].senders[partition];
        let next = batches.pop(in_flight.as_ref().map(|(append, _)| append));
        *in_flight = next.map(|batch| batch.into_append(topic, now_ms));
        self.advance(host, partition, now_us, Append::attempt);
    }

    /// Tells the batch in flight what has happened, and carries out its next step.
    fn advance(
        &mut self,
        host: BrokerIndex,
        partition: usize,
        now_us: u64,
        tell: impl FnOnce(&mut Append) -> Step,
    ) {
        let now_ms = self.now_ms(host, now_us);
        let Host { senders, receipts, .. } = &mut self.hosts[host];
        let sender = &mut senders[partition];
        let Some((append, result)) = &mut sender.in_flight else { return };
        match tell(append) {
            Step::GetProducerId => {
                let request = ClientRequest::Controller(Box::new(controller::Request::AllocateProducerIds));
                self.send(host, partition, CallKind::ProducerId, request);
            }
            Step::Produce(batch) => {
                let (Partition { quorum, term, .. }, batch) =
                    (&self.partitions[partition], payload::validated(&batch));
                let produce =
                    Produce { quorum: *quorum, batch, acks: Acks::Majority, expected_next_offset: None };
                self.send(host, partition, CallKind::Produce, ClientRequest::ProduceInTerm(produce, *term));
            }
            Step::Pause(ms) | Step::WaitForRoom(ms) => sender.paused_until_ms = Some(now_ms + ms),
            Step::Answer(outcome) => {
                let outcome = result.get_or_init(|| outcome);
                for receipt in receipts.extract_if(.., |receipt| receipt.result.get().is_some()) {
                    let partial_failure =
                        outcome.as_ref().err().filter(|it| receipt.position >= it.stored_count);
                    self.judge
                        .answered(receipt.serial, partial_failure.map_or(Ok(()), |it| Err(it.error.clone())));
                }
                self.is_drained &= partition != SOURCE;
                self.send_next_batch(host, partition, now_us);
            }
        }
    }

    fn run_host(&mut self, host: BrokerIndex, brokers: &[Broker], is_draining: bool, now_us: u64) {
        let Some(process) = &brokers[host].process else { return };
        for partition in 0..PARTITIONS_COUNT {
            let now_ms = self.now_ms(host, now_us);
            if self.hosts[host].senders[partition].paused_until_ms.take_if(|at_ms| *at_ms <= now_ms).is_some()
            {
                self.advance(host, partition, now_us, Append::attempt);
            }
            let is_busy = self.hosts[host].receipts.len() > 30;
            if !is_draining && !is_busy && self.random.one_in(12 * brokers.len() as u64) {
                for _ in 0..self.random.scaled(1..=7) {
                    self.publish(host, partition, None, now_us);
                }
            }
        }
        let view = process.views.get(&self.partitions[SOURCE].quorum);
        let tenure = view.and_then(|view| Tenure::of(view.term, view.serving));
        let (id, led_in) =
            ((host, self.hosts[host].incarnation), view.filter(|it| it.serving).map(|it| it.term));
        self.hosts[host].pass = match std::mem::take(&mut self.hosts[host].pass) {
            Pass::Start if tenure.is_some() => {
                self.judge.began_pass(id, led_in);
                self.hosts[host].tenure = tenure;
                self.hosts[host].dead_letters.begin_pass();
                self.read_next(host)
            }
            Pass::Time { until_us } if until_us <= now_us => Pass::Start,
            Pass::Read(items) if self.hosts[host].tenure.is_some_and(|it| it.lasts(tenure)) => {
                self.judge.began_step(id, led_in);
                self.copy_letters(host, items, brokers, now_us)
            }
            Pass::Read(_) => Pass::Start,
            Pass::Copies(letters) => self.settle_if_answered(host, letters, now_us),
            waiting => waiting,
        };
    }

    fn read_next(&mut self, host: BrokerIndex) -> Pass {
        let Some(Offset(from)) = self.hosts[host].dead_letters.next_read(0, 0) else { return Pass::Start };
        let peek = Peek { from, items_max: STEP_ITEMS_MAX, selection: Selection::Dead.into() };
        self.ask_queue(host, SOURCE, CallKind::Peek { from }, Operation::Peek(peek));
        Pass::Reply
    }

    fn copy_letters(&mut self, host: BrokerIndex, items: Vec<Item>, brokers: &[Broker], now_us: u64) -> Pass {
        let read = |item: Item| {
            let record = read_anywhere(brokers, self.partitions[SOURCE].quorum, item.location)?;
            Some((item, Some(record)))
        };
        let Some(dead) = items.into_iter().map(read).collect() else { return Pass::Start };
        let mut letters = Vec::new();
        for letter in self.hosts[host].dead_letters.read(dead, self.route == Route::AtLeastOnce) {
            let (id, mut copies) =
                (LetterId { offset: letter.offset.0, died_at_ms: letter.death.at_ms }, Vec::new());
            for &target in self.route.targets(letter.offset.0) {
                if !letter.stored_in.contains(&self.partitions[target].quorum) {
                    copies.push((target, self.publish(host, target, Some(id), now_us)));
                }
            }
            letters.push(copies);
        }
        Pass::Copies(letters)
    }

    fn settle_if_answered(
        &mut self,
        host: BrokerIndex,
        letters: Vec<Vec<(usize, Serial)>>,
        now_us: u64,
    ) -> Pass {
        let outcome = |&(target, serial): &(usize, Serial)| {
            Some((self.partitions[target].quorum, self.judge.answer(serial)?.clone()))
        };
        let outcomes: Option<Vec<Vec<_>>> =
            letters.iter().map(|copies| copies.iter().map(outcome).collect()).collect();
        let Some(outcomes) = outcomes else { return Pass::Copies(letters) };
        let Host { dead_letters, incarnation, .. } = &mut self.hosts[host];
        for copies in outcomes {
            dead_letters.copied(Ok(copies));
        }
        let settlement = dead_letters.settle();
        self.judge.settled((host, *incarnation), &settlement, self.route);
        if settlement.offsets.is_empty() {
            return Pass::Time { until_us: now_us + PASS_PAUSE_US };
        }
        self.ask_queue(
            host,
            SOURCE,
            CallKind::Settle,
            Operation::Settle(Offsets::from_iter(settlement.offsets)),
        );
        Pass::Reply
    }

    fn answered(&mut self, call: PublisherCall, mut outcome: api::Outcome, is_healed: bool, now_us: u64) {
        let PublisherCall { host, incarnation, partition, kind } = call;
        if incarnation != self.hosts[host].incarnation || kind == CallKind::Purge {
            return;
        }
        if !is_healed && kind != CallKind::ProducerId && self.random.one_in(LOST_REPLY_EVERY) {
            outcome = Err(NO_REPLY);
        }
        match (kind, outcome) {
            (_, Ok(api::Reply::Controller(controller::Reply::ProducerIds(ids)))) => {
                self.advance(host, partition, now_us, |append| append.got_producer_id(ids.end - 1));
            }
            (CallKind::Produce, Ok(_)) => self.advance(host, partition, now_us, Append::stored),
            (CallKind::ProducerId | CallKind::Produce, Err(error)) => {
                if !is_healed && self.random.one_in(4) {
                    self.hosts[host].delay_ms += APPEND_MS_MAX;
                }
                let context =
                    FailureContext { now_ms: self.now_ms(host, now_us), ..FailureContext::default() };
                self.advance(host, partition, now_us, |append| append.failed(error, context));
            }
            (CallKind::Peek { from }, Ok(api::Reply::Queue(Reply::Peeked(peeked)))) => {
                self.judge.listed((host, incarnation), from, &peeked.items);
                self.is_drained = from == 0 && peeked.items.is_empty();
                self.hosts[host].pass = match peeked.items.is_empty() {
                    true => Pass::Time { until_us: now_us + PASS_PAUSE_US },
                    false => Pass::Read(peeked.items),
                };
            }
            (CallKind::Settle, Ok(_)) => self.hosts[host].pass = self.read_next(host),
            _ => self.hosts[host].pass = Pass::Time { until_us: now_us + PASS_PAUSE_US },
        }
    }
}

impl Route {
    fn targets(self, offset: u64) -> &'static [usize] {
        match self {
            Route::Topic => std::slice::from_ref(&TARGETS[offset as usize % TARGETS.len()]),
            Route::Fanout | Route::AtLeastOnce => &TARGETS,
        }
    }
}
