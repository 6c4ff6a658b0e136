//! The operator of the queues: peeks, cancels, redrives, purges, releases locks and deletes records. It also does the
//! work of a broker that copies the records which hold back the log.

use super::{DELAY_MS_MAX, JobCall, Jobs};
use crate::client_api::ClientRequest;
use crate::job::Habit;
use crate::sometimes;
use crate::time::EPOCH_WALL_MS;
use mq_model::queues::{
    ConditionalAction, ConditionalChange, DiscardCause, Discards, Item, Offsets, Operation, PEEK_ITEMS_MAX,
    Peek, Reply, Selection, Summary,
};
use mq_types::Offset;

/// For how many turns the producer pauses while the operator deletes all records.
const EMPTYING_TURNS: u32 = 40;

#[derive(Default)]
pub(super) struct Operator {
    pub(super) emptying_turns_left: u32,
    /// The highest log start that the operator has asked for.
    pub(super) deleted_below: u64,
    /// How the queues have stood since the producer has stopped for good.
    summaries: [Option<Summary>; 2],
    /// Whether a peek has listed the dead letters of a drained queue, so that the judge has seen that all others ended.
    is_listed: [bool; 2],
    /// Whether a wrong clock may have parked records for longer than the run lasts.
    cancels_far_ones: bool,
}

impl Operator {
    pub(super) fn are_drained(&self) -> Result<(), String> {
        (self.is_listed == [true; 2]).then_some(()).ok_or_else(|| format!("{:?}", self.summaries))
    }

    /// `u64::MAX` until the queue is described after the producer has stopped.
    pub(super) fn backlog(&self, queue: usize) -> u64 {
        let summary = self.summaries[queue].as_ref();
        summary.map_or(u64::MAX, |it| it.ready_count + it.locked_count + it.parked_count)
    }
}

impl Jobs {
    pub(super) fn operate(&mut self, is_compacted: bool) {
        // The first deletion stores a snapshot with all records. The second needs one only for the orders since.
        match self.operator.emptying_turns_left {
            turns if turns == EMPTYING_TURNS - 2 => self.delete_before(self.end.saturating_sub(1)),
            turns if turns == EMPTYING_TURNS - 6 => self.delete_before(self.end),
            _ => {}
        }
        self.operator.emptying_turns_left = self.operator.emptying_turns_left.saturating_sub(1);
        let (queue, has_purges) = (self.random.below(2) as usize, self.options.has_purges);
        match self.random.below(600) {
            0..200 if !self.is_open[queue] => self.describe(queue, false),
            0..10 => self.describe(queue, false),
            10..25 => self.peek(queue, Selection::All, false),
            25..30 => self.peek(queue, Selection::Dead, false),
            30..60 => self.peek(queue, Selection::Pinning, false),
            60 if self.random.one_in(4) => {
                self.ask(queue, Operation::Redrive(Offsets::default()), JobCall::Ignored);
            }
            61..65 if has_purges => {
                let only_dead = self.random.one_in(3);
                self.ask(queue, Operation::Purge(only_dead), JobCall::Ignored);
            }
            65..67 if has_purges => {
                let before = self.random.below(self.end + 1);
                self.delete_before(before);
            }
            67..70 if has_purges => self.operator.emptying_turns_left = EMPTYING_TURNS,
            // The judge learns of deaths from peeks, and must do so while the worker that had credit is still there.
            70..190 if self.options.has_greedy_workers => {
                let peek = Peek { from: 0, items_max: PEEK_ITEMS_MAX, selection: Selection::Dead.into() };
                self.ask(1, Operation::Peek(peek), JobCall::Ignored);
            }
            190..310 if self.options.has_habit(queue, Habit::PutOff) && !is_compacted => {
                self.peek(queue, Selection::Parked, false);
            }
            310..330 if self.options.reports_discards => {
                let discards =
                    Discards { cause: DiscardCause::NoRoute.into(), count: self.random.between(1..=3) };
                self.ask(queue, Operation::CountDiscards(discards), JobCall::Ignored);
            }
            // The judge learns from these how long jobs wait, and how long locks last.
            330..420 => self.peek(1, Selection::Ready, false),
            420..540 if self.options.has_sessions => self.peek(queue, Selection::Locked, false),
            _ => {}
        }
    }

    pub(super) fn watch_draining(&mut self, has_wrong_clocks: bool) {
        self.operator.cancels_far_ones = has_wrong_clocks;
        let queue = self.random.below(2) as usize;
        match self.random.below(4) {
            _ if self.operator.is_listed[queue] => {}
            0 if self.operator.backlog(queue) == 0 => self.peek(queue, Selection::All, true),
            1 if has_wrong_clocks => self.peek(queue, Selection::Parked, false),
            2 => self.describe(queue, true),
            3 if self.options.has_sessions => {
                let peek = Peek { from: 0, items_max: PEEK_ITEMS_MAX, selection: Selection::Locked.into() };
                self.ask(queue, Operation::Peek(peek), JobCall::Ignored);
            }
            _ => {}
        }
    }

    fn delete_before(&mut self, offset: u64) {
        self.operator.deleted_below = self.operator.deleted_below.max(offset);
        let request = ClientRequest::DeleteRecords { quorum: self.quorum(), before: Some(Offset(offset)) };
        self.outbox.push((JobCall::Ignored, request));
    }

    fn describe(&mut self, queue: usize, is_final: bool) {
        self.ask(queue, Operation::DESCRIBE, JobCall::Describe { queue, is_final });
    }

    fn peek(&mut self, queue: usize, selection: Selection, is_final: bool) {
        let peek = Peek { from: 0, items_max: PEEK_ITEMS_MAX, selection: selection.into() };
        self.ask(queue, Operation::Peek(peek), JobCall::Peek { queue, selection, is_final });
    }

    pub(super) fn operator_answered(&mut self, call: &JobCall, reply: Reply, now_us: u64) {
        match (call, reply) {
            (&JobCall::Describe { queue, is_final }, Reply::Described(summary)) => {
                self.is_open[queue] = true;
                self.operator.summaries[queue] = is_final.then_some(*summary);
            }
            (&JobCall::Peek { queue, is_final: true, .. }, Reply::Peeked(peeked)) => {
                self.operator.is_listed[queue] = peeked.items.iter().all(|item| item.death.is_some());
            }
            (&JobCall::Peek { queue, selection, .. }, Reply::Peeked(peeked)) if !peeked.items.is_empty() => {
                self.act_on(queue, selection, &peeked.items, now_us);
            }
            _ => {}
        }
    }

    fn act_on(&mut self, queue: usize, selection: Selection, items: &[Item], now_us: u64) {
        let item = self.random.pick(items);
        let one = Offsets { offsets: vec![item.offset] };
        match selection {
            Selection::All if self.random.one_in(2) => {
                self.ask(queue, Operation::Settle(one), JobCall::Ignored);
            }
            Selection::Locked if self.random.one_in(20) => {
                let which = if self.random.one_in(4) { Offsets::default() } else { one };
                self.ask(queue, Operation::ReleaseLocks(which), JobCall::Ignored);
            }
            Selection::Dead if let Some(version) = item.version.filter(|it| it % 2 == 0) => {
                let change = ConditionalChange {
                    action: ConditionalAction::Redrive.into(),
                    offsets: one.offsets,
                    versions: vec![version],
                    ..ConditionalChange::default()
                };
                self.ask(queue, Operation::ChangeIf(change), JobCall::Ignored);
            }
            Selection::Dead => {
                sometimes!("a dead letter was redriven");
                self.ask(queue, Operation::Redrive(one), JobCall::Ignored);
            }
            Selection::Parked if self.operator.cancels_far_ones => {
                let far_ms = EPOCH_WALL_MS + (now_us / 1_000 + DELAY_MS_MAX) as i64;
                let far = items.iter().filter(|item| item.due_ms > Some(far_ms));
                let offsets = far.map(|item| item.offset).collect();
                self.ask(queue, Operation::Settle(Offsets { offsets }), JobCall::Ignored);
            }
            Selection::Pinning | Selection::Parked => {
                let records = items.iter().map(|item| (item.offset, item.location)).collect();
                self.outbox.push((JobCall::Ignored, ClientRequest::Copy { quorum: self.quorum(), records }));
            }
            _ => {}
        }
    }
}
