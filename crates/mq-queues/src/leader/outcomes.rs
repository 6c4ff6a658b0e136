//! Makes a queue forget the outcomes of jobs: when they are older than `outcome.ttl.ms`, or earlier if they take too much memory.

use super::context::{Limits, TurnContext};
use crate::QueueState;
use mq_model::queues::Change;
use mq_types::Index;

/// About how many outcomes one command removes at most.
const FORGOTTEN_MAX_COUNT: usize = 16_384;
/// Outcomes are removed when the oldest has outlasted its time by that time divided by this, or in steps of this part of all.
const STEP_DIVISOR: u8 = 16;

/// When a queue forgets outcomes.
#[derive(Default)]
pub(super) struct Forgetting {
    /// The entry with the last command.
    entry: Index,
    /// When the next command is due, in ms since the Unix epoch.
    pub(super) due_ms: Option<i64>,
}

/// Up to which time all queues must forget their outcomes, because these take too much memory.
pub(super) fn surplus_until_ms(state: &QueueState, limits: &Limits) -> Option<i64> {
    if state.jobs.ended_bytes() <= limits.outcomes_bytes_max {
        return None;
    }
    let step_count = state.jobs.outcomes_count() / usize::from(STEP_DIVISOR) / state.queues_count().max(1);
    let step_end = |queue: u64| state.jobs.ended_in(queue).nth(step_count.min(FORGOTTEN_MAX_COUNT));
    state.queue_ids().filter_map(step_end).map(|(at_ms, _)| at_ms).min()
}

impl Forgetting {
    pub(super) fn forget_old(&mut self, queue: u64, ttl_ms: i64, context: &mut TurnContext<'_>) {
        let jobs = &context.state.jobs;
        let times_ms = || jobs.ended_in(queue).map(|(at_ms, _)| at_ms);
        let due_ms = times_ms()
            .next()
            .map(|oldest_ms| oldest_ms.saturating_add(ttl_ms + ttl_ms / i64::from(STEP_DIVISOR)));
        let is_idle = context.applied >= self.entry;
        self.due_ms = due_ms.filter(|_| is_idle);
        let Some(due_ms) = self.due_ms else { return };

        let expired_ms =
            context.believed_wall_ms.filter(|now_ms| *now_ms >= due_ms).map(|now_ms| now_ms - ttl_ms);
        let expired = times_ms().take(FORGOTTEN_MAX_COUNT).take_while(|at_ms| Some(*at_ms) <= expired_ms);
        let surplus = times_ms().take_while(|at_ms| Some(*at_ms) <= context.surplus_until_ms);
        if let Some(until_ms) = expired.chain(surplus).max() {
            context.commands.add_for_queue(queue, Change::ForgetOutcomes(until_ms));
            *self = Forgetting { entry: context.entry, due_ms: None };
        }
    }
}
