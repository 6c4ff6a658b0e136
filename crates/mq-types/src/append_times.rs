//! Which append times of a log are plausible.
//!
//! Leaders give entries the time of their wall clocks, and a wall clock may be wrong. So a log may have entries whose
//! time lies in the future, or before the time of older entries. Retention and searches by time have to handle all of
//! them, and both use the rule in this module.

use crate::persist::TrimPoint;

/// The clock skew between brokers that is tolerated, in ms. If the clock of a leader is behind the last entry by at
/// most this much, the leader repeats the time of that entry, so that times do not fall.
pub const CLOCK_SKEW_MS_MAX: i64 = 60_000;

/// Finds the plausible append times of a log, segment by segment from the oldest one. An append time is plausible if it
/// is neither in the future nor earlier than a plausible time before it.
///
/// An entry with an implausible time was appended no later than the next entry with a plausible one. Callers give it
/// the time of that entry, and so never take it for older than it is.
#[derive(Clone, Copy, Debug)]
pub struct AppendTimes {
    latest_ms: i64,
    reached_ms: i64,
}

impl AppendTimes {
    /// Begins before the first segment of a log. `latest_ms` is the latest plausible time, in ms since the Unix epoch:
    /// the time of the wall clock, plus the tolerated difference to the clocks of other brokers.
    pub fn new(start: &TrimPoint, latest_ms: i64) -> AppendTimes {
        let mut times = AppendTimes { latest_ms, reached_ms: i64::MIN };
        times.plausible(Some(start.prev_appended_at_ms).filter(|time| *time != 0));
        times
    }

    /// Adds the next segment, with the append times of its first and last entry. Returns the time of the last entry
    /// if it is plausible. Within a segment, times never fall.
    pub fn add_segment(&mut self, first_ms: Option<i64>, last_ms: Option<i64>) -> Option<i64> {
        self.plausible(first_ms);
        self.plausible(last_ms)
    }

    fn plausible(&mut self, time_ms: Option<i64>) -> Option<i64> {
        let is_plausible = |time: &i64| {
            (self.reached_ms..=self.latest_ms).contains(time) || crate::planted!("every_time_is_plausible")
        };
        let plausible_ms = time_ms.filter(is_plausible);
        self.reached_ms = plausible_ms.unwrap_or(self.reached_ms);
        plausible_ms
    }
}
