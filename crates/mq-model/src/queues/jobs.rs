//! Jobs with names, and their outcomes. The rules are in `mq-queues`.

use super::{Cause, Death, DiscardCause, Ending, JobState, JobStatus};
use crate::Feature;
use mq_types::Level;

/// The header of a record that has the ID of its job.
pub const JOB_ID_HEADER: &str = "mq-job-id";
/// The largest result of a job.
pub const RESULT_BYTES_MAX: usize = 64 << 10;
/// The longest note of a job's progress.
pub const PROGRESS_BYTES_MAX: usize = 1 << 10;

/// An older replica could not apply their commands.
pub const JOBS: Feature = Feature { name: "the ID, status or outcome of a job", level: Level::SIXTEENTH };

impl JobState {
    /// Whether a wait for the job goes on.
    pub fn is_unfinished(self) -> bool {
        matches!(self, JobState::Waiting | JobState::Delayed | JobState::Running)
    }
}

impl JobStatus {
    /// A status that has nothing but this state.
    pub fn of(state: JobState) -> JobStatus {
        JobStatus { state: state.into(), ..JobStatus::default() }
    }
}

impl Ending {
    /// An ending without a result or an error.
    pub fn of(state: JobState) -> Ending {
        Ending { state: state.into(), ..Ending::default() }
    }

    /// The ending of a job that a worker has accepted.
    pub fn success(result: Option<&[u8]>) -> Ending {
        let success = Ending::of(JobState::Succeeded);
        if result.is_some_and(|result| result.len() > RESULT_BYTES_MAX) {
            let error =
                format!("the job has run, but its result exceeds {RESULT_BYTES_MAX} bytes and was not kept");
            return Ending { error, ..success };
        }
        Ending { result: result.map(Vec::from), ..success }
    }

    /// The ending of a job that has died.
    pub fn of_death(death: &Death) -> Ending {
        let (state, cause) = match death.cause() {
            Cause::Rejected => (JobState::Dead, "a worker has rejected the job"),
            Cause::Exhausted => (JobState::Dead, "the job has used up its attempts"),
            Cause::Expired => (JobState::Expired, "the job's time to live has passed"),
            Cause::Overflow => (JobState::Dead, "the queue was too long"),
        };
        let error = if death.reason.is_empty() { cause } else { &death.reason };
        Ending { error: error.to_owned(), ..Ending::of(state) }
    }

    /// The ending of a job that is discarded without having been a dead letter.
    pub fn of_discard(cause: DiscardCause) -> Ending {
        let cause = match cause {
            DiscardCause::Exhausted => Cause::Exhausted,
            DiscardCause::Expired => Cause::Expired,
            DiscardCause::Overflow => Cause::Overflow,
            _ => Cause::Rejected,
        };
        Ending::of_death(&Death { cause: cause.into(), ..Death::default() })
    }
}
