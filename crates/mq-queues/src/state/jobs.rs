//! How the jobs of a partition follow its log, on every replica.
//!
//! A command *announces* the names of the batch in the next entry, and they count once that batch is committed. A job stays in the
//! table while any queue has not settled it, or keeps its outcome. In a partition without queues, it waits for the first one.

use super::{QueueState, Transitions};
use crate::backlog::{ALL, Transition};
use crate::job_table::{Job, JobOutcome, NO_QUEUE};
use mq_model::queues::{
    Change, Deferral, Ending, JobName, JobState, NewJob, NewJobs, ReplacedJobs, RunningJob, Status, StoredJob,
};
use mq_types::{Offset, planted};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The due time of a job that waits for the running job which it has replaced: the end of the year 9999.
pub(crate) const BLOCKED_UNTIL_MS: i64 = 253_402_300_799_998;
/// How many jobs that have ended are remembered for one name. Each enqueue and each lookup examines all of them.
const ENDED_PER_NAME_MAX_COUNT: usize = 16;
/// Cancelled and replaced jobs are recalled, so that later queues skip them, while a partition has fewer runs of recalls than this.
/// A recall takes memory until its record is deleted.
const RECALLED_RUNS_MAX_COUNT: usize = 4_096;

/// What the state needs to know of the entry that it applies, and what that has changed.
pub(super) struct Applying<'a> {
    /// The entry's append time.
    pub(super) at_ms: i64,
    pub(super) transitions: &'a mut Transitions,
}

impl QueueState {
    /// Whether any queue has yet to process a job. The first queue of a partition is expected to.
    pub(crate) fn is_pending(&self, offset: Offset) -> bool {
        if self.backlogs.is_empty() {
            return !self.recalled.contains(&offset);
        }
        self.queue_ids().any(|queue| self.is_unfinished(queue, offset))
    }

    /// Whether a job that is cancelled or replaced is recalled. Without a queue, nothing else could end it.
    pub(crate) fn recalls_jobs(&self) -> bool {
        self.backlogs.is_empty() || self.recalled.len() < RECALLED_RUNS_MAX_COUNT
    }

    /// Whether a job waits for the running job that it has replaced.
    pub(crate) fn is_blocked(&self, queue: u64, offset: Offset) -> bool {
        let status = self.backlogs.get(&queue).and_then(|backlog| backlog.status(offset));
        status.is_some_and(|status| status.due_ms == Some(BLOCKED_UNTIL_MS))
    }

    /// Changes records of an open queue. Jobs that this settles get `ending` as their outcome, unless they were dead.
    pub(super) fn change(
        &mut self,
        (queue, offsets): (u64, Range<Offset>),
        change: &Change,
        ending: Option<&Ending>,
        entry: &mut Applying<'_>,
    ) {
        let changed = entry.transitions.entry(queue).or_default();
        let first_new = changed.len();
        self.backlogs.get_mut(&queue).expect("the queue is open").apply(change, offsets, changed);
        if self.jobs.is_empty() {
            return;
        }

        let mut names = Vec::new();
        for Transition { offsets, from, to } in &changed[first_new..] {
            if to.as_ref().is_some_and(|to| to.death.is_none()) {
                continue;
            }
            for offset in Vec::from_iter(self.jobs.within(offsets.clone())) {
                // A search by name is the greatest cost of a job, and only a successor can be blocked.
                if self.jobs.successor(offset).is_some() {
                    names.extend(self.jobs.get(offset).and_then(Job::name));
                }
                if to.is_none() {
                    let death =
                        from.death.as_deref().filter(|_| !planted!("settled_dead_job_changes_outcome"));
                    let ending = death.map(Ending::of_death).or_else(|| ending.cloned());
                    let outcome = ending.map(|ending| JobOutcome { at_ms: entry.at_ms, ending });
                    self.jobs.set_outcome(offset, queue, outcome);
                    self.forget_if_unneeded(offset);
                }
            }
        }
        for name in names {
            self.unblock(queue, name, entry);
        }
    }

    fn forget_if_unneeded(&mut self, offset: Offset) {
        let is_settled = self.backlogs.values().all(|backlog| backlog.status(offset).is_none());
        if is_settled && !self.jobs.has_outcome(offset) {
            self.jobs.remove(offset);
        }
    }

    fn unblock(&mut self, queue: u64, name: JobName, entry: &mut Applying<'_>) {
        let next = self.jobs.named(name).find(|offset| self.is_unfinished(queue, *offset));
        if let Some(next) = next.filter(|next| self.is_blocked(queue, *next))
            && !planted!("replacement_never_unblocked")
        {
            self.change((queue, next.alone()), &Change::Wake(BLOCKED_UNTIL_MS), None, entry);
        }
    }

    /// Takes the jobs of a batch that is committed.
    pub(super) fn add_jobs(&mut self, new: &NewJobs, batch: Range<Offset>, entry: &mut Applying<'_>) {
        let running = BTreeSet::from_iter(new.running.iter().copied());
        for (offset, &NewJob { name, call, replaces, due_ms }) in Offset::each(batch).zip(&new.jobs) {
            let (pending, ended): (Vec<_>, Vec<_>) =
                self.jobs.named(name).partition(|earlier| self.is_pending(*earlier));
            if let Some(newest) = pending.last().max(ended.last()) {
                self.jobs.note_successor(*newest, offset);
            }
            ended.iter().rev().skip(ENDED_PER_NAME_MAX_COUNT - 1).for_each(|old| self.jobs.remove(*old));

            let replaced =
                if replaces { self.replace(&pending, offset, &running, entry) } else { Vec::new() };
            self.jobs.insert(StoredJob {
                offset: offset.0,
                name: Some(name),
                call,
                owner: new.owner,
                due_ms,
                replaced,
                ..StoredJob::default()
            });

            if !pending.is_empty() && !planted!("replacement_overtakes_running_job") {
                self.block(offset, &pending, entry);
            }
        }
    }

    /// Settles the `pending` jobs of a name wherever they are not running, and returns those for which the `new` job stands.
    ///
    /// It stands for a range of offsets, which must not include a job that has an outcome of its own. Once that was forgotten, the job
    /// would have the outcome of the new one. So the jobs before such a job are cancelled instead.
    fn replace(
        &mut self,
        pending: &[Offset],
        new: Offset,
        running: &BTreeSet<RunningJob>,
        entry: &mut Applying<'_>,
    ) -> Vec<ReplacedJobs> {
        let mut firsts = BTreeMap::from_iter(self.queue_ids().map(|queue| (queue, new)));
        if firsts.is_empty() {
            firsts.insert(NO_QUEUE, new);
        }
        let cancellation = Ending::of(JobState::Cancelled);

        for &offset in pending.iter().rev() {
            let is_waiting = |queue: &u64| {
                self.is_unfinished(*queue, offset)
                    && !running.contains(&RunningJob { queue: *queue, offset: offset.0 })
            };
            let queues = Vec::from_iter(self.queue_ids().filter(is_waiting));
            if queues.len() == self.backlogs.len() && self.recalls_jobs() {
                self.recalled.extend([offset.alone(), self.location(offset).alone()]);
            }

            let successor = self.jobs.successor(offset).unwrap_or(new);
            for (&queue, first) in firsts.iter_mut().filter(|it| *it.0 == NO_QUEUE || queues.contains(it.0)) {
                let is_adjacent = successor >= *first || planted!("replacement_stands_for_ended_job");
                if is_adjacent {
                    *first = self.jobs.first_replaced(offset, queue);
                }
                let ending = (!is_adjacent).then_some(&cancellation);
                match queue {
                    NO_QUEUE => self.end_without_queue(offset, ending.cloned(), entry),
                    _ => self.change((queue, offset.alone()), &Change::Settle(()), ending, entry),
                }
            }
        }

        let everywhere = firsts.values().copied().max().unwrap_or(new);
        let exceptions = firsts.into_iter().filter(|(_, first)| *first < everywhere);
        let listed = (everywhere < new).then_some((NO_QUEUE, everywhere)).into_iter().chain(exceptions);
        listed.map(|(queue, first)| ReplacedJobs { queue, first_offset: first.0 }).collect()
    }

    /// Parks a new job in the queues that have not finished all earlier jobs with its name.
    fn block(&mut self, offset: Offset, earlier: &[Offset], entry: &mut Applying<'_>) {
        let is_busy = |queue: &u64| earlier.iter().any(|earlier| self.is_unfinished(*queue, *earlier));
        let parking = Change::Defer(Deferral { due_ms: Some(BLOCKED_UNTIL_MS), ..Deferral::default() });
        for queue in Vec::from_iter(self.queue_ids().filter(is_busy)) {
            self.change((queue, offset.alone()), &parking, None, entry);
        }
    }

    /// Ends a job of a partition that has no queue. Without an ending, the job is forgotten.
    pub(super) fn end_without_queue(
        &mut self,
        offset: Offset,
        ending: Option<Ending>,
        entry: &mut Applying<'_>,
    ) {
        if self.jobs.get(offset).is_none() {
            return;
        }
        match ending {
            Some(ending) => {
                self.jobs.set_outcome(offset, NO_QUEUE, Some(JobOutcome { at_ms: entry.at_ms, ending }));
            }
            None => self.jobs.remove(offset),
        }
        let transition = Transition { offsets: offset.alone(), from: Status::default(), to: None };
        entry.transitions.entry(NO_QUEUE).or_default().push(transition);
    }

    /// Keeps the outcomes of these records, as far as they have not ended.
    pub(super) fn track(&mut self, offsets: Range<Offset>) {
        for offset in Offset::each(offsets) {
            if self.jobs.get(offset).is_none() && self.is_pending(offset) {
                self.jobs.insert(StoredJob { offset: offset.0, ..StoredJob::default() });
            }
        }
    }

    /// Forgets the outcomes that a queue has had up to this time.
    pub(super) fn forget_outcomes(&mut self, queue: u64, until_ms: i64) {
        let old = self.jobs.ended_in(queue).take_while(|(at_ms, _)| *at_ms <= until_ms);
        for (_, offset) in Vec::from_iter(old) {
            self.jobs.set_outcome(offset, queue, None);
            self.forget_if_unneeded(offset);
        }
    }

    /// Gives a queue that was just opened the outcomes from the time without queues.
    pub(super) fn adopt_outcomes(&mut self, queue: u64) {
        for (_, offset) in Vec::from_iter(self.jobs.ended_in(NO_QUEUE)) {
            let outcome = self.jobs.set_outcome(offset, NO_QUEUE, None);
            self.jobs.set_outcome(offset, queue, outcome);
        }
    }

    /// Forgets the jobs that no queue needs, after one was opened or closed.
    pub(super) fn sweep_jobs(&mut self) {
        for offset in Vec::from_iter(self.jobs.within(ALL)) {
            self.forget_if_unneeded(offset);
        }
    }
}

/// The outcome that a command gives the jobs which it settles.
pub(super) fn ending_of(change: &Change) -> Option<Ending> {
    match change {
        Change::Finish(ending) => Some(ending.clone()),
        Change::Purge(_) if planted!("purged_job_succeeds") => Some(Ending::of(JobState::Succeeded)),
        Change::Purge(_) => Some(Ending::of(JobState::Purged)),
        Change::Discard(discard) => Some(Ending::of_discard(discard.cause())),
        _ => None,
    }
}
