//! The memory that requests may take while they arrive. It is taken before a request is read, so that clients that all
//! send large requests at once wait for each other instead of filling the memory.

use crate::connection::Connection;
use std::future::Future;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A connection may take this part of the budget.
const SHARES: usize = 8;

/// The budget of a whole server.
#[derive(Clone, Debug)]
pub struct RequestBudget {
    bytes: Arc<Semaphore>,
    message_bytes_max: usize,
    /// The most that one connection gets.
    share_bytes: usize,
}

/// Memory that a request may take; given back when dropped.
pub struct RequestPermit {
    _of_share: OwnedSemaphorePermit,
    of_budget: Option<OwnedSemaphorePermit>,
}

impl RequestPermit {
    /// Gives back what counts against all connections. The request goes on counting against its own.
    pub fn keep_share_only(&mut self) {
        self.of_budget.take();
    }
}

impl RequestBudget {
    /// A budget for this many messages of the largest size at the same time.
    pub fn new(message_bytes_max: usize, messages_max: usize) -> RequestBudget {
        let share_bytes = message_bytes_max.saturating_mul((messages_max / SHARES).max(1));
        let message_bytes_max = message_bytes_max.min(u32::MAX as usize); // what a semaphore gives at once
        let bytes_max = message_bytes_max.saturating_mul(messages_max);
        assert!(bytes_max > 0, "{messages_max} messages of {message_bytes_max} bytes leave no room at all");
        RequestBudget { bytes: Arc::new(Semaphore::new(bytes_max)), message_bytes_max, share_bytes }
    }

    /// The size of the largest message that is taken, in bytes.
    pub fn message_bytes_max(&self) -> usize {
        self.message_bytes_max
    }

    /// The most that one connection gets, in bytes: at least one message of the largest size.
    pub fn share_bytes(&self) -> usize {
        self.share_bytes
    }

    /// Waits for a permit of this many bytes, at most the size of the largest message.
    pub fn acquire(
        &self,
        connection: &Connection,
        bytes: usize,
    ) -> impl Future<Output = RequestPermit> + Send + use<> {
        let permits = u32::try_from(bytes.min(self.message_bytes_max)).expect("a length has 32 bits");
        let of_share = Arc::clone(&connection.request_share).acquire_many_owned(permits);
        let of_budget = Arc::clone(&self.bytes).acquire_many_owned(permits);
        async move {
            let of_share = of_share.await.expect("the semaphore is never closed");
            let of_budget = of_budget.await.expect("the semaphore is never closed");
            RequestPermit { _of_share: of_share, of_budget: Some(of_budget) }
        }
    }
}
