//! The users of queues: a producer of jobs, workers, an operator, and a group. `queue_judge` judges all but the group.

mod cleanup;
mod operator;
mod worker;

use super::admin::AdminAction;
use super::{ClientIo, Clients, Purpose, leader_hint};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::event_queue::{BrokerIndex, Event};
use crate::job::{Habit, JOBS, Job, JobOptions, QUEUES, SHARED_KEYS_COUNT};
use crate::queue_judge::Report;
use crate::random::Random;
use crate::time::EPOCH_WALL_MS;
use bytes::Bytes;
use cleanup::{Cleanup, CleanupCall};
use mq_model::api::{self, Acks, Produce};
use mq_model::controller::{self, Configure, QueueAction, QueueChange};
use mq_model::image::Topic;
use mq_model::queues::{Ack, Operation, Selection};
use mq_types::{QuorumId, TopicId};
use operator::Operator;
use std::sync::Arc;
use worker::{StalePull, Worker};

/// How often the users of queues act, in microseconds.
const TURN_US: u64 = 100_000;
/// Two workers of each queue are consumers, and the third pulls anonymously.
const WORKERS_COUNT: usize = 3 * QUEUES.len();
const DELAY_MS_MAX: u64 = 6_000;
const TOPIC_ID: TopicId = TopicId([8; 16]);

pub(crate) struct Jobs {
    options: JobOptions,
    /// Whether most workers ask for kept locks.
    keeps_locks: bool,
    random: Random,
    /// The partition and the ids of its queues, once they exist.
    place: Option<(QuorumId, [u64; 2])>,
    /// Whether the leader has opened each queue. Before that, records could be trimmed that the queue has not seen.
    is_open: [bool; 2],
    leader: Option<BrokerIndex>,
    /// The leader before that one. It may not know yet that it was deposed.
    former_leader: Option<BrokerIndex>,
    last_leader: Option<BrokerIndex>,
    last_job: u16,
    /// The end of the partition, as far as the producer knows.
    end: u64,
    last_worker: u64,
    has_set_ttl: bool,
    workers: Vec<Worker>,
    /// Acks to be sent late, or again, each with its queue.
    stragglers: Vec<(usize, Ack)>,
    stale_pulls: Vec<StalePull>,
    /// What workers have seen and the judge has not, each with its queue.
    pub(crate) reports: Vec<(usize, Report)>,
    operator: Operator,
    cleanup: Cleanup,
    /// What to send in the next turn.
    outbox: Vec<(JobCall, ClientRequest)>,
}

/// A request without a response yet.
#[derive(Debug)]
pub(super) enum JobCall {
    Pull {
        worker: u64,
    },
    Acks {
        worker: u64,
    },
    Describe {
        queue: usize,
        is_final: bool,
    },
    Peek {
        queue: usize,
        selection: Selection,
        is_final: bool,
    },
    /// For a broker that probably does not lead, so the response says nothing about the leader.
    Stray {
        queue: usize,
    },
    Cleanup(CleanupCall),
    Ignored,
}

impl Jobs {
    pub(super) fn new(seed: u64, options: JobOptions) -> Jobs {
        Jobs {
            options,
            keeps_locks: Random::new(seed, "kept locks").one_in(3),
            random: Random::new(seed, "jobs"),
            place: None,
            is_open: [false; 2],
            leader: None,
            former_leader: None,
            last_leader: None,
            last_job: 0,
            end: 0,
            last_worker: 0,
            has_set_ttl: false,
            workers: Vec::new(),
            stragglers: Vec::new(),
            stale_pulls: Vec::new(),
            reports: Vec::new(),
            operator: Operator::default(),
            cleanup: Cleanup::default(),
            outbox: Vec::new(),
        }
    }

    /// Whether the second queue may get a time to live now.
    fn may_set_ttl(&self) -> bool {
        self.options.ttl_from.is_some_and(|from| from <= self.end)
    }

    fn quorum(&self) -> QuorumId {
        self.place.expect("nobody acts before the queues exist").0
    }

    fn ask(&mut self, queue: usize, operation: Operation, call: JobCall) {
        let (quorum, ids) = self.place.expect("nobody acts before the queues exist");
        self.outbox.push((call, ClientRequest::Queue { quorum, request: operation.on(ids[queue]) }));
    }

    /// Sends a batch. Now and then it has more jobs than the smallest window of a leader.
    fn produce(&mut self, needs_keys: bool, now_us: u64) {
        let (expires_one_in, ttls_ms) = match self.options.habit {
            Some(Habit::PutOff) => (2, 1_000..=4_000),
            _ if self.options.has_greedy_workers => (5, 1..=2_000),
            _ => (20, 1..=2_000),
        };
        let random = &mut self.random;
        let (count, value_bytes) = match random.one_in(150) {
            true => (random.between(70..=140), 2),
            false => (random.between(1..=4), random.scaled(20..=600)),
        };
        let wall_ms = EPOCH_WALL_MS + (now_us / 1_000) as i64;
        let jobs = Vec::from_iter((0..count).map(|_| {
            self.last_job += 1;
            let key = match random.below(6) {
                0 if !needs_keys => None,
                0 | 1 => Some(SHARED_KEYS_COUNT + self.last_job),
                _ => Some(random.below(SHARED_KEYS_COUNT.into()) as u16),
            };
            Job {
                id: self.last_job,
                key,
                due_ms: random.one_in(10).then(|| wall_ms + random.below(DELAY_MS_MAX) as i64),
                ttl_ms: random.one_in(expires_one_in).then(|| random.scaled(ttls_ms.clone()) as i64),
                priority: random.one_in(2).then(|| random.below(5) as i64),
            }
        }));
        let (quorum, batch) = (self.quorum(), Job::batch(&jobs, value_bytes as usize));
        let produce = Produce { quorum, batch, acks: Acks::Majority, expected_next_offset: None };
        self.outbox.push((JobCall::Ignored, ClientRequest::Produce(produce)));
    }

    fn answered(&mut self, call: JobCall, broker: BrokerIndex, answer: Option<ClientResponse>, now_us: u64) {
        let hint = answer.as_ref().map_or(Some(None), leader_hint);
        let reply = match answer {
            Some(ClientResponse::Engine(Ok(api::Reply::Queue(reply)))) => Some(reply),
            Some(ClientResponse::Engine(Ok(api::Reply::Produced(produced)))) => {
                let end = produced.base_offset.map_or(0, |base| base.plus(produced.record_count).0);
                self.end = self.end.max(end);
                None
            }
            _ => None,
        };
        if let JobCall::Stray { queue } = call {
            return self.stray_answered(queue, reply);
        }
        match hint {
            Some(hint) if self.leader.is_none_or(|leader| leader == broker) => self.leader = hint,
            Some(_) => {}
            None if reply.is_some() => self.leader = Some(broker),
            None if !matches!(call, JobCall::Ignored) => self.leader = None,
            None => {}
        }
        if reply.is_some() && self.last_leader != Some(broker) {
            self.former_leader = self.last_leader.replace(broker);
        }
        match call {
            JobCall::Pull { worker } => self.pull_answered(worker, reply, now_us),
            JobCall::Acks { worker } => self.acks_answered(worker, reply, now_us),
            call => reply.into_iter().for_each(|reply| self.operator_answered(&call, reply, now_us)),
        }
    }
}

impl Clients {
    /// The topic of the queues, once it exists.
    fn jobs_topic(&self) -> Option<Arc<Topic>> {
        self.groups.image.topic(JOBS).cloned()
    }

    /// Whether the queues have nothing but dead letters, and the consumers hold nothing.
    pub(crate) fn queues_are_drained(&self) -> Result<(), String> {
        let all = self.jobs.as_ref().expect("this run has queues");
        all.operator.are_drained()?;
        let holding = all.workers.iter().find(|worker| worker.holds_any());
        holding.map_or(Ok(()), |worker| Err(format!("{worker:?}")))
    }

    /// How many jobs each queue had yet to end when it was last described.
    pub(crate) fn queue_backlogs(&self) -> [u64; 2] {
        let all = self.jobs.as_ref().expect("this run has queues");
        std::array::from_fn(|queue| all.operator.backlog(queue))
    }

    pub(crate) fn run_jobs(&mut self, io: &mut ClientIo<'_>) {
        let all = self.jobs.as_mut().expect("this run has queues");
        io.context.schedule_after(all.random.between(TURN_US / 2..=TURN_US * 3 / 2), Event::JobsTurn);
        if all.place.is_none() {
            return if all.random.one_in(3) {
                self.create_queues(io);
            };
        }
        let (now_us, is_healed) = (io.context.now_us(), self.healed_at_us.is_some());
        let is_paused = self.is_draining || all.operator.emptying_turns_left > 0;
        let awaits_group = self.config.has_group_on_jobs() && !all.cleanup.has_committed;
        if all.is_open == [true; 2] && !is_paused && !awaits_group && all.random.one_in(5) {
            all.produce(self.config.compaction.is_some(), now_us);
        }
        all.run_workers(self.config.brokers, is_healed, now_us);
        match self.is_draining {
            true => all.watch_draining(self.config.has_wrong_clocks()),
            false => all.operate(self.config.compaction.is_some()),
        }
        let (moves, reconfigures) = (all.random.one_in(100) && self.config.moves, all.random.one_in(200));
        let queue = all.random.below(2) as usize;
        let changes_ttl = all.may_set_ttl() && (!all.has_set_ttl || all.random.one_in(30));
        for (call, request) in std::mem::take(&mut all.outbox) {
            let all = self.jobs.as_mut().expect("this run has queues");
            let known = if matches!(call, JobCall::Stray { .. }) { all.former_leader } else { all.leader };
            let broker = match known {
                Some(broker) => broker,
                None => {
                    let drawn = all.random.below(self.config.brokers as u64) as BrokerIndex;
                    let quorum = all.quorum();
                    self.guess_leader(quorum, drawn)
                }
            };
            self.send_request(broker, request, Purpose::Job(call), io);
        }
        self.run_cleanup(io);
        if moves && !is_healed {
            self.reassign(JOBS.to_owned(), 0, io);
        }
        if reconfigures && !is_healed {
            self.configure_queue(queue, io);
        }
        if changes_ttl && !is_healed {
            self.configure_queue(1, io);
        }
    }

    /// Handles the response of `broker`; `None`: there was none in time.
    pub(super) fn job_answered(
        &mut self,
        call: JobCall,
        broker: BrokerIndex,
        answer: Option<ClientResponse>,
        now_us: u64,
    ) {
        let all = self.jobs.as_mut().expect("this run has queues");
        if let JobCall::Cleanup(call) = call {
            let judged = all.cleanup_answered(call, answer);
            self.violation = self.violation.take().or(judged.err());
            return;
        }
        all.answered(call, broker, answer, now_us);
    }

    /// Takes the next step towards a topic with both queues.
    fn create_queues(&mut self, io: &mut ClientIo<'_>) {
        let topic = self.jobs_topic();
        let all = self.jobs.as_mut().expect("this run has queues");
        if let Some(topic) = topic {
            return match QUEUES.iter().position(|name| !topic.queues.contains_key(*name)) {
                Some(missing) => self.configure_queue(missing, io),
                None => {
                    all.place = Some((topic.partitions[0].quorum, QUEUES.map(|name| topic.queues[name].id)));
                }
            };
        }
        // Each leader of the topic then knows that there are coordinators to ask.
        let awaits_coordinators =
            self.config.has_group_on_jobs() && self.groups.image.coordinators_topic.is_none();
        if self.metadata.brokers < self.config.brokers || awaits_coordinators {
            return;
        }
        let policy = if all.options.deletes_acked { "acked" } else { "delete" };
        let configs = self.config.compaction.map(|options| options.topic_configs());
        let request = controller::Request::CreateTopic {
            name: JOBS.to_owned(),
            topic_id: TOPIC_ID,
            partition_count: Some(1),
            replication_factor: Some(3),
            configs: configs.unwrap_or_else(|| [("cleanup.policy".to_owned(), policy.to_owned())].into()),
            validate_only: false,
        };
        self.send_admin(AdminAction::Other, request, io);
    }

    /// Creates a queue, or changes its backoff and its time to live. Its leader then forgets all scans.
    fn configure_queue(&mut self, queue: usize, io: &mut ClientIo<'_>) {
        let all = self.jobs.as_mut().expect("this run has queues");
        let mut set = all.options.queues[queue].configs(all.random.between(500..=1_500));
        if queue == 1 && all.may_set_ttl() {
            set.insert("ttl.ms".to_owned(), all.random.pick(&[-1, 0, 50, 500]).to_string());
            all.has_set_ttl = true;
        }
        let configure = Configure { topic_id: Bytes::from_static(&TOPIC_ID.0), set, ..Configure::default() };
        let (name, action) = (QUEUES[queue].to_owned(), Some(QueueAction::Configure(configure)));
        let change = QueueChange { name, host: String::new(), action, needs_created_host: false };
        self.send_admin(AdminAction::Other, controller::Request::ChangeQueues(change), io);
    }
}
