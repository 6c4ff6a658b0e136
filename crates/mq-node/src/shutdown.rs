//! Stops a broker: hands over its leaderships, refuses new requests, finishes those in flight, closes the logs and ends
//! all threads.

use crate::node::{Node, Thread};
use crate::options::StopError;
use crate::shards::inbox::StopMode;
use std::time::{Duration, Instant};

/// How long other brokers may take to become the leaders. The rest elect one when this broker has gone.
const HAND_OVER_WAIT: Duration = Duration::from_secs(3);
/// How long closing the logs may take after the requests in flight have ended.
const CLOSE_WAIT: Duration = Duration::from_secs(5);

impl Node {
    /// Stops the node within about this time. After `Ok` the data directory is free, and a second call does nothing.
    pub async fn stop(&self, within: Duration) -> Result<(), StopError> {
        let mut threads = self.threads.lock().await;
        let running = std::mem::take(&mut *threads);
        if running.is_empty() {
            return Ok(());
        }
        let deadline = Instant::now() + within;
        if self.peers.statuses().iter().any(|peer| peer.is_connected) {
            let handed_over = futures::future::join_all(self.inboxes.iter().map(|inbox| inbox.hand_over()));
            if tokio::time::timeout(HAND_OVER_WAIT.min(within / 2), handed_over).await.is_err() {
                tracing::warn!(
                    "stopping as the leader of some partitions: no other broker has taken them in time"
                );
            }
        }
        self.stopping.cancel();
        let _ = tokio::time::timeout(within / 4, self.peers.store_roster(0)).await;
        // Before the shards stop: a leader may need this broker's replica to commit a batch that was forwarded to it.
        let _ = tokio::time::timeout_at(deadline.into(), self.forwarding.finished()).await;
        self.inboxes.iter().for_each(|inbox| inbox.stop(StopMode::Drain(deadline)));
        // Ticks continue until the shards have ended, because a shard checks its deadline only when it has a turn.
        let joined = tokio::task::spawn_blocking(move || join(running));
        let wait = within.saturating_add(CLOSE_WAIT);
        let result = match tokio::time::timeout(wait, joined).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(StopError::Panicked { name: "stop".to_owned() }),
            Err(_) => Err(StopError::StillBusy { waited_ms: wait.as_millis() }),
        };
        self.ended.cancel();
        self.peers.end().await;
        self.views.clear();
        result
    }

    /// Ends the node at once, as a crash would.
    pub fn end_now(&self) {
        self.stopping.cancel();
        self.ended.cancel();
        self.inboxes.iter().for_each(|inbox| inbox.stop(StopMode::Now));
    }
}

/// Waits for all threads. Returns the first failure.
fn join(threads: Vec<Thread>) -> Result<(), StopError> {
    let joined = threads.into_iter().map(|thread| {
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

/// For a start that fails before there is a handle.
impl Drop for Node {
    fn drop(&mut self) {
        self.end_now();
    }
}
