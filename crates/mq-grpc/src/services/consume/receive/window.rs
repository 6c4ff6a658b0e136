//! How much a Receive stream sends ahead of its client. No I/O.
//!
//! A partition moves to another member only when the client has processed what was sent of it. So the window is about a
//! second of the client's work, however fast that is. It begins at one record, and grows by what the client processes, as
//! TCP's does in slow start. A batch size, which the client sets or `batch_probe` finds, makes the window larger.

use super::batch_probe::BatchProbe;
use crate::services::readers::ReadLimit;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// The work that a client should have before it.
const WORK_AHEAD: Duration = Duration::from_secs(1);
/// The same for a client that makes an atomic call for each response. That call takes several round trips between the
/// brokers.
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
    /// The responses that are sent and not processed, oldest first.
    unprocessed: VecDeque<Sent>,
    /// The average size of a record in the last response; 0: none was sent.
    record_bytes: i64,
    /// The batches that the client has asked for.
    chosen: Option<ReadLimit>,
    probe: Option<BatchProbe>,
    /// When the client could begin with its oldest response; `None`: it has none.
    busy_since: Option<Instant>,
    sample: Sample,
}

struct Sent {
    size_bytes: i64,
    records_count: usize,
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

    pub(super) fn new(is_atomic: bool, chosen: Option<ReadLimit>) -> Window {
        Window {
            work_ahead: if is_atomic { ATOMIC_WORK_AHEAD } else { WORK_AHEAD },
            size_bytes: Window::FIRST_BYTES,
            limit_bytes: BYTES_MAX,
            granted_bytes: Window::FIRST_BYTES,
            unprocessed: VecDeque::new(),
            record_bytes: 0,
            chosen,
            probe: None,
            busy_since: None,
            sample: Sample::default(),
        }
    }

    /// The size of the next response.
    pub(super) fn read_limit(&self) -> ReadLimit {
        let share_bytes = (self.size_bytes / RESPONSES_COUNT).max(1);
        match (self.chosen, self.probe.as_ref().map(BatchProbe::batch_count)) {
            (Some(chosen), _) => chosen,
            (None, Some(count)) if self.bytes_of(count) > share_bytes => {
                ReadLimit::Records { count, wait: Duration::ZERO }
            }
            (None, _) => ReadLimit::Bytes(share_bytes as usize),
        }
    }

    fn bytes_of(&self, records_count: usize) -> i64 {
        self.record_bytes.saturating_mul(records_count as i64).min(BYTES_MAX)
    }

    pub(super) fn sent(&mut self, size_bytes: i64, records_count: usize, now: Instant) {
        self.unprocessed.push_back(Sent { size_bytes, records_count });
        self.busy_since.get_or_insert(now);
        self.record_bytes = size_bytes.checked_div(records_count as i64).unwrap_or(self.record_bytes);
    }

    /// The client has processed its oldest response.
    pub(super) fn processed(&mut self, now: Instant) {
        let Sent { size_bytes, records_count } = self.unprocessed.pop_front().expect("a response was sent");
        let busy = now - self.busy_since.expect("a client with a response is busy");
        self.busy_since = (!self.unprocessed.is_empty()).then_some(now);

        // A response without records says nothing about the client's speed.
        if records_count > 0 {
            self.measure(size_bytes, busy);
            self.probe_batches(records_count, busy);
        }
        self.size_bytes = (self.size_bytes + size_bytes).min(self.limit_bytes);
        self.granted_bytes -= size_bytes;
    }

    /// The credit to grant now, in bytes.
    pub(super) fn take_credit(&mut self) -> i64 {
        let batches_bytes = match self.chosen {
            Some(ReadLimit::Records { count, .. }) => self.bytes_of(2 * count),
            _ => 0,
        };
        let credit_bytes = (self.size_bytes.max(batches_bytes) - self.granted_bytes).max(0);
        self.granted_bytes += credit_bytes;
        credit_bytes
    }

    fn probe_batches(&mut self, records_count: usize, busy: Duration) {
        // Below half of a response's share of the time, the rate alone doubles the responses.
        let is_slow = busy >= self.work_ahead / (2 * RESPONSES_COUNT as u32);
        match &mut self.probe {
            Some(probe) if !is_slow && records_count >= probe.batch_count() => self.probe = None,
            Some(probe) => probe.processed(records_count, busy),
            None if is_slow && records_count == 1 => self.probe = Some(BatchProbe::new(busy)),
            None => {}
        }
    }

    fn measure(&mut self, size_bytes: i64, busy: Duration) {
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
