//! The refusals after which a caller can try again: there is no leader, or no room.

use crate::partition::WhenFull;
use mq_model::api::Error;
use mq_types::backoff::with_jitter;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, TryAcquireError};

/// After how long a client should try again when the reason passes quickly, in ms.
pub const RETRY_SOON_MS: u32 = mq_model::api::RETRY_SOON_MS;

/// The pause before the broker repeats a consumer's request after a transient error, such as during an election.
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The refusal while no leader is known, or it cannot be reached.
pub const NO_LEADER: Error = Error::NoLeader { retry_after_ms: RETRY_SOON_MS };

/// The pause [`with_jitter`], for every retry that many callers can make at once.
#[must_use]
pub fn jittered(pause: Duration) -> Duration {
    with_jitter(pause, rand::random())
}

/// Takes permits, or fails with OVERLOADED and this `problem`.
pub(crate) async fn acquire(
    semaphore: &Arc<Semaphore>,
    permits: u32,
    when_full: WhenFull,
    problem: impl FnOnce() -> String,
) -> Result<tokio::sync::OwnedSemaphorePermit, Error> {
    let acquired = match Arc::clone(semaphore).try_acquire_many_owned(permits) {
        Err(TryAcquireError::NoPermits) if when_full == WhenFull::Wait => {
            Arc::clone(semaphore).acquire_many_owned(permits).await.ok()
        }
        acquired => acquired.ok(),
    };
    acquired.ok_or_else(|| Error::Overloaded { problem: problem(), retry_after_ms: RETRY_SOON_MS })
}

pub(crate) fn semaphore(permits: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(permits.min(Semaphore::MAX_PERMITS)))
}
