//! Finds the highest rate of catch-up traffic that does not slow producers down.
//!
//! A broker knows the capacity of neither its disk nor its network, but acknowledgements take longer when either is
//! saturated. So the rate grows in every *step* in which producers fare about as well as at the configured rate, which is
//! their *baseline*, and shrinks otherwise.
//!
//! Loads change, so each *cycle* returns to the configured rate for two steps: one to drain the queues, and one to measure
//! the baseline. Cycles follow the wall clock so that all brokers do this together. Otherwise each would include the
//! congestion that the others cause in its baseline. A wrong clock can only make the rate less accurate.

const STEP_MS: i64 = 1_000;
const STEPS_PER_CYCLE: i64 = 20;
/// The step of a cycle in which the baseline is measured.
const BASELINE_STEP: i64 = 1;
const INCREASE_FACTOR: f64 = 1.15;
const DECREASE_FACTOR: f64 = 0.7;
/// The mean latency may reach this multiple of the baseline, plus [`LATENCY_SLACK_US`].
const LATENCY_RATIO_MAX: f64 = 1.25;
const LATENCY_SLACK_US: f64 = 5_000.0;
/// The share of their throughput that producers must keep, if latency is what limits them.
const THROUGHPUT_RATIO_MIN: f64 = 0.9;
/// If the baseline has this many batches, a step without any is a stall rather than chance.
const STEADY_BATCHES_MIN_COUNT: u64 = 10;

/// The batches that were acknowledged during some time. Only `size_bytes` includes those that awaited no replication.
#[derive(Clone, Copy, Default)]
pub(super) struct Produced {
    pub(super) batch_count: u64,
    pub(super) size_bytes: u64,
    pub(super) latency_sum_us: u64,
}

/// How producers fared during one step.
#[derive(Clone, Copy)]
struct Sample {
    batch_count: u64,
    latency_us: f64,
    bytes_per_ms: f64,
}

impl Sample {
    fn is_worse_than(self, baseline: Sample) -> bool {
        let is_delayed = self.latency_us > baseline.latency_us * LATENCY_RATIO_MAX + LATENCY_SLACK_US;
        // A producer that awaits each acknowledgement loses throughput to a delay far below the slack.
        let is_held_back = self.bytes_per_ms < baseline.bytes_per_ms * THROUGHPUT_RATIO_MIN
            && self.latency_us * THROUGHPUT_RATIO_MIN > baseline.latency_us;
        is_delayed || is_held_back
    }
}

/// The catch-up rate, as a multiple of the configured one.
pub(super) struct CatchUpRate {
    /// Never below 1, so that followers catch up under any load.
    factor: f64,
    baseline: Option<Sample>,
    step: Step,
}

#[derive(Default)]
struct Step {
    began_at_ms: i64,
    produced: Produced,
    /// Whether a read had to wait. Otherwise the step proves nothing about a higher rate.
    was_throttled: bool,
}

impl CatchUpRate {
    pub(super) fn new(wall_ms: i64) -> CatchUpRate {
        CatchUpRate { factor: 1.0, baseline: None, step: Step { began_at_ms: wall_ms, ..Step::default() } }
    }

    pub(super) fn factor(&self) -> f64 {
        if step_in_cycle(self.step.began_at_ms) <= BASELINE_STEP { 1.0 } else { self.factor }
    }

    /// Takes what was produced since the last call, and whether a read is waiting for credit.
    pub(super) fn observe(&mut self, produced: Produced, is_throttled: bool, wall_ms: i64) {
        self.step.produced.batch_count += produced.batch_count;
        self.step.produced.size_bytes += produced.size_bytes;
        self.step.produced.latency_sum_us += produced.latency_sum_us;
        self.step.was_throttled |= is_throttled;

        match wall_ms / STEP_MS - self.step.began_at_ms / STEP_MS {
            0 => {}
            1..STEPS_PER_CYCLE => self.end_step(wall_ms),
            // A new catch-up has begun, perhaps over another link, or the clock has jumped.
            _ => *self = CatchUpRate::new(wall_ms),
        }
    }

    fn end_step(&mut self, wall_ms: i64) {
        let next = Step { began_at_ms: wall_ms, ..Step::default() };
        let Step { began_at_ms, produced, was_throttled } = std::mem::replace(&mut self.step, next);
        assert!(began_at_ms < wall_ms, "a step ends after it began");
        if produced.batch_count == 0 {
            if self.baseline.is_some_and(|baseline| baseline.batch_count >= STEADY_BATCHES_MIN_COUNT) {
                self.decrease();
            }
            return;
        }

        let sample = Sample {
            batch_count: produced.batch_count,
            latency_us: produced.latency_sum_us as f64 / produced.batch_count as f64,
            bytes_per_ms: produced.size_bytes as f64 / (wall_ms - began_at_ms) as f64,
        };
        match (step_in_cycle(began_at_ms), self.baseline) {
            (BASELINE_STEP, _) => self.baseline = Some(sample),
            (..BASELINE_STEP, _) | (_, None) => {}
            (_, Some(baseline)) if sample.is_worse_than(baseline) => self.decrease(),
            _ if was_throttled => self.factor *= INCREASE_FACTOR,
            _ => {}
        }
    }

    fn decrease(&mut self) {
        self.factor = (self.factor * DECREASE_FACTOR).max(1.0);
    }
}

fn step_in_cycle(wall_ms: i64) -> i64 {
    (wall_ms / STEP_MS).rem_euclid(STEPS_PER_CYCLE)
}

#[cfg(test)]
mod tests;
