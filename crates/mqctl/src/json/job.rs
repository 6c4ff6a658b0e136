//! The JSON of the commands about single jobs.

pub use mq_notation::job_status::Status;
use serde::Serialize;

/// `job enqueue`.
#[derive(Debug, Serialize)]
pub struct Enqueued<'a> {
    pub id: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// True if nothing was stored, because the job at this position has the ID and is unfinished.
    pub existed: bool,
    /// Null without `--wait`.
    pub status: Option<Status<'a>>,
}

/// `job cancel`.
#[derive(Debug, Serialize)]
pub struct Cancelled {
    pub cancelled: bool,
    /// The job's state afterwards.
    pub state: &'static str,
}

/// `job reschedule`.
#[derive(Debug, Serialize)]
pub struct Rescheduled {
    pub due_at_ms: i64,
}
