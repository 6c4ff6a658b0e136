//! How long a transfer may take. Transfers share the link to the store, so each of ten takes ten times as long as one alone.
//! With a fixed timeout, all ten would be given up on a slow link, again and again, although the link works.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// How long any operation may take with its retries, and how much longer a transfer for each MiB if it has the link alone.
const TIMEOUT: Duration = Duration::from_secs(20);
const TIMEOUT_PER_MIB: Duration = Duration::from_secs(4);

const STEP: Duration = Duration::from_secs(1);

/// The link to one store.
#[derive(Clone, Default)]
pub(crate) struct Link {
    transfers_count: Arc<AtomicU32>,
}

/// Counts as a transfer until it is dropped.
struct Transfer<'a>(&'a AtomicU32);

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Link {
    /// Completes when an operation that moves so many bytes has taken too long.
    pub(crate) async fn timeout(&self, size_bytes: u64) {
        self.transfers_count.fetch_add(1, Ordering::Relaxed);
        let _transfer = Transfer(&self.transfers_count);

        let mut left = TIMEOUT_PER_MIB.mul_f64(size_bytes as f64 / f64::from(1 << 20));
        while !left.is_zero() {
            let share = STEP / self.transfers_count.load(Ordering::Relaxed);
            tokio::time::sleep(STEP).await;
            left = left.saturating_sub(share);
        }
        tokio::time::sleep(TIMEOUT).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn transfers_that_share_the_link_get_more_time() {
        let link = Link::default();
        for (transfers_count, seconds) in [(1, 36..=36), (10, 170..=181), (1, 36..=36)] {
            let began = Instant::now();
            join_all((0..transfers_count).map(|_| link.timeout(4 << 20))).await;
            assert!(seconds.contains(&began.elapsed().as_secs()), "{transfers_count}: {:?}", began.elapsed());
        }
    }
}
