//! Stops a broker: hands over its leaderships, refuses new requests, finishes those in flight, closes the logs and ends
//! all threads.

use crate::broker::{Broker, Inner};
use crate::inbox::StopMode;
use crate::options::StopError;
use mq_log::PersistError;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How long other brokers may take to become the leaders. The rest elect one when this broker has gone.
const HAND_OVER_WAIT: Duration = Duration::from_secs(3);
/// How long closing the logs may take after the requests in flight have ended.
const CLOSE_WAIT: Duration = Duration::from_secs(5);

/// The threads of a running broker.
#[derive(Default)]
pub(crate) struct Threads {
    /// The shards, and compaction and healing, which end after them.
    pub(crate) all: Vec<JoinHandle<Result<(), PersistError>>>,
}

impl Broker {
    /// For a program that ends some clients' connections before it calls [`Broker::stop`]: from here on, the records of
    /// consumers that end count no attempt.
    pub fn expect_stop(&self) {
        self.inner.queues.is_stop_expected.store(true, Ordering::Relaxed);
    }

    /// Stops the broker. It goes on serving until other brokers lead its partitions.
    /// Then new requests are refused, and waiting readers return. Requests in flight that take longer than
    /// `within` fail with OUTCOME_UNKNOWN. Then the logs are closed, and all threads end. After `Ok` the data directory
    /// is free, and a second call does nothing.
    ///
    /// # Errors
    /// Stopping took too long, or the logs could not be closed. Nothing acknowledged is lost by that.
    pub async fn stop(&self, within: Duration) -> Result<(), StopError> {
        self.expect_stop();
        let inner = &self.inner;
        let mut threads = inner.threads.lock().await;
        let Some(running) = threads.take() else { return Ok(()) };
        let deadline = Instant::now() + within;
        if inner.peers.statuses().iter().any(|peer| peer.is_connected) {
            let handed_over = futures::future::join_all(inner.inboxes.iter().map(|inbox| inbox.hand_over()));
            if tokio::time::timeout(HAND_OVER_WAIT.min(within / 2), handed_over).await.is_err() {
                tracing::warn!(
                    "stopping as the leader of some partitions: no other broker has taken them in time"
                );
            }
        }
        inner.stopping.cancel();
        let _ = tokio::time::timeout(within / 4, inner.peers.store_roster(0)).await;
        // Before the shards stop: a leader may need this broker's replica to commit a batch that was forwarded to it.
        let _ = tokio::time::timeout_at(deadline.into(), inner.forwarding.finished()).await;
        inner.inboxes.iter().for_each(|inbox| inbox.stop(StopMode::Drain(deadline)));
        // Ticks continue until the shards have ended, because a shard checks its deadline only when it has a turn.
        let joined = tokio::task::spawn_blocking(move || running.join());
        let wait = within.saturating_add(CLOSE_WAIT);
        let result = match tokio::time::timeout(wait, joined).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(StopError::Panicked { name: "stop".to_owned() }),
            Err(_) => Err(StopError::StillBusy { waited_ms: wait.as_millis() }),
        };
        inner.ended.cancel();
        inner.peers.end().await;
        inner.views.clear();
        result
    }
}

impl Threads {
    /// Waits for all threads. Returns the first failure.
    pub(crate) fn join(self) -> Result<(), StopError> {
        let joined = self.all.into_iter().map(|thread| {
            let name = thread.thread().name().unwrap_or_default().to_owned();
            match thread.join() {
                Ok(closed) => closed.map_err(StopError::from),
                Err(_) => Err(StopError::Panicked { name }),
            }
        });
        // Collected first, so that a failure does not keep this from waiting for the other threads.
        let joined: Vec<_> = joined.collect();
        joined.into_iter().collect()
    }
}

/// Shared by the handles of a broker, and ends it when the last one is dropped. Calls between brokers hold `Inner` too,
/// and would keep the broker alive for ever.
pub(crate) struct EndOnDrop(pub(crate) Arc<Inner>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end_now();
    }
}

/// For a start that fails before there is a handle.
impl Drop for Inner {
    fn drop(&mut self) {
        self.end_now();
    }
}

impl Inner {
    fn end_now(&self) {
        self.stopping.cancel();
        self.ended.cancel();
        self.inboxes.iter().for_each(|inbox| inbox.stop(StopMode::Now));
    }
}
