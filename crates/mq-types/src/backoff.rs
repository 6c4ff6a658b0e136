//! Exponential backoff: the pauses between repeated attempts.
//!
//! A [`Backoff`] is only the rule. Callers keep the last pause or the number of failures, and wait on their own clock, so
//! the deterministic state machines can use the same rule as the shell. For the same reason, the caller supplies the
//! random number for [`with_jitter`].

use std::time::Duration;

/// A pause that doubles with each attempt, up to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The first pause.
    pub first_ms: u64,
    /// The limit for every pause, including the first.
    pub max_ms: u64,
}

impl Backoff {
    /// The pause that follows one of `previous_ms`, which is 0 before the first.
    pub fn next_ms(self, previous_ms: u64) -> u64 {
        previous_ms.saturating_mul(2).max(self.first_ms).min(self.max_ms)
    }

    /// The pause that follows this many earlier ones.
    pub fn nth_ms(self, earlier_count: u32) -> u64 {
        self.first_ms.saturating_mul(2_u64.saturating_pow(earlier_count)).min(self.max_ms)
    }
}

/// The pause, lengthened by up to a quarter, as a uniformly distributed `random` decides.
///
/// Callers that one event has failed would otherwise retry at the same moments. The pause never gets shorter, because a
/// broker may have asked for it.
pub fn with_jitter(pause: Duration, random: u16) -> Duration {
    pause.saturating_add(pause / 4 / u32::from(u16::MAX) * u32::from(random))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_adds_up_to_a_quarter_of_a_pause() {
        let jittered = [0, u16::MAX / 2, u16::MAX].map(|random| with_jitter(Duration::from_secs(1), random));
        assert_eq!(jittered.map(|pause| pause.as_millis()), [1_000, 1_124, 1_249]);
        assert_eq!(with_jitter(Duration::ZERO, u16::MAX), Duration::ZERO);
        assert_eq!(with_jitter(Duration::MAX, u16::MAX), Duration::MAX);
    }

    #[test]
    fn pauses_double_up_to_the_limit_and_never_overflow() {
        for (first_ms, max_ms, begins, last_ms) in [
            (20, 100, [20, 40, 80, 100], 100),
            (0, 100, [0; 4], 0),
            (200, 100, [100; 4], 100),
            (3, u64::MAX, [3, 6, 12, 24], u64::MAX),
        ] {
            let backoff = Backoff { first_ms, max_ms };
            assert_eq!([0, 1, 2, 3].map(|count| backoff.nth_ms(count)), begins);
            assert_eq!(backoff.nth_ms(u32::MAX), last_ms);

            let mut pause_ms = 0;
            for count in 0..100 {
                pause_ms = backoff.next_ms(pause_ms);
                assert_eq!(pause_ms, backoff.nth_ms(count), "pause {count} of {backoff:?}");
            }
        }
    }
}
