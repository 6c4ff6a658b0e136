//! New jobs with names, on the leader: which of them may be appended, and which jobs they replace.
//!
//! The leader refuses a whole batch if another job stands for any of its jobs. The caller's broker then looks them up, and sends
//! the others again.

use super::queue::OpenQueues;
use crate::QueueState;
use mq_model::api::Error;
use mq_model::queues::{
    Change, FoundJob, FoundJobs, JobName, NewJob, NewJobs, QueueCommand, QueueCommands, RunningJob,
};
use mq_types::{Index, Offset, planted};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The jobs that this leader has appended, and that are not applied yet.
#[derive(Default)]
pub(super) struct NamesInFlight {
    /// Each with its [`NewJob::call`].
    calls: BTreeMap<(JobName, Offset), u64>,
    /// The same jobs, each with the entry of its batch.
    order: VecDeque<(Index, JobName, Offset)>,
    /// The newest entry that replaces a job.
    pub(super) last_replacement: Index,
}

impl NamesInFlight {
    fn named(&self, name: JobName) -> impl DoubleEndedIterator<Item = (Offset, u64)> {
        self.calls.range((name, Offset(0))..=(name, Offset::MAX)).map(|((_, offset), call)| (*offset, *call))
    }

    pub(super) fn applied(&mut self, index: Index) {
        while let Some((_, name, offset)) = self.order.pop_front_if(|(entry, ..)| *entry <= index) {
            self.calls.remove(&(name, offset));
        }
    }

    /// The job that stands for a new one.
    fn find_job(&self, new: &NewJob, state: &QueueState) -> FoundJob {
        let in_flight = || self.named(new.name).filter(|_| !planted!("names_in_flight_ignored"));
        let namesakes = Vec::from_iter(state.jobs.named(new.name));
        let applied = namesakes.iter().filter_map(|&offset| Some((offset, state.jobs.get(offset)?.call)));
        let repeated = applied.chain(in_flight()).find(|(_, call)| *call == new.call && new.call != 0);
        if let Some((offset, _)) = repeated.filter(|_| !planted!("repeated_enqueue_runs_again")) {
            return FoundJob { offset: Some(offset.0), is_repeat: true };
        }

        let pending = || namesakes.iter().copied().rfind(|offset| state.is_pending(*offset));
        let newest = in_flight().next_back().map(|(offset, _)| offset).or_else(pending);
        FoundJob { offset: newest.filter(|_| !new.replaces).map(|offset| offset.0), is_repeat: false }
    }

    /// The reply must wait for all entries so far, since it may name a job that is in flight.
    pub(super) fn find_jobs(&self, new: &NewJobs, state: &QueueState) -> FoundJobs {
        FoundJobs { jobs: new.jobs.iter().map(|job| self.find_job(job, state)).collect() }
    }

    pub(super) fn check_jobs(&self, new: &NewJobs, state: &QueueState) -> Result<(), Error> {
        if BTreeSet::from_iter(new.jobs.iter().map(|job| job.name)).len() < new.jobs.len() {
            return Err(Error::Internal { what: "two jobs of a batch have the same name" });
        }
        let is_known = new.jobs.iter().any(|job| self.find_job(job, state).offset.is_some());
        if is_known { Err(Error::KeyKnown) } else { Ok(()) }
    }

    pub(super) fn announce_jobs(
        &mut self,
        mut new: NewJobs,
        (batch, base_offset): (Index, Offset),
        queues: &mut OpenQueues,
        state: &QueueState,
        now_ms: u64,
    ) -> QueueCommands {
        new.running.clear();
        for (offset, job) in (base_offset.0..).map(Offset).zip(&new.jobs) {
            if job.replaces {
                let applied = state.jobs.named(job.name).filter(|earlier| state.is_pending(*earlier));
                for earlier in
                    applied.chain(self.named(job.name).map(|(earlier, _)| earlier)).collect::<Vec<_>>()
                {
                    self.last_replacement = batch;
                    for queue in queues.values_mut() {
                        if queue.may_be_running(earlier, state, now_ms) && !planted!("running_job_replaced") {
                            new.running.push(RunningJob { queue: queue.id, offset: earlier.0 });
                        } else if !planted!("replaced_job_delivered") {
                            queue.replaced.insert(earlier, batch);
                        }
                    }
                }
            }
            self.calls.insert((job.name, offset), job.call);
            self.order.push_back((batch, job.name, offset));
        }

        let command = QueueCommand { queue: 0, runs: Vec::new(), change: Some(Change::Name(new)) };
        QueueCommands { commands: vec![command] }
    }
}
