//! Finds out whether a slow client pays for each batch or for each record. No I/O.
//!
//! A client that takes 0.3 s for one record may need the same for a thousand, and its rate cannot tell. So the batch is doubled
//! on trial, and again for as long as that makes the client clearly faster.

use std::time::Duration;

/// A batch that takes longer than this is not doubled, so that a trial stays far below the default rebalance timeout.
const BATCH_TIME_MAX: Duration = Duration::from_secs(5);
/// How many responses pass before a trial: when the client has become slow, and after a trial that has failed.
const FIRST_PAUSE_COUNT: u32 = 2;
const FAILED_PAUSE_COUNT: u32 = 16;

pub(super) struct BatchProbe {
    /// The largest batch that has paid off, and how long the client took for it.
    records_count: usize,
    busy: Duration,
    /// How many more responses pass before the next trial.
    pause_count: u32,
}

impl BatchProbe {
    /// For a client that has taken this long for a single record.
    pub(super) fn new(busy: Duration) -> BatchProbe {
        BatchProbe { records_count: 1, busy, pause_count: FIRST_PAUSE_COUNT }
    }

    /// How many records the next response should have at least.
    pub(super) fn batch_count(&self) -> usize {
        if self.is_on_trial() { 2 * self.records_count } else { self.records_count }
    }

    fn is_on_trial(&self) -> bool {
        self.pause_count == 0 && self.busy <= BATCH_TIME_MAX
    }

    pub(super) fn processed(&mut self, records_count: usize, busy: Duration) {
        if busy > 3 * self.busy {
            // No doubling explains this, so the client has slowed down.
            let fitting_count = (records_count as f64 * self.busy.div_duration_f64(busy)) as usize;
            self.records_count = fitting_count.clamp(1, self.records_count);
            self.pause_count = FIRST_PAUSE_COUNT;
        } else if !self.is_on_trial() || records_count < self.batch_count() {
            self.pause_count = self.pause_count.saturating_sub(1);
        } else if busy < self.busy * 3 / 2 {
            self.records_count *= 2;
            self.busy = busy;
        } else {
            self.pause_count = FAILED_PAUSE_COUNT;
        }

        if records_count == self.records_count {
            self.busy = busy;
        }
    }
}
