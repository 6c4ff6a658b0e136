//! Slows the growth of a table of keys, which forgets no key to make room.
//!
//! A table that took keys until it was full would then refuse all for most of a window, which is longer than clients try.
//! So a table may grow by a quarter of its limit at any rate, and by the rest only evenly over a window.

/// A table that is above its pace waits for at most this long, in ms. It may have grown by recovery, or by a new replica.
const WAIT_MS_MAX: f64 = 5_000.0;

/// The size that a table may have at present.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// The last result in bytes, and its time in ms. A fraction is kept, since a small table grows by less than a byte in a ms.
    last: Option<(f64, u64)>,
}

impl Pace {
    /// The size in bytes from which a table of `used_bytes` takes no more keys for now.
    pub fn ceiling_bytes(
        &mut self,
        used_bytes: usize,
        limit_bytes: usize,
        window_ms: u64,
        now_ms: u64,
    ) -> usize {
        let burst_bytes = limit_bytes / 4;
        let bytes_per_ms = (limit_bytes - burst_bytes) as f64 / window_ms as f64;
        let grown_bytes = self
            .last
            .map_or(f64::MAX, |(bytes, at_ms)| bytes + bytes_per_ms * now_ms.saturating_sub(at_ms) as f64);

        let grown_bytes = grown_bytes.max(used_bytes as f64 - bytes_per_ms * WAIT_MS_MAX);
        let ceiling_bytes = grown_bytes.min(used_bytes.saturating_add(burst_bytes).min(limit_bytes) as f64);
        self.last = Some((ceiling_bytes, now_ms));
        ceiling_bytes as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greedy_producer_gets_a_burst_and_then_an_even_rate() {
        let (mut pace, mut used_bytes) = (Pace::default(), 0);
        for now_ms in 0..=1_200 {
            used_bytes = pace.ceiling_bytes(used_bytes, 400, 1_000, now_ms);
            assert!(
                used_bytes.abs_diff((100 + now_ms as usize * 3 / 10).min(400)) <= 1,
                "{used_bytes} at {now_ms}"
            );
        }
    }

    #[test]
    fn a_recovered_table_does_not_wait_for_a_whole_window() {
        let mut pace = Pace::default();
        pace.ceiling_bytes(0, 4_000, 300_000, 0);
        assert!(pace.ceiling_bytes(3_000, 4_000, 300_000, 100) < 3_000);
        assert!(pace.ceiling_bytes(3_000, 4_000, 300_000, 6_000) > 3_000);
    }

    #[test]
    fn a_rest_earns_no_more_than_one_burst() {
        let mut pace = Pace::default();
        pace.ceiling_bytes(0, 400, 1_000, 0);
        assert_eq!(pace.ceiling_bytes(50, 400, 1_000, 60_000), 150);
    }
}
