//! Follows the requests about named jobs from their arrival at a broker to their replies, also those that no client gets.

use super::register::{Action, Moment, Order, Register};
use super::{NamedJobOptions, QUEUES, SentJob, TASKS};
use crate::client_api::ClientRequest;
use crate::committed_batches::CommittedBatches;
use crate::event_queue::{BrokerIndex, CallId, Incarnation};
use crate::run_config::RunConfig;
use crate::{payload, sometimes};
use mq_engine::PartitionView;
use mq_model::api::{self, Error, Outcome};
use mq_model::image::Image;
use mq_model::queues::{
    Ack, FoundJob, JobChange, JobQuery, JobRef, JobState, JobStatus, NewJob, Operation, Reply, Verdict,
};
use mq_queues::QueueState;
use mq_types::{QuorumId, ReplicaId};
use std::collections::BTreeMap;

/// One life of a broker.
pub(crate) type Process = (BrokerIndex, Incarnation);

/// A request that an engine has not answered.
#[derive(Debug)]
struct Pending {
    process: Process,
    arrived: Moment,
    /// The id in the request; 0 stands for the first queue.
    queue_id: u64,
    /// `None`: a trim.
    operation: Option<Operation>,
    /// Its index in [`Register::orders`].
    order: Option<usize>,
    /// How many jobs were committed when it arrived.
    committed_count: u64,
}

#[derive(Debug)]
pub(crate) struct JobJudge {
    pub(crate) quorum: Option<QuorumId>,
    pub(crate) violation: Option<String>,
    /// Whether a leader has answered a query about each queue, and so has opened it.
    pub(crate) are_open: [bool; 2],
    second_queue_id: Option<u64>,
    /// When a replica was first seen to have closed the second queue.
    closed: Option<Moment>,
    register: Register,
    pending: BTreeMap<CallId, Pending>,
    now: Moment,
    /// The replica that has last begun to serve, unless it has stopped.
    leader: Option<ReplicaId>,
    read_batches_count: usize,
}

impl JobJudge {
    pub(crate) fn new(config: &RunConfig, options: NamedJobOptions) -> JobJudge {
        JobJudge {
            quorum: None,
            violation: None,
            are_open: [false; 2],
            second_queue_id: None,
            closed: None,
            register: Register::new(options, !config.has_wrong_clocks()),
            pending: BTreeMap::new(),
            now: Moment::default(),
            leader: None,
            read_batches_count: 0,
        }
    }

    pub(crate) fn observe_image(&mut self, image: &Image) {
        let Some(topic) = image.topic(TASKS) else { return };
        self.quorum = Some(topic.partitions[0].quorum);
        self.second_queue_id = self.second_queue_id.or(topic.queues.get(QUEUES[1]).map(|queue| queue.id));
    }

    /// From now on, the second queue may be gone with its jobs.
    pub(crate) fn expect_deletion(&mut self) {
        self.register.queues_count = 1;
    }

    /// The queues and the offsets of the jobs for which no query has reported an ending.
    pub(crate) fn unresolved(&self) -> impl Iterator<Item = (usize, u64)> {
        self.register.unresolved.iter().copied()
    }

    /// The number of committed jobs, which is the offset of the next one.
    pub(crate) fn jobs_count(&self) -> u64 {
        self.register.jobs.len() as u64
    }

    /// How a client refers to a committed job.
    pub(crate) fn reference(&self, offset: u64) -> JobRef {
        JobRef { name: self.register.jobs[offset as usize].sent.name, offset: Some(offset) }
    }

    /// Whether a query has reported a committed job as dead.
    pub(crate) fn was_dead(&self, queue: usize, offset: u64) -> bool {
        matches!(self.register.jobs[offset as usize].queues[queue].outcome, Some((JobState::Dead, _)))
    }

    /// Checks J9.
    pub(super) fn has_all_ended(&self, is_running: impl Fn(Process) -> bool) -> Result<(), String> {
        if let Some((queue, offset)) =
            self.unresolved().find(|(queue, _)| *queue < self.register.queues_count)
        {
            return Err(format!("{offset} in queue {queue}: {:?}", self.register.jobs[offset as usize]));
        }
        let is_open = |pending: &&Pending| pending.query().is_some() && is_running(pending.process);
        self.pending.values().find(is_open).map_or(Ok(()), |pending| Err(format!("{pending:?}")))
    }

    fn advance(&mut self, now_us: u64) -> Moment {
        self.now.step += 1;
        self.now.at_us = now_us;
        self.now
    }

    fn queue_of(&self, id: u64) -> usize {
        usize::from(self.second_queue_id == Some(id))
    }

    fn note(&mut self, checked: Result<(), String>) {
        self.violation = self.violation.take().or(checked.err());
    }

    /// Takes a replica's new view, and judges the records that a leader shows as committed for the first time.
    pub(crate) fn published(
        &mut self,
        quorum: QuorumId,
        view: &PartitionView,
        log: &CommittedBatches,
        now_us: u64,
    ) {
        if self.quorum != Some(quorum) {
            return;
        }

        let has_stopped = self.leader == Some(view.replica) && !view.serving;
        if has_stopped || view.term.0 > self.now.term {
            self.register.first_pulls = [None; 2];
            self.now.term = self.now.term.max(view.term.0);
        }
        if has_stopped {
            self.leader = None;
            self.register.jobs.iter_mut().flat_map(|job| &mut job.queues).for_each(|job| job.lock = None);
        } else if view.serving && view.term.0 == self.now.term {
            self.leader = Some(view.replica);
        }

        // A follower may apply an entry before a leader whose disk is slow. Only the leader tells callers of their jobs.
        if !view.serving {
            return;
        }
        let now = self.advance(now_us);
        let unread = &log.log(quorum)[self.read_batches_count..];
        let unread = &unread[..unread.partition_point(|it| it.batch.end_offset() <= view.high_watermark)];
        self.read_batches_count += unread.len();
        for record in unread.iter().flat_map(|committed| payload::decoded(&committed.batch)) {
            assert_eq!(record.offset.0, self.jobs_count(), "the topic of the jobs has no gaps");
            let checked = self.register.stored(SentJob::of(&record), now);
            self.note(checked);
        }
    }

    /// Notes what a request may do from now on, even if it is never answered.
    pub(crate) fn arrived(&mut self, call: CallId, request: &ClientRequest, process: Process, now_us: u64) {
        let arrived = self.advance(now_us);
        let (queue_id, operation, action) = match request {
            ClientRequest::Produce(produce) if self.quorum == Some(produce.quorum) => {
                for record in payload::decoded(produce.batch.batch()) {
                    self.register.first_arrivals.entry(SentJob::of(&record).call).or_insert(arrived);
                }
                return;
            }
            ClientRequest::DeleteRecords { quorum, before: Some(before) } if self.quorum == Some(*quorum) => {
                (0, None, Some(Action::Trim { before: before.0 }))
            }
            ClientRequest::Queue { quorum, request } if self.quorum == Some(*quorum) => {
                let operation = request.operation.as_ref().expect("clients send an operation");
                (
                    request.queue,
                    Some(operation.clone()),
                    self.note_causes(self.queue_of(request.queue), operation),
                )
            }
            _ => return,
        };

        let is_gone = |pending: &Pending| pending.process.0 == process.0 && pending.process != process;
        for (_, gone) in self.pending.extract_if(.., |_, pending| is_gone(pending)) {
            gone.order.into_iter().for_each(|index| self.register.orders[index].ended = Some(arrived));
        }

        let order = action.map(|action| {
            self.register.orders.push(Order { action, arrived, ended: None, is_confirmed: false });
            self.register.orders.len() - 1
        });
        let committed_count = self.jobs_count();
        self.pending.insert(call, Pending { process, arrived, queue_id, operation, order, committed_count });
    }

    /// Notes the causes that concern certain jobs, and returns the others.
    fn note_causes(&mut self, queue: usize, operation: &Operation) -> Option<Action> {
        match *operation {
            Operation::ChangeJob(JobChange { job, due_ms, .. }) => {
                return Some(due_ms.map_or(Action::Cancel(job), |due_ms| Action::Reschedule { job, due_ms }));
            }
            Operation::Purge(false) => return Some(Action::Purge { queue }),
            Operation::Acknowledge(ref acks) => acks.acks.iter().for_each(|ack| self.note_ack(queue, ack)),
            Operation::Redrive(ref named) => {
                named
                    .offsets
                    .iter()
                    .for_each(|offset| self.register.in_queue(queue, *offset).is_redriven = true);
            }
            _ => {}
        }
        None
    }

    fn note_ack(&mut self, queue: usize, ack: &Ack) {
        for token in &ack.tokens {
            let job = self.register.in_queue(queue, token.offset);
            job.lock.take_if(|(held, _)| held == token);
            job.is_rejected |= ack.verdict() == Verdict::Reject;
            if ack.verdict() == Verdict::Accept {
                let result = ack.results.iter().find(|result| result.token == *token);
                job.accepted.push(result.map(|result| result.value.clone()));
            }
        }
    }

    /// Judges the reply to a client's request.
    pub(crate) fn answered(&mut self, call: CallId, outcome: &Outcome, now_us: u64) {
        let Some(pending) = self.pending.remove(&call) else { return };
        let now = self.advance(now_us);
        if let Some(order) = pending.order.map(|index| &mut self.register.orders[index]) {
            order.ended = Some(now);
            order.is_confirmed = matches!(outcome, Ok(api::Reply::Queue(Reply::Changed(1..))));
        }

        match outcome {
            Ok(api::Reply::Queue(reply)) => {
                let checked = self.check_reply(&pending, reply, now);
                self.note(checked);
            }
            Err(Error::UnknownQueue { .. }) if pending.query().is_some_and(|query| query.wait_ms > 0) => {
                sometimes!("jobs: a wait found its queue deleted");
            }
            _ => {}
        }
    }

    /// Takes the state of any replica. Jobs come only when both queues are open, so one with jobs shows if the second is closed.
    pub(super) fn observe_state(&mut self, state: &QueueState) {
        if state.jobs_bytes() > 0 && self.second_queue_id.is_some_and(|id| !state.is_open(id)) {
            self.closed.get_or_insert(self.now);
        }
    }

    fn check_reply(&mut self, pending: &Pending, reply: &Reply, now: Moment) -> Result<(), String> {
        let queue = self.queue_of(pending.queue_id);
        match (&pending.operation, reply) {
            (_, Reply::Pulled(pulled)) => {
                self.register.first_pulls[queue].get_or_insert(now);
                for delivery in &pulled.deliveries {
                    self.register.delivered(queue, delivery.token, pulled.lock_ms, pending.arrived, now)?;
                }
            }
            (Some(Operation::Acknowledge(acks)), Reply::Acknowledged(lost)) => {
                let accepts = acks.acks.iter().filter(|ack| ack.verdict() == Verdict::Accept);
                for token in accepts.flat_map(|ack| &ack.tokens).filter(|token| !lost.tokens.contains(token))
                {
                    self.register.in_queue(queue, token.offset).end(now, "its accept was confirmed");
                }
            }
            (Some(Operation::ChangeJob(JobChange { job, due_ms: None, .. })), Reply::Changed(_)) => {
                let named = self.register.named(job.name).iter().copied();
                let all = Vec::from_iter(named.filter(|offset| *offset < pending.committed_count));
                for offset in job.offset.map_or(all, |offset| vec![offset]) {
                    let queues =
                        &mut self.register.jobs[offset as usize].queues[..self.register.queues_count];
                    queues.iter_mut().for_each(|job| job.end(now, "its cancellation was confirmed"));
                }
            }
            (Some(Operation::FindJobs(new)), Reply::FoundJobs(found)) => {
                for (new, found) in new.jobs.iter().zip(&found.jobs) {
                    self.check_found(new, found, pending.arrived)?;
                }
            }
            (Some(Operation::QueryJobs(query)), Reply::Jobs(reply)) => {
                self.are_open[queue] |= pending.queue_id != 0;
                if reply.statuses.len() != query.jobs.len() {
                    return Err(format!("J8: {reply:?} lacks a job of {query:?}"));
                }
                for (job, status) in query.jobs.iter().zip(&reply.statuses) {
                    let checked = self.check_status(pending, *job, status, now);
                    checked.map_err(|what| format!("{what}: {job:?} has {status:?} in queue {queue}"))?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks J1 and J2 for the job that is said to stand for a new one.
    fn check_found(&self, new: &NewJob, found: &FoundJob, asked: Moment) -> Result<(), String> {
        let Some(offset) = found.offset else { return Ok(()) };
        let job = self.register.job(offset)?;
        let queues = &job.queues[..self.register.queues_count];
        let may_have_second_queue = self.second_queue_id.is_some() && queues.len() == 1;
        let has_ended = queues.iter().all(|job| job.ended_before(asked).is_some()) && !may_have_second_queue;

        let is_right = if found.is_repeat { job.sent.call == new.call } else { !new.replaces && !has_ended };
        if !is_right || job.sent.name != Some(new.name) {
            return Err(format!("J1: {found:?} does not stand for {new:?}: {job:?}"));
        }
        if found.is_repeat && has_ended {
            sometimes!("jobs: a repeat found a job that had ended");
        }
        Ok(())
    }

    fn check_status(
        &mut self,
        query: &Pending,
        job: JobRef,
        status: &JobStatus,
        now: Moment,
    ) -> Result<(), String> {
        self.check_earlier_waits(query, job, status)?;

        let queue = self.queue_of(query.queue_id);
        let newest = self.register.named(job.name).iter().copied().rfind(|it| *it < query.committed_count);
        match job.offset.or(newest.max(status.offset)) {
            Some(offset) if status.offset < Some(offset) => {
                let unknown = JobStatus::of(JobState::Unknown);
                self.register.reported((queue, offset), &unknown, query.arrived, now)
            }
            Some(offset) => self.register.reported((queue, offset), status, query.arrived, now),
            None => Ok(()),
        }
    }

    /// Checks J8. A leader takes queries in the order of their arrival, so a reply proves that it knows the earlier ones.
    fn check_earlier_waits(&self, query: &Pending, job: JobRef, status: &JobStatus) -> Result<(), String> {
        let has_ended = job.offset.is_some() && !status.state().is_unfinished();
        let is_closed = self.closed.is_some_and(|closed| closed.step < query.arrived.step);
        let is_overdue = |wait: &&Pending| {
            let has_job = wait.query().is_some_and(|wait| wait.jobs.contains(&job));
            let is_over = (has_ended && has_job && wait.queue_id == query.queue_id)
                || (is_closed && wait.query().is_some() && self.queue_of(wait.queue_id) == 1);
            is_over && wait.process == query.process && wait.arrived.step < query.arrived.step
        };
        self.pending.values().find(is_overdue).map_or(Ok(()), |wait| Err(format!("J8: {wait:?} still waits")))
    }
}

impl Pending {
    fn query(&self) -> Option<&JobQuery> {
        match &self.operation {
            Some(Operation::QueryJobs(query)) => Some(query),
            _ => None,
        }
    }
}
