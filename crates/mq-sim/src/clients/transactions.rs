//! Transactions: producers that write to a topic of their own and stage offsets, and the work of the brokers that take
//! markers to partitions and groups. Both send requests again long after their transaction has ended.

mod books;
mod callers;
mod crowd;
mod endings;
mod rivals;
mod writer;

use super::admin::AdminAction;
use super::{ClientIo, Clients, Purpose};
use crate::broker::broker_index;
use crate::client_api::{ClientRequest, ClientResponse};
use crate::event_queue::{BrokerIndex, Event};
use crate::random::Random;
use crate::run_config::{Contest, RunConfig};
pub(crate) use books::Books;
use books::TransactionKey;
use callers::Callers;
pub(crate) use callers::{CALLS, KEY_WINDOW_MS};
use crowd::Crowd;
use endings::{Attempt, EndingCall};
use mq_model::api::{self, Error};
use mq_model::controller;
use mq_model::groups::{Action, FetchOffsets, Reply, Request};
use mq_model::image::Topic;
use mq_types::{QuorumId, TopicId};
use rivals::Rivals;
use std::collections::BTreeMap;
use std::sync::Arc;
use writer::{GROUPS_COUNT, Writer, name};

/// The topic of the transactions. The other clients do not write to it or read it.
pub(crate) const LEDGER: &str = "ledger";
/// How often the producers act, in microseconds.
const TURN_US: u64 = 40_000;
/// Every so many turns, overdue transactions are looked for and offsets are read.
const WATCH_TURNS: u64 = 12;
const WRITERS_COUNT: usize = 3;
const STRAGGLERS_COUNT_MAX: usize = 8;

pub(crate) struct Transactions {
    random: Random,
    turns: u64,
    writers: Vec<Writer>,
    attempts: Vec<Attempt>,
    rivals: Rivals,
    crowd: Crowd,
    pub(crate) callers: Callers,
    /// Requests of transactions that have ended, to be sent again.
    stragglers: Vec<(QuorumId, ClientRequest)>,
    /// Stragglers that wait for the markers of their transaction. Before these, they would be a part of it.
    held_back: BTreeMap<TransactionKey, (QuorumId, ClientRequest)>,
    leaders: BTreeMap<QuorumId, BrokerIndex>,
    pub(crate) books: Books,
    /// Whether the producers have gone, and left their transactions open.
    pub(crate) has_stopped: bool,
}

/// A request without a response yet.
#[derive(Debug)]
pub(super) struct TransactionCall {
    quorum: QuorumId,
    kind: CallKind,
}

#[derive(Debug)]
enum CallKind {
    Writer(usize),
    Rivals(rivals::Step),
    Crowd(crowd::Step),
    Ending(EndingCall),
    Caller(callers::Sent),
    Overdue,
    Offsets { group: usize, floor: u64 },
    Ignored,
}

impl Transactions {
    pub(super) fn new(config: &RunConfig) -> Transactions {
        let mut random = Random::new(config.seed, "transactions");
        Transactions {
            writers: (0..WRITERS_COUNT).map(|slot| Writer::new(slot, random.one_in(2))).collect(),
            random,
            turns: 0,
            attempts: Vec::new(),
            rivals: Rivals::new(config.seed),
            crowd: Crowd::default(),
            callers: Callers::new(config),
            stragglers: Vec::new(),
            held_back: BTreeMap::new(),
            leaders: BTreeMap::new(),
            books: Books::new(config.compaction.is_some()),
            has_stopped: false,
        }
    }

    fn keep_straggler(&mut self, straggler: (QuorumId, ClientRequest)) {
        if self.stragglers.len() < STRAGGLERS_COUNT_MAX {
            self.stragglers.push(straggler);
        }
    }
}

impl Clients {
    /// The topic of the transactions, once it exists.
    pub(crate) fn ledger(&self) -> Option<Arc<Topic>> {
        self.groups.image.topic(LEDGER).cloned()
    }

    pub(crate) fn run_transactions(&mut self, io: &mut ClientIo<'_>) {
        let all = &mut self.transactions;
        io.context.schedule_after(all.random.between(TURN_US / 2..=TURN_US * 3 / 2), Event::TransactionsTurn);
        all.turns += 1;
        let is_watch_due = all.turns.is_multiple_of(WATCH_TURNS);
        let Some(ledger) = self.ledger().filter(|_| self.groups.image.coordinators_topic.is_some()) else {
            return if is_watch_due {
                self.create_ledger(io);
            };
        };
        for slot in 0..WRITERS_COUNT {
            if let Some(request) = self.next_of_writer(slot, &ledger, io.context.now_us()) {
                self.call_for_transaction(CallKind::Writer(slot), request, io);
            }
        }
        match self.calls_topic() {
            Some(topic) => self.run_callers(&topic, io),
            None if is_watch_due && self.config.has_keyed_calls => self.create_calls_topic(io),
            None => {}
        }
        self.run_endings(io);
        self.run_contest(&ledger, is_watch_due, io);
        let all = &mut self.transactions;
        if !all.stragglers.is_empty() && all.random.one_in(4) {
            let straggler =
                all.stragglers.swap_remove(all.random.below(all.stragglers.len() as u64) as usize);
            self.call_for_transaction(CallKind::Ignored, straggler, io);
        }
        if is_watch_due {
            self.watch_transactions(&ledger, io);
        }
    }

    fn run_contest(&mut self, ledger: &Topic, is_watch_due: bool, io: &mut ClientIo<'_>) {
        let Transactions { rivals, crowd, .. } = &mut self.transactions;
        let calls = match self.config.contest.filter(|_| !self.is_draining) {
            Some(Contest::Rivals) => Vec::from_iter(
                rivals.next_request(ledger).map(|(step, request)| (CallKind::Rivals(step), request)),
            ),
            Some(Contest::Crowd) => {
                let late = crowd.late_offsets(ledger).filter(|_| is_watch_due);
                let all = std::iter::from_fn(|| crowd.next_marker()).chain(late);
                all.map(|(step, request)| (CallKind::Crowd(step), request)).collect()
            }
            Some(Contest::Streams) | None => return,
        };
        for (kind, request) in calls {
            self.call_for_transaction(kind, self.to_coordinator(request), io);
        }
    }

    fn create_ledger(&mut self, io: &mut ClientIo<'_>) {
        if self.metadata.brokers < self.config.brokers || self.ledger().is_some() {
            return;
        }
        let request = controller::Request::CreateTopic {
            name: LEDGER.to_owned(),
            topic_id: TopicId([7; 16]),
            partition_count: Some(2),
            replication_factor: Some(3),
            configs: self.config.topic_configs(),
            validate_only: false,
        };
        self.send_admin(AdminAction::Other, request, io);
    }

    /// The topic of the calls with idempotency keys, once it exists.
    pub(crate) fn calls_topic(&self) -> Option<Arc<Topic>> {
        self.groups.image.topic(CALLS).cloned()
    }

    fn create_calls_topic(&mut self, io: &mut ClientIo<'_>) {
        let request = controller::Request::CreateTopic {
            name: CALLS.to_owned(),
            topic_id: TopicId([29; 16]),
            partition_count: Some(callers::PARTITIONS_COUNT),
            replication_factor: Some(3),
            configs: self.config.plain_topic_configs(),
            validate_only: false,
        };
        self.send_admin(AdminAction::Other, request, io);
    }

    fn watch_transactions(&mut self, ledger: &Topic, io: &mut ClientIo<'_>) {
        for quorum in Vec::from_iter(self.groups.image.coordinators()) {
            let request = ClientRequest::Group { quorum, request: Box::new(Action::Overdue(()).on("")) };
            self.call_for_transaction(CallKind::Overdue, (quorum, request), io);
        }
        for group in 0..GROUPS_COUNT {
            let request =
                Request::FetchOffsets(FetchOffsets { group: name(group), ..FetchOffsets::default() });
            let kind = CallKind::Offsets { group, floor: self.transactions.books.offset_floor(group) };
            self.call_for_transaction(kind, self.to_coordinator(request), io);
        }
        if self.config.moves && self.healed_at_us.is_none() && self.transactions.random.one_in(20) {
            let partition = self.transactions.random.pick(&ledger.partitions).id.0;
            self.reassign(LEDGER.to_owned(), partition, io);
        }
    }

    fn to_coordinator(&self, request: Request) -> (QuorumId, ClientRequest) {
        let quorum = request.group().and_then(|name| self.groups.image.coordinator_of(name));
        let quorum = quorum.expect("transactions wait until the coordinators exist");
        (quorum, ClientRequest::Group { quorum, request: Box::new(request) })
    }

    fn call_for_transaction(
        &mut self,
        kind: CallKind,
        (quorum, request): (QuorumId, ClientRequest),
        io: &mut ClientIo<'_>,
    ) {
        let known = self.transactions.leaders.get(&quorum).copied();
        let broker = known.unwrap_or_else(|| {
            let drawn = self.transactions.random.below(self.config.brokers as u64) as BrokerIndex;
            self.guess_leader(quorum, drawn)
        });
        self.send_request(broker, request, Purpose::Transaction(TransactionCall { quorum, kind }), io);
    }

    /// Handles the response of `broker`; `None`: there was none in time.
    pub(super) fn transaction_answered(
        &mut self,
        call: TransactionCall,
        broker: BrokerIndex,
        answer: Option<ClientResponse>,
        now_us: u64,
    ) {
        let outcome = match answer {
            Some(ClientResponse::Engine(outcome)) => outcome,
            Some(ClientResponse::BrokerDown) => Err(Error::NoLeader { retry_after_ms: 0 }),
            Some(_) => Err(Error::UnknownProducer { producer_id: 0 }), // a gap in the sequences
            None => Err(Error::OutcomeUnknown { why: "there was no response" }),
        };
        let all = &mut self.transactions;
        match &outcome {
            Ok(_) => _ = all.leaders.insert(call.quorum, broker),
            Err(Error::NotLeader { leader, .. }) => {
                _ = all.leaders.insert(call.quorum, broker_index(*leader));
            }
            Err(error) if writer::is_passing(error) => _ = all.leaders.remove(&call.quorum),
            Err(_) => {}
        }
        if let Ok(api::Reply::Group(Reply::Endings(page))) = &outcome {
            page.endings.iter().for_each(|ending| all.take_ending(ending, now_us));
        }
        match (call.kind, outcome) {
            (CallKind::Writer(slot), outcome) => self.writer_answered(slot, outcome, now_us),
            (CallKind::Rivals(step), outcome) => {
                all.rivals.answered(step, &outcome).unwrap_or_else(|what| all.books.violate(&what));
            }
            (CallKind::Crowd(step), outcome) => {
                all.crowd.answered(step, &outcome).unwrap_or_else(|what| all.books.violate(&what));
            }
            (CallKind::Caller(sent), outcome) => {
                all.callers.answered(sent, outcome, self.healed_at_us.is_none(), now_us);
            }
            (CallKind::Ending(call), outcome) => {
                all.ending_answered(call, outcome.map(drop), self.healed_at_us.is_some());
            }
            (CallKind::Offsets { group, floor }, Ok(api::Reply::Group(Reply::Offsets(found)))) => {
                all.books.offsets_read(group, floor, &found);
            }
            (CallKind::Offsets { .. } | CallKind::Overdue | CallKind::Ignored, _) => {}
        }
    }
}
