//! The simulated users of a cluster: producers, consumers, groups, workers of queues, and an administrator.
//!
//! Clients know only what responses tell them. Responses may be late or lost, and hints about leaders may be
//! outdated. The history records what clients send and receive.

mod admin;
mod consumer;
mod decisions;
mod groups;
mod jobs;
mod metadata;
mod named_jobs;
mod producer;
mod publishers;
mod schedules;
mod transactions;

use crate::broker::{broker_id, broker_index};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::context::SimContext;
use crate::event_queue::{BrokerIndex, CallId, Event};
use crate::network::Network;
use crate::random::Random;
use crate::run_config::{Contest, RunConfig};
pub(crate) use admin::MAIN;
use admin::{Admin, AdminAction};
use consumer::{Consumer, PendingFetch};
pub(crate) use decisions::{COMPANION, SCHEDULED, TOPIC as ORDERS};
use decisions::{DecisionCall, Decisions};
pub(crate) use groups::GroupOptions;
use groups::{ClassicGroup, GroupCall, Groups, MemberFetch, Streams};
use jobs::{JobCall, Jobs};
use metadata::Metadata;
use mq_checker::history::{self, Fact};
use mq_model::api::{Error, Reply};
use mq_model::image::Image;
use mq_types::QuorumId;
use named_jobs::{JobUserCall, JobUsers};
pub(crate) use producer::Sequences;
use producer::{ProduceAttempt, Producer};
use publishers::PublisherCall;
pub(crate) use publishers::{Publishers, Route};
use schedules::Owner;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
pub(crate) use transactions::{Books, CALLS, KEY_WINDOW_MS, LEDGER};
use transactions::{TransactionCall, Transactions};

/// A coordinator holds a join for half a second, and answers at its next tick.
const JOIN_TIMEOUT_US_MIN: u64 = 650_000;

/// The topics that have clients and judges of their own. All other clients leave them alone.
pub(crate) const HIDDEN_TOPICS: [&str; 12] = [
    LEDGER,
    CALLS,
    crate::job::JOBS,
    publishers::TOPICS[0],
    publishers::TOPICS[1],
    ORDERS,
    COMPANION,
    SCHEDULED,
    decisions::METERED,
    crate::schedules::TICKS,
    crate::named_jobs::TASKS,
    crate::archive::RESTORED,
];

/// A request without a response yet.
#[derive(Debug)]
struct Call {
    /// The broker that received the request.
    broker: BrokerIndex,
    purpose: Purpose,
}

/// The purpose of a request.
#[derive(Debug)]
enum Purpose {
    Produce(ProduceAttempt),
    ProducerId {
        number: usize,
    },
    Fetch(PendingFetch),
    /// `is_hinted`: the request went to the presumed leader, so the response may correct that presumption.
    Latest {
        quorum: QuorumId,
        is_hinted: bool,
    },
    Delete {
        quorum: QuorumId,
    },
    Transfer,
    Group(GroupCall),
    MemberFetch(MemberFetch),
    Transaction(TransactionCall),
    Job(JobCall),
    Publisher(PublisherCall),
    Decision(DecisionCall),
    Schedules,
    NamedJob(JobUserCall),
    Controller(AdminAction),
}

/// All clients of a run.
pub(crate) struct Clients {
    config: Arc<RunConfig>,
    random: Random,
    metadata: Metadata,
    producers: Vec<Producer>,
    consumers: Vec<Consumer>,
    groups: Groups,
    classic: ClassicGroup,
    streams: Option<Streams>,
    pub(crate) transactions: Transactions,
    pub(crate) jobs: Option<Jobs>,
    pub(crate) publishers: Option<Publishers>,
    pub(crate) decisions: Decisions,
    owner: Owner,
    pub(crate) job_users: JobUsers,
    admin: Admin,
    calls: BTreeMap<CallId, Call>,
    last_call: u64,
    /// Whether producers send nothing new and the metadata stay unchanged.
    pub(crate) is_draining: bool,
    /// Partitions that have acknowledged a batch sent after the faults ended.
    pub(crate) alive: BTreeSet<QuorumId>,
    /// For each partition and leader, when the batch was sent that it has last acknowledged.
    pub(crate) acknowledged_sent_us: BTreeMap<(QuorumId, BrokerIndex), u64>,
    /// When the faults ended.
    pub(crate) healed_at_us: Option<u64>,
    /// The first answer that a client knows to be wrong, for a reason that is not in the history.
    pub(crate) violation: Option<String>,
}

/// What a client needs to send a request.
pub(crate) struct ClientIo<'a> {
    pub(crate) network: &'a mut Network,
    pub(crate) context: &'a mut SimContext,
}

impl Clients {
    pub(crate) fn new(config: &Arc<RunConfig>) -> Clients {
        let run = config.seed as u32;
        let load = config.load;
        let consumer = |number| Consumer::new(number, number % load.reads_any_every == 0);
        Clients {
            config: Arc::clone(config),
            random: Random::new(config.seed, "clients"),
            metadata: Metadata::default(),
            // The last one only sends probes.
            producers: (0..=load.producers).map(|number| Producer::new(run, number)).collect(),
            consumers: (0..load.consumers).map(consumer).collect(),
            groups: Groups::default(),
            classic: ClassicGroup::new(config.seed),
            streams: (config.contest == Some(Contest::Streams)).then(|| Streams::new(config.seed)),
            transactions: Transactions::new(config),
            jobs: config.jobs.map(|options| Jobs::new(config.seed, options)),
            publishers: config.publishers.map(|route| Publishers::new(config.seed, config.brokers, route)),
            decisions: Decisions::new(config),
            owner: Owner::new(config),
            job_users: JobUsers::new(config.seed),
            admin: Admin::default(),
            calls: BTreeMap::new(),
            last_call: 0,
            is_draining: false,
            alive: BTreeSet::new(),
            acknowledged_sent_us: BTreeMap::new(),
            healed_at_us: None,
            violation: None,
        }
    }

    /// Schedules the first action of each client.
    pub(crate) fn start(&mut self, context: &mut SimContext) {
        context.schedule_after(0, Event::AdminTurn);
        if self.config.groups.members > 0 {
            context.schedule_after(0, Event::GroupsTurn);
        }
        if self.config.groups.has_transactions {
            context.schedule_after(0, Event::TransactionsTurn);
        }
        if self.jobs.is_some() {
            context.schedule_after(0, Event::JobsTurn);
        }
        if self.publishers.is_some() {
            context.schedule_after(0, Event::PublishersTurn);
        }
        if self.config.archive.is_some() {
            context.schedule_after(0, Event::ArchiveTurn);
        }
        if self.config.has_decisions {
            context.schedule_after(0, Event::DecisionsTurn);
        }
        if self.config.has_schedules {
            context.schedule_after(0, Event::SchedulesTurn);
        }
        if self.config.named_jobs.is_some() {
            context.schedule_after(0, Event::NamedJobsTurn);
        }
        for number in 0..self.config.load.producers {
            context.schedule_after(self.random.below(50_000), Event::ProducerTurn { number });
        }
        for number in 0..self.consumers.len() {
            context.schedule_after(self.random.below(50_000), Event::ConsumerTurn { number });
        }
    }

    /// Updates the clients' metadata from a broker's image.
    pub(crate) fn observe_image(&mut self, image: &Arc<Image>, context: &mut SimContext) {
        if image.revision > self.groups.image.revision {
            self.groups.image = Arc::clone(image);
        }
        self.metadata.observe_image(image, context);
    }

    /// The drawn broker while there are faults, and afterwards one with a replica, which knows the leader. Real clients have
    /// the metadata, so bad luck here must not use up a deadline.
    fn guess_leader(&self, quorum: QuorumId, drawn: BrokerIndex) -> BrokerIndex {
        let Some(assignment) = self.groups.image.assignment(quorum) else { return drawn };
        if self.healed_at_us.is_none() || assignment.on(broker_id(drawn)).is_some() {
            return drawn;
        }

        let replicas = &assignment.replicas;
        broker_index(replicas[drawn % replicas.len()].replica.broker())
    }

    /// The number of requests so far.
    pub(crate) fn calls_count(&self) -> u64 {
        self.last_call
    }

    /// The partitions that the clients know.
    pub(crate) fn partitions(&self) -> Vec<QuorumId> {
        self.metadata.partitions.keys().copied().collect()
    }

    /// The partitions that no client has ever tried to delete.
    pub(crate) fn undeleted_partitions(&self) -> Vec<QuorumId> {
        let partitions = self.metadata.partitions.keys();
        partitions.filter(|quorum| !self.metadata.deleted.contains(quorum)).copied().collect()
    }

    /// Pairs of a consumer that reads from leaders and a partition that it reads to the end.
    pub(crate) fn readers(&self) -> Vec<(history::SessionId, QuorumId)> {
        let partitions = self.undeleted_partitions();
        let sessions = self.consumers.iter().filter_map(Consumer::session);
        sessions.flat_map(|session| partitions.iter().map(move |quorum| (session, *quorum))).collect()
    }

    /// The lowest next offset that any consumer has in the partition.
    pub(crate) fn slowest_next_offset(&self, quorum: QuorumId) -> mq_types::Offset {
        let next_offsets = self.consumers.iter().map(|consumer| consumer.next_offset(quorum));
        next_offsets.min().unwrap_or_default()
    }

    /// Whether every produce request has a response.
    pub(crate) fn is_every_produce_answered(&self) -> bool {
        !self.calls.values().any(|call| matches!(call.purpose, Purpose::Produce(_)))
    }

    /// Sends a request to a broker.
    fn send_request(
        &mut self,
        broker: BrokerIndex,
        request: ClientRequest,
        purpose: Purpose,
        io: &mut ClientIo<'_>,
    ) -> CallId {
        self.last_call += 1;
        let call = CallId(self.last_call);
        let now_us = io.context.now_us();
        // To give up on a request that the coordinator may still hold is one more fault, and must end with the others.
        let held_us = match &request {
            ClientRequest::Group { request, .. } if self.healed_at_us.is_some() => match &**request {
                mq_model::groups::Request::Heartbeat(heartbeat) => u64::from(heartbeat.max_wait_ms) * 1_000,
                mq_model::groups::Request::Join(_) => {
                    JOIN_TIMEOUT_US_MIN.saturating_sub(self.config.load.timeout_us)
                }
                _ => 0,
            },
            _ => 0,
        };
        let clients = io.network.clients();
        if let Some(arrival_us) = io.network.call(clients, broker, now_us) {
            io.context
                .schedule_at(arrival_us, Event::ClientRequest { broker, call, request: Box::new(request) });
        }
        io.context.schedule_after(held_us + self.config.load.timeout_us, Event::ClientTimeout { call });
        self.calls.insert(call, Call { broker, purpose });
        call
    }

    /// Handles a response.
    pub(crate) fn handle_response(&mut self, call: CallId, answer: ClientResponse, io: &mut ClientIo<'_>) {
        let Some(Call { broker, purpose }) = self.calls.remove(&call) else { return };
        let context = &mut *io.context;
        let hint = leader_hint(&answer);
        match purpose {
            Purpose::Produce(attempt) => {
                self.metadata.hint(attempt.quorum, hint);
                self.produce_answered(call, attempt, &answer, context);
            }
            Purpose::ProducerId { number } => {
                self.metadata.controller = hint.unwrap_or(self.metadata.controller);
                self.producers[number].id_answered(&answer);
            }
            Purpose::Fetch(fetching) => {
                self.metadata.hint(fetching.quorum, hint.filter(|_| !fetching.from_any));
                self.fetch_answered(call, fetching, answer, context);
            }
            Purpose::Latest { quorum, is_hinted } => {
                self.metadata.hint(quorum, hint.filter(|_| is_hinted));
                if let ClientResponse::Engine(Ok(Reply::ReadIndex { high_watermark, .. })) = answer {
                    let fact = Fact::LatestAnswered { call: history_id(call), latest: high_watermark };
                    context.history.fact(context.queue.now_us(), fact);
                }
            }
            Purpose::Delete { quorum } => {
                self.metadata.hint(quorum, hint);
                if let ClientResponse::Deleted { log_start, term } = answer {
                    let fact = Fact::DeleteDone { call: history_id(call), log_start, term };
                    context.history.fact(context.queue.now_us(), fact);
                }
            }
            Purpose::Group(pending) => {
                // Nobody names the leader of a coordinator with one replica. Members that guess it anew for each call
                // expire again and again, which is one more fault and must end with the others.
                let stays = self.healed_at_us.is_some() && matches!(answer, ClientResponse::Engine(Ok(_)));
                if let Some(leader) = hint.or(stays.then_some(Some(broker))) {
                    self.redirect_group(&pending, broker, leader);
                }
                self.group_answered(call, pending, answer, context);
            }
            Purpose::MemberFetch(fetch) => {
                self.metadata.hint(fetch.quorum, hint);
                self.member_fetch_answered(fetch, &answer, context);
            }
            Purpose::Transaction(call) => {
                self.transaction_answered(call, broker, Some(answer), context.now_us());
            }
            Purpose::Job(call) => self.job_answered(call, broker, Some(answer), context.now_us()),
            Purpose::Publisher(call) => self.publisher_answered(call, Some(answer), context.now_us()),
            Purpose::Decision(call) => self.decisions.answered(call, Some(answer)),
            Purpose::Schedules => self.owner.answered(&answer),
            Purpose::NamedJob(call) => self.job_users.answered(call, Some(answer), context.now_us()),
            Purpose::Transfer => {
                if matches!(answer, ClientResponse::Engine(Ok(_))) {
                    crate::sometimes!("an operator chose a leader");
                }
            }
            Purpose::Controller(order) => {
                self.metadata.controller = match (hint, &answer) {
                    (Some(hint), _) => hint,
                    (None, ClientResponse::Engine(Ok(_))) => Some(broker),
                    (None, _) => self.metadata.controller,
                };
                self.admin.answered(order, &answer);
            }
        }
    }

    /// Gives up waiting for a response.
    pub(crate) fn timeout(&mut self, call: CallId, context: &mut SimContext) {
        let Some(Call { broker, purpose }) = self.calls.remove(&call) else { return };
        match purpose {
            Purpose::Produce(attempt) => {
                self.metadata.hint(attempt.quorum, Some(None));
                self.produce_unknown(call, attempt, context);
            }
            Purpose::ProducerId { .. } => self.metadata.controller = None,
            Purpose::Fetch(fetching) => {
                self.metadata.hint(fetching.quorum, Some(None));
                self.fetch_lost(call, &fetching, context);
            }
            Purpose::Latest { quorum, is_hinted: true } | Purpose::Delete { quorum } => {
                self.metadata.hint(quorum, Some(None));
            }
            Purpose::Group(pending) => self.redirect_group(&pending, broker, None),
            Purpose::MemberFetch(fetch) => self.metadata.hint(fetch.quorum, Some(None)),
            Purpose::Transaction(call) => self.transaction_answered(call, broker, None, context.now_us()),
            Purpose::Job(call) => self.job_answered(call, broker, None, context.now_us()),
            Purpose::Publisher(call) => self.publisher_answered(call, None, context.now_us()),
            Purpose::Decision(call) => self.decisions.answered(call, None),
            Purpose::NamedJob(call) => self.job_users.answered(call, None, context.now_us()),
            Purpose::Latest { is_hinted: false, .. } | Purpose::Transfer | Purpose::Schedules => {}
            Purpose::Controller(order) => {
                self.metadata.controller = None;
                self.admin.unknown(order);
            }
        }
    }

    /// The presumed leader of a partition, or any of its replicas if no leader is known.
    fn leader(&mut self, quorum: QuorumId) -> BrokerIndex {
        let known = self.metadata.partitions.get(&quorum).and_then(|known| known.leader);
        known.unwrap_or_else(|| self.replica_of(quorum))
    }

    /// A random broker with a replica of the partition.
    fn replica_of(&mut self, quorum: QuorumId) -> BrokerIndex {
        let known = self.metadata.partitions.get(&quorum);
        let brokers: Vec<BrokerIndex> =
            known.into_iter().flat_map(|known| known.replicas.keys().copied()).collect();
        if brokers.is_empty() { self.random_broker() } else { *self.random.pick(&brokers) }
    }

    fn random_broker(&mut self) -> BrokerIndex {
        self.random.below(self.config.brokers as u64) as BrokerIndex
    }
}

/// The id of a request in the history.
fn history_id(call: CallId) -> history::CallId {
    history::CallId(call.0)
}

/// What a response says about the leader. `Some(None)`: the broker that was asked does not lead.
fn leader_hint(answer: &ClientResponse) -> Option<Option<BrokerIndex>> {
    let error = match answer {
        ClientResponse::Engine(Err(error)) => error,
        ClientResponse::Fetched(Err(refused)) => &refused.error,
        ClientResponse::BrokerDown => return Some(None),
        _ => return None,
    };
    match error {
        Error::NotLeader { leader, .. } => Some(Some(broker_index(*leader))),
        Error::NoLeader { .. } => Some(None),
        _ => None,
    }
}
