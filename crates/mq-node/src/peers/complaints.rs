//! Limits the log of what goes wrong between brokers. They try again and again, so each line comes once a minute.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// Different lines in a minute. Strangers must not be able to fill the log.
const LINES_MAX: usize = 64;

/// The lines of the last minute, with their times.
#[derive(Default)]
pub(super) struct Complaints(BTreeMap<String, Instant>);

impl Complaints {
    /// Whether to log this line now.
    pub(super) fn is_due(&mut self, line: &str, now: Instant) -> bool {
        self.0.retain(|_, logged_at| now.duration_since(*logged_at) < REPEAT_AFTER);
        let is_due = self.0.len() < LINES_MAX && !self.0.contains_key(line);
        self.0.extend(is_due.then(|| (line.to_owned(), now)));
        is_due
    }
}

#[cfg(test)]
mod tests;
