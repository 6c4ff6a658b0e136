//! What producers decide after they have appended a record: to recall a delayed one, or to resolve a half message.
//!
//! The answer rests on the applied state alone. So a request waits while a command is on its way that could change it.

use super::Leader;
use super::context::{RECALLED_RUNS_MAX_COUNT, TurnContext};
use super::taken::TakenRecord;
use mq_model::api::{Error, invalid};
use mq_model::queues::{Change, Ending, JobState, Operation, ProvisionalRollback, Recall, Request, Resolve};
use mq_types::{Offset, planted};

/// A partition with fewer runs of recalled records takes more of them under any memory pressure.
const RESERVED_RECALLS_COUNT: usize = 32;
/// An entry takes no more acks with results once it has this many bytes of them.
const ENTRY_RESULTS_BYTES_MAX: usize = 1 << 20;

impl Leader {
    /// Whether a request must wait for a commit.
    pub(super) fn postpones(&self, request: &Request, context: &TurnContext<'_>) -> bool {
        match request.operation {
            Some(Operation::ChangeJob(ref change)) => self.postpones_change(change, context),
            Some(Operation::Acknowledge(ref acks)) => {
                context.results_bytes >= ENTRY_RESULTS_BYTES_MAX
                    && acks.acks.iter().any(|ack| !ack.results.is_empty())
            }
            // The state still shows the deaths that a redrive on its way will end.
            Some(Operation::ChangeIf(_)) => self.sweeps.is_redriving(),
            // The recall on its way may be an earlier attempt of this one, which has come in time.
            Some(Operation::Recall(Recall { offset, .. })) => {
                self.opening.is_some() || self.recalling.contains_key(&Offset(offset))
            }
            Some(
                Operation::Resolve(Resolve { offset, .. })
                | Operation::RollBackProvisionally(ProvisionalRollback { offset, .. }),
            ) => self.queues.get(&request.queue).is_some_and(|queue| {
                let is_changing = queue.taken.get(Offset(offset)).and_then(TakenRecord::outcome).is_some();
                (is_changing || context.applied < queue.paused_until)
                    && !planted!("half_decided_twice_at_once")
            }),
            _ => false,
        }
    }

    /// Returns how many records are newly recalled.
    pub(super) fn recall(
        &mut self,
        Recall { offset, due_ms }: Recall,
        context: &mut TurnContext<'_>,
    ) -> Result<u64, Error> {
        let (offset, state) = (Offset(offset), context.state);
        let location = state.location(offset);
        if state.recalled.contains(&offset) || state.recalled.contains(&location) {
            return Ok(0);
        }
        // The clock of an earlier leader may have been ahead.
        let was_delivered =
            state.backlogs.values().any(|it| it.status(offset).is_some_and(|it| it.was_delivered))
                || self
                    .queues
                    .values()
                    .any(|queue| queue.taken.get(offset).and_then(TakenRecord::lock).is_some());
        if (due_ms <= context.now.wall_ms || was_delivered) && !planted!("late_recall_succeeds") {
            return Err(invalid(
                "offset",
                "it is too late to recall this record: it is due, and may have been delivered",
            ));
        }
        if !context.offsets.contains(&location) {
            return Err(invalid("offset", "the log does not have this record"));
        }
        if state.recalled.len() >= RECALLED_RUNS_MAX_COUNT {
            let problem = format!(
                "the partition keeps {RECALLED_RUNS_MAX_COUNT} recalls; trim it, shorten its retention, or add partitions"
            );
            return Err(invalid("offset", problem));
        }
        if let Some(refusal) = &context.limits.growth_refusal
            && state.recalled.len() >= RESERVED_RECALLS_COUNT
        {
            return Err(refusal.clone());
        }
        // Taken in each queue, since the record may become due before the recall is committed.
        for queue in self.queues.values_mut() {
            if context.backlog(queue.id).status(offset).is_some() {
                queue.finish(offset, || Ending::of(JobState::Cancelled), context);
            }
        }
        context.commands.add(0, Change::Recall(()), offset.alone());
        self.recalling.insert(offset, context.entry);
        Ok(1)
    }
}
