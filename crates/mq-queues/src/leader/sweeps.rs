//! Sweeps: purges and redrives of a whole queue.
//!
//! A backlog may have millions of runs, and changing them in one turn would stall all partitions of every replica's shard. So a
//! sweep proposes one step at a time, by ascending offset.
//!
//! A purge may have to wait before its first step. A record expires or overflows only once a scan has read it, and a purge that
//! overtook the scan would take records that belong among the dead letters.

use super::context::{Output, PREPARATION_MS_MAX, TurnContext};
use super::queue::Queue;
use mq_model::api::{Error, NO_LEADER_RETRY_MS, RequestId};
use mq_model::queues::{ConditionalAction, ConditionalChange, Reply};
use mq_types::{Index, Offset};
use std::ops::Range;

/// The runs of the backlog that a step covers, as a multiple of the look-ahead.
const STEP_FACTOR: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
enum SweepKind {
    Purge { only_dead: bool },
    Redrive,
}

/// The unfinished sweeps of all queues of a partition.
#[derive(Default)]
pub(super) struct Sweeps {
    unfinished: Vec<Sweep>,
    /// The newest step of a redrive that is not applied yet.
    redriving: Option<Index>,
}

struct Sweep {
    id: RequestId,
    queue: u64,
    kind: SweepKind,
    /// Limits the sweep to some dead letters.
    condition: Option<ConditionalChange>,
    /// The offsets that no step has covered. They end where the partition did when the request arrived.
    rest: Range<Offset>,
    /// The time after which the first step waits no longer.
    deadline_ms: u64,
    /// The entry of the last step.
    last_step: Option<Index>,
    changed_count: u64,
}

impl Sweep {
    fn is_due(&self, queue: &Queue, context: &TurnContext<'_>) -> bool {
        match (self.last_step, self.kind) {
            (Some(entry), _) => entry <= context.applied,
            (None, SweepKind::Purge { only_dead: false }) => {
                self.deadline_ms <= context.now_ms() || !queue.may_drop_below(self.rest.end, context)
            }
            (None, _) => true,
        }
    }

    fn step(&mut self, queue: &mut Queue, context: &mut TurnContext<'_>) {
        let runs_count = STEP_FACTOR * context.limits.lookahead_records_max;
        let first_left = context.backlog(queue.id).within(self.rest.clone()).nth(runs_count);
        let until = first_left.map_or(self.rest.end, |(run, _)| run.start);
        for offsets in self.selected(self.rest.start..until, queue.id, context) {
            self.changed_count += match self.kind {
                SweepKind::Purge { only_dead } => queue.purge(offsets, only_dead, context),
                SweepKind::Redrive => queue.redrive(offsets, context),
            };
        }
        self.rest.start = until;

        // A step whose condition has selected nothing has no entry for the next step to wait for.
        self.last_step = Some(if context.commands.is_empty() { context.applied } else { context.entry });
    }

    /// The parts of a step's offsets that meet the condition.
    fn selected(&self, offsets: Range<Offset>, queue: u64, context: &TurnContext<'_>) -> Vec<Range<Offset>> {
        let Some(condition) = &self.condition else { return vec![offsets] };
        let runs = context.backlog(queue).within(offsets);
        runs.filter(|(_, status)| status.death.as_deref().is_some_and(|death| condition.covers_death(death)))
            .map(|(run, _)| run)
            .collect()
    }
}

impl Sweeps {
    pub(super) fn is_empty(&self) -> bool {
        self.unfinished.is_empty()
    }

    /// Whether discarded records are about to return, and so must stay in the log.
    pub(super) fn is_redriving(&self) -> bool {
        self.redriving.is_some() || self.unfinished.iter().any(|sweep| sweep.kind == SweepKind::Redrive)
    }

    pub(super) fn applied(&mut self, index: Index) {
        self.redriving.take_if(|entry| *entry <= index);
    }

    /// Redrives the named records at once, or begins to redrive all if none is named. Returns the reply if it is finished.
    pub(super) fn redrive(
        &mut self,
        id: RequestId,
        queue: &mut Queue,
        offsets: Vec<u64>,
        context: &mut TurnContext<'_>,
    ) -> Option<Reply> {
        if offsets.is_empty() {
            return self.begin(id, queue, SweepKind::Redrive, None, context);
        }
        let count = queue.redrive_named(offsets, context);
        if !context.commands.is_empty() {
            self.redriving = Some(context.entry);
        }
        Some(Reply::Changed(count))
    }

    /// Begins a purge. Returns the reply if it is finished.
    pub(super) fn purge(
        &mut self,
        id: RequestId,
        queue: &mut Queue,
        only_dead: bool,
        context: &mut TurnContext<'_>,
    ) -> Option<Reply> {
        self.begin(id, queue, SweepKind::Purge { only_dead }, None, context)
    }

    /// Begins to redrive or purge the dead letters that meet the conditions. Returns the reply if it is finished.
    pub(super) fn change_if(
        &mut self,
        id: RequestId,
        queue: &mut Queue,
        change: ConditionalChange,
        context: &mut TurnContext<'_>,
    ) -> Option<Reply> {
        let is_redrive = change.action() == ConditionalAction::Redrive;
        let kind = if is_redrive { SweepKind::Redrive } else { SweepKind::Purge { only_dead: true } };
        self.begin(id, queue, kind, Some(change), context)
    }

    /// Begins a sweep. Returns its reply if one step has finished it.
    fn begin(
        &mut self,
        id: RequestId,
        queue: &mut Queue,
        kind: SweepKind,
        condition: Option<ConditionalChange>,
        context: &mut TurnContext<'_>,
    ) -> Option<Reply> {
        self.unfinished.push(Sweep {
            id,
            queue: queue.id,
            kind,
            condition,
            rest: Offset(0)..context.offsets.end,
            deadline_ms: context.now_ms() + PREPARATION_MS_MAX,
            last_step: None,
            changed_count: 0,
        });
        self.advance_one(self.unfinished.len() - 1, queue, context).map(|(_, reply)| reply)
    }

    /// Takes the steps that are due in this queue, and returns the replies of the sweeps that are finished.
    pub(super) fn advance(
        &mut self,
        queue: &mut Queue,
        context: &mut TurnContext<'_>,
    ) -> Vec<(RequestId, Reply)> {
        if context.image.catalog.hand_over.is_some() {
            // The last backup could miss the sweep. A repeated request is refused because of the hand-over.
            self.refuse(queue.id, &Error::NoLeader { retry_after_ms: NO_LEADER_RETRY_MS }, context.outputs);
        }

        let mut finished = Vec::new();
        let mut index = 0;
        while index < self.unfinished.len() {
            match self.advance_one(index, queue, context) {
                Some(reply) => finished.push(reply),
                None => index += 1,
            }
        }
        finished
    }

    /// Whether a sweep of this queue is between two steps.
    pub(super) fn has_begun(&self, queue: u64) -> bool {
        self.unfinished.iter().any(|sweep| sweep.queue == queue && sweep.last_step.is_some())
    }

    fn advance_one(
        &mut self,
        index: usize,
        queue: &mut Queue,
        context: &mut TurnContext<'_>,
    ) -> Option<(RequestId, Reply)> {
        let sweep = &mut self.unfinished[index];
        if sweep.queue != queue.id || !sweep.is_due(queue, context) {
            return None;
        }
        sweep.step(queue, context);
        if sweep.kind == SweepKind::Redrive && !context.commands.is_empty() {
            self.redriving = Some(context.entry);
        }
        if !sweep.rest.is_empty() {
            return None;
        }

        let sweep = self.unfinished.remove(index);
        Some((sweep.id, Reply::Changed(sweep.changed_count)))
    }

    /// Ends the sweeps of this queue with an error.
    pub(super) fn refuse(&mut self, queue: u64, refusal: &Error, outputs: &mut Vec<Output>) {
        let unknown = Error::OutcomeUnknown { why: "the change was interrupted after a part of the queue" };
        for sweep in self.unfinished.extract_if(.., |sweep| sweep.queue == queue) {
            let error = if sweep.last_step.is_some() { &unknown } else { refusal };
            outputs.push(Output::Reply(sweep.id, Err(error.clone())));
        }
    }
}
