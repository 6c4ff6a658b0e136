//! How many records a queue consumer asks for: as many as its application works off in a second.
//!
//! The application works on a batch from when it takes it until it asks for the next one.

use tokio::time::Instant;

/// How much work is prefetched, and over how much work the rate is averaged, in seconds.
const HORIZON_SECONDS: f64 = 1.0;
/// How many records are prefetched at most for each one that was measured. One quick record proves little.
const PREFETCHED_PER_MEASURED_COUNT_MAX: f64 = 16.0;

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The batch that the application works on.
    batch: Option<Batch>,
    /// The records of the last second of work, and the time that they took.
    recent_count: f64,
    recent_seconds: f64,
    /// What a batch takes however small it is.
    overhead_seconds: f64,
    /// How many records would take twice the overhead.
    economic_count: usize,
}

#[derive(Debug)]
struct Batch {
    taken_at: Instant,
    count: usize,
}

impl Pace {
    pub(super) fn took(&mut self, count: usize, now: Instant) {
        self.batch = Some(Batch { taken_at: now, count });
    }

    pub(super) fn asks(&mut self, now: Instant) {
        let Some(Batch { taken_at, count }) = self.batch.take() else { return };
        let seconds = now.duration_since(taken_at).as_secs_f64().max(f64::EPSILON);
        let weight = (1.0 - seconds / HORIZON_SECONDS).max(0.0);
        self.recent_count = self.recent_count * weight + count as f64;
        self.recent_seconds = self.recent_seconds * weight + seconds;
        self.overhead_seconds = if count == 1 { seconds } else { self.overhead_seconds.min(seconds) };
        self.economic_count = (2.0 * count as f64 * (self.overhead_seconds / seconds)) as usize;
    }

    pub(super) fn is_asking(&self) -> bool {
        self.batch.is_none()
    }

    /// The application has become slower than it was measured.
    pub(super) fn forget_rate(&mut self) {
        self.recent_count = 0.0;
        self.recent_seconds = 0.0;
    }

    /// How many records the consumer wants beyond those that the application has.
    pub(super) fn wanted_count(&self) -> usize {
        let prefetch_count = self.recent_count
            * (HORIZON_SECONDS / self.recent_seconds).min(PREFETCHED_PER_MEASURED_COUNT_MAX);
        match self.is_asking() {
            // By its rate alone, an application that needs seconds for any batch would never get more than one record.
            true => (prefetch_count as usize).max(self.economic_count).max(1),
            false => prefetch_count as usize,
        }
    }
}
