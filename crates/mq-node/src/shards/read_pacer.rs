//! Paces the log reads for followers that are catching up, so that they leave disk and network to the clients.
//!
//! Followers get as much as producers write meanwhile, and the configured rate on top. With that rate alone they would
//! never catch up with fast producers. `catch_up_rate` raises it while bandwidth is idle. While nobody produces, there is no limit.

use super::catch_up_rate::{CatchUpRate, Produced};
use crate::clock::wall_ms;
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
    batch_count: AtomicU64,
    latency_sum_us: AtomicU64,
    /// Locked during a read, so one runs at a time.
    credit: Mutex<Credit>,
}

struct Credit {
    bytes_per_second: f64,
    /// Multiplies `bytes_per_second`; `None`: the rate is fixed.
    adaptive: Option<CatchUpRate>,
    /// Negative after a read that was larger than the credit.
    bytes: f64,
    updated_at: Instant,
    busy_until: Instant,
}

impl ReadPacer {
    pub(crate) fn new(bytes_per_second: u64, is_adaptive: bool) -> ReadPacer {
        let (bytes_per_second, now) = (bytes_per_second as f64, Instant::now());
        let adaptive = is_adaptive.then(|| CatchUpRate::new(wall_ms()));
        let credit = Credit { bytes_per_second, adaptive, bytes: 0.0, updated_at: now, busy_until: now };
        ReadPacer {
            produced_bytes: AtomicU64::new(0),
            batch_count: AtomicU64::new(0),
            latency_sum_us: AtomicU64::new(0),
            credit: Mutex::new(credit),
        }
    }

    /// `commit_took` is `None` if the producer did not await replication. Its latency would then hide a congested link.
    pub(crate) fn count_produced(&self, size_bytes: u64, commit_took: Option<Duration>) {
        self.produced_bytes.fetch_add(size_bytes, Ordering::Relaxed);
        if let Some(latency) = commit_took {
            self.batch_count.fetch_add(1, Ordering::Relaxed);
            self.latency_sum_us.fetch_add(latency.as_micros() as u64, Ordering::Relaxed);
        }
    }

    /// Runs `read` on the blocking pool when it is its turn. `read` returns what it costs, in bytes.
    pub(crate) async fn pace(&self, read: impl FnOnce() -> usize + Send + 'static) {
        let mut credit = self.credit.lock().await;
        while !self.may_read(&mut credit) {
            tokio::time::sleep(LOOK_AGAIN_AFTER).await;
        }
        credit.bytes -= tokio::task::spawn_blocking(read).await.unwrap_or(0) as f64;
    }

    fn may_read(&self, credit: &mut Credit) -> bool {
        let produced = Produced {
            batch_count: self.batch_count.swap(0, Ordering::Relaxed),
            size_bytes: self.produced_bytes.swap(0, Ordering::Relaxed),
            latency_sum_us: self.latency_sum_us.swap(0, Ordering::Relaxed),
        };
        let may_read = credit.update(produced.size_bytes, Instant::now());
        if let Some(adaptive) = &mut credit.adaptive {
            adaptive.observe(produced, !may_read, wall_ms());
        }
        may_read
    }
}

impl Credit {
    /// Returns whether a read may begin.
    fn update(&mut self, produced_bytes: u64, now: Instant) -> bool {
        let elapsed = now - std::mem::replace(&mut self.updated_at, now);
        if produced_bytes > 0 {
            self.busy_until = now + BUSY_FOR;
        }
        let factor = self.adaptive.as_ref().map_or(1.0, CatchUpRate::factor);
        let earned = produced_bytes as f64 + elapsed.as_secs_f64() * self.bytes_per_second * factor;
        self.bytes =
            if now < self.busy_until { CREDIT_BYTES_MAX.min(self.bytes + earned) } else { CREDIT_BYTES_MAX };
        self.bytes >= 0.0
    }
}

#[cfg(test)]
mod tests;
