//! How many records a queue consumer hands to its application at once.
//!
//! The broker prefetches by the rate of acks. That would never give more than one record to an application that collects
//! records before it acknowledges any, or that needs seconds for a batch of any size. So batches grow for as long as
//! larger ones take little more time. A batch lasts from when the application takes it until it asks for the next one.
//!
//! A worker needs no estimate, because it says how many of its handlers are free.

use std::time::Duration;

use tokio::time::Instant;

/// A batch may take twice the application's overhead, which is assumed to be at least this.
const OVERHEAD_MIN: Duration = Duration::from_millis(250);
/// One quick batch proves little, so the size grows by at most this many records for each one that was measured.
const GROWTH_FACTOR_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct BatchSize {
    /// When the application took the batch that it works on, and the number of its records.
    current: Option<(Instant, usize)>,
    /// What a batch takes however small it is.
    overhead: Duration,
    count: usize,
    /// How many records a worker can begin; `None`: the application is no worker.
    pub(super) room: Option<usize>,
}

impl BatchSize {
    pub(super) fn took(&mut self, count: usize, now: Instant) {
        match &mut self.room {
            Some(room) => *room -= count,
            None => self.current = Some((now, count)),
        }
    }

    pub(super) fn asks(&mut self, now: Instant) {
        let Some((taken_at, count)) = self.current.take() else { return };
        let elapsed = now.duration_since(taken_at);
        self.overhead = if count == 1 { elapsed } else { self.overhead.min(elapsed) };

        let fitting_count = 2.0 * count as f64 * self.overhead.max(OVERHEAD_MIN).div_duration_f64(elapsed);
        self.count = (fitting_count as usize).min(self.count.saturating_add(count * GROWTH_FACTOR_MAX));
    }

    pub(super) fn is_asking(&self) -> bool {
        self.current.is_none() && self.count() > 0
    }

    pub(super) fn count(&self) -> usize {
        self.room.unwrap_or(self.count.max(1))
    }
}
