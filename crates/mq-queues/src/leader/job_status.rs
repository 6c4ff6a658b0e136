//! The status of a job, as the leader of its partition sees it.

use super::context::TurnContext;
use super::queue::{OpenQueues, Queue};
use crate::QueueState;
use crate::job_table::{JobOutcome, NO_QUEUE};
use mq_model::api::Error;
use mq_model::queues::{Ending, JobRef, JobState, JobStatus, Progress};
use mq_types::{Offset, planted};

/// How many running jobs of a queue may have a note of their progress.
const PROGRESS_NOTES_MAX_COUNT: usize = 16_384;
/// When a worker should report again while there are that many, in ms.
const PROGRESS_RETRY_MS: u32 = 1_000;

/// The offsets of the jobs that a reference means in any queue, from the oldest.
pub(super) fn candidates(job: &JobRef, state: &QueueState) -> Vec<Offset> {
    standing_for(job, state, |offset| state.jobs.first_replaced_anywhere(offset))
}

fn standing_for(job: &JobRef, state: &QueueState, first_replaced: impl Fn(Offset) -> Offset) -> Vec<Offset> {
    let Some(name) = job.name else { return Vec::from_iter(job.offset.map(Offset)) };
    let Some(asked) = job.offset.map(Offset).or_else(|| state.jobs.named(name).next_back()) else {
        return Vec::new();
    };
    state.jobs.named(name).filter(|offset| (first_replaced(*offset)..=*offset).contains(&asked)).collect()
}

/// Whether a caller that may see only the jobs of `owner` must not see this one.
pub(super) fn is_forbidden(offset: Offset, owner: Option<u64>, state: &QueueState) -> bool {
    let own = state.jobs.get(offset).filter(|job| job.name().is_some()).map(|job| job.owner);
    owner.is_some() && own != owner
}

/// `queue`: one that is open, or [`NO_QUEUE`] for the oldest, if there is any.
pub(super) fn job_status(
    queues: &OpenQueues,
    queue: u64,
    job: &JobRef,
    owner: Option<u64>,
    context: &TurnContext<'_>,
) -> JobStatus {
    let state = context.state;
    let queue = if queue == NO_QUEUE { state.queue_ids().next().unwrap_or(NO_QUEUE) } else { queue };
    let offsets = standing_for(job, state, |offset| state.jobs.first_replaced(offset, queue));
    let known = offsets.into_iter().find_map(|offset| {
        if is_forbidden(offset, owner, state) {
            return Some(JobStatus { is_forbidden: true, ..JobStatus::default() });
        }
        Some(JobStatus { offset: Some(offset.0), ..status_at(queues, queue, offset, context)? })
    });
    known.unwrap_or_else(|| JobStatus { offset: job.offset, ..JobStatus::of(JobState::Unknown) })
}

fn status_at(
    queues: &OpenQueues,
    queue: u64,
    offset: Offset,
    context: &TurnContext<'_>,
) -> Option<JobStatus> {
    let state = context.state;
    if offset >= context.high_watermark {
        return None;
    }
    let status = state.backlogs.get(&queue).and_then(|backlog| backlog.status(offset));
    let awaits_queue = queue == NO_QUEUE && offset >= context.offsets.start && state.is_pending(offset);
    if status.is_none() && !awaits_queue {
        let JobOutcome { at_ms, ending } = state.jobs.outcome(offset, queue)?;
        return Some(ended(ending.clone(), *at_ms));
    }
    if let Some(death) = status.and_then(|status| status.death.as_deref()) {
        return Some(ended(Ending::of_death(death), death.at_ms));
    }

    let attempt = status.map_or(0, |status| status.attempts).saturating_add(1);
    if let Some(running) = queues.get(&queue).and_then(|queue| running_status(queue, offset)) {
        return Some(JobStatus { attempt, ..running });
    }
    let due_ms = status.and_then(|status| status.due_ms).or_else(|| state.jobs.due_ms(offset));
    let due_ms = due_ms.filter(|due_ms| *due_ms > context.now.wall_ms && !state.is_blocked(queue, offset));
    let waiting = if due_ms.is_some() { JobState::Delayed } else { JobState::Waiting };
    Some(JobStatus { attempt, due_ms, ..JobStatus::of(waiting) })
}

fn ended(Ending { state, result, error }: Ending, at_ms: i64) -> JobStatus {
    let result = result.filter(|_| !planted!("result_not_returned"));
    JobStatus { state, result, error, ended_at_ms: Some(at_ms), ..JobStatus::default() }
}

fn running_status(queue: &Queue, offset: Offset) -> Option<JobStatus> {
    let lock = queue.taken.get(offset)?.lock()?;
    let note = queue.progress.get(&offset).filter(|note| note.token == lock.token);
    Some(JobStatus {
        worker: queue.consumers.owner(lock.owner).map(|it| it.label.clone()).unwrap_or_default(),
        progress: note.map(|note| note.text.clone()).unwrap_or_default(),
        ..JobStatus::of(JobState::Running)
    })
}

pub(super) fn note_progress(queue: &mut Queue, note: Progress) -> Result<(), Error> {
    queue.lock_of(note.token).ok_or(Error::LockLost)?;
    let offset = Offset(note.token.offset);
    if queue.progress.len() >= PROGRESS_NOTES_MAX_COUNT && !queue.progress.contains_key(&offset) {
        let problem =
            format!("{PROGRESS_NOTES_MAX_COUNT} running jobs of this partition have reported progress");
        return Err(Error::Overloaded { problem, retry_after_ms: PROGRESS_RETRY_MS });
    }
    queue.progress.insert(offset, note);
    Ok(())
}
