//! How much a Receive stream sends ahead of its client. No I/O.
//!
//! A partition moves to another member only when the client has processed what was sent of it. So the window is about a
//! second of the client's work, however fast that is. It begins at one record, and grows by what the client processes, as
//! TCP's does in slow start.

use std::time::Duration;
use tokio::time::Instant;

/// The work that a client should have before it.
const WORK_AHEAD: Duration = Duration::from_secs(1);
/// The same for a client that makes an atomic call for each response. That call takes several round trips between the
/// brokers. If it took more than half of a response's share of this time, responses would stay at one record.
const ATOMIC_WORK_AHEAD: Duration = Duration::from_secs(8);
/// For how long a client must have been busy before its rate counts. A shorter time would show only the network.
const SAMPLE_TIME_MIN: Duration = Duration::from_millis(200);
/// The largest window, in bytes.
const BYTES_MAX: i64 = 4 << 20;
/// How many responses fill the window, so that the client has the next one before it is done with the last.
const RESPONSES_COUNT: i64 = 4;

pub(super) struct Window {
    size_bytes: i64,
    work_ahead: Duration,
    /// What the client processes in `work_ahead`, by the last sample.
    limit_bytes: i64,
    /// The credit that was granted, less that of the processed responses.
    granted_bytes: i64,
    /// How many responses are sent and not processed.
    unprocessed_count: usize,
    /// When the client could begin with its oldest response; `None`: it has none.
    busy_since: Option<Instant>,
    sample: Sample,
}

/// What the client has processed since its rate was last measured. The time in which it had no records does not count.
#[derive(Default)]
struct Sample {
    size_bytes: i64,
    busy: Duration,
}

impl Window {
    /// The first credit. Any credit is good for one record.
    pub(super) const FIRST_BYTES: i64 = 1;

    pub(super) fn new(is_atomic: bool) -> Window {
        Window {
            work_ahead: if is_atomic { ATOMIC_WORK_AHEAD } else { WORK_AHEAD },
            size_bytes: Window::FIRST_BYTES,
            limit_bytes: BYTES_MAX,
            granted_bytes: Window::FIRST_BYTES,
            unprocessed_count: 0,
            busy_since: None,
            sample: Sample::default(),
        }
    }

    /// The size of the next response, unless its first record is larger.
    pub(super) fn read_bytes_max(&self) -> usize {
        (self.size_bytes / RESPONSES_COUNT).max(1) as usize
    }

    pub(super) fn sent(&mut self, now: Instant) {
        self.unprocessed_count += 1;
        self.busy_since.get_or_insert(now);
    }

    /// The client has processed its oldest response. Returns the credit to grant, in bytes.
    pub(super) fn processed(&mut self, size_bytes: i64, now: Instant) -> i64 {
        let busy_since = self.busy_since.expect("a response was sent");
        self.unprocessed_count -= 1;
        self.busy_since = (self.unprocessed_count > 0).then_some(now);

        self.measure(size_bytes, now - busy_since);
        self.size_bytes = (self.size_bytes + size_bytes).min(self.limit_bytes);

        self.granted_bytes -= size_bytes;
        let credit_bytes = (self.size_bytes - self.granted_bytes).max(0);
        self.granted_bytes += credit_bytes;
        credit_bytes
    }

    fn measure(&mut self, size_bytes: i64, busy: Duration) {
        if size_bytes == 0 {
            return; // a response without records says nothing about the rate
        }

        self.sample.size_bytes += size_bytes;
        self.sample.busy += busy;
        if self.sample.busy < SAMPLE_TIME_MIN {
            return;
        }

        let Sample { size_bytes, busy } = std::mem::take(&mut self.sample);
        let ahead_bytes = size_bytes as f64 * self.work_ahead.div_duration_f64(busy);
        self.limit_bytes = (ahead_bytes as i64).clamp(Window::FIRST_BYTES, BYTES_MAX);
    }
}

#[cfg(test)]
mod tests;
