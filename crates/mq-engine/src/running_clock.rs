//! The time for which a shard has been able to hear its clients. The locks, leases and idle times of queues go by it.
//!
//! While a process is paused or a disk hangs, acks and renewals wait unread. By the monotonic clock, their locks would all
//! have expired when the shard goes on.

use mq_model::Now;

/// The most that counts of the time between two turns, in ms. A shard that runs has a turn at each tick.
const STEP_MS_MAX: u64 = 1_000;

/// The monotonic clock without the shard's pauses.
#[derive(Debug, Default)]
pub(crate) struct RunningClock {
    last_turn_ms: Option<u64>,
    paused_ms: u64,
}

impl RunningClock {
    pub(crate) fn begin_turn(&mut self, now: Now) {
        let before_ms = self.last_turn_ms.replace(now.monotonic_ms).unwrap_or(now.monotonic_ms);
        self.paused_ms += now.monotonic_ms.saturating_sub(before_ms + STEP_MS_MAX);
    }

    /// `now`, with this clock in place of the monotonic one.
    pub(crate) fn read(&self, now: Now) -> Now {
        Now { monotonic_ms: now.monotonic_ms - self.paused_ms, ..now }
    }
}
