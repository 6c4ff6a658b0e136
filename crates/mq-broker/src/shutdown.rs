//! Stops a broker, when it is told to or when its last handle is dropped.

use crate::broker::Broker;
use mq_node::{Node, StopError};
use std::sync::Arc;
use std::time::Duration;

/// How long a stop waits for the history and the answers of keyed calls to be saved.
const SAVING_WAIT: Duration = Duration::from_millis(500);
/// How long a stop waits for the consumers that keep their locks to end.
const CONSUMERS_WAIT_MAX: Duration = Duration::from_secs(3);

impl Broker {
    /// For a program that ends some clients' connections before it calls [`Broker::stop`]: from here on, the records of
    /// consumers that end count no attempt.
    pub fn expect_stop(&self) {
        self.parts.queues.is_stop_expected.send_replace(true);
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
        // A node that stops takes no requests, so these consumers could no longer tell their leaders to keep the locks.
        let consumers_ended = self.parts.queues.is_stop_expected.closed();
        _ = tokio::time::timeout(CONSUMERS_WAIT_MAX.min(within / 4), consumers_ended).await;

        // A disk that hangs must not keep this broker from handing its partitions over.
        _ = tokio::time::timeout(SAVING_WAIT, Arc::clone(&self.parts.history).close()).await;
        self.parts.node.stop(within).await
    }
}

/// Shared by the handles of a broker, and ends it when the last one is dropped. Background tasks hold the node too, and
/// would keep the broker alive for ever.
pub(crate) struct EndOnDrop(pub(crate) Arc<Node>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end_now();
    }
}
