//! The clocks of a broker: a monotonic clock and a wall clock. Both may run too fast or too slow, and the wall clock
//! may be set.

use crate::random::Random;
use mq_model::Now;
use std::ops::RangeInclusive;

/// The wall time at which every run begins, in ms since the Unix epoch.
pub(crate) const EPOCH_WALL_MS: i64 = 1_700_000_000_000;

/// The time between two ticks by the broker's own clock, in microseconds.
pub(crate) const TICK_US: u64 = 100_000;

/// How many microseconds a broker's millisecond lasts at least: its clock may run fast.
pub(crate) const US_PER_MS_MIN: u64 = 800;

/// How far the wall clocks of a run jump. Two sizes have rules of their own, which a mix of all sizes seldom reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockJumps {
    Any,
    /// About as far as the tolerated skew.
    NearSkew,
    /// Further than any topic keeps its records.
    BeyondRetention,
}

impl ClockJumps {
    pub(crate) fn draw(random: &mut Random) -> ClockJumps {
        match random.below(6) {
            0 => ClockJumps::NearSkew,
            1 => ClockJumps::BeyondRetention,
            _ => ClockJumps::Any,
        }
    }

    pub(crate) fn range_ms(self) -> RangeInclusive<u64> {
        match self {
            ClockJumps::Any => 1..=2_000_000_000,
            ClockJumps::NearSkew => 15_000..=50_000,
            ClockJumps::BeyondRetention => 700_000_000..=2_000_000_000,
        }
    }
}

/// A broker's clocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clock {
    /// How much faster than virtual time the clocks run, in millionths; negative if slower.
    drift_ppm: i64,
    /// When the drift last changed, in virtual time, and what the clock showed then.
    since_us: u64,
    shown_us: u64,
    /// By how much the wall clock was set, in ms.
    set_by_ms: i64,
    /// What the clock showed when the process started, in microseconds.
    process_began_us: u64,
}

impl Clock {
    /// Restarts the monotonic clock for a new process.
    pub(crate) fn begin_process(&mut self, now_us: u64) {
        self.process_began_us = self.shown_us(now_us);
    }

    /// The time that the process reads.
    pub(crate) fn read(&self, now_us: u64) -> Now {
        let shown_us = self.shown_us(now_us);
        Now {
            monotonic_ms: (shown_us - self.process_began_us) / 1_000,
            wall_ms: EPOCH_WALL_MS + (shown_us / 1_000) as i64 + self.set_by_ms,
        }
    }

    /// The duration of a tick in virtual time.
    pub(crate) fn tick_us(&self) -> u64 {
        (TICK_US as i64 - TICK_US as i64 * self.drift_ppm / 1_000_000) as u64
    }

    /// Changes the speed of both clocks.
    pub(crate) fn drift(&mut self, now_us: u64, drift_ppm: i64) {
        self.shown_us = self.shown_us(now_us);
        (self.since_us, self.drift_ppm) = (now_us, drift_ppm);
    }

    /// Sets the wall clock forward or back.
    pub(crate) fn jump(&mut self, by_ms: i64) {
        self.set_by_ms += by_ms;
    }

    /// Corrects the wall clock and its speed.
    pub(crate) fn set_right(&mut self, now_us: u64) {
        self.drift(now_us, 0);
        self.set_by_ms = (now_us as i64 - self.shown_us as i64) / 1_000;
    }

    fn shown_us(&self, now_us: u64) -> u64 {
        let passed_us = (now_us - self.since_us) as i64;
        self.shown_us + (passed_us + passed_us * self.drift_ppm / 1_000_000) as u64
    }
}
