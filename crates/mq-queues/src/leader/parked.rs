//! The parked records of a queue by their due times, and the commands that wake them.

use super::context::TurnContext;
use super::halves::finish_rollbacks;
use super::queue::Queue;
use crate::backlog::{ALL, QueueBacklog};
use mq_model::queues::Change;
use mq_types::Offset;
use std::collections::BTreeSet;
use std::ops::Range;

/// How many runs of parked records one turn wakes at most.
const WAKES_PER_TURN_MAX_COUNT: usize = 16_384;
/// The least time between two turns that wake records, in ms. Each costs an entry, a scan and a round of small deliveries.
const WAKE_INTERVAL_MS: u64 = 25;

/// A run of parked records. Runs are ordered by their due time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ParkedRun {
    due_ms: i64,
    start: Offset,
    end: Offset,
}

/// The records of a key that come after a parked one, and the time at which that is due. A leader before 0.16 has parked them
/// until the same time.
struct Followers {
    key: u64,
    from: Offset,
    due_ms: i64,
}

#[derive(Default)]
pub(super) struct Parked {
    /// Some of these runs may have been settled since they were parked.
    runs: BTreeSet<ParkedRun>,
    /// The followers of parked records that have ended early, which need not wait any more.
    newly_ended: Vec<Followers>,
    /// Nothing is woken before this time.
    next_wake_ms: u64,
}

impl Parked {
    pub(super) fn add(&mut self, due_ms: i64, Range { start, end }: Range<Offset>) {
        self.runs.insert(ParkedRun { due_ms, start, end });
    }

    pub(super) fn clear(&mut self) {
        self.runs.clear();
    }

    pub(super) fn next_due_ms(&self) -> Option<i64> {
        self.runs.first().map(|first| first.due_ms)
    }

    /// Notes that the parked record of a key before `from` was settled or has died.
    pub(super) fn note_early_end(&mut self, key: u64, from: Offset, due_ms: i64) {
        self.newly_ended.push(Followers { key, from, due_ms });
    }

    /// Forgets the runs that are no longer parked, once they are the majority.
    pub(super) fn prune(&mut self, backlog: &QueueBacklog) {
        if self.runs.len() > 2 * backlog.runs_count() + WAKES_PER_TURN_MAX_COUNT {
            let due = backlog.within(ALL).filter_map(|(Range { start, end }, status)| {
                Some(ParkedRun { due_ms: status.due_ms?, start, end })
            });
            self.runs = due.collect();
        }
    }
}

/// Makes the parked records ready that are due, or commits them if they are scheduled ones.
pub(super) fn wake_due(queue: &mut Queue, context: &mut TurnContext<'_>) {
    let wall_ms = context.now.wall_ms;
    if context.now_ms() < queue.parked.next_wake_ms {
        return;
    }
    for woken_count in 0..WAKES_PER_TURN_MAX_COUNT {
        let Some(&run) = queue.parked.runs.first().filter(|first| first.due_ms <= wall_ms) else {
            if woken_count > 0 {
                queue.parked.next_wake_ms = context.now_ms() + WAKE_INTERVAL_MS;
            }
            return;
        };
        queue.parked.runs.pop_first();
        if !queue.commits_when_due {
            context.commands.add(queue.id, Change::Wake(wall_ms), run.start..run.end);
            if let Some(due_ms) = finish_rollbacks(queue, run.start..run.end, context) {
                queue.parked.add(due_ms, run.start..run.end);
            }
            continue;
        }

        // Each record is taken, so that a rollback waits for the outcome.
        if run.start + 1 < run.end && !mq_types::planted!("scheduled_run_loses_its_rest") {
            queue.parked.add(run.due_ms, run.start + 1..run.end);
        }
        let is_waiting = context.backlog(queue.id).status(run.start).is_some_and(|it| !it.is_committed);
        if is_waiting && queue.taken.get(run.start).is_none() {
            queue.change(run.start, Change::Commit(()), context);
        }
    }
}

/// Wakes the records that were parked behind one that has ended. A scan parks those again that are delayed themselves.
pub(super) fn wake_followers(queue: &mut Queue, context: &mut TurnContext<'_>) {
    let backlog = context.backlog(queue.id);
    for Followers { key, from, due_ms } in std::mem::take(&mut queue.parked.newly_ended) {
        let is_follower = |offset: &Offset| {
            backlog.status(*offset).is_some_and(|it| it.due_ms == Some(due_ms) && !it.was_delivered)
        };
        let later = queue.lookahead.keys.iter().flat_map(|keys| keys.from(key, from));
        for offset in later.take_while(is_follower) {
            context.commands.add(queue.id, Change::Wake(due_ms), offset.alone());
        }
    }
}
