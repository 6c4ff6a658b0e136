//! Compares a broker's wall clock with those of its peers.

/// By how much two clocks may differ and still agree.
const DIFFERENCE_MS_MAX: i64 = 60_000;

/// How far this broker's clock is ahead of those of a majority of the `broker_count` brokers, in ms; negative: behind.
/// `None`: no majority differs from it by over a minute. `ahead_ms` says how far it is ahead of each connected peer.
pub fn clock_skew_ms(ahead_ms: &[i64], broker_count: usize) -> Option<i64> {
    let mut sorted = ahead_ms.to_vec();
    sorted.sort_unstable();
    let last_of_majority = broker_count.max(sorted.len() + 1) / 2;
    let behind = sorted.get(last_of_majority).filter(|ms| **ms < -DIFFERENCE_MS_MAX);
    let ahead = sorted.iter().nth_back(last_of_majority).filter(|ms| **ms > DIFFERENCE_MS_MAX);
    behind.or(ahead).copied()
}
