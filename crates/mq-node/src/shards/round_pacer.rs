//! Spaces a shard's rounds while the disk throttles them.
//!
//! A cloud volume allows a number of writes per period, and then stalls all writes until the next period. A busy shard
//! begins each round as soon as the last has ended, and so can use up a period's writes in its first half. Fewer and larger
//! rounds carry the same records without the stall.
//!
//! After repeated stalls, the pacer allows somewhat fewer rounds than the disk has just completed. It then allows more again,
//! slowly at first. A disk that stalls for another reason therefore loses little, and not for long.

use std::time::Duration;

/// The time over which rounds and stalls are counted.
const WINDOW: Duration = Duration::from_millis(500);
/// A small round that takes this long has stalled.
const STALL: Duration = Duration::from_millis(8);
/// The largest round that is small, in bytes.
const SMALL_BYTES_MAX: u64 = 256 << 10;
/// The time in stalls after which a window counts as throttled.
const STALLED_MAX: Duration = Duration::from_millis(40);
/// The longest interval. A shard with fewer rounds than this allows is not what a disk throttles.
const INTERVAL_MAX: Duration = Duration::from_millis(5);
/// A shorter interval is not worth a sleep, and ends the pacing.
const INTERVAL_MIN: Duration = Duration::from_micros(100);
/// So many rounds may follow each other at once, so that the steps of a single call are not delayed.
const BURST_COUNT: u32 = 4;
/// The nth window after the last throttled one shortens the interval by n parts of this many.
const RECOVERY_PARTS_COUNT: u32 = 512;

/// All times count from the same moment.
#[derive(Debug, Default)]
pub(crate) struct RoundPacer {
    /// The least average time between rounds. Zero: they are not paced.
    interval: Duration,
    /// When the rounds so far would have been over at that pace.
    paid_until: Duration,
    window_began: Duration,
    rounds_count: u32,
    stalled: Duration,
    /// Whether the previous window was throttled. A single one does not begin the pacing.
    was_throttled: bool,
    calm_windows_count: u32,
}

impl RoundPacer {
    /// How long the next round must wait.
    pub(crate) fn delay(&self, now: Duration) -> Duration {
        self.paid_until.saturating_sub(now + self.interval * (BURST_COUNT - 1))
    }

    /// Notes a round.
    pub(crate) fn observe(&mut self, began: Duration, ended: Duration, written_bytes: u64) {
        self.paid_until = self.paid_until.max(began) + self.interval;
        self.rounds_count += 1;
        if ended - began >= STALL && written_bytes <= SMALL_BYTES_MAX {
            self.stalled += ended - began;
        }

        let length = ended - self.window_began;
        if length >= WINDOW {
            self.adapt(length);
            (self.window_began, self.rounds_count, self.stalled) = (ended, 0, Duration::ZERO);
        }
    }

    fn adapt(&mut self, window: Duration) {
        let achieved = window / self.rounds_count;
        let is_throttled = self.stalled >= STALLED_MAX && achieved <= INTERVAL_MAX;
        let was_throttled = std::mem::replace(&mut self.was_throttled, is_throttled);
        if is_throttled && (was_throttled || !self.interval.is_zero()) {
            self.interval = (achieved * 5 / 4).min(INTERVAL_MAX);
            self.calm_windows_count = 0;
            return;
        }

        let windows_count = window.div_duration_f64(WINDOW) as u32;
        for _ in 0..windows_count.min(RECOVERY_PARTS_COUNT) {
            self.calm_windows_count = (self.calm_windows_count + 1).min(RECOVERY_PARTS_COUNT);
            self.interval -= self.interval * self.calm_windows_count / RECOVERY_PARTS_COUNT;
        }
        if self.interval < INTERVAL_MIN {
            self.interval = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests;
