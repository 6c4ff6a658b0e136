//! Spreads the retries of clients that one event has failed at the same moment.

use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use mq_types::backoff::with_jitter;

/// The pause [`with_jitter`]. The hasher's keys are random, and spare programs a dependency.
pub(crate) fn jittered(pause: Duration) -> Duration {
    with_jitter(pause, RandomState::new().hash_one(()) as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_vary_and_are_never_shorter() {
        let pauses = Vec::from_iter((0..200).map(|_| jittered(Duration::from_secs(1)).as_millis()));
        assert!(pauses.iter().all(|pause| (1_000..=1_250).contains(pause)), "{pauses:?}");
        assert!(pauses.iter().any(|pause| *pause != pauses[0]), "{pauses:?}");
    }
}
