//! Commits and rollbacks of half messages. `decisions` says when such a request must wait.

use super::context::{RECALLED_RUNS_MAX_COUNT, TurnContext};
use super::queue::Queue;
use mq_model::api::{Error, invalid};
use mq_model::queues::{Change, ProvisionalRollback, Resolve};
use mq_types::{Offset, planted};
use std::ops::Range;

/// When a due rollback is examined again if the wall clock is not believed, in ms.
const CLOCK_RECHECK_MS: i64 = 60_000;

/// Returns 1 if this decision holds, and 0 if the half message is gone.
pub(super) fn resolve(
    queue: &mut Queue,
    Resolve { offset, is_commit }: Resolve,
    context: &mut TurnContext<'_>,
) -> Result<u64, Error> {
    let offset = half_message_at(offset, context)?;
    let recalled = &context.state.recalled;
    let location = context.state.location(offset);
    let is_rolled_back = recalled.contains(&offset) || recalled.contains(&location);
    if is_commit && is_rolled_back {
        return Err(invalid("handle", "the half message is rolled back already"));
    }

    let Some(status) = context.backlog(queue.id).status(offset) else {
        // A rollback is remembered only while the log has the record, and while there is room for it.
        let is_known = context.offsets.contains(&location) && recalled.len() < RECALLED_RUNS_MAX_COUNT;
        // The caller of a scheduled record learns from its time whether it was appended.
        if is_known && !is_commit && !is_rolled_back && !queue.commits_when_due {
            return Err(invalid(
                "handle",
                "the half message is committed already, or an operator has removed it",
            ));
        }
        return Ok(0);
    };
    match (status.is_committed && !planted!("committed_half_rolled_back"), is_commit) {
        (true, true) => {}
        (true, false) => return Err(invalid("handle", "the half message is committed already")),
        (false, true) => queue.change(offset, Change::Commit(()), context),
        (false, false) => roll_back(queue, offset, context),
    }
    Ok(1)
}

/// Ends the check-backs of a half message, but keeps the message for a commit. Returns 0 if it has a final decision.
pub(super) fn roll_back_provisionally(
    queue: &mut Queue,
    ProvisionalRollback { offset, keep_ms }: ProvisionalRollback,
    context: &mut TurnContext<'_>,
) -> Result<u64, Error> {
    let offset = half_message_at(offset, context)?;
    let Some(status) = context.backlog(queue.id).status(offset).filter(|it| !it.is_committed) else {
        return Ok(0);
    };

    if !status.is_rolled_back {
        let until_ms = context.now.wall_ms.saturating_add(keep_ms.into());
        queue.change(offset, Change::RollBackUntil(until_ms), context);
    }
    Ok(1)
}

/// Makes the due provisional rollbacks among these records final. Returns when to try again, if the wall clock is not
/// believed.
pub(super) fn finish_rollbacks(
    queue: &mut Queue,
    offsets: Range<Offset>,
    context: &mut TurnContext<'_>,
) -> Option<i64> {
    let wall_ms = context.now.wall_ms;
    for (run, status) in context.backlog(queue.id).within(offsets) {
        if !status.is_rolled_back || status.due_ms > Some(wall_ms) {
            continue;
        }
        if context.believed_wall_ms.is_none() {
            return Some(wall_ms.saturating_add(CLOCK_RECHECK_MS));
        }
        for offset in Offset::each(run) {
            // A taken record has a decision on its way, which may be a commit.
            if queue.taken.get(offset).is_none() {
                roll_back(queue, offset, context);
            }
        }
    }
    None
}

/// Settles a half message. The rollback is kept as a recall until the record is deleted, so that a later commit is
/// refused.
fn roll_back(queue: &mut Queue, offset: Offset, context: &mut TurnContext<'_>) {
    queue.change(offset, Change::Settle(()), context);
    if context.state.recalled.len() < RECALLED_RUNS_MAX_COUNT {
        context.commands.add(0, Change::Recall(()), offset.alone());
    }
}

fn half_message_at(offset: u64, context: &TurnContext<'_>) -> Result<Offset, Error> {
    if Offset(offset) >= context.offsets.end {
        return Err(invalid("handle", "there is no such half message"));
    }
    Ok(Offset(offset))
}
