//! Logs the records that a stream has missed, for protocols that cannot tell their clients.

use super::Cursor;
use crate::BrokerSession;
use mq_auth::Session;
use mq_types::Offset;
use std::time::Duration;
use tokio::time::Instant;

/// A slow client is overtaken by every trim of every partition, and would flood the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct SkipLog {
    logged_at: Option<Instant>,
    /// The offsets that the stream has missed in all partitions, logged or not.
    missed_count: u64,
}

impl SkipLog {
    pub(super) fn log(&mut self, broker: &BrokerSession, cursor: &Cursor, log_start: Offset) {
        if !self.count(log_start.0 - cursor.offset().0, Instant::now()) {
            return;
        }

        let Session { listener, address, .. } = broker.session();
        tracing::warn!(
            "the {listener} client at {address} has missed offsets {} to {} of {}: they were deleted before it \
             received them ({} missed in total)",
            cursor.next,
            log_start.0 - 1,
            cursor.partition,
            self.missed_count
        );
    }

    /// Returns whether a warning is due.
    fn count(&mut self, missed_count: u64, now: Instant) -> bool {
        self.missed_count = self.missed_count.saturating_add(missed_count);
        let is_due = self.logged_at.is_none_or(|logged_at| now >= logged_at + LOG_INTERVAL);
        if is_due {
            self.logged_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_skip_is_counted_and_one_per_minute_is_logged() {
        let start = Instant::now();
        let mut skips = SkipLog::default();
        let logged = [0, 1, 59, 60, 61].map(|seconds| skips.count(2, start + Duration::from_secs(seconds)));
        assert_eq!(logged, [true, false, false, true, false]);
        assert_eq!(skips.missed_count, 10);
    }
}
