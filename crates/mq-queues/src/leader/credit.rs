//! The credit of a queue's consumers: how many more records they could take, and since when.
//!
//! A broker that pushes hands a record over the moment there is credit for it, and limits never see that record. Here the
//! record stays ready until a pull comes. So nothing is dropped while there is credit, and each record is judged when it
//! is delivered, by the moment at which the credit that it uses has become free.

use super::context::TurnContext;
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
        let wall_ms = context.believed_wall_ms.unwrap_or(i64::MIN);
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

    pub(crate) fn set(&mut self, count: u64, now: Moment) {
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

    pub(super) fn forget_late_callers(&mut self, now_ms: u64) {
        while self.expected.pop_front_if(|caller| caller.until_ms <= now_ms).is_some() {}
    }

    pub(super) fn of_expected_callers(&self) -> u64 {
        self.expected.iter().map(|caller| caller.credit).sum()
    }
}
