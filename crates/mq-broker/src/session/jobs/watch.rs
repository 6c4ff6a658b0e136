//! Waits for jobs of one partition, by asking its leader again and again. Each query checks the client's permissions anew.

use super::{JobCalls, JobPlace, oldest_queue};
use crate::api::Error;
use crate::session::BrokerSession;
use crate::session::queues::FAILURE_PAUSE;
use mq_model::queues::{JobQuery, JobRef, JobState, JobStatus, JobStatuses, Operation, PULL_WAIT_MS_MAX};
use mq_node::jittered;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The answers to some waits, each with the number that its caller gave it.
pub type JobAnswers = Vec<(i64, Result<JobStatus, Error>)>;

/// Waits that end at the same time, for jobs of one place.
pub struct JobWatch {
    client: BrokerSession,
    place: JobPlace,
    open: Vec<(i64, JobRef)>,
    deadline: Instant,
    has_large_results: bool,
}

impl JobCalls<'_> {
    /// Begins to wait for these numbered jobs. Each ending costs time for all of them, so they should be few hundred at most.
    pub fn watch(self, place: JobPlace, jobs: Vec<(i64, JobRef)>, wait: Duration) -> JobWatch {
        JobWatch {
            client: self.client.clone(),
            place,
            open: jobs,
            deadline: Instant::now() + wait,
            has_large_results: false,
        }
    }
}

impl JobWatch {
    /// The partition of the jobs.
    pub fn partition(&self) -> u32 {
        self.place.partition.partition
    }

    /// Whether all waits have their answers.
    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether the next answers are ready, and may take a megabyte. All others are small.
    pub fn has_large_results(&self) -> bool {
        self.has_large_results
    }

    /// Asks the leader once, and returns the waits that have ended.
    pub async fn next(&mut self) -> JobAnswers {
        let left = self.deadline.saturating_duration_since(Instant::now());
        let wait_ms = left.as_micros().div_ceil(1_000).min(PULL_WAIT_MS_MAX.into()) as u32;
        let wait_ms = if std::mem::take(&mut self.has_large_results) { 0 } else { wait_ms };
        match self.query(wait_ms).await {
            Ok(statuses) => self.take_ended(statuses),
            Err(error) if error.reason().is_gone() => {
                let deleted =
                    |job: JobRef| JobStatus { offset: job.offset, ..JobStatus::of(JobState::Deleted) };
                self.open.drain(..).map(|(number, job)| (number, Ok(deleted(job)))).collect()
            }
            Err(error) if error.reason().is_transient() && Instant::now() < self.deadline => {
                sleep(jittered(FAILURE_PAUSE)).await;
                Vec::new()
            }
            Err(error) => {
                self.client.count_rejection(&error);
                self.open.drain(..).map(|(number, _)| (number, Err(error.clone()))).collect()
            }
        }
    }

    async fn query(&mut self, wait_ms: u32) -> Result<Vec<JobStatus>, Error> {
        let calls = self.client.jobs();
        if self.place.queue.is_none() {
            let image = self.client.node().images.current();
            self.place.queue = image.topics.get(&self.place.partition.topic.id).and_then(oldest_queue);
        }

        let owner = calls.authorize_view(&self.place)?;
        let query = JobQuery { jobs: self.open.iter().map(|(_, job)| *job).collect(), wait_ms, owner };
        let queue = self.place.queue.as_ref().map_or(0, |queue| queue.id);
        let reply = calls.call(&self.place.partition, Operation::QueryJobs(query), queue).await?;
        let JobStatuses { statuses } = reply.try_into()?;
        Ok(statuses)
    }

    fn take_ended(&mut self, statuses: Vec<JobStatus>) -> JobAnswers {
        self.has_large_results = statuses.len() < self.open.len();
        let is_over = Instant::now() >= self.deadline;
        let mut statuses = statuses.into_iter().peekable();
        let mut answers = Vec::new();

        for ((number, job), index) in std::mem::take(&mut self.open).into_iter().zip(0..) {
            match statuses.next_if(|status| status.index == index) {
                None => self.open.push((number, job)),
                // With its offset, the next query does not take a later job with the same ID for this one.
                Some(status) if status.state().is_unfinished() && !is_over => {
                    self.open.push((number, JobRef { offset: status.offset, ..job }));
                }
                Some(status) if status.is_forbidden => {
                    match self.client.jobs().authorize_reading(&self.place) {
                        Ok(()) => self.open.push((number, job)),
                        Err(error) => answers.push((number, Err(error))),
                    }
                }
                Some(status) => answers.push((number, Ok(status))),
            }
        }
        answers
    }
}
