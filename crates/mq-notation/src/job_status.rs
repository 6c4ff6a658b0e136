//! The status of a job as JSON, as `mqctl job` prints it and the HTTP API returns it.

use mq_proto::v1::{self, JobState};
use serde::Serialize;

use crate::json_record::bytes_field;
use crate::time::timestamp_ms;

/// The status of a job. A field that does not apply to the state is null.
#[derive(Debug, Serialize)]
pub struct Status<'a> {
    /// The state in lower case, such as `running`.
    pub state: &'static str,
    /// Null if no job has the ID.
    pub partition: Option<i32>,
    /// Null if no job has the ID.
    pub offset: Option<i64>,
    /// The number of the current or next attempt, from 1.
    pub attempt: Option<i32>,
    /// The label of the consumer that holds the job.
    pub worker: Option<&'a str>,
    /// What the worker has last reported.
    pub progress: Option<&'a str>,
    /// When a delayed job is due.
    pub due_at_ms: Option<i64>,
    /// When the job has ended.
    pub ended_at_ms: Option<i64>,
    /// What the worker has returned. A result that is not UTF-8 is in `result_hex` instead.
    #[serde(flatten, serialize_with = "result_field")]
    pub result: Option<&'a [u8]>,
    /// Why the job is dead or has expired, or why a job that has succeeded lacks its result.
    pub error: Option<&'a str>,
}

impl<'a> From<&'a v1::JobStatus> for Status<'a> {
    fn from(status: &'a v1::JobStatus) -> Status<'a> {
        let unless_empty = |text: &'a str| (!text.is_empty()).then_some(text);
        let has_position = status.offset >= 0;
        Status {
            state: state_name(status.state()),
            partition: has_position.then_some(status.partition),
            offset: has_position.then_some(status.offset),
            attempt: (status.attempt > 0).then_some(status.attempt),
            worker: unless_empty(&status.worker),
            progress: unless_empty(&status.progress),
            due_at_ms: status.due_at.map(|at| timestamp_ms(Some(&at))),
            ended_at_ms: status.ended_at.map(|at| timestamp_ms(Some(&at))),
            result: status.result.as_deref(),
            error: unless_empty(&status.error),
        }
    }
}

/// The name of a state in JSON and in messages. A state that only a newer broker knows is `unspecified`.
pub fn state_name(state: JobState) -> &'static str {
    match state {
        JobState::Unspecified => "unspecified",
        JobState::Unknown => "unknown",
        JobState::Waiting => "waiting",
        JobState::Delayed => "delayed",
        JobState::Running => "running",
        JobState::Succeeded => "succeeded",
        JobState::Dead => "dead",
        JobState::Cancelled => "cancelled",
        JobState::Expired => "expired",
        JobState::Purged => "purged",
        JobState::Filtered => "filtered",
        JobState::Deleted => "deleted",
    }
}

fn result_field<S: serde::Serializer>(bytes: &Option<&[u8]>, out: S) -> Result<S::Ok, S::Error> {
    bytes_field(("result", "result_hex"), *bytes, out)
}
