//! The prefetch of a worker's session.
//!
//! A fast worker needs many records on their way, but those that wait in a slow one are missed by other workers. So a
//! session may hold as many records as it processes at once, or as many as it has answered in the last period if that is
//! more. A worker that suddenly slows down is asked to return its surplus.

/// The length of a period, in ms.
const PERIOD_MS: u64 = 1_000;
/// Short locks shorten the period, so that prefetched records are begun or returned long before their locks expire.
const PERIODS_PER_LOCK_MIN_COUNT: u64 = 10;
/// A surplus is more than the work of this many periods, and is reclaimed after as many.
const PATIENCE_PERIODS_COUNT: u64 = 3;

/// How many records a session may hold.
#[derive(Debug)]
pub(super) struct Pace {
    pub(super) concurrency: u64,
    /// See [`mq_model::queues::Pulled::is_metered`].
    pub(super) is_metered: bool,
    records_max: u64,
    period_ms: u64,
    began_ms: u64,
    answered_count: u64,
    previous_answered_count: u64,
    /// How many consecutive periods have ended with a surplus.
    surplus_periods_count: u64,
}

impl Pace {
    pub(super) fn new(concurrency: u64, records_max: u64) -> Pace {
        Pace {
            concurrency,
            is_metered: false,
            records_max,
            period_ms: PERIOD_MS,
            began_ms: 0,
            answered_count: 0,
            previous_answered_count: 0,
            surplus_periods_count: 0,
        }
    }

    pub(super) fn limit(&self) -> u64 {
        if self.concurrency == 0 || self.is_metered {
            return self.concurrency.min(self.records_max);
        }
        self.concurrency.max(self.answered_count).max(self.previous_answered_count).min(self.records_max)
    }

    pub(super) fn note_lock(&mut self, lock_ms: u32) {
        self.period_ms = (u64::from(lock_ms) / PERIODS_PER_LOCK_MIN_COUNT).clamp(1, self.period_ms);
    }

    pub(super) fn note_answers(&mut self, count: u64) {
        self.answered_count += count;
    }

    /// When the period ends; `None`: the session is idle, and its end would change nothing.
    pub(super) fn period_ends_ms(&self, used_count: u64) -> Option<u64> {
        let is_active =
            self.answered_count + self.previous_answered_count > 0 || used_count > self.concurrency;
        is_active.then_some(self.began_ms + self.period_ms)
    }

    /// Begins the next period. Returns whether the worker should return the records that it has not begun.
    pub(super) fn end_period(&mut self, held_count: u64, now_ms: u64) -> bool {
        let periods_count = (now_ms.saturating_sub(self.began_ms) / self.period_ms).max(1);
        self.previous_answered_count = std::mem::take(&mut self.answered_count) / periods_count;
        self.began_ms = now_ms;

        let has_surplus =
            held_count > self.concurrency.max(PATIENCE_PERIODS_COUNT * self.previous_answered_count);
        self.surplus_periods_count = if has_surplus { self.surplus_periods_count + 1 } else { 0 };
        has_surplus && self.surplus_periods_count.is_multiple_of(PATIENCE_PERIODS_COUNT)
    }
}
