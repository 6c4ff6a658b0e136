//! Paces the log reads for followers that are catching up, so that they leave disk and network to the clients.
//!
//! Followers get as much as producers write meanwhile, and a fixed rate on top. With a fixed rate alone they would never
//! catch up with fast producers. While nobody produces, there is no limit.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// For how long after the last record reads are paced.
const BUSY_FOR: Duration = Duration::from_secs(1);
/// How much may be read at once after a time without reads. A follower that has only just fallen behind need not wait.
const CREDIT_BYTES_MAX: f64 = (32 << 20) as f64;
/// How often a waiting read looks at the credit.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// The budget that all shards of a broker share.
pub(crate) struct ReadPacer {
    /// What producers have written since the credit was last brought up to date.
    produced_bytes: AtomicU64,
    /// Locked during a read, so one runs at a time.
    credit: Mutex<Credit>,
}

struct Credit {
    bytes_per_second: f64,
    /// Negative after a read that was larger than the credit.
    bytes: f64,
    updated_at: Instant,
    busy_until: Instant,
}

impl ReadPacer {
    pub(crate) fn new(bytes_per_second: u64) -> ReadPacer {
        let (bytes_per_second, now) = (bytes_per_second as f64, Instant::now());
        let credit = Credit { bytes_per_second, bytes: 0.0, updated_at: now, busy_until: now };
        ReadPacer { produced_bytes: AtomicU64::new(0), credit: Mutex::new(credit) }
    }

    pub(crate) fn count_produced(&self, size_bytes: u64) {
        self.produced_bytes.fetch_add(size_bytes, Ordering::Relaxed);
    }

    /// Runs `read` on the blocking pool when it is its turn. `read` returns what it costs, in bytes.
    pub(crate) async fn pace(&self, read: impl FnOnce() -> usize + Send + 'static) {
        let mut credit = self.credit.lock().await;
        while !credit.update(self.produced_bytes.swap(0, Ordering::Relaxed), Instant::now()) {
            tokio::time::sleep(LOOK_AGAIN_AFTER).await;
        }
        credit.bytes -= tokio::task::spawn_blocking(read).await.unwrap_or(0) as f64;
    }
}

impl Credit {
    /// Returns whether a read may begin.
    fn update(&mut self, produced_bytes: u64, now: Instant) -> bool {
        let elapsed = now - std::mem::replace(&mut self.updated_at, now);
        if produced_bytes > 0 {
            self.busy_until = now + BUSY_FOR;
        }
        let earned = produced_bytes as f64 + elapsed.as_secs_f64() * self.bytes_per_second;
        self.bytes =
            if now < self.busy_until { CREDIT_BYTES_MAX.min(self.bytes + earned) } else { CREDIT_BYTES_MAX };
        self.bytes >= 0.0
    }
}

#[cfg(test)]
mod tests;
