//! The handle of one job, and the errors of waiting for it.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use mq_proto::v1::{CancelJobRequest, GetJobRequest, JobRef, JobState, JobStatus, RescheduleJobRequest};
use tokio::time::{Instant, sleep, timeout};

use super::waits;
use crate::{
    client::Client,
    error::{ClientError, seconds},
    jitter::jittered,
    reader::RETRY_PAUSE,
};

/// A broker always gets this long to answer, so that even a wait with a timeout of zero finds a job that has ended.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(1);
/// The last second that a Protobuf timestamp may have, at the end of the year 9999.
const DUE_SECONDS_MAX: u64 = 253_402_300_799;

/// Refers to a job. Dropping the handle does not affect the job.
#[derive(Clone)]
pub struct JobHandle {
    client: Client,
    job: JobRef,
    existed: bool,
}

impl fmt::Debug for JobHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobHandle")
            .field("job", &self.job)
            .field("existed", &self.existed)
            .finish_non_exhaustive()
    }
}

/// Why there is no final status, or no result.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JobError {
    /// The job has not succeeded, its result was too large, or it is unknown.
    #[error("{}", describe_failure(.0))]
    Failed(Box<JobStatus>),
    /// The job has not ended in time. It is not cancelled, and can be awaited again.
    #[error("the job has not ended within {} s, and may still run; wait again, or cancel it", seconds(*.waited))]
    TimedOut {
        /// The timeout.
        waited: Duration,
    },
    /// A call has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl JobHandle {
    pub(super) fn new(client: Client, topic: &str, id: &str) -> JobHandle {
        let job = JobRef { topic: topic.to_owned(), id: id.to_owned(), ..Default::default() };
        JobHandle { client, job, existed: false }
    }

    pub(super) fn at(self, partition: i32, offset: i64, existed: bool) -> JobHandle {
        JobHandle { job: JobRef { partition, offset: Some(offset), ..self.job }, existed, ..self }
    }

    /// Chooses the queue whose status and result are wanted. That is needed only if the topic has several queues.
    #[must_use]
    pub fn with_group(mut self, group: impl Into<String>) -> JobHandle {
        self.job.group = group.into();
        self
    }

    /// The job's topic.
    pub fn topic(&self) -> &str {
        &self.job.topic
    }

    /// The job's ID, if it has one.
    pub fn id(&self) -> Option<&str> {
        Some(self.job.id.as_str()).filter(|id| !id.is_empty())
    }

    /// The job's partition; `None` for a handle from [`Client::job`].
    pub fn partition(&self) -> Option<i32> {
        self.job.offset.map(|_| self.job.partition)
    }

    /// The job's offset; `None` for a handle from [`Client::job`].
    pub fn offset(&self) -> Option<i64> {
        self.job.offset
    }

    /// True if [`Client::enqueue`] has stored nothing, and this is the unfinished job that already had the ID.
    pub fn existed(&self) -> bool {
        self.existed
    }

    /// The job's present status. A job whose outcome is forgotten has the state `Unknown`.
    pub async fn status(&self) -> Result<JobStatus, ClientError> {
        let request = GetJobRequest { job: Some(self.job.clone()), wait_ms: 0 };
        let status = self.client.query(request, rpc!(job.get_job)).await?.status;
        status.ok_or_else(|| self.client.unexpected("GetJob without a status"))
    }

    /// Waits until the job has ended in any way, and returns its final status. The wait survives failovers, and all waits of
    /// a client share one stream. The future can be dropped at any time.
    pub async fn wait(&self, timeout: Duration) -> Result<JobStatus, JobError> {
        let status = within(timeout, self.ask_until_ended(timeout)).await?;
        status.ok_or(JobError::TimedOut { waited: timeout })
    }

    /// `None`: the job is unfinished after the timeout.
    async fn ask_until_ended(&self, timeout: Duration) -> Result<Option<JobStatus>, ClientError> {
        let began = Instant::now();
        let mut job = self.job.clone();
        loop {
            match waits::ask(&self.client, job.clone(), timeout.saturating_sub(began.elapsed())).await {
                Ok(status) if !is_unfinished(&status) => return Ok(Some(status)),
                Ok(_) if began.elapsed() >= timeout => return Ok(None),
                // Without the offset, the next wait could find a later job with the same ID.
                Ok(status) => job.offset = job.offset.or(Some(status.offset)),
                Err(error) if error.may_pass() => sleep(jittered(error.retry_after().max(RETRY_PAUSE))).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until the job has succeeded, and returns what its handler has passed to
    /// [`Job::set_result`](crate::Job::set_result). Any other ending is [`JobError::Failed`].
    pub async fn result(&self, timeout: Duration) -> Result<Option<Bytes>, JobError> {
        let status = self.wait(timeout).await?;
        if status.state() != JobState::Succeeded || !status.error.is_empty() {
            return Err(JobError::Failed(Box::new(status)));
        }
        Ok(status.result)
    }

    /// Cancels the job in all queues of its topic, and signals its handler if it is running. Returns false if the job has
    /// ended in another way, or is unknown.
    pub async fn cancel(&self) -> Result<bool, ClientError> {
        let request = CancelJobRequest { job: Some(self.job.clone()) };
        let status = self.client.query(request, rpc!(job.cancel_job)).await?.status;
        Ok(status.is_some_and(|status| status.state() == JobState::Cancelled))
    }

    /// Makes the job due after `delay`. Fails with `JOB_NOT_PENDING` if the job is running, has ended or is unknown.
    pub async fn reschedule(&self, delay: Duration) -> Result<(), ClientError> {
        self.reschedule_at(SystemTime::now() + delay.min(Duration::from_secs(DUE_SECONDS_MAX))).await
    }

    /// The same as [`JobHandle::reschedule`], for a point in time.
    pub async fn reschedule_at(&self, due_at: SystemTime) -> Result<(), ClientError> {
        let request = RescheduleJobRequest { job: Some(self.job.clone()), due_at: Some(due_at.into()) };
        self.client.query(request, rpc!(job.reschedule_job)).await.map(drop)
    }
}

pub(super) async fn within<T>(
    waited: Duration,
    call: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, JobError> {
    match timeout(waited.max(ANSWER_TIME_MIN), call).await {
        Ok(result) => Ok(result?),
        Err(_) => Err(JobError::TimedOut { waited }),
    }
}

/// A state that this client does not know counts as an ending.
fn is_unfinished(status: &JobStatus) -> bool {
    matches!(status.state(), JobState::Waiting | JobState::Delayed | JobState::Running)
}

fn describe_failure(status: &JobStatus) -> String {
    let state = status.state().as_str_name().trim_start_matches("JOB_STATE_");
    match (status.state(), status.error.as_str()) {
        (JobState::Unknown, _) => "there is no such job, or its outcome is no longer kept".to_owned(),
        (JobState::Succeeded, error) => format!("the job has succeeded, but its result is missing: {error}"),
        (_, "") => format!("the job has ended as {state}"),
        (_, error) => format!("the job has ended as {state}: {error}"),
    }
}
