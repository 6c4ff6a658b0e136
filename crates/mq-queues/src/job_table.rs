//! The jobs of a partition that have a name or were awaited, with their outcomes. `state/jobs` has the rules that change them.
//!
//! A pending job is in two maps. Everything that only some jobs have is kept apart.

use crate::offset_map::OffsetMap;
use mq_model::queues::{Ending, JobName, ReplacedJobs, StoredJob, StoredOutcome};
use mq_types::Offset;
use mq_types::batch::KeyHash;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Stands for the queue of an outcome from a time without queues, and for all queues that a job does not list.
pub(crate) const NO_QUEUE: u64 = 0;
/// The memory of a job and of its name's index, with the room that their pages and nodes leave unused.
const JOB_BYTES: u64 = 96;
/// The memory of an entry in a map of numbers.
const NUMBER_BYTES: u64 = 32;
/// The memory of an outcome, besides its result and its error.
const OUTCOME_BYTES: u64 = 208;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(Rust, packed(4))]
pub(crate) struct Job {
    /// All zero: the job has none.
    name: KeyHash,
    pub(crate) call: u64,
    pub(crate) owner: u64,
}

impl Job {
    pub(crate) fn name(self) -> Option<JobName> {
        let KeyHash { high, low } = self.name;
        (self.name != KeyHash::default()).then_some(JobName { high, low })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JobOutcome {
    pub(crate) at_ms: i64,
    pub(crate) ending: Ending,
}

impl JobOutcome {
    fn size_bytes(&self) -> u64 {
        OUTCOME_BYTES + (self.ending.result.as_ref().map_or(0, Vec::len) + self.ending.error.len()) as u64
    }
}

/// See [`StoredJob`] for the meaning of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JobTable {
    jobs: OffsetMap<Job>,
    /// The named jobs, by the first 64 bits of their names.
    names: BTreeSet<(u64, Offset)>,
    dues_ms: BTreeMap<Offset, i64>,
    /// By job and queue.
    replaced_from: BTreeMap<(Offset, u64), Offset>,
    successors: BTreeMap<Offset, Offset>,
    /// By job and queue.
    outcomes: BTreeMap<(Offset, u64), JobOutcome>,
    /// The outcomes by queue and time.
    ages: BTreeSet<(u64, i64, Offset)>,
    outcomes_bytes: u64,
}

impl JobTable {
    pub(crate) fn is_empty(&self) -> bool {
        self.jobs.len() == 0
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        let numbers_count = self.dues_ms.len() + self.replaced_from.len() + self.successors.len();
        self.jobs.len() as u64 * JOB_BYTES + numbers_count as u64 * NUMBER_BYTES + self.outcomes_bytes
    }

    /// The part of [`JobTable::size_bytes`] that forgetting all outcomes would free at most.
    pub(crate) fn ended_bytes(&self) -> u64 {
        self.outcomes_bytes + self.outcomes.len().min(self.jobs.len()) as u64 * JOB_BYTES
    }

    pub(crate) fn outcomes_count(&self) -> usize {
        self.outcomes.len()
    }

    pub(crate) fn get(&self, offset: Offset) -> Option<Job> {
        self.jobs.get(offset)
    }

    pub(crate) fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = Offset> {
        self.jobs.within(offsets).map(|(offset, _)| offset)
    }

    /// The jobs with this name, from the oldest.
    pub(crate) fn named(&self, name: JobName) -> impl DoubleEndedIterator<Item = Offset> {
        let similar = self.names.range((name.high, Offset(0))..=(name.high, Offset::MAX));
        similar
            .map(|(_, offset)| *offset)
            .filter(move |offset| self.get(*offset).and_then(Job::name) == Some(name))
    }

    pub(crate) fn due_ms(&self, offset: Offset) -> Option<i64> {
        self.dues_ms.get(&offset).copied()
    }

    pub(crate) fn set_due_ms(&mut self, offset: Offset, due_ms: i64) {
        if self.get(offset).is_some() {
            self.dues_ms.insert(offset, due_ms);
        }
    }

    /// The oldest job for which this one stands in a queue: itself, or one that it has replaced there.
    pub(crate) fn first_replaced(&self, offset: Offset, queue: u64) -> Offset {
        let first = [queue, NO_QUEUE].into_iter().find_map(|queue| self.replaced_from.get(&(offset, queue)));
        first.copied().unwrap_or(offset)
    }

    /// The same for any queue.
    pub(crate) fn first_replaced_anywhere(&self, offset: Offset) -> Offset {
        self.replaced_by(offset).map(|(_, first)| first).min().unwrap_or(offset)
    }

    fn replaced_by(&self, offset: Offset) -> impl Iterator<Item = (u64, Offset)> {
        self.replaced_from.range((offset, 0)..=(offset, u64::MAX)).map(|((_, queue), first)| (*queue, *first))
    }

    pub(crate) fn successor(&self, offset: Offset) -> Option<Offset> {
        self.successors.get(&offset).copied()
    }

    /// Notes that a job follows this one, unless another does.
    pub(crate) fn note_successor(&mut self, offset: Offset, successor: Offset) {
        self.successors.entry(offset).or_insert(successor);
    }

    pub(crate) fn outcome(&self, offset: Offset, queue: u64) -> Option<&JobOutcome> {
        self.outcomes.get(&(offset, queue))
    }

    pub(crate) fn has_outcome(&self, offset: Offset) -> bool {
        self.outcomes_of(offset).next().is_some()
    }

    fn outcomes_of(&self, offset: Offset) -> impl Iterator<Item = (u64, &JobOutcome)> {
        self.outcomes.range((offset, 0)..=(offset, u64::MAX)).map(|((_, queue), outcome)| (*queue, outcome))
    }

    /// The times and the jobs of a queue's outcomes, from the oldest.
    pub(crate) fn ended_in(&self, queue: u64) -> impl Iterator<Item = (i64, Offset)> {
        let all = (queue, i64::MIN, Offset(0))..=(queue, i64::MAX, Offset::MAX);
        self.ages.range(all).map(|(_, at_ms, offset)| (*at_ms, *offset))
    }

    /// Sets or removes the outcome of a job that is in the table, and returns the previous one.
    pub(crate) fn set_outcome(
        &mut self,
        offset: Offset,
        queue: u64,
        outcome: Option<JobOutcome>,
    ) -> Option<JobOutcome> {
        let previous = self.outcomes.remove(&(offset, queue));
        if let Some(previous) = &previous {
            self.ages.remove(&(queue, previous.at_ms, offset));
            self.outcomes_bytes -= previous.size_bytes();
        }
        if let Some(outcome) = outcome {
            self.ages.insert((queue, outcome.at_ms, offset));
            self.outcomes_bytes += outcome.size_bytes();
            self.outcomes.insert((offset, queue), outcome);
        }
        previous
    }

    /// Adds a job, in the place of any that has its offset.
    pub(crate) fn insert(&mut self, stored: StoredJob) {
        let StoredJob { offset, name, call, owner, due_ms, replaced, outcomes, successor } = stored;
        let offset = Offset(offset);
        self.remove(offset);

        let name = name.map(|JobName { high, low }| KeyHash { high, low }).unwrap_or_default();
        let job = Job { name, call, owner };
        self.jobs.insert(offset, job);
        self.names.extend(job.name().map(|name| (name.high, offset)));
        self.dues_ms.extend(due_ms.map(|due_ms| (offset, due_ms)));
        self.replaced_from.extend(replaced.iter().map(|it| ((offset, it.queue), Offset(it.first_offset))));
        self.successors.extend(successor.map(|next| (offset, Offset(next))));
        for StoredOutcome { queue, at_ms, ending } in outcomes {
            self.set_outcome(offset, queue, Some(JobOutcome { at_ms, ending }));
        }
    }

    pub(crate) fn remove(&mut self, offset: Offset) {
        let Some(job) = self.jobs.remove(offset) else { return };
        if let Some(name) = job.name() {
            self.names.remove(&(name.high, offset));
        }
        self.dues_ms.remove(&offset);
        self.successors.remove(&offset);
        self.replaced_from.extract_if((offset, 0)..=(offset, u64::MAX), |_, _| true).for_each(drop);
        for queue in Vec::from_iter(self.outcomes_of(offset).map(|(queue, _)| queue)) {
            self.set_outcome(offset, queue, None);
        }
    }

    /// The jobs at these offsets, as a snapshot has them.
    pub(crate) fn stored(&self, offsets: Range<Offset>) -> impl Iterator<Item = StoredJob> {
        self.jobs.within(offsets).map(|(offset, job)| StoredJob {
            offset: offset.0,
            name: job.name(),
            call: job.call,
            owner: job.owner,
            due_ms: self.due_ms(offset),
            replaced: Vec::from_iter(
                self.replaced_by(offset).map(|(queue, first)| ReplacedJobs { queue, first_offset: first.0 }),
            ),
            successor: self.successor(offset).map(|next| next.0),
            outcomes: Vec::from_iter(self.outcomes_of(offset).map(|(queue, outcome)| StoredOutcome {
                queue,
                at_ms: outcome.at_ms,
                ending: outcome.ending.clone(),
            })),
        })
    }
}

impl FromIterator<StoredJob> for JobTable {
    fn from_iter<I: IntoIterator<Item = StoredJob>>(stored: I) -> JobTable {
        let mut table = JobTable::default();
        stored.into_iter().for_each(|job| table.insert(job));
        table
    }
}
