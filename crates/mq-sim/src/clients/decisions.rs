//! The users of filters, recalls, half messages, scheduled records, flow control, partition locks and access keys. Each module holds its
//! own promises; here is one more:
//!
//! - K1: no two access keys have the same id.

mod flow;
mod halves;
mod lockers;
mod scheduled;
mod selection;

use super::admin::AdminAction;
use super::{ClientIo, Clients, Purpose};
use crate::broker::{Broker, broker_index};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::event_queue::{BrokerIndex, Event};
use crate::payload;
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::time::EPOCH_WALL_MS;
use bytes::Bytes;
use flow::Flow;
use halves::Halves;
use lockers::Lockers;
use mq_model::access::{ADMIN_ROLE, AccessKey, Change, CreateKey, CreateUser};
use mq_model::api::{Acks, Error, Outcome, Produce};
use mq_model::controller::{AddCompanion, QueueAction, QueueChange, Request};
use mq_model::image::{Companion, Image};
use mq_model::queues::Operation;
use mq_types::batch::{Record, RecordHeader};
use mq_types::{Offset, QuorumId, TopicId};
use scheduled::Scheduled;
use selection::Selection;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) const TOPIC: &str = "orders";
pub(crate) const COMPANION: &str = "orders~half";
pub(crate) const SCHEDULED: &str = "orders~due";
pub(crate) const METERED: &str = "calls-out";
const TOPIC_ID: TopicId = TopicId([23; 16]);
const TURN_US: u64 = 80_000;
const NO_REPLY: Error = Error::OutcomeUnknown { why: "there was no reply" };

/// A request without a response yet.
#[derive(Debug)]
pub(super) enum DecisionCall {
    Selection(selection::Call),
    Half(halves::Call),
    Scheduled(scheduled::Call),
    Locker(lockers::Call),
    Flow(flow::Call),
    Ignored,
}

pub(crate) struct Decisions {
    turn: Turn,
    selection: Selection,
    halves: Halves,
    scheduled: Scheduled,
    lockers: Lockers,
    flow: Option<Flow>,
    /// Responses are judged in the next turn, by the newest metadata.
    responses: Vec<(DecisionCall, Outcome)>,
}

/// What the users see in a turn, and what they send.
struct Turn {
    random: Random,
    /// The newest that any broker has had.
    image: Arc<Image>,
    now_ms: i64,
    is_draining: bool,
    has_wrong_clocks: bool,
    outbox: Vec<(QuorumId, DecisionCall, ClientRequest)>,
    changes: Vec<Request>,
    borrowings: Vec<mq_queues::Borrowing>,
}

impl Turn {
    fn quorum(&self, topic: &str) -> QuorumId {
        self.image.topic(topic).expect("nobody acts before the topics exist").partitions[0].quorum
    }

    /// Without a group, the request is for no queue. One for a queue that does not exist is not sent.
    fn ask(&mut self, topic: &str, group: Option<&str>, operation: Operation, call: DecisionCall) {
        let queue = group.map_or(Some(0), |group| Some(self.image.topic(topic)?.queues.get(group)?.id));
        let quorum = self.quorum(topic);
        self.outbox.extend(
            queue.map(|queue| (quorum, call, ClientRequest::Queue { quorum, request: operation.on(queue) })),
        );
    }

    fn produce(&mut self, topic: &str, records: &[Record], call: DecisionCall) {
        let (quorum, batch) = (self.quorum(topic), payload::of_records(records));
        let produce = Produce { quorum, batch, acks: Acks::Majority, expected_next_offset: None };
        self.outbox.push((quorum, call, ClientRequest::Produce(produce)));
    }

    fn change_queues(&mut self, group: &str, action: QueueAction) {
        self.changes.push(queue_change(group, action));
    }

    fn create_topics(&mut self) {
        match self.image.topic(TOPIC) {
            Some(_) => {
                for kind in Companion::ALL {
                    self.change_queues("", QueueAction::AddCompanion(AddCompanion::new(TOPIC_ID, kind)));
                }
            }
            None => self.changes.push(Request::CreateTopic {
                name: TOPIC.to_owned(),
                topic_id: TOPIC_ID,
                partition_count: Some(1),
                replication_factor: Some(3),
                configs: [("retention.ms".to_owned(), "-1".to_owned())].into(),
                validate_only: false,
            }),
        }
    }

    /// Two users want the same id at once.
    fn change_keys(&mut self) -> Result<(), String> {
        let id = self.random.below(3).to_string();
        for user in ["a", "b"].map(str::to_owned) {
            let key =
                AccessKey { id: id.clone(), secret: "0123456789".to_owned(), created_at_ms: self.now_ms };
            let change = match self.image.access.users.contains_key(&user) {
                false => Change::CreateUser(
                    CreateUser { name: user, roles: vec![ADMIN_ROLE.to_owned()], ..CreateUser::default() }
                        .into(),
                ),
                true if self.random.one_in(3) => Change::DeleteKey(key.id),
                true => Change::CreateKey(CreateKey { user, key }.into()),
            };
            self.changes.push(Request::ChangeAccess { change, validate_only: false });
        }
        let mut ids = BTreeSet::new();
        let twice = self.image.access.keys().find(|(_, key)| !ids.insert(&key.id));
        twice.map_or(Ok(()), |(_, key)| Err(format!("K1: there are two of {key:?}")))
    }
}

/// The leader that a random broker names, or else any broker. It may be a leader that does not know that it was deposed.
pub(super) fn presumed_leader(quorum: QuorumId, brokers: &[Broker], random: &mut Random) -> BrokerIndex {
    let leader = |informant: &Broker| informant.process.as_ref()?.views.get(&quorum)?.leader;
    let informant = random.pick(brokers);
    let leader = leader(informant).or_else(|| brokers.iter().find_map(leader));
    leader.map_or(informant.index, |leader| broker_index(leader.broker()))
}

pub(super) fn queue_change(group: &str, action: QueueAction) -> Request {
    Request::ChangeQueues(QueueChange {
        name: group.to_owned(),
        host: String::new(),
        action: Some(action),
        needs_created_host: false,
    })
}

fn record(headers: impl IntoIterator<Item = (&'static str, i64)>) -> Record {
    let headers = headers
        .into_iter()
        .map(|(key, number)| RecordHeader { key: key.to_owned(), value: Some(number.to_string().into()) });
    Record {
        offset: Offset(0),
        timestamp_ms: 0,
        key: Some(Bytes::from_static(&[0; 2])),
        value: Some(Bytes::from_static(&[0; 40])),
        headers: headers.collect(),
    }
}

impl Decisions {
    pub(super) fn new(config: &RunConfig) -> Decisions {
        let turn = Turn {
            random: Random::new(config.seed, "decisions"),
            image: Arc::default(),
            now_ms: 0,
            is_draining: false,
            has_wrong_clocks: config.has_wrong_clocks(),
            outbox: Vec::new(),
            changes: Vec::new(),
            borrowings: Vec::new(),
        };
        Decisions {
            turn,
            selection: Selection::default(),
            halves: Halves::default(),
            scheduled: Scheduled::default(),
            lockers: Lockers::default(),
            flow: config.has_flow_control().then(Flow::default),
            responses: Vec::new(),
        }
    }

    /// Takes a response; `None`: there was none in time.
    pub(super) fn answered(&mut self, call: DecisionCall, answer: Option<ClientResponse>) {
        self.responses.push(match answer {
            Some(ClientResponse::Engine(outcome)) => (call, outcome),
            Some(_) => (call, Err(Error::NoLeader { retry_after_ms: 0 })),
            None => (call, Err(NO_REPLY)),
        });
    }

    pub(crate) fn are_carried_out(&self) -> Result<(), String> {
        self.halves.are_copied()?;
        self.scheduled.are_copied(&self.turn)?;
        self.lockers.have_made_way()?;
        self.flow.iter().try_for_each(Flow::is_drained)?;
        self.selection.is_drained(&self.turn)
    }

    fn act(&mut self) -> Result<(), String> {
        let Decisions { turn, selection, halves, scheduled, lockers, flow, responses } = self;
        selection.excuse(turn);
        for (call, outcome) in responses.drain(..) {
            match call {
                DecisionCall::Selection(call) => selection.answered(call, outcome, turn)?,
                DecisionCall::Half(call) => halves.answered(call, outcome, turn)?,
                DecisionCall::Scheduled(call) => scheduled.answered(call, outcome, turn)?,
                DecisionCall::Locker(call) => lockers.answered(&call, outcome, turn)?,
                DecisionCall::Flow(call) => {
                    flow.as_mut().expect("it has called").answered(call, outcome, turn)?;
                }
                DecisionCall::Ignored => {}
            }
        }
        selection.act(turn);
        halves.act(turn);
        scheduled.act(turn);
        lockers.act(turn);
        flow.iter_mut().for_each(|flow| flow.act(turn));
        if !turn.is_draining && turn.random.one_in(60) { turn.change_keys() } else { Ok(()) }
    }
}

impl Clients {
    /// Returns the quorums whose replicas are to be compared.
    pub(crate) fn run_decisions(
        &mut self,
        brokers: &[Broker],
        io: &mut ClientIo<'_>,
    ) -> Result<Vec<QuorumId>, String> {
        let turn = &mut self.decisions.turn;
        io.context.schedule_after(turn.random.between(TURN_US / 2..=TURN_US * 3 / 2), Event::DecisionsTurn);
        turn.image = Arc::clone(&io.context.newest_image);
        (turn.now_ms, turn.is_draining) =
            (EPOCH_WALL_MS + (io.context.now_us() / 1_000) as i64, self.is_draining);
        turn.borrowings.append(&mut io.context.borrowings);
        let mut quorums = Vec::new();
        if turn.image.topic(COMPANION).is_some() && turn.image.topic(SCHEDULED).is_some() {
            quorums.extend([TOPIC, COMPANION, SCHEDULED].map(|topic| turn.quorum(topic)));
            let metered = turn.image.topic(METERED).into_iter().flat_map(|topic| &topic.partitions);
            quorums.extend(metered.map(|partition| partition.quorum));
            self.decisions.act()?;
        } else if self.metadata.brokers >= self.config.brokers && turn.random.one_in(4) {
            turn.create_topics();
        }
        for (quorum, call, request) in std::mem::take(&mut self.decisions.turn.outbox) {
            let broker = presumed_leader(quorum, brokers, &mut self.decisions.turn.random);
            self.send_request(broker, request, Purpose::Decision(call), io);
        }
        for request in std::mem::take(&mut self.decisions.turn.changes) {
            self.send_admin(AdminAction::Other, request, io);
        }
        Ok(quorums)
    }
}
