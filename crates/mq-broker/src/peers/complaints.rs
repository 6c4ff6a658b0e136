//! Logs what goes wrong between brokers. Connections are tried again and again, so each line comes once a minute.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// Different lines in a minute. Strangers must not be able to fill the log.
const LINES_MAX: usize = 64;

/// The lines of the last minute, with their times.
#[derive(Default)]
pub(super) struct Complaints(BTreeMap<String, Instant>);

impl Complaints {
    pub(super) fn log(&mut self, line: String, now: Instant) {
        self.0.retain(|_, logged_at| now.duration_since(*logged_at) < REPEAT_AFTER);
        if self.0.len() < LINES_MAX && !self.0.contains_key(&line) {
            tracing::warn!("{line}");
            self.0.insert(line, now);
        }
    }
}

#[cfg(test)]
mod tests;
