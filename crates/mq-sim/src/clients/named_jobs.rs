//! The users of named jobs: callers that enqueue, change and await them, workers, and an operator. Few names make them collide
//! often. They take the offsets of jobs from the judge; [`crate::named_jobs`] has the rules.

use super::admin::AdminAction;
use super::decisions::{presumed_leader, queue_change};
use super::{ClientIo, Clients, Purpose};
use crate::broker::Broker;
use crate::client_api::{ClientRequest, ClientResponse};
use crate::event_queue::Event;
use crate::named_jobs::{ATTEMPTS_MAX, JobJudge, NamedJobOptions, QUEUES, QueuePlan, SentJob, TASKS};
use crate::payload;
use crate::random::Random;
use crate::time::EPOCH_WALL_MS;
use bytes::Bytes;
use mq_model::api::{self, Acks, Error, Produce};
use mq_model::controller::{Configure, QueueAction, Request};
use mq_model::image::{Image, Topic};
use mq_model::queues::{
    Ack, Acknowledge, JobChange, JobQuery, JobRef, JobResult, NewJobs, Offsets, Operation, Pull, Reply,
    Token, Verdict,
};
use mq_types::batch::CallKeys;
use mq_types::{Offset, QuorumId, TopicId};
use prost::Message;
use std::sync::Arc;

const TOPIC_ID: TopicId = TopicId([26; 16]);
const TURN_US: u64 = 80_000;
const NAMES_COUNT: u64 = 6;
/// The callers enqueue nothing new while so many calls have no answer.
const OPEN_CALLS_MAX_COUNT: usize = 6;
/// Queries also ask for jobs that have ended, among so many of the newest.
const RECENT_JOBS_COUNT: u64 = 40;
const LOCK_MS: u32 = 3_000;
const WAIT_MS: u32 = 4_000;
const DELAY_MS_MAX: u64 = 3_000;
/// The longest `outcome.ttl.ms`, which no jump of a clock exceeds.
const LONGEST_TTL_MS: u64 = 366 * 86_400_000;

/// A request without a response yet.
#[derive(Debug)]
pub(super) enum JobUserCall {
    Enqueue(Vec<SentJob>),
    Find(Vec<SentJob>),
    Pull { queue: usize },
    Ignored,
}

pub(crate) struct JobUsers {
    random: Random,
    last_call: u64,
    /// The enqueues and lookups to send again.
    retries: Vec<JobUserCall>,
    /// How many enqueues and lookups are on their way.
    sent_count: usize,
    /// The deliveries that workers hold, each with its queue and the time of its ack.
    held: Vec<(usize, Token, u64)>,
    /// While the workers do not pull, jobs wait and can be replaced.
    are_workers_paused: bool,
}

/// What the users see in a turn, and what they send.
struct Turn<'a> {
    topic: &'a Topic,
    judge: &'a JobJudge,
    now_us: u64,
    is_draining: bool,
    outbox: Vec<(ClientRequest, JobUserCall)>,
}

impl Turn<'_> {
    fn quorum(&self) -> QuorumId {
        self.topic.partitions[0].quorum
    }

    /// Without a queue, the request is for the partition. One for a queue that does not exist is not sent.
    fn ask(&mut self, queue: Option<usize>, operation: Operation, call: JobUserCall) {
        let id = queue.map_or(Some(0), |queue| Some(self.topic.queues.get(QUEUES[queue])?.id));
        if let Some(id) = id {
            self.outbox
                .push((ClientRequest::Queue { quorum: self.quorum(), request: operation.on(id) }, call));
        }
    }

    fn query(&mut self, queue: usize, jobs: Vec<JobRef>, wait_ms: u32) {
        let queue = (!self.topic.queues.is_empty()).then_some(queue);
        self.ask(queue, Operation::QueryJobs(JobQuery { jobs, wait_ms, owner: None }), JobUserCall::Ignored);
    }

    fn wall_ms(&self) -> i64 {
        EPOCH_WALL_MS + (self.now_us / 1_000) as i64
    }
}

fn announcement(jobs: &[SentJob]) -> NewJobs {
    NewJobs { jobs: jobs.iter().filter_map(|job| job.announcement()).collect(), ..NewJobs::default() }
}

impl JobUsers {
    pub(super) fn new(seed: u64) -> JobUsers {
        JobUsers {
            random: Random::new(seed, "users of named jobs"),
            last_call: 0,
            retries: Vec::new(),
            sent_count: 0,
            held: Vec::new(),
            are_workers_paused: false,
        }
    }

    pub(crate) fn is_enqueueing(&self) -> bool {
        self.sent_count > 0 || !self.retries.is_empty()
    }

    /// Takes a response; `None`: there was none in time.
    pub(super) fn answered(&mut self, call: JobUserCall, answer: Option<ClientResponse>, now_us: u64) {
        self.sent_count -= usize::from(matches!(call, JobUserCall::Enqueue(_) | JobUserCall::Find(_)));
        let outcome = match answer {
            Some(ClientResponse::Engine(outcome)) => outcome,
            _ => Err(Error::NoLeader { retry_after_ms: 0 }),
        };

        match (call, outcome) {
            (JobUserCall::Pull { queue }, Ok(api::Reply::Queue(Reply::Pulled(pulled)))) => {
                for delivery in pulled.deliveries {
                    let held_us = self.random.scaled(20_000..=u64::from(LOCK_MS) * 1_300);
                    self.held.push((queue, delivery.token, now_us + held_us));
                }
            }
            (JobUserCall::Enqueue(jobs), Err(Error::KeyKnown)) => self.retries.push(JobUserCall::Find(jobs)),
            // Some replies are lost on their way from the caller's broker.
            (JobUserCall::Enqueue(jobs), outcome) if outcome.is_err() || self.random.one_in(5) => {
                self.retries.push(JobUserCall::Enqueue(jobs));
            }
            (JobUserCall::Find(jobs), Ok(api::Reply::Queue(Reply::FoundJobs(found)))) => {
                let missing = jobs.into_iter().zip(found.jobs).filter(|(_, found)| found.offset.is_none());
                let missing = Vec::from_iter(missing.map(|(job, _)| job));
                self.retries.extend((!missing.is_empty()).then_some(JobUserCall::Enqueue(missing)));
            }
            (call @ JobUserCall::Find(_), _) => self.retries.push(call),
            _ => {}
        }
    }

    fn send(&mut self, call: JobUserCall, turn: &mut Turn<'_>) {
        self.sent_count += 1;
        match &call {
            JobUserCall::Find(jobs) => turn.ask(None, Operation::FindJobs(announcement(jobs)), call),
            JobUserCall::Enqueue(jobs) => {
                let keys = CallKeys { jobs: announcement(jobs).encode_to_vec(), ..CallKeys::default() };
                let batch = payload::of_records(&Vec::from_iter(jobs.iter().map(|job| job.record())))
                    .with_call_keys(jobs[0].name.map(|_| Arc::new(keys)));
                let produce = Produce {
                    quorum: turn.quorum(),
                    batch,
                    acks: Acks::Majority,
                    expected_next_offset: None,
                };
                turn.outbox.push((ClientRequest::Produce(produce), call));
            }
            JobUserCall::Pull { .. } | JobUserCall::Ignored => unreachable!("only enqueues are repeated"),
        }
    }

    fn draw_name(&mut self) -> u32 {
        self.random.between(1..=NAMES_COUNT) as u32
    }

    fn draw_job(&mut self, name: Option<u32>, turn: &Turn<'_>) -> SentJob {
        self.last_call += 1;
        let delay_ms = self.random.one_in(4).then(|| self.random.below(DELAY_MS_MAX) as i64);
        SentJob {
            name: name.map(SentJob::name_of),
            call: self.last_call,
            replaces: name.is_some() && self.random.one_in(2),
            due_ms: delay_ms.map(|delay_ms| turn.wall_ms() + delay_ms),
        }
    }

    fn enqueue(&mut self, turn: &mut Turn<'_>) {
        for call in std::mem::take(&mut self.retries) {
            if self.random.one_in(4) {
                self.send(call, turn);
            } else {
                self.retries.push(call);
            }
        }
        let is_busy = self.sent_count + self.retries.len() >= OPEN_CALLS_MAX_COUNT;
        if turn.is_draining || is_busy || !self.random.one_in(3) {
            return;
        }

        let name = self.draw_name();
        let batches = match self.random.below(8) {
            0 => vec![vec![None]],
            1 => vec![vec![Some(name), Some(name + 1)]],
            // The second call meets the first one in flight.
            2 => vec![vec![Some(name)], vec![Some(name)]],
            _ => vec![vec![Some(name)]],
        };
        for names in batches {
            let jobs = names.into_iter().map(|name| self.draw_job(name, turn)).collect();
            self.send(JobUserCall::Enqueue(jobs), turn);
        }
    }

    fn work(&mut self, turn: &mut Turn<'_>) {
        for (queue, token, _) in Vec::from_iter(self.held.extract_if(.., |(.., at_us)| *at_us <= turn.now_us))
        {
            let verdict = match self.random.below(10) {
                0..2 => Verdict::Reject,
                2..4 => Verdict::Release,
                _ => Verdict::Accept,
            };
            let mut ack = Ack::new(verdict, vec![token]);
            if verdict == Verdict::Accept && !self.random.one_in(4) {
                ack.results.push(JobResult { token, value: self.random.draw().to_le_bytes().to_vec() });
            }
            turn.ask(
                Some(queue),
                Operation::Acknowledge(Acknowledge { acks: vec![ack] }),
                JobUserCall::Ignored,
            );

            // A late ack with another verdict or result must not change the outcome.
            if self.random.one_in(8) {
                self.held.push((queue, token, turn.now_us + self.random.below(1_000_000)));
            }
        }

        self.are_workers_paused ^= self.random.one_in(if self.are_workers_paused { 15 } else { 40 });
        for queue in 0..QUEUES.len() {
            if (turn.is_draining || !self.are_workers_paused) && self.random.one_in(4) {
                let pull = Pull {
                    records_max: self.random.between(1..=4) as u32,
                    bytes_max: u64::MAX,
                    wait_ms: *self.random.pick(&[0, 0, 300]),
                    lock_ms: LOCK_MS,
                    ..Pull::default()
                };
                turn.ask(Some(queue), Operation::Pull(pull), JobUserCall::Pull { queue });
            }
        }
    }

    /// One of the newest jobs. The topic must have one.
    fn draw_recent(&mut self, judge: &JobJudge) -> u64 {
        judge.jobs_count() - 1 - self.random.below(judge.jobs_count().min(RECENT_JOBS_COUNT))
    }

    /// Asks for jobs of a queue, waits for them, and changes them.
    fn follow(&mut self, queue: usize, turn: &mut Turn<'_>) {
        let judge = turn.judge;
        let open = judge.unresolved().filter(|(of, _)| *of == queue);
        let open = Vec::from_iter(open.map(|(_, offset)| judge.reference(offset)));
        if open.is_empty() && (turn.is_draining || judge.jobs_count() == 0) {
            return;
        }

        let newest = JobRef { name: Some(SentJob::name_of(self.draw_name())), offset: None };
        let recent = judge.reference(self.draw_recent(judge));
        let mut jobs = vec![newest, recent];
        jobs.extend((0..open.len().min(4)).map(|_| *self.random.pick(&open)));
        let chosen = if self.random.one_in(4) { *self.random.pick(&jobs) } else { jobs[jobs.len() - 1] };

        match self.random.below(40) {
            0..12 => turn.query(queue, vec![chosen], WAIT_MS),
            12..14 => turn.query(queue, vec![chosen, *self.random.pick(&jobs)], WAIT_MS),
            choice @ 14..18 if !turn.is_draining => {
                let due_ms =
                    (choice > 14).then(|| turn.wall_ms() + self.random.below(DELAY_MS_MAX) as i64 - 200);
                let change = JobChange { job: chosen, owner: None, due_ms };
                turn.ask(None, Operation::ChangeJob(change), JobUserCall::Ignored);
            }
            _ => turn.query(queue, jobs, 0),
        }
    }

    /// Purges or redrives jobs of a queue.
    fn operate(&mut self, queue: usize, turn: &mut Turn<'_>) {
        if turn.is_draining || turn.judge.jobs_count() == 0 {
            return;
        }

        let offset = self.draw_recent(turn.judge);
        let operation = match self.random.below(200) {
            0 => Operation::Purge(false),
            1..4 => Operation::Purge(true),
            4..24 if turn.judge.was_dead(queue, offset) => {
                Operation::Redrive(Offsets { offsets: vec![offset] })
            }
            _ => return,
        };
        turn.ask(Some(queue), operation, JobUserCall::Ignored);
    }

    fn act(&mut self, options: NamedJobOptions, turn: &mut Turn<'_>) {
        if matches!(options.queues, QueuePlan::Two { .. })
            && let Some(queue) = turn.judge.are_open.iter().position(|is_open| !is_open)
        {
            let probe = JobQuery { jobs: Vec::new(), wait_ms: 0, owner: None };
            return turn.ask(Some(queue), Operation::QueryJobs(probe), JobUserCall::Ignored);
        }

        self.enqueue(turn);
        self.work(turn);
        let queue = self.random.below(turn.topic.queues.len().max(1) as u64) as usize;
        self.follow(queue, turn);
        self.operate(queue, turn);
    }
}

fn create_queue(queue: usize, options: NamedJobOptions) -> Request {
    let set = [
        ("attempts.max", ATTEMPTS_MAX.to_string()),
        ("backoff.ms", options.backoffs_ms[queue].to_string()),
        ("dead.letters", ["keep", "discard"][queue].to_owned()),
        ("outcome.ttl.ms", options.outcome_ttl_ms.unwrap_or(LONGEST_TTL_MS).to_string()),
    ];
    let set = set.map(|(key, value)| (key.to_owned(), value)).into();
    let configure = Configure { topic_id: Bytes::from_static(&TOPIC_ID.0), set, ..Configure::default() };
    queue_change(QUEUES[queue], QueueAction::Configure(configure))
}

/// The next request that brings the topic and its queues in line with the plan.
fn next_change(
    image: &Image,
    options: NamedJobOptions,
    judge: &mut JobJudge,
    now_us: u64,
) -> Option<Request> {
    let Some(topic) = image.topic(TASKS) else {
        return Some(Request::CreateTopic {
            name: TASKS.to_owned(),
            topic_id: TOPIC_ID,
            partition_count: Some(1),
            replication_factor: Some(3),
            configs: [("retention.ms".to_owned(), "-1".to_owned())].into(),
            validate_only: false,
        });
    };

    let [first, second] = QUEUES.map(|group| topic.queues.get(group));
    match options.queues {
        QueuePlan::One { created_at_us } if now_us < created_at_us => None,
        _ if first.is_none() => Some(create_queue(0, options)),
        QueuePlan::Two { .. } if second.is_none() && !judge.are_open[1] => Some(create_queue(1, options)),
        // The margin of jobs keeps a late request from creating the queue again.
        QueuePlan::Two { second_deleted_at_us }
            if now_us >= second_deleted_at_us && judge.jobs_count() > 50 =>
        {
            judge.expect_deletion();
            Some(queue_change(QUEUES[1], QueueAction::Delete(second?.id)))
        }
        _ => None,
    }
}

impl Clients {
    /// Lets the users of the named jobs act.
    pub(crate) fn run_named_jobs(&mut self, brokers: &[Broker], io: &mut ClientIo<'_>) {
        let options = self.config.named_jobs.expect("this run has named jobs");
        let random = &mut self.job_users.random;
        io.context.schedule_after(random.between(TURN_US / 2..=TURN_US * 3 / 2), Event::NamedJobsTurn);
        let (image, now_us) = (Arc::clone(&io.context.newest_image), io.context.now_us());
        if self.metadata.brokers >= self.config.brokers && random.one_in(4) {
            let judge = io.context.job_judge.as_mut().expect("this run has named jobs");
            if let Some(request) = next_change(&image, options, judge, now_us) {
                self.send_admin(AdminAction::Other, request, io);
            }
        }

        let Some(topic) = image.topic(TASKS) else { return };
        let judge = io.context.job_judge.as_ref().expect("this run has named jobs");
        let mut turn = Turn { topic, judge, now_us, is_draining: self.is_draining, outbox: Vec::new() };
        self.job_users.act(options, &mut turn);
        let (quorum, end, mut outbox) = (turn.quorum(), judge.jobs_count(), turn.outbox);

        match self.job_users.random.below(200) {
            _ if self.healed_at_us.is_some() => {}
            // The judge of a standby knows only the records that were copied.
            0 if self.config.trims && !self.config.has_standby => {
                let before =
                    Some(Offset(end.saturating_sub(self.job_users.random.below(RECENT_JOBS_COUNT / 4))));
                outbox.push((ClientRequest::DeleteRecords { quorum, before }, JobUserCall::Ignored));
            }
            1..4 if self.config.transfers => {
                outbox.push((ClientRequest::TransferLeader { quorum, to: None }, JobUserCall::Ignored));
            }
            4 if self.config.moves => self.reassign(TASKS.to_owned(), 0, io),
            _ => {}
        }

        let broker = presumed_leader(quorum, brokers, &mut self.job_users.random);
        for (request, call) in outbox {
            self.send_request(broker, request, Purpose::NamedJob(call), io);
        }
    }
}
