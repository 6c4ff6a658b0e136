//! The credit of a queue's consumers: how many more records they could take, and since when.
//!
//! A broker that pushes hands a record over the moment there is credit for it, and limits never see that record. Here the
//! record stays ready until a pull comes. So nothing is dropped while there is credit, and each record is judged when it
//! is delivered, by the moment at which the credit that it uses has become free.

use super::TurnContext;
use super::consumers::Receivers;
use super::queue::Queue;
use crate::queues::{PrefetchChange, Reply};
use mq_types::Offset;
use std::collections::VecDeque;

/// How many moments are told apart. Further credit counts as being as old as the newest.
const MOMENTS_MAX_COUNT: usize = 256;
/// For how long a caller without a consumer keeps its credit after it was told that there are records, in ms.
const COMEBACK_MS_MAX: u64 = 1_000;
/// How many such callers are expected at most.
const EXPECTED_MAX_COUNT: usize = 4_096;

/// A moment in the life of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Moment {
    /// `i64::MIN` while the clock is not believed.
    pub(super) wall_ms: i64,
    /// The records from this offset on have come later.
    pub(super) end: Offset,
    /// Whether all ready records below `end` were ready then.
    pub(super) tells_length: bool,
}

impl Moment {
    const BEFORE_ALL: Moment = Moment { wall_ms: i64::MIN, end: Offset(0), tells_length: false };

    pub(super) fn now(context: &TurnContext<'_>) -> Moment {
        let wall_ms = context.turn.believed_wall_ms.unwrap_or(i64::MIN);
        Moment { wall_ms, end: context.offsets.end, tells_length: true }
    }
}

#[derive(Default)]
pub(super) struct FreeCredit {
    /// When how much of it has become free, the oldest first. No count is 0.
    parts: VecDeque<(Moment, u64)>,
    count: u64,
    expected: VecDeque<ExpectedCaller>,
}

/// A caller without a consumer that is about to pull.
struct ExpectedCaller {
    until_ms: u64,
    credit: u64,
}

impl FreeCredit {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Since when the next record has had credit; `None`: there is none.
    pub(super) fn since(&self) -> Option<Moment> {
        self.parts.front().map(|(since, _)| *since)
    }

    /// A record was delivered.
    pub(super) fn use_one(&mut self) {
        let Some((_, count)) = self.parts.front_mut() else { return };
        *count -= 1;
        self.count -= 1;
        self.parts.pop_front_if(|(_, count)| *count == 0);
    }

    /// Adds credit that has been free for longer than this leader can tell.
    pub(super) fn restore(&mut self, count: u64) {
        match self.parts.front_mut() {
            _ if count == 0 => {}
            Some((Moment::BEFORE_ALL, oldest)) => *oldest += count,
            _ => self.parts.push_front((Moment::BEFORE_ALL, count)),
        }
        self.count += count;
    }

    /// Old records have become ready. The credit that is free was there before them, whatever their offsets say.
    pub(super) fn note_old_records(&mut self) {
        self.parts.iter_mut().for_each(|(since, _)| since.tells_length = false);
    }

    fn set(&mut self, count: u64, now: Moment) {
        while self.count > count {
            let (_, newest) = self.parts.back_mut().expect("the parts add up to the count");
            let ended = (self.count - count).min(*newest);
            *newest -= ended;
            self.count -= ended;
            self.parts.pop_back_if(|(_, count)| *count == 0);
        }
        let (added, is_full) = (count - self.count, self.parts.len() >= MOMENTS_MAX_COUNT);
        match self.parts.back_mut() {
            _ if added == 0 => {}
            Some((since, newest)) if *since == now || is_full => *newest += added,
            _ => self.parts.push_back((now, added)),
        }
        self.count = count;
    }

    /// A caller without a consumer was told that there are records.
    pub(super) fn expect_caller(&mut self, credit: u64, now_ms: u64) {
        if credit > 0 && self.expected.len() < EXPECTED_MAX_COUNT {
            self.expected.push_back(ExpectedCaller { until_ms: now_ms + COMEBACK_MS_MAX, credit });
        }
    }

    /// A caller without a consumer has come for records.
    pub(super) fn caller_came(&mut self) {
        self.expected.pop_front();
    }

    pub(super) fn expects_callers(&self) -> bool {
        !self.expected.is_empty()
    }
}

impl Queue {
    /// Takes a consumer's new prefetch. Its waiting pull ends, since that asks for what the old one has allowed.
    pub(super) fn set_prefetch(&mut self, change: &PrefetchChange, context: &mut TurnContext<'_>) -> Reply {
        let PrefetchChange { consumer, prefetch } = *change;
        let waiting = self.pulls.oldest_of(Some(consumer));
        if waiting.is_some_and(|rank| self.pulls.get(rank).revision < prefetch.revision) {
            self.end_pull(Some(consumer), context);
        }
        self.consumers.set_prefetch(consumer, prefetch);
        Reply::Changed(0)
    }

    /// Tells the consumers which locks they have got and lost.
    pub(super) fn count_held(&mut self) {
        self.taken.held_changes.drain(..).for_each(|change| self.consumers.count_held(change));
    }

    pub(super) fn receivers(&mut self, now_ms: u64) -> Receivers {
        match self.config.has_single_consumer {
            true => self.consumers.single(now_ms >= self.grace_ends_ms),
            false => Receivers::All,
        }
    }

    /// Brings the free credit up to date. Credit counts only if it can get records.
    pub(super) fn count_credit(&mut self, context: &TurnContext<'_>) {
        let (backlog, now, now_ms) = (context.backlog(self.id), Moment::now(context), context.now_ms());
        self.count_held();
        while self.credit.expected.pop_front_if(|caller| caller.until_ms <= now_ms).is_some() {}
        let is_paused = context.locks_left == 0
            || self.has_too_many_dead(backlog)
            || self.is_backlog_full(backlog, context);
        let count = match self.receivers(now_ms) {
            _ if is_paused => 0,
            _ if mq_types::planted!("credit_forgotten_between_pulls") => {
                self.pulls.iter().map(|pull| u64::from(pull.records_max)).sum()
            }
            Receivers::Nobody => 0,
            Receivers::Only(active) => self.consumers.all[&active].credit(),
            Receivers::All => {
                let expected = self.credit.expected.iter().map(|caller| caller.credit);
                self.consumers.credit() + self.pulls.anonymous_credit() + expected.sum::<u64>()
            }
        };
        // Credit that was free while a record has waited for its key does not spare that record.
        if self.lookahead.waits_for_keys() && self.lookahead.first_unread(None) >= now.end {
            self.credit.set(0, now);
        }
        self.credit.set(count, now);
    }
}
