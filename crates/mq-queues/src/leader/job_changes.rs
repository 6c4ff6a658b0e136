//! What producers do to the jobs of a partition, in all its queues: add, cancel and reschedule them.
//!
//! A change is decided by the applied state alone. So its request waits while a command for its job is on its way.

use super::Leader;
use super::context::TurnContext;
use super::job_status::{candidates, is_forbidden};
use super::taken::TakenRecord;
use crate::QueueState;
use crate::job_table::NO_QUEUE;
use mq_model::api::Error;
use mq_model::queues::{Change, JobChange, JobRef, NewJobs, QueueCommands};
use mq_types::{Index, Offset};

/// When a client should try again to reschedule a job while the backlogs are full, in ms.
const FULL_RETRY_MS: u32 = 5_000;

/// The jobs that a change means, as far as they have not ended. A name alone also means a job that the newest one waits for.
fn targets(change: &JobChange, context: &TurnContext<'_>) -> Vec<Offset> {
    let state = context.state;
    let mut offsets = match change.job {
        JobRef { name: Some(name), offset: None } if change.due_ms.is_none() => {
            state.jobs.named(name).collect()
        }
        _ => candidates(&change.job, state),
    };
    let is_stored =
        |offset: Offset| (context.offsets.start..context.high_watermark).contains(&state.location(offset));
    offsets.retain(|offset| {
        *offset < context.high_watermark
            && is_stored(*offset)
            && state.is_pending(*offset)
            && !is_forbidden(*offset, change.owner, state)
    });
    offsets
}

impl Leader {
    /// Whether the leader knows all names in the log. A predecessor in the same term may have left some in flight.
    pub fn knows_all_names(&self, applied: Index) -> bool {
        self.first_entry <= applied.next()
    }

    /// Checks that these jobs may be appended.
    ///
    /// # Errors
    /// Another job stands for one of them.
    pub fn check_jobs(&self, new: &NewJobs, state: &QueueState) -> Result<(), Error> {
        self.names.check_jobs(new, state)
    }

    /// The commands that announce jobs which were checked. `batch`: the entry of their batch, and its first offset.
    pub fn announce_jobs(
        &mut self,
        new: NewJobs,
        batch: (Index, Offset),
        state: &QueueState,
        now_ms: u64,
    ) -> QueueCommands {
        self.last_entry = batch.0;
        self.names.announce_jobs(new, batch, &mut self.queues, state, now_ms)
    }

    /// Whether a change must wait for a commit.
    pub(super) fn postpones_change(&self, change: &JobChange, context: &TurnContext<'_>) -> bool {
        let is_changing = |offset: &Offset| {
            self.recalling.contains_key(offset)
                || self.queues.values().any(|queue| {
                    queue.replaced.contains_key(offset)
                        || queue.taken.get(*offset).and_then(TakenRecord::outcome).is_some()
                })
        };
        let is_replacing = self.queues.is_empty() && context.applied < self.names.last_replacement;
        self.opening.is_some() || is_replacing || targets(change, context).iter().any(is_changing)
    }

    /// Returns how many jobs the change has found.
    pub(super) fn change_job(
        &mut self,
        change: &JobChange,
        context: &mut TurnContext<'_>,
    ) -> Result<u64, Error> {
        let (offsets, state) = (targets(change, context), context.state);
        if offsets.iter().any(|offset| state.jobs.get(*offset).is_none()) {
            context.limits.check_room_for_jobs(state)?;
        }
        match change.due_ms {
            Some(due_ms) => self.reschedule(&change.job, &offsets, due_ms, context)?,
            None => offsets.iter().try_for_each(|offset| self.cancel_job(*offset, context))?,
        }
        Ok(offsets.len() as u64)
    }

    fn cancel_job(&mut self, offset: Offset, context: &mut TurnContext<'_>) -> Result<(), Error> {
        let state = context.state;
        context.track(offset);
        for queue in self.queues.values_mut().filter(|queue| state.is_unfinished(queue.id, offset)) {
            queue.cancel_job(offset, context)?;
        }
        // A recall would also settle the job where it is a dead letter.
        if state.recalls_jobs() && state.queue_ids().all(|queue| state.is_unfinished(queue, offset)) {
            context.commands.add(NO_QUEUE, Change::Recall(()), offset.alone());
            self.recalling.insert(offset, context.entry);
        }
        Ok(())
    }

    /// The new time takes the place of the record's header. Each queue scans the record again, and parks it until then.
    fn reschedule(
        &mut self,
        job: &JobRef,
        offsets: &[Offset],
        due_ms: i64,
        context: &mut TurnContext<'_>,
    ) -> Result<(), Error> {
        let (state, now_ms) = (context.state, context.now_ms());
        let is_running =
            |offset: &Offset| self.queues.values().any(|it| it.may_be_running(*offset, state, now_ms));
        if offsets.is_empty() || offsets.iter().any(is_running) {
            // An earlier attempt of this request may have let the job start.
            let is_repeat =
                candidates(job, state).iter().any(|offset| state.jobs.due_ms(*offset) == Some(due_ms));
            let why = if offsets.is_empty() { "it has ended or is unknown" } else { "it is running" };
            return if is_repeat { Ok(()) } else { Err(Error::JobNotPending { why }) };
        }
        if context.is_full {
            let problem = "the queue's backlog is full, so no more records can be parked".to_owned();
            return Err(Error::Overloaded { problem, retry_after_ms: FULL_RETRY_MS });
        }

        for &offset in offsets {
            context.track(offset);
            context.commands.add(NO_QUEUE, Change::Reschedule(due_ms), offset.alone());
            // A blocked job is taken too: an entry on its way may unblock it, and a scan would then find the old time.
            for queue in self.queues.values_mut().filter(|queue| state.is_unfinished(queue.id, offset)) {
                queue.scan_again(offset, context);
            }
        }
        Ok(())
    }
}
