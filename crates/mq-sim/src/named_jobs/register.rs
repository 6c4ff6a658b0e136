//! What is known of each committed job, and the rules that a new record, a delivery or a status must meet.
//!
//! A request may take effect although its reply is an error or never comes. So a request counts as a possible cause from its
//! arrival, and as a fact only from its reply.

use super::{ATTEMPTS_MAX, NamedJobOptions, QueuePlan, SentJob};
use crate::sometimes;
use crate::time::{EPOCH_WALL_MS, US_PER_MS_MIN};
use mq_model::queues::{JobName, JobRef, JobState, JobStatus, Token};
use std::collections::{BTreeMap, BTreeSet};

/// A job may be forgotten when its name has so many later jobs.
const REMEMBERED_PER_NAME_COUNT: usize = 16;
/// A leader that has answered a pull so long ago no longer expects workers to report the locks of its predecessor.
const GRACE_US_MAX: u64 = 1_000_000;

/// When the judge has seen something.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moment {
    /// Orders all requests and replies.
    pub(super) step: u64,
    pub(super) at_us: u64,
    /// The newest term of any replica. A leader of an older term may not know what has happened by this moment.
    pub(super) term: u64,
}

/// A request that may change the jobs which exist when it is carried out.
#[derive(Debug)]
pub(super) struct Order {
    pub(super) action: Action,
    pub(super) arrived: Moment,
    /// When it was answered or its process was gone. It changes no job that is sent later.
    pub(super) ended: Option<Moment>,
    /// Whether its reply has said that it has changed a job.
    pub(super) is_confirmed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Cancel(JobRef),
    Reschedule { job: JobRef, due_ms: i64 },
    Purge { queue: usize },
    Trim { before: u64 },
}

#[derive(Debug)]
pub(super) struct Job {
    pub(super) sent: SentJob,
    /// When the first attempt of its call has arrived.
    first_arrived: Moment,
    pub(super) queues: [InQueue; 2],
}

/// A job in one queue.
#[derive(Debug, Default)]
pub(super) struct InQueue {
    deliveries_count: usize,
    /// The newest delivery, unless its ack has arrived, and until when its lock lasts at least.
    pub(super) lock: Option<(Token, u64)>,
    /// The results of the accepts that have arrived.
    pub(super) accepted: Vec<Option<Vec<u8>>>,
    pub(super) is_rejected: bool,
    pub(super) is_redriven: bool,
    /// Since when the job is known to have ended, and how that is known.
    ended: Option<(Moment, &'static str)>,
    /// The state and the result that a query has reported.
    pub(super) outcome: Option<(JobState, Option<Vec<u8>>)>,
}

impl InQueue {
    pub(super) fn end(&mut self, now: Moment, evidence: &'static str) {
        self.ended.get_or_insert((now, evidence));
    }

    /// The evidence that the job had ended before a request arrived.
    pub(super) fn ended_before(&self, arrived: Moment) -> Option<&'static str> {
        let (since, evidence) = self.ended?;
        (since.step < arrived.step && !self.is_redriven).then_some(evidence)
    }
}

#[derive(Debug)]
pub(super) struct Register {
    options: NamedJobOptions,
    has_right_clocks: bool,
    /// By offset.
    pub(super) jobs: Vec<Job>,
    by_name: BTreeMap<JobName, Vec<u64>>,
    pub(super) first_arrivals: BTreeMap<u64, Moment>,
    pub(super) orders: Vec<Order>,
    /// The queues and the offsets for which no query has reported an ending yet.
    pub(super) unresolved: BTreeSet<(usize, u64)>,
    /// The number of queues, without one that may have been deleted.
    pub(super) queues_count: usize,
    /// For each queue, the first reply to a pull since the last sign of a new leader.
    pub(super) first_pulls: [Option<Moment>; 2],
}

impl Register {
    pub(super) fn new(options: NamedJobOptions, has_right_clocks: bool) -> Register {
        Register {
            options,
            has_right_clocks,
            jobs: Vec::new(),
            by_name: BTreeMap::new(),
            first_arrivals: BTreeMap::new(),
            orders: Vec::new(),
            unresolved: BTreeSet::new(),
            queues_count: if matches!(options.queues, QueuePlan::One { .. }) { 1 } else { 2 },
            first_pulls: [None; 2],
        }
    }

    pub(super) fn job(&self, offset: u64) -> Result<&Job, String> {
        self.jobs.get(offset as usize).ok_or_else(|| format!("J6: the job at {offset} is not committed"))
    }

    pub(super) fn in_queue(&mut self, queue: usize, offset: u64) -> &mut InQueue {
        &mut self.jobs[offset as usize].queues[queue]
    }

    /// The offsets of the jobs with this name, from the oldest.
    pub(super) fn named(&self, name: Option<JobName>) -> &[u64] {
        name.and_then(|name| self.by_name.get(&name)).map_or(&[], Vec::as_slice)
    }

    /// The later jobs that have the name of this one.
    fn successors(&self, offset: u64) -> &[u64] {
        let named = self.named(self.jobs[offset as usize].sent.name);
        &named[named.partition_point(|other| *other <= offset)..]
    }

    fn replacements(&self, offset: u64) -> impl Iterator<Item = u64> {
        self.successors(offset).iter().copied().filter(|later| self.jobs[*later as usize].sent.replaces)
    }

    /// The orders that may have changed a job in this queue.
    fn orders_for(&self, queue: usize, offset: u64) -> impl Iterator<Item = &Order> {
        let Job { sent, first_arrived, .. } = self.jobs[offset as usize];
        self.orders.iter().filter(move |order| {
            let is_meant = match order.action {
                Action::Cancel(job) | Action::Reschedule { job, .. } => {
                    let may_be_replaced = |asked| asked < offset && sent.replaces;
                    job.name == sent.name
                        && job.offset.is_none_or(|asked| asked == offset || may_be_replaced(asked))
                }
                Action::Purge { queue: purged } => purged == queue,
                Action::Trim { before } => offset < before,
            };
            is_meant && order.ended.is_none_or(|ended| first_arrived.step < ended.step)
        })
    }

    /// Whether anything has happened that gives a job this outcome.
    fn has_cause(&self, queue: usize, offset: u64, state: JobState) -> bool {
        let job = &self.jobs[offset as usize].queues[queue];
        let mut actions = self.orders_for(queue, offset).map(|order| order.action);
        match state {
            JobState::Succeeded => !job.accepted.is_empty(),
            JobState::Dead => job.is_rejected || job.deliveries_count >= ATTEMPTS_MAX,
            // A replacement cancels a job if another lies between them, which has ended by itself.
            JobState::Cancelled => {
                let is_overtaken = self.replacements(offset).any(|it| it != self.successors(offset)[0]);
                is_overtaken || actions.any(|action| matches!(action, Action::Cancel(_)))
            }
            JobState::Purged => actions.any(|action| matches!(action, Action::Purge { .. })),
            JobState::Deleted => actions.any(|action| matches!(action, Action::Trim { .. })),
            _ => false,
        }
    }

    fn may_have_ended(&self, queue: usize, offset: u64) -> bool {
        use JobState::{Cancelled, Dead, Deleted, Purged, Succeeded};
        self.replacements(offset).next().is_some()
            || [Succeeded, Dead, Cancelled, Purged, Deleted]
                .iter()
                .any(|state| self.has_cause(queue, offset, *state))
    }

    fn may_be_forgotten(&self, offset: u64, now: Moment) -> bool {
        let job = &self.jobs[offset as usize];
        let age_ms = (now.at_us - job.first_arrived.at_us) / 1_000;
        // A partition without a queue forgets the jobs whose records are deleted.
        let begins_without_queue = matches!(self.options.queues, QueuePlan::One { .. });
        job.sent.name.is_none()
            || self.options.outcome_ttl_ms.is_some_and(|ttl_ms| age_ms + 1 >= ttl_ms)
            || self.successors(offset).len() >= REMEMBERED_PER_NAME_COUNT
            || (begins_without_queue && self.has_cause(0, offset, JobState::Deleted))
    }

    /// Takes the next committed record, and checks J1 and J2.
    pub(super) fn stored(&mut self, sent: SentJob, now: Moment) -> Result<(), String> {
        let offset = self.jobs.len() as u64;
        let first_arrived = self.first_arrivals[&sent.call];
        let earlier = self.named(sent.name).to_vec();
        let original =
            earlier.iter().copied().rfind(|other| self.jobs[*other as usize].sent.call == sent.call);
        let mut violation = original
            .filter(|first| self.replacements(*first).next().is_none() && !self.may_be_forgotten(*first, now))
            .map(|first| format!("J2: {sent:?} is stored at {first} and again at {offset}"));

        for (queue, other) in
            (0..self.queues_count).flat_map(|queue| earlier.iter().map(move |it| (queue, *it)))
        {
            let job = &self.jobs[other as usize].queues[queue];
            if job.ended.is_some() {
                continue;
            }

            let is_grace_over =
                self.first_pulls[queue].is_some_and(|it| it.at_us + GRACE_US_MAX < first_arrived.at_us);
            if !sent.replaces {
                if !self.may_have_ended(queue, other) {
                    violation =
                        Some(format!("J1: {sent:?} is stored at {offset} while {other} is unfinished"));
                }
                self.in_queue(queue, other).end(now, "a later job has got its name");
            } else if job.deliveries_count == 0 && is_grace_over {
                self.in_queue(queue, other).end(now, "it was replaced before it had started");
            } else if job.lock.is_some_and(|(_, until_us)| now.at_us < until_us) {
                sometimes!("jobs: a running job was to be replaced");
            }
        }

        self.jobs.push(Job { sent, first_arrived, queues: Default::default() });
        self.unresolved.extend((0..self.queues_count).map(|queue| (queue, offset)));
        if let Some(name) = sent.name {
            self.by_name.entry(name).or_default().push(offset);
        }
        violation.map_or(Ok(()), Err)
    }

    /// Checks J3 to J5 for a delivery to a pull that has arrived at `pulled`.
    pub(super) fn delivered(
        &mut self,
        queue: usize,
        token: Token,
        lock_ms: u32,
        pulled: Moment,
        now: Moment,
    ) -> Result<(), String> {
        let name = self.job(token.offset)?.sent.name;
        let job = self.in_queue(queue, token.offset);
        job.deliveries_count += 1;
        if job.lock.is_none_or(|(last, _)| last.term <= token.term) {
            job.lock = Some((token, pulled.at_us + u64::from(lock_ms - 1) * US_PER_MS_MIN));
        }
        if job.is_redriven {
            return Ok(());
        }
        if let Some((_, evidence)) = job.ended.filter(|(since, _)| since.term <= token.term) {
            return Err(format!("J4: {token:?} is delivered in queue {queue}, although {evidence}"));
        }

        let is_running = |other: &&u64| {
            let job = &self.jobs[**other as usize].queues[queue];
            **other != token.offset
                && job.lock.is_some_and(|(held, until_us)| held.term == token.term && now.at_us < until_us)
                && !job.is_redriven
                && !self.has_cause(queue, **other, JobState::Cancelled)
                && !self.has_cause(queue, **other, JobState::Deleted)
        };
        if let Some(other) = self.named(name).iter().find(is_running) {
            return Err(format!(
                "J3: {token:?} is delivered in queue {queue} while {other} runs with its name"
            ));
        }

        let early_ms = self.earliest_due_ms(queue, token) - (EPOCH_WALL_MS + (now.at_us / 1_000) as i64);
        if self.has_right_clocks && early_ms > 0 {
            return Err(format!("J5: {token:?} is delivered in queue {queue} {early_ms} ms before its time"));
        }
        Ok(())
    }

    /// The earliest of the due times that may be in force at the leader of this delivery.
    fn earliest_due_ms(&self, queue: usize, token: Token) -> i64 {
        let reschedules =
            Vec::from_iter(self.orders_for(queue, token.offset).filter_map(|order| match order.action {
                Action::Reschedule { job, due_ms } => Some((order, job.offset, due_ms)),
                _ => None,
            }));
        let last_confirmed = reschedules.iter().rfind(|(order, asked, _)| {
            order.is_confirmed
                && *asked == Some(token.offset)
                && order.ended.is_some_and(|it| it.term <= token.term)
        });

        let Some((confirmed, ..)) = last_confirmed else {
            let own_ms = self.jobs[token.offset as usize].sent.due_ms.unwrap_or(0);
            return reschedules.iter().map(|(.., due_ms)| *due_ms).fold(own_ms, i64::min);
        };
        sometimes!("jobs: a rescheduled job was delivered");
        let may_be_later =
            |order: &Order| order.ended.is_none_or(|ended| confirmed.arrived.step < ended.step);
        let in_force = reschedules.iter().filter(|(order, ..)| may_be_later(order));
        in_force.map(|(.., due_ms)| *due_ms).min().expect("the confirmed one has ended after it arrived")
    }

    /// Checks a status that a query which has arrived at `asked` has got for the job at this offset.
    pub(super) fn reported(
        &mut self,
        (queue, offset): (usize, u64),
        status: &JobStatus,
        asked: Moment,
        now: Moment,
    ) -> Result<(), String> {
        self.job(offset)?;
        if let Some(other) = status.offset.filter(|other| *other != offset) {
            self.redirected((queue, offset), other, now)?;
            return self.reported((queue, other), status, asked, now);
        }

        let state = status.state();
        if state.is_unfinished() {
            let evidence = self.in_queue(queue, offset).ended_before(asked);
            return evidence.map_or(Ok(()), |it| Err(format!("J4: the job is unfinished, although {it}")));
        }
        if state == JobState::Unknown {
            let mut known_by = [offset].into_iter().chain(self.replacements(offset));
            if !known_by.any(|it| self.may_be_forgotten(it, now)) || !self.may_have_ended(queue, offset) {
                return Err("J7: the job cannot have been forgotten".to_owned());
            }
            sometimes!("jobs: an outcome was forgotten");
        } else {
            self.check_outcome((queue, offset), status)?;
        }
        self.in_queue(queue, offset).end(now, "a query has reported its end");
        self.unresolved.remove(&(queue, offset));
        Ok(())
    }

    /// A query for one job has got the status of another.
    fn redirected(&mut self, (queue, offset): (usize, u64), other: u64, now: Moment) -> Result<(), String> {
        if !self.replacements(offset).any(|replacement| replacement == other) {
            return Err(format!("J6: the job at {other} cannot have replaced it"));
        }
        let job = &self.jobs[offset as usize].queues[queue];
        if job.outcome.is_some() && !job.is_redriven {
            return Err(format!("J7: it was replaced after the outcome {:?}", job.outcome));
        }

        sometimes!("jobs: a query followed a replacement");
        self.in_queue(queue, offset).end(now, "a query has reported its replacement");
        self.unresolved.remove(&(queue, offset));
        Ok(())
    }

    fn check_outcome(&mut self, (queue, offset): (usize, u64), status: &JobStatus) -> Result<(), String> {
        let state = status.state();
        if !self.has_cause(queue, offset, state) {
            return Err("J6: nothing has caused this outcome".to_owned());
        }
        let job = self.in_queue(queue, offset);
        if state == JobState::Succeeded && !job.accepted.contains(&status.result) {
            return Err(format!("J6: its accepts had the results {:?}", job.accepted));
        }
        if state == JobState::Dead && job.is_redriven {
            return Ok(());
        }

        let outcome = (state, status.result.clone());
        match job.outcome.replace(outcome.clone()) {
            Some((JobState::Dead, _)) if job.is_redriven => sometimes!("jobs: a redrive changed an outcome"),
            Some(before) if before != outcome => return Err(format!("J7: its outcome was {before:?}")),
            _ => {}
        }
        Ok(())
    }
}
